//! Reads an export, also after an editor, a shell on Windows, or `jq` has saved it again.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Deserializer, Map, Value};

use super::{Export, ExportEntry};
use crate::topic::check_key;

pub(super) const KEY_RULE: &str = "must have 1 to 1,024 bytes, and no NUL character";
const FORM: &str = r#"write one object per key, like {"key":"mode","payload":"on"}"#;
/// Consul exports a folder as an empty key that ends with a slash, which no agent can write.
const FROM_CONSUL: &str = r#"Consul exports its values as base64, so convert them with jq '.[] | select(.key | endswith("/") | not) | {key, payload_base64: .value}'"#;
/// The other fields in a list of keys, so that `gossiperd keys --json` can be imported.
const IGNORED: [&str; 8] =
    ["id", "version", "time_ms", "publisher", "author", "expires_in_ms", "topic", "request"];

/// A file isn't a valid [`Export`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {reason}")]
#[non_exhaustive]
pub struct InvalidExport {
    /// The first line is 1.
    pub line: usize,
    /// The flaw and its remedy, in words.
    pub reason: String,
}

/// Unlike a map, this refuses a field that comes twice.
#[derive(Deserialize)]
struct Fields {
    key: Option<Value>,
    #[serde(alias = "value")]
    payload: Option<Value>,
    payload_base64: Option<Value>,
    lifetime_ms: Option<Value>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

impl Export {
    /// Reads a file in UTF-8, or in UTF-16 with a byte order mark, with any line ends. Objects may span lines, or stand in
    /// one array.
    ///
    /// # Errors
    ///
    /// At the first flaw. An unknown field is one, so that a typo can't lose a TTL.
    pub fn parse(file: &[u8]) -> Result<Self, InvalidExport> {
        let (decoded, encoding, is_malformed) = encoding_rs::UTF_8.decode(file);
        if is_malformed {
            let before = decoded.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
            let reason = format!("this isn't valid {}: save the file as UTF-8", encoding.name());
            return Err(InvalidExport { line: line_after(before), reason });
        }
        // Joined files have a byte order mark at each seam, and DOS ends a file with Ctrl+Z.
        let text = decoded.replace("\r\n", "\n").replace('\r', "\n").replace("\n\u{feff}", "\n");
        let text = text.trim_start_matches('\u{feff}').trim_end().trim_end_matches('\u{1a}');
        let line_of = |object: &RawValue| {
            line_after(&text[..text.substr_range(object.get()).map_or(0, |range| range.start)])
        };
        let (mut entries, mut seen) = (Vec::new(), HashMap::new());
        for object in objects(text)? {
            let invalid = |reason| InvalidExport { line: line_of(object), reason };
            let entry = entry(object).map_err(invalid)?;
            if let Some(first) = seen.insert(entry.key.clone(), object) {
                let (key, line) = (&entry.key, line_of(first));
                return Err(invalid(format!("the key {key:?} is already in line {line}")));
            }
            entries.push(entry);
        }
        Ok(Self { entries })
    }
}

fn line_after(text: &str) -> usize {
    1 + text.matches('\n').count()
}

fn objects(text: &str) -> Result<Vec<&RawValue>, InvalidExport> {
    let objects = if text.trim_start().starts_with('[') {
        serde_json::from_str(text)
    } else {
        Deserializer::from_str(text).into_iter().collect()
    };
    objects.map_err(|error| {
        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let advice = if line.contains('\0') {
            "the line has NUL bytes, as UTF-32 or UTF-16 without a byte order mark does, so save the file as UTF-8"
        } else if error.is_eof() {
            "is the file cut off?"
        } else if line.contains(['“', '”']) {
            "use straight quotes"
        } else if is_comment(line) && begins_as_json(text) {
            "JSON has no comments or Markdown, so remove this line"
        } else if follows_comma(text, &error) {
            "remove the comma before the closing bracket"
        } else {
            FORM
        };
        let reason =
            format!("invalid JSON in column {}: {}; {advice}", error.column(), words(&error));
        InvalidExport { line: error.line(), reason }
    })
}

fn is_comment(line: &str) -> bool {
    ["#", "//", "```"].iter().any(|mark| line.trim_start().starts_with(mark))
}

/// Whether removing the comments could help. It doesn't in a file such as `.env`.
fn begins_as_json(text: &str) -> bool {
    let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !is_comment(line));
    first.is_none_or(|line| line.starts_with(['{', '[']))
}

/// Whether the error is at a closing bracket after a comma.
fn follows_comma(text: &str, error: &serde_json::Error) -> bool {
    let lines = text.split_inclusive('\n').take(error.line().saturating_sub(1));
    let end = lines.map(str::len).sum::<usize>() + error.column();
    let before = text.get(..end).and_then(|it| it.strip_suffix(['}', ']']));
    before.is_some_and(|it| it.trim_end().ends_with(','))
}

/// An error without its position.
fn words(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(&*text, |(words, _)| words).into()
}

pub(super) fn is_key(key: &str) -> bool {
    check_key(key).is_ok()
}

fn entry(object: &RawValue) -> Result<ExportEntry, String> {
    if !object.get().starts_with('{') {
        return Err(format!("this isn't an object: {FORM}"));
    }
    let fields: Fields = serde_json::from_str(object.get()).map_err(|error| words(&error))?;
    let key = string("key", fields.key.ok_or(format!("there is no \"key\": {FORM}"))?)?;
    if !is_key(&key) {
        return Err(format!("a key {KEY_RULE}"));
    }
    match fields.other.keys().map(String::as_str).find(|name| !IGNORED.contains(name)) {
        Some(flag @ ("damaged" | "error" | "removed")) => {
            return Err(format!("the key {key:?} has no value, but the field {flag:?}"));
        }
        // Without the field, the base64 in "value" would pass for text.
        Some("flags") => return Err(format!("unknown field \"flags\": {FROM_CONSUL}")),
        Some(name) => {
            let known = "key, payload, payload_base64, and lifetime_ms";
            return Err(format!("unknown field {name:?}: there are {known}"));
        }
        None => {}
    }
    let value = match (fields.payload, fields.payload_base64) {
        (Some(text), None) => string("payload", text)?.into_bytes(),
        (None, Some(encoded)) => base64(&string("payload_base64", encoded)?)?,
        _ => return Err(format!("the key {key:?} needs either \"payload\" or \"payload_base64\"")),
    };
    let lifetime = fields.lifetime_ms.map(|ms| lifetime(&ms)).transpose()?;
    Ok(ExportEntry::new(key, value, lifetime))
}

/// `1.10` and `1.1` are the same number, but not the same value, so numbers aren't converted.
fn string(field: &str, value: Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text),
        _ => Err(format!("{field:?} must be a string: put it in quotes")),
    }
}

/// Takes both alphabets, with or without padding and line breaks.
fn base64(text: &str) -> Result<Vec<u8>, String> {
    let text = text.replace(char::is_whitespace, "").replace('-', "+").replace('_', "/");
    let decoded = BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('='));
    decoded.map_err(|error| format!("\"payload_base64\" isn't base64: {error}"))
}

fn lifetime(ms: &Value) -> Result<Duration, String> {
    // Some programs write every number with a fraction.
    let whole = ms.as_u64().or(ms.as_f64().filter(|it| it.fract() == 0.0).map(|it| it as u64));
    whole.filter(|ms| *ms > 0).map(Duration::from_millis).ok_or_else(|| {
        format!(
            "\"lifetime_ms\" is {ms}: give a whole number above 0 without quotes, or leave it out"
        )
    })
}
