//! A node's HTTP API, as the commands see it. Nothing here waits without a time limit.

mod credentials;

use std::error::Error;
use std::fmt;
use std::pin::pin;
use std::time::Duration;

use humantime::format_duration;
use reqwest::header::{AUTHORIZATION, LOCATION};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Body, Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use tokio::time::timeout;

use self::credentials::{Token, authorities};
use crate::cli::Client;
use crate::guard::is_local;
use crate::{Failure, note, output};

/// Servers close a connection that was idle for some seconds or more. A message that is sent at this
/// moment would be lost.
const IDLE_MAX: Duration = Duration::from_secs(1);
/// When a person learns what the command waits for.
const STATUS_AFTER: Duration = Duration::from_secs(2);
/// A request gets `--timeout` once more for each part of this size. The progress of an upload hides
/// in buffers. With the default, this allows for the slowest link that a node does: 14 kbit/s.
const BYTES_PER_TIMEOUT: usize = 32 << 10;

/// Keeps its connection for the next request.
pub(crate) struct Remote {
    client: reqwest::Client,
    url: Url,
    token: Option<Token>,
    /// How late the node may be.
    timeout: Duration,
    /// How long the node itself may wait before it answers.
    allowance: Duration,
}

/// An answer that isn't a success.
#[derive(Debug)]
struct Refused {
    status: StatusCode,
    reason: String,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason.fmt(f)
    }
}

impl Error for Refused {}

/// The status of the answer, if the error is one.
pub(crate) fn refusal(error: &Failure) -> Option<StatusCode> {
    error.downcast_ref::<Refused>().map(|refused| refused.status)
}

impl Remote {
    pub(crate) fn for_reads(args: &Client) -> Result<Self, Failure> {
        Self::new(args, Policy::default)
    }

    pub(crate) fn for_writes(args: &Client) -> Result<Self, Failure> {
        Self::new(args, || Policy::custom(follow_as_post))
    }

    fn new(args: &Client, redirects: fn() -> Policy) -> Result<Self, Failure> {
        let url = Url::parse(&args.url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url =
            url.ok_or_else(|| format!("--url {}: write it like http://127.0.0.1:8080", args.url))?;
        // iroh makes reqwest leave this choice to the program. If it was made already, that's fine.
        #[expect(deprecated, reason = "iroh uses it as well")]
        let provider = rustls::crypto::ring::default_provider();
        _ = provider.install_default();
        let builder = || {
            let client =
                reqwest::Client::builder().redirect(redirects()).pool_idle_timeout(IDLE_MAX);
            // HTTP/2 would put a new stream on the connection that has just gone silent.
            let client = client.http1_only();
            // The proxy that `http_proxy` names can't reach this machine's loopback.
            if is_local(url.authority()) { client.no_proxy() } else { client }
        };
        let client = match &args.ca_file {
            Some(path) => {
                if url.scheme() == "http" {
                    note("--ca-file has no effect, and nothing is encrypted: --url isn't https://");
                }
                let client = builder().tls_certs_only(authorities(path)?).build();
                client
                    .map_err(|error| format!("--ca-file {}: {}", path.display(), cause(&error)))?
            }
            // Small containers have no root certificates, and plain HTTP needs none.
            None => builder().build().or_else(|_| builder().tls_certs_only([]).build())?,
        };
        let token = args.token_file.as_deref().map(Token::open).transpose()?;
        Ok(Self { client, url, token, timeout: args.timeout, allowance: Duration::ZERO })
    }

    /// For requests that make the node wait for others, at most this long.
    pub(crate) fn allow(self, allowance: Duration) -> Self {
        Self { allowance, ..self }
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn request(&self, method: Method, path: &[&str]) -> Result<RequestBuilder, Failure> {
        // The URL would silently lose these characters, and name something else.
        let is_lost = |name: &str| matches!(name, "." | "..") || name.contains(['\t', '\r', '\n']);
        if let Some(name) = path.iter().find(|name| is_lost(name)) {
            return Err(format!("URLs can't carry the name {name:?}: choose another one").into());
        }
        if path.contains(&"") {
            let what = if path.get(2) == Some(&"") { "topic" } else { "key" };
            return Err(format!("the {what} has no name").into());
        }
        let mut url = self.url.clone();
        url.path_segments_mut().expect("it has a host").pop_if_empty().extend(path);
        let request = self.client.request(method, url);
        let Some(token) = &self.token else { return Ok(request) };
        Ok(request.header(AUTHORIZATION, token.header()?))
    }

    /// Returns the JSON of a successful answer, which must have this key.
    pub(crate) async fn call(&self, request: RequestBuilder, key: &str) -> Result<Value, Failure> {
        self.json(self.send(request).await?, key).await
    }

    /// Returns a successful answer as soon as its headers are here.
    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<Response, Failure> {
        let request = request.build().map_err(|error| cause(&error))?;
        let (url, is_write) = (request.url().clone(), request.method() != Method::GET);
        // After a connection is made, a node may have got the request.
        let doubt = if is_write { ". The request may still take effect" } else { "" };
        let bytes = request.body().and_then(Body::as_bytes).map_or(0, <[u8]>::len);
        let parts = u32::try_from(bytes / BYTES_PER_TIMEOUT)?;
        let limit = self.timeout * (1 + parts) + self.allowance;
        let answer = async {
            let mut answer = pin!(self.client.execute(request));
            if let Ok(answer) = timeout(STATUS_AFTER, &mut answer).await {
                return answer;
            }
            output::status(&format!("waiting up to {} for {url}", format_duration(limit)));
            answer.await
        };
        match timeout(limit, answer).await {
            Ok(Ok(response)) if response.status().is_success() => Ok(response),
            Ok(Ok(response)) => Err(self.refused(response).await.into()),
            Ok(Err(error)) => {
                let (url, cause) = (error.url().unwrap_or(&url), cause(&error));
                let doubt = if error.is_connect() { "" } else { doubt };
                Err(format!("can't reach {url}: {cause}{doubt}. {}", advice(&cause)).into())
            }
            Err(_) => Err(format!("{}{doubt}", silent(&url, limit)).into()),
        }
    }

    /// Puts a refusal into words: the node's own, if it has any.
    async fn refused(&self, response: Response) -> Refused {
        let (status, url) = (response.status(), response.url().clone());
        if let Some(target) = response.headers().get(LOCATION) {
            let target = String::from_utf8_lossy(target.as_bytes());
            let reason = format!("{url} redirects to {target}: change --url to match");
            return Refused { status, reason };
        }
        let body = self.body(response).await.unwrap_or_default();
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        let mut reason =
            answer["error"].as_str().map_or_else(|| format!("{url} answered {status}"), Into::into);
        if status == StatusCode::NOT_FOUND && answer.is_null() {
            reason += ". Is --url right, and is the node as new as this command?";
        }
        // Another server doesn't get the token.
        if url.origin() != self.url.origin() {
            // Unlike the URL, its origin has no password.
            let origin = self.url.origin().ascii_serialization();
            reason += &format!(". {origin} redirects to {url}: change --url to match");
        }
        Refused { status, reason }
    }

    /// Reads a whole body. That can take any time, as long as it makes progress.
    pub(crate) async fn body(&self, mut response: Response) -> Result<Vec<u8>, Failure> {
        /// Twice the largest page, which has 4 MiB of payloads that JSON can make six times as long.
        const BODY_MAX: usize = 64 << 20;
        let (url, mut body) = (response.url().clone(), Vec::new());
        while body.len() <= BODY_MAX {
            let chunk = timeout(self.timeout, response.chunk()).await;
            match chunk.map_err(|_| silent(&url, self.timeout))? {
                Ok(Some(chunk)) => body.extend_from_slice(&chunk),
                Ok(None) => return Ok(body),
                Err(error) => {
                    return Err(format!("the answer of {url} broke off: {}", cause(&error)).into());
                }
            }
        }
        Err(not_a_node(&url))
    }

    /// Reads an answer. If it doesn't have this key, it isn't from a node.
    pub(crate) async fn json(&self, response: Response, key: &str) -> Result<Value, Failure> {
        let url = response.url().clone();
        let answer: Option<Value> = serde_json::from_slice(&self.body(response).await?).ok();
        answer.filter(|answer| answer.get(key).is_some()).ok_or_else(|| not_a_node(&url))
    }
}

/// After any other redirect, the POST would become a GET, which publishes nothing.
fn follow_as_post(attempt: Attempt<'_>) -> Action {
    match attempt.status() {
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => {
            Policy::default().redirect(attempt)
        }
        _ => attempt.stop(),
    }
}

/// The outer errors only say that a request has failed.
fn cause(mut error: &dyn Error) -> String {
    while let Some(deeper) = error.source() {
        error = deeper;
    }
    error.to_string()
}

/// Advice for a connection that has failed. The errors of TLS only get here as text.
fn advice(cause: &str) -> &'static str {
    if cause.contains("CaUsedAsEndEntity") {
        "The node's certificate is that of an authority: give it one with CA:FALSE"
    } else if cause.contains("UnknownIssuer") || cause.contains("BadSignature") {
        "--ca-file names the authority that has signed the node's certificate"
    } else if cause.contains("certificate") {
        "Check the node's certificate, and the host in --url"
    } else if cause.contains("corrupt message") {
        "Does the node serve TLS? If not, begin --url with http://"
    } else {
        "Is the node running? --url says where its API is"
    }
}

fn silent(url: &Url, limit: Duration) -> String {
    format!(
        "{url} has sent nothing for {}; --timeout sets how long to wait",
        format_duration(limit)
    )
}

pub(crate) fn not_a_node(url: &Url) -> Failure {
    format!("{url} doesn't answer like a node. --url says where a node's API is").into()
}
