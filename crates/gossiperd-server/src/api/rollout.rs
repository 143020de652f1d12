//! The revisions that the cluster keeps of a topic, and the state of their rollout.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, Weak};

use axum::extract::State;
use axum::{Extension, Json};
use gossiper_net::{Gossiper, literal};
use gossiperd_api::answer::{Claimed, Keys, Revisions};
use gossiperd_api::request::Paging;
use gossiperd_api::rollout::report::{
    Report, agent_of_heartbeat, topic_of_heartbeats, topic_of_reports,
};
use gossiperd_api::rollout::stage::{Roster, SetId};
use gossiperd_api::rollout::{Claim, Hashes, Head, Observed, Overview, Revision};
use gossiperd_api::{Code, Message};
use serde::Deserialize;

use super::extract::{Caller, Metered, Nothing, One, Params, Segments, Topics, admit};
use super::json::{PAGE_MEMORY, Page};
use super::{blocking, blocking_steps, building};
use crate::memory::lock;
use crate::refusal::{Refusal, bad, not_found};
use crate::rollout::{Archive, look_up, newest_change, values};
use crate::tokens::Right;
use crate::upload::Payload;

/// Several times the largest claim of an agent.
const CLAIM_MAX: usize = 8 << 10;

/// The claims of one topic take turns, so a revision that a whole stage names at once is copied once.
#[derive(Default)]
pub(super) struct Turns(Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl Turns {
    fn of(&self, topic: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = lock(&self.0);
        turns.retain(|_, it| it.strong_count() > 0);
        let turn = turns.get(topic).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(topic.into(), Arc::downgrade(&turn));
        turn
    }
}

#[derive(Deserialize)]
pub(super) struct Path {
    topic: String,
    #[serde(default)]
    revision: String,
}

/// It needs the permissions of an agent, which can't write the topic itself.
pub(super) async fn claim(
    State(gossiper): State<Gossiper>,
    Segments(Path { topic, .. }): Segments<Path>,
    _: Params<Nothing>,
    rights: Caller,
    turns: Extension<Arc<Turns>>,
    Payload(body): Payload<CLAIM_MAX>,
) -> Result<Json<Claimed>, Refusal> {
    rights.require(Right::Read, &literal(admit(&topic)?))?;
    rights.require(Right::Write, &literal(&topic_of_reports(&topic)))?;
    let claim = serde_json::from_slice(&body).ok().filter(Claim::is_valid);
    let mut claim =
        claim.ok_or_else(|| bad("this isn't an agent's claim: /v1/openapi.json describes it"))?;
    let turn = turns.of(&topic).lock_owned().await;
    let record = async move {
        let _turn = turn;
        let archive = Archive::of(&gossiper, &topic);
        let is_outvoted = is_outvoted(&gossiper, &topic, &archive, &claim)?;
        claim.good.take_if(|_| is_outvoted);
        archive.record(&claim).await.map(|is_complete| is_complete && !is_outvoted)
    };
    Ok(Json(Claimed { complete: blocking_steps(record).await?? }))
}

/// Whether more agents without a stage have failed with a claim's good revision than have proven it. An agent with
/// a stage counts that itself, but one without needn't be able to read the reports.
fn is_outvoted(
    gossiper: &Gossiper,
    topic: &str,
    archive: &Archive,
    claim: &Claim,
) -> io::Result<bool> {
    let Some((set, version)) = claim.good.as_ref().filter(|_| claim.stage.is_empty()) else {
        return Ok(false);
    };
    // A whole fleet repeats the claim, and only the first one is worth reading all reports.
    let recorded = Revision::good_for(&archive.ledger()?.revisions().revisions, "");
    if recorded.iter().any(|it| it.0 == *set && it.1 >= *version) {
        return Ok(false);
    }
    let (mut roster, heartbeats) =
        (Roster::default(), gossiper.topic(&*topic_of_heartbeats(topic)));
    let keys = heartbeats.entries("").flatten().filter_map(|it| it.key);
    let alive =
        BTreeSet::from_iter(keys.filter_map(|it| agent_of_heartbeat(&it).map(String::from)));
    for entry in gossiper.topic(&*topic_of_reports(topic)).entries("").flatten() {
        let name = entry.key.unwrap_or_default().to_string();
        // The report of a dead agent with `--deregister` would outvote its replacement for a year.
        let counts =
            |it: &Report| !it.heartbeats || !it.rollout.deregisters || alive.contains(&name);
        let report = serde_json::from_slice(&entry.payload).ok().filter(counts);
        roster.reports.insert(name, report.map(|it| it.rollout));
    }
    Ok(roster.votes_without_stage(set) < 0)
}

pub(super) async fn list(
    State(gossiper): State<Gossiper>,
    Topics(One { name, .. }): Topics<One>,
    _: Params<Nothing>,
) -> Result<Json<Revisions>, Refusal> {
    let ledger = blocking(move || Archive::of(&gossiper, &name).ledger()).await??;
    Ok(Json(ledger.revisions()))
}

pub(super) async fn files(
    State(gossiper): State<Gossiper>,
    Topics(One { name, .. }): Topics<One>,
    Segments(Path { revision, .. }): Segments<Path>,
    Params(Paging { after, limit }): Params<Paging>,
    exchange: Metered,
) -> Result<Json<Keys<Message>>, Refusal> {
    let revision =
        SetId::parse(&revision).ok_or_else(|| bad("a revision has 24 hexadecimal digits"))?;
    let read = move || {
        let (archive, mut page, mut next) =
            (Archive::of(&gossiper, &name), Page::new(limit), after.clone());
        let files = archive.files(&revision, &after)?.ok_or_else(|| {
            not_found("the cluster doesn't keep this revision").with(Code::UnknownRevision)
        })?;
        let mut files = files.filter(|it| !it.as_ref().is_ok_and(|it| it.key == after));
        while !page.is_full()
            && let Some(file) = files.next().transpose()?
        {
            page.push(&archive.message(&file)?);
            next = file.key;
        }
        let more = files.next().is_some();
        Ok(Json(Keys { keys: page.items, more, next, tombstones: Vec::new() }))
    };
    building(exchange.0, PAGE_MEMORY, read).await?
}

pub(super) async fn overview(
    State(gossiper): State<Gossiper>,
    Topics(One { name, topic }): Topics<One>,
    _: Params<Nothing>,
    rights: Caller,
    exchange: Metered,
) -> Result<Json<Overview>, Refusal> {
    let read = move || {
        let archive = Archive::of(&gossiper, &name);
        let (applied, alive) = (topic_of_reports(&name), topic_of_heartbeats(&name));
        let (mut reports, mut roster) = (Vec::<(String, Report)>::new(), Roster::default());
        for entry in gossiper.topic(&*applied).entries("") {
            let entry = entry?;
            // As for `--wait-applied`, any key of the topic is an agent.
            reports.push((
                entry.key.unwrap_or_default().to_string(),
                serde_json::from_slice(&entry.payload).unwrap_or_default(),
            ));
        }
        for entry in gossiper.topic(&*alive).entries("") {
            let entry = entry?;
            roster.hear(&entry.key.unwrap_or_default(), &entry.payload);
        }
        let failed = reports.iter().flat_map(|it| &it.1.keys).filter(|it| it.1.error.is_some());
        let left = roster.departures.values().flat_map(|it| it.rejection.files.keys());
        let suspects = reports.iter().flat_map(|it| it.1.suspects());
        let mut changes = values(archive.current()?);
        let head = Head::of(&changes).with(newest_change(&topic));
        look_up(&topic, failed.map(|it| it.0).chain(left).chain(suspects), &mut changes)?;
        let kept = archive.ledger()?.revisions();
        let observed =
            Observed { topic: name.clone(), changes, head, reports, alive: roster, kept };
        let mut overview = observed.overview(|revision| {
            let files = archive.files(revision, "").ok()??;
            files.map(|it| it.ok().map(|it| (it.key, it.hash))).collect::<Option<Hashes>>()
        });
        if !rights.allow_topic(Right::Read, &applied) {
            overview.hide_agents(&name);
        }
        Ok(Json(overview))
    };
    building(exchange.0, PAGE_MEMORY, read).await?
}
