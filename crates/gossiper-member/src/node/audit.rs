//! Asks a peer which of some messages it doesn't have on its disk now. Digests can't tell, because they
//! also list what a node has removed.

use std::collections::BTreeMap;

use gossiper_core::{NodeId, RumorId, StreamDigest};
use tokio::sync::oneshot;

use super::{Node, Output};
use crate::format::packet::Packet;
use crate::format::packet::Size;
use crate::log::write::commit::Task;
use crate::model::ranges::{digests_of, ids_of};

/// How many messages a question may name. The peer does nothing else while it looks them up.
pub const AUDITED_MAX: usize = 32_768;

/// A peer's answer.
#[derive(Debug)]
pub struct Audited {
    /// The messages that it doesn't have, in the order of their ids.
    pub lacking: Vec<RumorId>,
    /// How much it keeps of each topic in the question.
    pub sizes: Vec<Size>,
}

/// This node's own questions, by number. The application decides how long it waits.
#[derive(Default)]
pub(super) struct Audits(BTreeMap<u64, oneshot::Sender<Audited>>);

impl Node {
    pub(super) fn audit(
        &mut self,
        to: NodeId,
        ids: &[RumorId],
        topics: Vec<String>,
        answer: oneshot::Sender<Audited>,
    ) {
        debug_assert!(ids.len() <= AUDITED_MAX);
        let query = self.next_query();
        self.audits.0.retain(|_, answer| !answer.is_closed());
        self.audits.0.insert(query, answer);
        let packet = Packet::Audit { query, rumors: digests_of(ids.iter().copied()), topics };
        self.outputs.push(Output::Send { to, packet });
    }

    /// The answer waits until everything is synced.
    pub(super) fn on_audit(
        &mut self,
        from: NodeId,
        query: u64,
        rumors: &[StreamDigest],
        topics: &[String],
    ) {
        let damaged = self.log.damaged_ids();
        let asked = ids_of(rumors).take(AUDITED_MAX);
        let lacking = digests_of(asked.filter(|id| !self.core.holds(*id) || damaged.contains(id)));
        self.batch.tasks.push(Task::StoreHidden);
        let sizes = topics.iter().take(AUDITED_MAX).map(|topic| self.log.size(topic)).collect();
        self.batch.packets.push((from, Packet::Audited { query, lacking, sizes }));
    }

    pub(super) fn on_audited(&mut self, query: u64, lacking: &[StreamDigest], sizes: Vec<Size>) {
        if let Some(answer) = self.audits.0.remove(&query) {
            _ = answer
                .send(Audited { lacking: ids_of(lacking).take(AUDITED_MAX).collect(), sizes });
        }
    }
}
