//! Parts that several kinds of packets have.

use gossiper_core::{NodeId, RumorId, StreamDigest};

use super::{DIGEST_RANGES_MAX, DIGEST_STREAMS_MAX, Decoder, Encoder, RELAYED, RUMORS_MAX};
use crate::format::fields::{Field, Malformed, Reader, put, put_number, put_with};
use crate::format::packet::Packet;

/// Writes a packet within another one, after its sender.
pub(super) fn put_relayed(out: &mut Vec<u8>, from: NodeId, packet: &Packet) {
    put_with(out, 3, |out| {
        put_number(out, from.0);
        Encoder::default().encode(packet, out);
    });
}

pub(super) fn take_relayed(mut reader: Reader) -> Result<Vec<(NodeId, Packet)>, Malformed> {
    let mut packets = Vec::new();
    while !reader.is_empty() && packets.len() < RUMORS_MAX {
        let Field::Bytes(3, mut field) = reader.field()? else { continue };
        let (from, _length) = (NodeId(field.number()?), field.array::<3>()?);
        if RELAYED.contains(&field.clone().number()?) {
            packets.extend(Decoder::default().decode(field.0)?.map(|packet| (from, packet)));
        }
    }
    Ok(packets)
}

/// Writes a packet with the number of a query, and the messages that it is about.
pub(super) fn put_question(out: &mut Vec<u8>, kind: u64, query: u64, rumors: &[StreamDigest]) {
    put_numbers(out, kind, [query]);
    put_with(out, 2, |out| put_digest(out, rumors));
}

pub(super) fn take_question(mut reader: Reader) -> Result<(u64, Vec<StreamDigest>), Malformed> {
    let (mut query, mut rumors) = (0, Vec::new());
    while !reader.is_empty() {
        match reader.field()? {
            Field::Number(1, number) => query = number,
            Field::Bytes(2, digest) => rumors = take_digest(digest)?,
            _ => {}
        }
    }
    Ok((query, rumors))
}

/// Reads all fields with a tag.
pub(super) fn take_each<T>(
    mut reader: Reader,
    tag: u64,
    take: impl Fn(Reader) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let mut all = Vec::new();
    while !reader.is_empty() {
        match reader.field()? {
            Field::Bytes(found, field) if found == tag => all.push(take(field)?),
            _ => {}
        }
    }
    Ok(all)
}

/// Writes a packet of numbers, whose tags count up from 1.
pub(super) fn put_numbers<const N: usize>(out: &mut Vec<u8>, kind: u64, numbers: [u64; N]) {
    put_number(out, kind);
    (1..).zip(numbers).for_each(|(tag, number)| put(out, tag, number));
}

/// Reads fields with numbers, whose tags count up from 1.
pub(super) fn take_numbers<const N: usize>(mut reader: Reader) -> Result<[u64; N], Malformed> {
    let mut numbers = [0; N];
    while !reader.is_empty() {
        if let Field::Number(tag @ 1.., number) = reader.field()?
            && let Some(known) = numbers.get_mut(tag as usize - 1)
        {
            *known = number;
        }
    }
    Ok(numbers)
}

/// Writes closed ranges in rising order: how far each starts after the last one, and its length.
pub(super) fn put_ranges(out: &mut Vec<u8>, mut end: u64, ranges: &[(u64, u64)]) {
    for &(first, last) in ranges {
        put_number(out, first.wrapping_sub(end));
        put_number(out, last.wrapping_sub(first));
        end = last;
    }
}

pub(super) fn take_ranges(
    reader: &mut Reader,
    mut end: u64,
    max: usize,
) -> Result<Vec<(u64, u64)>, Malformed> {
    let mut ranges = Vec::new();
    while !reader.is_empty() && ranges.len() < max {
        let first = end.checked_add(reader.number()?).ok_or(Malformed)?;
        end = first.checked_add(reader.number()?).ok_or(Malformed)?;
        ranges.push((first, end));
    }
    Ok(ranges)
}

pub(crate) fn put_digest(out: &mut Vec<u8>, streams: &[StreamDigest]) {
    for stream in streams {
        put_number(out, stream.origin.0);
        put_number(out, stream.incarnation);
        put_number(out, stream.upto);
        put_number(out, stream.beyond.len() as u64);
        put_ranges(out, stream.upto, &stream.beyond);
    }
}

pub(crate) fn take_digest(mut reader: Reader) -> Result<Vec<StreamDigest>, Malformed> {
    let (mut streams, mut room) = (Vec::new(), DIGEST_RANGES_MAX as u64);
    while !reader.is_empty() {
        let (RumorId { origin, incarnation, sequence: upto }, count) =
            (reader.id()?, reader.number()?);
        room = room
            .checked_sub(count)
            .filter(|_| streams.len() <= DIGEST_STREAMS_MAX)
            .ok_or(Malformed)?;
        let beyond = take_ranges(&mut reader, upto, count as usize)?;
        streams.push(StreamDigest { origin, incarnation, upto, beyond });
    }
    Ok(streams)
}

/// Reads a field that [`put_ids`](crate::format::fields::put_ids) has written, up to [`RUMORS_MAX`](super::RUMORS_MAX) ids.
pub(super) fn take_ids(mut reader: Reader) -> Result<Vec<gossiper_core::RumorId>, Malformed> {
    let mut ids = Vec::new();
    while !reader.is_empty() && ids.len() < super::RUMORS_MAX {
        ids.push(reader.id()?);
    }
    Ok(ids)
}
