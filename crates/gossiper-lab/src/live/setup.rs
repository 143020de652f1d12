//! Sets a node up with `init` and `topology`.
//!
//! Two of the course's tasks have no topology, so a sound node may not know that request. A node
//! that stays silent can't be told from a slow one by the clock. So the cluster sends it a `read`: a
//! node that answers the later request has skipped the earlier request.

use std::time::Duration;

use gossiper_core::Instant;

use super::{Asker, Cluster};
use crate::recording::Event;

/// The time without an answer to `topology` after which the `read` follows.
const PROBE_AFTER: Duration = Duration::from_millis(300);
/// A node with several threads may answer `topology` this much later than the `read`.
const GRACE: Duration = Duration::from_millis(700);
/// A node that answers neither request is given up on after this time.
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// How far the set-up of a node has come.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum Stage {
    /// `init` is unanswered. The flag says whether `topology` follows.
    Init(bool),
    /// `topology` is unanswered.
    Topology { probe_at: Option<Instant>, end: Instant },
    /// The node has ended while `topology` was unanswered.
    EndedAtTopology,
    /// The node has accepted its topology, or there is none.
    #[default]
    Ready,
    /// The node runs without having accepted its topology.
    WithoutTopology,
}

impl Cluster {
    /// The first request of the node's set-up that is still awaited.
    pub fn set_up_request(&self, place: usize) -> Option<&'static str> {
        match self.slots[place].stage {
            Stage::Init(_) => Some("init"),
            Stage::Topology { .. } => Some("topology"),
            _ => None,
        }
    }

    /// Whether the node runs without having accepted its topology.
    pub fn ignores_topology(&self, place: usize) -> bool {
        self.slots[place].stage == Stage::WithoutTopology
    }

    /// Whether the node has ended by itself instead of answering `topology`.
    pub fn ended_at_topology(&self, place: usize) -> bool {
        self.slots[place].stage == Stage::EndedAtTopology
    }

    /// A node has answered a request of its set-up.
    pub(super) fn on_set_up(&mut self, node: usize, request: &str, is_error: bool) {
        let now = self.now();
        match (request, &mut self.slots[node].stage, &self.links) {
            ("init", stage, None) => *stage = Stage::Ready,
            ("init", Stage::Init(false), _) => self.settle(node, false),
            ("init", stage, Some(links)) => {
                let (probe_at, end) = (Some(now + PROBE_AFTER), now + SILENCE_MAX);
                *stage = Stage::Topology { probe_at, end };
                let names = &self.config.nodes;
                let entry = |(name, near): (&String, &Vec<usize>)| {
                    let near: Vec<&String> = near.iter().map(|&near| &names[near]).collect();
                    format!(r#""{name}":{}"#, serde_json::json!(near))
                };
                let entries: Vec<String> = names.iter().zip(links).map(entry).collect();
                let fields = format!(r#""topology":{{{}}}"#, entries.join(","));
                self.request(node, "topology", &fields, Asker::SetUp);
            }
            ("topology", ..) => self.settle(node, !is_error),
            (_, Stage::Topology { end, .. }, _) => *end = now + GRACE,
            _ => {}
        }
    }

    /// Goes on with the set-up of a node that doesn't answer `topology`.
    pub(super) fn tend_set_up(&mut self, node: usize, now: Instant) {
        let Stage::Topology { probe_at, end } = &mut self.slots[node].stage else { return };
        if probe_at.take_if(|at| now >= *at).is_some() {
            self.request(node, "read", "", Asker::SetUp);
        } else if now >= *end {
            self.settle(node, false);
        }
    }

    fn settle(&mut self, node: usize, accepted: bool) {
        self.slots[node].stage = if accepted { Stage::Ready } else { Stage::WithoutTopology };
        self.record(Event::Topology { node: self.config.nodes[node].clone(), accepted });
    }
}
