//! The order of the first values of a prefix, and how often it makes the log jump on the disk.

use std::collections::BTreeSet;

use super::*;
use crate::log::Found;
use crate::model::guard::Guard;
use crate::model::seeds::for_seeds;

fn in_any_order(log: &Fixture, pattern: &str, known: Known, prefix: &str) -> Cursor {
    let watch = Watch { known, prefix: prefix.into(), takes_any_order: true, ..Watch::default() };
    let selection = Selection::parse(&[pattern.into()]).unwrap();
    Cursor::new(log.log().clone(), selection, Begin::Watch(watch))
}

/// The keys of the first values, and how many of those values don't lie just behind the previous one on the disk.
fn keys_and_jumps(log: &Fixture, mut cursor: Cursor) -> (Vec<String>, usize) {
    let (mut keys, mut locations) = (Vec::new(), Vec::new());
    let mut guard = Guard::default();
    loop {
        guard.step();
        match cursor.step() {
            Step::Yield(Yield::Message(_, stored)) => keys.push(key_and_payload(&stored).0),
            Step::Yield(Yield::Live) => break,
            Step::Load(found) => {
                locations.extend(found.iter().map(|(_, found)| match found {
                    Found::Disk { location, .. } => *location,
                    Found::Memory(_) => panic!("a start leaves the values on the disk"),
                }));
                cursor.loaded(log.log().load_all(found).unwrap());
            }
            other => panic!("{other:?}"),
        }
    }
    (keys, locations.windows(2).filter(|pair| !pair[0].is_just_before(pair[1])).count())
}

#[test]
fn a_prefix_with_most_keys_is_read_in_one_pass_unless_the_watcher_needs_it_sorted() {
    let mut log = Fixture::new(Retention::default());
    let key_of = |number| format!("{}/{:03}", ["few", "most"][usize::from(number % 4 > 0)], number);
    let written = Vec::from_iter((0..200).map(|number| key_of(number * 77 % 200)));
    written.iter().for_each(|key| _ = log.set(key, "1"));
    log.restart();
    let within =
        |prefix| Vec::from_iter(written.iter().filter(|it| it.starts_with(prefix)).cloned());
    let sorted = |prefix| Vec::from_iter(BTreeSet::from_iter(within(prefix)));

    let (keys, jumps) = keys_and_jumps(&log, in_any_order(&log, "t", Known::Nothing, "most/"));
    assert_eq!((keys, jumps), (within("most/"), 0));

    let (keys, jumps) = keys_and_jumps(&log, watch(&log, "t", Known::Nothing, "most/"));
    assert_eq!(keys, sorted("most/"));
    assert!(jumps > 100, "{jumps} jumps");

    let (keys, _) = keys_and_jumps(&log, in_any_order(&log, "t", Known::Nothing, "few/"));
    assert_eq!(keys, sorted("few/"), "a small prefix doesn't step over the other keys");
}

/// The prefix has most keys of one topic, and few of the other one. Keys change between any two events.
#[test]
fn a_watcher_that_takes_any_order_gets_each_value_once_and_ends_with_the_nodes_values() {
    for_seeds(0..20, |seed| {
        let (mut log, mut random) = (Fixture::new(Retention::default()), Random(seed));
        let (mut model, mut seen, mut cursor) = (BTreeMap::new(), BTreeMap::new(), None);
        for version in 1..=100 {
            let topic = random.below(2) as usize;
            let has_prefix = random.below(4) < [3, 1][topic];
            let key =
                format!("{}/{topic}.{}", ["a", "p"][usize::from(has_prefix)], random.below(9));
            let is_removal = random.below(6) == 0;
            let meaning = value(&key, version, is_removal.then_some(0));
            log.add(["t.a", "t.b"][topic], &meaning, &version.to_string());
            if has_prefix {
                model.insert(key, (!is_removal).then_some(version));
            }
            if version < 70 {
                continue;
            }
            let cursor =
                cursor.get_or_insert_with(|| in_any_order(&log, "t.*", Known::Nothing, "p/"));
            let count = if version == 100 { usize::MAX } else { random.below(2) as usize };
            for event in iter::from_fn(|| next(&log, cursor)).take(count) {
                match event {
                    Yield::Message(_, stored) => {
                        let (key, payload) = key_and_payload(&stored);
                        let version: u64 = payload.parse().unwrap();
                        assert!(seen.insert(key, version) < Some(version), "seed {seed}");
                    }
                    Yield::Ended { key, .. } => _ = seen.remove(&*key),
                    _ => {}
                }
            }
        }
        let values = model.into_iter().filter_map(|(key, version)| Some((key, version?)));
        assert_eq!(seen, BTreeMap::from_iter(values), "seed {seed}");
    });
}
