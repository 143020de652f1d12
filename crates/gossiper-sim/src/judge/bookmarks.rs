//! The messages that a client gets when it takes its bookmark from node to node.

use std::collections::BTreeSet;

use super::{Guarantee, Judge};
use crate::host::{Item, Page};
use crate::scenario::What;

/// The messages that the client of a topic has read.
#[derive(Debug, Default)]
pub(super) struct Roamer {
    numbers: BTreeSet<usize>,
    machine: Option<usize>,
    /// The messages that were gone when it got a notice.
    excused: BTreeSet<usize>,
    /// Whether it has been at a node that had stopped waiting for a message.
    has_met_gap: bool,
}

impl Judge<'_> {
    /// A restored publisher goes on without waiting for what it has forgotten, which is a gap, too.
    pub(crate) fn on_restored(&mut self, machine: usize) {
        let folder = &self.nodes[machine].folder;
        for (number, message) in self.published.iter_mut().enumerate() {
            message.is_forgotten |= message.by == machine && !folder.has_had(number);
        }
    }

    /// Whether a restore from a backup may have taken changes or requests from their publisher.
    fn has_forgotten_acts(&self, by: usize) -> bool {
        let mut restores = self.scenario.incidents.iter().filter(|it| it.what == What::Restore);
        restores.any(|it| {
            it.machine == by && self.acts.iter().any(|act| act.by == by && act.at <= it.at_ms)
        })
    }

    pub(crate) fn on_resumed(&mut self, machine: usize, topic: usize, page: &Page) {
        let mut client = self.roamers.remove(&topic).unwrap_or_default();
        let has_moved = client.machine.replace(machine).is_some_and(|last| last != machine);
        self.outcome.totals.add("resumed elsewhere", has_moved.into());
        let is_told = page.items.iter().any(|item| matches!(item, Item::Truncated));
        if is_told {
            client.excused.extend(self.excused_by_notice(machine, Some(topic)));
        }
        // A bookmark stops before a gap, so it may not cover all that the client has read.
        let read = if client.has_met_gap { &BTreeSet::new() } else { &client.numbers };
        self.check_client_notice(machine, Some(topic), read, is_told);
        for item in &page.items {
            match item {
                Item::Message(message) => {
                    let number = message.number;
                    let is_new = client.numbers.insert(number);
                    let by = self.published[number].by;
                    let was_restored = || {
                        self.published[..=number].iter().any(|it| it.by == by && it.is_forgotten)
                            || self.has_forgotten_acts(by)
                    };
                    let may_repeat =
                        !is_new && (client.has_met_gap || was_restored() || self.publishers() > 34);
                    self.outcome.limits.add("read again elsewhere", (!is_new).into());
                    self.check(Guarantee::Unrepeated, is_new || may_repeat, || {
                        format!(
                            "a client that resumed at machine {machine} got message {number} again"
                        )
                    });
                }
                Item::Truncated => {}
                Item::UnknownPosition => self.check(Guarantee::Continues, false, || {
                    format!("machine {machine} doesn't accept a bookmark")
                }),
            }
        }
        let folder = &self.nodes[machine].folder;
        client.has_met_gap |= folder.has_gap;
        if page.is_all {
            let missed = folder.kept.keys().chain(folder.removed.keys()).copied().find(|number| {
                let message = &self.published[*number];
                let is_excused =
                    client.excused.contains(number) || page.has_doubt && message.is_forgotten;
                message.topic == topic && !client.numbers.contains(number) && !is_excused
            });
            self.check(Guarantee::Continues, missed.is_none(), || {
                let number = missed.unwrap_or_default();
                format!("a client that resumed at machine {machine} missed message {number}")
            });
        }
        self.roamers.insert(topic, client);
    }
}
