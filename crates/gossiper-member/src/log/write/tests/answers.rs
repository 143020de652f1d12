//! The log's answers about several topics agree with the messages that it covers, and outlast a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use gossiper_core::RumorId;

use super::world::{KEYS, TOPICS, World, for_each_world};
use crate::format::meaning::{Draft, Meaning};
use crate::log::index::timeline::Timeline;
use crate::log::{Rank, Summary};
use crate::model::numbers::{Offset, Version};
use crate::model::ranges::digests_of;

/// In these seeds, a start changes a topic's age twice, removes an overdue message three times, and must remember the idempotency
/// key of a replaced preview. In the last five, it must remember that retention has passed a tombstone before a topic's removal,
/// reorders late messages, recomputes their ages, and lets retention pass a key's late value, once together with its previous value.
const FOUND: [u64; 11] = [
    17_990_760_760_046,
    17_990_760_760_133,
    17_990_760_760_083,
    17_990_760_760_168,
    17_990_780_001_609,
    17_990_760_760_100,
    17_991_026_802_903,
    17_991_026_803_250,
    17_991_059_553_845,
    17_991_409_441_812,
    17_991_500_005_501,
];

/// The change that wins each key of a topic, among the messages that the log says its keys reflect.
fn winners(world: &World, topic: &str) -> BTreeMap<String, (Version, RumorId)> {
    let (mut winners, mut cleared) = (BTreeMap::new(), Version(0));
    for (&id, record) in world.published.iter().filter(|it| it.1.topic() == topic) {
        match record.meaning().filter(|_| world.log().covers(&digests_of([id]))) {
            Some(Meaning::Value { key, version, .. }) => {
                let winner = winners.entry(key.to_string()).or_insert((version, id));
                *winner = (version, id).max(*winner);
            }
            Some(Meaning::Clear { version, .. }) => cleared = cleared.max(version),
            _ => {}
        }
    }
    winners.retain(|_, rank| rank.0 > cleared);
    winners
}

fn check_keys(world: &World, topic: &str) {
    let (log, now, winners) = (world.log(), world.now(), winners(world, topic));
    let (mut values, mut tombstones) = (Vec::new(), Vec::new());
    for key in KEYS {
        let (winner, time) = (winners.get(key).copied(), log.sources().log_time());
        let value = winner.map(|it| it.1).filter(|&id| world.left_ms(id) != Some(0));
        let stored = log.value(topic, key, now.at).map(|it| log.load(it.1).unwrap().unwrap());
        assert_eq!(
            stored.map(|it| (it.id, it.record)),
            value.map(|id| (id, world.published[&id].clone()))
        );
        assert_eq!(log.newest_change(topic, key), winner);
        let seen = log.seen(topic, key, time);
        assert_eq!((seen.id, seen.has_value), (winner.map(|it| it.1), value.is_some()));
        let Some((version, id)) = winner else { continue };
        assert!(seen.version == version && seen.needed_ms > 0, "{seen:?}");
        assert!(log.versions(topic).contains(&version.0));
        let is_removal = world.change(id).1 == Some(0);
        let left = world.left_ms(id).filter(|_| !is_removal).map(Duration::from_millis);
        assert_eq!(log.ttl_left(topic, key, id, now.at), left);
        assert_eq!(log.ttl_left(topic, key, RumorId { sequence: 0, ..id }, now.at), None);
        match value {
            Some(_) => values.push(key),
            None => tombstones.push((key.into(), winner.filter(|_| is_removal))),
        }
        check_history(world, topic, key, Rank { version, id });
    }
    assert_eq!(log.key_count(topic), values.len());
    for (prefix, after) in [("", ""), ("p", "a"), ("p", "p"), ("p/", "p/1"), ("p/", "q")] {
        let is_listed = |key: &str| key.starts_with(prefix) && key > after;
        let next = log.next_key_with_prefix(topic, prefix, after);
        assert_eq!(next.as_deref(), values.iter().copied().find(|key| is_listed(key)));
        let page = tombstones.iter().filter(|it: &&(Arc<str>, _)| is_listed(&it.0));
        assert_eq!(log.tombstones(topic, prefix, after, 2), Vec::from_iter(page.take(2).cloned()));
    }
}

/// A history has whole changes of its key, the highest rank first, and its pages add up to it.
fn check_history(world: &World, topic: &str, key: &str, winner: Rank) {
    let log = world.log();
    let all = log.history(topic, key, None, usize::MAX);
    for revision in &all {
        let (id, stored) = (revision.rank.id, log.load(revision.found.clone()).unwrap().unwrap());
        assert_eq!(stored.record, world.published[&id], "a history has another record");
        let has_expired = world.change(id).1 > Some(0) && world.left_ms(id) == Some(0);
        assert_eq!(revision.is_current, revision.rank == winner && !has_expired);
    }
    let ranks = Vec::from_iter(all.iter().map(|it| it.rank));
    assert!(ranks.is_sorted_by(|it, next| it > next), "{ranks:?}");
    let next = |below| log.history(topic, key, below, 1).first().map(|it| it.rank);
    let paged = iter::successors(next(None), |&below| next(Some(below)));
    assert_eq!(Vec::from_iter(paged.take(ranks.len() + 1)), ranks);
}

fn check_holdings(world: &World) {
    let log = world.log();
    let held = log.ids_after(Offset::START, usize::MAX);
    let removable = |offsets: &[Offset]| {
        let topics = log.removable(offsets).into_iter();
        BTreeSet::from_iter(
            topics.flat_map(|(topic, all)| all.into_iter().map(move |it| (topic.clone(), it.id))),
        )
    };
    // Retention can remove each visible message, except for the newest change of a key and the removal of a topic.
    let mut expected = BTreeSet::new();
    for &(offset, id) in &held {
        if log.is_preview(offset) || world.writer.is_hidden(id) {
            continue;
        }
        let (topic, meaning) = (world.published[&id].topic(), world.published[&id].meaning());
        let is_pinned = match meaning {
            Some(Meaning::Value { key, .. }) => {
                log.newest_change(topic, &key).is_some_and(|it| it.1 == id)
            }
            Some(Meaning::Clear { .. }) => continue,
            _ => false,
        };
        assert!(log.has_shown(topic, id) && log.has_shown_in_stream(topic, id), "{id:?} is shown");
        expected.extend((!is_pinned).then(|| (topic.into(), id)));
    }
    assert_eq!(removable(&Vec::from_iter(held.iter().map(|it| it.0))), expected);
    for &id in world.published.keys() {
        let has_arrived = !world.under_way.contains(&id) && !world.writer.is_hidden(id);
        assert!(!has_arrived || log.covers(&digests_of([id])), "the keys don't reflect {id:?}");
    }
    for &id in &world.under_way {
        assert!(!log.has_shown_in_stream(world.published[&id].topic(), id), "{id:?} is under way");
    }
}

/// A topic is as old as one of its messages, and no older than a message that subscribers can still get.
fn check_age(world: &World, summary: &Summary) {
    let of_topic = || world.published.iter().filter(|it| it.1.topic() == &*summary.name);
    assert!(of_topic().any(|(&id, _)| world.age(id) <= summary.age), "{summary:?} is too young");
    let held = held(world);
    for (&id, record) in of_topic().filter(|it| held.contains(it.0)) {
        let is_removal = matches!(record.meaning(), Some(Meaning::Clear { .. }));
        let counts = !is_removal && !world.writer.is_hidden(id);
        assert!(!counts || summary.age <= world.age(id), "{summary:?} is older than {id:?}");
    }
}

fn held(world: &World) -> BTreeSet<RumorId> {
    world.log().ids_after(Offset::START, usize::MAX).into_iter().map(|it| it.1).collect()
}

/// The messages that retention hasn't passed yet. A key's value stays in the log after that.
fn unpassed(world: &World) -> BTreeSet<RumorId> {
    let index = world.log().lock();
    let timelines = TOPICS.into_iter().filter_map(|topic| index.topics.get(topic)?.timeline());
    let items = timelines.flat_map(Timeline::runs).flatten();
    items.map(|item| index.messages.id(item.position).unwrap()).collect()
}

/// Whether the node has kept a message for longer than it had to, so that a start may remove it.
///
/// A late message counts as young as the one before it, until a start no longer finds that one. And a key's previous value
/// stays until retention passes the change that has replaced it, or until a start finds the preview of a later change that is
/// still under way.
fn is_overdue(world: &World, id: RumorId) -> bool {
    let change_of = |id: RumorId| match world.published[&id].meaning()? {
        Meaning::Value { key, version, .. } => {
            Some(((world.published[&id].topic(), key), (version, id)))
        }
        _ => None,
    };
    let may_be_previous = change_of(id).is_some_and(|(key, rank)| {
        let is_later = |&id: &RumorId| change_of(id).is_some_and(|it| it.0 == key && it.1 > rank);
        let later = Vec::from_iter(world.published.keys().copied().filter(is_later));
        let is_lasting = |&&id: &&RumorId| world.change(id).1.is_none();
        let payloads = later.iter().filter(is_lasting).map(|id| world.published[id].payload());
        let ends_it = |id: &RumorId| world.change(*id).1 > Some(0) || world.under_way.contains(id);
        let replacer = later.iter().min_by_key(|&&id| (world.change(id).0, id));
        is_lasting(&&id)
            && replacer.is_none_or(|&id| world.age(id) <= world.retention().age)
            && !later.iter().any(ends_it)
            && BTreeSet::from_iter(payloads.map(Vec::<u8>::from)).len() <= 1
    });
    world.age(id) > world.retention().age && !may_be_previous
}

/// The answers that a restart must not change, by question.
fn answers(world: &World) -> BTreeMap<String, String> {
    let (log, now, mut all) = (world.log(), world.now(), BTreeMap::new());
    let mut ask =
        |question: String, answer: &dyn Debug| _ = all.insert(question, format!("{answer:?}"));
    ask("usage".into(), &log.usage());
    ask("retained".into(), &log.retained());
    ask("held".into(), &world.writer.held());
    ask("vouched".into(), &log.covers(&world.vouched));
    for (offset, id) in log.ids_after(Offset::START, usize::MAX) {
        let stored = log.stored(offset).unwrap().unwrap();
        let place = (id, stored.record.as_bytes().len(), log.is_preview(offset));
        ask(format!("message {offset:?}"), &place);
        ask(format!("conflicts {offset:?}"), &log.conflicts_with(&stored));
    }
    for (&id, record) in &world.published {
        ask(format!("shown {id:?}"), &log.has_shown(record.topic(), id));
    }
    for (topic, before) in TOPICS.into_iter().zip(iter::once(None).chain(TOPICS.map(Some))) {
        // A start recomputes the ages from the remaining messages, so `check_age` looks at those.
        let summary =
            log.next_topic(before, now.at).map(|it| Summary { age: Duration::ZERO, ..it });
        ask(format!("summary {topic}"), &summary);
        ask(format!("size {topic}"), &log.size(topic));
        ask(format!("headroom {topic}"), &log.headroom(topic).bytes);
        ask(format!("clearing {topic}"), &log.clearing(topic, now.wall()));
        for key in KEYS {
            let history = log.history(topic, key, None, usize::MAX);
            ask(
                format!("history {topic} {key}"),
                &Vec::from_iter(history.iter().map(|it| it.rank)),
            );
        }
        for name in ["0", "1", "2", "3"] {
            let changes = KEYS.map(|key| Draft::value_once(topic, key, None, name, &[1]));
            let retries = changes.into_iter().chain([Draft::request(name, &[1])]);
            let firsts = Vec::from_iter(retries.map(|it| log.first_attempt(topic, &it).is_some()));
            ask(format!("retries {topic} {name}"), &firsts);
        }
    }
    all
}

fn play(mut world: World) {
    for _ in 0..8 {
        (0..10).for_each(|_| world.step());
        world.tick();
        if world.random.chance(2) {
            let (mut before, held_before) = (answers(&world), held(&world));
            let unpassed_before = unpassed(&world);
            world.restart(false);
            let (removed, passed) =
                (&held_before - &held(&world), &unpassed_before - &unpassed(&world));
            let is_due = removed.iter().all(|&id| is_overdue(&world, id))
                && passed.iter().all(|&id| world.age(id) > world.retention().age);
            if is_due && !(removed.is_empty() && passed.is_empty()) {
                before = answers(&world);
                world.restart(false);
            }
            let after = answers(&world);
            for question in BTreeSet::from_iter(before.keys().chain(after.keys())) {
                let (before, after) = (before.get(question), after.get(question));
                assert_eq!(after, before, "a restart has changed the answer to: {question}");
            }
        } else if world.random.chance(3) {
            world.restart(true);
        }
        TOPICS.into_iter().for_each(|topic| check_keys(&world, topic));
        check_holdings(&world);
        let next = |after: Option<&str>| world.log().next_topic(after, world.now().at);
        iter::successors(next(None), |it| next(Some(&it.name)))
            .for_each(|it| check_age(&world, &it));
    }
}

#[test]
fn the_answers_follow_from_the_covered_messages_and_outlast_a_restart() {
    for_each_world(0..3, play);
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_the_answers_follow_from_the_covered_messages_and_outlast_a_restart() {
    for_each_world((3..70).chain(FOUND), play);
}
