//! Describes this node's own troubles and each member's, for `/v1/members` and `/v1/cluster`.

use std::collections::BTreeMap;

use gossiper_net::{Cause, Currency, Gossiper, MEMBER_ADVICE, SEED_ADVICE};
use gossiperd_api::cluster::Health;
use gossiperd_api::some_of;

use crate::currency::Report;

/// The health of each member, including this node, by name.
pub(super) fn health(gossiper: &Gossiper) -> BTreeMap<String, Health> {
    let others = gossiper.health().into_iter().map(|(name, health)| {
        let (reason, error) = health.cause.map(|it| (it.word().into(), it.to_string())).unzip();
        let last_worked_s = health.last_worked.map(|at| at.elapsed().as_secs());
        let outages = health.outages as u64;
        let version = health.version.as_deref().map(Into::into);
        (name, Health { error, last_worked_s, outages, reason, version, ..Health::default() })
    });
    others.chain([(gossiper.name().into(), own(gossiper))]).collect()
}

fn own(gossiper: &Gossiper) -> Health {
    let (status, silent_seeds) = (Report::of(gossiper).state().word(), gossiper.silent_seeds());
    let problem = own_problem(gossiper, &silent_seeds);
    let (reason, error) = problem.map(|(word, error)| (word.into(), error)).unzip();
    Health { error, reason, silent_seeds, status: Some(status.into()), ..Health::default() }
}

/// The most basic of this node's problems, as a word and as a sentence.
fn own_problem(gossiper: &Gossiper, silent_seeds: &[String]) -> Option<(&'static str, String)> {
    if let Some(error) = gossiper.storage_error() {
        return Some(("not_storing", format!("it can't store messages: {error}")));
    } else if let Some(cause) = gossiper.twin() {
        return Some((cause.word(), cause.to_string()));
    }
    let (status, awaited) = (gossiper.status(), gossiper.awaited_members());
    if !silent_seeds.is_empty() {
        let seeds = describe(silent_seeds.iter(), &gossiper.failing_seeds());
        Some(("waiting", format!("it is new, and waits for these seeds: {seeds}. {SEED_ADVICE}")))
    } else if !awaited.is_empty() {
        let members = some_of(awaited.into_iter());
        Some((
            "waiting",
            format!(
                "it is new, and waits for these members, which are down or wait for a seed: {members}. {MEMBER_ADVICE}"
            ),
        ))
    } else if status.members == 1 && status.state == Currency::Isolated {
        let failing = Some(gossiper.failing_seeds()).filter(|it| !it.is_empty())?;
        Some((
            "alone",
            format!("it finds no member at its seeds: {}", describe(failing.keys(), &failing)),
        ))
    } else {
        None
    }
}

/// Lists seeds, each with its last failure.
fn describe<'a>(
    seeds: impl ExactSizeIterator<Item = &'a String>,
    failures: &BTreeMap<String, Option<Cause>>,
) -> String {
    some_of(seeds.map(|seed| match failures.get(seed) {
        Some(Some(cause)) => format!("{seed} ({cause})"),
        _ => seed.clone(),
    }))
}
