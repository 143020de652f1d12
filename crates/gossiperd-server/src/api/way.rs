//! When and how a message has reached each member.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::State;
use axum::{Extension, Json};
use gossiper_net::{Closed, Gossiper, MessageId, Via, Way, Whereabouts};
use gossiperd_api::cluster::{self as answer, Arrival};
use gossiperd_api::request::WayPaging;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;

use super::cluster::{ANSWER_TIME, silence};
use super::extract::{Params, Segments};
use super::zones::zones;
use crate::refusal::{Refusal, bad, unavailable};

/// For this long, clients with the same question get the same answer.
const SHARED_FOR: Duration = Duration::from_millis(500);

/// Questions and their answers share the peers' queues with messages.
const QUESTIONS_MAX: usize = 128;

type Asked = Arc<OnceCell<(Instant, Result<Way, Closed>)>>;

/// The current and the recent questions, by message and page.
#[derive(Default)]
pub(super) struct Questions(Mutex<HashMap<(MessageId, String), Asked>>);

impl Questions {
    async fn ask(&self, gossiper: &Gossiper, id: MessageId, after: &str) -> Result<Way, Refusal> {
        let mut all = self.0.lock().await;
        all.retain(|_, asked| match asked.get() {
            Some((answered, _)) => answered.elapsed() < SHARED_FOR,
            None => Arc::strong_count(asked) > 1,
        });
        if all.len() >= QUESTIONS_MAX {
            return Err(unavailable(
                "the node is tracing too many messages: try again in a second",
            ));
        }
        let asked = all.entry((id, after.into())).or_default().clone();
        drop(all);
        let ask = || async {
            let way = gossiper.way(id, after, ANSWER_TIME).await;
            (Instant::now(), way)
        };
        asked.get_or_init(ask).await.1.clone().map_err(unavailable)
    }
}

pub(super) async fn way(
    State(gossiper): State<Gossiper>,
    Extension(questions): Extension<Arc<Questions>>,
    Segments(id): Segments<String>,
    Params(WayPaging { after }): Params<WayPaging>,
) -> Result<Json<answer::Way>, Refusal> {
    let id: MessageId = id.parse().map_err(|_| bad(format!("{id:?} isn't a message's id")))?;
    let way = questions.ask(&gossiper, id, &after).await?;
    let published = way.members.iter().find_map(|(_, whereabouts)| match whereabouts {
        Whereabouts::Arrived(it) if it.via == Via::Published => Some(it.time),
        _ => None,
    });
    let mut zones = zones(&gossiper);
    let members = way
        .members
        .iter()
        .map(|(name, it)| Arrival { zone: zones.remove(name), ..member_json(name, it, published) });
    Ok(Json(answer::Way {
        id: id.to_string(),
        members: members.collect(),
        more: way.next.is_some(),
        next: way.next,
        publisher: way.publisher,
    }))
}

fn member_json(name: &str, whereabouts: &Whereabouts, published: Option<SystemTime>) -> Arrival {
    let state = match whereabouts {
        Whereabouts::Arrived(_) => "arrived",
        Whereabouts::Held => "held",
        Whereabouts::Unknown(why) => silence(*why),
        _ => "missing",
    };
    let json = Arrival { name: name.into(), state: state.into(), ..Arrival::default() };
    let Whereabouts::Arrived(arrival) = whereabouts else { return json };
    let since = |start| arrival.time.duration_since(start).unwrap_or_default().as_micros() as u64;
    let via = match arrival.via {
        Via::Published => "published",
        Via::Tree => "tree",
        Via::Direct => "direct",
        Via::CatchUp => "catch_up",
        _ => "gossip",
    };
    Arrival {
        via: Some(via.into()),
        hops: Some(arrival.hops.into()),
        copy: arrival.is_copy.then_some(true),
        time_us: Some(since(UNIX_EPOCH)),
        error_us: Some(arrival.error.as_micros() as u64),
        from: (arrival.via != Via::Published).then(|| arrival.from.clone()),
        after_us: published.map(since),
        ..json
    }
}
