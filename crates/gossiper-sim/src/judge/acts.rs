//! Records the acts of clients.

use std::collections::BTreeSet;

use gossiper_core::RumorId;

use super::delivery::PATIENCE_MS;
use super::speed::Written;
use super::{Guarantee, Judge};
use crate::acts::{Does, KEYS};
use crate::host::{Ending, Shown, Write};
use crate::scenario::Kind;

/// An act that writes.
#[derive(Debug)]
pub(super) struct Acted {
    pub(super) does: Does,
    pub(super) at: u64,
    pub(super) by: usize,
    /// For a change of a contested key, the changes that its node had shown. For an acknowledgement, the messages
    /// that it covers for certain.
    pub(super) seen: BTreeSet<usize>,
    /// For the removal of a topic, the messages that its node had.
    pub(super) removes: BTreeSet<usize>,
    /// The id that it has returned last.
    pub(super) last_id: Option<RumorId>,
    pub(super) is_acknowledged: bool,
    pub(super) returned_at: Option<u64>,
    /// See [`Node::era`](super::Node::era).
    pub(super) era: u32,
    /// The id of its message, if it changes a contested key.
    pub(super) id: Option<RumorId>,
    /// The act that it races against, or that it repeats.
    pub(super) other: Option<usize>,
    /// Whether any node has shown it.
    pub(super) is_shown: bool,
}

impl Acted {
    pub(super) fn key(&self) -> Option<usize> {
        Some(self.does.change()?.0)
    }

    pub(super) fn concerns(&self, key: usize) -> bool {
        self.key() == Some(key) || self.does == Does::RemoveKeys
    }

    /// When its key has no value any more.
    pub(super) fn ends_at(&self) -> Option<u64> {
        match self.does {
            Does::RemoveKeys => Some(self.at),
            does => Some(self.at + does.change()?.1?),
        }
    }

    /// The latest time that its version may stand for. The removal of a topic first waits for the disk.
    pub(super) fn ended_by(&self) -> u64 {
        match self.does {
            Does::RemoveKeys => self.returned_at.unwrap_or(u64::MAX / 2),
            _ => self.at,
        }
    }
}

impl Judge<'_> {
    /// Whether any client has changed a contested key or sent a request.
    pub(crate) fn has_acts(&self) -> bool {
        self.acts.iter().any(|it| it.key().is_some() || matches!(it.does, Does::Request(_)))
    }

    /// How many bytes the messages of those acts may have for which `counts` holds.
    pub(super) fn bytes_of_acts(&self, counts: impl Fn(Does) -> bool) -> u64 {
        let publishers = self.nodes.iter().map(|node| u64::from(node.era) + 1).sum();
        self.acts
            .iter()
            .filter(|it| counts(it.does))
            .map(|it| self.scenario.bytes_of(it.does, publishers))
            .sum()
    }

    /// How many messages and bytes of acts may count toward the limits of a topic. Only acts at times that pass a
    /// test count. A change counts twice, because it keeps the value before it.
    pub(super) fn acts_in(&self, topic: usize, counts: impl Fn(u64) -> bool) -> (usize, u64) {
        let (mut count, mut bytes) = (0, 0);
        for act in self.acts_of(topic).filter(|it| counts(it.at)) {
            let times = 1 + u64::from(act.key().is_some());
            count += (times * act.does.messages()) as usize;
            bytes += times * self.scenario.bytes_of(act.does, 0);
        }
        (count, bytes)
    }

    /// The acts that write to a topic of the scenario's messages.
    pub(super) fn acts_of(&self, topic: usize) -> impl Iterator<Item = &Acted> {
        let is_shared = topic == 0 && self.scenario.shares_topic;
        self.acts.iter().filter(move |it| is_shared && it.does.uses_own_topic())
    }

    pub(super) fn act_bytes(&self) -> u64 {
        self.bytes_of_acts(|_| true)
    }

    pub(super) fn act_messages(&self) -> u64 {
        self.acts.iter().map(|it| it.does.messages()).sum()
    }

    /// Whether an act has succeeded, and its node has kept its data since.
    pub(super) fn is_safe(&self, act: &Acted) -> bool {
        act.is_acknowledged && self.nodes[act.by].replaced_at.is_none_or(|at| at < act.at)
    }

    /// Returns the number of a new act.
    pub(crate) fn act(&mut self, by: usize, does: Does) -> usize {
        let name = match (does, self.acts.iter().find(|it| it.does == does)) {
            (Does::Set(_) | Does::SetOnce(_) | Does::Fill(..), _) => "keys set",
            (Does::SetIf(_), _) => "conditional writes",
            (Does::Retry, _) => "writes retried",
            (Does::SetFor(..) | Does::Sessions(..), _) => "keys with lifetimes",
            (Does::Remove(_), _) => "keys removed",
            (Does::Hammer(..), _) => "writes to hot keys",
            (Does::Heartbeats(_), _) => "heartbeats",
            (Does::Hold(..), _) => "writes of held keys",
            (Does::RemoveKeys | Does::RemoveTopic(_), _) => "topics removed",
            (Does::Request(_), None) | (Does::Orders(..), _) => "requests",
            (Does::Request(_), Some(first)) if first.by == by => "requests repeated",
            (Does::Request(_), _) => "repeated elsewhere",
            (Does::Chat(..), _) => "short-lived messages",
            (Does::HandOver, _) => "hand-overs",
            _ => "calls of readers",
        };
        self.outcome.totals.add(name, { does }.count_mut().map_or(1, |count| *count as u64));
        let seen = match does {
            _ if does.change().is_some() || does == Does::RemoveKeys => {
                // A node that shows a hot key may have only the first of its writes.
                let changes = self.nodes[by].folder.changes.keys().copied();
                changes.filter(|&it| !matches!(self.acts[it].does, Does::Hammer(..))).collect()
            }
            _ => BTreeSet::new(),
        };
        if let Does::RemoveReader(reader) = does {
            self.readers.entry(reader).or_default().was_removed = true;
        }
        if does == Does::HandOver {
            self.nodes[by].leaving_until = u64::MAX;
        }
        let removes = self.scenario.removed_topic(does).map(|it| self.on_topic_removed(by, it));
        let number = self.acts.len();
        self.acts.push(Acted {
            does,
            at: self.now,
            by,
            seen,
            removes: removes.unwrap_or_default(),
            last_id: None,
            is_acknowledged: false,
            returned_at: None,
            era: self.nodes[by].era,
            id: None,
            other: None,
            is_shown: false,
        });
        self.nodes[by].publishes_since.get_or_insert(self.now);
        self.nodes[by].acting.insert(number);
        let bytes = self.scenario.bytes_of(does, self.nodes.len() as u64);
        self.on_write(Written::Act(number), by, does.payload_bytes(), bytes);
        number
    }

    pub(crate) fn on_acted(
        &mut self,
        machine: usize,
        number: usize,
        ids: &[RumorId],
        ending: Ending,
    ) {
        let has_succeeded = ending == Ending::Succeeded;
        let (node, act) = (&mut self.nodes[machine], &mut self.acts[number]);
        (act.is_acknowledged, act.returned_at) = (has_succeeded, Some(self.now));
        act.last_id = ids.last().copied();
        node.acting.remove(&number);
        if has_succeeded && !ids.is_empty() && (0..KEYS).any(|key| act.concerns(key)) {
            node.folder.changes.entry(number).or_insert(self.now);
            act.is_shown = true;
        }
        if has_succeeded && let Some(reader) = act.does.reader() {
            node.folder.acknowledged.entry(reader).or_default().extend(&act.seen);
        }
        self.act_ids.extend(ids);
        // Only the topic that has filled a node gets the error.
        let has_filled = match act.does {
            Does::Fill(..) => self.scenario.machines[machine] == Kind::SmallVolume,
            Does::Request(_) => {
                self.scenario.keeps_all_requests() && !self.scenario.rooms_of(machine).is_empty()
            }
            _ => false,
        };
        self.outcome.limits.add("quota", (has_filled && !has_succeeded).into());
        let holds = ending != Ending::Failed
            || has_filled
            || act.at < node.faulty_until.max(node.leaving_until);
        self.check(Guarantee::Answers, holds, || {
            format!("machine {machine} refused act {number}, although its disk works")
        });
        self.check_write(number, ids.last().copied());
        let does = self.acts[number].does;
        if self.scenario.shares_topic && does.uses_own_topic() {
            for &id in ids {
                let write = if let Does::Request(request) = does {
                    Write::Request(request as usize)
                } else {
                    Write::Message(id)
                };
                self.on_acknowledged(machine, 0, write);
            }
        }
    }

    pub(crate) fn on_shown(&mut self, machine: usize, shown: Shown) {
        self.act_ids.extend(shown.changes.iter().chain(&shown.requests).map(|it| it.1));
        for number in shown.values.into_iter().flatten() {
            if !self.nodes[machine].folder.changes.contains_key(&number) {
                self.check_delay(machine, number);
                self.check_arrival(machine, Written::Act(number));
            }
        }
        let folder = &mut self.nodes[machine].folder;
        folder.deciding.extend(shown.deciding.into_iter().flatten());
        for &(number, id) in &shown.changes {
            let act = &mut self.acts[number];
            let is_new = folder.change_messages.insert(number);
            folder.has_gap |= is_new && self.now - act.at >= PATIENCE_MS;
            act.id.get_or_insert(id);
        }
        // A value can come before its message.
        for number in shown.changes.iter().map(|it| it.0).chain(shown.values.into_iter().flatten())
        {
            folder.changes.entry(number).or_insert(self.now);
            self.acts[number].is_shown = true;
        }
        (0..KEYS).for_each(|key| self.check_value(machine, key, shown.values[key]));
        self.check_requests(machine, &shown);
        self.nodes[machine].shown = shown;
        self.check_order(machine);
        self.check_watcher(machine);
    }

    /// An act that hasn't returned.
    pub(crate) fn unfinished_act(&self) -> Option<String> {
        let waiting = self.running().find_map(|(_, node)| node.acting.first())?;
        Some(format!("act {waiting} gets no answer"))
    }

    /// The guarantees that must hold in the end, and why they don't yet.
    pub(crate) fn open_acts(&self) -> Vec<(Guarantee, Option<String>)> {
        let mut open = vec![(Guarantee::Answers, self.unfinished_act())];
        if self.acts.iter().any(|act| act.key().is_some()) {
            open.extend([(Guarantee::Ends, self.unended()), (Guarantee::Agreed, self.disputed())]);
            open.push((Guarantee::Latest, self.outvoted()));
        }
        if self.acts.iter().any(|act| self.scenario.removed_topic(act.does).is_some()) {
            open.push((Guarantee::Removed, self.unremoved()));
        }
        if self.acts.iter().any(|act| matches!(act.does, Does::Request(_))) {
            open.push((Guarantee::Idempotent, self.lost_request()));
        }
        open
    }
}
