//! Streams messages. The id of an event is its position, which clients send back as `Last-Event-ID`
//! when they connect again.
//!
//! `source.rs` reads and encodes the events. `group.rs` does that once for many streams, and hands the bytes to
//! the `mailbox.rs` of each. `pace.rs` decides how much a group reads at once.

mod group;
mod mailbox;
mod members;
mod pace;
mod source;

use std::borrow::Cow;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use futures_util::stream;
use gossiper_net::{Begin, Follower, Gossiper, Since, literal};
use gossiperd_api::request::Beginning;
use tokio::sync::Semaphore;

use self::group::{Group, Groups};
use self::mailbox::{Direct, mailbox};
use self::source::{Form, Source};
use super::extract::{Caller, Metered, One, Params, Patterns, Topics, duration, position};
use super::sse::Audience;
use super::status::Reporter;
use super::{blocking, readers, sse};
use crate::guard;
use crate::outage::Outage;
use crate::refusal::{Refusal, bad};

/// How many streams without a reader look for their beginning at a time. Each takes a thread for that, whose memory no pool counts, and
/// further threads would only wait for the log's lock.
const BEGINNING_MAX: usize = 16;

/// The state that all streams of a node share.
#[derive(Clone)]
pub(super) struct Streams {
    outage: Arc<Outage>,
    groups: Arc<Groups>,
    beginning: Arc<Semaphore>,
}

impl Streams {
    pub(super) fn new(outage: Arc<Outage>) -> Self {
        Self { outage, groups: Arc::default(), beginning: Arc::new(Semaphore::new(BEGINNING_MAX)) }
    }
}

/// The parts of a request that both routes pass on unchanged.
type Context =
    (Method, HeaderMap, Caller, Option<Extension<guard::Caller>>, Metered, Extension<Streams>);

fn begin(params: &Beginning, headers: &HeaderMap) -> Result<Begin, Refusal> {
    let begin = match (last_event_id(headers).as_deref(), params.from.as_deref()) {
        (Some(last), Some("latest")) => {
            last.parse().map_or(Begin::LATEST_AGAIN, Begin::latest_after)
        }
        (Some(last), _) => position("Last-Event-ID", last)?.into(),
        (None, Some("latest")) => Begin::LATEST,
        (None, Some("start")) => Since::Start.into(),
        (None, Some("now") | None) => Since::Now.into(),
        (None, Some(from)) => position("from", from)?.into(),
    };
    let begin = match params.prefix() {
        Some(prefix) => begin.with_prefix(prefix).in_any_order(),
        None => begin,
    };
    let away = duration("resume", params.resume.as_deref())?;
    let begin = begin.leaving_out(away, params.skips_renewals());
    // The tombstones of topics travel in `status` events.
    Ok(if params.status == Some(true) { begin.with_removed_topics() } else { begin })
}

async fn follow(
    params: &Beginning,
    gossiper: Gossiper,
    patterns: Patterns,
    method: &Method,
    headers: &HeaderMap,
    rights: Caller,
    beginning: Arc<Semaphore>,
) -> Result<Follower, Refusal> {
    let of_watches = [
        ("prefix", params.prefix().is_some()),
        ("resume", params.resume.is_some()),
        ("renewals", params.renewals.is_some()),
    ];
    if let Some((name, _)) = of_watches.iter().find(|it| it.1 && !params.is_latest()) {
        return Err(bad(format!("{name}: it only works with from=latest")));
    }
    let Some(name) = &params.reader else {
        let begin = begin(params, headers)?;
        // The thread goes on if the client leaves, so it keeps the turn.
        let turn = beginning.acquire_owned().await;
        let follow = move || {
            let _turn = turn;
            gossiper.follow(patterns, begin)
        };
        return blocking(follow).await?.map_err(bad);
    };
    // Receiving a message doesn't acknowledge it, so a reader ignores `Last-Event-ID`.
    let first = match params.from.as_deref() {
        Some("start") | None => Since::Start,
        Some("now") => Since::Now,
        Some(_) => return Err(bad("from: a new reader begins at `start` or `now`")),
    };
    readers::follow(gossiper, name, patterns, first, method, &rights).await
}

fn last_event_id(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let last = headers.get("last-event-id").filter(|last| !last.is_empty())?;
    Some(String::from_utf8_lossy(last.as_bytes()))
}

pub(super) async fn of_topic(
    State(gossiper): State<Gossiper>,
    Topics(One { name, .. }): Topics<One>,
    Params(params): Params<Beginning>,
    context: Context,
) -> Result<Response, Refusal> {
    let is_plain = params.reader.is_none() && !params.is_latest();
    respond(gossiper, vec![literal(&name)], params, is_plain, context).await
}

pub(super) async fn of_patterns(
    State(gossiper): State<Gossiper>,
    Topics(patterns): Topics<Patterns>,
    Params(pairs): Params<Vec<(String, String)>>,
    context: Context,
) -> Result<Response, Refusal> {
    // serde's structs refuse a parameter that is repeated, as `topic` is.
    let mut params = Beginning::default();
    for (name, value) in pairs {
        let flag = || value.parse().map_err(|_| bad(format!("{name}: expected `true` or `false`")));
        match name.as_str() {
            "topic" => {}
            "from" if params.from.is_none() => params.from = Some(value),
            "reader" if params.reader.is_none() => params.reader = Some(value),
            "prefix" if params.prefix.is_none() => params.prefix = Some(value),
            "heartbeat" if params.heartbeat.is_none() => params.heartbeat = Some(value),
            "status" if params.status.is_none() => params.status = Some(flag()?),
            "renewals" if params.renewals.is_none() => params.renewals = Some(flag()?),
            "resume" if params.resume.is_none() => params.resume = Some(value),
            _ => {
                let once =
                    "`from`, `reader`, `prefix`, `resume`, `renewals`, `heartbeat`, or `status`";
                return Err(bad(format!("{name}: expected `topic`, or one {once}")));
            }
        }
    }
    respond(gossiper, patterns, params, false, context).await
}

async fn respond(
    gossiper: Gossiper,
    patterns: Patterns,
    params: Beginning,
    is_plain: bool,
    (method, headers, rights, caller, exchange, Extension(streams)): Context,
) -> Result<Response, Refusal> {
    let Streams { outage, groups, beginning } = streams;
    let heartbeat = sse::heartbeat(params.heartbeat.as_deref())?;
    // The first status must not be newer than the follower.
    let reporter = (params.status == Some(true)).then(|| Reporter::new(&gossiper));
    let mut follower =
        follow(&params, gossiper, patterns.clone(), &method, &headers, rights, beginning).await?;
    let resumes_values = params.is_latest() && last_event_id(&headers).is_some();
    // The client may have newer values than this node, and would get the old ones at each attempt.
    if resumes_values && let Some(reason) = outage.lasting_failure() {
        return Ok(sse::response(stream::iter([sse::farewell(&reason)])));
    }
    // Such a client keeps its position until `restarted`, which a new node only sends with its values.
    let start = (!resumes_values).then(|| follower.bookmark().to_string());
    let audience = Audience::of(&headers);
    let form = Form {
        account: exchange.account(),
        patterns,
        prefix: params.prefix().map(Into::into),
        is_latest: params.is_latest(),
        skips_renewals: params.skips_renewals(),
        is_plain,
        audience,
    };
    let source = Source::new(follower, form, reporter, outage, start);
    let caller = caller.map(|Extension(caller)| caller);
    let direct = exchange.shortcut().map(|shortcut| Direct { shortcut, caller });
    let (sender, receiver) = mailbox(exchange.holder().clone(), direct);
    Group::spawn(source, vec![sender], groups, exchange.server().clone());
    Ok(sse::response(stream::unfold(receiver, move |mut receiver| async move {
        let next = receiver.next_within(heartbeat).await;
        Some((next.unwrap_or_else(|_| Some(audience.heartbeat()))?, receiver))
    })))
}
