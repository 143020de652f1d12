//! Keeps private keys out of diffs and lists of changes, which end up in the logs of pipelines. The dashboard has
//! the same rule in `page/secrets.js`.

use std::ops::Range;

use gossiperd_api::rollout::change::hash;

/// A boundary ends like this for every kind of private key, such as `RSA`, `OPENSSH`, `ENCRYPTED`, and `PGP`.
const ENDINGS: [&[u8]; 2] = [b"PRIVATE KEY-----", b"PRIVATE KEY BLOCK-----"];
/// The kind of a key has at most this many bytes.
const KIND_MAX: usize = 40;

/// Replaces each PEM private key (RFC 7468) with a few digits of its hash, so that a diff still shows whether the key
/// has changed. A key can stand anywhere in a value, as in a JSON string. If one of its two boundaries is missing,
/// the key reaches to that end of the value, or to the previous key.
pub(in crate::commands) fn hide_private_keys(mut rest: &[u8]) -> Vec<u8> {
    let mut shown = Vec::new();
    loop {
        let end = boundary(rest, b"-----END ").map(|it| it.end);
        let (part, later) = rest.split_at(end.unwrap_or(rest.len()));
        let Some(start) = boundary(part, b"-----BEGIN ").map(|it| it.start).or(end.map(|_| 0))
        else {
            return [&shown, rest].concat();
        };
        shown.extend(&part[..start]);
        shown.extend(format!("[hidden private key {}]", &hash(&part[start..])[..8]).bytes());
        rest = later;
    }
}

/// The first boundary of a private key that begins with these bytes.
fn boundary(text: &[u8], opening: &[u8]) -> Option<Range<usize>> {
    (0..text.len()).find_map(|start| {
        let label = text[start..].strip_prefix(opening)?;
        let kind = label.iter().take(KIND_MAX).take_while(|it| **it != b'\n').count();
        let length = (0..=kind).find_map(|at| {
            Some(at + ENDINGS.iter().find(|it| label[at..].starts_with(it))?.len())
        })?;
        Some(start..start + opening.len() + length)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hidden(text: &str) -> String {
        String::from_utf8(hide_private_keys(text.as_bytes())).unwrap()
    }

    #[test]
    fn each_kind_of_key_is_hidden_wherever_it_stands_and_the_rest_stays() {
        let certificate = "-----BEGIN CERTIFICATE-----\npublic\n-----END CERTIFICATE-----\n";
        for label in
            ["PRIVATE KEY", "RSA PRIVATE KEY", "OPENSSH PRIVATE KEY", "PGP PRIVATE KEY BLOCK"]
        {
            for line_end in ["\n", "\r\n", r"\n", "\n    ", " ", ""] {
                let key = format!(
                    "-----BEGIN {label}-----{line_end}secret{line_end}-----END {label}-----"
                );
                let mark = hidden(&key);
                assert_eq!(
                    hidden(&format!("ä: \"{key}\"\n{certificate}{key}.")),
                    format!("ä: \"{mark}\"\n{certificate}{mark}.")
                );
                assert_ne!(hidden(&key.replace("secret", "other")), mark);
                for (front, back) in (0..key.len()).map(|at| key.split_at(at)) {
                    assert!(!(hidden(front) + &hidden(back)).contains("secret"), "{front}");
                }
            }
        }
    }
}
