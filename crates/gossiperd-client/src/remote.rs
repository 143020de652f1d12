//! The HTTP API of one or more nodes, as the commands see it. Nothing here waits without a time limit.

mod credentials;
mod failover;
mod node;
mod search;
mod status;

use std::error::Error;
use std::fmt;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

pub use gossiperd_api::event::NodeState;
use gossiperd_api::{Code, ErrorBody};
use humantime::format_duration;
use reqwest::header::{AUTHORIZATION, IF_MATCH, IF_NONE_MATCH, LOCATION};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Body, Method, Request, RequestBuilder, Response, StatusCode, Url};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use self::credentials::Token;
use self::failover::Choice;
use self::node::Node;
use self::search::Search;
pub use self::status::{Status, has_features};
use crate::{Failure, Target, notes};

/// When a person learns what the command waits for.
const STATUS_AFTER: Duration = Duration::from_secs(2);
/// A request gets `--timeout` once more for each part of this size. The progress of an upload hides
/// in buffers. With the default, this allows for the slowest link that a node does: 14 kbit/s.
const BYTES_PER_TIMEOUT: usize = 32 << 10;

/// Version 0.4 refuses these parameters, so a read is repeated without them. Callers check the response.
const OPTIONAL_PARAMETERS: [&str; 3] = ["heartbeat", "status", "prefix"];
/// The feature of nodes that honor conditions and idempotency keys on changes of keys.
pub const CONDITIONS: &str = "conditions";

/// Keeps its node and its connection for the next request, until they fail or the node is isolated.
pub struct Remote {
    /// There is at least one.
    nodes: Vec<Node>,
    choice: Mutex<Choice>,
    search: Mutex<Option<Search>>,
    /// How often a stream may still connect to a single URL again without asking it first.
    blind_tries: Mutex<u8>,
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
    code: Option<Code>,
    /// See [`may_be_rotating`].
    may_be_rotating: bool,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason.fmt(f)
    }
}

impl Error for Refused {}

/// A node has failed to answer, or has answered that it can't serve now. Another one may.
struct Miss {
    error: Failure,
    /// Whether the node may have got the request.
    was_sent: bool,
}

/// A new key, which lets a write be repeated at another node.
pub fn idempotency_key() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| format!("can't get random bytes: {error}"))?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}

/// The status of the answer, if the error is one.
pub fn refusal(error: &Failure) -> Option<StatusCode> {
    error.downcast_ref::<Refused>().map(|refused| refused.status)
}

/// The code of the answer, if the error is an answer that has one.
pub fn code(error: &Failure) -> Option<Code> {
    error.downcast_ref::<Refused>()?.code
}

/// Releases up to 0.6.0 send no codes. This is the only function that knows their sentences.
fn code_of(body: &ErrorBody) -> Option<Code> {
    body.code.or_else(|| (body.error == "the key has no value").then_some(Code::NoValue))
}

/// Whether the error is the refusal of a token file that has just worked, so that the next attempt may succeed.
pub fn may_be_rotating(error: &Failure) -> bool {
    error.downcast_ref::<Refused>().is_some_and(|refused| refused.may_be_rotating)
}

impl Remote {
    pub fn for_reads(args: &Target) -> Result<Self, Failure> {
        Self::new(args, Policy::default)
    }

    pub fn for_writes(args: &Target) -> Result<Self, Failure> {
        Self::new(args, || Policy::custom(follow_as_post))
    }

    fn new(args: &Target, redirects: fn() -> Policy) -> Result<Self, Failure> {
        let nodes = Node::all(args, redirects)?;
        let token = args.token_file.as_deref().map(Token::open).transpose()?;
        let (timeout, allowance) = (args.timeout, Duration::ZERO);
        Ok(Self {
            nodes,
            choice: Mutex::default(),
            search: Mutex::default(),
            blind_tries: Mutex::default(),
            token,
            timeout,
            allowance,
        })
    }

    /// For requests that make the node wait for others, at most this long.
    pub fn allow(self, allowance: Duration) -> Self {
        Self { allowance, ..self }
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The scheme, host, and port of the node that has answered last.
    pub fn origin(&self) -> String {
        self.nodes[self.chosen()].origin()
    }

    /// A request for any of the nodes. Only [`Self::send`] can send it.
    pub fn request(&self, method: Method, path: &[&str]) -> Result<RequestBuilder, Failure> {
        // The URL would silently lose these characters, and name something else.
        let is_lost = |name: &str| matches!(name, "." | "..") || name.contains(['\t', '\r', '\n']);
        if let Some(name) = path.iter().find(|name| is_lost(name)) {
            return Err(format!("URLs can't carry the name {name:?}: choose another one").into());
        }
        if path.contains(&"") {
            let what = if path.get(2) == Some(&"") { "topic" } else { "key" };
            return Err(format!("the {what} has no name").into());
        }
        let mut url = Url::parse("http://node.invalid")?;
        url.path_segments_mut().expect("it has a host").pop_if_empty().extend(path);
        let request = self.nodes[0].client().request(method, url);
        let Some(token) = &self.token else { return Ok(request) };
        Ok(request.header(AUTHORIZATION, token.header()?))
    }

    /// Returns a successful answer.
    pub async fn call<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, Failure> {
        self.json(self.send(request).await?).await
    }

    /// Returns a successful answer as soon as its headers are here. A write is repeated at another node
    /// if it has an idempotency key.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response, Failure> {
        self.send_needing(request, None).await
    }

    /// Like [`Self::send`], but a write only goes to a node that has this feature.
    pub async fn send_needing(
        &self,
        request: RequestBuilder,
        feature: Option<&str>,
    ) -> Result<Response, Failure> {
        let request = request.build().map_err(|error| cause(&error))?;
        let headers = request.headers();
        let response = if request.method().is_safe() {
            self.read(&request).await?
        } else if headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH) {
            self.write(&request, Some(CONDITIONS)).await?
        } else {
            self.write(&request, feature).await?
        };
        self.success(self.chosen(), response).await
    }

    /// Like [`Self::call`], but only at the node that has answered last.
    pub async fn call_same_node<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
    ) -> Result<T, Failure> {
        let (node, request) = (self.chosen(), request.build()?);
        let response = self.attempt(node, &request).await.map_err(|miss| miss.error)?;
        self.json(self.success(node, response).await?).await
    }

    async fn success(&self, node: usize, response: Response) -> Result<Response, Failure> {
        if response.status().is_success() {
            self.token.iter().for_each(Token::on_accepted);
            return Ok(response);
        }
        let mut refused = self.refused(node, response).await;
        refused.may_be_rotating = refused.status == StatusCode::UNAUTHORIZED
            && self.token.as_ref().is_some_and(|token| token.on_refused(self.timeout));
        Err(refused.into())
    }

    /// Asks one node. A refusal that the others would repeat counts as an answer.
    async fn attempt(&self, node: usize, request: &Request) -> Result<Response, Miss> {
        let mut response = self.execute(node, request, &[]).await?;
        if response.status() == StatusCode::BAD_REQUEST
            && !has_features(response.headers())
            && request.method().is_safe()
            && request.url().query_pairs().any(|(name, _)| OPTIONAL_PARAMETERS.contains(&&*name))
        {
            response = self.execute(node, request, &OPTIONAL_PARAMETERS).await?;
        }
        let status = response.status();
        if status.is_server_error() && status != StatusCode::INSUFFICIENT_STORAGE {
            let mut refused = self.refused(node, response).await;
            if self.has_several_nodes() {
                refused.reason = format!("{}: {}", self.nodes[node].origin(), refused.reason);
            }
            return Err(Miss { error: refused.into(), was_sent: true });
        }
        Ok(response)
    }

    async fn execute(
        &self,
        node: usize,
        request: &Request,
        left_out: &[&str],
    ) -> Result<Response, Miss> {
        let node = &self.nodes[node];
        let request = node.address(request, left_out);
        let request = request.map_err(|error| Miss { error, was_sent: false })?;
        let (url, is_write) = (request.url().clone(), !request.method().is_safe());
        // After a connection is made, a node may have got the request.
        let doubt = if is_write { ". The request may still take effect" } else { "" };
        let bytes = request.body().and_then(Body::as_bytes).map_or(0, <[u8]>::len);
        let parts = (bytes / BYTES_PER_TIMEOUT) as u32;
        let limit = self.timeout * (1 + parts) + self.allowance;
        let answer = async {
            let mut answer = pin!(node.client().execute(request));
            if let Ok(answer) = timeout(STATUS_AFTER, &mut answer).await {
                return answer;
            }
            notes::status(&format!("waiting up to {} for {url}", format_duration(limit)));
            answer.await
        };
        match timeout(limit, answer).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => {
                let (url, cause) = (error.url().unwrap_or(&url), cause(&error));
                let was_sent = !error.is_connect();
                let doubt = if was_sent { doubt } else { "" };
                let error = format!("can't reach {url}: {cause}{doubt}. {}", advice(&cause));
                Err(Miss { error: error.into(), was_sent })
            }
            Err(_) => {
                let mut error = format!("{}{doubt}", silent(&url, limit));
                if url.path().contains("/v1/topics") {
                    error +=
                        ". A new node first waits for its seeds, which `gossiperd members` shows";
                }
                Err(Miss { error: error.into(), was_sent: true })
            }
        }
    }

    /// Puts a refusal into words: the node's own, if it has any.
    async fn refused(&self, node: usize, response: Response) -> Refused {
        let (status, url) = (response.status(), response.url().clone());
        if let Some(target) = response.headers().get(LOCATION) {
            let target = String::from_utf8_lossy(target.as_bytes());
            let reason = format!("{url} redirects to {target}: change --url to match");
            return Refused { status, reason, code: None, may_be_rotating: false };
        }
        let body = self.body(response).await.unwrap_or_default();
        let answer = serde_json::from_slice::<ErrorBody>(&body).ok();
        let (code, is_from_node) = (answer.as_ref().and_then(code_of), answer.is_some());
        let mut reason = answer.map_or_else(|| format!("{url} answered {status}"), |it| it.error);
        if status == StatusCode::NOT_FOUND && !is_from_node {
            reason += ". Is --url right, and is the node as new as this command?";
        }
        // Another server doesn't get the token.
        let origin = self.nodes[node].origin();
        if url.origin().ascii_serialization() != origin {
            reason += &format!(". {origin} redirects to {url}: change --url to match");
        }
        Refused { status, reason, code, may_be_rotating: false }
    }

    /// Reads a whole body. That can take any time, as long as it makes progress.
    pub async fn body(&self, mut response: Response) -> Result<Vec<u8>, Failure> {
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

    /// Reads an answer. If it isn't of this type, it isn't from a node.
    pub async fn json<T: DeserializeOwned>(&self, response: Response) -> Result<T, Failure> {
        let url = response.url().clone();
        serde_json::from_slice(&self.body(response).await?).map_err(|_| not_a_node(&url))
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
        "--ca-file names the authority that has signed the node's certificate, and is read again when it changes"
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

pub fn not_a_node(url: &Url) -> Failure {
    format!("{url} doesn't answer like a node. --url says where a node's API is").into()
}
