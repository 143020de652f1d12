//! The user's surroundings: quotes in commands, interrupts, links, and the browser.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io, process};

use crate::testbed::os::native::INTERRUPTED;

/// The program that shows an address in the user's browser.
pub const BROWSER_OPENER: &str = "explorer";

const QUOTES: [char; 2] = ['\'', '"'];

/// The words of this process's command line. Patterns such as `*.py` are expanded unless they are in
/// quotes, because neither cmd nor PowerShell does that.
pub fn arguments() -> Vec<OsString> {
    wild::args_os().collect()
}

/// A flag that is set by Ctrl-C or Ctrl-Break. A second interrupt ends the process.
///
/// # Errors
///
/// If the process has such a flag already.
pub fn interrupts() -> io::Result<Arc<AtomicBool>> {
    flag_of_console(|| process::exit(INTERRUPTED))
}

/// A flag that is set by Ctrl-C or Ctrl-Break, however often they come.
///
/// # Errors
///
/// If the process has such a flag already.
pub fn stop_requests() -> io::Result<Arc<AtomicBool>> {
    flag_of_console(|| {})
}

fn flag_of_console(on_repeat: fn()) -> io::Result<Arc<AtomicBool>> {
    let flag = Arc::<AtomicBool>::default();
    let shared = Arc::clone(&flag);
    let handler = move || {
        if shared.swap(true, Ordering::SeqCst) {
            on_repeat();
        }
    };
    ctrlc::set_handler(handler).map_err(io::Error::other)?;
    Ok(flag)
}

/// A text as one word for cmd and for PowerShell, which share only double quotes.
pub fn quote(word: &str) -> String {
    let is_plain = |it: char| it.is_alphanumeric() || r"\/:._-+=".contains(it);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    // Backslashes count as escapes only before a quote.
    let escaped = |part: &str| format!("{part}{}", &part[part.trim_end_matches('\\').len()..]);
    format!("\"{}\"", word.split('"').map(escaped).collect::<Vec<_>>().join("\\\""))
}

/// The words of a program such as `python '.\my node.py'`, or `None` if a quote is left open.
///
/// Paths have backslashes and apostrophes, so nothing is an escape, and a quote counts only at the
/// beginning or the end of a word.
pub fn split_program(text: &str) -> Option<Vec<String>> {
    let (mut words, mut rest) = (Vec::new(), text.trim());
    while let Some(first) = rest.chars().next() {
        let (word, after) = match rest.strip_prefix(QUOTES) {
            Some(inner) => inner
                .split_once(&format!("{first} "))
                .or_else(|| Some((inner.strip_suffix(first)?, "")))?,
            None => rest.split_once(' ').unwrap_or((rest, "")),
        };
        words.push(word.to_owned());
        rest = after.trim_start();
    }
    Some(words)
}

/// The reverse of [`split_program`]. It prefers single quotes, which [`quote`] needn't escape.
pub fn join_program(words: &[String]) -> String {
    let quoted = |word: &String| match word {
        _ if word.contains("' ") => format!("\"{word}\""),
        _ if word.is_empty() || word.contains(' ') || word.starts_with(QUOTES) => {
            format!("'{word}'")
        }
        _ => word.clone(),
    };
    words.iter().map(quoted).collect::<Vec<_>>().join(" ")
}

/// Points a link at a folder, in place of an earlier link. `to` is relative to the link's folder. The
/// link is a junction, because a symbolic link needs a privilege.
///
/// # Errors
///
/// If the file system has no junctions, or a folder with files has the link's name.
pub fn link_folder(link: &Path, to: &Path) -> io::Result<()> {
    let _ = fs::remove_dir(link);
    let target = link.parent().unwrap_or(link).join(to);
    // A junction begins as an empty folder.
    junction::create(target, link).inspect_err(|_| _ = fs::remove_dir(link))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_keeps_its_backslashes_and_apostrophes() {
        let words = split_program(r#"py  C:\O'Neil\a.py "b c\" 'Ann's d'"#).unwrap();
        assert_eq!(words, ["py", r"C:\O'Neil\a.py", r"b c\", "Ann's d"]);
        assert_eq!(split_program("py 'a b"), None);
    }

    #[test]
    fn a_word_is_quoted_as_programs_read_their_command_line() {
        assert_eq!(quote(r"store\a.play"), r"store\a.play");
        assert_eq!(quote(r"my folder\"), r#""my folder\\""#);
        assert_eq!(quote(r#"a\"b"#), r#""a\\\"b""#);
    }
}
