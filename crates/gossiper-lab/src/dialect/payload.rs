//! Reads a body field by field, for the explanation of a failed `gossiper test`.
//!
//! The values of that command are 0, 1, 2, and so on, like a protocol's own counters. An explanation
//! must not present `seq=7` as value 7, so it takes more care than [`numbers`] alone.

use std::collections::BTreeMap;

use serde_json::json;
use serde_json::value::RawValue;

use super::{numbers, words};

/// A single number counts something if a word in the name of its field is one of these.
const COUNTERS: [&str; 22] = [
    "attempt", "count", "cursor", "depth", "end", "epoch", "from", "hop", "hops", "id", "index",
    "len", "next", "offset", "origin", "round", "seq", "start", "term", "ttl", "upto", "version",
];

/// The parts of a body that an explanation uses.
#[derive(Debug, Default)]
pub(crate) struct Payload<'a> {
    /// Both ids are as they were written.
    pub(crate) msg_id: Option<&'a str>,
    pub(crate) in_reply_to: Option<&'a str>,
    pub(crate) is_reply: bool,
    /// The numbers that may be values, in the order of the body.
    pub(crate) values: Vec<u32>,
    /// Whether a list or an object has some of those numbers.
    pub(crate) has_list: bool,
}

impl<'a> Payload<'a> {
    /// Reads a body of the type `kind`. Clients have broadcast the values below `values`. If earlier
    /// bodies of this type `had_list`, a number beside an empty list is no value either.
    pub(crate) fn of(kind: &str, body: &'a str, values: u32, had_list: bool) -> Self {
        let mut fields: BTreeMap<String, &RawValue> =
            serde_json::from_str(body).unwrap_or_default();
        let mut take = |name| fields.remove(name).map(RawValue::get).filter(|it| *it != "null");
        let [msg_id, in_reply_to, _] = ["msg_id", "in_reply_to", "type"].map(&mut take);
        let find = |json: &str| numbers(json.as_bytes(), |it| (0..i64::from(values)).contains(&it));
        let (mut named, mut listed, mut single) = (Vec::new(), Vec::new(), Vec::new());
        for (name, field) in fields.iter().filter(|_| values > 0) {
            match name.to_ascii_lowercase().as_str() {
                _ if field.get().starts_with(['[', '{']) => listed.extend(find(field.get())),
                "message" | "value" => named.extend(find(field.get())),
                name if name.split('_').any(|word| COUNTERS.contains(&word)) => {}
                _ => single.extend(find(field.get())),
            }
        }
        let has_list = !listed.is_empty();
        // Go writes 0 for the unused numbers of a struct, such as `message` and `in_reply_to`.
        named.retain(|&it| it != 0 || !(has_list || had_list));
        let is_reply =
            in_reply_to.is_some_and(|it| it != "0") || words::is_reply(&json!({"type": kind}));
        let found = match [named, listed].concat() {
            _ if kind == words::FRAME || fields.contains_key("gossiper") => find(body),
            found if found.is_empty() && !had_list => single,
            found => found,
        };
        Self {
            msg_id,
            in_reply_to,
            is_reply,
            has_list,
            values: found.iter().map(|&it| it as u32).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_and_unused_fields_are_no_values() {
        for (body, values) in [
            (r#"{"batch":[4,5],"n":2,"msg_id":1}"#, &[4, 5][..]),
            (r#"{"v":4,"batch_id":2,"seen_by":["n1"]}"#, &[4]),
            (r#"{"message":0,"values":[4]}"#, &[4]),
            (r#"{"message":0,"tries":3}"#, &[0]),
            (r#"{"set":{"4":true},"seq":1}"#, &[4]),
            (r#"{"csv":"4,5"}"#, &[4, 5]),
            (r#"{"values":[],"seq":1}"#, &[]),
        ] {
            assert_eq!(Payload::of("share", body, 10, false).values, values, "{body}");
        }
    }
}
