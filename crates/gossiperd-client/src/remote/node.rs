//! One node of `--url`, and the HTTP client for it.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossiperd_api::access::is_local;
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::redirect::Policy;
use reqwest::{Request, Url};

use super::credentials::authorities;
use super::errors::cause;
use super::trust_store::tls_config;
use crate::notes::warn_once;
use crate::{Failure, Target, lock, note};

/// Servers close a connection that was idle for some seconds or more. A message that is sent at this
/// moment would be lost.
const IDLE_MAX: Duration = Duration::from_secs(1);
/// Connecting gets this time even if `--timeout` is shorter, because the addresses of a name divide it.
const CONNECT_TIME_MIN: Duration = Duration::from_secs(1);

pub(super) struct Node {
    connector: Arc<Connector>,
    url: Url,
}

/// An HTTP client that follows `--ca-file`, so that a command that runs for long outlasts a new authority.
struct Connector {
    args: Target,
    redirects: fn() -> Policy,
    is_loopback: bool,
    current: Mutex<(Option<Fingerprint>, reqwest::Client)>,
}

type Fingerprint = (u64, u64, i64, i64);

/// Changes with the file of `--ca-file`. A pipe has none, because it can be read only once.
fn fingerprint(args: &Target) -> Option<Fingerprint> {
    let file = fs::metadata(args.ca_file.as_ref()?).ok().filter(fs::Metadata::is_file)?;
    Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
}

impl Node {
    pub(super) fn all(args: &Target, redirects: fn() -> Policy) -> Result<Vec<Self>, Failure> {
        let mut nodes: Vec<Self> = Vec::new();
        for text in args.urls.iter().flat_map(|list| split(list)) {
            let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
            let url =
                url.ok_or_else(|| format!("--url {text}: write it like http://127.0.0.1:8080"))?;
            if args.ca_file.is_some() && url.scheme() == "http" {
                let line =
                    "--ca-file has no effect, and nothing is encrypted: --url isn't https://";
                warn_once("--ca-file", line);
            }
            // Making a client reads `--ca-file`.
            let is_loopback = is_local(url.authority());
            let connector =
                match nodes.iter().find(|it| is_local(it.url.authority()) == is_loopback) {
                    Some(similar) => similar.connector.clone(),
                    None => {
                        let current =
                            Mutex::new((fingerprint(args), client(args, redirects, is_loopback)?));
                        Arc::new(Connector { args: args.clone(), redirects, is_loopback, current })
                    }
                };
            nodes.push(Self { connector, url });
        }
        Ok(nodes)
    }

    pub(super) fn client(&self) -> reqwest::Client {
        let Connector { args, redirects, is_loopback, current } = &*self.connector;
        let (found, mut current) = (fingerprint(args), lock(current));
        if found.is_some() && found != current.0 {
            current.0 = found;
            match client(args, *redirects, *is_loopback) {
                Ok(client) => current.1 = client,
                Err(error) => note(&format!("keeps the authorities that it has: {error}")),
            }
        }
        current.1.clone()
    }

    /// Unlike the URL, its origin has no password.
    pub(super) fn origin(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    /// The proxy that the environment names for a request to this node, without its password.
    pub(super) fn proxy(&self, url: &Url) -> Option<String> {
        if self.connector.is_loopback {
            return None;
        }
        let proxy = Matcher::from_system().intercept(&url.as_str().parse().ok()?)?;
        Some(proxy.uri().to_string())
    }

    /// The URL of a request, for an error. It names the proxy, which may be what has failed.
    pub(super) fn route(&self, url: &Url) -> String {
        match self.proxy(url) {
            Some(proxy) => format!("{url} (through the proxy {proxy})"),
            None => url.to_string(),
        }
    }

    /// Copies a request for this node.
    pub(super) fn address(&self, request: &Request) -> Result<Request, Failure> {
        let (mut url, base) = (self.url.clone(), self.url.path());
        url.set_path(&[base.strip_suffix('/').unwrap_or(base), request.url().path()].concat());
        for (name, value) in request.url().query_pairs() {
            url.query_pairs_mut().append_pair(&name, &value);
        }
        let copy = self.client().request(request.method().clone(), url);
        let mut copy = copy.headers(request.headers().clone()).build()?;
        *copy.body_mut() = request.try_clone().and_then(|mut it| it.body_mut().take());
        Ok(copy)
    }
}

/// The value of one `--url`, for a command that is printed. Placeholders stand for the parts that can have a token.
pub fn without_credentials(list: &str) -> String {
    if !list.contains(['@', '?']) {
        return list.into();
    }
    let hide = |text: &str| {
        let Ok(mut url) = Url::parse(text) else { return "URL".into() };
        if !url.username().is_empty() || url.password().is_some() {
            _ = (url.set_username("USER"), url.set_password(Some("PASSWORD")));
        }
        url.set_query(url.query().map(|_| "QUERY"));
        String::from(url)
    };
    Vec::from_iter(split(list).into_iter().map(hide)).join(",")
}

/// Divides a list at commas and spaces. A password or a path may contain those, so they only count before
/// a scheme, or after a bare host.
fn split(list: &str) -> Vec<&str> {
    let is_separator = |char: char| char == ',' || char.is_whitespace();
    let (mut urls, mut start) = (Vec::new(), 0);
    for (index, separator) in list.match_indices(is_separator) {
        let rest = list[index + separator.len()..].to_ascii_lowercase();
        let begins_url = rest.starts_with("http://") || rest.starts_with("https://");
        let after_scheme = list[start..index].split_once("://").map_or("", |(_, it)| it);
        let ends_host = !after_scheme.contains('/') && !rest.contains('@');
        if begins_url || ends_host {
            urls.push(&list[start..index]);
            start = index;
        }
    }
    urls.push(&list[start..]);
    let urls = urls.into_iter().map(|url| url.trim_matches(is_separator));
    let urls = Vec::from_iter(urls.filter(|url| !url.is_empty()));
    if urls.is_empty() { vec![list] } else { urls }
}

fn client(
    args: &Target,
    redirects: fn() -> Policy,
    is_loopback: bool,
) -> Result<reqwest::Client, Failure> {
    // iroh makes reqwest leave this choice to the program. If it was made already, that's fine.
    #[expect(deprecated, reason = "iroh uses it as well")]
    let provider = rustls::crypto::ring::default_provider();
    _ = provider.clone().install_default();
    let builder = || {
        let client = reqwest::Client::builder().redirect(redirects()).pool_idle_timeout(IDLE_MAX);
        // HTTP/2 would put a new stream on the connection that has just gone silent.
        let client = client.http1_only();
        // Each address of a name gets its share of this time, so a dead machine can't use it all. The time ends before
        // `--timeout`, so that the command knows that it has sent nothing.
        let client = client.connect_timeout((args.timeout / 10 * 9).max(CONNECT_TIME_MIN));
        // The proxy that `http_proxy` names can't reach this machine's loopback.
        if is_loopback { client.no_proxy() } else { client }
    };
    Ok(match &args.ca_file {
        Some(path) => {
            let client = builder().tls_certs_only(authorities(path)?).build();
            client.map_err(|error| format!("--ca-file {}: {}", path.display(), cause(&error)))?
        }
        None => builder().tls_backend_preconfigured(tls_config(provider.into())?).build()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_divided_between_urls_and_not_inside_them() {
        for list in ["http://a:1,https://b", " http://a:1, https://b,", "http://a:1\nhttps://b"] {
            assert_eq!(split(list), ["http://a:1", "https://b"], "{list:?}");
        }
        assert_eq!(split("http://a:1,b:2"), ["http://a:1", "b:2"]);
        for url in ["http://me:a,b@host", "http://host/a,b c", ""] {
            assert_eq!(split(url), [url]);
        }
    }
}
