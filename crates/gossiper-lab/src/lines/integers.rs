//! Finds values in messages of any format.

use memchr::memmem;
use serde_json::Deserializer;
use serde_json::value::RawValue;

/// Fields that hold the numbers of a protocol, which may happen to equal a value.
pub(super) const NO_VALUES: [&str; 7] =
    ["type", "msg_id", "in_reply_to", "hops", "ttl", "round", "new_count"];

/// The integers in a message that may be values: those in the protocol's fields `message` and
/// `messages`, or else all but those in [`NO_VALUES`]. So a count of hops isn't taken for a value.
pub(crate) fn carried(line: &[u8]) -> Vec<i64> {
    const KEY: &[u8] = br#""message"#;
    let field = |start: usize| {
        let rest = &line[start + KEY.len()..];
        let rest = rest.strip_prefix(b"s").unwrap_or(rest).strip_prefix(b"\"")?;
        let rest = rest.trim_ascii_start().strip_prefix(b":")?;
        Deserializer::from_slice(rest).into_iter::<&RawValue>().next()?.ok()
    };
    // A field within another one is part of that, and isn't read again.
    let mut end = 0;
    let outermost = |start: usize| {
        let found: &RawValue = if start < end { None } else { field(start) }?;
        end = start + found.get().len();
        Some(found)
    };
    let mut fields = memmem::find_iter(line, KEY).filter_map(outermost).peekable();
    match fields.peek() {
        Some(_) => fields.flat_map(|field| integers(field.get().as_bytes())).collect(),
        None => integers_outside(line, &NO_VALUES).collect(),
    }
}

/// The integers in a line, except message numbers.
///
/// Nodes may encode messages in any way, so any integer may be a value.
pub(crate) fn integers(line: &[u8]) -> impl Iterator<Item = i64> {
    integers_outside(line, &["msg_id", "in_reply_to"])
}

fn integers_outside(line: &[u8], fields: &'static [&str]) -> impl Iterator<Item = i64> {
    let mut rest = 0;
    std::iter::from_fn(move || {
        while rest < line.len() {
            let start = rest + line[rest..].iter().position(u8::is_ascii_digit)?;
            let length = line[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
            let end = start + length;
            rest = end;
            let is_minus = start.checked_sub(1).is_some_and(|before| line[before] == b'-');
            let first = start - usize::from(is_minus);
            let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'.' || byte == b'_';
            let before = first.checked_sub(1).map(|place| line[place]);
            let after = line.get(end).copied();
            if before.is_some_and(is_part) || after.is_some_and(is_part) {
                continue;
            }
            let before = line[..first].trim_ascii_end();
            let key = before.strip_suffix(b":").map(<[u8]>::trim_ascii_end);
            let is_in = |field: &&str| {
                let rest = key?.strip_suffix(b"\"")?.strip_suffix(field.as_bytes())?;
                rest.strip_suffix(b"\"")
            };
            if fields.iter().any(|field| is_in(field).is_some()) {
                continue;
            }
            let digits = str::from_utf8(&line[first..end]).ok().and_then(|text| text.parse().ok());
            if let Some(integer) = digits {
                return Some(integer);
            }
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_protocols_fields_hide_other_numbers() {
        for (body, values) in [
            (r#"{"message": 7, "hops": 2}"#, &[7][..]),
            (r#"{"ttl":3,"messages":[1,2],"msg_id":4}"#, &[1, 2]),
            (r#"{"batch":[{"message":1,"hops":5},{"message":2}]}"#, &[1, 2]),
            (r#"{"type":"message","message_count":1,"new":[2]}"#, &[1, 2]),
            (r#"{"type":"gossip_sync_ok","new_count": 0,"in_reply_to":3}"#, &[]),
            (r#"{"value":4,"hops":1,"my_round":5}"#, &[4, 5]),
        ] {
            assert_eq!(carried(body.as_bytes()), values, "{body}");
        }
    }

    #[test]
    fn only_integers_by_themselves_are_found_and_no_message_numbers() {
        let line = br#"{"src":"n1","dest":"n22","body":{"msg_id": 9,"in_reply_to":8,"message":17,"a":[-3,4.5,"x6","7",1e5,99999999999999999999]}}"#;
        assert_eq!(integers(line).collect::<Vec<_>>(), [17, -3, 7]);
    }
}
