//! Texts with names and output of nodes.

use gossiper_text::escape;

/// The first `chars_max` characters of a text, with a note if there are more. Control characters
/// and bidirectional overrides are escaped, so that a node can't send commands to the terminal.
pub fn cut(text: &str, chars_max: usize) -> String {
    let (head, rest) = match text.char_indices().nth(chars_max) {
        Some((end, _)) => (&text[..end], format!("… ({} bytes)", text.len())),
        None => (text, String::new()),
    };
    // Stack traces are indented with tabs.
    escape::line(head.replace('\t', "    ").as_bytes()) + &rest
}

/// A number with its noun: "1 node", "2 nodes".
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// At most this many names are listed in a sentence.
const NAMES_MAX: usize = 10;

/// Nodes as the subject of a sentence: "n1, n2, and n3".
pub fn names(nodes: &[&str]) -> String {
    match nodes {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [one, other] => format!("{one} and {other}"),
        [first @ .., last] if nodes.len() <= NAMES_MAX => {
            format!("{}, and {last}", first.join(", "))
        }
        _ => {
            format!("{}, and {} more nodes", nodes[..NAMES_MAX].join(", "), nodes.len() - NAMES_MAX)
        }
    }
}

/// Parses a share such as `0.1` or `10%`.
pub fn share(text: &str) -> Option<f64> {
    let share = match text.strip_suffix('%') {
        // This moves the decimal point, so 7% is exactly 0.07.
        Some(percent) => format!("{}e-2", percent.trim_end()).parse().ok(),
        None => text.parse().ok(),
    };
    share.filter(|share| (0.0..=1.0).contains(share))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(cut("äöü", 3), "äöü");
        assert_eq!(cut("äöü", 2), "äö… (6 bytes)");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(cut("\u{1b}[2J\r\"x\\\u{9b}", 9), "\\u{1b}[2J\\r\"x\\\\u{9b}");
        assert_eq!(cut("a\u{202e}b", 9), "a\\u{202e}b");
        assert_eq!(cut("\tat main", 9), "    at main");
    }
}
