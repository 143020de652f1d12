//! The tree, the rates, and which members are behind.
//!
//! Requests start surveys, so nothing is asked without them. All clients of a node share its surveys.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::{Extension, Json};
use gossiper_net::{Closed, Gossiper, MemberReport, MemberStatus, Silence};
use gossiperd_api::cluster::{self as answer, Cluster, Health};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

use super::extract::{Nothing, Params};
use super::health::health;
use crate::refusal::{Refusal, unavailable};

/// How long a survey waits for members. This is enough for a few hops around the world.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(1);
/// The least time between two surveys. A client that asks once a second gets a new one each time.
const INTERVAL: Duration = Duration::from_millis(900);
/// If a survey takes longer than this, the request gets the previous one, unless that is stale.
const WAIT: Duration = Duration::from_millis(30);
const STALE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Surveys {
    /// Locked while a survey runs.
    running: Arc<Mutex<()>>,
    latest: watch::Sender<Option<Arc<Survey>>>,
}

struct Survey {
    at: Instant,
    /// The highest count of any member.
    count: u64,
    rows: Vec<Row>,
}

struct Row {
    name: String,
    answer: Result<MemberReport, Silence>,
    behind: Option<u64>,
    /// How many messages the member receives and publishes per second.
    rates: Option<(f64, f64)>,
}

impl Survey {
    async fn take(gossiper: &Gossiper, previous: Option<&Self>) -> Result<Self, Closed> {
        let (at, answers) = (Instant::now(), gossiper.survey(ANSWER_TIME).await?);
        let count = answers.iter().flat_map(|it| &it.1).map(|it| it.count).max();
        let count = count.or(previous.map(|it| it.count)).unwrap_or(0);
        // Messages that are newer than the previous survey may simply be on their way.
        let settled = previous.map_or(count, |it| it.count.min(count));
        let seconds = previous.map_or(1.0, |it| (at - it.at).as_secs_f64());
        let rate =
            |now: u64, then| (now.saturating_sub(then) as f64 / seconds * 10.0).round() / 10.0;
        let before: HashMap<_, _> =
            previous.iter().flat_map(|it| &it.rows).map(|row| (&row.name, row)).collect();
        let rows = answers.into_iter().map(|(name, answer)| {
            let before = before.get(&name);
            let grown =
                before.and_then(|row| row.behind).map(|it| it.saturating_add(count - settled));
            let behind = match &answer {
                Ok(report) => Some(settled.saturating_sub(report.count)),
                Err(Silence::Down { missed }) => grown.or(Some(*missed)),
                Err(Silence::TimedOut) => grown,
                Err(_) => None,
            };
            let reports = answer.as_ref().ok().zip(before.and_then(|row| row.answer.as_ref().ok()));
            let rates = reports.map(|(now, then)| {
                (rate(now.delivered, then.delivered), rate(now.published, then.published))
            });
            Row { name, answer, behind, rates }
        });
        Ok(Self { at, count, rows: rows.collect() })
    }
}

impl Surveys {
    async fn recent(self: Arc<Self>, gossiper: Gossiper) -> Option<Arc<Survey>> {
        let running = self.running.clone().try_lock_owned().ok();
        let previous = self.latest.borrow().clone().filter(|it| it.at.elapsed() < STALE);
        if previous.as_ref().is_some_and(|it| it.at.elapsed() < INTERVAL) {
            return previous;
        }
        let wait = if previous.is_some() { WAIT } else { Duration::MAX };
        if let Some(running) = running {
            let latest = self.latest.clone();
            tokio::spawn(async move {
                let survey = Survey::take(&gossiper, previous.as_deref()).await;
                latest.send_replace(survey.ok().map(Arc::new));
                drop(running);
            });
        }
        _ = timeout(wait, self.running.lock()).await;
        self.latest.borrow().clone()
    }
}

pub(super) fn silence(silence: Silence) -> &'static str {
    match silence {
        Silence::Down { .. } => "down",
        Silence::TooOld => "too_old",
        _ => "silent",
    }
}

fn row_json(row: &Row, member: Option<&MemberStatus>, health: Health) -> answer::MemberReport {
    let (delivered_per_s, published_per_s) = row.rates.unzip();
    answer::MemberReport {
        name: row.name.clone(),
        state: row.answer.as_ref().map_or_else(|why| silence(*why), |_| "up").into(),
        uplink: row.answer.as_ref().ok().and_then(|report| report.uplink.clone()),
        behind: row.behind,
        delivered_per_s,
        published_per_s,
        zone: member.and_then(|it| it.zone.clone()),
        address: member.and_then(|it| it.addresses.first().cloned()),
        health,
    }
}

pub(super) async fn cluster(
    State(gossiper): State<Gossiper>,
    Extension(surveys): Extension<Arc<Surveys>>,
    _: Params<Nothing>,
) -> Result<Json<Cluster>, Refusal> {
    let survey = surveys.recent(gossiper.clone()).await.ok_or_else(|| unavailable(Closed))?;
    let age_ms = survey.at.elapsed().as_millis() as u64;
    let (listed, mut health) = (gossiper.members(), health(&gossiper));
    let listed: HashMap<_, _> = listed.iter().map(|member| (&member.name, member)).collect();
    let members = Vec::from_iter(survey.rows.iter().map(|row| {
        row_json(row, listed.get(&row.name).copied(), health.remove(&row.name).unwrap_or_default())
    }));
    let storage_error = gossiper.storage_error().map(|error| error.to_string());
    Ok(Json(Cluster { me: gossiper.name().into(), age_ms, members, storage_error }))
}
