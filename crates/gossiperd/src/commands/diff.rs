//! Shows how two values differ.

use std::fmt::Write as _;
use std::time::Duration;

use gossiperd_client::escape;
use similar::{ChangeTag, TextDiff};

pub(super) use gossiperd_api::private_keys::hide_private_keys;

/// After this time, the rest of a diff is still right, but may be longer than it has to be.
const SEARCH_TIME: Duration = Duration::from_secs(1);
/// How many unchanged lines stand around a change.
const CONTEXT: usize = 3;

/// The hunks of a unified diff, safe for a terminal, and without private keys.
/// Each line ends with a line break. Equal values give none.
pub(super) fn unified(old: &[u8], new: &[u8]) -> String {
    if old == new {
        return String::new();
    }
    let shown = [old, new].map(hide_private_keys);
    let [Ok(old), Ok(new)] = shown.each_ref().map(|it| str::from_utf8(it)) else {
        return format!("(binary values of {} and {} bytes differ)\n", old.len(), new.len());
    };
    // The library would also divide lines at a lone CR, which is a part of the line here.
    let [old, new] = [old, new].map(|text| Vec::from_iter(text.split_inclusive('\n')));
    let diff = TextDiff::configure().timeout(SEARCH_TIME).diff_slices(&old, &new);
    let mut lines = String::new();
    for hunk in diff.unified_diff().context_radius(CONTEXT).iter_hunks() {
        _ = writeln!(lines, "{}", hunk.header());
        for change in hunk.iter_changes() {
            let sign = match change.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            };
            _ = write!(lines, "{sign}{}", escape::lines(change.value().as_bytes()));
            if !lines.ends_with('\n') {
                lines += "\n\\ No newline at end of file\n";
            }
        }
    }
    lines
}

/// The same lines, each indented and after a line break, to follow a heading.
pub(super) fn indented(old: &[u8], new: &[u8]) -> String {
    unified(old, new).lines().flat_map(|line| ["\n    ", line]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_shows_changes_that_the_eye_would_miss() {
        let lines = unified(b"a\nb\nc\n", b"a\nb\r\nc\x1b");
        let expected =
            "@@ -1,3 +1,3 @@\n a\n-b\n-c\n+b\\r\n+c\\u{1b}\n\\ No newline at end of file\n";
        assert_eq!(lines, expected);
        assert_eq!(unified(b"same", b"same"), "");
        assert_eq!(unified(b"\xff", b""), "(binary values of 1 and 0 bytes differ)\n");
    }
}
