//! Runs the cases that the clients for Python and JavaScript run, too. Their file explains the steps.
//!
//! This view has no cache file, so a case ends where it would load one. An agent keeps its own records
//! instead, and the daemon's tests in `commands/sync/clusters.rs` take those to other clusters.

use std::collections::BTreeMap;
use std::fs;

use gossiperd_api::MessageId;
use gossiperd_api::event::RemovedTopic;
use serde_json::{Value, from_value, json};

use super::tests::{Bench, TIME_MS};
use super::trust::Claim;
use super::*;
use crate::remote::NodeState;

/// A consumer that stores what its view tells it, as an agent does.
#[derive(Default)]
pub(super) struct Consumer {
    pub(super) bench: Bench,
    pub(super) values: BTreeMap<String, String>,
}

fn option<'a>(words: &[&'a str], name: &str) -> Option<&'a str> {
    words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}

fn number(word: &str) -> u64 {
    word.parse().unwrap()
}

fn claim(words: &[&str]) -> Claim {
    let (_, members) = words.iter().find_map(|it| it.split_once('/')).unwrap_or(("3", "3"));
    let cluster = option(words, "of").map(|ids| Vec::from_iter(ids.split(',')));
    let state = match words[0] {
        "isolated" => NodeState::Isolated,
        "catching_up" => NodeState::CatchingUp,
        _ => NodeState::CaughtUp,
    };
    let cluster = cluster.into_iter().flatten().map(String::from).collect();
    let former_members = option(words, "former").map_or(0, number);
    Claim { state, members: number(members), former_members, cluster, ..Claim::default() }
}

impl Consumer {
    fn data(words: &[&str]) -> Value {
        let mut data = json!({ "topic": "t", "publisher": "a", "key": words[0] });
        let Some(&version) = words.get(1) else { return data };
        data["id"] = format!("{}-1-{version}", option(words, "by").unwrap_or("1")).into();
        data["payload"] = option(words, "value").unwrap_or(version).into();
        data["time_ms"] = (TIME_MS - option(words, "age").map_or(0, number) * 1000).into();
        data["expires_in_ms"] = option(words, "ttl").map(|ttl| number(ttl) * 1000).into();
        data["lifetime_ms"] = data["expires_in_ms"].clone();
        if let Some(left) = option(words, "left") {
            data["expires_in_ms"] = (number(left) * 1000).into();
        }
        data["version"] = option(words, "version").is_none().then(|| number(version)).into();
        data
    }

    fn input(kind: &str, words: &[&str]) -> Input {
        match kind {
            "connect" | "status" => Input::Status(claim(words)),
            "removed_topic" => {
                Input::RemovedTopic(RemovedTopic { topic: "t".into(), version: number(words[0]) })
            }
            "resumed" => {
                let part = |it: &&str| {
                    format!("1-1-{it}").parse::<MessageId>().unwrap().digest(number(it))
                };
                Input::Resumed(words.iter().map(part).fold(0, u64::wrapping_add))
            }
            "live" => Input::Live,
            "beat" => Input::Heartbeat,
            "lost" => Input::Reset,
            "restarted" => Input::Restarted,
            "damaged" => Input::Damaged { topic: "t".into(), key: words[0].into() },
            "set" => Input::Value(Entry::parse(from_value(Self::data(words)).unwrap()).unwrap()),
            "removed" | "expired" | "dropped" => {
                let mut data = Self::data(words);
                data["reason"] = kind.into();
                if kind == "dropped" {
                    data["id"].take();
                }
                Input::Removed(Removal::parse(from_value(data).unwrap()))
            }
            _ => panic!("there is no step {kind:?}"),
        }
    }

    fn store(&mut self, update: Update) {
        match update {
            Update::Set(entry) | Update::Renewed(entry) => {
                self.values.insert(entry.key.clone(), entry.value.escape_ascii().to_string());
            }
            Update::Removed(removal) => _ = self.values.remove(&removal.key),
            _ => {}
        }
    }

    pub(super) fn step(&mut self, title: &str, step: &str) {
        let words = Vec::from_iter(step.trim_end_matches(" +").split(' '));
        let (state, (&kind, words)) = (&self.bench.state, words.split_first().unwrap());
        match kind {
            "has" => {
                let values =
                    Vec::from_iter(self.values.iter().map(|(key, it)| format!("{key}={it}")));
                assert_eq!(values, words, "{title}: {step}");
            }
            "current" | "stale" => {
                assert_eq!(state.is_current(), kind == "current", "{title}: {step}")
            }
            "lost_keys" => {
                let keys = Vec::from_iter(state.lost_keys().iter().map(|(_, key)| &**key));
                assert_eq!(keys, words, "{title}: {step}");
            }
            "doubt" => assert!(self.bench.state.take_doubt(), "{title}"),
            "no_renewals" => {
                self.bench.state =
                    State::new(&Options { skips_renewals: true, ..Options::default() });
            }
            "wait" => self.bench.wait(number(words[0])),
            _ => {
                let input = Self::input(kind, words);
                let is_together = step.ends_with(" +");
                self.bench.handle(if is_together { Input::Together(input.into()) } else { input });
            }
        }
        while let Some(update) = self.bench.state.take_update() {
            self.store(update);
        }
    }
}

#[test]
fn the_shared_cases_hold() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/replica-cases.txt");
    let text = fs::read_to_string(path).unwrap();
    let cases = Vec::from_iter(text.trim().split("\n\n").skip(1));
    assert!(cases.len() > 40, "the file has another form");
    for case in cases {
        let (title, steps) = case.split_once('\n').unwrap();
        let mut consumer = Consumer::default();
        let steps = steps.lines().flat_map(|line| line.split("; "));
        steps.take_while(|it| !it.starts_with("reload")).for_each(|it| consumer.step(title, it));
    }
}

#[test]
fn a_kept_key_costs_a_scan_only_when_its_topic_is_removed() {
    let mut consumer = Consumer::default();
    // Each scan that keeps a key raises the doubt.
    let mut scans = |steps: &str| {
        let has_scanned = |step: &&str| {
            consumer.step("scans", step);
            consumer.bench.state.take_doubt()
        };
        steps.split("; ").filter(has_scanned).count()
    };
    let visit = "connect caught_up of=prod; set a 1; set b 2; set c 3; live";
    assert_eq!(scans(&format!("{visit}; set new 5; lost; {visit}")), 1);
    for version in 6..60 {
        assert_eq!(scans(&format!("set c {version}; status caught_up of=prod; wait 2")), 0);
    }
    assert_eq!(scans("removed_topic 3; removed_topic 4; wait 2; wait 2; lost_keys new"), 1);
}
