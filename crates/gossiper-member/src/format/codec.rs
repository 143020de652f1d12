//! Encodes and decodes packets.
//!
//! Everything on a stream starts with its length in three bytes. In a packet, the kind and the
//! [fields](crate::format::fields) follow. Peers skip unknown kinds and fields. Every other change needs a
//! new [`ALPN`].
//!
//! A stream delivers its packets in order, so a packet can omit what an earlier one contained.
//! [`Encoder`] and [`Decoder`] both remember it. That saves about 20 bytes per message, or a sixth
//! of all traffic with 100-byte messages.

use std::collections::{BTreeSet, VecDeque};
use std::mem;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gossiper_core::{Acked, Frame, NodeId, Payload, Rumor, RumorId};

use crate::format::attribution::Attribution;
use crate::format::census::{Census, Tally};
use crate::format::fields::{FIELD_MAX, Field, Malformed, Reader, put, put_number, put_with};
use crate::format::identity::Identity;
use crate::format::member;
use crate::format::packet::{
    Custody, Evicted, Headroom, Inventory, Searched, put_predecessor, take_predecessor,
};
use crate::format::packet::{KeyState, Packet};
use crate::format::record::Record;
use crate::format::source::Source;
use crate::format::survey::{Question, Report};
use crate::format::values::Exchange;
use crate::model::ranges::{StreamId, stream_of};

mod notice;
mod parts;
mod recall;
mod values;

pub(crate) use parts::{put_digest, take_digest};
use parts::{
    put_numbers, put_question, put_ranges, put_relayed, take_each, take_numbers, take_question,
    take_ranges, take_relayed,
};

/// The name and version of the protocol. An endpoint accepts it next to other protocols.
pub const ALPN: &[u8] = b"gossiper/1";

/// The largest packet: its length has three bytes.
pub const PACKET_MAX: usize = (1 << 24) - 1;

/// The most rumors in a frame. The core sends at most 8,192.
const RUMORS_MAX: usize = 1 << 16;

/// The most streams in a digest. Each takes far more memory than bytes in a packet.
pub const DIGEST_STREAMS_MAX: usize = 1 << 18;
/// The most ranges in all of them.
const DIGEST_RANGES_MAX: usize = 1 << 20;

/// From this size on, messages aren't copied into packets.
const LARGE: usize = 1024;

/// A stream doesn't repeat messages of at least this size. At 250 kbit/s, such
/// a message takes longer than the core's time-out, and its copies would block the link.
pub(crate) const HUGE: usize = 16 << 10;
/// How many of them it remembers.
const HUGE_KEPT: usize = 64;
/// How often it forgets them, because a peer that has retired their stream needs them again.
const HUGE_KEPT_FOR: Duration = Duration::from_secs(300);
/// How often a stream with new messages repeats its publisher's clock. Clocks run at different rates,
/// so a new message would otherwise seem older and older.
const CLOCK_TOLD_EVERY: Duration = Duration::from_secs(5);
/// The most bytes that a rumor takes next to its record.
const RUMOR_HEAD_MAX: usize = 64;

/// How many streams of rumors both ends of a connection remember. The oldest is forgotten first.
const STREAMS_MAX: usize = 256;

const FRAME: u64 = 1;
const MEMBERS: u64 = 2;
const ASK: u64 = 3;
const HAS: u64 = 4;
const SOURCE: u64 = 5;
const SEARCH: u64 = 6;
const SEARCHED: u64 = 7;
const REPEAT: u64 = 8;
const PROOFS: u64 = 9;
const COUNT: u64 = 10;
const NEED: u64 = 11;
const FLOOD: u64 = 12;
const ANSWERS: u64 = 13;
const SURVEY: u64 = 14;
const REPORT: u64 = 15;
const IDENTITY: u64 = 16;
const AUDIT: u64 = 17;
const AUDITED: u64 = 18;
const CLOCK: u64 = 19;
const VALUES: u64 = 24;
const RECALL: u64 = 30;
const RECALLED: u64 = 31;
const CENSUS: u64 = 34;
const TALLY: u64 = 35;
const NOTICE: u64 = 36;
const COPIES: u64 = 37;
/// The kinds that can be within another packet.
const RELAYED: &[u64] = &[ASK, HAS, SEARCH, SEARCHED, SURVEY, REPORT, CENSUS, TALLY];

/// The tags of the fields in a frame. [`RUMORS`] is no field: everything after it is rumors.
mod tag {
    pub(super) const RUMORS: u64 = 0;
    pub(super) const INCARNATION: u64 = 1;
    pub(super) const NUMBER: u64 = 2;
    pub(super) const WINDOW: u64 = 3;
    pub(super) const ACKED_UPTO: u64 = 4;
    pub(super) const ACKED_INCARNATION: u64 = 5;
    pub(super) const ACKED_BEYOND: u64 = 6;
    pub(super) const ACKED_DELAY: u64 = 7;
    pub(super) const HASH: u64 = 8;
    pub(super) const COUNT: u64 = 9;
    pub(super) const UPLINK: u64 = 10;
    pub(super) const ASKS: u64 = 11;
    pub(super) const STREAMS: u64 = 12;
    pub(super) const FORGOTTEN: u64 = 13;
}

/// Writes the packets of one stream.
#[derive(Default, Debug)]
pub struct Encoder {
    said: Said,
    /// Messages that aren't copied, and their places in the output.
    large: Vec<(usize, Bytes)>,
    /// The last [`HUGE`] messages, and when they are forgotten.
    huge: VecDeque<RumorId>,
    huge_until: Option<Instant>,
    /// The streams whose sources were recently sent, and when they are due again.
    introduced: BTreeSet<StreamId>,
    introduced_until: Option<Instant>,
    /// The receiver. It may ask for its own messages again, to compare them.
    to: Option<NodeId>,
}

/// Reads the packets of one stream.
#[derive(Default, Debug)]
pub struct Decoder(Said);

/// Everything that later packets leave out.
#[derive(Default, Debug)]
struct Said {
    last: Last,
    streams: Vec<Stream>,
    oldest: usize,
}

/// Fields that rarely differ from those of the last frame.
#[derive(Clone, Copy, Default, Debug)]
struct Last {
    incarnation: u64,
    acked_incarnation: u64,
    uplink: Option<NodeId>,
}

/// The last rumor of a stream.
#[derive(Clone, Copy, Debug)]
struct Stream {
    id: RumorId,
    hops: u32,
}

impl Said {
    fn open(&mut self, origin: NodeId, incarnation: u64) -> &mut Stream {
        let stream = Stream { id: RumorId { origin, incarnation, sequence: 0 }, hops: 0 };
        if self.streams.len() < STREAMS_MAX {
            self.streams.push(stream);
            return self.streams.last_mut().expect("it was just added");
        }
        let at = self.oldest;
        self.oldest = (at + 1) % STREAMS_MAX;
        self.streams[at] = stream;
        &mut self.streams[at]
    }
}

impl Encoder {
    /// Creates an encoder for a connection to this member.
    pub fn new(to: NodeId) -> Self {
        Self { to: Some(to), ..Self::default() }
    }

    /// Appends the sources of a packet's messages that the peer may not know. The packet follows.
    pub fn introduce(
        &mut self,
        packet: &Packet,
        source_of: impl Fn(StreamId) -> Option<Source>,
        now: Instant,
        out: &mut Vec<u8>,
    ) {
        let Some(ids) = ids_to_introduce(packet) else { return };
        if self.huge_until.is_none_or(|until| until <= now) {
            self.huge.clear();
            self.huge_until = Some(now + HUGE_KEPT_FOR);
        }
        if self.introduced_until.is_none_or(|until| until <= now) {
            self.introduced.clear();
            self.introduced_until = Some(now + CLOCK_TOLD_EVERY);
        }
        let mut last = None;
        for stream in ids.map(stream_of).filter(|&it| last.replace(it) != Some(it)) {
            if self.introduced.insert(stream)
                && let Some(source) = source_of(stream)
            {
                let is_known = self.said.streams.iter().any(|it| stream_of(it.id) == stream);
                let packet = if is_known { Packet::Clock } else { Packet::Source };
                self.encode(&packet(source), out);
            }
        }
    }

    /// Appends a packet. Messages that aren't there have expired, and their rumors are left out.
    ///
    /// Large messages aren't copied. [`take`](Self::take) puts them in their places.
    ///
    /// Returns `false` if the packet is too large. Nothing is appended then.
    pub fn encode(&mut self, packet: &Packet, out: &mut Vec<u8>) -> bool {
        let start = out.len();
        let large = self.large.len();
        out.extend_from_slice(&[0; 3]);
        match packet {
            Packet::Frame { frame, records } => {
                let found = frame.rumors.iter().zip(records);
                let found = found.filter_map(|(rumor, record)| Some((rumor, record.as_ref()?)));
                let is_repeated = |(rumor, record): &(&Rumor, &Record)| {
                    record.as_bytes().len() >= HUGE
                        && rumor.id.is_some_and(|id| self.huge.contains(&id))
                };
                let rumors = Vec::from_iter(found.filter(|it| !is_repeated(it)));
                let last = self.said.last;
                self.put_head(frame, rumors.len(), out);
                if out.len() - start > FIELD_MAX {
                    self.said.last = last;
                    out.truncate(start);
                    return false;
                }
                put_number(out, tag::RUMORS);
                let mut len = out.len() - start;
                for (rumor, record) in rumors {
                    len += record.as_bytes().len() + RUMOR_HEAD_MAX;
                    if len > PACKET_MAX {
                        break;
                    }
                    match rumor.id {
                        Some(id) => self.put_rumor(id, rumor.hops, record, out),
                        None => debug_assert!(false, "a rumor without a name"),
                    }
                }
            }
            Packet::Copies(copies) => {
                put_number(out, COPIES);
                // As in a frame, later versions can put fields before the rumors.
                put_number(out, tag::RUMORS);
                copies.iter().for_each(|(id, record)| self.put_rumor(*id, 0, record, out));
            }
            Packet::Stored { .. } => unreachable!("a node sends this only to itself"),
            Packet::Notice(notice) => notice::put(out, notice),
            Packet::Members(members) => {
                put_number(out, MEMBERS);
                member::put(out, members);
            }
            Packet::Ask { query, id, key } => {
                put_numbers(out, ASK, [*query, id.origin.0, id.incarnation, id.sequence]);
                key.iter().for_each(|key| put_with(out, 5, |out| key.put(out)));
            }
            &Packet::Has { query } => put_numbers(out, HAS, [query]),
            Packet::Proofs(proofs) => {
                put_number(out, PROOFS);
                out.extend(proofs.as_flattened());
            }
            &Packet::Count { count, asks } => put_numbers(out, COUNT, [count, asks.into()]),
            Packet::Source(source) => {
                put_number(out, SOURCE);
                source.put(out);
            }
            Packet::Clock(source) => {
                put_number(out, CLOCK);
                source.put(out);
            }
            Packet::Recall { query, rumors, cursor } => {
                recall::put_query(out, *query, rumors, *cursor)
            }
            Packet::Recalled { query, keys, rest } => recall::put_answer(out, *query, keys, *rest),
            Packet::Values(exchange) => {
                put_number(out, VALUES);
                values::put_exchange(out, exchange);
            }
            Packet::Search { query, rumors } => put_question(out, SEARCH, *query, rumors),
            Packet::Searched(Searched {
                query,
                has_any,
                has_evicted,
                has_damaged,
                attribution,
                predecessors,
            }) => {
                let [any, evicted, damaged] =
                    [has_any, has_evicted, has_damaged].map(|&it| it.into());
                put_numbers(out, SEARCHED, [*query, any, evicted, damaged]);
                attribution.put(out);
                for &predecessor in predecessors {
                    put_with(out, 7, |out| put_predecessor(out, predecessor));
                }
            }
            Packet::Survey(question) => {
                put_number(out, SURVEY);
                question.put(out);
            }
            Packet::Report(report) => {
                put_number(out, REPORT);
                report.put(out);
            }
            Packet::Census { query, census } => {
                put_number(out, CENSUS);
                census.put(*query, out);
            }
            Packet::Tally { query, tally } => {
                put_number(out, TALLY);
                tally.put(*query, out);
            }
            Packet::Repeat(rumors) => {
                if rumors.is_empty() {
                    // The peer has asked for the copies, even if this stream has carried them.
                    self.huge.clear();
                }
                // Version 0.13 withholds bare values from a peer that sends the query number 0.
                put_question(out, REPEAT, 1, rumors);
            }
            Packet::Identity(identity) => {
                put_number(out, IDENTITY);
                identity.put(out);
            }
            Packet::Audit { query, rumors, topics } => {
                put_question(out, AUDIT, *query, rumors);
                topics.iter().for_each(|it| put_with(out, 3, |out| out.extend(it.bytes())));
            }
            Packet::Audited { query, inventory } => {
                put_question(out, AUDITED, *query, &inventory.lacking);
                put_with(out, 4, |out| put_digest(out, &inventory.previews));
                put_with(out, 5, |out| put_digest(out, &inventory.awaited));
                put_with(out, 6, |out| put_number(out, inventory.custody as u64));
                inventory.headrooms.iter().for_each(|it| put_with(out, 7, |out| it.put(out)));
                put_with(out, 8, |out| put_digest(out, &inventory.unaccounted));
                inventory.evicted.iter().for_each(|it| put_with(out, 9, |out| it.put(out)));
            }
            &Packet::Need(is_needed) => put_numbers(out, NEED, [is_needed.into()]),
            Packet::Flood { origin, number, question } => {
                put_numbers(out, FLOOD, [number.0, number.1]);
                put_relayed(out, *origin, question);
            }
            Packet::Answers { to, answers } => {
                put_numbers(out, ANSWERS, [to.0]);
                answers.iter().for_each(|(from, answer)| put_relayed(out, *from, answer));
            }
        }
        let large: usize = self.large[large..].iter().map(|(_, record)| record.len()).sum();
        let len = out.len() - start - 3 + large;
        out[start..start + 3].copy_from_slice(&(len as u32).to_le_bytes()[..3]);
        true
    }

    fn put_head(&mut self, frame: &Frame, rumors: usize, out: &mut Vec<u8>) {
        let last = &mut self.said.last;
        put_number(out, FRAME);
        if last.incarnation != frame.incarnation {
            last.incarnation = frame.incarnation;
            put(out, tag::INCARNATION, frame.incarnation);
        }
        put(out, tag::NUMBER, frame.number);
        put(out, tag::WINDOW, frame.number.wrapping_sub(frame.floor));
        if let Some(acked) = &frame.acked {
            if last.acked_incarnation != acked.incarnation {
                last.acked_incarnation = acked.incarnation;
                put(out, tag::ACKED_INCARNATION, acked.incarnation);
            }
            put(out, tag::ACKED_UPTO, acked.upto);
            if !acked.beyond.is_empty() {
                put_with(out, tag::ACKED_BEYOND, |out| put_ranges(out, acked.upto, &acked.beyond));
            }
            put(out, tag::ACKED_DELAY, acked.delay.as_micros() as u64);
        }
        put(out, tag::HASH, frame.summary.hash);
        put(out, tag::COUNT, frame.summary.count);
        if last.uplink != frame.uplink {
            last.uplink = frame.uplink;
            // NodeId::GUEST isn't a node, so its number stands for none.
            put(out, tag::UPLINK, frame.uplink.unwrap_or(NodeId::GUEST).0);
        }
        // A numbered frame must remain one, even if all of its rumors have expired.
        if frame.asks || (frame.is_numbered() && rumors == 0) {
            put(out, tag::ASKS, 1);
        }
        if let Some(streams) = &frame.streams {
            put_with(out, tag::STREAMS, |out| put_digest(out, streams));
        }
        if !frame.forgotten.is_empty() {
            put_with(out, tag::FORGOTTEN, |out| put_digest(out, &frame.forgotten));
        }
    }

    /// A rumor starts with a number. Its lowest bit says that the rumor doesn't follow the last one
    /// of its stream, the next bit that it has traveled another number of hops than that one. The
    /// rest is 0 for a new stream, or the place of a known one.
    fn put_rumor(&mut self, id: RumorId, hops: u32, record: &Record, out: &mut Vec<u8>) {
        let known = self.said.streams.iter().position(|stream| {
            stream.id.origin == id.origin && stream.id.incarnation == id.incarnation
        });
        let last = match known {
            Some(at) => &mut self.said.streams[at],
            None => self.said.open(id.origin, id.incarnation),
        };
        let jumps = id.sequence != last.id.sequence.wrapping_add(1);
        let other_hops = hops != last.hops;
        let place = known.map_or(0, |at| at as u64 + 1);
        put_number(out, place << 2 | u64::from(other_hops) << 1 | u64::from(jumps));
        if known.is_none() {
            put_number(out, id.origin.0);
            put_number(out, id.incarnation);
        }
        if jumps {
            put_number(out, id.sequence);
        }
        if other_hops {
            put_number(out, hops.into());
        }
        *last = Stream { id, hops };
        put_number(out, record.as_bytes().len() as u64);
        if record.as_bytes().len() >= HUGE && self.to != Some(id.origin) {
            self.huge.push_front(id);
            self.huge.truncate(HUGE_KEPT);
        }
        if record.as_bytes().len() >= LARGE {
            self.large.push((out.len(), record.as_bytes().clone()));
        } else {
            out.extend_from_slice(record.as_bytes());
        }
    }

    /// How many bytes the packets in `out` have.
    pub fn len(&self, out: &[u8]) -> usize {
        out.len() + self.large.iter().map(|(_, record)| record.len()).sum::<usize>()
    }

    /// Returns all packets in `out`, and empties it.
    pub fn take(&mut self, out: &mut Vec<u8>) -> Vec<Bytes> {
        let empty = Vec::with_capacity(out.len());
        let mut rest = Bytes::from(mem::replace(out, empty));
        let mut parts = Vec::with_capacity(2 * self.large.len() + 1);
        let mut taken = 0;
        for (at, record) in self.large.drain(..) {
            parts.extend([rest.split_to(at - taken), record]);
            taken = at;
        }
        parts.push(rest);
        parts
    }
}

/// The ids of the messages in a packet, whose streams the receiver must know first. `None` if such packets have no messages.
pub(crate) fn ids_to_introduce(packet: &Packet) -> Option<impl Iterator<Item = RumorId>> {
    let (rumors, changes, copies) = match packet {
        Packet::Frame { frame, .. } => (&frame.rumors[..], &[][..], &[][..]),
        Packet::Values(Exchange::Part(part)) => (&[][..], &part.changes[..], &[][..]),
        Packet::Copies(copies) => (&[][..], &[][..], &copies[..]),
        _ => return None,
    };
    let ids = rumors.iter().filter_map(|rumor| rumor.id).chain(changes.iter().map(|it| it.id));
    Some(ids.chain(copies.iter().map(|&(id, _)| id)))
}

impl Decoder {
    /// Reads a packet, without its length. Returns `None` for a kind that only newer versions know.
    ///
    /// After an error, the rest of the stream can't be read either.
    pub fn decode(&mut self, bytes: Bytes) -> Result<Option<Packet>, Malformed> {
        let mut reader = Reader(bytes);
        Ok(Some(match reader.number()? {
            FRAME => self.frame(reader)?,
            COPIES => self.copies(reader)?,
            NOTICE => return Ok(notice::take(reader)?.map(Packet::Notice)),
            MEMBERS => Packet::Members(member::decode(reader.0)?.0),
            ASK => {
                let [query, origin, incarnation, sequence] = take_numbers(reader.clone())?;
                let id = RumorId { origin: NodeId(origin), incarnation, sequence };
                Packet::Ask { query, id, key: take_each(reader, 5, KeyState::take)?.pop() }
            }
            HAS => {
                let [query] = take_numbers(reader)?;
                Packet::Has { query }
            }
            PROOFS => Packet::Proofs(reader.0.as_chunks().0.iter().take(16).copied().collect()),
            COUNT => take_numbers(reader)
                .map(|[count, asks]| Packet::Count { count, asks: asks != 0 })?,
            SOURCE => Packet::Source(Source::take(reader)?),
            CLOCK => Packet::Clock(Source::take(reader)?),
            SEARCH => {
                take_question(reader).map(|(query, rumors)| Packet::Search { query, rumors })?
            }
            SEARCHED => {
                let [query, flags @ ..] = take_numbers::<4>(reader.clone())?;
                let [has_any, has_evicted, has_damaged] = flags.map(|flag| flag != 0);
                let predecessors = take_each(reader.clone(), 7, take_predecessor)?;
                let attribution = Attribution::take(reader)?;
                Packet::Searched(Searched {
                    query,
                    has_any,
                    has_evicted,
                    has_damaged,
                    attribution,
                    predecessors,
                })
            }
            RECALL => recall::take_query(reader)?,
            RECALLED => recall::take_answer(reader)?,
            VALUES => return Ok(values::take_exchange(reader)?.map(Packet::Values)),
            SURVEY => Packet::Survey(Question::take(reader)?),
            REPORT => Packet::Report(Report::take(reader)?),
            CENSUS => {
                let Some((query, census)) = Census::take(reader)? else { return Ok(None) };
                Packet::Census { query, census }
            }
            TALLY => Tally::take(reader).map(|(query, tally)| Packet::Tally { query, tally })?,
            REPEAT => Packet::Repeat(take_question(reader)?.1),
            IDENTITY => Packet::Identity(Identity::take(reader)?),
            AUDIT => {
                let (query, rumors) = take_question(reader.clone())?;
                Packet::Audit { query, rumors, topics: take_each(reader, 3, Reader::text)? }
            }
            AUDITED => {
                let (query, lacking) = take_question(reader.clone())?;
                let digests = |tag| {
                    Ok(take_each(reader.clone(), tag, take_digest)?.pop().unwrap_or_default())
                };
                let (previews, awaited, unaccounted) = (digests(4)?, digests(5)?, digests(8)?);
                let custody =
                    take_each(reader.clone(), 6, Custody::take)?.pop().unwrap_or_default();
                let headrooms = take_each(reader.clone(), 7, Headroom::take)?;
                let evicted = take_each(reader, 9, Evicted::take)?;
                Packet::Audited {
                    query,
                    inventory: Inventory {
                        lacking,
                        previews,
                        awaited,
                        custody,
                        unaccounted,
                        headrooms,
                        evicted,
                    },
                }
            }
            NEED => take_numbers(reader).map(|[is_needed]| Packet::Need(is_needed != 0))?,
            FLOOD => {
                let number = take_numbers::<2>(reader.clone())?.into();
                let Some((origin, question)) = take_relayed(reader)?.pop() else { return Ok(None) };
                Packet::Flood { origin, number, question: Box::new(question) }
            }
            ANSWERS => {
                let [to] = take_numbers(reader.clone())?;
                Packet::Answers { to: NodeId(to), answers: take_relayed(reader)? }
            }
            _ => return Ok(None),
        }))
    }

    fn frame(&mut self, mut reader: Reader) -> Result<Packet, Malformed> {
        let mut frame = Frame::default();
        let mut acked = Acked::default();
        let (mut has_acked, mut beyond, mut window) = (false, None, 0);
        let last = &mut self.0.last;
        while !reader.is_empty() && reader.0[0] != tag::RUMORS as u8 {
            match reader.field()? {
                Field::Number(tag::INCARNATION, number) => last.incarnation = number,
                Field::Number(tag::NUMBER, number) => frame.number = number,
                Field::Number(tag::WINDOW, number) => window = number,
                Field::Number(tag::ACKED_INCARNATION, number) => last.acked_incarnation = number,
                Field::Number(tag::ACKED_UPTO, number) => (has_acked, acked.upto) = (true, number),
                Field::Bytes(tag::ACKED_BEYOND, ranges) => beyond = Some(ranges),
                Field::Number(tag::ACKED_DELAY, micros) => {
                    acked.delay = Duration::from_micros(micros);
                }
                Field::Number(tag::HASH, number) => frame.summary.hash = number,
                Field::Number(tag::COUNT, number) => frame.summary.count = number,
                Field::Number(tag::UPLINK, number) => {
                    last.uplink = Some(NodeId(number)).filter(|&uplink| uplink != NodeId::GUEST);
                }
                Field::Number(tag::ASKS, number) => frame.asks = number != 0,
                Field::Bytes(tag::STREAMS, digest) => frame.streams = Some(take_digest(digest)?),
                Field::Bytes(tag::FORGOTTEN, digest) => frame.forgotten = take_digest(digest)?,
                _ => {}
            }
        }
        if let Some(mut ranges) = beyond {
            // They count from `upto`, which may come later.
            acked.beyond = take_ranges(&mut ranges, acked.upto, DIGEST_RANGES_MAX)?;
        }
        frame.incarnation = last.incarnation;
        frame.floor = frame.number.wrapping_sub(window);
        frame.acked = has_acked.then_some(Acked { incarnation: last.acked_incarnation, ..acked });
        frame.uplink = last.uplink;

        let mut records = Vec::new();
        self.rumors(reader, |Stream { id, hops }, record| {
            let payload = Payload::kept(record.as_bytes().len());
            frame.rumors.push(Rumor { id: Some(id), hops, payload });
            records.push(Some(record));
        })?;
        Ok(Packet::Frame { frame, records })
    }

    fn copies(&mut self, mut reader: Reader) -> Result<Packet, Malformed> {
        while !reader.is_empty() && reader.0[0] != tag::RUMORS as u8 {
            reader.field()?;
        }
        let mut copies = Vec::new();
        self.rumors(reader, |stream, record| copies.push((stream.id, record)))?;
        Ok(Packet::Copies(copies))
    }

    /// Reads the rest of a packet, from [`tag::RUMORS`] on.
    fn rumors(
        &mut self,
        mut reader: Reader,
        mut take: impl FnMut(Stream, Record),
    ) -> Result<(), Malformed> {
        if !reader.is_empty() {
            reader.number()?;
        }
        for _ in 0..RUMORS_MAX {
            if reader.is_empty() {
                break;
            }
            let (stream, record) = self.rumor(&mut reader)?;
            take(stream, record);
        }
        if reader.is_empty() { Ok(()) } else { Err(Malformed) }
    }

    fn rumor(&mut self, reader: &mut Reader) -> Result<(Stream, Record), Malformed> {
        let head = reader.number()?;
        let last = match head >> 2 {
            0 => self.0.open(NodeId(reader.number()?), reader.number()?),
            place => self.0.streams.get_mut(place as usize - 1).ok_or(Malformed)?,
        };
        let jumps = head & 1 != 0;
        last.id.sequence = if jumps { reader.number()? } else { last.id.sequence.wrapping_add(1) };
        if head & 2 != 0 {
            last.hops = reader.number()?.try_into().map_err(|_| Malformed)?;
        }
        let record = Record::from_bytes(reader.bytes()?).map_err(|_| Malformed)?;
        Ok((*last, record))
    }
}

#[cfg(test)]
mod tests;
