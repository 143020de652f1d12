//! Decides whether a request comes from the page that the user has opened.
//!
//! Any web site can make a browser send requests to 127.0.0.1, and any user of the machine can
//! connect to it. So every path begins with a secret that only the terminal has shown. The other
//! checks still hold if the secret leaks to a web site.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

/// The address at which a browser reaches the server through a forwarded port, as the browser writes
/// it in `Origin`: in lower case, and without a default port.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::play) struct Origin {
    scheme: &'static str,
    host: String,
}

impl FromStr for Origin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const USAGE: &str = "write http:// or https://, one host, and perhaps a port, but no path, \
                             such as https://lab.example.org:8443";
        let text = text.to_ascii_lowercase();
        let (scheme, default_port, rest) = match text.split_once("://") {
            Some(("http", rest)) => ("http", 80, rest),
            Some(("https", rest)) => ("https", 443, rest),
            _ => return Err(USAGE),
        };
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        let (name, port) = match rest.rsplit_once(':').filter(|_| !rest.ends_with(']')) {
            Some((name, port)) => (name, port.parse::<u16>().map_err(|_| USAGE)?),
            None => (rest, default_port),
        };
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        let name = match name.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            Some(address) => format!("[{}]", address.parse::<Ipv6Addr>().map_err(|_| USAGE)?),
            None if !name.is_empty() && name.bytes().all(is_name) => name.to_owned(),
            None => return Err(USAGE),
        };
        Ok(Self {
            scheme,
            host: if port == default_port { name } else { format!("{name}:{port}") },
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme, self.host)
    }
}

/// The headers that say where a request comes from.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Source<'a> {
    pub(super) host: Option<&'a str>,
    pub(super) origin: Option<&'a str>,
    /// `Sec-Fetch-Site`.
    pub(super) site: Option<&'a str>,
}

/// Returns the path after the secret, or why the request is refused.
pub(super) fn admit<'a>(
    secret: &str,
    forwarded: Option<&Origin>,
    url: &'a str,
    source: Source<'_>,
    is_command: bool,
) -> Result<&'a str, &'static str> {
    // A site whose name resolves to 127.0.0.1 still sends its own name. The port may differ from
    // ours behind a forward of SSH.
    let host = source.host.unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let is_local = ["127.0.0.1", "localhost"].contains(&name);
    if !is_local && !forwarded.is_some_and(|it| it.host.eq_ignore_ascii_case(host)) {
        return Err(
            "This server answers only at 127.0.0.1, at localhost, and at the address that \
                    --web-origin names.",
        );
    }
    let path = url.strip_prefix('/').and_then(|url| url.split_once('/'));
    let Some((_, path)) = path.filter(|(given, _)| is_same(given, secret)) else {
        return Err("Open the whole address that `gossiper play --web` has printed.");
    };
    // A proxy may replace the host with ours, and still pass the browser's origin on.
    let is_own_origin = source.origin.map(|origin| {
        is_local && origin.strip_prefix("http://") == Some(host)
            || forwarded.is_some_and(|it| it.to_string() == origin)
    });
    // The user may follow a link to the page itself, such as from a terminal in a browser.
    let is_foreign =
        !path.is_empty() && !matches!(source.site, None | Some("same-origin" | "none"));
    if is_foreign || !is_own_origin.unwrap_or(!is_command) {
        return Err("Only the page of `gossiper play --web` may send this request.");
    }
    Ok(path)
}

/// Compares in a time that doesn't reveal how much of the secret was right.
fn is_same(given: &str, secret: &str) -> bool {
    let difference = given.bytes().zip(secret.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
    given.len() == secret.len() && std::hint::black_box(difference) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_page_itself_is_admitted() {
        let (host, origin) = (Some("127.0.0.1:7"), Some("http://127.0.0.1:7"));
        let own = Source { host, origin, site: Some("same-origin") };
        assert_eq!(admit("abc", None, "/abc/command", own, true), Ok("command"));
        assert_eq!(
            admit("abc", None, "/abc/", Source { host, ..Source::default() }, false),
            Ok("")
        );
        for url in ["/command", "//command", "/ab/command", "/abcd/command", "/abd/command", "/abc"]
        {
            assert!(admit("abc", None, url, own, true).is_err(), "{url}");
        }
        let rebound = Some("127.0.0.1.example:7");
        for source in [
            Source { host: None, ..own },
            Source { host: rebound, origin: Some("http://127.0.0.1.example:7"), ..own },
            Source { origin: None, ..own },
            Source { origin: Some("null"), ..own },
            Source { origin: Some("http://127.0.0.1:8"), ..own },
            Source { site: Some("same-site"), ..own },
            Source { site: Some("cross-site"), ..own },
        ] {
            assert!(admit("abc", None, "/abc/command", source, true).is_err(), "{source:?}");
        }
    }

    #[test]
    fn a_named_origin_is_admitted_with_the_secret_and_no_other_is() {
        let named: Origin = "HTTPS://Lab.example:443/".parse().unwrap();
        let (host, origin) = (Some("lab.example"), Some("https://lab.example"));
        let forwarded = Source { host, origin, site: Some("same-origin") };
        for source in [forwarded, Source { host: Some("localhost:7"), ..forwarded }] {
            assert_eq!(admit("abc", Some(&named), "/abc/command", source, true), Ok("command"));
            assert!(admit("abc", Some(&named), "/abd/command", source, true).is_err());
            assert!(admit("abc", None, "/abc/command", source, true).is_err());
        }
        for source in [
            Source { host: Some("lab.example:8"), ..forwarded },
            Source { host: Some("x.lab.example"), ..forwarded },
            Source { origin: Some("http://lab.example"), ..forwarded },
            Source { origin: Some("https://lab.example.test"), ..forwarded },
            Source { origin: None, ..forwarded },
            Source { site: Some("same-site"), ..forwarded },
        ] {
            assert!(
                admit("abc", Some(&named), "/abc/command", source, true).is_err(),
                "{source:?}"
            );
        }
    }

    #[test]
    fn an_origin_names_exactly_one_host() {
        for text in ["http://lab.example:8000", "https://[::1]", "http://[::1]:443"] {
            assert_eq!(text.parse::<Origin>().unwrap().to_string(), text);
        }
        for text in ["lab.example", "*", "null", "https://", "https://*.example", "ftp://a"] {
            assert!(text.parse::<Origin>().is_err(), "{text}");
        }
        for text in ["http://a/b", "http://a:b", "http://a:99999", "http://me@a", "http://[a]"] {
            assert!(text.parse::<Origin>().is_err(), "{text}");
        }
    }
}
