//! Explains why a node's output isn't a message.
//!
//! Some mistakes are invisible in a terminal, and others look like a different one. So each has a
//! text that names the cause and the remedy.

use serde::de::IgnoredAny;
use serde_json::{Deserializer, Map, Value};

use super::Line;

/// A value in a line is quoted up to this many characters.
const VALUE_CHARS_MAX: usize = 40;

/// Says what [`lacks_line_break`] has found, after "it".
pub(crate) const NO_LINE_BREAK: &str =
    "printed a message without a line break, so nobody can read it; end each message with one";

/// Whether a node has printed a whole message, but no line break after it. `unfinished` is what
/// came since its last line break.
pub(crate) fn lacks_line_break(unfinished: &[u8]) -> bool {
    let text = without_mark(unfinished).trim_ascii_start();
    let mut values = Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    text.starts_with(b"{") && matches!(values.next(), Some(Ok(_)))
}

/// The flaw in a line that isn't a message. Empty if it doesn't even look like one.
pub(crate) fn of(line: &[u8]) -> String {
    let is_wide = line.starts_with(b"\xff\xfe") || line.starts_with(b"\xfe\xff");
    if is_wide || line.iter().take(2).any(|&byte| byte == 0) {
        return "it is UTF-16; print UTF-8".into();
    }
    if without_mark(line).len() < line.len() {
        return "it starts with a byte order mark, which is invisible; print UTF-8 without one"
            .into();
    }
    let line = line.trim_ascii();
    match line.first() {
        None => "it is empty; print one line break after each message, not two".into(),
        Some(b'{') => of_object(line),
        Some(b'"')
            if serde_json::from_slice(line).is_ok_and(|text: String| text.starts_with('{')) =>
        {
            "it is a string that contains JSON; encode the message only once".into()
        }
        Some(_) => String::new(),
    }
}

fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

/// The flaw in a line that starts like an object.
fn of_object(line: &[u8]) -> String {
    let mut values = Deserializer::from_slice(line).into_iter::<Value>();
    let object = match values.next() {
        Some(Ok(Value::Object(object))) => object,
        Some(Err(error)) => return of_syntax(line, &error),
        _ => return String::new(),
    };
    if values.byte_offset() == line.len() {
        return of_fields(line, &object);
    }
    let more = values.by_ref().map_while(Result::ok).count();
    match values.byte_offset() == line.len() {
        true => format!("it holds {} messages; print a line break after each", more + 1),
        false => "other text follows the message; print a line break after the message, and other \
                  text to stderr"
            .into(),
    }
}

/// The flaw in a line that isn't JSON, although it starts like it.
fn of_syntax(line: &[u8], error: &serde_json::Error) -> String {
    let first = line[1..].trim_ascii_start().first();
    if std::str::from_utf8(line).is_err() {
        "it is not UTF-8".into()
    } else if error.is_eof() {
        "the message is not complete; print it in one line, of at most 16 MiB".into()
    } else if first.is_some_and(|&byte| byte != b'"') {
        "names must be in double quotes; use a JSON encoder".into()
    } else {
        error.to_string().replace("line 1 column", "column")
    }
}

/// The flaw in an object that isn't a message.
fn of_fields(line: &[u8], object: &Map<String, Value>) -> String {
    let shown = |value: &Value| crate::text::cut(&value.to_string(), VALUE_CHARS_MAX);
    for name in ["src", "dest"] {
        if let Some(value) = object.get(name).filter(|value| !value.is_string()) {
            return format!("its `{name}` is {}, not a string", shown(value));
        }
    }
    if let Some(id) = object.get("id").filter(|id| id.as_i64().is_none()) {
        return format!("its `id` is {}, not a whole number; leave it out", shown(id));
    }
    match object.get("body") {
        Some(Value::String(_)) => {
            return "its `body` is a string, not an object; encode only the whole message".into();
        }
        Some(body) if !body.is_object() => return "its `body` is not an object".into(),
        _ => {}
    }
    let error = serde_json::from_slice::<Line<'_>>(line).err();
    let text = error.map(|error| error.to_string()).unwrap_or_default();
    // Serde's list of expected fields and the position in the line say less than the remedy.
    let text = text.split(", expected").next().unwrap_or_default();
    let text = text.split(" at line ").next().unwrap_or_default();
    format!("{text}; a message is an object with `src`, `dest`, and `body`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mistake_has_its_text() {
        let message = r#"{"src":"n1","dest":"n2","body":{}}"#;
        for (line, says) in [
            ("", "it is empty"),
            ("prose", ""),
            ("7", ""),
            (r#"["n1","n2",{}]"#, ""),
            (r#""prose""#, ""),
            (r#""{\"src\":\"n1\"}""#, "encode the message only once"),
            (&format!("\u{feff}{message}"), "byte order mark"),
            (&format!("{message}{message} {message}"), "it holds 3 messages"),
            (&format!("{message} trailing"), "other text follows"),
            ("{", "print it in one line"),
            ("{'src': 'n1'}", "double quotes"),
            ("{ src: 'n1' }", "double quotes"),
            (r#"{"src":"n1",}"#, "trailing comma at column 13"),
            (r#"{"src":"n1","dest":"n2"}"#, "missing field `body`; a message is an object with"),
            (r#"{"src":"n1","dest":"n2","body":7}"#, "its `body` is not an object"),
            (r#"{"src":"n1","dest":"n2","body":"{}"}"#, "its `body` is a string"),
            (r#"{"src":"n1","dest":2,"body":{}}"#, "its `dest` is 2, not a string"),
            (r#"{"src":"n1","dest":"n2","body":{},"id":"7"}"#, r#"its `id` is "7", not a whole"#),
            (r#"{"src":"n1","dest":"n2","body":{},"hops":1}"#, "unknown field `hops`"),
        ] {
            let flaw = of(line.as_bytes());
            assert!(flaw.contains(says) && flaw.is_empty() == says.is_empty(), "{line}: {flaw}");
        }
        assert_eq!(of(b"{\"src\":\"\xff\"}"), "it is not UTF-8");
        for wide in [&b"\xff\xfe{\0"[..], b"{\0\"\0", b"\0{\0\""] {
            assert_eq!(of(wide), "it is UTF-16; print UTF-8");
        }
    }

    #[test]
    fn a_whole_message_lacks_only_its_line_break() {
        for (unfinished, is_whole) in [
            ("", false),
            (r#"{"a":{}"#, false),
            (r#"{"a":{}}"#, true),
            ("\u{feff}{}\r", true),
            (r#"{"a":1}{"b"#, true),
            ("prose", false),
        ] {
            assert_eq!(lacks_line_break(unfinished.as_bytes()), is_whole, "{unfinished}");
        }
    }
}
