//! What a message between nodes says about itself, whatever format its program has chosen.
//!
//! The rules of faults and the views of a trace ask here, so they agree on every message.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::NO_VALUES;

/// A message with one of these words belongs to the periodic gossip.
const GOSSIP_WORDS: [&str; 3] = ["gossip", "sync", "digest"];

/// The purpose that a body names. It doesn't depend on the route, or on earlier messages.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Purpose {
    /// It answers another message.
    Ack,
    /// Its type or one of its fields calls it gossip.
    Gossip,
    /// It is neither.
    Push,
}

impl Purpose {
    /// All purposes.
    pub const ALL: [Self; 3] = [Self::Push, Self::Gossip, Self::Ack];

    /// The purpose of a body.
    pub fn of(body: &Json) -> Self {
        match (is_reply(body), is_gossip(body)) {
            (true, _) => Self::Ack,
            (_, true) => Self::Gossip,
            _ => Self::Push,
        }
    }

    /// The word after `role=` in a rule.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ack => "ack",
            Self::Gossip => "gossip",
            Self::Push => "push",
        }
    }
}

/// Whether a body has an `in_reply_to`, or a type such as `share_ok`, `ACK`, or `broadcastAck`.
pub fn is_reply(body: &Json) -> bool {
    if is_frame(body) {
        return body["number"].is_null() && !body["acked"].is_null();
    }
    let kind = body["type"].as_str().unwrap_or_default();
    let is_reply_word = |word: &str| word == "ok" || word.starts_with("ack");
    !body["in_reply_to"].is_null()
        || kind.ends_with("Ack")
        || kind.to_ascii_lowercase().split(['_', '-']).any(is_reply_word)
}

/// Whether a body calls itself gossip, as in `"type": "sync"` or `"via": "gossip"`.
pub fn is_gossip(body: &Json) -> bool {
    match is_frame(body) {
        true => body["number"].is_null() && body["acked"].is_null(),
        false => says(body, &GOSSIP_WORDS),
    }
}

/// Whether a body is a frame between two of gossiper's own nodes.
pub fn is_frame(body: &Json) -> bool {
    body["type"] == "gossiper_frame"
}

/// Whether the type, a word in a field, or the name of a flag that is set has one of the words.
pub fn says(body: &Json, words: &[&str]) -> bool {
    let fields = body.as_object().into_iter().flatten();
    let marks = fields.filter_map(|(name, content)| match (name.as_str(), content) {
        // A client may broadcast the word "gossip", and `gossiper` only offers frames.
        ("message" | "value" | "gossiper", _) => None,
        (_, Json::String(text)) => Some(text),
        (_, Json::Bool(true)) => Some(name),
        _ => None,
    });
    marks.map(|it| it.to_ascii_lowercase()).any(|mark| words.iter().any(|it| mark.contains(it)))
}

/// The `known` values in a body, at any depth. Values are JSON texts.
pub fn values(body: &Json, known: &BTreeSet<String>) -> Vec<String> {
    let mut found = Vec::new();
    search_within(body, known, &mut found);
    found
}

fn search_within(json: &Json, known: &BTreeSet<String>, found: &mut Vec<String>) {
    let search = |json: &Json, found: &mut Vec<String>| match known.get(&json.to_string()) {
        Some(value) => found.push(value.clone()),
        None => search_within(json, known, found),
    };
    json.as_array().into_iter().flatten().for_each(|item| search(item, found));
    for (name, field) in json.as_object().into_iter().flatten() {
        // In `{"42": 3}`, the key is the value, and the field is its count of hops.
        if known.contains(name) {
            found.push(name.clone());
        } else if !NO_VALUES.contains(&name.as_str()) {
            search(field, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_body_names_its_purpose_in_its_type_or_in_a_field() {
        for (body, purpose) in [
            (json!({"type": "share", "messages": [1]}), Purpose::Push),
            (json!({"type": "share", "via": "gossip"}), Purpose::Gossip),
            (json!({"type": "share", "is_gossip": true}), Purpose::Gossip),
            (json!({"type": "share", "is_gossip": false}), Purpose::Push),
            (json!({"type": "broadcast", "message": "gossip"}), Purpose::Push),
            (json!({"type": "fallback", "message": 1}), Purpose::Push),
            (json!({"type": "gossip_sync_ok"}), Purpose::Ack),
            (json!({"type": "got", "in_reply_to": 1}), Purpose::Ack),
        ] {
            assert_eq!(Purpose::of(&body), purpose, "{body}");
        }
    }

    #[test]
    fn values_are_found_in_keys_and_not_in_counts_of_hops() {
        let known = ["1", "42"].map(String::from).into();
        for body in [json!({"new": {"42": 1}}), json!({"batch": [{"v": 42, "hops": 1}]})] {
            assert_eq!(values(&body, &known), ["42"], "{body}");
        }
    }
}
