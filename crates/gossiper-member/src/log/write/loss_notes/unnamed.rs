//! The note about the losses that don't name their topics.
//!
//! It begins like the note of one topic, with the positions of all broad notices, and the ids of all messages without
//! a named topic. Version 0.5 reads only these fields, and so tells all topics. It drops the others when it starts.

use std::sync::Arc;

use bytes::Bytes;

use super::{decode_loss, encode_loss};
use crate::format::attribution::{Crowd, take_progress};
use crate::format::fields::{Field, Malformed, Reader, put_ids, put_list};
use crate::format::topic_filter::TopicFilter;
use crate::log::index::losses::Losses;
use crate::log::index::losses::broad::{Broad, BroadNotices, Scope};
use crate::model::numbers::Position;
use crate::model::progress::Progress;

const UNATTRIBUTED: u64 = 3;
const CROWD_LOST: u64 = 4;
/// Its position, its index in [`SCOPES`], and its ids.
const NOTICE: u64 = 5;
const SCOPES: [Scope; 3] = [Scope::All, Scope::Awaited, Scope::Crowd];

/// The parts of [`Losses`] that the note has.
#[derive(Default)]
pub(super) struct Unnamed {
    pub(super) broad: BroadNotices,
    pub(super) crowd: Crowd,
    pub(super) unattributed: Progress,
}

impl Unnamed {
    pub(super) fn encode(losses: &Losses) -> Bytes {
        let (notices, unattributed, in_crowd) =
            (losses.broad.all(), losses.unattributed(), losses.unnoted());
        let all = unattributed.ids().iter().chain(in_crowd.ids()).copied().collect();
        let mut out = Vec::from(encode_loss(&losses.anywhere(), &all));
        if !out.is_empty() {
            put_ids(&mut out, UNATTRIBUTED, unattributed.ids());
            put_ids(&mut out, CROWD_LOST, in_crowd.ids());
        }
        for Broad { position, scope, lost } in notices {
            let scope = SCOPES.iter().position(|it| it == scope).unwrap_or(0) as u64;
            let ids = lost.iter().flat_map(Progress::ids);
            let ids = ids.flat_map(|id| [id.origin.0, id.incarnation, id.sequence]);
            put_list(&mut out, NOTICE, [position.0, scope].into_iter().chain(ids));
        }
        out.into()
    }

    /// `topics` is the note with the topics of the crowd.
    pub(super) fn decode(note: Bytes, topics: Bytes) -> Result<Self, Malformed> {
        let (mut reader, mut exact, mut is_exact) = (Reader(note.clone()), Self::default(), false);
        while !reader.is_empty() {
            match reader.field()? {
                Field::Bytes(UNATTRIBUTED, ids) => {
                    (exact.unattributed, is_exact) = (take_progress(ids)?, true)
                }
                Field::Bytes(CROWD_LOST, ids) => exact.crowd.lost = take_progress(ids)?,
                Field::Bytes(NOTICE, mut notice) => {
                    let position = Position(notice.number()?);
                    let scope = *SCOPES.get(notice.number()? as usize).unwrap_or(&Scope::All);
                    let lost = Some(take_progress(notice)?).filter(|it| !it.is_empty());
                    exact.broad.add(Broad { position, scope, lost }, Position::END);
                }
                _ => {}
            }
        }
        if !exact.crowd.is_empty() || exact.broad.all().iter().any(|it| it.scope == Scope::Crowd) {
            // Damage can take a note.
            is_exact &= !topics.is_empty();
            exact.crowd.topics = Arc::new(TopicFilter::take(Reader(topics))?);
        }
        if is_exact {
            return Ok(exact);
        }
        let (loss, mut broad) = (decode_loss(note)?, BroadNotices::default());
        for &position in loss.notices.positions() {
            broad.add(Broad::unknown(position), Position::END);
        }
        Ok(Self { broad, crowd: Crowd::default(), unattributed: loss.lost })
    }
}
