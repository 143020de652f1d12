//! Keeps strangers out of the HTTP API and the backplane.

use std::future::pending;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::{Arc, LazyLock};

use axum::body::{Body, HttpBody as _};
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CONNECTION, HOST, ORIGIN, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::future::poll_immediate;
use futures_util::{FutureExt as _, StreamExt as _};
use gossiper_net::Author;
use gossiperd_api::access::is_local;
use tokio::sync::watch;

use crate::Failure;
use crate::connections::{Exchange, Warning};
use crate::headers::{self, FETCH_SITE};
use crate::memory::Account;
use crate::refusal::Refusal;
use crate::secret::warn_if_public;
use crate::tokens::{Right, Rights, Tokens};
use crate::upload::Upload;

static ALL_RIGHTS: LazyLock<Arc<Rights>> = LazyLock::new(|| Rights::all().into());
static WRONG_TOKEN: LazyLock<Warning> = LazyLock::new(Warning::default);

/// With a token, every request must have it. Without one, only programs on this machine and the
/// node's own page get in: a browser would let any page send requests to loopback.
#[derive(Clone, Debug)]
pub(crate) struct Guard(Option<watch::Sender<Tokens>>);

impl Guard {
    /// Reads the token. An API that other machines can reach needs one.
    pub(crate) fn new(address: SocketAddr, token_file: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = token_file else {
            return Self(None).allow_listening(address, "--http").map(|()| Self(None));
        };
        warn_if_public(path);
        let tokens = Tokens::of(&Tokens::read(path)?, path)?;
        tokens.warn(path);
        Ok(Self(Some(watch::Sender::new(tokens))))
    }

    /// Refuses the address of a flag if other machines could use it without a token.
    pub(crate) fn allow_listening(&self, address: SocketAddr, flag: &str) -> Result<(), Failure> {
        if self.has_tokens() || address.ip().is_loopback() {
            return Ok(());
        }
        let remedy = format!("add --token-file, or let {flag} listen on 127.0.0.1");
        Err(format!("other machines can reach {address}: {remedy}").into())
    }

    pub(crate) fn has_tokens(&self) -> bool {
        self.0.is_some()
    }

    /// Whether several tokens compete for the node.
    pub(crate) fn has_rivals(&self) -> bool {
        self.0.as_ref().is_some_and(|tokens| tokens.borrow().count() > 1)
    }

    /// Reads the tokens again. If the file is unreadable, the old ones stay. If it is invalid, those stay whose lines it still
    /// has, so that a typo doesn't keep a removed token alive.
    pub(crate) fn reload(&self, path: &Path) -> Result<(), Failure> {
        let Some(tokens) = &self.0 else { return Ok(()) };
        let text = Tokens::read(path)?;
        let new = Tokens::of(&text, path).map_err(|error| {
            let mut revoked = 0;
            tokens.send_modify(|tokens| revoked = tokens.revoke_missing(&text.lossy));
            if revoked == 0 { error } else { with_revoked(&error, revoked) }
        })?;
        warn_if_public(path);
        new.warn(path);
        tokens.send_replace(new);
        Ok(())
    }

    /// The client that has sent these headers, if the guard admits it.
    pub(crate) fn caller(&self, headers: &HeaderMap) -> Option<Caller> {
        if has_several_hosts(headers) {
            return None;
        }
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        if !self.has_tokens() && (is_foreign_page(headers) || !text(HOST).is_none_or(is_local)) {
            return None;
        }
        self.caller_with(text(AUTHORIZATION).and_then(bearer))
    }

    /// Without tokens, this admits every client.
    pub(crate) fn caller_with(&self, token: Option<&str>) -> Option<Caller> {
        let Some(tokens) = &self.0 else {
            return Some(Caller { rights: ALL_RIGHTS.clone(), name: None, token: None });
        };
        let (hash, tokens) = (Tokens::hash(token?), tokens.subscribe());
        let rights = tokens.borrow().rights(&hash)?.clone();
        let name = tokens.borrow().name(&hash).cloned();
        Some(Caller { rights, name, token: Some((hash, tokens)) })
    }
}

/// Adds to the error of a reload that it has revoked tokens or secrets.
pub(crate) fn with_revoked(error: &Failure, count: usize) -> Failure {
    format!("{error}; but those whose lines are gone are revoked ({count})").into()
}

/// A client that the guard admits.
#[derive(Clone)]
pub(crate) struct Caller {
    rights: Arc<Rights>,
    name: Option<Author>,
    token: Option<(blake3::Hash, watch::Receiver<Tokens>)>,
}

impl Caller {
    pub(crate) fn name(&self) -> Option<&Author> {
        self.name.as_ref()
    }

    pub(crate) fn may(&self, right: Right, topic: &str) -> bool {
        self.rights.allow_topic(right, topic)
    }

    pub(crate) fn may_somewhere(&self, right: Right) -> bool {
        self.rights.allow_somewhere(right)
    }

    pub(crate) fn account(&self) -> Account {
        let Some((hash, _)) = &self.token else { return Account::Local };
        Account::Token(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }

    /// Whether other tokens compete with the caller's for file descriptors.
    pub(crate) fn has_rivals(&self) -> bool {
        self.token.as_ref().is_some_and(|(_, tokens)| tokens.borrow().count() > 1)
    }

    /// Makes the caller's token pay for a request.
    pub(crate) fn assign(&self, exchange: &Exchange) -> Result<(), Refusal> {
        if self.has_rivals() {
            exchange.assign_descriptor(self.account())?;
        }
        exchange.assign(self.account())
    }

    /// Whether the token still has these permissions. That takes a lookup only after a reload.
    pub(crate) fn is_current(&mut self) -> bool {
        let Some((hash, tokens)) = &mut self.token else { return true };
        if !tokens.has_changed().unwrap_or(false) {
            return true;
        }
        let is_current = tokens.borrow_and_update().rights(hash) == Some(&self.rights);
        if !is_current {
            tokens.mark_changed();
        }
        is_current
    }

    /// Ends when a reload changes the token's permissions, and says whether it has removed the token.
    pub(crate) async fn changed(self) -> bool {
        let Some((hash, mut tokens)) = self.token else { return pending().await };
        if tokens.wait_for(|now| now.rights(&hash) != Some(&self.rights)).await.is_err() {
            // Without the guard, nothing changes anymore.
            return pending().await;
        }
        tokens.borrow().rights(&hash).is_none()
    }

    /// Like [`changed`](Self::changed), as a small future that needs no pinning.
    pub(crate) fn revocation(self) -> impl Future<Output = bool> + Unpin {
        match self.token {
            Some(_) => Box::pin(self.changed()).left_future(),
            None => pending().right_future(),
        }
    }

    /// Answers a request. It ends when the permissions of its token change.
    async fn admit(self, mut request: Request, next: Next) -> Response {
        // Monitoring must go on while the token's clients have used up their memory.
        let assigned = match request.uri().path() {
            "/metrics" => Ok(()),
            _ => self.assign(&Exchange::of(&request)),
        };
        if let Err(refusal) = assigned {
            return ([(CONNECTION, "close")], refusal).into_response();
        }
        request.extensions_mut().insert(self.rights.clone());
        if self.token.is_some() {
            request.extensions_mut().insert(self.clone());
        }
        if let Some(name) = &self.name {
            request.extensions_mut().insert(name.clone());
        }
        let (is_read, upload) = (request.method().is_safe(), Upload::detach(&mut request));
        let checked = headers::check(&request);
        let responded = async {
            let response = match checked {
                Ok(()) => {
                    let http2_upload = upload.as_ref().filter(|_| Exchange::of(&request).is_http2);
                    handle(pin!(next.run(request)), http2_upload).await
                }
                Err(refusal) => refusal.into_response(),
            };
            if let Some(upload) = upload.as_ref().filter(|_| !response.status().is_success()) {
                Box::pin(upload.drain_before(response.status())).await;
            }
            response
        };
        let mut changed = self.revocation();
        let response = tokio::select! {
            biased;
            is_removed = &mut changed => {
                let is_undone = is_read || upload.as_ref().is_some_and(Upload::is_awaited);
                return interrupted(is_removed, is_undone);
            }
            response = responded => response,
        };
        if response.body().size_hint().exact().is_some() {
            return response;
        }
        response.map(|body| Body::from_stream(body.into_data_stream().take_until(changed)))
    }
}

/// Runs the handler. One that takes a body asks for it before it waits for anything. With HTTP/2, any
/// other body must go, or it would hold up its connection.
async fn handle(
    mut response: Pin<&mut impl Future<Output = Response>>,
    http2_upload: Option<&Upload>,
) -> Response {
    if let Some(upload) = http2_upload {
        if let Some(response) = poll_immediate(&mut response).await {
            return response;
        }
        upload.discard_if_unread();
    }
    response.await
}

/// A status below 500 promises that the request has changed nothing.
pub(crate) fn interrupted(is_removed: bool, is_undone: bool) -> Response {
    let reason = match (is_removed, is_undone) {
        (true, true) => return unauthorized("the token was revoked during this request"),
        (true, false) => "the token was revoked during this request, which may have taken effect",
        (false, true) => "the token's permissions changed during this request: try again",
        (false, false) => {
            "the token's permissions changed during this request, which may have taken effect"
        }
    };
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, reason.into()).into_response()
}

fn unauthorized(reason: &str) -> Response {
    let challenge = [(WWW_AUTHENTICATE, r#"Bearer realm="gossiperd""#)];
    (challenge, Refusal::new(StatusCode::UNAUTHORIZED, reason.into())).into_response()
}

/// The scheme is case-insensitive, and one or more spaces follow it (RFC 9110, section 11).
fn bearer(credentials: &str) -> Option<&str> {
    let (scheme, token) = credentials.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim_start_matches(' '))
}

/// Browsers also name the origin when the node's own page changes something. Behind a proxy, that
/// differs from the `Host`, but the browser vouches for it in a header that scripts can't set.
fn is_foreign_page(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get(FETCH_SITE) {
        return site != "same-origin" && site != "none";
    }
    let Some(origin) = headers.get(ORIGIN) else { return false };
    let origin = origin.as_bytes();
    let origin = origin.strip_prefix(b"http://").or_else(|| origin.strip_prefix(b"https://"));
    headers.get(HOST).is_none_or(|host| origin != Some(host.as_bytes()))
}

fn has_several_hosts(headers: &HeaderMap) -> bool {
    headers.get_all(HOST).iter().count() > 1
}

/// Passes a request on to `next`, or refuses it.
pub(crate) async fn check(
    State(guard): State<Guard>,
    mut request: Request,
    next: Next,
) -> Response {
    if request.uri().path() == "/" {
        // Other sites may link to the page.
        request.headers_mut().remove(FETCH_SITE);
    }
    if has_several_hosts(request.headers()) {
        return Refusal::new(StatusCode::BAD_REQUEST, "send only one Host header".into())
            .into_response();
    }
    if let Some(caller) = guard.caller(request.headers()) {
        return caller.admit(request, next).await;
    }
    if guard.has_tokens() && request.uri().path() == "/" {
        // The page has no data, and asks for the token.
        return next.run(request).await;
    }
    if !guard.has_tokens() {
        let reason = "without a token, only programs on this machine may use the API, and no web pages \
                      except its own and those that --allow-origin names";
        // No credentials would help.
        return Refusal::new(StatusCode::FORBIDDEN, reason.into()).into_response();
    }
    if !request.headers().contains_key(AUTHORIZATION) {
        return unauthorized(
            "the API needs a token: give commands a --token-file, and requests `Authorization: Bearer …`",
        );
    }
    note_wrong_token(Exchange::of(&request).peer());
    unauthorized("this isn't the API's token")
}

pub(crate) fn note_wrong_token(peer: SocketAddr) {
    if WRONG_TOKEN.is_due() {
        tracing::warn!("{peer} has sent a wrong token; this is logged at most once a minute");
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use gossiperd_api::access::read_token;

    use super::*;

    impl Guard {
        fn admits(&self, headers: &HeaderMap) -> bool {
            self.caller(headers).is_some()
        }
    }

    fn headers(list: &[(&'static str, &str)]) -> HeaderMap {
        list.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn web_pages_do_not_get_in_through_loopback() {
        let guard = Guard(None);
        for host in ["localhost:8080", "127.0.0.1:8080", "[::1]:80"] {
            assert!(guard.admits(&headers(&[("host", host)])), "{host}");
        }
        assert!(!guard.admits(&headers(&[("host", "evil.example:8080")])));
        let page = [("host", "localhost:8080"), ("origin", "http://evil.example")];
        assert!(!guard.admits(&headers(&page)));
    }

    #[test]
    fn a_token_opens_the_api_and_nothing_else_does() {
        let guard = Guard(Some(watch::Sender::new(Tokens::parse("abc").unwrap())));
        assert!(guard.admits(&headers(&[("authorization", "Bearer abc")])));
        for wrong in ["Bearer ab", "Bearer abcd", "abc", "Bearer "] {
            assert!(!guard.admits(&headers(&[("authorization", wrong)])), "{wrong}");
        }
        assert!(!guard.admits(&headers(&[("host", "localhost")])));
    }

    #[test]
    fn a_token_file_may_have_a_mark_and_spaces() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        for text in ["abc", "abc\r\n", "\u{feff}abc\n", " abc \n\n"] {
            fs::write(&path, text).unwrap();
            assert_eq!(read_token(&path).unwrap(), "abc", "{text:?}");
        }
        fs::write(&path, b"\xff\xfea\0b\0c\0\r\0\n\0").unwrap();
        assert_eq!(read_token(&path).unwrap(), "abc");
        for (bytes, says) in [
            (&b"a\0b\0"[..], "with a byte order mark: save it as UTF-8"),
            (b"gr\xfcn", "with a byte order mark: save it as UTF-8"),
            (b"\xef\xbb\xbf\r\n", "token: the token is empty"),
            (b"abc\ndef\n", "token: the token must be a single line"),
        ] {
            fs::write(&path, bytes).unwrap();
            let error = read_token(&path).unwrap_err().to_string();
            assert!(error.ends_with(says), "{error}");
        }
    }

    #[test]
    fn an_open_port_needs_a_token() {
        assert!(Guard::new("0.0.0.0:8080".parse().unwrap(), None).is_err());
        assert!(Guard::new("127.0.0.1:8080".parse().unwrap(), None).is_ok());
    }
}
