//! The HTTP API of one or more nodes, as the commands see it. Nothing here waits without a time limit.
//!
//! `clients/README.md` has the contract for a failed request, which the clients for Python and JavaScript also follow.

mod answer;
mod attempt;
mod credentials;
mod errors;
mod failover;
mod node;
mod search;
mod status;
mod trust_store;

use std::sync::Mutex;
use std::time::Duration;

pub use gossiperd_api::event::NodeState;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use reqwest::header::AUTHORIZATION;
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Method, Request, RequestBuilder, Response, StatusCode, Url};
use serde::de::DeserializeOwned;

pub use self::answer::Answer;
use self::answer::Expected;
use self::credentials::Token;
use self::errors::{Misses, cause};
pub use self::errors::{
    add_advice, add_doubt, code, explain, is_in_doubt, keep_doubt, may_be_rotating, may_pass,
    not_a_node, reason, refusal,
};
use self::failover::Choice;
use self::node::Node;
pub use self::node::without_credentials;
use self::search::Search;
pub use self::status::{Status, has_features};
use crate::{Failure, Target};

/// `Url` encodes the other special characters of a path. It would drop tabs and line breaks, and take these for syntax.
const ENCODED_IN_NAMES: &AsciiSet = &CONTROLS.add(b'/').add(b'\\').add(b'%');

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

/// A request, and what the caller knows about its answer.
struct Call {
    request: Request,
    expected: Expected,
    /// How long the node may work on the request, provided that it answers probes meanwhile.
    work_max: Duration,
    /// A node changes nothing for it, even if its method is that of a write.
    is_harmless: bool,
}

impl Call {
    fn new(request: RequestBuilder, expected: Expected) -> Result<Self, Failure> {
        let request = request.build().map_err(|error| cause(&error))?;
        let is_harmless = request.method().is_safe();
        Ok(Self { request, expected, work_max: Duration::ZERO, is_harmless })
    }

    fn is_write(&self) -> bool {
        !self.request.method().is_safe()
    }

    /// Whether it may be sent again although a node may have carried it out.
    fn may_repeat(&self) -> bool {
        self.is_harmless || self.request.headers().contains_key("idempotency-key")
    }
}

/// A new key, which lets a write be repeated at another node.
pub fn idempotency_key() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| format!("can't get random bytes: {error}"))?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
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

    /// A request for any of the nodes. Only this type's methods can send it.
    pub fn request(&self, method: Method, path: &[&str]) -> Result<RequestBuilder, Failure> {
        // Even if they are encoded, a URL takes these names for steps between folders.
        if let Some(name) = path.iter().find(|name| matches!(**name, "." | "..")) {
            return Err(format!("URLs can't carry the name {name:?}: choose another one").into());
        }
        if path.contains(&"") {
            let what = if path.get(2) == Some(&"") { "topic" } else { "key" };
            return Err(format!("the {what} has no name").into());
        }
        let names = path.iter().map(|name| utf8_percent_encode(name, ENCODED_IN_NAMES).to_string());
        let mut url = Url::parse("http://node.invalid")?;
        url.set_path(&Vec::from_iter(names).join("/"));
        Ok(self.nodes[0].client().request(method, url))
    }

    /// Copies a request for one node. Each copy gets the present token, so a retry follows a rotation.
    fn address(&self, node: usize, call: &Call) -> Result<Request, Failure> {
        let mut request = self.nodes[node].address(&call.request)?;
        if let Some(token) = &self.token {
            request.headers_mut().insert(AUTHORIZATION, token.header());
        }
        Ok(request)
    }

    /// Returns a successful answer. A write is retried at another node if it can't have been applied, or has an
    /// idempotency key.
    pub async fn call<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, Failure> {
        self.exchange(&Call::new(request, Expected::Json)?).await?.json()
    }

    /// Like [`Self::call`], for work that can outlast the timeout. It waits up to `work_max` while the node answers probes.
    pub async fn call_patiently<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
        work_max: Duration,
    ) -> Result<T, Failure> {
        let call = Call { work_max, ..Call::new(request, Expected::Json)? };
        self.exchange(&call).await?.json()
    }

    /// Like [`Self::call_patiently`], for a write that changes nothing, such as an empty batch.
    pub async fn call_harmless<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
        work_max: Duration,
    ) -> Result<T, Failure> {
        let call = Call { is_harmless: true, work_max, ..Call::new(request, Expected::Json)? };
        self.exchange(&call).await?.json()
    }

    /// Like [`Self::call`], for an answer that isn't JSON.
    pub async fn send(&self, request: RequestBuilder) -> Result<Answer, Failure> {
        self.exchange(&Call::new(request, Expected::Data)?).await
    }

    /// Returns an event stream as soon as its headers are here.
    pub(crate) async fn open(&self, request: RequestBuilder) -> Result<Response, Failure> {
        self.exchange(&Call::new(request, Expected::Events)?).await?.into_stream()
    }

    /// Like [`Self::call`], but only at the node that has answered last.
    pub async fn call_same_node<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
    ) -> Result<T, Failure> {
        let call = Call::new(request, Expected::Json)?;
        let mut misses = Misses::new(&call);
        match self.attempt_whole(self.chosen(), &call).await {
            Ok(answer) => self.success(answer, misses)?.json(),
            Err(miss) => {
                misses.push(miss);
                Err(misses.into_error())
            }
        }
    }

    async fn exchange(&self, call: &Call) -> Result<Answer, Failure> {
        let mut misses = Misses::new(call);
        let answer = match call.is_write() {
            true => self.write(call, &mut misses).await?,
            false => self.read(call, &mut misses).await,
        };
        match answer {
            Some(answer) => self.success(answer, misses),
            None => Err(misses.into_error()),
        }
    }

    /// Turns a refusal into an error. `misses` has the attempts before this answer.
    fn success(&self, answer: Answer, mut misses: Misses) -> Result<Answer, Failure> {
        if answer.status.is_success() && !answer.is_page {
            self.token.iter().for_each(Token::on_accepted);
            return Ok(answer);
        }
        let may_be_rotating = answer.status == StatusCode::UNAUTHORIZED
            && self.token.as_ref().is_some_and(|token| token.on_refused(self.timeout));
        let mut refused = self.refused(&answer);
        refused.may_be_rotating = may_be_rotating;
        if !answer.is_page {
            // A node has had the last word, so the failures at other URLs don't matter.
            misses.forget_reasons();
        }
        Err(misses.ending_in(refused))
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

#[cfg(test)]
mod tests {
    use percent_encoding::percent_decode_str;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_url_carries_every_name_but_two(name in "[\\x00-\\x7fä%2eE./]{1,6}") {
            static REMOTE: std::sync::LazyLock<Remote> = std::sync::LazyLock::new(|| {
                let (urls, timeout) = (vec!["http://127.0.0.1:1/base".into()], Duration::ZERO);
                Remote::for_reads(&Target { urls, token_file: None, ca_file: None, timeout }).unwrap()
            });
            prop_assume!(name != "." && name != "..");
            let request = REMOTE.request(Method::GET, &["keys", &name]).unwrap().build().unwrap();
            let request = REMOTE.nodes[0].address(&request).unwrap();
            let names = request.url().path_segments().unwrap();
            let names = Vec::from_iter(names.map(|it| percent_decode_str(it).decode_utf8().unwrap()));
            prop_assert_eq!(names, ["base", "keys", &name]);
        }
    }
}
