//! The values in which the cluster keeps a [reader](crate::log::Reader).

use bytes::Bytes;
use gossiper_core::NodeId;

use super::bookmark::{Bookmark, Read};
use super::fields::{Field, Malformed, Reader, put, put_bytes, put_ids};
use super::meaning::hash;
use crate::model::numbers::Position;

/// The topic with each reader's [`Definition`], under its name.
pub const READERS: &str = "\0readers";
/// The topic with the [`Acknowledged`] values.
pub const ACKNOWLEDGED: &str = "\0acknowledged";

/// A reader's patterns and its last bookmark. Versions 0.3 and 0.4 know only this, so it has no room for
/// more fields.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Definition {
    /// Sorted.
    pub patterns: Vec<String>,
    /// Where it was created, or has last acknowledged.
    pub bookmark: Bookmark,
}

impl Definition {
    /// The patterns and then the bookmark, each as text with its length.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        for text in self.patterns.iter().chain([&self.bookmark.to_string()]) {
            put_bytes(&mut out, text.as_bytes());
        }
        out.into()
    }

    /// The reverse of [`encode`](Self::encode).
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let (mut reader, mut patterns) = (Reader(bytes), Vec::new());
        while !reader.is_empty() {
            patterns.push(Reader(reader.bytes()?).text()?);
        }
        let bookmark = patterns.pop().ok_or(Malformed)?.parse()?;
        Ok(Self { patterns, bookmark })
    }
}

/// How far a reader had come when it last acknowledged at one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acknowledged {
    /// Tells the reader from earlier ones with its name.
    pub generation: u64,
    /// It names its publishers without the limit of a bookmark's text, and has no sums.
    pub bookmark: Bookmark,
}

impl Acknowledged {
    /// The beginning of all keys of one reader. Its name could be too long for that.
    pub fn prefix(reader: &str) -> String {
        format!("{:016x}.", hash(reader.as_bytes()))
    }

    /// The key that only this node writes.
    pub fn key(reader: &str, node: NodeId) -> String {
        format!("{}{:x}", Self::prefix(reader), node.0)
    }

    /// The key that only this start of a node writes.
    pub fn provisional_key(reader: &str, node: NodeId, incarnation: u64) -> String {
        format!("{}.{incarnation:x}", Self::key(reader, node))
    }

    /// Tagged fields.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put(&mut out, 1, self.generation);
        put(&mut out, 2, self.bookmark.epoch.into());
        put(&mut out, 3, self.bookmark.position.0);
        if let Some(read) = &self.bookmark.read {
            put(&mut out, 4, read.is_ahead.into());
            put_ids(&mut out, 5, &read.named);
        }
        out.into()
    }

    /// The reverse of [`encode`](Self::encode).
    pub fn decode(bytes: Bytes) -> Result<Self, Malformed> {
        let (mut reader, mut generation) = (Reader(bytes), 0);
        let (mut bookmark, mut read) = (Bookmark::default(), Read::default());
        while !reader.is_empty() {
            match reader.field()? {
                Field::Number(1, number) => generation = number,
                Field::Number(2, epoch) => bookmark.epoch = epoch.try_into().or(Err(Malformed))?,
                Field::Number(3, position) => bookmark.position = Position(position),
                Field::Number(4, is_ahead) => read.is_ahead = is_ahead != 0,
                Field::Bytes(5, mut ids) => {
                    while !ids.is_empty() {
                        read.named.push(ids.id()?);
                    }
                }
                _ => {}
            }
        }
        bookmark.read = Some(read);
        Ok(Self { generation, bookmark })
    }
}
