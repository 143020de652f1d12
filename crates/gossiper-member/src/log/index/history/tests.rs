//! Which earlier values a key has, and for how long.

use std::time::Duration;

use crate::format::meaning::{Attempt, Digest, Draft, HOUR_MS, Meaning, Replaced, YEAR_MS};
use crate::log::index::changes::fixture::{Fixture, value};
use crate::model::guard::Guard;
use crate::model::numbers::Version;
use crate::model::random::Random;
use crate::model::retention::{Retention, Retentions};

const DAY_MS: i64 = 24 * HOUR_MS;

fn for_a_day() -> Retention {
    Retention { age: Duration::from_millis(DAY_MS as u64), ..Retention::default() }
}

/// The payloads in a key's history, read in pages of two. A removal is `-`.
fn history(log: &Fixture, key: &str) -> String {
    let (mut payloads, mut below) = (Vec::new(), None);
    let mut guard = Guard::default();
    while let page = log.log().history("t", key, below, 2)
        && let Some(last) = page.last()
    {
        guard.step();
        below = Some(last.rank);
        for revision in page {
            let payload = log.log().load(revision.found).unwrap().unwrap().record.payload();
            payloads.push(if payload.is_empty() {
                "-".into()
            } else {
                String::from_utf8(payload.into()).unwrap()
            });
        }
    }
    payloads.join(" ")
}

#[test]
fn the_previous_value_ages_from_its_replacement_also_across_restarts() {
    for restarts in [false, true] {
        let mut log = Fixture::new(for_a_day());
        log.set("k", "a");
        log.set("k", "b");
        log.set("gone", "x");
        log.wait(YEAR_MS);
        log.set("k", "c");
        log.remove("gone");
        log.remove("gone");
        for (ms, expected) in [(DAY_MS - 2_000, ["c b", "- - x"]), (4_000, ["c", "-"])] {
            log.wait(ms);
            if restarts {
                log.restart();
            }
            assert_eq!(["k", "gone"].map(|key| history(&log, key)), expected);
        }
    }
}

#[test]
fn a_node_that_joins_keeps_the_previous_value_in_whichever_order_it_comes() {
    let changes = [(YEAR_MS, 1, "a"), (YEAR_MS / 2, 2, "b"), (HOUR_MS, 3, "c")];
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0], [0, 2, 1], [2, 0, 1], [1, 0, 2]] {
        let mut log = Fixture::new(for_a_day());
        for (age_ms, version, payload) in order.map(|at| changes[at]) {
            log.add_from(10 + version, age_ms, &value("k", version, None), payload);
            log.wait(0);
        }
        assert_eq!(history(&log, "k"), "c b", "{order:?}");
        log.wait(DAY_MS);
        assert_eq!(history(&log, "k"), "c", "{order:?}");
    }
}

#[test]
fn the_previous_value_is_the_last_different_one_in_any_order_and_across_restarts() {
    let mut random = Random(1);
    for round in 0..100 {
        let mut changes = vec![(YEAR_MS, 1, "a"), (YEAR_MS / 2, 2, "b")];
        changes.extend([(3 * HOUR_MS, 3, "c"), (2 * HOUR_MS, 4, "c"), (HOUR_MS, 5, "c")]);
        let mut log = Fixture::new(for_a_day());
        while !changes.is_empty() {
            let next = if round == 0 { 0 } else { random.below(changes.len() as u32) };
            let (age_ms, version, payload) = changes.remove(next as usize);
            let draft = Draft::value("k", None).with_checksum(payload.as_bytes());
            log.add_from(10 + version, age_ms, &draft.at(Version(version)), payload);
            log.wait(0);
        }
        assert_eq!(history(&log, "k"), "c c c b", "round {round}");
        log.restart();
        assert_eq!(history(&log, "k"), "c c c b", "round {round}");
        log.wait(DAY_MS);
        assert_eq!(history(&log, "k"), "c", "round {round}");
    }
}

#[test]
fn a_crash_keeps_more_previous_values_than_a_tick_lists() {
    let mut log = Fixture::new(Retention { count: 600, ..Retention::default() });
    let keys = Vec::from_iter((0..300).map(|key| key.to_string()));
    let set_others = |log: &mut Fixture, count| {
        (0..count).for_each(|_| _ = log.change("other", Some(YEAR_MS as u64), "x"));
        log.wait(1_000);
    };
    // The topic's first list is empty.
    keys.iter().for_each(|key| _ = log.set(key, "a"));
    set_others(&mut log, 301);
    keys.iter().for_each(|key| _ = log.set(key, "b"));
    set_others(&mut log, 0);
    let before = Vec::from_iter(keys.iter().map(|key| history(&log, key)));
    assert!(before.iter().all(|it| it == "b a"));
    log.restart();
    assert_eq!(Vec::from_iter(keys.iter().map(|key| history(&log, key))), before);
}

#[test]
fn keys_with_a_ttl_keep_no_previous_value() {
    let (mut log, ttl) = (Fixture::new(for_a_day()), Some(YEAR_MS as u64));
    for (key, lifetime_ms) in [("both", ttl), ("old", ttl), ("new", None)] {
        log.change(key, lifetime_ms, "a");
    }
    log.wait(2 * DAY_MS);
    for (key, lifetime_ms) in [("both", ttl), ("old", None), ("new", ttl)] {
        log.change(key, lifetime_ms, "b");
        assert_eq!(history(&log, key), "b");
    }
}

#[test]
fn limits_on_size_remove_the_previous_value_but_never_the_current_one() {
    let large = "x".repeat(1_000);
    let limits = [
        (Retention { bytes: 500, ..for_a_day() }, None),
        (Retention { count: 1, ..for_a_day() }, None),
        (for_a_day(), Some(500)),
    ];
    for (default, total) in limits {
        let mut log = Fixture::with(Retentions { default, total, ..Retentions::default() });
        log.set("k", &large);
        log.wait(2 * DAY_MS);
        log.set("k", "b");
        assert_eq!(history(&log, "k"), format!("b {large}"));
        log.wait(0);
        assert_eq!((history(&log, "k").as_str(), log.log().bytes()), ("b", 0));
    }
}

#[test]
fn the_history_goes_with_its_topic_and_a_later_removal_replaces_an_earlier_one() {
    let mut log = Fixture::new(for_a_day());
    for _ in 0..5 {
        log.set("k", "a");
        log.wait(2 * DAY_MS);
        log.set("k", "b");
        log.remove_topic();
        assert_eq!((history(&log, "k").as_str(), log.log().bytes()), ("", 0));
        assert_eq!(log.log().pinned().count, 1);
    }
    log.restart();
    assert_eq!((history(&log, "k").as_str(), log.log().restored().count()), ("", 1));
}

#[test]
fn changes_of_one_version_are_ordered_by_id_across_pages() {
    let mut log = Fixture::new(for_a_day());
    for origin in [3, 7, 2, 6, 4, 5] {
        log.add_from(origin, 0, &value("k", 9, None), &origin.to_string());
    }
    assert_eq!(history(&log, "k"), "7 6 5 4 3 2");
}

#[test]
fn conditional_writes_conflict_if_they_replaced_the_same_value_and_are_no_retries() {
    let mut log = Fixture::new(for_a_day());
    let base = log.set("k", "base");
    let mut write = |key: &str, replaces, attempt: Option<&str>| {
        let mut meaning = value(key, 9, None);
        if let Meaning::Value { extras, .. } = &mut meaning {
            extras.replaces = replaces;
            extras.attempt = attempt.map(|name| Attempt { key: Digest::of(&[name]), hash: 0 });
        }
        (log.add("t", &meaning, "v"), log.log().conflict_count())
    };
    let (first, _) = write("k", Some(Replaced::Change(base)), Some("r"));
    let (retry, _) = write("k", Some(Replaced::Change(base)), Some("r"));
    write("k", Some(Replaced::Change(first)), None);
    write("k", None, None);
    write("k", Some(Replaced::Nothing), None);
    assert_eq!(write("other", Some(Replaced::Nothing), None).1, 0);
    assert_eq!(write("k", Some(Replaced::Change(base)), None).1, 1);
    log.restart();
    let newest = log.log().history("t", "k", None, 1).remove(0);
    let stored = log.log().load(newest.found).unwrap().unwrap();
    assert_eq!(
        (log.log().conflicts_with(&stored), log.log().conflict_count()),
        (vec![first, retry], 0)
    );
}

#[test]
fn the_index_of_the_history_follows_what_is_kept() {
    let (mut log, mut random) = (Fixture::new(Retention { count: 50, ..for_a_day() }), Random(1));
    for _ in 0..1_000 {
        log.set(&random.below(10).to_string(), "v");
        log.wait(1);
    }
    let listed = |log: &Fixture| {
        let index = log.log().lock();
        index.topics.get("t").unwrap().changes().unwrap().history().earlier.len()
    };
    assert!((40..80).contains(&listed(&log)), "{}", listed(&log));
    log.wait(2 * DAY_MS);
    assert_eq!(listed(&log), 0);
}
