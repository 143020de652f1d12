//! Takes old streams out of digests, so that these don't grow with every start of every node.
//!
//! A stream is *spent* when the node has forgotten all its rumors. Most spent streams *retire*:
//! digests and summaries leave them out. All nodes follow the same rule, so their summaries soon
//! agree again. A node still remembers a retired stream for a long time, in case a peer that keeps
//! rumors longer offers them again.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::hash::BuildHasher as _;
use core::mem;
use core::time::Duration;

use super::{Stream, StreamId, Streams};
use crate::{Instant, Node, NodeId};

/// How long a stream stays in digests after a peer has offered its rumors again. A guess.
const RECALLED_FOR: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(super) struct Retired {
    /// The places of the retired streams, in the order in which they retired.
    pub(super) streams: VecDeque<u32>,
    /// The streams that peers have offered again, and when.
    recalled: BTreeMap<StreamId, Instant>,
    /// The places of streams that the node no longer remembers.
    pub(super) free: Vec<u32>,
}

/// The result of [`Node::retire`]. Each stream is given as its origin and its incarnation.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Retirement {
    /// The streams that have left the digests.
    pub retired: Vec<(NodeId, u64)>,
    /// The streams that the node no longer remembers. If their rumors come again, they count as new.
    pub dropped: Vec<(NodeId, u64)>,
}

impl Node {
    /// Takes streams out of digests whose rumors are all [forgotten](crate::Input::Forget). A host
    /// calls this from time to time, with the same `spent_max` at all nodes.
    ///
    /// Some of these streams stay, so that a node that was away learns that it has missed rumors:
    /// the last one of each member, the one before each stream with rumors, and the `spent_max` with
    /// the highest incarnations.
    ///
    /// The node remembers the `retired_max` streams that have retired last.
    pub fn retire(&mut self, spent_max: usize, retired_max: usize) -> Retirement {
        let members = self.members.clone();
        self.retire_among(spent_max, retired_max, |node| members.is_peer(node))
    }

    /// Like [`retire`](Self::retire), for a node whose peers are only some of the members.
    pub fn retire_among(
        &mut self,
        spent_max: usize,
        retired_max: usize,
        is_member: impl Fn(crate::NodeId) -> bool,
    ) -> Retirement {
        let Streams { list, index, hasher, own, retired, .. } = &mut self.streams;
        let retired = retired.get_or_insert_default();
        retired.recalled.retain(|_, at| self.now - *at < RECALLED_FOR);
        let free = BTreeSet::from_iter(&retired.free);
        let known = list.iter().zip(0..).filter(|(_, at)| !free.contains(at));
        let known: BTreeMap<_, u32> = known.map(|(stream, at)| (stream.id, at)).collect();
        let (mut spent, mut listed, mut dropped) = (Vec::new(), Vec::new(), Vec::new());
        let mut next = None;
        for (&id, &at) in known.iter().rev() {
            let (stream, origin) = (&list[at as usize], id.0);
            if stream.known_in((1, u32::MAX.into())).next().is_none() {
                // Only this node knows that it had this incarnation.
                dropped.extend((at != *own).then_some(at));
                continue;
            }
            let has_rumors = stream.held_in((1, u64::MAX)).next().is_some();
            let is_needed = match next.replace((origin, has_rumors)) {
                Some((same, next_has_rumors)) if same == origin => next_has_rumors,
                _ => origin == self.me || is_member(origin),
            };
            let stays = has_rumors || is_needed || at == *own || retired.recalled.contains_key(&id);
            if stays { listed.push((id, at)) } else { spent.push((id, at)) }
        }
        spent.sort_unstable_by_key(|&((origin, incarnation), _)| (incarnation, origin));
        listed.extend(spent.drain(spent.len().saturating_sub(spent_max)..));

        let mut done = Retirement::default();
        for (id, at) in spent {
            if !mem::replace(&mut list[at as usize].is_retired, true) {
                self.digester.count(&list[at as usize].digest(usize::MAX), -1);
                retired.streams.push_back(at);
                done.retired.push(id);
            }
        }
        dropped.extend(retired.streams.drain(..retired.streams.len().saturating_sub(retired_max)));
        for at in dropped {
            let (id, stream) = (list[at as usize].id, &mut list[at as usize]);
            *stream = Stream::new(id);
            stream.is_retired = true;
            index.find_entry(hasher.hash_one(id), |it| *it == at).expect("it has one").remove();
            retired.free.push(at);
            done.dropped.push(id);
        }
        // For example, a member may have come back.
        listed.into_iter().for_each(|(id, _)| _ = self.recall(id));
        done
    }

    /// A peer offers a rumor. If its stream is retired, digests must list it again, or the peer would
    /// never stop. Returns whether that is the case.
    pub(crate) fn on_offered(&mut self, id: StreamId) -> bool {
        let is_recalled = self.recall(id);
        if is_recalled {
            self.streams.retired.get_or_insert_default().recalled.insert(id, self.now);
        }
        is_recalled
    }

    /// Takes a stream back into digests. Returns whether it was retired.
    pub(crate) fn recall(&mut self, id: StreamId) -> bool {
        let streams = &mut self.streams;
        let at = streams.retired.as_ref().and_then(|_| streams.place_of(id));
        let Some(at) = at.filter(|&at| streams.list[at as usize].is_retired) else { return false };
        streams.list[at as usize].is_retired = false;
        streams.retired.get_or_insert_default().streams.retain(|it| *it != at);
        self.digester.count(&streams.list[at as usize].digest(usize::MAX), 1);
        true
    }
}
