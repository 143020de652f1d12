//! Checks the short-lived messages that the tail of each node yields.

use std::collections::{BTreeMap, BTreeSet};

use super::acts::Acted;
use super::retention::TOLERANCE_MS;
use super::{Guarantee, Judge, OVERHEAD};
use crate::acts::{CHAT_MS, Does};
use crate::scenario::Keep;

/// A short-lived message: the number of its act, and its index there.
type Said = (usize, usize);

/// The messages that the tail of a node has yielded since its start.
#[derive(Debug, Default)]
pub(super) struct Heard {
    all: BTreeSet<Said>,
    /// The newest of these for each publisher and era.
    newest: BTreeMap<(usize, u32), Said>,
}

impl Judge<'_> {
    pub(crate) fn on_live(&mut self, machine: usize, act: usize, index: usize) {
        let Acted { at, by, era, .. } = self.acts[act];
        let age = self.now - at;
        // A packet that tells the publisher's clock can be held up, and a restart can lose time.
        let error = TOLERANCE_MS + self.held_up_ms(by, self.now);
        let may_seem_younger = self.ageless_until > 0 || self.scenario.limits_rates();
        self.outcome.totals.add("live deliveries", 1);
        self.check(Guarantee::Fresh, age <= CHAT_MS + error || may_seem_younger, || {
            format!("machine {machine} delivered a message of act {act} after {age} ms")
        });

        let node = &mut self.nodes[machine];
        let is_new = node.heard.all.insert((act, index));
        let newest = node.heard.newest.entry((by, era)).or_default();
        *newest = (act, index).max(*newest);
        let is_in_order = *newest == (act, index) || node.folder.has_open_gap;
        self.check(Guarantee::Live, is_new && is_in_order, || {
            format!("machine {machine} delivered message {index} of act {act} twice or late")
        });
    }

    /// Whether a limit may have removed a short-lived message of a topic before the end of its life.
    pub(super) fn may_have_cut_chat(&self, topic: usize) -> bool {
        let is_chat = |act: &&Acted| matches!(act.does, Does::Chat(it, _) if it == topic);
        self.may_cut_chat(topic, self.acts.iter().filter(is_chat).count())
    }

    /// The same for the messages of one act. Only the first goes to the act's topic, and only messages that live at the
    /// same time can displace it. After the notice of that loss, a tail gets none of the others.
    fn may_be_displaced(&self, act: &Acted) -> bool {
        let Does::Chat(topic, _) = act.does else { return false };
        let rivals = self.acts.iter().filter(|rival| {
            matches!(rival.does, Does::Chat(it, _) if it == topic)
                && rival.at.abs_diff(act.at) <= CHAT_MS + TOLERANCE_MS
        });
        self.may_cut_chat(topic, rivals.count())
    }

    /// Whether a topic may be unable to keep this many short-lived messages.
    fn may_cut_chat(&self, topic: usize, count: usize) -> bool {
        let is_beyond = match self.scenario.topics[topic] {
            Keep::Count(most) => count > most,
            Keep::Bytes(most) => count as u64 * OVERHEAD > most,
            Keep::Forever | Keep::Age(_) => false,
        };
        is_beyond || count > 0 && (0..self.nodes.len()).any(|at| self.shortage(at).is_some())
    }

    /// A message from this time on that a node hasn't delivered.
    pub(crate) fn unheard(&self, since: u64) -> Option<String> {
        let acts = self.acts.iter().enumerate().filter(|(_, act)| act.at >= since);
        let mut said = acts.flat_map(|(number, act)| {
            let count = if let Does::Chat(_, count) = act.does { count } else { 0 };
            (0..count).map(move |index| (number, index))
        });
        said.find_map(|(act, index)| {
            let is_cut = self.may_be_displaced(&self.acts[act]);
            let (machine, _) = self.running().find(|(_, it)| {
                !(it.heard.all.contains(&(act, index)) || is_cut && it.folder.has_gap)
            })?;
            Some(format!("machine {machine} never delivered message {index} of act {act}"))
        })
    }
}
