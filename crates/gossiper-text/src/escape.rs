//! Makes bytes from other people safe for a terminal.

use std::fmt::Write as _;

/// Whether a terminal would act on a character, or reorder the text around it.
pub fn is_active(char: char) -> bool {
    // The separators of lines and paragraphs, and the bidirectional overrides and isolates.
    char.is_control() || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the chosen characters, and all bytes that aren't UTF-8.
pub fn chosen(bytes: &[u8], is_chosen: impl Fn(char) -> bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for char in chunk.valid().chars() {
            if is_chosen(char) {
                text.extend(char.escape_default());
            } else {
                text.push(char);
            }
        }
        _ = write!(text, "{}", chunk.invalid().escape_ascii());
    }
    text
}

/// Escapes a text, so that it stays on one line.
pub fn line(bytes: &[u8]) -> String {
    chosen(bytes, is_active)
}

/// Escapes a text, but keeps its line breaks and tabs.
pub fn lines(bytes: &[u8]) -> String {
    chosen(bytes, |char| is_active(char) && !matches!(char, '\n' | '\t'))
}

/// Shows a part of a line. It gets quotes if it needs escapes, begins with a quote, or contains one
/// of the separators. So different bytes never give the same line.
pub fn field(bytes: &[u8], separators: &[&str]) -> String {
    if let Ok(text) = str::from_utf8(bytes)
        && !text.contains(is_active)
        && !text.starts_with('"')
        && !separators.iter().any(|separator| text.contains(separator))
    {
        return text.into();
    }
    format!("\"{}\"", chosen(bytes, |char| is_active(char) || matches!(char, '"' | '\\')))
}

/// JSON only has to escape the first 32 characters. This escapes the other active ones, too.
pub fn json(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    for char in line.chars() {
        if is_active(char) {
            _ = write!(text, "\\u{:04x}", u32::from(char));
        } else {
            text.push(char);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_has_quotes_only_if_it_could_be_misread() {
        for (bytes, shown) in [
            (r#"{"path":"C:\new","city":"Köln"}"#.as_bytes(), r#"{"path":"C:\new","city":"Köln"}"#),
            (br"a\nb", r"a\nb"),
            (b"a\nb", r#""a\nb""#),
            (br#""a\nb""#, r#""\"a\\nb\"""#),
            (b"a=b", r#""a=b""#),
            (b"\xffa\x1b[2J", r#""\xffa\u{1b}[2J""#),
            ("a\u{202e}b".as_bytes(), r#""a\u{202e}b""#),
        ] {
            assert_eq!(field(bytes, &["="]), shown);
        }
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!("ä\u{1b}\u{7f}\u{9b}\u{2028}");
        let line = json(&value.to_string());
        assert_eq!(line, r#""ä\u001b\u007f\u009b\u2028""#);
        assert_eq!(line.parse::<serde_json::Value>().unwrap(), value);
    }
}
