//! Writes the JSON of a streamed message, byte for byte as serde does.
//!
//! Nearly all events are messages. serde looks at each byte of each name and value, and hands over small pieces. This
//! module copies whole strings that need no escapes.

use core::fmt::NumBuffer;
use std::fmt::Write as _;

use gossiperd_api::Message;
use serde_json::Value;

pub(super) fn write(chunk: &mut String, message: Message) {
    let Message {
        author,
        expires_in_ms,
        id,
        key,
        lifetime_ms,
        payload,
        payload_base64,
        publisher,
        removed,
        request,
        time_ms,
        together,
        topic,
        version,
        // Only a key's history has the next three fields, and only a client has the last one.
        conflict_with: _,
        current: _,
        kept_for: _,
        unknown: _,
    } = message;
    chunk.push('{');
    text(chunk, r#""author":"#, author);
    number(chunk, r#""expires_in_ms":"#, expires_in_ms);
    text(chunk, r#""id":"#, Some(id));
    text(chunk, r#""key":"#, key);
    number(chunk, r#""lifetime_ms":"#, lifetime_ms);
    text(chunk, r#""payload":"#, payload);
    text(chunk, r#""payload_base64":"#, payload_base64);
    text(chunk, r#""publisher":"#, Some(publisher));
    if removed {
        chunk.push_str(r#""removed":true,"#);
    }
    text(chunk, r#""request":"#, request);
    number(chunk, r#""time_ms":"#, Some(time_ms));
    if together {
        chunk.push_str(r#""together":true,"#);
    }
    text(chunk, r#""topic":"#, topic);
    number(chunk, r#""version":"#, version);
    // The brace replaces the last comma.
    chunk.pop();
    chunk.push('}');
}

fn number(chunk: &mut String, name: &str, value: Option<u64>) {
    let Some(value) = value else { return };
    chunk.push_str(name);
    chunk.push_str(value.format_into(&mut NumBuffer::new()));
    chunk.push(',');
}

fn text(chunk: &mut String, name: &str, value: Option<String>) {
    let Some(value) = value else { return };
    chunk.push_str(name);
    if needs_escapes(value.as_bytes()) {
        _ = write!(chunk, "{},", Value::String(value));
    } else {
        chunk.push('"');
        chunk.push_str(&value);
        chunk.push_str("\",");
    }
}

/// Whether the text has a control character, a quote, or a backslash.
fn needs_escapes(text: &[u8]) -> bool {
    let (mut blocks, rest) = text.as_chunks();
    while let [block, later @ ..] = blocks {
        if block_needs_escapes(*block) {
            return true;
        }
        blocks = later;
    }
    let mut last = [b' '; 16];
    last[..rest.len()].copy_from_slice(rest);
    block_needs_escapes(last)
}

/// Tests 16 bytes at once. An ASCII byte gets its high bit only if a subtraction takes that byte, or an earlier one, below
/// zero. The XORs turn quotes and backslashes into zeros.
fn block_needs_escapes(block: [u8; 16]) -> bool {
    const ONES: u128 = u128::MAX / 0xff;
    let bytes = u128::from_le_bytes(block);
    let controls = bytes.wrapping_sub(const { ONES * b' ' as u128 });
    let quotes = (bytes ^ const { ONES * b'"' as u128 }).wrapping_sub(ONES);
    let backslashes = (bytes ^ const { ONES * b'\\' as u128 }).wrapping_sub(ONES);
    (controls | quotes | backslashes) & !bytes & const { ONES * 0x80 } != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_like_serde(message: &Message) {
        let mut chunk = String::new();
        write(&mut chunk, message.clone());
        assert_eq!(chunk, serde_json::to_string(message).unwrap());
    }

    #[test]
    fn every_choice_of_fields_is_written_as_by_serde() {
        for choice in 0..1 << 11 {
            let has = |bit: u64| choice >> bit & 1 == 1;
            let text = |bit| has(bit).then(|| format!("text {bit}"));
            let number = |bit| has(bit).then_some(u64::MAX - bit);
            assert_like_serde(&Message {
                author: text(0),
                expires_in_ms: number(1),
                id: "a-b-1".into(),
                key: text(2),
                lifetime_ms: number(3),
                payload: text(4),
                payload_base64: text(5),
                publisher: "n1".into(),
                removed: has(6),
                request: text(7),
                time_ms: choice,
                together: has(8),
                topic: text(9),
                version: number(10),
                ..Message::default()
            });
        }
    }

    #[test]
    fn every_character_is_escaped_as_by_serde_at_every_place() {
        for character in ('\0'..='\u{ff}').chain(['\u{2028}', char::MAX]) {
            for before in 0..35 {
                let text = format!("{}{character}{}", "x".repeat(before), "ä".repeat(before % 9));
                let is_special = matches!(character, '\0'..' ' | '"' | '\\');
                assert_eq!(needs_escapes(text.as_bytes()), is_special, "{text:?}");
                assert_like_serde(&Message::of_bytes(text.as_bytes()));
            }
        }
    }
}
