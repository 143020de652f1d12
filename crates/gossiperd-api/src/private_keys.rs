//! Recognizes private keys in values. The commands keep them out of diffs and lists of changes, which end up in the logs of
//! pipelines, and the agent lets only the owner read their files. The dashboard has the same rule in `page/secrets.js`.

use std::ops::Range;

use memchr::memmem;

use crate::rollout::change::hash;

/// A boundary ends like this for every kind of private key, such as `RSA`, `OPENSSH`, `ENCRYPTED`, and `PGP`.
const ENDINGS: [&[u8]; 2] = [b"PRIVATE KEY-----", b"PRIVATE KEY BLOCK-----"];
/// The kind of a key has at most this many bytes.
const KIND_MAX: usize = 40;

/// The headers between a key's boundary and its first line of base64 have at most this many bytes.
const HEADERS_MAX: usize = 1_024;
/// That line has at least this many characters.
const LINE_MIN: usize = 40;

/// Whether a PEM private key (RFC 7468) begins anywhere in a value, also in a JSON string. A boundary without base64 after it
/// is no key: a site's script that parses keys must stay readable for the web server.
pub fn has_private_key(mut rest: &[u8]) -> bool {
    // JSON may escape a slash.
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/\\".contains(byte);
    while let Some(begin) = boundary(rest, b"-----BEGIN ") {
        rest = &rest[begin.end..];
        let near = &rest[..rest.len().min(HEADERS_MAX + LINE_MIN)];
        if near.split(|byte| !is_base64(byte)).any(|run| run.len() >= LINE_MIN) {
            return true;
        }
    }
    false
}

/// Replaces each PEM private key with a few digits of its hash, so that a diff still shows whether the key
/// has changed. A key can stand anywhere in a value, as in a JSON string. If one of its two boundaries is missing,
/// the key reaches to that end of the value, or to the previous key.
pub fn hide_private_keys(mut rest: &[u8]) -> Vec<u8> {
    let mut shown = Vec::new();
    loop {
        let end = boundary(rest, b"-----END ").map(|it| it.end);
        let (part, later) = rest.split_at(end.unwrap_or(rest.len()));
        let Some(start) = boundary(part, b"-----BEGIN ").map(|it| it.start).or(end.map(|_| 0))
        else {
            return hide_dumps(&[&shown, rest].concat());
        };
        shown.extend(&part[..start]);
        shown.extend(format!("[hidden private key {}]", &hash(&part[start..])[..8]).bytes());
        rest = later;
    }
}

/// `openssl pkey -text` repeats a key as indented lines of hexadecimal bytes, below the heading `Private-Key:`.
fn hide_dumps(text: &[u8]) -> Vec<u8> {
    const HEADING: &[u8] = b"Private-Key:";
    let start = text.windows(HEADING.len()).position(|it| it == HEADING).unwrap_or(text.len());
    let mut shown = text[..start].to_vec();
    for line in text[start..].split_inclusive(|it| *it == b'\n') {
        let is_dump = line.starts_with(b"    ")
            && !line.trim_ascii().is_empty()
            && line.trim_ascii().iter().all(|it| it.is_ascii_hexdigit() || *it == b':');
        shown.extend(if is_dump { b"    [hidden]\n" } else { line });
    }
    shown
}

/// The first boundary of a private key that begins with these bytes.
fn boundary(text: &[u8], opening: &[u8]) -> Option<Range<usize>> {
    memmem::find_iter(text, opening).find_map(|start| {
        let label = &text[start + opening.len()..];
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
    fn a_value_has_a_key_only_if_base64_follows_the_boundary() {
        let (begin, line) = ("-----BEGIN PRIVATE KEY-----", "MC4CAQAwBQYDK2VwBCIEI/".repeat(3));
        let script = format!("if (!pem.startsWith('{begin}')) throw new TypeError('no PKCS#8');\n");
        assert!(!has_private_key(script.as_bytes()));
        for between in ["\n", "\r\n", r"\n", "\n    ", "\" +\n  \"", "\nComment: a\n\n", ""] {
            for line in [line.clone(), line.replace('/', r"\/")] {
                let key = format!("{begin}{between}{line}");
                assert!(has_private_key(key.as_bytes()), "{key}");
                assert!(has_private_key((script.repeat(20) + &key).as_bytes()), "{key}");
            }
        }
    }

    #[test]
    fn the_dump_that_openssl_writes_beside_a_key_is_hidden() {
        let dump =
            "    ab:cd\nPrivate-Key: (256 bit)\npriv:\n    81:7c:\n    0f\nNIST CURVE: P-256\n";
        assert_eq!(hidden(dump), dump.replace("81:7c:", "[hidden]").replace("0f", "[hidden]"));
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
