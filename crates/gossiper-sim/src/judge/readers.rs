//! A named reader only moves forward, and only over messages that it has got.

use std::collections::BTreeSet;

use super::{Guarantee, Judge};
use crate::acts::{Does, topic_of};
use crate::host::{Item, Page};

/// The history of a named reader.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The messages that it has tried to acknowledge.
    got: BTreeSet<usize>,
    /// Those that an acknowledgement covers for certain.
    covered: BTreeSet<usize>,
    /// The messages that were gone when it got a notice.
    excused: BTreeSet<usize>,
    /// Whether a client has removed it. Nodes may then rightly repeat messages.
    pub(super) was_removed: bool,
}

fn numbers(items: &[Item]) -> impl Iterator<Item = usize> {
    items.iter().filter_map(|item| match item {
        Item::Message(message) => Some(message.number),
        _ => None,
    })
}

impl Judge<'_> {
    /// The readers that clients have used.
    pub(crate) fn readers(&self) -> Vec<usize> {
        self.readers.keys().copied().collect()
    }

    /// Whether a call for this reader is under way at a machine. A node makes one at a time.
    pub(crate) fn is_reader_busy(&self, machine: usize, name: usize) -> bool {
        self.nodes[machine].acting.iter().any(|&it| self.acts[it].does.reader() == Some(name))
    }

    /// A machine offers a reader these items.
    pub(crate) fn on_offered(&mut self, machine: usize, name: usize, page: &Page) {
        let mut reader = self.readers.remove(&name).unwrap_or_default();
        let offered = BTreeSet::from_iter(numbers(&page.items));
        let is_told = page.items.iter().any(|item| matches!(item, Item::Truncated));
        if is_told {
            reader.excused.extend(self.excused_by_notice(machine, topic_of(name)));
        }
        // Until the cluster has settled, a node may lack any acknowledgement.
        let is_known = is_told && self.is_settled && !reader.was_removed;
        let acts = self.acts.iter().filter(|it| is_known && it.does.reader() == Some(name));
        let read = acts.filter(|it| self.is_safe(it)).flat_map(|it| &it.seen).copied().collect();
        self.check_client_notice(machine, topic_of(name), &read, is_told);
        let folder = &mut self.nodes[machine].folder;
        let acknowledged = folder.acknowledged.entry(name).or_default();
        let again = offered.intersection(acknowledged).next().copied();
        let mut skipped = None;
        if page.is_all {
            for &number in folder.kept.keys().filter(|number| !offered.contains(number)) {
                let message = &self.published[number];
                let is_excused =
                    reader.excused.contains(&number) || page.has_doubt && message.is_forgotten;
                if reader.covered.contains(&number) && self.published[number].removed_at.is_none() {
                    acknowledged.insert(number);
                } else if topic_of(name).is_none_or(|topic| topic == message.topic)
                    && !reader.got.contains(&number)
                    && !is_excused
                {
                    skipped = Some(number);
                }
            }
        }
        let again = again.filter(|&number| !reader.was_removed && !self.is_forked(number));
        self.check(Guarantee::Forward, again.is_none(), || {
            let number = again.unwrap_or_default();
            format!("reader {name} gets message {number} again at machine {machine}")
        });
        self.check(Guarantee::Complete, skipped.is_none(), || {
            let number = skipped.unwrap_or_default();
            format!("reader {name} skips message {number} at machine {machine}")
        });
        self.readers.insert(name, reader);
    }

    /// Whether a message's publisher was restored from a backup, so its history isn't one sequence.
    fn is_forked(&self, number: usize) -> bool {
        let by = self.published[number].by;
        self.published.iter().any(|it| it.by == by && it.is_forgotten)
    }

    /// A reader acknowledges the items that it has just got. Returns the number of that act.
    pub(crate) fn acknowledge(&mut self, machine: usize, name: usize, items: &[Item]) -> usize {
        let number = self.act(machine, Does::AcknowledgeLate(name));
        let reader = self.readers.entry(name).or_default();
        reader.got.extend(numbers(items));
        // Progress never covers an open gap, so it can't cover the messages behind one.
        if !self.nodes[machine].folder.has_open_gap {
            reader.covered.extend(numbers(items));
            self.acts[number].seen.extend(numbers(items));
        }
        number
    }

    /// A message among these items that the reader has acknowledged at some node.
    pub(crate) fn repeated(&self, machine: usize, name: usize, items: &[Item]) -> Option<String> {
        if self.readers[&name].was_removed {
            return None;
        }
        let acts = self.acts.iter().filter(|it| it.does.reader() == Some(name) && self.is_safe(it));
        let acts = Vec::from_iter(acts);
        let number = numbers(items)
            .find(|it| acts.iter().any(|act| act.seen.contains(it)) && !self.is_forked(*it))?;
        Some(format!("reader {name} gets message {number} again at machine {machine}"))
    }

    /// All nodes know that a reader is removed, so it has acknowledged nothing.
    pub(crate) fn reset_reader(&mut self, name: usize) {
        self.readers.insert(name, Reader { was_removed: true, ..Reader::default() });
    }
}
