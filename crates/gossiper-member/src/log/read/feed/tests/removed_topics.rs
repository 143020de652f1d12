//! A watcher can ask for the tombstones of topics.

use super::*;

fn open(log: &Fixture, pattern: &str, known: Known, prefix: &str) -> Cursor {
    let selection = Selection::parse(&[pattern.into()]).unwrap();
    let watch =
        Watch { known, prefix: prefix.into(), wants_removed_topics: true, ..Watch::default() };
    Cursor::new(log.log().clone(), selection, Begin::Watch(watch))
}

#[test]
fn a_watcher_that_reconnects_gets_the_tombstone_of_its_topic_once() {
    for (pattern, restarts) in [("t", false), ("*", false), ("t", true), ("*", true)] {
        let mut log = Fixture::new(Retention::default());
        log.set("a", "1");
        let mut first = open(&log, pattern, Known::Nothing, "");
        assert_eq!(events(&log, &mut first), "a=1 Live");
        let since = known(&mut first);
        drop(first);
        log.remove_topic();
        log.wait(HOUR_MS);
        if restarts {
            log.restart();
        }
        let all = |known| events(&log, &mut open(&log, pattern, known, ""));
        assert_eq!(all(Known::Nothing), "Live");
        assert_eq!(all(Known::Something), "Restarted t<=1 Live");
        let mut again = open(&log, pattern, since, "");
        assert_eq!(events(&log, &mut again), "Restarted t<=1 Live");
        assert_eq!(all(known(&mut again)), "Restarted Live");
        let mut unasked = watch(&log, pattern, Known::Something, "");
        assert_eq!(events(&log, &mut unasked), "Restarted Live");
    }
}

#[test]
fn a_live_watcher_gets_the_tombstone_even_if_the_node_has_none_of_its_keys() {
    let mut log = Fixture::new(Retention::default());
    log.set("a", "1");
    let mut watchers = ["a", "b"].map(|prefix| open(&log, "t", Known::Nothing, prefix));
    assert_eq!(watchers.each_mut().map(|it| events(&log, it)), ["a=1 Live", "Live"]);
    log.remove_topic();
    assert_eq!(watchers.each_mut().map(|it| events(&log, it)), ["t<=1 a:Removed", "t<=1"]);
    assert!(watchers.iter().all(|it| !it.is_together()));
}
