//! The terminal, as the progress bar sees it.

use std::io::{self, Write as _};

use indicatif::TermLike;
use terminal_size::terminal_size_of;

/// The columns for the echo `^C`, and for the cursor after it.
const MARGIN: u16 = 3;
/// The width of a terminal that doesn't tell its size.
const DEFAULT_WIDTH: u16 = 80;

/// Stderr, without its last columns.
///
/// indicatif fills the bar's line up to the terminal's edge. The echo of Ctrl-C would then wrap, and clearing the cursor's
/// line would leave the bar on the screen.
#[derive(Debug)]
pub(super) struct NarrowStderr;

impl NarrowStderr {
    /// `direction` is the last letter of an ANSI sequence, in which a distance of 0 would count as 1.
    fn move_cursor(&self, distance: usize, direction: char) -> io::Result<()> {
        if distance == 0 { Ok(()) } else { self.write_str(&format!("\x1b[{distance}{direction}")) }
    }
}

impl TermLike for NarrowStderr {
    fn width(&self) -> u16 {
        let width = terminal_size_of(io::stderr()).map_or(DEFAULT_WIDTH, |(width, _)| width.0);
        width.saturating_sub(MARGIN).max(1)
    }

    fn move_cursor_up(&self, lines: usize) -> io::Result<()> {
        self.move_cursor(lines, 'A')
    }

    fn move_cursor_down(&self, lines: usize) -> io::Result<()> {
        self.move_cursor(lines, 'B')
    }

    fn move_cursor_right(&self, columns: usize) -> io::Result<()> {
        self.move_cursor(columns, 'C')
    }

    fn move_cursor_left(&self, columns: usize) -> io::Result<()> {
        self.move_cursor(columns, 'D')
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        writeln!(io::stderr(), "{text}")
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        io::stderr().write_all(text.as_bytes())
    }

    fn clear_line(&self) -> io::Result<()> {
        self.write_str("\r\x1b[2K")
    }

    fn flush(&self) -> io::Result<()> {
        io::stderr().flush()
    }
}
