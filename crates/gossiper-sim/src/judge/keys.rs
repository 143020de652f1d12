//! Which value a contested key may have.
//!
//! The judge doesn't look at versions. It only knows when each change was made, and which changes it had seen.

use gossiper_member::format::meaning::HOUR_MS;

use super::acts::Acted;
use super::retention::TOLERANCE_MS;
use super::{Guarantee, Judge, Node};
use crate::acts::{Does, KEYS};

/// A change that is this much later than another wins against it, if all clocks are right.
const LATER_MS: u64 = 100;

impl Judge<'_> {
    /// Whether a change that a machine has, or one of these rivals, explains what `get` returns, and no rival
    /// has seen it.
    pub(super) fn is_explained(
        &self,
        machine: usize,
        key: usize,
        value: Option<usize>,
        rivals: &[&Acted],
    ) -> bool {
        let is_beaten = |number: usize| rivals.iter().any(|rival| rival.seen.contains(&number));
        if let Some(number) = value {
            return self.acts[number].concerns(key) && !is_beaten(number);
        }
        let may_have_ended = |at| at <= self.now + TOLERANCE_MS;
        let folder = &self.nodes[machine].folder;
        let mut ends = self.acts.iter().enumerate().filter(|&(number, act)| {
            // No subscriber sees a topic's removal, so the judge doesn't know which node has it.
            let is_there = folder.changes.contains_key(&number)
                || act.id.is_some_and(|id| folder.deciding.contains(&id))
                || act.does == Does::RemoveKeys;
            act.concerns(key)
                && act.ends_at().is_some_and(may_have_ended)
                && (is_there || self.is_owed_winner(number, key, rivals))
        });
        rivals.is_empty() || ends.any(|(number, _)| !is_beaten(number))
    }

    /// Whether a change is among those that a machine is owed, and no node prefers another of them. If it has
    /// ended, no value is the right answer even before it arrives.
    fn is_owed_winner(&self, number: usize, key: usize, owed: &[&Acted]) -> bool {
        let is_owed = |number: usize| owed.iter().any(|&it| std::ptr::eq(it, &self.acts[number]));
        is_owed(number)
            && !self.running().any(|(_, node)| {
                node.folder.changes.contains_key(&number)
                    && node.shown.values[key].is_some_and(|value| value != number && is_owed(value))
            })
    }

    pub(super) fn check_value(&mut self, machine: usize, key: usize, value: Option<usize>) {
        let known = self.nodes[machine].folder.changes.keys().map(|&it| &self.acts[it]);
        let mut known: Vec<_> = known.filter(|act| act.concerns(key)).collect();
        if known.is_empty() && value.is_none() {
            return;
        }
        let wins = self.is_explained(machine, key, value, &known);
        known.retain(|act| act.by == machine && act.is_acknowledged);
        let is_current = self.is_explained(machine, key, value, &known);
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

    pub(super) fn unended(&self) -> Option<String> {
        self.running().find_map(|(machine, node)| {
            let mut values = node.shown.values.into_iter().flatten();
            let number = values.find(|&it| self.acts[it].ends_at().is_some())?;
            Some(format!("the value of act {number} never ends on machine {machine}"))
        })
    }

    /// Whether a value may have lost against a concurrent one whose lifetime ended over an hour ago.
    pub(super) fn has_forgotten_rival(&self, number: usize) -> bool {
        let value = &self.acts[number];
        self.acts.iter().enumerate().any(|(rival, it)| {
            matches!(it.does, Does::SetFor(key, _) if Some(key) == value.key())
                && !it.seen.contains(&number)
                && !value.seen.contains(&rival)
                && it.ends_at().is_some_and(|end| end + (HOUR_MS as u64) < self.now)
        })
    }

    /// The same for any change of a key.
    pub(super) fn has_forgotten_rival_of_key(&self, key: usize) -> bool {
        let mut changes = self.acts.iter().enumerate().filter(|it| it.1.key() == Some(key));
        changes.any(|(number, _)| self.has_forgotten_rival(number))
    }

    /// The same for any change.
    pub(super) fn has_forgotten_rivals(&self) -> bool {
        (0..self.acts.len()).any(|number| self.has_forgotten_rival(number))
    }

    pub(super) fn disputed(&self) -> Option<String> {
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

    /// A key whose last change has lost, although it came clearly after all others.
    pub(super) fn outvoted(&self) -> Option<String> {
        (0..KEYS).find_map(|key| {
            let mut changes = self.acts.iter().enumerate().rev().filter(|it| it.1.concerns(key));
            let (number, last) = changes.next().filter(|(_, last)| self.is_safe(last))?;
            if changes.next().is_some_and(|(_, before)| before.ended_by() + LATER_MS > last.at) {
                return None;
            }
            let value = match last.does {
                Does::Set(_) => Some(number),
                Does::Remove(_) => None,
                _ => return None,
            };
            let (machine, _) = self.running().find(|(_, node)| node.shown.values[key] != value)?;
            Some(format!(
                "act {number} is the last change of key {key}, but lost on machine {machine}"
            ))
        })
    }
}
