//! Positions that every node accepts.
//!
//! Nodes agree only on each publisher's order. So a bookmark names the last message that was read of
//! each publisher. If there are too many, it names those that were read last, and has sums of hashes
//! for groups of the others. Another node looks for the point in its log where a group has the same
//! sum. If there is none, the messages of that group come again.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use gossiper_core::{NodeId, RumorId};

use crate::format::fields::{Malformed, Reader, put_number};
use crate::format::meaning::hash;
use crate::model::numbers::Position;
use crate::model::time::LogTime;

/// The most characters in a bookmark.
pub const BOOKMARK_MAX: usize = 1_000;
/// How many publishers a bookmark can name. Each takes up to 21 bytes.
pub const NAMED_MAX: usize = 34;
/// How many it names if it also has sums.
const NAMED_BESIDE_SUMS: usize = 15;
/// After more bytes than these, a watcher's time would make the text too long.
const WATCHED_AFTER_MAX: usize = 700;
/// How many sums a bookmark has, if it has any.
pub const GROUPS: usize = 80;
/// A sum has 40 bits. A log with a million messages finds a wrong point once in a million times.
const SUM_BYTES: usize = 5;

/// The bits of the first byte.
const IS_AHEAD: u8 = 1;
const HAS_SUMS: u8 = 2;

/// A position in one log, and the [progress](crate::model::progress::Progress) that it stands for.
///
/// The log that has given it out uses the position. Every other one uses the progress.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Bookmark {
    /// The number of the position's [epoch](crate::format::epochs), which tells the logs apart.
    pub epoch: u32,
    /// Everything up to here was read.
    pub position: Position,
    /// `None` if only that log can use it.
    pub read: Option<Read>,
}

/// How far each publisher was read.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Read {
    /// Whether messages after the position were read at another node.
    pub is_ahead: bool,
    /// The last id of each publisher that it names.
    pub named: Vec<RumorId>,
    /// Empty, or one for each group.
    pub sums: Vec<u64>,
    /// Of a watcher: it knows of the TTLs that had ended by this time, at the log that it comes from.
    ///
    /// As text, it is an id with the sequence 0, which covers nothing at nodes that don't know this field.
    pub watched: Option<LogTime>,
}

impl Read {
    /// `kept` and `spent` are the publishers that still have messages, and the others. Both begin with
    /// the most recent one.
    pub fn new(mut kept: Vec<RumorId>, spent: &[RumorId], is_ahead: bool) -> Self {
        let mut sums = Vec::new();
        if kept.len() > NAMED_MAX {
            sums.resize(GROUPS, 0);
            kept.drain(NAMED_BESIDE_SUMS..).for_each(|id| sums[group(id.origin)] ^= summand(id));
        } else {
            kept.extend(spent.iter().take(NAMED_MAX - kept.len()));
        }
        Self { is_ahead, named: kept, sums, watched: None }
    }
}

/// The number of the sum that a publisher belongs to.
pub fn group(origin: NodeId) -> usize {
    (hash(&origin.0.to_le_bytes()) % GROUPS as u64) as usize
}

/// The part that a publisher's last message has in its group's sum.
pub fn summand(id: RumorId) -> u64 {
    let bytes = [id.origin.0, id.incarnation, id.sequence].map(u64::to_le_bytes);
    hash(bytes.as_flattened()) >> (64 - 8 * SUM_BYTES)
}

/// A bookmark that was cut off or mistyped must not pass for another one.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    (hash(bytes) as u16).to_le_bytes()
}

impl fmt::Display for Bookmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.epoch, self.position)?;
        let Some(Read { is_ahead, named, sums, watched }) = &self.read else { return Ok(()) };
        let mut out = vec![u8::from(*is_ahead) * IS_AHEAD + u8::from(!sums.is_empty()) * HAS_SUMS];
        sums.iter().for_each(|sum| out.extend_from_slice(&sum.to_le_bytes()[..SUM_BYTES]));
        for id in named {
            out.extend([id.origin.0, id.incarnation].map(u64::to_le_bytes).as_flattened());
            put_number(&mut out, id.sequence);
        }
        if let Some(time) = watched.filter(|_| out.len() <= WATCHED_AFTER_MAX) {
            out.extend([0, time.0].map(i64::to_le_bytes).as_flattened());
            put_number(&mut out, 0);
        }
        out.extend(checksum(&out));
        write!(f, ".{}", BASE64.encode(out))
    }
}

impl FromStr for Bookmark {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let (position, read) = text.split_once('.').map_or((text, None), |it| (it.0, Some(it.1)));
        let parts = position.split_once('-').filter(|_| text.len() <= BOOKMARK_MAX);
        let (epoch, position) = parts.ok_or(Malformed)?;
        let epoch = u32::from_str_radix(epoch, 16).map_err(|_| Malformed)?;
        let position = Position(position.parse().map_err(|_| Malformed)?);
        Ok(Self { epoch, position, read: read.map(parse_read).transpose()? })
    }
}

fn parse_read(text: &str) -> Result<Read, Malformed> {
    let bytes = BASE64.decode(text).map_err(|_| Malformed)?;
    let whole = bytes.split_last_chunk().filter(|(bytes, sum)| checksum(bytes) == **sum);
    let mut reader = Reader(whole.ok_or(Malformed)?.0.to_vec().into());
    let [flags @ ..4] = reader.array()? else { return Err(Malformed) };
    let mut read = Read { is_ahead: flags & IS_AHEAD != 0, ..Read::default() };
    while flags & HAS_SUMS != 0 && read.sums.len() < GROUPS {
        let [a, b, c, d, e] = reader.array::<SUM_BYTES>()?;
        read.sums.push(u64::from_le_bytes([a, b, c, d, e, 0, 0, 0]));
    }
    while !reader.is_empty() {
        let [origin, incarnation] = [reader.array()?, reader.array()?].map(u64::from_le_bytes);
        let sequence = u32::try_from(reader.number()?).map_err(|_| Malformed)?.into();
        if sequence == 0 && origin == 0 {
            read.watched = Some(LogTime(incarnation as i64));
        } else {
            read.named.push(RumorId { origin: NodeId(origin), incarnation, sequence });
        }
    }
    Ok(read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bookmark_is_short_whatever_it_names_and_notices_when_it_is_cut_off() {
        for count in [0, 1, 34, 35, 1_000] {
            let id = |it: u64| RumorId { origin: NodeId(!it), incarnation: !0, sequence: 1 << 31 };
            let read = Some(Read::new((0..count).map(id).collect(), &[id(5_000); 50], true));
            let bookmark = Bookmark { epoch: u32::MAX, position: Position::END, read };
            let text = bookmark.to_string();
            assert!(text.len() <= BOOKMARK_MAX, "{} characters for {count}", text.len());
            assert_eq!(text.parse(), Ok(bookmark));
            assert_eq!(text[..text.len() - 28].parse::<Bookmark>(), Err(Malformed));
        }
    }
}
