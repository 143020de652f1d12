//! Parses a JSON object from a request's body, so that an invalid object takes no more memory than a valid one.
//!
//! serde's error quotes a string that stands in the wrong place in full, at up to six bytes per byte. So a long text is first
//! checked without decoding it: it must be an object, and only the fields that are meant for that may be long.

use std::fmt;

use serde::Deserializer as _;
use serde::de::{DeserializeOwned, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;

/// This is enough for a key of 1,024 bytes that are all escaped.
const SHORT_MAX: usize = 8 << 10;

/// `long_fields` must have the type `String` in `T`, or be ignored by `T`.
pub(super) fn parse<T: DeserializeOwned>(json: &[u8], long_fields: &[&str]) -> Result<T, String> {
    let explain = |error: serde_json::Error| format!("{:.200}", error.to_string());
    if json.len() > SHORT_MAX {
        if !json.trim_ascii_start().starts_with(b"{") {
            return Err("expected a JSON object".into());
        }
        let mut text = serde_json::Deserializer::from_slice(json);
        text.deserialize_map(Lengths { long_fields }).map_err(explain)?;
    }
    serde_json::from_slice(json).map_err(explain)
}

/// Checks the lengths of an object's names and values.
struct Lengths<'a> {
    long_fields: &'a [&'a str],
}

impl<'de> Visitor<'de> for Lengths<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        while let Some((name, value)) = fields.next_entry::<&RawValue, &RawValue>()? {
            if name.get().len() > SHORT_MAX {
                return Err(A::Error::custom("the name of a field is too long"));
            }
            if value.get().len() > SHORT_MAX {
                let name: String = serde_json::from_str(name.get()).map_err(A::Error::custom)?;
                if !self.long_fields.contains(&&*name) {
                    return Err(A::Error::custom(format!("the field `{name:.50}` is too long")));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use gossiperd_api::changes::KeyChange;

    use super::*;

    #[test]
    fn only_a_field_that_is_meant_for_a_long_string_has_one_decoded() {
        let parse = |json: &str| {
            let json = json.replace("LONG", &"x".repeat(SHORT_MAX));
            parse::<KeyChange>(json.as_bytes(), &["payload"])
        };
        for json in [r#" {"key":"k","payload":"LONG"}"#, r#"{"p\u0061yload":"LONG","key":"k"}"#] {
            assert_eq!(parse(json).unwrap().payload.unwrap().len(), SHORT_MAX);
        }
        for (json, error) in [
            (r#""LONG""#, "expected a JSON object"),
            (r#"["k",null,null,"LONG"]"#, "expected a JSON object"),
            (r#"{"LONG":1}"#, "the name of a field is too long"),
            (r#"{"key":"k","removed":"LONG"}"#, "the field `removed` is too long"),
            (r#"{"key":"k","payload":["LONG"]}"#, "invalid type: sequence"),
            (r#"{"key":"k","payload":"LONG"} x"#, "trailing characters"),
        ] {
            let found = parse(json).err().unwrap();
            assert!(found.starts_with(error), "{json}: {found}");
        }
    }
}
