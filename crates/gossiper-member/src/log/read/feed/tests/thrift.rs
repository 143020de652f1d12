//! A watcher pays only for what has changed: when it resumes, sleeps, or skips renewals.

use std::time::Duration;

use super::*;
use crate::log::digest_of;
use crate::model::guard::Guard;
use crate::model::seeds::{for_seeds, only_seed};
use crate::model::sleep::Sleep;

fn open(log: &Fixture, pattern: &str, watch: Watch) -> Cursor {
    Cursor::new(
        log.log().clone(),
        Selection::parse(&[pattern.into()]).unwrap(),
        Begin::Watch(watch),
    )
}

/// A client that holds exactly the values of its last node.
#[derive(Default)]
struct Client {
    /// Each key's payload, and its part of a digest. Values whose renewals are skipped have none.
    values: BTreeMap<String, (String, Option<u64>)>,
    unmentioned: BTreeMap<String, (String, Option<u64>)>,
    skips_renewals: bool,
    is_void: bool,
}

impl Client {
    fn handle(&mut self, event: Yield) {
        match event {
            Yield::Restarted => self.unmentioned = std::mem::take(&mut self.values),
            Yield::Message(_, stored) => {
                let Some(Meaning::Value { version, lifetime_ms, .. }) = stored.record.meaning()
                else {
                    return;
                };
                let (key, payload) = key_and_payload(&stored);
                let is_exact = !self.skips_renewals || lifetime_ms.is_none();
                self.unmentioned.remove(&key);
                self.values.insert(key, (payload, is_exact.then(|| digest_of(stored.id, version))));
            }
            Yield::Ended { key, .. } => {
                _ = (self.values.remove(&*key), self.unmentioned.remove(&*key))
            }
            Yield::Resumed(digest) => {
                self.unmentioned.retain(|_, it| it.1.is_some());
                self.is_void =
                    self.unmentioned.values().filter_map(|it| it.1).fold(0, u64::wrapping_add)
                        != digest;
                self.values.append(&mut self.unmentioned);
            }
            _ => {}
        }
    }

    fn read(&mut self, log: &Fixture, cursor: &mut Cursor, most: usize) {
        iter::from_fn(|| next(log, cursor)).take(most).for_each(|event| self.handle(event));
    }

    fn payloads(&self) -> Vec<(&String, &String)> {
        self.values.iter().map(|(key, it)| (key, &it.0)).collect()
    }
}

/// Step `number` of a cluster's history. It has the same effect at every node.
fn apply(log: &mut Fixture, seed: u64, number: u64, may_clear: bool) {
    let mut random = Random(seed << 32 | number);
    let (key, payload) = (format!("{:o}", random.below(16)), random.below(2).to_string());
    match random.below(20) {
        0..6 => _ = log.set(&key, &payload),
        6..13 => _ = log.change(&key, Some(4_000), &payload),
        13..16 => _ = log.remove(&key),
        16 if may_clear => log.remove_topic(),
        _ => log.wait(1_500),
    }
}

/// Nodes lag as in a partition, restart, and go back to an earlier state. Keys also change while the client resumes.
#[test]
fn a_resumed_view_equals_a_fresh_one_and_falls_back_only_for_a_reason() {
    let mut fallbacks = 0;
    for_seeds(0..48, |seed| {
        let [is_rough, skips_renewals, has_prefix, is_pattern] =
            [1, 2, 4, 8].map(|bit| seed & bit > 0);
        let pattern = if is_pattern { "*" } else { "t" };
        let fresh = Watch {
            prefix: if has_prefix { "1" } else { "" }.into(),
            skips_renewals,
            ..Watch::default()
        };
        let empty = || (Fixture::new(Retention::default()), 0);
        let (mut random, mut nodes, mut newest) = (Random(seed), [empty(), empty()], 0);
        let (mut client, mut last) =
            (Client { skips_renewals, ..Client::default() }, None::<(usize, Bookmark)>);
        for round in 0..12 {
            let at = random.below(2) as usize;
            match random.below(6) {
                0 if is_rough => nodes[at] = empty(),
                1 => nodes[at].0.restart(),
                _ => {}
            }
            let (log, done) = &mut nodes[at];
            let mut advance = |log: &mut Fixture, upto: u64| {
                (*done..upto).for_each(|number| apply(log, seed, number, is_rough));
                *done = upto.max(*done);
            };
            newest += u64::from(random.below(8));
            advance(log, newest.saturating_sub(if is_rough { random.below(10).into() } else { 0 }));
            // All fixtures have the same epochs, which real nodes never do.
            let foreign = |it: Bookmark| Bookmark { epoch: it.epoch ^ 1, ..it };
            let known = last.map_or(Known::Nothing, |(from, it)| {
                Known::Upto(if from == at { it } else { foreign(it) })
            });
            let mut cursor = open(
                log,
                pattern,
                Watch { known, away: Some(Duration::from_secs(10)), ..fresh.clone() },
            );
            for _ in 0..random.below(12) {
                client.read(log, &mut cursor, random.below(4) as usize);
                newest += 1;
                advance(log, newest);
            }
            client.read(log, &mut cursor, usize::MAX);
            let mut loaded = Client { skips_renewals, ..Client::default() };
            loaded.read(log, &mut open(log, pattern, fresh.clone()), usize::MAX);
            if client.is_void {
                assert!(is_rough, "seed {seed}, round {round}");
                (client, fallbacks) = (loaded, fallbacks + 1);
            } else {
                assert_eq!(client.payloads(), loaded.payloads(), "seed {seed}, round {round}");
            }
            last = Some((at, cursor.bookmark()));
        }
    });
    assert!(fallbacks > 0 || only_seed().is_some());
}

#[test]
fn a_watcher_resumes_at_any_node_with_only_what_it_has_missed() {
    let mut log = Fixture::new(Retention::default());
    log.set("same", "1");
    log.set("gone", "1");
    log.remove("long gone");
    log.change("expired", Some(1_000), "1");
    (0..3).for_each(|_| log.wait(20_000));
    let mut first = watch(&log, "t", Known::Nothing, "");
    events(&log, &mut first);
    let bookmark = first.bookmark();
    log.remove("gone");
    log.set("new", "2");
    for epoch in [bookmark.epoch, bookmark.epoch ^ 1] {
        let known = Known::Upto(Bookmark { epoch, ..bookmark.clone() });
        let watch = Watch { known, away: Some(Duration::ZERO), ..Watch::default() };
        let events = events(&log, &mut open(&log, "t", watch));
        assert!(events.starts_with("Restarted gone:Removed new=2 Resumed("), "{events}");
    }
}

/// The watcher's last node was partitioned, and never had the value. The digest can't show that a tombstone is missing.
#[test]
fn a_watcher_learns_of_an_old_expiry_if_it_has_never_seen_the_value() {
    let mut log = Fixture::new(Retention::default());
    log.set("same", "1");
    let mut first = watch(&log, "t", Known::Nothing, "");
    events(&log, &mut first);
    let bookmark = first.bookmark();
    log.change("unseen", Some(1_000), "1");
    (0..3).for_each(|_| log.wait(20_000));
    let known = Known::Upto(Bookmark { epoch: bookmark.epoch ^ 1, ..bookmark });
    let watch = Watch { known, away: Some(Duration::ZERO), ..Watch::default() };
    let events = events(&log, &mut open(&log, "t", watch));
    assert!(events.starts_with("Restarted unseen:Expired Resumed("), "{events}");
}

#[test]
fn only_a_renewal_with_the_same_payload_and_ttl_is_skipped() {
    let mut log = Fixture::new(Retention::default());
    log.change("k", Some(5_000), "a");
    log.restart();
    let mut cursor = open(&log, "t", Watch { skips_renewals: true, ..Watch::default() });
    assert_eq!(events(&log, &mut cursor), "k=a Live");
    for (ttl_ms, payload, expected) in
        [(5_000, "a", ""), (5_000, "b", "k=b"), (5_000, "b", ""), (900, "b", "k=b")]
    {
        log.change("k", Some(ttl_ms), payload);
        assert_eq!(events(&log, &mut cursor), expected);
    }
    log.wait(3_000);
    assert_eq!(events(&log, &mut cursor), "k:Expired");
    log.change("k", Some(900), "b");
    assert_eq!(events(&log, &mut cursor), "k=b");
}

#[test]
fn a_watcher_is_woken_exactly_when_it_has_news() {
    let names = ["", "a", "aa", "aé", "aéb", "ab", "b"];
    let (mut log, mut random) = (Fixture::new(Retention::default()), Random(1));
    let interests =
        ["t", "*", "t.>", "*.u"].into_iter().flat_map(|it| names.map(|prefix| (it, prefix)));
    let mut cursors =
        Vec::from_iter(interests.map(|(it, prefix)| watch(&log, it, Known::Nothing, prefix)));
    cursors.iter_mut().for_each(|cursor| _ = events(&log, cursor));
    for step in 1..150 {
        let waits = Vec::from_iter(cursors.iter_mut().map(Cursor::step));
        let (topic, key) =
            (["t", "t.u", "t.v"][random.below(3) as usize], names[1 + random.below(6) as usize]);
        match random.below(4) {
            0 => log.wait(2_000),
            kind => {
                _ = log.add(
                    topic,
                    &value(key, step, [None, Some(0), Some(3_000)][kind as usize - 1]),
                    "",
                )
            }
        }
        for (cursor, wait) in cursors.iter_mut().zip(waits) {
            let Step::Wait(news) = wait else { panic!("{wait:?}") };
            let is_woken = !Sleep::until(news).lasts();
            assert_eq!(is_woken, !events(&log, cursor).is_empty(), "step {step}");
        }
    }
}

#[test]
fn a_watcher_never_reads_what_it_has_slept_through() {
    for pattern in ["t", "*"] {
        let mut log = Fixture::new(Retention::default());
        let mut cursor = watch(&log, pattern, Known::Nothing, "mine/");
        events(&log, &mut cursor);
        (0..200).for_each(|key| _ = log.change(&key.to_string(), Some(1_000), ""));
        // The journal has dropped their ends by then.
        (0..3).for_each(|_| log.wait(HOUR_MS));
        log.set("mine/k", "1");
        let before = log.log().steps();
        assert_eq!(events(&log, &mut cursor), "mine/k=1");
        assert!(log.log().steps() - before < 10);
        log.remove_topic();
        assert_eq!(events(&log, &mut cursor), "mine/k:Removed");
    }
}

#[test]
fn a_subscriber_reads_no_more_than_it_asks_for_and_keeps_no_queue_between_two_reads() {
    let mut log = Fixture::new(Retention::default());
    (0..300).for_each(|key| _ = log.set(&key.to_string(), "1"));
    let selection = || Selection::Topic("t".into());
    let mut cursors = [Begin::Start, Begin::Latest, Begin::LatestAgain]
        .map(|begin| Cursor::new(log.log().clone(), selection(), begin));
    (300..600).for_each(|key| _ = log.set(&key.to_string(), "1"));
    for cursor in &mut cursors {
        cursor.limit_reads(2_000);
        let (mut count, mut batch, mut largest) = (0, 0, 0);
        let mut guard = Guard::default();
        while let Some(event) = next(&log, cursor) {
            guard.step();
            let is_message = usize::from(matches!(event, Yield::Message(..)));
            (count, batch) = (count + is_message, batch + is_message);
            if !cursor.has_ready() {
                largest = largest.max(std::mem::take(&mut batch));
                assert!(cursor.queue_bytes() < 700, "{} bytes", cursor.queue_bytes());
            }
        }
        assert!(count == 600 && (10..=20).contains(&largest), "{count}, {largest}");
    }
}
