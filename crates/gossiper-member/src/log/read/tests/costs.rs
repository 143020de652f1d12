//! A request costs what it returns, and shortcuts change no answer.

use std::collections::BTreeSet;

use super::*;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::format::record::Previous;
use crate::format::source::Source;
use crate::model::guard::Guard;
use crate::model::numbers::Version;
use crate::model::random::Random;

fn in_memory(seed: u64) -> Writer {
    Writer::in_memory(keeping(usize::MAX), seed, now())
}

/// `count` messages of three publishers, which take turns over the topics.
fn filled(seed: u64, count: u64, topics: u64) -> Writer {
    let mut writer = in_memory(seed);
    add(&mut writer, (0..count).map(|it| (id(it % 3, 1 + it / 3), format!("t.{}", it % topics))));
    writer
}

fn steps(log: &Log, request: impl FnOnce()) -> u64 {
    let before = log.steps();
    request();
    log.steps() - before
}

#[test]
fn a_pattern_over_many_topics_costs_what_it_returns() {
    for count in [1_000, 8_000] {
        let writer = filled(1, count, count);
        let (log, mut all) = (writer.log(), cursor(writer.log(), "t.*", Begin::Start));
        let cost = steps(log, || {
            for number in 0..count {
                assert_eq!(take(log, &mut all, 1), [Some(id(number % 3, 1 + number / 3))]);
                all.bookmark();
            }
        });
        assert!(cost < 8 * count, "{cost} steps for {count} messages");
    }
}

#[test]
fn an_acknowledgement_does_not_look_at_all_the_topics_whose_notices_lie_ahead() {
    let mut writer = Writer::in_memory(keeping(1), 1, now());
    add(&mut writer, (0..16_000).map(|it| (id(0, 1 + it), format!("t.{}", it / 2))));
    writer.tick(now());
    let (log, mut read) = (writer.log(), cursor(writer.log(), ">", Begin::Start));
    take(log, &mut read, 100);
    let (bookmark, mut reader) = (read.bookmark(), cursor(log, ">", Begin::Start));
    let cost = steps(log, || assert_eq!(reader.acknowledge(&bookmark), Some(true)));
    assert!((64..2_000).contains(&cost), "{cost} steps");
}

#[test]
fn a_pattern_for_all_topics_looks_for_none_by_name() {
    let writer = filled(1, 1_000, 1_000);
    let log = writer.log();
    let [all, most] =
        [">", "t.*"].map(|it| steps(log, || assert_eq!(read_all(log, it).len(), 1_000)));
    assert!(all + 1_000 < most, "{all} and {most} steps");
}

#[test]
fn a_pattern_over_few_topics_ignores_the_others() {
    let mut writer = filled(1, 8_000, 8_000);
    add(&mut writer, [(id(9, 1), "few.a"), (id(9, 2), "few.b")]);
    let log = writer.log();
    let cost = steps(log, || assert_eq!(read_all(log, "few.*").len(), 2));
    assert!(cost < 200, "{cost} steps");
}

#[test]
fn a_watcher_ignores_the_topics_without_keys() {
    let writer = filled(1, 8_000, 8_000);
    let log = writer.log();
    let mut watcher = cursor(log, "t.*", Begin::Watch(crate::log::Watch::default()));
    let cost = steps(log, || assert!(matches!(watcher.step(), Step::Yield(Yield::Live))));
    assert!(cost < 10, "{cost} steps");
}

#[test]
fn a_watcher_of_few_topics_ignores_the_others() {
    let mut writer = filled(1, 8_000, 8_000);
    let value = Meaning::versioned("key", Version(1), None).encode();
    for (sequence, topic) in (1..).zip(["a", "a.b", "a.b.c", "a.c", "b", "t.5", "u", "u.a"]) {
        let record = Record::new(topic, TIME_MS, b"").with_fields(MEANINGS, &value);
        writer.add(id(9, sequence), record, now().at);
    }
    writer.commit().unwrap();
    let log = writer.log();
    let cases: [(&[&str], &[u64]); 5] = [
        (&["a.*"], &[2, 4]),
        (&["u.>", "t.5", "a.b.*", "a.*", "a"], &[1, 2, 3, 4, 6, 8]),
        (&["t.5"], &[6]),
        (&["c"], &[]),
        (&["v.*"], &[]),
    ];
    for (patterns, expected) in cases {
        let patterns = Vec::from_iter(patterns.iter().map(ToString::to_string));
        let mut watcher =
            Cursor::new(log.clone(), Selection::parse(&patterns).unwrap(), Begin::Latest);
        let expected = Vec::from_iter(expected.iter().map(|&it| Some(id(9, it))));
        let cost = steps(log, || assert_eq!(take(log, &mut watcher, usize::MAX), expected));
        assert!(cost < 50, "{cost} steps for {patterns:?}");
    }
}

#[test]
fn a_bookmark_in_the_middle_of_many_topics_ignores_their_earlier_messages() {
    let writer = filled(1, 7_500, 500);
    let (log, mut all) = (writer.log(), cursor(writer.log(), "t.*", Begin::Start));
    take(log, &mut all, 6_000);
    let mut named = Vec::new();
    let cost = steps(log, || named = all.bookmark().read.unwrap().named);
    assert_eq!(BTreeSet::from_iter(named), [0, 1, 2].map(|origin| id(origin, 2_000)).into());
    assert!(cost < 300, "{cost} steps");
}

#[test]
fn a_bookmark_of_another_node_skips_the_history_in_a_few_steps() {
    for (pattern, topics) in [("t.0", 1), ("t.*", 4), ("t.*", 9_000), ("*.*", 500)] {
        let (here, there) = (filled(1, 9_000, topics), filled(2, 9_000, topics));
        for unread in [0, 30] {
            let (_, bookmark) = read(there.log(), pattern, None, 9_000 - unread);
            let cost = steps(here.log(), || {
                let mut cursor = cursor(here.log(), pattern, Begin::After(bookmark));
                assert_eq!(cursor.behind(1_000).min(1), unread.min(1));
                assert_eq!(take(here.log(), &mut cursor, usize::MAX).len(), unread);
                cursor.bookmark();
            });
            assert!(cost < 2_500, "{cost} steps for {unread} of {pattern} in {topics} topics");
        }
    }
}

#[test]
fn the_lag_leaves_out_what_was_read_in_another_order() {
    let (mut here, mut there) = (in_memory(1), in_memory(2));
    let message = |origin, sequence| (id(origin, sequence), "t.0".to_owned());
    add(&mut there, (1..=6).flat_map(|it| [message(1, it), message(2, it)]));
    add(
        &mut here,
        [1, 2].into_iter().flat_map(|origin| (1..=6).map(move |it| message(origin, it))),
    );
    for pattern in ["t.0", "t.*"] {
        let (_, bookmark) = read(there.log(), pattern, None, 10);
        assert_eq!(cursor(here.log(), pattern, Begin::After(bookmark)).behind(1_000), 2);
    }
}

#[test]
fn a_small_lag_among_many_other_topics_keeps_to_its_effort() {
    let topic = |it: u64| format!("{it}.{}", if it % 50 == 1 { "alerts" } else { "other" });
    let [here, there] = [1, 2].map(|seed| {
        let mut writer = in_memory(seed);
        add(&mut writer, (1..=8_000).map(|it| (id(1, it), topic(it))));
        writer
    });
    let (_, bookmark) = read(there.log(), "*.alerts", None, 1);
    let cursor = cursor(here.log(), "*.alerts", Begin::After(bookmark));
    let cost = steps(here.log(), || assert!((50..500).contains(&cursor.behind(500))));
    assert!(cost < 3_000, "{cost} steps");
}

#[test]
fn the_lag_in_many_topics_is_exact_or_sampled() {
    let mut writer = in_memory(1);
    let topic = |it: u64| format!("{}.{it}", ["t", "other"][it as usize % 2]);
    add(&mut writer, (1..=8_000).map(|it| (id(1, it), topic(it))));
    let (log, mut cursor) = (writer.log(), cursor(writer.log(), "t.*", Begin::Start));
    take(log, &mut cursor, 1_000);
    assert_eq!(cursor.behind(8_000), 3_000);
    let cost = steps(log, || assert!((2_400..3_600).contains(&cursor.behind(200))));
    assert!(cost < 600, "{cost} steps");
}

#[test]
fn a_client_of_many_topics_that_changes_nodes_gets_each_message_once() {
    for (seed, publishers) in [(1, 3), (2, 30), (3, 40)] {
        let (mut random, each) = (Random(seed), 1_200 / publishers);
        let topic = |it: RumorId| {
            format!("{}.{}", ["t", "t", "u"][it.sequence as usize % 3], it.sequence * 7 % 200)
        };
        let logs = [1, 2].map(|seed| {
            let (mut writer, mut next) = (in_memory(seed), vec![1..=each; publishers as usize]);
            while next.iter().any(|rest| !rest.is_empty()) {
                let (origin, burst) = (random.below(publishers as u32), 1 << random.below(6));
                let ids =
                    next[origin as usize].by_ref().take(burst).map(|it| id(origin.into(), it));
                add(&mut writer, ids.map(|id| (id, topic(id))));
            }
            writer
        });
        let (mut got, mut bookmark) = (BTreeSet::new(), None);
        let all = BTreeSet::from_iter(read_all(logs[0].log(), "t.*"));
        let mut guard = Guard::default();
        while got.len() < all.len() {
            guard.step();
            let log = logs[random.below(2) as usize].log();
            let max = if publishers > 34 { 700 } else { 1 + random.below(100) as usize };
            let (items, next) = read(log, "t.*", bookmark.as_ref(), max);
            assert!(!items.is_empty(), "seed {seed}");
            for item in items {
                assert!(got.insert(item) || publishers > 34, "seed {seed}: {item:?} came again");
            }
            bookmark = Some(next);
        }
        assert_eq!(got, all);
    }
}

#[test]
fn shortcuts_stop_at_the_messages_that_a_restored_publisher_has_forgotten() {
    let restored = |sequence| RumorId { incarnation: 8, ..id(1, sequence) };
    for topics in [1, 300] {
        let [mut here, mut there] = [1, 2].map(in_memory);
        for (writer, known) in [(&mut here, 200), (&mut there, 100)] {
            let previous = Some(Previous { incarnation: 7, sequence: 100 });
            let source =
                Source { stream: (NodeId(1), 8), name: "a".into(), clock_ms: None, previous };
            writer.log().sources().learn(source, now().at);
            let ids = (1..=known).map(|it| id(1, it)).chain((1..=200).map(restored));
            add(writer, ids.map(|id| (id, format!("t.{}", id.sequence % topics))));
        }
        let (_, bookmark) = read(there.log(), "t.*", None, usize::MAX);
        let (forgotten, _) = read(here.log(), "t.*", Some(&bookmark), usize::MAX);
        assert_eq!(forgotten, Vec::from_iter((101..=200).map(|it| Some(id(1, it)))));
    }
}

#[test]
fn a_walk_in_several_steps_visits_each_topic_once() {
    for count in [0, 63, 64, 65, 128, 200] {
        let mut names = Vec::new();
        filled(1, count, count).log().walk_topics(|_, (name, _)| names.push(name.clone()));
        assert_eq!([names.len(), BTreeSet::from_iter(names).len()], [count as usize; 2]);
    }
}

#[test]
fn the_outline_shrinks_with_the_messages() {
    let mut writer = Writer::in_memory(keeping(1), 1, now());
    for round in 0..100 {
        add(&mut writer, (1..=100).map(|it| (id(1, 100 * round + it), format!("t.{it}"))));
        writer.tick(now());
    }
    let index = writer.log().lock();
    let blocks = index.outline.blocks_after(Default::default());
    assert!(blocks.map(|(_, block)| block.topics.len()).sum::<usize>() < 1_000);
    drop(index);
    let items = read_all(writer.log(), "t.*");
    assert!(items.len() == 101 && items[0].is_none(), "one notice stands for all topics");
}

#[test]
fn the_total_limit_looks_only_at_the_topics_that_it_shrinks() {
    let (count, size) = (5_000, Record::new("t.1000", 0, b"").as_bytes().len() as u64);
    let retentions = Retentions { total: Some((count - 10) * size), ..Retentions::default() };
    let mut writer = Writer::in_memory(retentions, 1, now());
    add(&mut writer, (1..=count).map(|it| (id(1, it), format!("t.{}", 9_999 - it))));
    let log = writer.log().clone();
    let cost = steps(&log, || assert_eq!(writer.tick(now()).beyond_total, Vec::from_iter(0..10)));
    assert!(
        cost < count + count / 5,
        "it searches the last second for the newest messages: {cost}"
    );
    add(&mut writer, (count + 1..=count + 10).map(|it| (id(1, it), format!("t.{}", 9_999 - it))));
    let cost = steps(&log, || assert_eq!(writer.tick(now()).beyond_total, Vec::from_iter(10..20)));
    assert_eq!(cost, 10, "the result of that search lasts");
}

#[test]
fn naming_the_topics_of_a_loss_ignores_those_that_have_lost_nothing() {
    for lossy in [1, 63, 64, 65, 200] {
        let mut writer = Writer::in_memory(keeping(1), 1, now());
        add(&mut writer, (0..2 * lossy).map(|it| (id(1, 1 + it), format!("lossy.{}", it / 2))));
        add(&mut writer, (1..=3_000).map(|it| (id(2, it), format!("intact.{it}"))));
        writer.tick(now());
        let log = writer.log();
        let lost = StreamDigest { origin: NodeId(1), incarnation: 7, upto: 1, beyond: Vec::new() };
        let cost = steps(log, || {
            let attribution = log.attribute([&lost].into_iter());
            assert!(attribution.explains(&lost));
            assert_eq!(attribution.topics.named.len() as u64, lossy);
        });
        assert_eq!(cost, lossy);
    }
}

fn change(writer: &mut Writer, sequence: u64, meaning: &Meaning) {
    let record = Record::new("t", TIME_MS, b"").with_fields(MEANINGS, &meaning.encode());
    writer.add(id(1, sequence), record, now().at);
}

#[test]
fn preparing_the_removal_of_a_topic_looks_at_its_keys_only_if_one_is_ahead() {
    let mut writer = in_memory(1);
    for it in 1..=1_000 {
        change(&mut writer, it, &Meaning::versioned(&it.to_string(), Version(it), None));
    }
    writer.commit().unwrap();
    let log = writer.log().clone();
    let cost = |tombstones: usize, last: u64| {
        steps(&log, || {
            assert_eq!(log.removals_ahead("t", now().wall()).len(), tombstones);
            let removal = Meaning::Clear { upto: vec![id(1, last)], version: Version(1_000) };
            assert_eq!(log.clearing("t", now().wall()), [removal]);
        })
    };
    assert_eq!(cost(0, 1_000), 0);
    change(&mut writer, 1_001, &Meaning::versioned("ahead", Version(2 * TIME_MS), None));
    writer.commit().unwrap();
    assert_eq!(cost(1, 1_001), 2 * 1_001);
}

#[test]
fn a_removal_takes_the_messages_of_its_keys_in_order_and_leaves_later_keys() {
    for later in [0, 30] {
        let mut writer = Writer::in_memory(keeping(0), 1, now());
        for it in 1..=300 {
            let lifetime_ms = [None, Some(0), Some(60_000)][it as usize % 3];
            let key = (it * 7 % 300).to_string();
            change(&mut writer, it, &Meaning::versioned(&key, Version(it), lifetime_ms));
        }
        writer.commit().unwrap();
        writer.tick(now());
        let (log, last) = (writer.log().clone(), 300 - later);
        let removal = Meaning::Clear { upto: vec![id(1, last)], version: Version(last) };
        change(&mut writer, 301, &removal);
        writer.commit().unwrap();
        let freed = std::iter::from_fn(|| log.collect_garbage()).flat_map(|step| step.places);
        assert_eq!(Vec::from_iter(freed), Vec::from_iter(0..last as usize));
        assert_eq!([log.key_count("t") as u64, log.pinned().count], [later / 3 * 2, later + 1]);
    }
}
