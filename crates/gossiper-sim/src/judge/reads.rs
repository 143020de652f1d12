//! Checks that subscribers get each message once, in order, under its publisher's name, or a notice.

use std::collections::{BTreeMap, BTreeSet};

use gossiper_core::RumorId;

use super::acts::Acted;
use super::{Effect, Folder, Guarantee, Judge, UNAWARE_MS};
use crate::host::{Item, Message};
use crate::scenario::{Incident, What};

/// The messages that the subscriber of a topic on a machine has read.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    numbers: BTreeSet<usize>,
    /// The messages since it last began at the start.
    pass: BTreeMap<usize, RumorId>,
    /// The newest of these for each publisher and era.
    newest: BTreeMap<(usize, u32), usize>,
    /// When it last learned that messages are missing.
    pub(super) truncated_at: Option<u64>,
    /// Whether its node has lost data since it last began at the start.
    pub(super) may_restart: bool,
    /// The messages that may have a position that it has passed.
    passed: BTreeSet<usize>,
}

impl Seen {
    /// A restored machine uses a position again. A subscriber that hasn't learned of the snapshot by
    /// now may resume there, and read again what the machine has lost.
    pub(super) fn on_reused_position(&mut self, numbers: impl IntoIterator<Item = usize>) {
        if self.may_restart {
            self.passed.extend(numbers);
            (self.pass, self.newest) = Default::default();
        }
    }

    /// Its machine gets another folder. A backup may bring a removed message back, but at a position that the subscriber has
    /// passed with a notice.
    pub(super) fn on_replaced(&mut self, lost: &Folder, restored: &Folder) {
        self.may_restart = true;
        let noticed = lost.first_removed.iter().filter(|it| self.truncated_at >= Some(*it.1));
        self.passed.extend(noticed.map(|it| *it.0).filter(|it| restored.kept.contains_key(it)));
    }
}

impl Judge<'_> {
    /// Whether a message may be published again under another id.
    pub(super) fn may_double(&self, number: usize) -> bool {
        self.published[number].may_repeat || self.is_unconfirmed(number)
    }

    /// Whether a restored machine may publish a message from before its snapshot again, because its
    /// peer can't show a copy in time.
    fn is_unconfirmed(&self, number: usize) -> bool {
        let (message, incidents) = (&self.published[number], &self.scenario.incidents);
        let restores = |it: &&Incident| (it.machine, it.what) == (message.by, What::Rollback);
        let disturbs = |it: &Incident| {
            !restores(&it)
                && !matches!(
                    it.what,
                    What::Snapshot | What::Backup | What::SlowReader | What::Clock(_)
                )
        };
        let mut rollbacks = incidents.iter().filter(restores);
        rollbacks.find(|it| (message.at..=self.now).contains(&it.at_ms)).is_some_and(|rollback| {
            let overlaps = |it: &Incident| {
                it.at_ms <= self.now && it.at_ms + it.for_ms + UNAWARE_MS > rollback.at_ms
            };
            message.is_removed() || incidents.iter().any(|it| disturbs(it) && overlaps(it))
        })
    }

    pub(crate) fn on_read(&mut self, machine: usize, topic: usize, item: &Item) {
        let seen = &mut self.nodes[machine].seen[topic];
        match item {
            Item::Message(message) => self.on_message(machine, topic, message),
            Item::Truncated => {
                seen.truncated_at = Some(self.now);
                self.outcome.limits.add("truncated", 1);
                self.check_notice(machine, topic);
            }
            Item::UnknownPosition => {
                let may_restart = seen.may_restart;
                (seen.pass, seen.newest, seen.may_restart, seen.passed) = Default::default();
                self.outcome.limits.add("unknown position", 1);
                self.check(Guarantee::Resumes, may_restart, || {
                    format!("machine {machine} has its data, but doesn't know a position")
                });
            }
        }
    }

    /// Checks a message by itself. Returns whether it was published.
    pub(crate) fn inspect(&mut self, machine: usize, topic: usize, message: &Message) -> bool {
        let &Message { number, bytes, id, ref publisher, .. } = message;
        let published = self.published.get(number);
        let published = published.filter(|it| (it.topic, it.bytes) == (topic, bytes as u64));
        let name = published.map(|published| published.name.clone());
        self.check(Guarantee::Genuine, name.is_some(), || {
            format!("machine {machine} has a message in topic {topic} that nobody published")
        });
        let Some(name) = name else { return false };
        let publisher = publisher.as_deref().unwrap_or("an unknown node");
        self.check(Guarantee::Named, publisher == name, || {
            format!("machine {machine} says that message {number} of {name} is from {publisher}")
        });
        self.published[number].size = message.size as u64;
        self.identify(number, id);
        true
    }

    fn on_message(&mut self, machine: usize, topic: usize, message: &Message) {
        if !self.inspect(machine, topic, message) {
            return;
        }
        self.check_gap(machine, topic, message.number);
        let may_repeat = self.may_double(message.number);
        let (number, node) = (message.number, &mut self.nodes[machine]);
        let (published, seen) = (&self.published[number], &mut node.seen[topic]);
        seen.numbers.insert(number);
        let before = seen.pass.insert(number, message.id);

        let is_once = before.is_none_or(|id| may_repeat && id != message.id);
        let newest = seen.newest.entry((published.by, published.era)).or_default();
        *newest = number.max(*newest);
        let newest = *newest;
        let is_late = number < newest && before.is_none();
        let shares_id = may_repeat || self.ids[&message.id].len() > 1;
        let may_be_late = shares_id
            || node.folder.overtaken.contains(&number)
            || node.folder.given_up.contains(&number);
        self.outcome.totals.add("reads", 1);
        self.outcome.limits.add("delivered late", (is_late && may_be_late).into());
        self.check(Guarantee::Once, is_once, || {
            format!("machine {machine} read message {number} twice")
        });
        self.check(Guarantee::InOrder, !is_late || may_be_late, || {
            format!("machine {machine} read message {number} after {newest}")
        });
    }

    /// A subscriber gets a message. If it lacks an earlier one of the same publisher, it must have had a
    /// notice, whether or not any node still knows of that one.
    fn check_gap(&mut self, machine: usize, topic: usize, number: usize) {
        let (message, seen) = (&self.published[number], &self.nodes[machine].seen[topic]);
        let last = seen.newest.get(&(message.by, message.era)).copied().unwrap_or(0);
        // If a start has brought a removed message back, the notice comes behind it.
        let Folder { removed, unseen, .. } = &self.nodes[machine].folder;
        let is_back = removed.contains_key(&number) || unseen.contains(&number);
        let (all, is_unsure) = (&self.topics[topic], is_back || self.may_double(number));
        let earlier = all[all.partition_point(|&it| it < last)..].iter().copied();
        let skipped = earlier.take_while(|&it| it < number && !is_unsure).find(|&earlier| {
            let it = &self.published[earlier];
            (it.by, it.era) == (message.by, message.era)
                && it.is_acknowledged
                && !it.may_repeat
                && it.twins.is_empty()
                && !seen.numbers.contains(&earlier)
                && !seen.passed.contains(&earlier)
                && seen.truncated_at.is_none_or(|at| at < it.at)
        });
        let what = || {
            let skipped = skipped.unwrap_or_default();
            format!("machine {machine} read message {number} without {skipped}, and had no notice")
        };
        // A topic keeps one notice for each publisher. If a removal also takes a key that the publisher has changed after this
        // message, the notice has the position of that change.
        let is_later_change = |act: &Acted| act.by == message.by && act.at >= message.at;
        if self.was_removed(topic) && self.acts_of(topic).any(is_later_change) {
            return self.count(Guarantee::Noticed, Effect::LateNotice, skipped.is_none(), what);
        }
        self.check(Guarantee::Noticed, skipped.is_none(), what);
    }

    /// A message that a subscriber has neither got nor been warned about.
    pub(crate) fn unnoticed(&self) -> Option<String> {
        for (machine, node) in self.running() {
            for (number, message) in self.published.iter().enumerate() {
                let seen = &node.seen[message.topic];
                // A restored machine may have given it a position that the subscriber had passed.
                let is_own = message.may_repeat && message.by == machine;
                let is_passed = (seen.may_restart && is_own) || seen.passed.contains(&number);
                let is_excused = message.is_void || is_passed || self.is_shadowed(machine, number);
                if seen.numbers.contains(&number) || is_excused {
                    continue;
                }
                // A message that was removed for lack of room can come back at a start.
                // A notice says nothing about a message that the node still held then.
                let went = node.folder.first_removed.get(&number).filter(|_| !message.is_covered);
                let is_told = seen.truncated_at >= Some(*went.unwrap_or(&message.at));
                let was_removed = node.folder.unseen.contains(&number)
                    || node.folder.removed.contains_key(&number);
                if node.folder.kept.contains_key(&number) && !(was_removed && is_told) {
                    return Some(format!(
                        "the subscriber on machine {machine} skipped message {number}"
                    ));
                }
                // If all traces of a message are lost, no node can report it. Nor do nodes tell each other about retired streams.
                let is_known =
                    || self.running().any(|(_, it)| it.folder.removed.contains_key(&number));
                if !is_told && is_known() && (was_removed || !self.may_have_retired(number)) {
                    return Some(format!(
                        "machine {machine} missed message {number} without a notice"
                    ));
                }
            }
        }
        None
    }
}
