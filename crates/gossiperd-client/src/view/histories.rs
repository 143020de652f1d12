//! Compares a view that resumes with one that always loads everything, and with a new one, in generated histories.
//!
//! The tests of the clients for Python and JavaScript do the same. Those of the member's feed check the node's side.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;

use super::cases::Consumer;

/// A view stays at each node for this many seconds.
const VISIT: u64 = 8;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Change {
    Set(char),
    /// With a TTL of so many seconds.
    Hold(char, u64),
    Remove(char),
    RemoveTopic,
}

/// A failover, and what has happened before it.
#[derive(Clone, Debug)]
struct Visit {
    /// The cluster is restored from a backup, and loses so many changes.
    restored: usize,
    changes: Vec<Change>,
    /// A partition has kept some of the newest changes from the node: one for each bit.
    missed: u8,
    state: &'static str,
}

fn visits() -> impl Strategy<Value = Vec<Visit>> {
    let key = || proptest::char::range('a', 'd');
    let change = prop_oneof![
        6 => key().prop_map(Change::Set),
        4 => (key(), 1..4_u64).prop_map(|(key, visits)| Change::Hold(key, visits * VISIT - 1)),
        4 => key().prop_map(Change::Remove),
        1 => Just(Change::RemoveTopic),
    ];
    let (restored, missed) =
        (prop_oneof![5 => Just(0), 1 => 1..6_usize], prop_oneof![2 => Just(0), 1 => any::<u8>()]);
    let state = prop::sample::select(&["caught_up", "caught_up", "isolated", "catching_up"][..]);
    let visit = (restored, vec(change, 0..5), missed, state);
    vec(
        visit.prop_map(|(restored, changes, missed, state)| Visit {
            restored,
            changes,
            missed,
            state,
        }),
        2..8,
    )
}

/// The change that decides a key at a node.
#[derive(Clone, Copy)]
struct Key {
    version: u64,
    /// When its value ends. That is 0 for a removal.
    ends: Option<u64>,
}

impl Key {
    fn has_value(self, now: u64) -> bool {
        self.ends.is_none_or(|ends| ends > now)
    }

    fn step(self, name: char, now: u64) -> String {
        match self.ends {
            None => format!("set {name} {}", self.version),
            Some(0) => format!("removed {name} {}", self.version),
            Some(ends) if ends > now => format!("set {name} {} ttl={}", self.version, ends - now),
            Some(_) => format!("expired {name} {}", self.version),
        }
    }
}

/// A node, as a view finds it.
struct Node {
    state: &'static str,
    keys: BTreeMap<char, Key>,
    /// The versions of all its changes.
    known: BTreeSet<u64>,
    /// The version of the topic's tombstone.
    removed: Option<u64>,
    now: u64,
}

impl Node {
    /// Takes each change with its version and its time.
    fn apply(&mut self, (version, time, change): (u64, u64, Change)) {
        self.known.insert(version);
        let (name, ends) = match change {
            Change::Set(name) => (name, None),
            Change::Hold(name, ttl) => (name, Some(time + ttl)),
            Change::Remove(name) => (name, Some(0)),
            Change::RemoveTopic => {
                self.removed = Some(version);
                return self.keys.clear();
            }
        };
        self.keys.insert(name, Key { version, ends });
    }

    /// Whether it has a tombstone that the removal of the topic has hidden from the views at the `last` node. Their
    /// position covers that tombstone, so only a view that loads everything gets it, and may then know more.
    fn reveals_a_tombstone(&self, last: &Self) -> bool {
        self.keys.iter().any(|(name, key)| {
            let was_hidden = last.known.contains(&key.version) && !last.keys.contains_key(name);
            !key.has_value(self.now) && was_hidden
        })
    }

    /// Sends the keys. A view that resumes doesn't get the versions that it has `seen`.
    fn connect(&self, view: &mut Consumer, seen: Option<&BTreeSet<u64>>) {
        let mut steps =
            vec!["lost".into(), format!("connect {} of=c", self.state), "restarted".into()];
        let removed = self.removed.filter(|_| seen.is_none());
        steps.extend(removed.map(|version| format!("removed_topic {version}")));
        let mut resumed = "resumed".to_owned();
        for (&name, key) in &self.keys {
            if !seen.is_some_and(|seen| seen.contains(&key.version)) {
                steps.push(key.step(name, self.now));
            } else if key.has_value(self.now) {
                resumed = format!("{resumed} {}", key.version);
            }
        }
        steps.extend(seen.map(|_| resumed).into_iter().chain(["live".into()]));
        steps.iter().for_each(|step| view.step("histories", step));
        if view.bench.state.take_doubt() && seen.is_some() {
            self.connect(view, None);
        }
    }

    /// Returns the view's values, whether it is current, and its lost keys.
    fn stay(&self, view: &mut Consumer) -> (BTreeSet<(String, String)>, bool, BTreeSet<String>) {
        view.step("histories", &format!("wait {}", VISIT / 2));
        let end = self.now + VISIT;
        for (&name, key) in &self.keys {
            if key.has_value(self.now) && !key.has_value(end) {
                view.step("histories", &key.step(name, end));
            }
        }
        view.step("histories", &format!("wait {}", VISIT / 2));
        let state = &mut view.bench.state;
        state.take_doubt();
        let lost = state.lost_keys().iter().map(|(_, key)| key.clone()).collect();
        (view.values.clone().into_iter().collect(), state.is_current(), lost)
    }
}

proptest! {
    #[test]
    fn a_resumed_view_equals_a_freshly_loaded_one(visits in visits()) {
        let (mut resuming, mut loading) = (Consumer::default(), Consumer::default());
        let (mut log, mut versions, mut last) = (Vec::new(), 1.., None::<Node>);
        let mut know_the_same = true;
        for (now, visit) in (0..).map(|it| it * VISIT).zip(visits) {
            log.truncate(log.len().saturating_sub(visit.restored));
            log.extend(visit.changes.iter().map(|&it| (versions.next().unwrap(), now, it)));
            let is_missed = |at: usize| log.len() - at <= 8 && (visit.missed >> (log.len() - at - 1)) & 1 == 1;
            let mut node = Node { state: visit.state, keys: BTreeMap::new(), known: BTreeSet::new(), removed: None, now };
            (0..log.len()).filter(|&at| !is_missed(at)).for_each(|at| node.apply(log[at]));
            know_the_same &= !last.as_ref().is_some_and(|last| node.reveals_a_tombstone(last));

            let mut fresh = Consumer::default();
            node.connect(&mut resuming, last.as_ref().map(|it| &it.known));
            node.connect(&mut loading, None);
            node.connect(&mut fresh, None);
            let [resumed, loaded, fresh] = [&mut resuming, &mut loading, &mut fresh].map(|it| node.stay(it));
            if know_the_same {
                // Only a caught-up node decides which keys are lost. Until then, a repeated tombstone can clear one early.
                prop_assert_eq!((&resumed.0, resumed.1), (&loaded.0, loaded.1));
            }
            if visit.state == "caught_up" {
                for (values, is_current, lost) in [resumed, loaded] {
                    let differing = BTreeSet::from_iter(values.symmetric_difference(&fresh.0).map(|it| it.0.clone()));
                    prop_assert_eq!((is_current, lost), (differing.is_empty(), differing));
                }
            }
            last = Some(node);
        }
    }
}
