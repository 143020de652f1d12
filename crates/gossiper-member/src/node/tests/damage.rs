//! Generated clusters whose disks damage messages.
//!
//! The rule: a subscriber gets each message of which a connected member has an intact copy, in its order, and a notice for the
//! others. When an absent member returns, its copies reach all nodes, including a new one, and outlast a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossiper_core::RumorId;
use tokio::sync::{mpsc, oneshot};

use super::cluster::{Cluster, STEP, for_cases, text};
use crate::format::meaning::Draft;
use crate::format::packet::Packet;
use crate::log::{Begin, Found};
use crate::model::random::Random;
use crate::node::{Input, Need};

const SECOND: Duration = Duration::from_secs(1);
const TOPICS: [&str; 3] = ["a", "b", "c"];
/// The nodes before this one have subscribers. This one may be absent.
const LAST_OLD: usize = 2;
const NEW: usize = 3;

/// Returns a cluster whose old nodes have all messages of the topics only on their disks, in a segment that is full.
fn prepare(random: &mut Random) -> Cluster {
    let mut cluster = Cluster::new(NEW + 1);
    cluster.connect_all(0..NEW);
    for number in 0..18 {
        let (at, topic, payload) = (random.index(NEW), TOPICS[number % 3], number.to_string());
        match random.chance(3) {
            true => cluster.change(at, topic, Draft::value(&payload, None), &payload),
            false => _ = cluster.post(at, topic, &payload),
        }
        cluster.run_for(4 * STEP);
    }
    cluster.run_for(SECOND);
    cluster.publish(0, 0..8);
    cluster.run_for(3 * SECOND);
    cluster
}

/// Damages about half of a node's messages in the topics. Returns their ids and their places, by their payloads.
fn damage(cluster: &Cluster, at: usize, random: &mut Random) -> BTreeMap<String, (RumorId, Found)> {
    let (log, mut damaged) = (&cluster.hosts[at].log, BTreeMap::new());
    for found in log.find(&Vec::from_iter(0..log.arrived())).into_iter().flatten() {
        let Found::Disk { location, .. } = found else { continue };
        let stored = log.load(found.clone()).unwrap().unwrap();
        if TOPICS.contains(&stored.record.topic()) && random.chance(2) {
            cluster.hosts[at].disk.damage(location.file, location.start + location.len - 1);
            damaged.insert(text(&stored.record), (stored.id, found));
        }
    }
    damaged
}

fn is_notice(item: &str) -> bool {
    item.starts_with("Truncated")
}

/// The messages that new subscribers get at once.
fn readable(cluster: &Cluster, at: usize) -> BTreeSet<String> {
    let all = TOPICS.iter().flat_map(|topic| cluster.history(at, topic));
    all.filter(|it| !is_notice(it)).collect()
}

#[track_caller]
fn await_readable(cluster: &mut Cluster, at: usize, expected: &BTreeSet<String>) {
    for _ in 0..60 {
        if readable(cluster, at) == *expected {
            return;
        }
        cluster.run_for(SECOND);
    }
    assert_eq!(readable(cluster, at), *expected, "at node {at}");
}

/// No node may rely on the copy of a peer that has found it damaged.
fn assert_confirms_none(cluster: &mut Cluster, lost: Vec<RumorId>) {
    let (answer, mut audited) = oneshot::channel();
    let (peer, ids) = (cluster.number(1), cluster.ids(0).into_iter().collect());
    cluster.pass(0, Input::Audit { peer, ids, topics: Vec::new(), answer });
    let (holders, answers) = mpsc::unbounded_channel();
    for &id in &lost {
        cluster.pass(
            0,
            Input::Ask { id, key: None, need: Need::members(2), holders: holders.clone() },
        );
    }
    cluster.run_for(SECOND);
    let audited = audited.try_recv().unwrap();
    assert_eq!((&audited.lacking, &audited.awaited), (&lost, &lost));
    assert!(answers.is_empty());
}

fn play(random: &mut Random) {
    let mut cluster = prepare(random);
    let all = readable(&cluster, 0);
    let mut readers = Vec::new();
    for (at, topic) in (0..LAST_OLD).flat_map(|at| TOPICS.map(|topic| (at, topic))) {
        let begins = cluster.now.at + SECOND / 10 * random.below(80);
        let subscriber = cluster.subscribe(at, topic, Begin::Start);
        readers.push((begins, at, subscriber, cluster.history(at, topic), Vec::new()));
    }
    let damaged = Vec::from_iter((0..NEW).map(|at| damage(&cluster, at, random)));
    let is_lost = |nodes: usize, it: &String| damaged[..nodes].iter().all(|at| at.contains_key(it));
    let (is_absent, joins_early) = (random.chance(2), random.chance(2));
    let present = if is_absent { LAST_OLD } else { NEW };
    (0..LAST_OLD).filter(|_| is_absent).for_each(|at| cluster.disconnect(at, LAST_OLD));
    if joins_early {
        (0..present).for_each(|at| cluster.connect(at, NEW));
    }

    let end = cluster.now.at + 30 * SECOND;
    while cluster.now.at < end {
        for (_, at, subscriber, _, got) in readers.iter_mut().filter(|it| it.0 <= cluster.now.at) {
            for item in subscriber.read() {
                // A reader that has looked the message up before its repair gets the copy, too.
                if let Some((_, found)) = damaged[*at].get(&item) {
                    let stored = cluster.hosts[*at].log.load(found.clone()).unwrap().unwrap();
                    assert_eq!(text(&stored.record), item);
                }
                got.push(item);
            }
        }
        cluster.run_for(SECOND / 4);
    }
    for (_, _, _, history, got) in &readers {
        let kept = history.iter().filter(|it| !is_lost(present, it));
        assert!(kept.eq(got.iter().filter(|it| !is_notice(it))), "{got:?} of {history:?}");
        assert_eq!(
            got.iter().any(|it| is_notice(it)),
            history.iter().any(|it| is_lost(present, it))
        );
    }
    if is_absent {
        let lost = damaged[1].iter().filter(|it| is_lost(present, it.0)).map(|(_, &(id, _))| id);
        assert_confirms_none(&mut cluster, BTreeSet::from_iter(lost).into_iter().collect());
    }

    for (one, other) in (0..=NEW).flat_map(|one| (0..one).map(move |other| (one, other))) {
        if !cluster.neighbors(one).contains(&other) {
            cluster.connect(one, other);
        }
    }
    let kept = BTreeSet::from_iter(all.iter().filter(|it| !is_lost(NEW, it)).cloned());
    (0..=NEW).for_each(|at| await_readable(&mut cluster, at, &kept));
    cluster.run_for(2 * SECOND);
    for (at, damaged) in damaged.iter().enumerate() {
        let (damage, open) = (cluster.hosts[at].log.damage(), all.len() - kept.len());
        assert_eq!((damage.open as usize, damage.repaired as usize), (open, damaged.len() - open));
        assert!(cluster.hosts[at].log.copies().is_empty(), "a copy still waits for the disk");
    }

    let at = random.index(NEW);
    // A power failure would undo the damage, which is only in the bytes that readers see.
    cluster.hosts[at].disk = cluster.hosts[at].disk.copy();
    cluster.crash(at);
    await_readable(&mut cluster, at, &kept);
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_subscribers_get_each_message_of_which_any_member_has_an_intact_copy() {
    for_cases(10, play);
}

/// The subscribers have stopped waiting, because the requests were lost, or because the node had no peer.
#[test]
fn a_node_asks_for_copies_until_they_arrive() {
    for_cases(4, |random| {
        let mut cluster = prepare(random);
        let all = readable(&cluster, 0);
        cluster.loses = Box::new(|it| matches!(it, Packet::Repeat(_) | Packet::Copies(_)));
        let peers = if random.chance(2) { cluster.neighbors(0) } else { Vec::new() };
        peers.iter().for_each(|&peer| cluster.disconnect(0, peer));
        let damaged = damage(&cluster, 0, random);
        let intact = all.iter().filter(|it| !damaged.contains_key(*it)).cloned().collect();
        await_readable(&mut cluster, 0, &intact);
        cluster.run_for(SECOND * random.below(20));
        cluster.loses = Box::new(|_| false);
        peers.iter().for_each(|&peer| cluster.connect(0, peer));
        await_readable(&mut cluster, 0, &all);
    });
}
