//! The events that watchers get.

use std::collections::{BTreeMap, VecDeque};
use std::iter;

use super::listing::Listing;
use crate::format::bookmark::Bookmark;
use crate::format::meaning::{HOUR_MS, Meaning};
use crate::log::index::changes::fixture::{Fixture, value};
use crate::log::read::scan::{View, Wants};
use crate::log::{Begin, Cursor, EndReason, Known, Step, Stored, Watch, Yield};
use crate::model::guard::Guard;
use crate::model::random::Random;
use crate::model::retention::Retention;
use crate::model::seeds::for_seeds;
use crate::model::selection::Selection;

mod generated;
mod order;
mod removed_topics;
mod thrift;

fn watch(log: &Fixture, pattern: &str, known: Known, prefix: &str) -> Cursor {
    let (selection, prefix) = (Selection::parse(&[pattern.into()]).unwrap(), prefix.into());
    Cursor::new(
        log.log().clone(),
        selection,
        Begin::Watch(Watch { known, prefix, ..Watch::default() }),
    )
}

fn next(log: &Fixture, cursor: &mut Cursor) -> Option<Yield> {
    let mut guard = Guard::default();
    loop {
        guard.step();
        match cursor.step() {
            Step::Yield(next) => return Some(next),
            Step::Load(found) => cursor.loaded(log.log().load_all(found).unwrap()),
            Step::Wait(_) | Step::Closed => return None,
        }
    }
}

fn key_and_payload(stored: &Stored) -> (String, String) {
    let Some(Meaning::Value { key, .. }) = stored.record.meaning() else { panic!("{stored:?}") };
    (key.to_string(), String::from_utf8(stored.record.payload().into()).unwrap())
}

/// All events that are ready, in short.
fn events(log: &Fixture, cursor: &mut Cursor) -> String {
    let describe = |event| match event {
        Yield::Message(_, stored) => {
            let (key, payload) = key_and_payload(&stored);
            format!("{key}={payload}")
        }
        Yield::Ended { key, ending, .. } => format!("{key}:{:?}", ending.reason),
        Yield::TopicRemoved { topic, version } => format!("{topic}<={}", version.0),
        other => format!("{other:?}"),
    };
    Vec::from_iter(iter::from_fn(|| next(log, cursor)).map(describe)).join(" ")
}

/// The cursor's bookmark, by way of its text.
fn known(cursor: &mut Cursor) -> Known {
    Known::Upto(cursor.bookmark().to_string().parse().unwrap())
}

#[test]
fn a_watcher_that_reconnects_gets_the_keys_that_have_ended_since() {
    for restarts in [false, true] {
        let mut log = Fixture::new(Retention::default());
        log.remove("a");
        log.change("b", Some(1_000), "1");
        log.change("c", Some(HOUR_MS as u64), "1");
        log.set("d", "1");
        log.set("e", "1");
        log.wait(2_000);
        log.wait(100_000);
        let mut first = watch(&log, "t", Known::Nothing, "");
        assert_eq!(events(&log, &mut first), "c=1 d=1 e=1 Live");
        let since = known(&mut first);
        drop(first);
        assert_eq!(
            events(&log, &mut watch(&log, "t", since.clone(), "")),
            "Restarted c=1 d=1 e=1 Live"
        );

        log.remove("d");
        log.wait(2 * HOUR_MS);
        log.wait(2_000);
        if restarts {
            log.restart();
        }
        let mut again = watch(&log, "t", since, "");
        // It loses its connection again, before it has learned anything.
        assert!(matches!(next(&log, &mut again), Some(Yield::Restarted)));
        let mut again = watch(&log, "t", known(&mut again), "");
        assert_eq!(events(&log, &mut again), "Restarted c:Expired d:Removed e=1 Live");
        assert_eq!(
            events(&log, &mut watch(&log, "t", known(&mut again), "")),
            "Restarted e=1 Live"
        );
    }
}

#[test]
fn a_ttl_that_ended_just_before_a_restart_is_no_news_to_a_later_watcher() {
    let mut log = Fixture::new(Retention::default());
    log.change("k", Some(1_000), "1");
    log.wait(2_000);
    log.restart();
    log.wait(2_000);
    let mut first = watch(&log, "t", Known::Nothing, "");
    assert_eq!(events(&log, &mut first), "Live");
    assert_eq!(events(&log, &mut watch(&log, "t", known(&mut first), "")), "Restarted Live");
}

#[test]
fn a_watcher_whose_bookmark_the_node_cannot_place_gets_all_ended_keys() {
    let mut log = Fixture::new(Retention::default());
    log.remove("a");
    log.wait(5_000);
    let mut first = watch(&log, "t", Known::Nothing, "");
    assert_eq!(events(&log, &mut first), "Live");
    let bookmark = first.bookmark();
    let foreign = Bookmark { epoch: bookmark.epoch ^ 1, ..bookmark.clone() };
    for bookmark in [foreign, Bookmark { read: None, ..bookmark }] {
        let mut again = watch(&log, "t", Known::Upto(bookmark), "");
        assert_eq!(events(&log, &mut again), "Restarted a:Removed Live");
    }
}

#[test]
fn an_ended_key_says_why_and_by_which_change() {
    let mut log = Fixture::new(Retention::default());
    let mut cursor = watch(&log, "t", Known::Nothing, "");
    assert_eq!(events(&log, &mut cursor), "Live");
    let mut last_ending = |log: &Fixture| match iter::from_fn(|| next(log, &mut cursor)).last() {
        Some(Yield::Ended { ending, .. }) => (ending.reason, ending.version.0, ending.id),
        other => panic!("{other:?}"),
    };
    let brief = log.change("k", Some(1_000), "1");
    log.wait(1_000);
    assert_eq!(last_ending(&log), (EndReason::Expired, 1, Some(brief)));
    let removal = log.remove("k");
    assert_eq!(last_ending(&log), (EndReason::Removed, 2, Some(removal)));
    log.set("k", "3");
    log.remove_topic();
    assert_eq!(last_ending(&log), (EndReason::Removed, 3, None));
}

#[test]
fn a_prefix_selects_values_changes_and_ended_keys() {
    let mut log = Fixture::new(Retention::default());
    for key in ["p/2", "a", "p/1", "p", "q", "p/gone", "q/gone"] {
        log.set(key, "1");
    }
    log.remove("p/gone");
    log.remove("q/gone");
    let mut cursor = watch(&log, "t", Known::Something, "p/");
    assert_eq!(events(&log, &mut cursor), "Restarted p/gone:Removed p/1=1 p/2=1 Live");
    log.change("p/1", Some(1), "2");
    log.change("q", Some(1), "2");
    log.remove("a");
    log.wait(1_000);
    assert_eq!(events(&log, &mut cursor), "p/1=2 p/1:Expired");
}

#[test]
fn the_first_values_of_several_topics_come_in_their_publishers_order() {
    let mut log = Fixture::new(Retention::default());
    for (version, topic) in (1_u64..).zip(["t.b", "t.a", "u", "t.c", "t.b", "t.a"]) {
        log.add(topic, &value(&version.to_string(), version, None), topic);
    }
    let mut cursor = watch(&log, "t.*", Known::Nothing, "");
    assert_eq!(events(&log, &mut cursor), "1=t.b 2=t.a 4=t.c 5=t.b 6=t.a Live");
}

#[test]
fn the_first_values_take_no_step_for_tombstones_or_replaced_values() {
    let mut log = Fixture::new(Retention::default());
    for key in 0..300 {
        log.set("k", "1");
        log.remove(&key.to_string());
    }
    let (index, selection) = (log.log().lock(), Selection::Topic("t".into()));
    let mut listing = Listing::new(index.newest, false, None);
    let (mut ended, mut values) = (VecDeque::new(), VecDeque::new());
    let view = View::new(selection, Wants::Changes);
    let steps = (0..).take_while(|_| listing.step(&index, &view, "", &mut ended, &mut values));
    assert!(steps.count() <= 2);
    assert_eq!((ended.len(), values.len()), (0, 1));
}

#[test]
fn a_slow_watcher_that_reconnects_at_random_ends_with_the_nodes_values_and_never_goes_back() {
    for_seeds(0..30, |seed| {
        let (mut random, pattern) = (Random(seed), ["t", "*"][seed as usize / 2 % 2]);
        let mut log = Fixture::new(Retention {
            count: [2, 1_000][seed as usize % 2],
            ..Retention::default()
        });
        let mut cursor = watch(&log, pattern, Known::Nothing, "");
        let mut seen = BTreeMap::<String, u32>::new();
        for step in 0..=300_u32 {
            let key = random.below(12).to_string();
            match random.below(10) {
                0..3 => _ = log.set(&key, &step.to_string()),
                3..5 => {
                    _ = log.change(
                        &key,
                        Some(1 + u64::from(random.below(3_000))),
                        &step.to_string(),
                    )
                }
                5 => _ = log.remove(&key),
                6 | 7 => log.wait(random.below(1_500).into()),
                8 => cursor = watch(&log, pattern, known(&mut cursor), ""),
                _ => {}
            }
            let count = if step == 300 { usize::MAX } else { random.below(4) as usize };
            // It ignores `Restarted`, so it depends on being told of each key that has ended.
            for event in iter::from_fn(|| next(&log, &mut cursor)).take(count) {
                match event {
                    Yield::Message(_, stored) => {
                        let (key, payload) = key_and_payload(&stored);
                        let step = payload.parse().unwrap();
                        assert!(seen.insert(key, step) <= Some(step), "seed {seed}");
                    }
                    Yield::Ended { key, .. } => _ = seen.remove(&*key),
                    _ => {}
                }
            }
        }
        let values = (0..12).filter_map(|key| {
            let (_, found) = log.log().value("t", &key.to_string(), log.now().at)?;
            let (key, payload) = key_and_payload(&log.log().load(found).unwrap().unwrap());
            Some((key, payload.parse::<u32>().unwrap()))
        });
        assert_eq!(seen, BTreeMap::from_iter(values), "seed {seed}");
    });
}

/// The keys of all events that are ready. A `+` joins those that take effect together.
fn runs(log: &Fixture, cursor: &mut Cursor) -> String {
    let mut text = String::new();
    let mut guard = Guard::default();
    while let Some(event) = next(log, cursor) {
        guard.step();
        match event {
            Yield::Message(_, stored) => text.push_str(&key_and_payload(&stored).0),
            Yield::Ended { key, .. } => text.push_str(&key),
            other => panic!("{other:?}"),
        }
        text.push(if cursor.is_together() { '+' } else { ' ' });
    }
    text.trim_end().into()
}

#[test]
fn a_pointer_takes_effect_together_with_the_replacement_of_its_target() {
    let mut log = Fixture::new(Retention::default());
    let mut cursor = watch(&log, "t", Known::Nothing, "");
    assert_eq!(events(&log, &mut cursor), "Live");
    for key in ["target", "pointer", "target"] {
        log.set(key, "1");
    }
    assert_eq!(runs(&log, &mut cursor), "target pointer target", "nothing is left out");

    log.preview("old", Some(0), "");
    for key in ["pointer", "a", "b", "target"] {
        log.preview(key, None, "2");
    }
    log.commit_previews();
    assert_eq!(runs(&log, &mut cursor), "old+pointer+a+b+target");

    // A message replaces the end of the batch before the watcher reads it.
    log.preview("pointer", None, "3");
    log.preview("target", None, "3");
    log.commit_previews();
    log.set("target", "4");
    assert_eq!(runs(&log, &mut cursor), "pointer+target");

    log.set("a", "5");
    log.set("b", "5");
    assert_eq!(runs(&log, &mut cursor), "a b");
}

#[test]
fn a_run_ends_although_its_last_change_is_not_selected() {
    let mut log = Fixture::new(Retention::default());
    let mut cursor = watch(&log, "t", Known::Nothing, "p/");
    assert_eq!(events(&log, &mut cursor), "Live");
    for key in ["p/1", "p/2", "x", "y", "z"] {
        log.preview(key, None, "1");
    }
    log.commit_previews();
    assert_eq!(runs(&log, &mut cursor), "p/1+p/2");
}

#[test]
fn changes_take_effect_together_if_retention_has_removed_one_before_them() {
    let mut log = Fixture::new(Retention::default());
    let mut cursor = watch(&log, "t", Known::Nothing, "");
    assert_eq!(events(&log, &mut cursor), "Live");
    for key in ["target", "pointer", "target"] {
        log.set(key, "1");
    }
    log.wait(1_000 * HOUR_MS);
    log.wait(2_000);
    assert_eq!(runs(&log, &mut cursor), "pointer+target");
}

#[test]
fn a_value_keeps_its_place_in_the_list_when_its_original_replaces_its_preview() {
    let mut log = Fixture::new(Retention::default());
    log.preview("moved", None, "1");
    log.preview("early", None, "2");
    log.commit_previews();
    log.set("plain", "3");
    log.add_from(2, 0, &value("moved", 1, None), "1");
    let mut cursor = watch(&log, "t", Known::Nothing, "");
    assert_eq!(events(&log, &mut cursor), "moved=1 early=2 plain=3 Live");
}
