//! Reads and checks the parts of a request.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{FromRequestParts, Path, Query};
use axum::http::HeaderMap;
use axum::http::request::Parts;
use gossiper_net::{Author, Bookmark, Gossiper, Topic, literal};
use gossiperd_api::request::Changing;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::connections::Exchange;
use crate::headers::IDEMPOTENCY_KEY;
use crate::refusal::{Refusal, bad};
use crate::tokens::{Right, Rights};

/// The library allows 1,024 bytes, and a batch adds line numbers.
const IDEMPOTENCY_KEY_MAX: usize = 1_000;

/// The rights of a request's token.
pub(super) type Caller = Extension<Arc<Rights>>;

/// Accounts for the memory of a request.
pub(super) type Metered = Extension<Arc<Exchange>>;

fn rights(parts: &Parts) -> &Rights {
    parts.extensions.get::<Arc<Rights>>().expect("the guard has admitted the request")
}

/// The topics that a request names: [`One`], [`Changed`], or [`Patterns`]. Handlers get them in no other way, so
/// this is the place to decide who may use a topic.
pub(super) struct Topics<T>(pub(super) T);

/// The topic in the path, taken literally. Writes to it record the name of the request's token.
pub(super) struct One {
    pub(super) name: String,
    pub(super) topic: Topic,
}

/// Like [`One`], for a batch of changes. With `verify=true`, the request writes nothing, so the right to read is enough, too.
pub(super) struct Changed(pub(super) Topic);

/// The `topic` parameters.
pub(super) type Patterns = Vec<String>;

impl FromRequestParts<Gossiper> for Topics<One> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, node: &Gossiper) -> Result<Self, Refusal> {
        let right = if parts.method.is_safe() { Right::Read } else { Right::Write };
        One::requiring(right, parts, node).await.map(Self)
    }
}

impl FromRequestParts<Gossiper> for Topics<Changed> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, node: &Gossiper) -> Result<Self, Refusal> {
        let only_verifies = Query::<Changing>::try_from_uri(&parts.uri).is_ok_and(|it| it.verify);
        let one = match One::requiring(Right::Write, parts, node).await {
            Err(_) if only_verifies => One::requiring(Right::Read, parts, node).await,
            outcome => outcome,
        };
        Ok(Self(Changed(one?.topic)))
    }
}

impl One {
    async fn requiring(right: Right, parts: &mut Parts, node: &Gossiper) -> Result<Self, Refusal> {
        #[derive(Deserialize)]
        struct Named {
            topic: String,
        }
        let Segments(Named { topic }) = Segments::from_request_parts(parts, node).await?;
        let name = admit(topic)?;
        rights(parts).require(right, &literal(&name))?;
        let mut topic = node.topic(name.as_str());
        if let Some(author) = parts.extensions.get::<Author>() {
            topic = topic.by(author.clone());
        }
        Ok(Self { name, topic })
    }
}

impl FromRequestParts<Gossiper> for Topics<Patterns> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, node: &Gossiper) -> Result<Self, Refusal> {
        let Params::<Vec<(String, String)>>(all) = Params::from_request_parts(parts, node).await?;
        let patterns = all.into_iter().filter(|(name, _)| name == "topic").map(|(_, pattern)| {
            // A backslash could hide the first character.
            if pattern.starts_with("\\\0") { Err(internal()) } else { admit(pattern) }
        });
        let patterns: Patterns = patterns.collect::<Result<_, _>>()?;
        if patterns.is_empty() {
            return Err(bad("name the topics, as in ?topic=config.*&topic=flags"));
        }
        patterns.iter().try_for_each(|pattern| rights(parts).require(Right::Read, pattern))?;
        Ok(Self(patterns))
    }
}

pub(super) fn admit<T: AsRef<str>>(name: T) -> Result<T, Refusal> {
    match name.as_ref().bytes().next() {
        // This is a mistake, such as a shell variable that isn't set.
        None => Err(bad("the topic has no name")),
        Some(0) => Err(internal()),
        Some(_) => Ok(name),
    }
}

fn internal() -> Refusal {
    bad("topics whose names begin with NUL are internal")
}

/// Like [`Path`], with errors in JSON.
pub(super) struct Segments<T>(pub(super) T);

impl<T: DeserializeOwned + Send> FromRequestParts<Gossiper> for Segments<T> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, node: &Gossiper) -> Result<Self, Refusal> {
        Ok(Self(Path::from_request_parts(parts, node).await.map_err(bad)?.0))
    }
}

/// Like [`Query`], but says which parameter is wrong without axum's words about deserializing.
pub(super) struct Params<T>(pub(super) T);

/// Refuses all parameters.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Nothing {}

impl<T: DeserializeOwned> FromRequestParts<Gossiper> for Params<T> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, _: &Gossiper) -> Result<Self, Refusal> {
        // Invalid bytes would be replaced, and two different names would become one.
        if percent_decode_str(parts.uri.query().unwrap_or_default()).decode_utf8().is_err() {
            return Err(bad("the query isn't percent-encoded UTF-8"));
        }
        match Query::try_from_uri(&parts.uri) {
            Ok(Query(params)) => Ok(Self(params)),
            Err(error) => {
                let reason = error.source().unwrap_or(&error).to_string();
                Err(bad(in_plain_words(reason)))
            }
        }
    }
}

/// Replaces the standard library's words about a number or a boolean with what the client should write.
fn in_plain_words(reason: String) -> String {
    const WORDS: [(&str, &str); 5] = [
        ("invalid digit found in string", "write a whole number, such as 3"),
        ("cannot parse integer from empty string", "write a whole number, such as 3"),
        ("number too large to fit in target type", "the number is too large"),
        ("provided string was not `true` or `false`", "write `true` or `false`"),
        ("a nonzero usize", "1 or more"),
    ];
    WORDS.iter().fold(reason, |reason, (theirs, ours)| reason.replace(theirs, ours))
}

pub(super) struct IdempotencyKey(pub(super) Option<String>);

impl FromRequestParts<Gossiper> for IdempotencyKey {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, _: &Gossiper) -> Result<Self, Refusal> {
        Self::of(&parts.headers)
    }
}

impl IdempotencyKey {
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Refusal> {
        match headers.get(IDEMPOTENCY_KEY).map(|key| str::from_utf8(key.as_bytes())) {
            None => Ok(Self(None)),
            Some(Ok(key)) if (1..=IDEMPOTENCY_KEY_MAX).contains(&key.len()) => {
                Ok(Self(Some(key.into())))
            }
            _ => Err(bad(format!(
                "an Idempotency-Key has 1 to {IDEMPOTENCY_KEY_MAX} bytes of UTF-8"
            ))),
        }
    }
}

pub(super) fn position(parameter: &str, text: &str) -> Result<Bookmark, Refusal> {
    text.parse().map_err(|_| {
        let text = &text[..text.floor_char_boundary(200)];
        bad(format!("{parameter}: {text:?} isn't a position that this API has returned"))
    })
}

pub(super) fn duration(parameter: &str, text: Option<&str>) -> Result<Option<Duration>, Refusal> {
    let time = text.map(humantime::parse_duration).transpose();
    time.map_err(|error| bad(format!("{parameter}: {error}")))
}
