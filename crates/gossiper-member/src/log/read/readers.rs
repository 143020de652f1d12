//! Readers: durable consumers, whose progress the cluster keeps in two internal topics.
//!
//! A key holds one value, and the last writer wins. Progress must be merged instead. So each node stores
//! what a reader has [acknowledged](Acknowledged) there under a key that no other node writes, and the
//! reader's progress is the maximum of these. It only moves forward, in whichever order they arrive.
//!
//! A node may only overwrite a value that it has merged, but a restored backup has forgotten its latest ones.
//! So until a node has compared its values with all members, it writes a *provisional* key of this start. A node without
//! seeds and other members doesn't, because each of its starts would leave a tombstone for each reader.
//!
//! The reader exists while its [`Definition`] does. That value has a *generation*, and only
//! acknowledgements of the same generation count. Two rules make a removal reset the reader:
//!
//! - A reader that is created after a removal gets another generation.
//! - An acknowledgement rewrites the definition with the lowest version that replaces it. So a removal
//!   wins against acknowledgements that haven't seen it.
//!
//! Versions 0.3 and 0.4 read and write only the definition, and drop its generation. Such a value may be a
//! new reader, so it begins a generation of its own.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use gossiper_core::{NodeId, RumorId};

use super::cursor::{Begin, Cursor};
use crate::format::bookmark::Bookmark;
use crate::format::meaning::{Draft, Floor, HOUR_MS, Meaning, hash};
use crate::format::reader::{ACKNOWLEDGED, Acknowledged, Definition, READERS};
use crate::log::{Log, Stored};
use crate::model::numbers::Version;
use crate::model::progress::Progress;
use crate::model::selection::Selection;
use crate::model::time::{Now, WallTime};

/// How many readers a cluster takes. Anyone who may read can create one, and it stays until it is removed.
pub const READERS_MAX: usize = 10_000;
/// How many bytes the patterns of a new reader may have together.
pub const PATTERN_BYTES_MAX: usize = 4_096;
/// An acknowledgement can arrive before its reader's definition. After this time, it is left over instead.
const LEFT_OVER_AFTER_MS: i64 = 30 * 24 * HOUR_MS;

/// A change of a key that the host must publish. It publishes those of one call in their order, and makes
/// the next call for that reader when the log shows them all.
#[derive(Clone, Debug)]
pub struct ReaderChange {
    /// One of the two internal topics.
    pub topic: &'static str,
    /// The key, and whether it is set or removed.
    pub meaning: Draft,
    /// The value.
    pub payload: Bytes,
}

impl ReaderChange {
    fn removal(topic: &'static str, key: &str) -> Self {
        Self { topic, meaning: Draft::value(key, Some(0)), payload: Bytes::new() }
    }

    /// Removes an acknowledgement that is no longer needed. Its node may have stored a later one, so this has
    /// the lowest version that beats the one here.
    fn clean_up(key: &str) -> Self {
        let meaning = Draft::versioned(key, Floor::Fixed(Version(1)), Some(0));
        Self { topic: ACKNOWLEDGED, meaning, payload: Bytes::new() }
    }
}

/// The reason why a reader can't be created or moved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReaderRefusal {
    /// A pattern isn't valid, for this reason.
    Pattern(String),
    /// The patterns exceed [`PATTERN_BYTES_MAX`].
    TooLarge,
    /// The cluster has [`READERS_MAX`] readers.
    TooMany,
    /// The position is the short form of another node.
    UnknownPosition,
}

/// A reader, as this node knew it at one moment.
#[derive(Clone, Debug)]
pub struct Reader {
    log: Log,
    name: Arc<str>,
    patterns: Vec<String>,
    selection: Selection,
    generation: u64,
    /// The version of the definition.
    version: Version,
    /// It has read everything that any of these covers.
    bookmarks: Vec<Bookmark>,
    /// The keys of its acknowledgements, each with the node that has written it.
    keys: Vec<(NodeId, Arc<str>)>,
    /// When the newest of its values was published.
    moved: WallTime,
    /// See [`Log::set_unconfirmed_start`]. It is read before the values are.
    unconfirmed_start: Option<u64>,
}

impl Log {
    /// The incarnation of this start, while a member may have acknowledgements of this node that the log lacks.
    pub(crate) fn set_unconfirmed_start(&self, incarnation: Option<u64>) {
        self.lock().unconfirmed_start = incarnation;
    }

    /// The reader with this name, if this node knows it. This can wait for the disk.
    ///
    /// # Errors
    ///
    /// If one of its values can't be read.
    pub fn reader(&self, name: &str, now: Instant) -> io::Result<Option<Reader>> {
        let unconfirmed_start = self.lock().unconfirmed_start;
        let Some(Stored { id, record }) = self.load_value(READERS, name, now)? else {
            return Ok(None);
        };
        let (Ok(Definition { patterns, bookmark }), Some(Meaning::Value { version, extras, .. })) =
            (Definition::decode(record.payload()), record.meaning())
        else {
            return Ok(None);
        };
        let Ok(selection) = Selection::parse(&patterns) else { return Ok(None) };
        let generation = extras.generation.unwrap_or_else(|| generation_of_old(id));
        let (mut bookmarks, mut keys) = (Vec::new(), Vec::new());
        let mut moved = record.published();
        for key in self.acknowledged_keys(name) {
            if let Some(Stored { id, record }) = self.load_value(ACKNOWLEDGED, &key, now)?
                && let Ok(acknowledged) = Acknowledged::decode(record.payload())
                && acknowledged.generation == generation
            {
                bookmarks.push(acknowledged.bookmark);
                keys.push((id.origin, key));
                moved = moved.max(record.published());
            }
        }
        // A node stores its acknowledgement before the definition, which then says nothing more.
        if extras.generation.is_none() || keys.iter().all(|&(node, _)| node != id.origin) {
            bookmarks.push(bookmark);
        }
        Ok(Some(Reader {
            log: self.clone(),
            name: name.into(),
            patterns,
            selection,
            generation,
            version,
            bookmarks,
            keys,
            moved,
            unconfirmed_start,
        }))
    }

    /// Whether a value of this reader is damaged, and the node still waits for a copy.
    pub fn is_repairing_reader(&self, name: &str, now: Instant) -> bool {
        let acknowledged =
            self.acknowledged_keys(name).map(|key| self.value(ACKNOWLEDGED, &key, now));
        let mut values = acknowledged.chain([self.value(READERS, name, now)]).flatten();
        values.any(|(position, _)| self.is_repairing(position))
    }

    /// The name of the first reader after this one.
    pub fn next_reader(&self, after: &str) -> Option<Arc<str>> {
        self.next_key(READERS, after)
    }

    /// Defines a reader that this node doesn't know. The patterns are sorted.
    ///
    /// Other nodes may know it already. Their definition then wins if it was acknowledged.
    ///
    /// # Errors
    ///
    /// If it exceeds a limit, or can't begin at `first`.
    pub fn create_reader(
        &self,
        name: &str,
        patterns: Vec<String>,
        first: Begin,
        now: Now,
    ) -> Result<(Reader, Vec<ReaderChange>), ReaderRefusal> {
        let selection = Selection::parse(&patterns).map_err(ReaderRefusal::Pattern)?;
        if patterns.iter().map(String::len).sum::<usize>() > PATTERN_BYTES_MAX {
            return Err(ReaderRefusal::TooLarge);
        }
        if self.key_count(READERS) >= READERS_MAX {
            return Err(ReaderRefusal::TooMany);
        }
        if matches!(&first, Begin::After(at) if at.read.is_none() && !self.knows(at.epoch, at.position))
        {
            return Err(ReaderRefusal::UnknownPosition);
        }
        let unconfirmed_start = self.lock().unconfirmed_start;
        let bookmark = Cursor::new(self.clone(), selection.clone(), first).bookmark();
        let log_time = self.sources().clock.at(now.at);
        let seen = self.seen(READERS, name, log_time);
        let removal = if seen.id.is_some() { seen.version } else { Version::default() };
        let reader = Reader {
            log: self.clone(),
            name: name.into(),
            generation: generation_of_new(&patterns, removal),
            patterns,
            selection,
            version: seen.version,
            bookmarks: vec![bookmark.clone()],
            keys: Vec::new(),
            moved: now.wall(),
            unconfirmed_start,
        };
        let is_left_over = |key: &Arc<str>| {
            let stored = self.load_value(ACKNOWLEDGED, key, now.at).ok().flatten();
            stored.is_none_or(|it| it.record.published().0 + LEFT_OVER_AFTER_MS < now.wall().0)
        };
        let left_over = self.acknowledged_keys(name).filter(is_left_over);
        let mut changes = Vec::from_iter(left_over.map(|it| ReaderChange::clean_up(&it)));
        changes.push(reader.definition(bookmark, Version(1)));
        Ok((reader, changes))
    }

    /// The changes that remove a reader at every node.
    pub fn remove_reader(&self, name: &str) -> Vec<ReaderChange> {
        let mut changes = vec![ReaderChange::removal(READERS, name)];
        changes.extend(
            self.acknowledged_keys(name).map(|it| ReaderChange::removal(ACKNOWLEDGED, &it)),
        );
        changes
    }

    fn acknowledged_keys(&self, reader: &str) -> impl Iterator<Item = Arc<str>> {
        let prefix = Acknowledged::prefix(reader);
        let first = self.next_key(ACKNOWLEDGED, &prefix);
        let keys = std::iter::successors(first, |key| self.next_key(ACKNOWLEDGED, key));
        keys.take_while(move |key| key.starts_with(&prefix))
    }

    fn load_value(&self, topic: &str, key: &str, now: Instant) -> io::Result<Option<Stored>> {
        // A value can be replaced and removed between the two steps.
        while let Some((_, found)) = self.value(topic, key, now) {
            if let Some(stored) = self.load(found)? {
                return Ok(Some(stored));
            }
        }
        Ok(None)
    }
}

/// Nodes that create the same reader at the same time agree on this, so their progress merges.
fn generation_of_new(patterns: &[String], removal: Version) -> u64 {
    let mut bytes = removal.0.to_le_bytes().to_vec();
    for pattern in patterns {
        bytes.extend(hash(pattern.as_bytes()).to_le_bytes());
    }
    hash(&bytes)
}

fn generation_of_old(definition: RumorId) -> u64 {
    let RumorId { origin, incarnation, sequence } = definition;
    hash([origin.0, incarnation, sequence].map(u64::to_le_bytes).as_flattened())
}

impl Reader {
    /// The patterns of its topics, sorted.
    pub fn patterns(&self) -> &[String] {
        &self.patterns
    }

    /// Its topics.
    pub fn selection(&self) -> &Selection {
        &self.selection
    }

    /// When it last acknowledged a message, or else was created, by the clock of the node that it used.
    pub fn moved(&self) -> WallTime {
        self.moved
    }

    /// Where it resumes.
    pub fn begin(&self) -> Begin {
        Begin::AfterAll(self.bookmarks.clone())
    }

    /// Yields the messages that it hasn't acknowledged.
    pub fn cursor(&self) -> Cursor {
        Cursor::new(self.log.clone(), self.selection.clone(), self.begin())
    }

    /// About how many messages it hasn't acknowledged. See [`Cursor::behind`] for `effort`.
    pub fn behind(&self, effort: usize) -> usize {
        self.cursor().behind(effort)
    }

    /// The changes that acknowledge everything up to a bookmark at the node `me`. There are none if the
    /// reader has come that far already.
    ///
    /// # Errors
    ///
    /// If the bookmark is the short position of another node.
    pub fn acknowledge(
        &self,
        upto: &Bookmark,
        me: NodeId,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Result<Vec<ReaderChange>, ReaderRefusal> {
        let mut cursor = self.cursor();
        if !cursor.acknowledge(upto).ok_or(ReaderRefusal::UnknownPosition)? {
            return Ok(Vec::new());
        }
        // A gap that has opened since doesn't take back what was acknowledged.
        let stored = self.bookmarks.iter().filter_map(|it| it.read.as_ref());
        let stored = Progress::from_iter(stored.flat_map(|read| &read.named).copied());
        let mut bookmark = cursor.bookmark_in_full();
        for id in bookmark.read.iter_mut().flat_map(|read| &mut read.named) {
            *id = stored.last_of(id.origin).map_or(*id, |last| last.max(*id));
        }
        let acknowledged = Acknowledged { generation: self.generation, bookmark };
        let usual_key = Acknowledged::key(&self.name, me);
        let key = match self.unconfirmed_start {
            Some(incarnation) => Acknowledged::provisional_key(&self.name, me, incarnation),
            None => usual_key.clone(),
        };
        let meaning = Draft::value(&key, None);
        // The first acknowledgement must beat each creation that has seen the same removal.
        let version = if self.keys.is_empty() { self.version.next().next() } else { self.version };
        let mut changes = vec![
            ReaderChange { topic: ACKNOWLEDGED, meaning, payload: acknowledged.encode() },
            self.definition(cursor.bookmark(), version),
        ];
        // The new value covers all others, so the keys that no node will write again can go.
        for (node, other) in &self.keys {
            let is_in_use =
                if *node == me { **other == key || **other == usual_key } else { is_member(*node) };
            if !is_in_use {
                changes.push(ReaderChange::clean_up(other));
            }
        }
        Ok(changes)
    }

    /// It gets at least this version, and beats the definition that the node has.
    fn definition(&self, bookmark: Bookmark, version: Version) -> ReaderChange {
        let mut meaning = Draft::versioned(&self.name, Floor::Fixed(version), None);
        if let Draft::Value { extras, .. } = &mut meaning {
            extras.generation = Some(self.generation);
        }
        let definition = Definition { patterns: self.patterns.clone(), bookmark };
        ReaderChange { topic: READERS, meaning, payload: definition.encode() }
    }
}
