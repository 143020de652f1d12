use serde_json::json;

use super::state::{Input, State};
use super::*;

/// A view's state, with a clock that only moves when told to.
struct Bench {
    state: State,
    now: Instant,
}

impl Bench {
    /// A view that is current, with `k=on` at version 5.
    fn new() -> Self {
        let mut bench = Self { state: State::new(false), now: Instant::now() };
        let first = bench.feed([Input::CaughtUp(true), value("on", 5), Input::Live]);
        assert_eq!(first, ["k=on", "live", "current"]);
        bench
    }

    fn feed(&mut self, inputs: impl IntoIterator<Item = Input>) -> Vec<String> {
        inputs.into_iter().for_each(|input| self.state.handle(input, self.now));
        self.state.expire(self.now);
        let describe = |update| match update {
            Update::Set(entry) => format!("{}={}", entry.key, entry.value.escape_ascii()),
            Update::Renewed(entry) => format!("{} renewed", entry.key),
            Update::Removed(removal) if removal.is_inferred => format!("{} lacking", removal.key),
            Update::Removed(removal) => format!("{} removed", removal.key),
            Update::Damaged { key, .. } => format!("{key} damaged"),
            Update::Restarted => "restarted".into(),
            Update::Live => "live".into(),
            Update::Currency { is_current } => if is_current { "current" } else { "stale" }.into(),
        };
        std::iter::from_fn(|| self.state.take_update()).map(describe).collect()
    }

    /// Moves to a node that sends these inputs before `live`, and returns the updates about keys.
    fn move_to(&mut self, is_caught_up: bool, inputs: Vec<Input>) -> Vec<String> {
        let start = [Input::Reset, Input::CaughtUp(is_caught_up), Input::Restarted];
        let mut updates = self.feed(start.into_iter().chain(inputs).chain([Input::Live]));
        updates.retain(|update| update.starts_with('k'));
        updates
    }
}

fn value_with(payload: &str, number: u64, more: serde_json::Value) -> Input {
    let mut json = json!({ "topic": "t", "key": "k", "payload": payload, "time_ms": number });
    json["id"] = format!("a-b-{number}").into();
    json.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    Input::Value(Entry::parse(json).unwrap())
}

fn value(payload: &str, version: u64) -> Input {
    value_with(payload, version, json!({ "version": version }))
}

fn removed(reason: &str, version: u64) -> Input {
    let id = format!("a-b-{version}");
    let json = json!({ "topic": "t", "key": "k", "reason": reason, "version": version, "id": id });
    Input::Removed(Removal::parse(json))
}

const NOTHING: [&str; 0] = [];

#[test]
fn a_key_never_goes_back_at_a_node_that_lags() {
    let mut bench = Bench::new();
    for is_caught_up in [false, true] {
        assert_eq!(bench.move_to(is_caught_up, vec![value("off", 3)]), NOTHING);
        assert_eq!(bench.feed([removed("removed", 4), value("on", 5)]), NOTHING);
    }
    assert_eq!(bench.feed([value("on", 6), value("off", 7)]), ["k renewed", "k=off"]);
}

#[test]
fn a_key_only_vanishes_from_a_node_that_has_caught_up() {
    let mut bench = Bench::new();
    assert_eq!(bench.move_to(false, vec![]), NOTHING);
    assert_eq!(bench.feed([value("on", 5), Input::CaughtUp(true)]), ["current"]);
    assert_eq!(bench.move_to(false, vec![]), NOTHING);
    assert_eq!(bench.feed([Input::CaughtUp(true)]), ["k lacking", "current"]);
    // Its only holder was offline, and is back.
    assert_eq!(bench.feed([value("on", 5)]), ["k=on"]);
}

#[test]
fn a_node_that_lags_does_not_bring_a_removed_key_back() {
    let mut bench = Bench::new();
    assert_eq!(bench.move_to(false, vec![removed("removed", 8)]), ["k removed"]);
    assert_eq!(bench.move_to(true, vec![value("on", 5), value("other", 7)]), NOTHING);
    assert_eq!(bench.feed([value("new", 9)]), ["k=new"]);
}

#[test]
fn a_damaged_value_stays() {
    let damaged = Input::Damaged { topic: "t".into(), key: "k".into() };
    assert_eq!(Bench::new().move_to(true, vec![damaged]), ["k damaged"]);
}

#[test]
fn a_ttl_ends_without_a_node_but_not_because_an_isolated_one_says_so() {
    let mut bench = Bench::new();
    let held =
        |version| value_with("on", version, json!({ "version": version, "expires_in_ms": 9_000 }));
    assert_eq!(bench.feed([held(6), Input::CaughtUp(false)]), ["k renewed", "stale"]);
    bench.now += Duration::from_secs(9);
    assert_eq!(bench.feed([removed("expired", 6)]), NOTHING);
    assert_eq!(bench.move_to(true, vec![held(7)]), ["k renewed"]);
    bench.now += Duration::from_secs(9);
    assert_eq!(bench.feed([Input::Reset]), ["stale"]);
    bench.now += EXPIRY_GRACE;
    assert_eq!(bench.feed([]), ["k removed"]);
    assert_eq!(bench.move_to(true, vec![held(7)]), NOTHING);
}

#[test]
fn old_nodes_without_versions_are_ordered_by_time_until_they_have_caught_up() {
    let mut bench = Bench::new();
    let old = |payload, time| value_with(payload, time, json!({}));
    let gone = || Input::Removed(Removal::parse(json!({ "topic": "t", "key": "k" })));
    assert_eq!(bench.move_to(false, vec![old("off", 3), gone()]), NOTHING);
    assert_eq!(bench.move_to(false, vec![old("later", 6)]), ["k=later"]);
    assert_eq!(bench.move_to(true, vec![old("slow clock", 4)]), ["k=slow clock"]);
    assert_eq!(bench.move_to(true, vec![gone()]), ["k removed"]);
}

#[test]
fn live_comes_once_after_each_restart() {
    let mut bench = Bench::new();
    let again = [Input::Reset, Input::CaughtUp(true), value("on", 5), Input::Live];
    assert_eq!(bench.feed(again), ["stale", "current"]);
    let again = [Input::Restarted, value("on", 5), Input::Live];
    assert_eq!(bench.feed(again), ["restarted", "stale", "live", "current"]);
}

#[test]
fn a_run_takes_effect_with_its_last_change_or_not_at_all() {
    let mut bench = Bench::new();
    let pointer = |version: u64| {
        let change = value_with("k", version, json!({ "key": "pointer", "version": version }));
        Input::Together(Box::new(change))
    };
    assert_eq!(bench.feed([pointer(6), Input::CaughtUp(true)]), NOTHING);
    assert_eq!(bench.feed([value("new", 7)]), ["pointer=k", "k=new"]);
    let cut_short = [pointer(8), Input::Reset, value("newer", 9)];
    assert_eq!(bench.feed(cut_short), ["stale", "k=newer"]);
}
