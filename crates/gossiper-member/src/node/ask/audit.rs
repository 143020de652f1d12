//! Asks a peer which of some messages it doesn't have on its disk now. Digests can't tell, because they
//! also list what a node has removed.

use std::collections::BTreeMap;

use gossiper_core::{NodeId, RumorId, StreamDigest};
use tokio::sync::oneshot;

use crate::format::packet::{Custody, Evicted, Headroom, Inventory, Packet};
use crate::log::write::commit::Task;
use crate::model::bugs::Bug;
use crate::model::id_set::IdSet;
use crate::model::ranges::{digests_of, ids_of};
use crate::node::context::Context;
use crate::node::past::Past;

/// The most messages that one query may name. The peer does nothing else while it looks them up.
pub const AUDITED_MAX: usize = 32_768;

/// A peer's answer. Each list of messages is in the order of their ids.
#[derive(Debug, Default)]
pub struct Audited {
    /// The messages that it doesn't have.
    pub lacking: Vec<RumorId>,
    /// Those of them of which it has a preview.
    pub previews: Vec<RumorId>,
    /// Those of them that have yet to reach it.
    pub awaited: Vec<RumorId>,
    /// See [`Inventory::custody`].
    pub custody: Custody,
    /// See [`Inventory::unaccounted`].
    pub unaccounted: Vec<RumorId>,
    /// See [`Inventory::headrooms`].
    pub headrooms: Vec<Headroom>,
    /// See [`Inventory::evicted`].
    pub evicted: Vec<Evicted>,
}

/// Both sides of the query.
pub(in crate::node) struct Audits {
    /// This node's own questions, by number, each with the peer that it went to. The application decides how long it waits.
    open: BTreeMap<u64, (NodeId, oneshot::Sender<Audited>)>,
    custody: Custody,
}

impl Audits {
    pub(in crate::node) fn new(past: &Past) -> Self {
        Self {
            open: BTreeMap::new(),
            custody: if past.is_on_disk { Custody::Disk } else { Custody::Memory },
        }
    }

    /// How this node keeps its messages while it stays.
    pub(in crate::node) fn custody(&self) -> Custody {
        self.custody
    }

    /// Opens a query, and returns the packet that asks it.
    pub(in crate::node) fn ask(
        &mut self,
        cx: &mut Context,
        to: NodeId,
        ids: &[RumorId],
        topics: Vec<String>,
        answer: oneshot::Sender<Audited>,
    ) -> Packet {
        debug_assert!(ids.len() <= AUDITED_MAX);
        let query = cx.next_query();
        self.open.retain(|_, (_, answer)| !answer.is_closed());
        self.open.insert(query, (to, answer));
        Packet::Audit { query, rumors: digests_of(ids.iter().copied()), topics }
    }

    /// A peer's connection has ended, so the application needn't wait for its answers.
    pub(in crate::node) fn on_disconnected(&mut self, peer: NodeId) {
        self.open.retain(|_, (to, _)| *to != peer);
    }

    /// The answer waits until everything is synced.
    pub(in crate::node) fn on_query(
        &self,
        cx: &mut Context,
        from: NodeId,
        query: u64,
        rumors: &[StreamDigest],
        topics: &[String],
    ) {
        if from != cx.me && cx.departures.is_leaving() && !Bug::LeaverConfirms.is_back() {
            // A wait for a write's reach doesn't read the custody, so the answer also says that no message has arrived.
            let (lacking, awaited) = (rumors.to_vec(), rumors.to_vec());
            let inventory =
                Inventory { lacking, awaited, custody: Custody::Leaving, ..Inventory::default() };
            return cx.send(from, Packet::Audited { query, inventory });
        }
        let damaged = cx.log.damaged_ids();
        let asked = ids_of(rumors).take(AUDITED_MAX);
        let lacking = digests_of(asked.filter(|id| !cx.core.holds(*id) || damaged.contains(id)));
        let missing = Vec::from_iter(lacking.iter().filter_map(|rumors| cx.core.missing(rumors)));
        // A damaged message waits for its copy, and mustn't pass for a removed one.
        let (broken, intact): (Vec<_>, Vec<_>) =
            ids_of(&lacking).partition(|id| damaged.contains(id));
        let awaited = digests_of(ids_of(&missing).chain(broken));
        let previews = digests_of(cx.log.previews_among(&intact));
        let headrooms = topics.iter().take(AUDITED_MAX).map(|it| cx.log.headroom(it)).collect();
        let (custody, (unaccounted, evicted)) = (self.custody, causes_of(cx, intact));
        let inventory =
            Inventory { lacking, previews, awaited, custody, unaccounted, headrooms, evicted };
        cx.batch.tasks.push(Task::StoreHidden);
        cx.batch.packets.push((from, Packet::Audited { query, inventory }));
    }

    pub(in crate::node) fn on_answer(&mut self, query: u64, inventory: Inventory) {
        let Some((_, answer)) = self.open.remove(&query) else { return };
        let Inventory { lacking, previews, awaited, custody, unaccounted, headrooms, evicted } =
            inventory;
        let [lacking, previews, awaited, unaccounted] = [lacking, previews, awaited, unaccounted]
            .map(|it| ids_of(&it).take(AUDITED_MAX).collect());
        _ = answer.send(Audited {
            lacking,
            previews,
            awaited,
            custody,
            unaccounted,
            headrooms,
            evicted,
        });
    }
}

/// See [`Inventory::unaccounted`] and [`Inventory::evicted`]. The log's records end with a stream, so nothing is known about
/// a retired one.
fn causes_of(cx: &Context, lacking: Vec<RumorId>) -> (Vec<StreamDigest>, Vec<Evicted>) {
    if lacking.is_empty() {
        return (Vec::new(), Vec::new());
    }
    let (unaccounted, held) = (cx.log.unaccounted(), IdSet::from_iter(&cx.core.held()));
    let evicted = cx.log.evicted_among(lacking.iter().copied().filter(|&id| held.contains(id)));
    let is_unaccounted = |&id: &RumorId| unaccounted.covers(id) || !held.contains(id);
    (digests_of(lacking.into_iter().filter(is_unaccounted)), evicted)
}
