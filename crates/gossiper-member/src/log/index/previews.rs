//! Changes of keys that take effect ahead of their place in the history.
//!
//! A preview is a copy of a peer's message, with an offset of its own. It counts for keys and their watchers.
//! Subscribers of messages, the reorder buffer, and the protocol core don't know of it, so the original still
//! arrives in its turn, and then takes the preview's place. If no member has the original, subscribers get a notice
//! (`node/ask/hearsay.rs`).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::{array, mem};

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::Log;
use super::age::Times;
use super::entry::{Entry, Head};
use super::footprint::{MESSAGE_BYTES, least_memory_of};
use super::messages::{OVERHEAD_BYTES, Stored};
use super::topic::Shown;
use crate::format::fields::{put_bytes, put_number, take_number};
use crate::format::meaning::{Meaning, hash};
use crate::format::record::Record;
use crate::model::numbers::{Offset, Position};
use crate::model::ranges::stream_of;
use crate::model::time::WallTime;

/// How many previews a question looks at while it holds the log's lock.
const AT_ONCE: usize = 8_192;

/// How many previews are unpacked at a time.
const SHOWN_AT_ONCE: usize = if cfg!(test) { 4 } else { 256 };

/// A preview that has no effect yet. The record itself may be on disk only.
///
/// A new node has one for each key of the cluster. So it takes less memory than its key will take in the index, and gives
/// most of that back as it takes effect.
#[derive(Debug)]
pub(crate) struct Preview {
    pub(crate) offset: Offset,
    topic: Arc<str>,
    /// The [`numbers`](Self::numbers), the key with its length, and the encoded meaning without the key.
    packed: Box<[u8]>,
}

impl Preview {
    /// Returns `None` if the message changes no keys. Previews of one topic share its name with the `last`.
    pub(crate) fn new(head: Head<'_>, bytes: u32, last: Option<&Self>) -> Option<Self> {
        let Head { offset, id, topic, published, operation, .. } = head;
        let mut meaning = operation?.meaning()?;
        let bare_bytes = operation?.layout.bare_len(&meaning);
        let key = match &mut meaning {
            Meaning::Value { key, .. } => mem::take(key),
            Meaning::Clear { .. } => Arc::default(),
            Meaning::Request { .. } => return None,
        };
        let mut packed = Vec::with_capacity(128);
        for number in [
            id.origin.0,
            id.incarnation,
            id.sequence,
            bytes.into(),
            bare_bytes.into(),
            published.0 as u64,
        ] {
            put_number(&mut packed, number);
        }
        put_bytes(&mut packed, key.as_bytes());
        packed.extend(meaning.encode());
        let shared = last.filter(|last| *last.topic == *topic).map(|last| last.topic.clone());
        Some(Self {
            offset,
            topic: shared.unwrap_or_else(|| topic.into()),
            packed: packed.as_slice().into(),
        })
    }

    /// The first of these, and the bytes after them: the three parts of its id, its size, its bare size, and its time.
    fn numbers<const N: usize>(&self) -> ([u64; N], &[u8]) {
        let mut rest = &*self.packed;
        (array::from_fn(|_| take_number(&mut rest).expect("`new` has encoded it")), rest)
    }

    pub(crate) fn id(&self) -> RumorId {
        let ([origin, incarnation, sequence], _) = self.numbers();
        RumorId { origin: NodeId(origin), incarnation, sequence }
    }

    /// The key, which is empty for the removal of a topic, and the rest of the meaning.
    fn key_and_fields(&self) -> (&[u8], &[u8]) {
        let ([.., len], rest) = self.numbers::<7>();
        rest.split_at(len as usize)
    }

    fn meaning(&self) -> Option<Meaning> {
        let (name, fields) = self.key_and_fields();
        let mut meaning = Meaning::decode(fields).expect("`new` has encoded it");
        if let Some(Meaning::Value { key, .. }) = &mut meaning {
            *key = String::from_utf8_lossy(name).into();
        }
        meaning
    }

    /// It doesn't say yet how far its publisher's clock is ahead.
    fn unpack(self, position: Position) -> Shown {
        let (([.., bytes, bare_bytes, published], _), meaning) =
            (self.numbers::<6>(), self.meaning());
        Shown {
            position,
            id: self.id(),
            bytes: bytes as u32,
            bare_bytes: bare_bytes as u32,
            published: WallTime(published as i64),
            ahead_ms: None,
            attempt: meaning.as_ref().and_then(|it| it.attempt(&self.topic)),
            meaning,
            lifetime: None,
        }
    }

    /// The same for a message in memory.
    pub(crate) fn of(entry: &Entry, last: Option<&Self>) -> Option<Self> {
        let Entry { offset, position, id, ref record } = *entry;
        let (topic, published, operation) =
            (record.topic(), record.published(), record.operation());
        let head = Head { offset, position, id, topic, published, operation, lifetime: None };
        Self::new(head, record.as_bytes().len() as u32, last)
    }

    /// About how much memory or disk it takes.
    pub(crate) fn size(&self) -> usize {
        let ([.., bytes], _) = self.numbers::<4>();
        bytes as usize + OVERHEAD_BYTES
    }

    fn key(&self) -> &str {
        str::from_utf8(self.key_and_fields().0).expect("`new` has encoded a string")
    }

    /// The least memory that its key will take in the index. That is also about what the preview takes until then.
    pub(super) fn least_memory(&self) -> u64 {
        MESSAGE_BYTES + least_memory_of(self.key())
    }

    /// Takes out the previews that lose against another one for the same key. The rest keep their order.
    pub(crate) fn take_replaced(previews: &mut Vec<Self>) -> Vec<Self> {
        let mut is_replaced = vec![false; previews.len()];
        // Sorting by hashes first is faster, because it rarely has to read a name.
        let name = |at: usize| (previews[at].topic.as_bytes(), previews[at].key_and_fields().0);
        let mut sorted = Vec::with_capacity(previews.len());
        for (at, (topic, key)) in (0..previews.len()).map(name).enumerate() {
            sorted.extend((!key.is_empty()).then(|| (hash(topic) ^ hash(key), at)));
        }
        let rank = |at: usize| match previews[at].meaning()? {
            Meaning::Value { version, .. } => Some((name(at), version, previews[at].id(), at)),
            _ => None,
        };
        sorted.sort_unstable_by(|it, other| {
            it.0.cmp(&other.0).then_with(|| rank(it.1).cmp(&rank(other.1)))
        });
        for (it, next) in sorted.iter().zip(sorted.iter().skip(1)) {
            is_replaced[it.1] = it.0 == next.0 && name(it.1) == name(next.1);
        }
        let mut is_replaced = is_replaced.into_iter();
        previews.extract_if(.., |_| is_replaced.next() == Some(true)).collect()
    }
}

/// A batch arrives topic by topic, but a watcher of several topics must get each publisher's changes in order.
/// So the previews of one publisher swap places among themselves.
fn in_publishers_order(previews: Vec<Preview>) -> impl Iterator<Item = Preview> {
    let origins = Vec::from_iter(previews.iter().map(|preview| preview.id().origin));
    let mut left: BTreeMap<NodeId, Vec<u32>> = BTreeMap::new();
    for (&origin, at) in origins.iter().zip(0..) {
        left.entry(origin).or_default().push(at);
    }
    for own in left.values_mut() {
        own.sort_unstable_by_key(|&at| Reverse(previews[at as usize].id()));
    }
    let turns = Vec::from_iter(origins.iter().filter_map(|origin| left.get_mut(origin)?.pop()));
    let mut previews = Vec::from_iter(previews.into_iter().map(Some));
    previews.shrink_to_fit();
    turns.into_iter().filter_map(move |at| previews[at as usize].take())
}

impl Log {
    /// Leaves out the changes that the keys reflect already.
    pub(crate) fn retain_uncovered(&self, changes: &mut Vec<(RumorId, Record)>) {
        let index = self.lock();
        changes.retain(|&(id, _)| !index.coverage.contains(id));
    }

    /// Keeps previews that aren't stored yet.
    pub(crate) fn add_previews(&self, entries: &[Entry]) {
        let mut index = self.lock();
        for &Entry { offset, id, ref record, .. } in entries {
            index.messages.add_preview(offset, Stored { id, record: record.clone() });
        }
    }

    /// The least memory that these previews will add to the keys.
    pub(crate) fn memory_of_new_keys(&self, previews: &[Preview]) -> u64 {
        let mut bytes = 0;
        for part in previews.chunks(AT_ONCE) {
            self.let_others_in();
            let index = self.lock();
            let is_new = |preview: &&Preview| {
                index.keys(&preview.topic).is_none_or(|keys| keys.get(preview.key()).is_none())
            };
            bytes += part.iter().filter(is_new).map(Preview::least_memory).sum::<u64>();
        }
        bytes
    }

    /// Warns if the node has too little memory for keys that grow by so many bytes.
    pub(crate) fn expect_keys(&self, bytes: u64) {
        self.lock().review_shortage(bytes);
    }

    /// Removes previews that will never take effect.
    pub(crate) fn drop_previews(&self, previews: &[Preview]) {
        let mut index = self.lock();
        for preview in previews {
            index.messages.remove(preview.offset.position());
        }
    }

    /// Whether the entry with this offset is a preview.
    pub fn is_preview(&self, offset: Offset) -> bool {
        self.lock().messages.is_preview(offset)
    }

    /// How many previews wait for their originals, or for the rest of their batch.
    pub fn preview_count(&self) -> usize {
        self.lock().messages.preview_count()
    }

    /// The offset of the last preview.
    pub(crate) fn last_preview(&self) -> Option<Offset> {
        self.lock().messages.previews_after(Offset::START).next_back()
    }

    /// The first preview after `explained` whose original `is_missing`, and that no notice for all topics follows.
    /// This moves `explained` up to that preview, in steps if there are many.
    ///
    /// A preview keeps its offset at a restart, and a notice its position. So no loss is reported twice.
    pub(crate) fn next_unreported_preview(
        &self,
        explained: &mut Offset,
        is_missing: impl Fn(RumorId) -> bool,
    ) -> Option<RumorId> {
        let index = self.lock();
        for offset in index.messages.previews_after(*explained).take(AT_ONCE) {
            let mut later =
                index.losses.broad.all().iter().filter(|it| it.position.offset() > offset);
            if let Some(id) = index.messages.id_of(offset).filter(|&id| is_missing(id))
                && !later.any(|notice| notice.reports(id))
            {
                return Some(id);
            }
            *explained = offset;
        }
        None
    }

    /// The ids of the previews that have taken effect, among these ids in rising order.
    pub(crate) fn previews_among(&self, ids: &[RumorId]) -> Vec<RumorId> {
        let (mut found, mut after) = (Vec::new(), Offset::START);
        let index = self.lock();
        let covered = Vec::from_iter(ids.iter().copied().filter(|&id| index.coverage.contains(id)));
        drop(index);
        while found.len() < covered.len() {
            self.let_others_in();
            let messages = &self.lock().messages;
            let offsets = Vec::from_iter(messages.previews_after(after).take(AT_ONCE));
            let Some(&last) = offsets.last() else { break };
            let previews = offsets.into_iter().filter_map(|offset| messages.id_of(offset));
            found.extend(previews.filter(|id| covered.binary_search(id).is_ok()));
            after = last;
        }
        found
    }

    /// How many batches of previews have taken effect since the start.
    pub fn batches_shown(&self) -> u64 {
        self.lock().batches_shown
    }

    /// Lets `batches` batches of previews take effect, at the positions after `after`. Readers see all of
    /// them or none, together with the coverage that a peer has `vouched` for.
    pub(crate) fn show_previews(
        &self,
        previews: Vec<Preview>,
        after: Position,
        vouched: &[StreamDigest],
        batches: u64,
    ) {
        let previews = in_publishers_order(previews);
        let (mut sources, mut index) = (self.sources(), self.lock());
        let times = Times::new(&sources);
        index.coverage.vouch_for(vouched);
        index.batches_shown += batches;
        let (mut previews, mut position) = (previews.peekable(), after);
        while let Some(name) = previews.peek().map(|first| first.topic.clone()) {
            let mut run = Vec::new();
            while run.len() < SHOWN_AT_ONCE
                && let Some(preview) = previews.next_if(|it| it.topic == name)
            {
                position = position.next();
                index.messages.show(preview.offset, position);
                let mut shown = preview.unpack(position);
                index.coverage.add(shown.id);
                index.coverage.add_change(shown.id);
                shown.ahead_ms =
                    sources.on_message(stream_of(shown.id), shown.published, times.now);
                run.push(shown);
            }
            index.newest = index.newest.max(position);
            let has_expired = index.change_topic(&name, times.now, |topic, effects| {
                for shown in run {
                    effects.before = shown.position.previous();
                    topic.preview(shown, times, effects);
                }
            });
            index.review_shortage(0);
            if has_expired {
                sources.clock.note_soon();
            }
        }
        drop(sources);
        self.wake(index);
    }
}
