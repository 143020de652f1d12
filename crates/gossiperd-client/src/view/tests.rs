//! The updates that a consumer gets. `cases.rs` checks the values that they add up to.

use gossiperd_api::event::RemovedTopic;
use serde_json::{from_value, json};

use super::trust::Claim;
use super::*;
use crate::remote::NodeState;

/// The time of day, which stands still.
pub(super) const TIME_MS: u64 = 1_800_000_000_000;

/// A view's state, with a clock that only moves when told to.
pub(super) struct Bench {
    pub(super) state: State,
    now: Instant,
    time_ms: u64,
}

impl Default for Bench {
    fn default() -> Self {
        Self { state: State::default(), now: Instant::now(), time_ms: TIME_MS }
    }
}

impl Bench {
    /// A view that is current, with `k=on` at version 5.
    fn new() -> Self {
        let mut bench = Self::default();
        let first = bench.feed([status(true), value("on", 5), Input::Live]);
        assert_eq!(first, ["k=on", "live", "current"]);
        bench
    }

    pub(super) fn handle(&mut self, input: Input) {
        self.state.handle(input, self.now, self.time_ms);
    }

    /// The state only gets the ticks that it asks for.
    pub(super) fn wait(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        while let Some(at) = self.state.next_wakeup().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.handle(Input::Tick);
            assert!(self.state.next_wakeup().is_none_or(|next| next > self.now), "it would spin");
        }
        self.now = end;
    }

    fn feed(&mut self, inputs: impl IntoIterator<Item = Input>) -> Vec<String> {
        inputs.into_iter().for_each(|input| self.handle(input));
        let describe = |update| match update {
            Update::Set(entry) => format!("{}={}", entry.key, entry.value.escape_ascii()),
            Update::Renewed(entry) => format!("{} renewed", entry.key),
            Update::Removed(removal) if removal.is_inferred => format!("{} lacking", removal.key),
            Update::Removed(removal) => format!("{} removed", removal.key),
            Update::Damaged { key, .. } => format!("{key} damaged"),
            Update::Restarted => "restarted".into(),
            Update::Live => "live".into(),
            Update::Currency { is_current } => if is_current { "current" } else { "stale" }.into(),
            Update::Lost => "lost".into(),
            Update::Cluster => unreachable!(),
        };
        let updates = std::iter::from_fn(|| self.state.take_update());
        updates.filter(|it| !matches!(it, Update::Cluster)).map(describe).collect()
    }

    /// Moves to a node that sends these inputs before `live`, and returns the updates about keys.
    fn move_to(&mut self, is_caught_up: bool, inputs: Vec<Input>) -> Vec<String> {
        let start = [Input::Reset, status(is_caught_up), Input::Restarted];
        let mut updates = self.feed(start.into_iter().chain(inputs).chain([Input::Live]));
        updates.retain(|update| update.starts_with('k'));
        updates
    }
}

fn status(is_caught_up: bool) -> Input {
    let state = if is_caught_up { NodeState::CaughtUp } else { NodeState::Isolated };
    Input::Status(Claim { state, members: 3, ..Claim::default() })
}

fn value_with(payload: &str, number: u64, more: serde_json::Value) -> Input {
    let mut json =
        json!({ "topic": "t", "key": "k", "payload": payload, "time_ms": TIME_MS + number });
    json["publisher"] = "a".into();
    json["id"] = format!("a-b-{number}").into();
    json.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    Input::Value(Entry::parse(from_value(json).unwrap()).unwrap())
}

fn value(payload: &str, version: u64) -> Input {
    value_with(payload, version, json!({ "version": version }))
}

fn removed(reason: &str, version: u64) -> Input {
    let id = format!("a-b-{version}");
    let json = json!({ "topic": "t", "key": "k", "reason": reason, "version": version, "id": id });
    Input::Removed(Removal::parse(from_value(json).unwrap()))
}

fn removed_topic(version: u64) -> Input {
    Input::RemovedTopic(RemovedTopic { topic: "t".into(), version })
}

const NOTHING: [&str; 0] = [];

#[test]
fn a_key_never_goes_back_at_a_node_that_lags() {
    let mut bench = Bench::new();
    assert_eq!(bench.move_to(false, vec![value("off", 3)]), NOTHING);
    assert_eq!(bench.feed([removed("removed", 4), value("on", 5)]), NOTHING);
    assert_eq!(bench.move_to(true, vec![value("off", 3)]), NOTHING);
    bench.wait(3);
    assert_eq!(bench.feed([]), ["lost", "stale"]);
    assert_eq!(bench.feed([value("on", 5)]), ["lost", "current"]);
    assert_eq!(bench.feed([value("on", 6), value("off", 7)]), ["k renewed", "k=off"]);
}

#[test]
fn a_key_that_a_node_lacks_stays_until_a_tombstone_covers_it() {
    let mut bench = Bench::new();
    assert_eq!(bench.move_to(false, vec![]), NOTHING);
    assert_eq!(bench.feed([value("on", 5), status(true)]), ["current"]);
    assert_eq!(bench.move_to(true, vec![removed("removed", 4), removed_topic(4)]), NOTHING);
    bench.wait(3);
    assert_eq!(bench.feed([removed_topic(5)]), ["lost", "stale"]);
    bench.wait(1);
    // An agent deletes its file only for a removal that isn't inferred.
    assert_eq!(bench.feed([]), ["k removed", "lost", "current"]);
}

#[test]
fn a_view_that_was_away_for_over_a_day_drops_what_a_caught_up_node_lacks() {
    for (hours, updates) in [(24, &[][..]), (25, &["k lacking"])] {
        let mut bench = Bench::new();
        bench.handle(Input::Reset);
        bench.time_ms += hours * 3_600_000;
        assert_eq!(bench.move_to(true, vec![]), updates);
    }
}

#[test]
fn the_expiry_of_an_earlier_renewal_is_no_inferred_removal() {
    let mut bench = Bench::new();
    let held =
        |version| value_with("on", version, json!({ "version": version, "lifetime_ms": 9_000 }));
    bench.feed([held(7)]);
    assert_eq!(bench.move_to(true, vec![held(6)]), NOTHING);
    assert_eq!(bench.feed([removed("expired", 6)]), ["k removed"]);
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
    assert_eq!(bench.feed([held(6), status(false)]), ["k renewed", "stale"]);
    bench.wait(9);
    assert_eq!(bench.feed([removed("expired", 6)]), NOTHING);
    assert_eq!(bench.move_to(true, vec![held(7)]), ["k renewed"]);
    bench.wait(9);
    assert_eq!(bench.feed([Input::Reset]), ["stale"]);
    bench.wait(2);
    assert_eq!(bench.feed([]), ["k removed"]);
    assert_eq!(bench.move_to(false, vec![held(7)]), NOTHING);
}

#[test]
fn changes_without_versions_are_ordered_by_time_until_the_node_has_caught_up() {
    let mut bench = Bench::new();
    let old = |payload, time| value_with(payload, time, json!({ "id": format!("{time}-b-1") }));
    let gone =
        || Input::Removed(Removal::parse(from_value(json!({ "topic": "t", "key": "k" })).unwrap()));
    assert_eq!(bench.move_to(false, vec![old("off", 3), gone()]), NOTHING);
    assert_eq!(bench.move_to(false, vec![old("later", 6)]), ["k=later"]);
    assert_eq!(bench.move_to(true, vec![old("slow clock", 4)]), ["k=slow clock"]);
    assert_eq!(bench.move_to(true, vec![gone()]), ["k removed"]);
}

#[test]
fn live_comes_once_after_each_restart() {
    let mut bench = Bench::new();
    let again = [Input::Reset, status(true), value("on", 5), Input::Live];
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
    assert_eq!(bench.feed([pointer(6), status(true)]), NOTHING);
    assert_eq!(bench.feed([value("new", 7)]), ["pointer=k", "k=new"]);
    let cut_short = [pointer(8), Input::Reset, value("newer", 9)];
    assert_eq!(bench.feed(cut_short), ["stale", "k=newer"]);
}
