//! Which value a key may have, and that a repeated request is one message.
//!
//! The judge doesn't look at versions. It only knows which changes each change has seen.

use std::collections::BTreeSet;

use gossiper_core::RumorId;
use gossiper_member::format::meaning::HOUR_MS;

use super::delivery::PATIENCE_MS;
use super::retention::TOLERANCE_MS;
use super::{Guarantee, Judge, Node};
use crate::whole::acts::{Does, KEYS};
use crate::whole::host::Shown;
use crate::whole::scenario::Kind;

/// How many bytes a change or a request may take.
const ACT_BYTES: u64 = 100;

/// A change or a request.
#[derive(Debug)]
pub(super) struct Acted {
    does: Does,
    at: u64,
    by: usize,
    /// The changes that its node had shown.
    seen: BTreeSet<usize>,
    is_acknowledged: bool,
}

impl Acted {
    fn key(&self) -> Option<usize> {
        Some(self.does.change()?.0)
    }

    fn ends_at(&self) -> Option<u64> {
        Some(self.at + self.does.change()?.1?)
    }
}

impl Judge<'_> {
    pub(crate) fn has_acts(&self) -> bool {
        !self.acts.is_empty()
    }

    pub(super) fn act_bytes(&self) -> u64 {
        ACT_BYTES * self.acts.len() as u64
    }

    /// Returns the number of a new change or request.
    pub(crate) fn act(&mut self, by: usize, does: Does) -> usize {
        let name = match (does, self.acts.iter().find(|it| it.does == does)) {
            (Does::Set(_), _) => "keys set",
            (Does::SetFor(..), _) => "keys with lifetimes",
            (Does::Remove(_), _) => "keys removed",
            (_, None) => "requests",
            (_, Some(first)) if first.by == by => "requests repeated",
            _ => "repeated elsewhere",
        };
        self.outcome.totals.add(name, 1);
        let (number, seen) = (self.acts.len(), self.nodes[by].folder.changes.clone());
        self.acts.push(Acted { does, at: self.now, by, seen, is_acknowledged: false });
        self.nodes[by].publishes_since.get_or_insert(self.now);
        self.nodes[by].acting.insert(number);
        number
    }

    pub(crate) fn on_acted(&mut self, machine: usize, number: usize, id: Option<RumorId>) {
        let (node, act) = (&mut self.nodes[machine], &mut self.acts[number]);
        act.is_acknowledged = id.is_some();
        node.acting.remove(&number);
        node.folder.changes.extend(id.and(act.key()).map(|_| number));
        self.act_ids.extend(id);
        let holds = id.is_some() || act.at < node.faulty_until;
        self.check(Guarantee::Answers, holds, || {
            format!("machine {machine} refused act {number}, although its disk works")
        });
    }

    pub(crate) fn on_shown(&mut self, machine: usize, shown: Shown) {
        self.act_ids.extend(shown.changes.iter().chain(&shown.requests).map(|it| it.1));
        let folder = &mut self.nodes[machine].folder;
        for &(number, _) in &shown.changes {
            let is_new = folder.changes.insert(number);
            folder.has_gap |= is_new && self.now - self.acts[number].at >= PATIENCE_MS;
        }
        (0..KEYS).for_each(|key| self.check_value(machine, key, shown.values[key]));
        shown.requests.iter().for_each(|&(request, id)| self.check_request(machine, request, id));
        self.nodes[machine].shown = shown;
    }

    /// Whether a clock was set forward while its node was down, so messages may seem older.
    fn has_leapt(&self) -> bool {
        self.outcome.limits.0.contains_key("clock set while down")
    }

    fn may_evict(&self, machine: usize) -> bool {
        matches!(self.scenario.machines[machine], Kind::Total(_))
            || self.nodes[machine].full_until > 0
    }

    fn check_value(&mut self, machine: usize, key: usize, value: Option<usize>) {
        let known = self.nodes[machine].folder.changes.iter().map(|&it| (it, &self.acts[it]));
        let known: Vec<_> = known.filter(|(_, act)| act.key() == Some(key)).collect();
        if known.is_empty() && value.is_none() {
            return;
        }
        let may_have_ended = |at| at <= self.now + TOLERANCE_MS || self.has_leapt();
        // A change must explain what `get` returns, and none of its rivals may have seen it.
        let is_explained = |is_rival: &dyn Fn(&Acted) -> bool| {
            known.iter().any(|(number, act)| {
                value.map_or(act.ends_at().is_some_and(may_have_ended), |it| it == *number)
                    && !known.iter().any(|(_, it)| is_rival(it) && it.seen.contains(number))
            })
        };
        let is_current = is_explained(&|it| it.by == machine && it.is_acknowledged);
        let wins = is_explained(&|_| true);
        let what = || match value {
            Some(number) => {
                format!("key {key} has the old value of act {number} on machine {machine}")
            }
            None => format!("key {key} has lost its value on machine {machine}"),
        };
        self.check(Guarantee::Current, is_current, what);
        self.check(Guarantee::Wins, wins, what);

        // If its age got lost, a lifetime counts from the arrival. Then it must only end at last.
        let delayed = self.nodes.iter().map(Node::stalled_until).fold(self.delayed_until, u64::max);
        let act = value.map(|number| &self.acts[number]);
        let act = act.filter(|act| self.ageless_until == 0 && act.at >= delayed);
        if let Some(act) = act
            && let Some(end) = act.ends_at()
        {
            let held_up = self.held_up_ms(act.by, delayed);
            let late = self.now.saturating_sub(end);
            self.check(Guarantee::Ends, late <= 2 * TOLERANCE_MS + held_up, || {
                format!("key {key} has outlived its lifetime by {late} ms on machine {machine}")
            });
        }
    }

    /// Whether a machine may have forgotten a request of this age.
    pub(crate) fn may_forget(&self, machine: usize, age: u64) -> bool {
        age > HOUR_MS as u64 || self.has_leapt() || self.may_evict(machine)
    }

    fn check_request(&mut self, machine: usize, request: usize, id: RumorId) {
        let first = self.acts.iter().find(|it| it.does == Does::Request(request as u32));
        let age = self.now - first.expect("a client has sent it").at;
        let folder = &mut self.nodes[machine].folder;
        folder.has_gap |= age >= PATIENCE_MS && !folder.requests.contains_key(&request);
        let is_once = *folder.requests.entry(request).or_insert(id) == id;
        let may_forget = self.may_forget(machine, age);
        self.outcome.limits.add("request forgotten", (!is_once).into());
        self.check(Guarantee::Idempotent, is_once || may_forget, || {
            format!("request {request} is two messages on machine {machine}")
        });
    }

    /// The guarantees that must hold in the end, and why they don't yet.
    pub(crate) fn open_acts(&self) -> Vec<(Guarantee, Option<String>)> {
        let waiting = self.running().find_map(|(_, node)| node.acting.first());
        let mut open =
            vec![(Guarantee::Answers, waiting.map(|it| format!("act {it} gets no answer")))];
        if self.acts.iter().any(|act| act.key().is_some()) {
            open.extend([(Guarantee::Ends, self.unended()), (Guarantee::Agreed, self.disputed())]);
        }
        if self.acts.iter().any(|act| act.key().is_none()) {
            open.push((Guarantee::Idempotent, self.lost_request()));
        }
        open
    }

    fn unended(&self) -> Option<String> {
        self.running().find_map(|(machine, node)| {
            let mut values = node.shown.values.into_iter().flatten();
            let number = values.find(|&it| self.acts[it].ends_at().is_some())?;
            Some(format!("the value of act {number} never ends on machine {machine}"))
        })
    }

    /// Whether a value may have lost against a concurrent one whose lifetime ended over an hour ago, by
    /// any node's clock.
    fn has_forgotten_rival(&self, number: usize) -> bool {
        let value = &self.acts[number];
        let leaps = |since| self.leaps.iter().filter(move |it| it.0 >= since).map(|it| it.1);
        self.acts.iter().enumerate().any(|(rival, it)| {
            matches!(it.does, Does::SetFor(key, _) if Some(key) == value.key())
                && !it.seen.contains(&number)
                && !value.seen.contains(&rival)
                && it.ends_at().is_some_and(|end| {
                    end + (HOUR_MS as u64) < self.now + leaps(it.at).sum::<u64>()
                })
        })
    }

    fn disputed(&self) -> Option<String> {
        let (first, Node { shown, .. }) = self.running().next()?;
        self.running().find_map(|(other, node)| {
            let key = (0..KEYS).find(|&key| {
                let values = [node.shown.values[key], shown.values[key]];
                values[0] != values[1]
                    && !values.into_iter().flatten().any(|it| self.has_forgotten_rival(it))
            })?;
            Some(format!("machines {first} and {other} disagree on key {key}"))
        })
    }

    /// An acknowledged request that a machine lacks, although no node may have removed it.
    fn lost_request(&self) -> Option<String> {
        if self.scenario.near_limits || (0..self.nodes.len()).any(|it| self.may_evict(it)) {
            return None;
        }
        let is_safe = |act: &&Acted| {
            act.is_acknowledged && self.nodes[act.by].replaced_at.is_none_or(|at| at < act.at)
        };
        self.acts.iter().filter(is_safe).find_map(|act| {
            let Does::Request(request) = act.does else { return None };
            let has = |node: &Node| node.folder.requests.contains_key(&(request as usize));
            let (machine, _) = self.running().find(|(_, node)| !has(node))?;
            Some(format!("machine {machine} lacks request {request}"))
        })
    }
}
