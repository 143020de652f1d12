//! Publishes a small message without the router and its layers, which take a fifth of such a request.
//!
//! This path refuses no request for its headers. It asks the router's own checks, and leaves a request to the router
//! unless all of them pass.

use std::mem;
use std::sync::Arc;

use axum::body::HttpBody as _;
use axum::extract::Request;
use axum::http::header::{CONNECTION, CONTENT_ENCODING, IF_MATCH, IF_NONE_MATCH};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use gossiper_net::{Gossiper, Topic};
use percent_encoding::percent_decode_str;

use super::extract::{IdempotencyKey, admit};
use super::publish::{id_json, json_response, publish_to};
use crate::connections::{Answer, Bypass, Exchange, SMALL};
use crate::currency::Report;
use crate::guard::{Caller, Guard, interrupted};
use crate::headers::{self, IDEMPOTENCY_OFFSET};
use crate::refusal::Refusal;
use crate::tokens::Right;
use crate::upload::read_small;

pub(super) struct Express {
    pub(super) gossiper: Gossiper,
    pub(super) guard: Guard,
}

/// A request that has passed all checks, and whose body may still be on its way.
struct Admitted {
    caller: Caller,
    topic: Topic,
    idempotency_key: IdempotencyKey,
    report: Report,
    length: usize,
}

impl Bypass for Express {
    fn answer(&self, request: &mut Request, exchange: &Arc<Exchange>) -> Option<Answer> {
        let admitted = self.admit(request)?;
        let (request, exchange) = (mem::take(request), exchange.clone());
        Some(match admitted.reserve(&exchange) {
            Ok(()) => Box::pin(admitted.store(request, exchange)),
            Err(refusal) => {
                Box::pin(exchange.finish(([(CONNECTION, "close")], refusal).into_response()))
            }
        })
    }
}

impl Express {
    /// `None` leaves a request to the router.
    fn admit(&self, request: &Request) -> Option<Admitted> {
        let (uri, headers) = (request.uri(), request.headers());
        let name = uri.path().strip_prefix("/v1/topics/")?.strip_suffix("/messages")?;
        if request.method() != Method::POST || name.contains('/') {
            return None;
        }
        let length = request.body().size_hint().exact().filter(|&it| it <= SMALL as u64)?;
        let special = [CONTENT_ENCODING, IDEMPOTENCY_OFFSET, IF_MATCH, IF_NONE_MATCH];
        if uri.query().is_some() || headers.keys().any(|name| special.contains(name)) {
            return None;
        }
        headers::check(request).ok()?;
        let idempotency_key = IdempotencyKey::of(headers).ok()?;
        let name = admit(percent_decode_str(name).decode_utf8().ok()?).ok()?;
        let caller = self.guard.caller(headers).filter(|it| it.may(Right::Write, &name))?;
        let mut topic = self.gossiper.topic(name);
        if let Some(author) = caller.name() {
            topic = topic.by(author.clone());
        }
        Some(Admitted {
            caller,
            topic,
            idempotency_key,
            report: Report::of(&self.gossiper),
            length: length as usize,
        })
    }
}

impl Admitted {
    /// Makes the client's token pay for the request and its body.
    fn reserve(&self, exchange: &Exchange) -> Result<(), Refusal> {
        self.caller.assign(exchange)?;
        exchange.try_grow(self.length)
    }

    /// Like every request, this one ends when the permissions of its token change.
    fn store(
        self,
        request: Request,
        exchange: Arc<Exchange>,
    ) -> impl Future<Output = Result<Response, Refusal>> {
        let Self { caller, topic, idempotency_key, report, .. } = self;
        let (parts, body) = request.into_parts();
        // The response reuses the memory of the request's headers.
        let (mut headers, mut changed) = (parts.headers, caller.revocation());
        headers.clear();
        async move {
            let mut is_undone = true;
            let result = tokio::select! {
                biased;
                is_removed = &mut changed => Err(is_removed),
                sent = async {
                    let payload = read_small(body).await?;
                    is_undone = false;
                    publish_to(&topic, idempotency_key, payload).await
                } => Ok(sent),
            };
            let refusal = match result {
                Ok(Ok(id)) => {
                    for (name, value) in report.headers() {
                        headers.insert(name, value);
                    }
                    let body = exchange.finish_small(id_json(id));
                    return Ok(json_response(StatusCode::CREATED, headers, body));
                }
                Ok(Err(refusal)) => (report.headers(), refusal).into_response(),
                Err(is_removed) => interrupted(is_removed, is_undone),
            };
            Box::pin(exchange.finish(refusal)).await
        }
    }
}
