//! A removal takes effect at once, and frees in steps.

use std::iter;

use crate::format::meaning::{Draft, Meaning};
use crate::log::index::changes::fixture::Fixture;
use crate::model::guard::finish;
use crate::model::numbers::Offset;
use crate::model::retention::Retention;

fn request(name: &str) -> Meaning {
    Meaning::request(name, b"")
}

/// Adds a message with an idempotency key, a key with two values, and a tombstone for each number.
fn fill(log: &mut Fixture, prefix: &str, count: usize) {
    for number in 0..count {
        let name = format!("{prefix}{number}");
        log.add("t", &request(&name), "");
        log.set(&name, "1");
        log.set(&name, "2");
        log.remove(&format!("{name}.gone"));
    }
}

/// The messages for subscribers, the values, the pinned messages, and the previous values.
fn counts(log: &Fixture) -> [usize; 4] {
    let index = log.log().lock();
    let topic = index.topics.get("t").unwrap();
    let previous = topic.changes().map_or(0, |it| it.history().all_previous().count());
    let values = topic.keys().map_or(0, |keys| keys.value_count());
    [topic.len(), values, topic.pinned().count as usize, previous]
}

fn stored(log: &Fixture) -> usize {
    log.log().ids_after(Offset::START, usize::MAX).len()
}

#[test]
fn a_removal_hides_everything_at_once_and_spares_the_writes_that_raced_with_it() {
    for (covered, racing) in [(30, 0), (30, 3), (10, 30)] {
        for restarts in [false, true] {
            let mut log = Fixture::new(Retention::default());
            fill(&mut log, "old", covered);
            let removal = log.clearing();
            fill(&mut log, "new", racing);
            log.add("t", &removal[0], "");

            let expected = [4 * racing, racing, 2 * racing + 1, racing];
            assert_eq!(counts(&log), expected);
            assert_eq!(log.log().retained().0, 4 * racing);
            let has = |name| log.log().first_attempt("t", &Draft::request(name, b"")).is_some();
            assert_eq!((has("old0"), has("new0")), (false, racing > 0));
            assert_eq!(stored(&log), 4 * (covered + racing) + 1, "nothing is freed yet");

            if restarts {
                log.restart();
            } else {
                let steps = Vec::from_iter(iter::from_fn(|| log.log().collect_garbage()));
                assert!(steps.iter().all(|step| step.places.len() <= 4));
                assert_eq!(steps.iter().map(|it| it.on_disk.len()).sum::<usize>(), 4 * covered);
            }
            assert_eq!((counts(&log), stored(&log)), (expected, 4 * racing + 1));
        }
    }
}

#[test]
fn a_removal_tests_only_the_last_messages_one_by_one() {
    // With the limit, retention has passed most changes, and only their keys keep them.
    for count in [usize::MAX, 100] {
        let mut log = Fixture::new(Retention { count, ..Retention::default() });
        fill(&mut log, "old", 200);
        log.wait(1_000);
        let removal = log.clearing();
        fill(&mut log, "new", 2);

        let before = log.log().steps();
        log.add("t", &removal[0], "");
        let cost = log.log().steps() - before;
        assert!((8..40).contains(&cost), "{cost} steps");

        finish(|| log.log().collect_garbage().is_some());
        assert_eq!((counts(&log), stored(&log)), ([8, 2, 5, 2], 9));
    }
}
