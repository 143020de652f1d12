//! Asks a peer which of some messages it doesn't have on its disk now. Digests can't tell, because they
//! also list what a node has removed.

use std::collections::BTreeMap;

use gossiper_core::{NodeId, RumorId, StreamDigest};
use tokio::sync::oneshot;

use crate::format::packet::{Packet, Size};
use crate::log::write::commit::Task;
use crate::model::ranges::{digests_of, ids_of};
use crate::node::context::Context;

/// The most messages that one query may name. The peer does nothing else while it looks them up.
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
pub(in crate::node) struct Audits(BTreeMap<u64, oneshot::Sender<Audited>>);

impl Audits {
    pub(in crate::node) fn ask(
        &mut self,
        cx: &mut Context,
        to: NodeId,
        ids: &[RumorId],
        topics: Vec<String>,
        answer: oneshot::Sender<Audited>,
    ) {
        debug_assert!(ids.len() <= AUDITED_MAX);
        let query = cx.next_query();
        self.0.retain(|_, answer| !answer.is_closed());
        self.0.insert(query, answer);
        let packet = Packet::Audit { query, rumors: digests_of(ids.iter().copied()), topics };
        cx.send(to, packet);
    }

    /// The answer waits until everything is synced.
    pub(in crate::node) fn on_query(
        cx: &mut Context,
        from: NodeId,
        query: u64,
        rumors: &[StreamDigest],
        topics: &[String],
    ) {
        let damaged = cx.log.damaged_ids();
        let asked = ids_of(rumors).take(AUDITED_MAX);
        let lacking = digests_of(asked.filter(|id| !cx.core.holds(*id) || damaged.contains(id)));
        cx.batch.tasks.push(Task::StoreHidden);
        let sizes = topics.iter().take(AUDITED_MAX).map(|topic| cx.log.size(topic)).collect();
        cx.batch.packets.push((from, Packet::Audited { query, lacking, sizes }));
    }

    pub(in crate::node) fn on_answer(
        &mut self,
        query: u64,
        lacking: &[StreamDigest],
        sizes: Vec<Size>,
    ) {
        if let Some(answer) = self.0.remove(&query) {
            _ = answer
                .send(Audited { lacking: ids_of(lacking).take(AUDITED_MAX).collect(), sizes });
        }
    }
}
