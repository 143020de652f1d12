//! When a node may remove a message, and when it must.

use std::collections::BTreeSet;
use std::mem;

use gossiper_member::model::time::PLAUSIBLE_MS;

use super::{Exotic, Guarantee, Judge, Node, OVERHEAD, Published};
use crate::host::EPOCH_MS;
use crate::scenario::{Keep, Kind, What};

/// How far a node may be wrong about the age of a message.
pub(super) const TOLERANCE_MS: u64 = 3_000;
/// Of two messages that seem to be this close in age, the one that arrived first is removed first.
const SAME_AGE_MS: u64 = 3_000;

impl Judge<'_> {
    /// Notes how far the clock of a running node is ahead. `is_set` says that it has just jumped.
    pub(crate) fn on_clock(&mut self, machine: usize, ahead: i64, is_set: bool) {
        let node = &mut self.nodes[machine];
        if is_set {
            node.clock_set_at = self.now;
        }
        let since = node.clock_set_at.max(node.faulty_until).max(node.paused_until);
        let is_stored = self.now.saturating_sub(since) > TOLERANCE_MS;
        let (least, most) = node.folder.clock.filter(|_| !is_stored).unwrap_or((ahead, ahead));
        node.folder.clock = Some((least.min(ahead), most.max(ahead)));
    }

    /// A node starts, and has only its clock to tell how long it was down.
    pub(crate) fn on_start(&mut self, machine: usize, ahead: i64) {
        let node = &mut self.nodes[machine];
        (node.is_up, node.started_at) = (true, self.now);
        let (least, most) = node.folder.clock.unwrap_or((ahead, ahead));
        if ahead > least {
            node.folder.leaps.push((self.now, ahead.abs_diff(least)));
            self.leaps.extend(node.folder.leaps.last());
            self.outcome.limits.add("clock set while down", 1);
        }
        // A clock outside of the plausible years says nothing about that time.
        let now_ms = (EPOCH_MS + self.now) as i64;
        let was_unset =
            now_ms + least < PLAUSIBLE_MS.start || now_ms + ahead - least >= PLAUSIBLE_MS.end;
        // A clock that is a little behind may just have been corrected. Then less time has passed.
        let log_clock = node.folder.log_clock.map_or(ahead, |it| it + (ahead - least).max(0));
        node.folder.log_clock = Some(log_clock);
        let may_be_corrected = (1..=self.now as i64).contains(&(log_clock - ahead));
        if ahead < most || may_be_corrected || ahead > least && was_unset {
            self.ageless_until = self.now;
        }
        if ahead > least {
            self.suspend(Exotic::ClockSetForward);
        }
        self.on_clock(machine, ahead, true);
    }

    /// For how long faults that have ended by `until` may have held up the packet that tells a publisher's
    /// clock. Its later messages can seem that much younger, too.
    pub(super) fn held_up_ms(&self, by: usize, until: u64) -> u64 {
        use What::{CutLink, CutOff, FailingDisk, FullDisk, HangingDisk, Loss, Pause, Split};
        let faults = self.scenario.incidents.iter().filter(|it| {
            it.at_ms <= self.now
                && matches!(
                    it.what,
                    CutLink(_)
                        | CutOff
                        | FailingDisk
                        | FullDisk
                        | HangingDisk
                        | Loss(_)
                        | Pause
                        | Split
                )
        });
        let since = self.nodes[by].publishes_since.unwrap_or(until);
        faults.map(|it| it.for_ms).sum::<u64>().min(until.saturating_sub(since))
    }

    /// How far a node may be wrong about the age of a message from this time. No node can measure it better
    /// than clocks run, but the drift from before the message must not count.
    pub(super) fn tolerance_ms(&self, since: u64) -> u64 {
        let later = self.drifts.iter().filter(|&&(at, _)| at >= since);
        TOLERANCE_MS + later.map(|&(_, ms)| ms).sum::<u64>()
    }

    /// The limit that allows a message to expire on a machine.
    pub(super) fn expiry(&self, machine: usize, number: usize) -> Option<&'static str> {
        let message = &self.published[number];
        if message.is_covered || message.is_outranked && self.was_removed(message.topic) {
            return Some("removed topic");
        }
        // A node passes its idea of a message's age on to those that get the message from it.
        let arrived = self.nodes[machine].folder.kept.get(&number).copied().unwrap_or(0);
        let own = &self.nodes[machine].folder.leaps;
        let leaps = self
            .leaps
            .iter()
            .filter(|it| it.0 >= message.at && (it.0 <= arrived || own.contains(it)));
        let error = self.tolerance_ms(message.at) + leaps.map(|(_, ms)| ms).sum::<u64>();
        let age = self.scenario.age_ms(machine, message.topic);
        if age.is_some_and(|age| self.now - message.at + error >= age) {
            return Some("age");
        }
        // These messages may count as at least as new, and include this one.
        let topic = &self.topics[message.topic];
        let is_older = |at| at + error + SAME_AGE_MS < message.at;
        let (older, rivals) =
            topic.split_at(topic.partition_point(|&it| is_older(self.published[it].at)));
        let (first, last) = (&self.published[rivals[0]], &self.published[rivals[rivals.len() - 1]]);
        let mut bytes = last.topic_bytes - first.topic_bytes + first.bytes + OVERHEAD;
        let mut count = rivals.len();
        let stalled_until =
            self.nodes.iter().map(Node::stalled_until).fold(self.delayed_until, u64::max);
        if self.ageless_until > 0 || stalled_until > 0 {
            // If its age got lost, a message counts from its arrival or from the node's start.
            let Node { folder, clock_set_at, .. } = &self.nodes[machine];
            let seems_newer = |number: &&usize| {
                let Published { at, by, .. } = self.published[**number];
                let arrived = folder.kept.get(number).map_or(0, |&at| at.max(*clock_set_at));
                !is_older(arrived)
                    && (self.ageless_until > 0
                        || at < stalled_until
                        || !is_older(at + self.held_up_ms(by, stalled_until)))
            };
            let repeated = topic.iter().filter(|&&it| self.may_double(it));
            for &rival in older.iter().filter(seems_newer).chain(repeated) {
                (count, bytes) = (count + 1, bytes + self.published[rival].bytes + OVERHEAD);
            }
        }
        let is_disturbed = self.ageless_until > 0 || stalled_until > 0;
        let acts = self.acts_in(message.topic, |at| is_disturbed || !is_older(at));
        (count, bytes) = (count + acts.0, bytes + acts.1);
        match self.scenario.topics[message.topic] {
            Keep::Count(most) if count > most => Some("count"),
            Keep::Bytes(most) if bytes > most => Some("bytes"),
            _ => None,
        }
    }

    /// The limit that allows a machine to remove messages for lack of room.
    pub(super) fn shortage(&self, machine: usize) -> Option<&'static str> {
        let node = &self.nodes[machine];
        let size = |&number: &usize| {
            let message = &self.published[number];
            (message.bytes + OVERHEAD) * (1 + u64::from(self.may_double(number)))
        };
        // A faulty disk can store and evict messages in one step, so the node may have had those that it lacks.
        let unseen = || self.missing(machine).filter(|_| self.now < node.faulty_until);
        let had = || node.folder.kept.keys().copied().chain(unseen());
        match self.scenario.machines[machine] {
            Kind::Total(most)
                if had().map(|it| size(&it)).sum::<u64>() + self.act_bytes() > most =>
            {
                Some("total")
            }
            _ if !self.scenario.rooms_of(machine).is_empty() => Some("full memory"),
            _ => (self.now < node.full_until).then_some("full volume"),
        }
    }

    /// A node has only these messages left. Any other that it should have breaks `guarantee`.
    /// Returns how many have gone although they haven't expired.
    pub(crate) fn on_kept(
        &mut self,
        machine: usize,
        kept: &BTreeSet<usize>,
        guarantee: Guarantee,
    ) -> usize {
        for number in mem::take(&mut self.nodes[machine].folder.unsynced) {
            if !kept.contains(&number) && self.expiry(machine, number).is_some() {
                // The start may have found it, and removed it at once.
                self.nodes[machine].folder.unseen.insert(number);
                self.published[number].has_expired = true;
            }
        }
        let before = self.nodes[machine].folder.kept.keys().copied();
        let gone = before.filter(|number| !kept.contains(number));
        let gone: Vec<_> = gone.map(|number| (number, self.expiry(machine, number))).collect();
        let shortage = self.shortage(machine);
        self.nodes[machine].was_short |= shortage.is_some();
        if guarantee == Guarantee::Kept {
            self.check_eviction(machine, &gone, shortage);
        }
        let is_full = self.now < self.nodes[machine].full_until;
        let room = self.nodes[machine].room.filter(|_| shortage == Some("full memory"));
        let mut evicted = 0;
        for (number, expiry) in gone {
            let (folder, message) = (&mut self.nodes[machine].folder, &mut self.published[number]);
            folder.kept.remove(&number);
            evicted += usize::from(expiry.is_none());
            // After a crash, a removed message can come back for a moment.
            let is_repeated = folder.removed.insert(number, self.now).is_some();
            if let Some(room) = room {
                folder
                    .evicted_from
                    .entry(number)
                    .and_modify(|it| *it = room.max(*it))
                    .or_insert(room);
            }
            folder.first_removed.entry(number).or_insert(self.now);
            message.removed_at.get_or_insert(self.now);
            message.is_evicted |= is_full;
            message.has_expired |=
                expiry.is_some() || !matches!(shortage, Some("full volume" | "full memory"));
            self.lossy.insert(message.topic);
            let (age, limit) = (self.now - message.at, expiry.or(shortage));
            let holds = limit.is_some() || is_repeated || message.may_repeat;
            self.outcome.totals.add("expiries", 1);
            limit.into_iter().for_each(|limit| self.outcome.limits.add(limit, 1));
            self.check(guarantee, holds, || {
                format!("machine {machine} lost message {number} after {age} ms")
            });
        }
        *self.outcome.checks.entry(guarantee).or_default() += 1;
        evicted
    }

    /// On a full volume, a single write can store messages and remove them again. They may be any of
    /// those that the node lacks now.
    pub(crate) fn on_unseen_eviction(&mut self, machine: usize) {
        // With a total limit, the same can happen when a faulty disk recovers.
        let node = &self.nodes[machine];
        let has_total = matches!(self.scenario.machines[machine], Kind::Total(_));
        if self.now < node.full_until || has_total && self.now < node.faulty_until {
            self.on_open_gap(machine);
            let folder = &mut self.nodes[machine].folder;
            (folder.has_gap, folder.unseen_at) = (true, self.now);
            folder
                .overtaken
                .extend((0..self.published.len()).filter(|it| !folder.kept.contains_key(it)));
            for number in self.missing(machine).collect::<Vec<_>>() {
                self.nodes[machine].folder.unseen.insert(number);
                self.published[number].is_evicted = true;
                self.published[number].has_expired |= has_total;
            }
        }
    }

    /// A topic that exceeds its retention on some machine.
    pub(crate) fn surplus(&self) -> Option<String> {
        for (machine, node) in self.running() {
            let all = node.folder.kept.keys().map(|&number| &self.published[number]);
            if let Kind::Total(most) = self.scenario.machines[machine]
                && all.clone().map(|it| it.bytes).sum::<u64>() > most
            {
                return Some(format!("machine {machine} keeps more than {most} bytes"));
            }
            if self.exceeds_room(machine) {
                return Some(format!("machine {machine} keeps more than its memory holds"));
            }
            let mut all = Vec::from_iter(all);
            all.sort_by_key(|message| message.topic);
            for kept in all.chunk_by(|it, next| it.topic == next.topic) {
                let (topic, kept) = (kept[0].topic, kept.iter());
                let keep = self.scenario.topics[topic];
                let oldest = kept.clone().next().filter(|it| it.at >= self.ageless_until);
                let age = oldest
                    .map_or(0, |it| (self.now - it.at).saturating_sub(self.tolerance_ms(it.at)));
                let is_too_much = match keep {
                    Keep::Count(most) => kept.count() > most,
                    Keep::Bytes(most) => kept.map(|it| it.bytes).sum::<u64>() > most,
                    Keep::Forever | Keep::Age(_) => false,
                };
                if is_too_much
                    || self.scenario.age_ms(machine, topic).is_some_and(|most| age > most)
                {
                    return Some(format!("machine {machine} keeps too much of topic {topic}"));
                }
            }
        }
        None
    }
}
