//! Parses requests to a node: typed as words, or pasted as JSON.

use std::collections::BTreeMap;

use serde_json::Deserializer;
use serde_json::value::RawValue;

use super::{Command, Names, did_you_mean, split_word};

/// The requests of the protocol, with their fields. Values without a name fill these in order.
pub(super) const REQUESTS: [(&str, &[&str]); 19] = [
    ("broadcast", &["message"]),
    ("read", &[]),
    ("gossip_round", &[]),
    ("gossip_sync", &["messages"]),
    ("digest", &[]),
    ("digest_sync", &["remote_digest", "remote_messages"]),
    ("configure", &["fanout", "gossip_interval_ms"]),
    ("gossip_stats", &[]),
    ("calc_fanout", &["nodes", "target_prob", "rounds"]),
    ("simulate_gossip", &["nodes", "fanout", "rounds", "trials"]),
    ("tree_info", &[]),
    ("check_acks", &[]),
    ("failure_stats", &[]),
    ("delivery_info", &["value"]),
    ("hybrid_stats", &[]),
    ("convergence", &[]),
    ("partition", &["blocked"]),
    ("heal", &[]),
    ("partition_status", &[]),
];

impl Names {
    /// Parses what follows the name of a node.
    pub(super) fn request(&self, node: usize, text: &str) -> Result<Command, String> {
        let (kind, mut rest) = split_word(text);
        if text.starts_with('{') {
            return self.pasted(Some(node), None, text);
        }
        // `n1 from x=1` is a request of the type `from`.
        if let ("from", (src, body)) = (kind, split_word(rest))
            && body.starts_with('{')
        {
            return self.pasted(Some(node), Some(src), body);
        }
        if kind.is_empty() {
            return Err(format!("say what {0} should do, such as: {0} read", self.of(node)));
        }
        let known = REQUESTS.iter().find(|(name, _)| *name == kind).map(|(_, fields)| *fields);
        // Another program may have further requests, so only its answer can confirm a typo.
        if self.is_own
            && let Some(typo) = typo(kind)
        {
            return Err(typo);
        }
        let mut fields = BTreeMap::new();
        while !rest.is_empty() {
            let name = rest.split_once('=').map(|(name, _)| name).filter(|name| is_name(name));
            let missing = known.unwrap_or_default().iter().find(|it| !fields.contains_key(**it));
            // Another program may take further fields after those of the protocol.
            let takes_any = known.is_none() || !self.is_own && missing.is_none();
            let name = match name {
                Some(name) if !takes_any && !known.unwrap_or_default().contains(&name) => {
                    return Err(format!(
                        "{kind} has no field \"{name}\"; put text with = in quotes"
                    ));
                }
                Some(name) => {
                    rest = &rest[name.len() + 1..];
                    name
                }
                None => missing.ok_or_else(|| {
                    typo(kind).unwrap_or_else(|| {
                        format!("{kind} takes no further value; put text with spaces in quotes")
                    })
                })?,
            };
            let (value, after) = value(rest)?;
            fields.insert(name, format!(r#""{name}":{value}"#));
            rest = after;
        }
        let fields: Vec<String> = fields.into_values().collect();
        Ok(Command::Ask(node, kind.into(), format!("{{{}}}", fields.join(","))))
    }

    /// Parses a body, or a whole message with `src`, `dest`, and `body`. The body stays as it is.
    pub(super) fn pasted(
        &self,
        node: Option<usize>,
        src: Option<&str>,
        json: &str,
    ) -> Result<Command, String> {
        let object = |json| {
            serde_json::from_str::<BTreeMap<String, &RawValue>>(json)
                .map_err(|error| format!("the pasted request isn't one JSON object: {error}"))
        };
        let fields = object(json)?;
        let text = |name: &str| serde_json::from_str::<String>(fields.get(name)?.get()).ok();
        let (body, src, dest) = match fields.get("body").filter(|_| !fields.contains_key("type")) {
            Some(body) => (body.get(), src.map(String::from).or(text("src")), text("dest")),
            None => (json, src.map(String::from), None),
        };
        object(body)?;
        let node = match (node, dest) {
            (Some(node), _) => node,
            (None, Some(dest)) => self.node(&dest)?,
            (None, None) => return Err(format!("name a node first: n1 {json}")),
        };
        let is_client = |name: &str| name.strip_prefix('c').is_some_and(is_name);
        if let Some(src) = src.as_deref().filter(|src| !is_client(src)) {
            self.node(src).map_err(|error| format!("{error}; a client has a name such as c1"))?;
        }
        Ok(Command::Paste { node, src, body: body.into() })
    }
}

/// The error for a request that isn't in the protocol, but resembles one that is.
pub(in crate::play) fn typo(kind: &str) -> Option<String> {
    let mut names = REQUESTS.iter().map(|(name, _)| *name);
    let hint = did_you_mean(kind, names.clone())?;
    names.all(|name| name != kind).then(|| format!("there is no request \"{kind}\". {hint}"))
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Takes the first value from a text. A word that isn't JSON is a string.
pub(super) fn value(text: &str) -> Result<(String, &str), String> {
    let mut values = Deserializer::from_str(text).into_iter::<&RawValue>();
    if let Some(Ok(value)) = values.next() {
        let rest = &text[values.byte_offset()..];
        if rest.is_empty() || rest.starts_with(char::is_whitespace) {
            return Ok((value.get().into(), rest.trim_start()));
        }
    }
    if text.is_empty() || text.starts_with(['{', '[', '"']) {
        return Err(format!("a JSON value is missing or not complete: {text}"));
    }
    let (word, rest) = split_word(text);
    Ok((serde_json::Value::from(word).to_string(), rest))
}
