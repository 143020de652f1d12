//! Works out from a run's files when each node had each value, and when the files can't tell.
//!
//! A node has a value while its answers to `read` list that value. `history.jsonl` has the answers to clients, and
//! `values.jsonl` has the arrivals and the losses that the probes have found between those answers. A message changes
//! nothing by itself, because its receiver may ignore it. From the message on, the state is *unknown*, and the node's
//! next answer decides:
//!
//! | the next answer | the time since the message |
//! | --- | --- |
//! | lists the value | The node had it, if the message names the value. |
//! | lacks it | The node lacked it, if probes would have recorded a loss. |
//! | never comes, because the node is killed | It stays unknown. |
//!
//! A run without probes, or one whose `values.jsonl` has no `losses`, leaves more time unknown. Times are in microseconds.

use std::collections::{BTreeMap, HashMap};
use std::iter::Peekable;
use std::vec;

use crate::recording::{Entry, Event};

/// Something that the run has seen of a node. Values are given by their index in the followed values.
#[derive(Debug)]
pub(super) enum Fact {
    /// The probes have dated the arrival of a value at this time.
    Gained(usize),
    /// An answer no longer lists the value.
    Lost(usize),
    /// The first answer after a client has given the value to the node lacks that value.
    Withheld(usize),
    /// A client has got an answer to a `read`, which differs like this from that client's previous answer.
    Read {
        client: u32,
        asked: u64,
        added: Vec<usize>,
        removed: Vec<usize>,
    },
    Paused,
    /// The node reads its input again.
    Resumed,
    Killed,
    /// The final reads are over, and show that the node lacks these values.
    Lacks(Vec<usize>),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum State {
    Lacks,
    Unknown,
    Has,
}

/// The states of one value at one node.
#[derive(Clone, Debug)]
struct Track {
    /// Each state with its beginning. The last one is the present state, which a later fact may still correct.
    states: Vec<(u64, State)>,
    /// While the state is unknown: the delivery of the first message that names the value.
    named_at: Option<u64>,
    /// While the node has the value: the first answer to a client that lists it.
    listed_at: Option<u64>,
    /// Whether the node has lost the value since its last start.
    has_lost: bool,
}

impl Track {
    fn present(&self) -> (u64, State) {
        self.states.last().copied().unwrap_or((0, State::Lacks))
    }

    /// Replaces all states from a time on.
    fn set(&mut self, from: u64, state: State) {
        self.states.truncate(self.states.partition_point(|(at, _)| *at < from));
        if self.present().1 != state {
            self.states.push((from, state));
        }
        (self.named_at, self.listed_at) = (None, None);
    }

    /// The node, whose state is unknown, turns out to lack the value at this time.
    fn deny(&mut self, at: u64, is_watched: bool) {
        self.set(if is_watched { self.present().0 } else { at }, State::Lacks);
    }

    fn on_gained(&mut self, at: u64) {
        match (self.present().1, self.named_at) {
            (State::Has, _) => {}
            // The probes date only the first arrival by its message.
            (State::Unknown, Some(named_at)) if self.has_lost => self.set(named_at, State::Has),
            (state, _) => {
                if state == State::Unknown {
                    self.deny(at, true);
                }
                self.set(at, State::Has);
            }
        }
    }

    /// `previous` is the time of the node's previous answer to a client, or of its start.
    fn on_listed(&mut self, at: u64, previous: u64) {
        match self.present() {
            (_, State::Has) => {}
            (_, State::Unknown) => self.set(self.named_at.unwrap_or(at), State::Has),
            // It came from a file, or in an encoding of the node's own.
            (since, State::Lacks) => {
                self.set(since.max(previous) + 1, State::Unknown);
                self.set(at, State::Has);
            }
        }
        self.listed_at.get_or_insert(at);
    }

    fn on_unlisted(&mut self, (asked, at): (u64, u64), previous: u64, is_watched: bool) {
        match (self.present(), self.listed_at) {
            // A node with threads may answer with a list that it has taken when the request arrived.
            ((since, _), listed_at) if asked <= listed_at.unwrap_or(since) => {}
            ((_, State::Lacks), _) => {}
            ((_, State::Unknown), _) => self.deny(at, is_watched),
            ((_, State::Has), Some(_)) => {
                self.set(previous + 1, State::Unknown);
                self.set(at, State::Lacks);
                self.has_lost = true;
            }
            // An arrival is dated by its message, but a node may list the value only later.
            ((_, State::Has), None) => self.on_withheld(at),
        }
    }

    /// The node has been given the value, and hasn't listed it yet. It may have dropped the value, or may list it later.
    fn on_withheld(&mut self, at: u64) {
        self.set(self.present().0, State::Unknown);
        self.set(at, State::Lacks);
        self.set(at + 1, State::Unknown);
        self.has_lost = true;
    }
}

#[derive(Debug)]
struct Node {
    tracks: Vec<Track>,
    /// When the node last answered a client's `read`, or was killed.
    previous: u64,
    paused_since: Option<u64>,
}

/// The states of the followed values at all nodes.
#[derive(Debug)]
pub(super) struct Holdings {
    nodes: Vec<Node>,
    /// When each value was broadcast.
    broadcasts: Vec<u64>,
    /// The facts that are still to come, each with its time and its node.
    facts: Peekable<vec::IntoIter<(u64, usize, Fact)>>,
    /// How often each value occurs in each client's latest answer.
    copies: HashMap<u32, Vec<u32>>,
    /// Whether probes have followed each message, and the run has recorded each loss.
    is_watched: bool,
}

impl Holdings {
    /// Facts of the same time apply in the given order.
    pub(super) fn new(
        nodes: usize,
        broadcasts: Vec<u64>,
        mut facts: Vec<(u64, usize, Fact)>,
        is_watched: bool,
    ) -> Self {
        facts.sort_by_key(|(at, ..)| *at);
        let track = Track { states: Vec::new(), named_at: None, listed_at: None, has_lost: false };
        let node = |_| Node {
            tracks: vec![track.clone(); broadcasts.len()],
            previous: 0,
            paused_since: None,
        };
        let (nodes, facts) = ((0..nodes).map(node).collect(), facts.into_iter().peekable());
        Self { nodes, broadcasts, facts, copies: HashMap::new(), is_watched }
    }

    /// A message has been delivered. `values` is `None` if the file doesn't say which values the message has.
    /// Calls must come in the order of time.
    pub(super) fn on_delivered(&mut self, at: u64, node: usize, values: Option<Vec<usize>>) {
        self.apply_facts_before(at);
        let named_at = values.is_some().then_some(at);
        let possible =
            || (0..self.broadcasts.len()).filter(|&it| self.broadcasts[it] <= at).collect();
        for value in values.unwrap_or_else(possible) {
            let track = &mut self.nodes[node].tracks[value];
            if track.present().1 == State::Lacks {
                track.set(at, State::Unknown);
            }
            track.named_at = track.named_at.or(named_at);
        }
    }

    fn apply_facts_before(&mut self, end: u64) {
        while let Some((at, node, fact)) = self.facts.next_if(|(at, ..)| *at < end) {
            self.apply(at, node, fact);
        }
    }

    fn apply(&mut self, at: u64, node: usize, fact: Fact) {
        let Node { tracks, previous, paused_since } = &mut self.nodes[node];
        match fact {
            // A run dates a client's value by its broadcast, which a paused node hasn't read yet.
            Fact::Gained(_) if paused_since.is_some() => {}
            Fact::Withheld(value) => tracks[value].on_withheld(at),
            Fact::Gained(value) => tracks[value].on_gained(at),
            Fact::Lost(value) => {
                tracks[value].set(at, State::Lacks);
                tracks[value].has_lost = true;
            }
            Fact::Read { client, asked, added, removed } => {
                let copies = self.copies.entry(client).or_insert_with(|| vec![0; tracks.len()]);
                added.iter().for_each(|&value| copies[value] += 1);
                removed.iter().for_each(|&value| copies[value] = copies[value].saturating_sub(1));
                for (track, &copies) in tracks.iter_mut().zip(&*copies) {
                    match copies {
                        0 => track.on_unlisted((asked, at), *previous, self.is_watched),
                        _ => track.on_listed(at, *previous),
                    }
                }
                *previous = at;
            }
            Fact::Paused => *paused_since = Some(at),
            Fact::Resumed => {
                let paused = paused_since.take().unwrap_or(at);
                for named_at in tracks.iter_mut().filter_map(|track| track.named_at.as_mut()) {
                    if paused <= *named_at {
                        *named_at = at;
                    }
                }
            }
            Fact::Killed => {
                for track in tracks {
                    track.set(at, State::Lacks);
                    track.has_lost = false;
                }
                *previous = at;
            }
            Fact::Lacks(values) => {
                for value in values {
                    if tracks[value].present().1 == State::Unknown {
                        tracks[value].deny(at, self.is_watched);
                    }
                }
            }
        }
    }

    /// The changes as entries of a recording. `is_killed` says whether a node was killed at a time, which needs no entry.
    pub(super) fn into_entries(
        mut self,
        names: &[String],
        values: &[String],
        is_killed: impl Fn(usize, u64) -> bool,
    ) -> Vec<Entry> {
        self.apply_facts_before(u64::MAX);
        let mut entries = Vec::new();
        for (place, (node, name)) in self.nodes.iter().zip(names).enumerate() {
            let mut changes: BTreeMap<u64, (Vec<String>, Vec<String>)> = BTreeMap::new();
            let mut unknown: BTreeMap<(u64, Option<u64>), Vec<String>> = BTreeMap::new();
            for (track, value) in node.tracks.iter().zip(values) {
                for (index, &(from, state)) in track.states.iter().enumerate() {
                    let until = track.states.get(index + 1).map(|(at, _)| *at);
                    match state {
                        State::Lacks => {}
                        State::Unknown => {
                            unknown.entry((from, until)).or_default().push(value.clone())
                        }
                        State::Has => {
                            changes.entry(from).or_default().0.push(value.clone());
                            if let Some(until) = until.filter(|&until| !is_killed(place, until)) {
                                changes.entry(until).or_default().1.push(value.clone());
                            }
                        }
                    }
                }
            }
            entries.extend(changes.into_iter().map(|(at, (gained, lost))| Entry {
                at,
                event: Event::Values { node: name.clone(), gained, lost },
            }));
            entries.extend(unknown.into_iter().map(|((at, until), values)| Entry {
                at,
                event: Event::Unknown { node: name.clone(), values, until },
            }));
        }
        entries
    }
}
