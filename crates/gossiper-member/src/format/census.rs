//! Questions about the subscribers of channels at all members, and their answers.

use bytes::Bytes;

use crate::format::fields::{Field, Malformed, Reader, put, put_list, put_with};

/// The most names in one query or answer.
pub const NAMES_MAX: usize = 100_000;
/// How many bytes these names have together.
pub const NAME_BYTES_MAX: usize = 4 << 20;

const QUERY: u64 = 1;
const KIND: u64 = 2;
/// A question has this field exactly if it asks for a list.
const LISTS: u64 = 3;
const GLOB: u64 = 4;
const NAME: u64 = 5;
const COUNTS: u64 = 6;
const TOO_MANY: u64 = 7;

/// The kinds of subscriptions. Each has its own names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    /// A subscription to a channel.
    Channel = 0,
    /// A subscription to a shard channel.
    Shard = 1,
    /// A subscription to the channels that match a glob.
    Pattern = 2,
}

const KINDS: [Kind; 3] = [Kind::Channel, Kind::Shard, Kind::Pattern];

/// Asks a member about its subscribers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Census {
    /// The subscriptions that count.
    pub kind: Kind,
    /// The form of the answer.
    pub wanted: Wanted,
}

/// The two questions of a [`Census`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Wanted {
    /// How many subscribers each of these names has.
    Counts(Vec<Bytes>),
    /// Which names have a subscriber.
    Names {
        /// Only the names that match this.
        glob: Option<Bytes>,
    },
}

/// A member's answer to a [`Census`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Tally {
    /// In the order of the question.
    Counts(Vec<u64>),
    /// In no order.
    Names(Vec<Bytes>),
    /// The names don't [`fit`].
    TooMany,
}

/// Whether a question or an answer can have these names.
pub fn fit<'a>(mut names: impl ExactSizeIterator<Item = &'a Bytes>) -> bool {
    names.len() <= NAMES_MAX && names.by_ref().map(Bytes::len).sum::<usize>() <= NAME_BYTES_MAX
}

impl Census {
    /// About how many bytes it takes in a packet.
    #[must_use]
    pub fn size(&self) -> usize {
        match &self.wanted {
            Wanted::Counts(names) => size_of_names(names),
            Wanted::Names { glob } => size_of_names(glob.as_slice()),
        }
    }

    pub(crate) fn put(&self, query: u64, out: &mut Vec<u8>) {
        put(out, QUERY, query);
        put(out, KIND, self.kind as u64);
        match &self.wanted {
            Wanted::Counts(names) => put_names(out, NAME, names),
            Wanted::Names { glob } => {
                put(out, LISTS, 1);
                put_names(out, GLOB, glob.as_slice());
            }
        }
    }

    /// Also returns the number of the query. `None` for a kind that only later versions know.
    pub(crate) fn take(mut reader: Reader) -> Result<Option<(u64, Self)>, Malformed> {
        let (mut query, mut kind, mut lists) = (0, None, false);
        let (mut glob, mut names) = (None, Vec::new());
        while !reader.is_empty() {
            match reader.field()? {
                Field::Number(QUERY, number) => query = number,
                Field::Number(KIND, number) => {
                    kind = KINDS.into_iter().find(|&it| it as u64 == number)
                }
                Field::Number(LISTS, _) => lists = true,
                Field::Bytes(GLOB, text) => glob = Some(text.0),
                Field::Bytes(NAME, name) => push(&mut names, name.0)?,
                _ => {}
            }
        }
        let wanted = if lists { Wanted::Names { glob } } else { Wanted::Counts(names) };
        Ok(kind.map(|kind| (query, Self { kind, wanted })))
    }
}

impl Tally {
    /// At most about how many bytes it takes in a packet.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Counts(counts) => size_of_val(&counts[..]),
            Self::Names(names) => size_of_names(names),
            Self::TooMany => 0,
        }
    }

    pub(crate) fn put(&self, query: u64, out: &mut Vec<u8>) {
        put(out, QUERY, query);
        match self {
            Self::Counts(counts) => put_list(out, COUNTS, counts.iter().copied()),
            Self::Names(names) => put_names(out, NAME, names),
            Self::TooMany => put(out, TOO_MANY, 1),
        }
    }

    /// Also returns the number of the query.
    pub(crate) fn take(mut reader: Reader) -> Result<(u64, Self), Malformed> {
        let (mut query, mut names, mut other) = (0, Vec::new(), None);
        while !reader.is_empty() {
            match reader.field()? {
                Field::Number(QUERY, number) => query = number,
                Field::Bytes(NAME, name) => push(&mut names, name.0)?,
                Field::Bytes(COUNTS, mut numbers) => {
                    let mut counts = Vec::new();
                    while !numbers.is_empty() {
                        push(&mut counts, numbers.number()?)?;
                    }
                    other = Some(Self::Counts(counts));
                }
                Field::Number(TOO_MANY, _) => other = Some(Self::TooMany),
                _ => {}
            }
        }
        Ok((query, other.unwrap_or(Self::Names(names))))
    }
}

/// A tag and a length take up to five bytes.
fn size_of_names(names: &[Bytes]) -> usize {
    names.iter().map(|name| name.len() + 5).sum()
}

fn put_names(out: &mut Vec<u8>, tag: u64, names: &[Bytes]) {
    for name in names {
        put_with(out, tag, |out| out.extend_from_slice(name));
    }
}

fn push<T>(list: &mut Vec<T>, item: T) -> Result<(), Malformed> {
    if list.len() == NAMES_MAX {
        return Err(Malformed);
    }
    list.push(item);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(write: impl FnOnce(&mut Vec<u8>)) -> Reader {
        let mut out = Vec::new();
        write(&mut out);
        Reader(out.into())
    }

    #[test]
    fn questions_and_answers_keep_their_parts() {
        let names = vec![Bytes::new(), Bytes::from_static(b"\xff\0")];
        let globs = [None, Some(Bytes::new())].map(|glob| Wanted::Names { glob });
        for wanted in globs.into_iter().chain([Vec::new(), names.clone()].map(Wanted::Counts)) {
            for kind in KINDS {
                let census = Census { kind, wanted: wanted.clone() };
                let bytes = reader(|out| census.put(7, out));
                assert_eq!(Census::take(bytes), Ok(Some((7, census))));
            }
        }
        let lists = [Vec::new(), names].map(Tally::Names);
        let counts = [Vec::new(), vec![0, u64::MAX]].map(Tally::Counts);
        for tally in lists.into_iter().chain(counts).chain([Tally::TooMany]) {
            assert_eq!(Tally::take(reader(|out| tally.put(7, out))), Ok((7, tally)));
        }
    }

    #[test]
    fn a_later_kind_is_skipped_and_an_endless_list_is_refused() {
        assert_eq!(Census::take(reader(|out| put(out, KIND, 3))), Ok(None));
        let endless = Tally::Counts(vec![0; NAMES_MAX + 1]);
        assert_eq!(Tally::take(reader(|out| endless.put(7, out))), Err(Malformed));
    }
}
