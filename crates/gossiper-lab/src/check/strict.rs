//! The rules of `gossiper test` for the lines of a node, in cases that are `strict`.

use serde_json::{Value, json};

use super::report::Answer;
use super::request::Request;
use crate::lines::{Parsed, answer};

/// The flaw that `gossiper test` would object to in a line. The line may answer the `request`.
pub(super) fn flaw(request: Option<&Request>, line: &[u8]) -> Option<String> {
    let parsed = match Parsed::of(line) {
        Ok(parsed) => parsed,
        Err(flaw) if flaw.is_empty() => {
            return Some("debug output belongs on stderr".into());
        }
        Err(flaw) => return Some(flaw),
    };
    let request = request.filter(|request| parsed.dest == request.src)?;
    match parsed.answers() {
        Ok(number) if number.to_string() == request.id => {
            let checked = answer::check(&request.kind, &parsed);
            let is_read = parsed.kind == "read_ok" && request.kind == "read";
            let values = || answer::values(&answer::value("read", &parsed)?).map(drop);
            checked.and_then(|()| if is_read { values() } else { Ok(()) }).err()
        }
        Ok(_) => None,
        Err(flaw) => Some(flaw),
    }
}

/// Whether an answer's only flaws are further fields and its `msg_id`. Maelstrom refuses such an answer, but
/// the course's tasks don't.
pub(super) fn is_only_surplus(request: Option<&Request>, line: &[u8]) -> bool {
    let Some(mut message) = bare_envelope(line) else { return false };
    let Some(Value::Object(body)) = message.get_mut("body") else { return false };
    let is_read = request.is_some_and(|it| it.kind == "read");
    body.retain(|name, _| name == "type" || name == "in_reply_to" || is_read && name == "messages");
    flaw(request, message.to_string().as_bytes()).is_none()
}

/// A message without any field beside `src`, `dest`, and `body`.
pub(super) fn bare_envelope(line: &[u8]) -> Option<Value> {
    let mut message: Value = serde_json::from_slice(line).ok()?;
    message.as_object_mut()?.retain(|name, _| ["src", "dest", "body"].contains(&name.as_str()));
    Some(message)
}

/// A line as an answer.
pub(super) fn answer(line: &[u8]) -> Answer {
    let kind = Parsed::of(line).map(|message| message.kind.into_owned()).unwrap_or_default();
    let message: Value = serde_json::from_slice(line).unwrap_or_default();
    Answer { kind, code: message["body"]["code"].as_i64() }
}

/// The line with an empty list if its `messages` are null, which mean the same.
pub(super) fn with_list(line: &[u8]) -> Vec<u8> {
    let mut message: Value = serde_json::from_slice(line).unwrap_or_default();
    match message.pointer_mut("/body/messages") {
        Some(messages) if messages.is_null() => {
            *messages = json!([]);
            message.to_string().into_bytes()
        }
        _ => line.to_vec(),
    }
}
