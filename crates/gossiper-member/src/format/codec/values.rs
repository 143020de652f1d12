//! Encodes and decodes the [`Exchange`] of values. All of its steps share one kind of packet.

use gossiper_core::{NodeId, RumorId};

use super::RUMORS_MAX;
use super::parts::take_ids;
use super::parts::{put_digest, take_digest};
use crate::format::fields::put_ids;
use crate::format::fields::{
    Field, Malformed, Reader, put, put_bytes, put_list, put_number, put_with,
};
use crate::format::record::Record;
use crate::format::values::{Body, Change, Exchange, Fetch, Offer, Part, Roll};
use crate::model::ranges::stream_of;

/// The number that follows the packet's kind.
mod step {
    pub(super) const ASK: u64 = 1;
    pub(super) const OFFER: u64 = 2;
    pub(super) const FETCH: u64 = 3;
    pub(super) const PART: u64 = 4;
    pub(super) const LOST: u64 = 5;
}

/// The tags of the fields. [`CHANGES`](tag::CHANGES) is no field: everything after it is changes.
mod tag {
    pub(super) const CHANGES: u8 = 0;
    pub(super) const QUERY: u64 = 1;
    pub(super) const NUMBER: u64 = 2;
    pub(super) const COVERAGE: u64 = 3;
    pub(super) const BYTES: u64 = 4;
    pub(super) const IS_LAST: u64 = 5;
    pub(super) const IS_JOINING: u64 = 6;
    pub(super) const MEMBERS: u64 = 7;
    pub(super) const ROLL: u64 = 8;
    pub(super) const AWAITED: u64 = 9;
}

/// The tags of the fields in a [`Roll`].
mod roll_tag {
    pub(super) const MEMBERS: u64 = 1;
    pub(super) const ARE_READY: u64 = 2;
    pub(super) const SEEDS: u64 = 3;
}

pub(super) fn put_exchange(out: &mut Vec<u8>, exchange: &Exchange) {
    match exchange {
        Exchange::Ask { query } => {
            put_number(out, step::ASK);
            put(out, tag::QUERY, *query);
        }
        Exchange::Offer(Offer { query, coverage, is_joining, members, roll }) => {
            put_number(out, step::OFFER);
            if let Some(query) = query {
                put(out, tag::QUERY, *query);
            }
            put_with(out, tag::COVERAGE, |out| put_digest(out, coverage));
            put(out, tag::IS_JOINING, (*is_joining).into());
            put(out, tag::MEMBERS, *members);
            if let Some(roll) = roll {
                put_with(out, tag::ROLL, |out| put_roll(out, roll));
            }
        }
        Exchange::Fetch(Fetch { query, number, bytes, coverage, awaited }) => {
            put_step(out, step::FETCH, *query, *number);
            put(out, tag::BYTES, *bytes);
            put_with(out, tag::COVERAGE, |out| put_digest(out, coverage));
            if !awaited.is_empty() {
                put_ids(out, tag::AWAITED, awaited);
            }
        }
        Exchange::Part(Part { query, number, changes, is_last, coverage }) => {
            put_step(out, step::PART, *query, *number);
            put(out, tag::IS_LAST, (*is_last).into());
            put_with(out, tag::COVERAGE, |out| put_digest(out, coverage));
            out.push(tag::CHANGES);
            put_changes(out, changes);
        }
        Exchange::Lost { query, number } => put_step(out, step::LOST, *query, *number),
    }
}

/// Each byte has the marks of eight members, the first one in its lowest bit.
fn put_roll(out: &mut Vec<u8>, Roll { members, are_ready, seeds }: &Roll) {
    let byte = |marks: &[bool]| marks.iter().rfold(0, |byte, &mark| byte << 1 | u8::from(mark));
    put(out, roll_tag::MEMBERS, *members);
    put_with(out, roll_tag::ARE_READY, |out| out.extend(are_ready.chunks(8).map(byte)));
    put_list(out, roll_tag::SEEDS, seeds.iter().copied());
}

fn take_roll(mut reader: Reader) -> Result<Roll, Malformed> {
    let mut roll = Roll::default();
    while !reader.is_empty() {
        match reader.field()? {
            Field::Number(roll_tag::MEMBERS, members) => roll.members = members,
            Field::Bytes(roll_tag::ARE_READY, Reader(bytes)) => {
                let marks = |byte: u8| (0..8).map(move |bit| byte >> bit & 1 == 1);
                roll.are_ready = bytes.into_iter().flat_map(marks).collect();
            }
            Field::Bytes(roll_tag::SEEDS, mut seeds) => {
                while !seeds.is_empty() {
                    roll.seeds.push(seeds.number()?);
                }
            }
            _ => {}
        }
    }
    Ok(roll)
}

fn put_step(out: &mut Vec<u8>, step: u64, query: u64, number: u64) {
    put_number(out, step);
    put(out, tag::QUERY, query);
    put(out, tag::NUMBER, number);
}

/// Writes runs of changes of one stream: origin, incarnation, and count, and then each sequence number and
/// record. An empty record is unreadable.
fn put_changes(out: &mut Vec<u8>, changes: &[Change]) {
    for run in changes.chunk_by(|it, next| stream_of(it.id) == stream_of(next.id)) {
        for number in [run[0].id.origin.0, run[0].id.incarnation, run.len() as u64] {
            put_number(out, number);
        }
        for Change { id, body } in run {
            debug_assert!(!matches!(body, Body::Stored(_)), "the host reads the records");
            put_number(out, id.sequence);
            match body {
                Body::Record(record) => put_bytes(out, record.as_bytes()),
                Body::Stored(_) | Body::Unreadable => put_bytes(out, &[]),
            }
        }
    }
}

/// Returns `None` for a step that only newer versions know.
pub(super) fn take_exchange(mut reader: Reader) -> Result<Option<Exchange>, Malformed> {
    let step = reader.number()?;
    let (mut offer, mut number, mut bytes, mut is_last) = (Offer::default(), 0, 0, false);
    let mut awaited = Vec::new();
    while reader.0.first().is_some_and(|&next| next != tag::CHANGES) {
        match reader.field()? {
            Field::Number(tag::QUERY, query) => offer.query = Some(query),
            Field::Number(tag::NUMBER, found) => number = found,
            Field::Bytes(tag::COVERAGE, digest) => offer.coverage = take_digest(digest)?,
            Field::Number(tag::BYTES, found) => bytes = found,
            Field::Number(tag::IS_LAST, flag) => is_last = flag != 0,
            Field::Number(tag::IS_JOINING, flag) => offer.is_joining = flag != 0,
            Field::Number(tag::MEMBERS, members) => offer.members = members,
            Field::Bytes(tag::AWAITED, ids) => awaited = take_ids(ids)?,
            Field::Bytes(tag::ROLL, roll) => offer.roll = Some(take_roll(roll)?),
            _ => {}
        }
    }
    let query = offer.query.ok_or(Malformed);
    Ok(Some(match step {
        step::ASK => Exchange::Ask { query: query? },
        step::OFFER => Exchange::Offer(offer),
        step::FETCH => Exchange::Fetch(Fetch {
            query: query?,
            number,
            bytes,
            coverage: offer.coverage,
            awaited,
        }),
        step::PART => {
            reader.number()?;
            let (changes, coverage) = (take_changes(reader)?, offer.coverage);
            Exchange::Part(Part { query: query?, number, changes, is_last, coverage })
        }
        step::LOST => Exchange::Lost { query: query?, number },
        _ => return Ok(None),
    }))
}

fn take_changes(mut reader: Reader) -> Result<Vec<Change>, Malformed> {
    let mut changes = Vec::new();
    while !reader.is_empty() {
        let (origin, incarnation) = (NodeId(reader.number()?), reader.number()?);
        for _ in 0..reader.number()? {
            let (sequence, bytes) = (reader.number()?, reader.bytes()?);
            // The core's sequence numbers begin at 1, and have 32 bits.
            if changes.len() == RUMORS_MAX || !(1..=u32::MAX.into()).contains(&sequence) {
                return Err(Malformed);
            }
            let body = if bytes.is_empty() {
                Body::Unreadable
            } else {
                Body::Record(Record::from_bytes(bytes).map_err(|_| Malformed)?)
            };
            changes.push(Change { id: RumorId { origin, incarnation, sequence }, body });
        }
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use gossiper_core::StreamDigest;

    use super::*;

    fn steps() -> Vec<Exchange> {
        let digest =
            StreamDigest { origin: NodeId(3), incarnation: 9, upto: 4, beyond: vec![(7, 8)] };
        let coverage = || vec![digest.clone()];
        let change = |origin, sequence, body| Change {
            id: RumorId { origin: NodeId(origin), incarnation: 9, sequence },
            body,
        };
        let record = || Body::Record(Record::new("flags", 5, b"on"));
        let changes =
            vec![change(3, 4, record()), change(3, 8, Body::Unreadable), change(1, 1, record())];
        vec![
            Exchange::Ask { query: 0 },
            Exchange::Offer(Offer::default()),
            Exchange::Offer(Offer {
                query: Some(7),
                coverage: coverage(),
                is_joining: true,
                members: 3,
                roll: Some(Roll {
                    members: u64::MAX,
                    are_ready: (0..16).map(|at| at % 3 == 0).collect(),
                    seeds: vec![1, u64::MAX],
                }),
            }),
            Exchange::Fetch(Fetch {
                query: 7,
                number: 0,
                bytes: 1 << 20,
                coverage: coverage(),
                awaited: vec![RumorId { origin: NodeId(3), incarnation: 5, sequence: 8 }],
            }),
            Exchange::Part(Part {
                query: 7,
                number: 2,
                changes,
                is_last: true,
                coverage: coverage(),
            }),
            Exchange::Part(Part::default()),
            Exchange::Lost { query: 7, number: 2 },
        ]
    }

    #[test]
    fn each_step_survives_the_wire_and_no_prefix_of_it_panics() {
        for step in steps() {
            let mut out = Vec::new();
            put_exchange(&mut out, &step);
            let bytes = Bytes::from(out);
            for len in 0..bytes.len() {
                _ = take_exchange(Reader(bytes.slice(..len)));
            }
            assert_eq!(take_exchange(Reader(bytes)), Ok(Some(step)));
        }
    }

    #[test]
    fn a_part_is_refused_exactly_if_the_core_could_not_take_its_changes() {
        let last = u64::from(u32::MAX);
        for (count, sequence, is_valid) in [
            (1, 0, false),
            (1, last, true),
            (1, last + 1, false),
            (RUMORS_MAX, 1, true),
            (RUMORS_MAX + 1, 1, false),
        ] {
            let id = RumorId { origin: NodeId(1), incarnation: 9, sequence };
            let mut out = Vec::new();
            put_changes(&mut out, &vec![Change { id, body: Body::Unreadable }; count]);
            assert_eq!(take_changes(Reader(out.into())).is_ok(), is_valid, "{count}, {sequence}");
        }
    }

    #[test]
    fn a_later_step_is_skipped() {
        assert_eq!(take_exchange(Reader(Bytes::from_static(&[99, 2, 7]))), Ok(None));
    }
}
