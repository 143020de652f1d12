//! Shows how far long work has come: as a bar on a terminal, and in a last sentence after Ctrl-C.

mod terminal;

use std::io::{self, IsTerminal as _};
use std::mem;
use std::sync::Mutex;
use std::time::Duration;

use gossiperd_client::{lock, note, notes};
use gossiperd_process::{output, signals};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use self::terminal::NarrowStderr;
use crate::Failure;

/// Work that ends sooner shows no bar. After that, the bar's clock is redrawn this often.
const TICK: Duration = Duration::from_millis(500);
/// This is indicatif's default.
const FRAMES_PER_SECOND: u8 = 20;

/// The state that the thread for signals reads.
struct Farewell {
    words: String,
    /// The newest bar, which must leave the screen first.
    bar: Option<ProgressBar>,
}

static FAREWELL: Mutex<Farewell> = Mutex::new(Farewell { words: String::new(), bar: None });

/// Sets what stderr gets if SIGINT or SIGTERM ends the command from here on.
pub(super) fn if_interrupted(words: impl Into<String>) {
    lock(&FAREWELL).words = words.into();
    // Without the handler, a signal still ends the command.
    _ = signals::before_exit(say_farewell);
}

fn say_farewell() {
    let farewell = lock(&FAREWELL);
    farewell.bar.iter().for_each(ProgressBar::finish_and_clear);
    note(&farewell.words);
    // A job sets new words before each request, so it starts no request after these.
    mem::forget(farewell);
}

/// A bar on stderr, if that is a terminal. Dropping this removes the bar.
pub(super) struct Progress {
    bar: ProgressBar,
    clock: Option<JoinHandle<()>>,
}

impl Progress {
    pub(super) fn new() -> Self {
        let style = ProgressStyle::with_template("{bar:20.cyan} {elapsed:>3}  {wide_msg}");
        let style = style.expect("the template is valid").progress_chars("━╸─");
        let bar = ProgressBar::hidden().with_style(style);
        lock(&FAREWELL).bar = Some(bar.clone());
        let clock = io::stderr().is_terminal().then(|| tokio::spawn(reveal(bar.clone())));
        Self { bar, clock }
    }

    pub(super) fn show(&self, text: String, done: usize, total: usize) {
        self.bar.update(|state| {
            state.set_len(total as u64);
            state.set_pos(done as u64);
        });
        self.bar.set_message(text);
        notes::set_progress_bar(true);
    }

    /// For work whose size isn't known.
    pub(super) fn show_text(&self, text: String) {
        self.show(text, 0, 1);
    }

    /// Call this for each key of a list, with the number of keys so far.
    pub(super) fn count_read_keys(&self, count: usize, place: &str) {
        if count.is_multiple_of(1_000) {
            self.show_text(format!("{count} keys read in {place}"));
        }
    }

    /// Writes to stderr above the bar.
    pub(super) fn note(&self, line: &str) {
        self.bar.suspend(|| note(line));
    }

    /// Writes to stdout above the bar.
    pub(super) fn print(&self, lines: &str) -> Result<(), Failure> {
        // A full pipe must not block the bar, which the farewell has to remove.
        if io::stdout().is_terminal() {
            self.bar.suspend(|| output::print(lines))
        } else {
            output::print(lines)
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clock.iter().for_each(JoinHandle::abort);
        self.bar.finish_and_clear();
        notes::set_progress_bar(false);
    }
}

async fn reveal(bar: ProgressBar) {
    sleep(TICK).await;
    // A terminal such as `TERM=dumb` can't redraw a line.
    if ProgressDrawTarget::stderr().is_hidden() {
        return;
    }
    bar.set_draw_target(ProgressDrawTarget::term_like_with_hz(
        Box::new(NarrowStderr),
        FRAMES_PER_SECOND,
    ));
    loop {
        bar.tick();
        sleep(TICK).await;
    }
}
