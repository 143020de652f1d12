//! When a `Truncated` is justified, and which messages it excuses.

use std::collections::BTreeSet;

use super::{Effect, Guarantee, Judge};
use crate::scenario::{Keep, What};

impl Judge<'_> {
    /// The messages that a notice at a machine stands for, in one topic or in all: those that are gone.
    ///
    /// A message that the machine still holds is excused only if its publisher was restored from a backup without
    /// it. A bookmark can't say whether such a message was read.
    pub(super) fn excused_by_notice(&self, machine: usize, topic: Option<usize>) -> Vec<usize> {
        let folder = &self.nodes[machine].folder;
        // On a full volume, one write can store a message and apply retention to it, so that no subscriber sees it.
        let mut incidents = self.scenario.incidents.iter().filter(|it| it.at_ms <= self.now);
        let was_full = self.nodes[machine].full_until > 0
            || incidents.any(|it| it.machine == machine && it.what == What::FullDisk);
        let is_gone = |&number: &usize| {
            let message = &self.published[number];
            // A start can bring back a message that was removed for lack of room.
            let was_removed =
                folder.removed.contains_key(&number) || folder.unseen.contains(&number);
            let is_missed = message.is_removed()
                || folder.overtaken.contains(&number)
                || was_full && self.expiry(machine, number).is_some();
            was_removed
                || message.is_covered
                || message.is_forgotten
                || is_missed && !folder.kept.contains_key(&number)
        };
        self.numbers_in(topic).into_iter().filter(is_gone).collect()
    }

    fn numbers_in(&self, topic: Option<usize>) -> Vec<usize> {
        topic.map_or_else(|| (0..self.published.len()).collect(), |it| self.topics[it].clone())
    }

    /// A node has told all topics that the history before a preview is lost.
    pub(crate) fn on_lost_history(&mut self, machine: usize) {
        let may_be_lost = self.has_lost_knowledge()
            || self.has_unknown_loss
            || self.outcome.limits.0.contains_key("member expires");
        self.outcome.limits.add("lost history", 1);
        self.count(Guarantee::Isolated, Effect::SpareNotice, may_be_lost, || {
            format!("machine {machine} reports a lost history, although no node has lost data")
        });
        self.nodes[machine].folder.has_lost_history = true;
    }

    /// Whether a node has lost its data, or couldn't write. It then takes the knowledge of topics with it.
    fn has_lost_knowledge(&self) -> bool {
        self.nodes.iter().any(|it| it.replaced_at.is_some() || it.faulty_until > 0)
    }

    /// Whether a machine may have missed a message whose topic no member could tell it.
    fn may_have_unknown_loss(&mut self, machine: usize) -> bool {
        let (node, folder) = (&self.nodes[machine], &self.nodes[machine].folder);
        let is_unknown = folder.has_open_gap
            || folder.has_lost_history
            || node.faulty_until > 0
            || folder.has_gap && (self.has_unknown_loss || self.has_lost_knowledge());
        self.outcome.limits.add("loss of an unknown topic", is_unknown.into());
        is_unknown
    }

    fn may_be_gone(&self, number: usize) -> bool {
        self.published[number].is_removed()
            || (0..self.nodes.len())
                .any(|at| self.expiry(at, number).or(self.shortage(at)).is_some())
    }

    /// Whether a topic may have lost messages that aren't plain: changes, requests, and short-lived ones.
    pub(super) fn may_have_cut_acts(&self, topic: usize) -> bool {
        let (count, bytes) = self.acts_in(topic, |_| true);
        let plain = &self.topics[topic];
        let plain_bytes = plain.last().map_or(0, |&last| self.published[last].topic_bytes);
        let is_beyond = match self.scenario.topics[topic] {
            Keep::Count(most) => count + plain.len() > most,
            Keep::Bytes(most) => bytes + plain_bytes > most,
            Keep::Forever | Keep::Age(_) => false,
        };
        let may_remove = |at: usize| {
            let age = self.scenario.age_ms(at, topic);
            self.nodes[at].was_short
                || self.shortage(at).is_some()
                || age.is_some_and(|ms| self.now + 2 * self.tolerance_ms(0) >= ms)
        };
        self.may_have_cut_chat(topic)
            || count > 0
                && (is_beyond || self.was_removed(topic) || (0..self.nodes.len()).any(may_remove))
    }

    /// The subscriber of a machine gets a notice. Its topic must have lost messages.
    pub(super) fn check_notice(&mut self, machine: usize, topic: usize) {
        let is_unknown = self.may_have_unknown_loss(machine);
        let holds = self.lossy.contains(&topic)
            || self.topics[topic].iter().any(|&number| self.may_be_gone(number))
            || self.may_have_cut_acts(topic);
        self.count(Guarantee::Isolated, false_alarm(is_unknown), holds, || {
            format!("machine {machine} reports a loss in topic {topic}, which has lost nothing")
        });
    }

    /// A client that moves between nodes has read one topic or all, and `is_told` whether it has got a notice. It must
    /// get none unless a message is gone that isn't among those that it has `read`.
    pub(super) fn check_client_notice(
        &mut self,
        machine: usize,
        topic: Option<usize>,
        read: &BTreeSet<usize>,
        is_told: bool,
    ) {
        if !is_told {
            return self.check(Guarantee::Isolated, true, String::new);
        }
        // A bookmark can also name a stream that is lost with its disk, or that has retired.
        let is_unknown = self.may_have_unknown_loss(machine)
            || self.nodes.iter().any(|it| it.replaced_at.is_some())
            || self.has_retired_streams();
        let mut topics = topic.map_or(0..self.topics.len(), |topic| topic..topic + 1);
        let mut unread = self.numbers_in(topic).into_iter().filter(|it| !read.contains(it));
        // The pattern also matches the small topics that only acts use.
        let has_own_topics = topic.is_none()
            && !self.scenario.shares_topic
            && self.acts.iter().any(|act| act.does.uses_own_topic());
        let holds = has_own_topics
            || unread.any(|number| self.may_be_gone(number))
            || topics.any(|topic| self.may_have_cut_acts(topic) || self.was_removed(topic));
        self.count(Guarantee::Isolated, false_alarm(is_unknown), holds, || {
            format!("a client that has missed nothing gets a notice at machine {machine}")
        });
    }

    /// A machine that has a value whose message no node has ever shown. Its topic must report that loss.
    pub(crate) fn has_value_without_message(&self, machine: usize) -> bool {
        let node = &self.nodes[machine];
        let is_lost = |number: usize| {
            self.running().all(|(_, node)| !node.folder.change_messages.contains(&number))
        };
        // An absent member may still bring the message.
        self.reaches_all(machine) && node.shown.values.into_iter().flatten().any(is_lost)
    }
}

fn false_alarm(is_topic_unknown: bool) -> Effect {
    if is_topic_unknown { Effect::BlanketNotice } else { Effect::SpareNotice }
}
