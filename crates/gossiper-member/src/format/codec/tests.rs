use gossiper_core::{Notice, Summary};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use gossiper_core::StreamDigest;

use super::*;
use crate::format::attempts::{Aged, Rest};
use crate::format::identity::Fingerprint;
use crate::format::meaning::{Attempt, Digest};
use crate::format::member::Key;
use crate::format::member::Member;
use crate::format::packet::{Capacity, Custody, Headroom};
use crate::format::record::Previous;
use crate::format::survey::{Step, Via};
use crate::format::zone::{Claim, Placement};
use crate::log::Log;
use crate::log::write::tests::now;
use crate::model::memory_limit::MemoryLimit;
use crate::model::numbers::Version;

fn record(len: usize) -> Record {
    Record::new("", 0, &vec![b'r'; len])
}

fn name() -> impl Strategy<Value = RumorId> {
    // Few streams, so that most rumors continue one.
    (0..4u64, 0..3u64, prop_oneof![0..5u64, any::<u64>()]).prop_map(
        |(origin, incarnation, sequence)| {
            let (origin, incarnation) = (NodeId(origin << 60), incarnation << 60);
            RumorId { origin, incarnation, sequence }
        },
    )
}

fn ranges(upto: u64) -> impl Strategy<Value = Vec<(u64, u64)>> {
    vec((1..99u64, 0..99u64), 0..4).prop_map(move |steps| {
        let mut end = upto;
        let range = |(gap, len)| {
            let first = end + gap;
            end = first + len;
            (first, end)
        };
        steps.into_iter().map(range).collect()
    })
}

fn acked() -> impl Strategy<Value = Acked> {
    (any::<u64>(), 0..1u64 << 40, 0..1u64 << 40).prop_flat_map(|(incarnation, upto, micros)| {
        let delay = Duration::from_micros(micros);
        ranges(upto).prop_map(move |beyond| Acked { incarnation, upto, beyond, delay })
    })
}

fn digest() -> impl Strategy<Value = StreamDigest> {
    (name(), 0..1u64 << 40).prop_flat_map(|(id, upto)| {
        let RumorId { origin, incarnation, .. } = id;
        ranges(upto).prop_map(move |beyond| StreamDigest { origin, incarnation, upto, beyond })
    })
}

fn frame() -> impl Strategy<Value = Packet> {
    let numbers = (0..3u64, any::<u64>(), any::<u64>(), any::<u64>(), any::<u64>());
    let rest = (option::of(acked()), option::of(0..3u64), any::<bool>());
    let rumors = vec((name(), 0..3u32, 1..300usize), 0..20);
    let digests = (option::of(vec(digest(), 0..5)), vec(digest(), 0..3));
    (numbers, rest, rumors, digests).prop_map(
        |((incarnation, number, floor, hash, count), (acked, uplink, asks), rumors, digests)| {
            let records = rumors.iter().map(|&(.., len)| Some(record(len))).collect();
            let rumor =
                |(id, hops, len)| Rumor { id: Some(id), hops, payload: Payload::kept(len + 7) };
            let frame = Frame {
                incarnation,
                number,
                floor,
                acked,
                summary: Summary { hash, count },
                uplink: uplink.map(NodeId),
                asks,
                rumors: rumors.into_iter().map(rumor).collect(),
                streams: digests.0,
                forgotten: digests.1,
            };
            Packet::Frame { frame, records }
        },
    )
}

fn member() -> impl Strategy<Value = Member> {
    ("[a-z]{1,64}", any::<u64>(), vec("[a-z]{1,9}:1", 0..4), 0..u64::MAX, any::<bool>()).prop_map(
        |(name, version, addresses, number, has_left)| {
            let key = Key([7; 32]);
            Member {
                version,
                name,
                number: NodeId(number),
                key,
                addresses,
                has_left,
                former: vec![NodeId(7)],
                is_down: version % 3 > 0,
                down_s: (version % 3) as u32,
                placement: Placement {
                    revision: version % 5,
                    claim: match version % 5 {
                        0 | 1 => Claim::Unaware,
                        2 => Claim::NoZone,
                        _ => Claim::In("eu-1".parse().unwrap()),
                    },
                },
            }
        },
    )
}

fn packet() -> impl Strategy<Value = Packet> {
    prop_oneof![
        4 => frame(),
        1 => vec(member(), 0..3).prop_map(Packet::Members),
        1 => (any::<u64>(), name(), option::of((".{0,9}", ".{0,9}", any::<u64>()))).prop_map(|(query, id, key)| {
            let key = key.map(|(topic, key, version)| {
                KeyState { topic: topic.into(), key: key.into(), rank: (Version(version), id) }
            });
            Packet::Ask { query, id, key }
        }),
        1 => any::<u64>().prop_map(|query| Packet::Has { query }),
        1 => vec(any::<[u8; 32]>(), 0..4).prop_map(Packet::Proofs),
        1 => any::<(u64, bool)>().prop_map(|(count, asks)| Packet::Count { count, asks }),
        1 => (name(), "[a-z]{1,64}", proptest::option::of(0..1_i64 << 46)).prop_map(|(id, name, clock_ms)| {
            Packet::Source(Source { stream: stream_of(id), name: name.into(), clock_ms, previous: clock_ms.map(|_| Default::default()) })
        }),
        1 => (any::<u64>(), vec(digest(), 0..3)).prop_map(|(query, rumors)| Packet::Search { query, rumors }),
        1 => (any::<u64>(), vec(digest(), 0..3), vec(".{1,9}", 0..3))
            .prop_map(|(query, rumors, topics)| Packet::Audit { query, rumors, topics }),
        1 => (any::<[u64; 3]>(), vec(digest(), 0..3)).prop_map(|([query, count, bytes], lacking)| {
            let capacity = (query % 2 == 0).then_some(Capacity { age_ms: query, count, bytes, total: u64::MAX });
            let (previews, awaited) = (lacking.iter().take(1).cloned().collect(), lacking.iter().skip(1).cloned().collect());
            let custody = [Custody::Leaving, Custody::Memory, Custody::Disk][count as usize % 3];
            let headrooms = Vec::from_iter(capacity.map(|limits| Headroom { limits, bytes, oldest_ms: count, full_room: (count % 2 == 0).then_some(bytes) }));
            let evicted = lacking.iter().map(|it| Evicted { room: bytes, may_be_missed: count % 2 == 0, rumors: vec![it.clone()] }).collect();
            let unaccounted = lacking.iter().skip(count as usize % 3).cloned().collect();
            Packet::Audited { query, inventory: Inventory { lacking, previews, awaited, custody, unaccounted, headrooms, evicted } }
        }),
        1 => (any::<(u64, u64)>(), -1_i64 << 40..1).prop_map(|((elder, secret), ms)| {
            Packet::Identity(Identity::infer([NodeId(elder)], [Fingerprint(secret)], ms))
        }),
        1 => any::<(u64, [bool; 3])>().prop_map(|(query, [has_any, has_evicted, has_damaged])| {
            let stream = (NodeId(query), 7);
            let lost = [RumorId { origin: stream.0, incarnation: 7, sequence: query }];
            let topics = [("t".into(), lost.into_iter().collect())].into();
            let attribution = Attribution { streams: [stream].into(), topics };
            let predecessors = vec![(stream, Previous { incarnation: 6, sequence: query })];
            Packet::Searched(Searched { query, has_any, has_evicted, has_damaged, attribution, predecessors })
        }),
        1 => vec(digest(), 0..3).prop_map(Packet::Repeat),
        1 => (option::of(name()), vec(any::<u64>().prop_map(NodeId), 0..3))
            .prop_map(|(message, members)| Packet::Survey(Question { query: 1, message, members })),
        1 => any::<([u64; 6], bool)>().prop_map(|([query, time_us, count, delivered, published, age_us], holds)| {
            let uplink = holds.then_some(NodeId(7));
            let step = uplink.map(|from| Step { via: Via::CatchUp, from, hops: 2, age_us, is_copy: age_us % 2 == 0 });
            Packet::Report(Report { query, time_us, count, delivered, published, uplink, holds, step })
        }),
        1 => (any::<[u64; 2]>(), vec(digest(), 0..3))
            .prop_map(|([query, cursor], rumors)| Packet::Recall { query, rumors, cursor }),
        1 => (any::<u64>(), vec((any::<([u8; 16], u64, u32)>(), name()), 0..4), 0..3_usize).prop_map(|(query, keys, rest)| {
            let aged = |((key, hash, age_s), id)| Aged { attempt: Attempt { key: Digest(key), hash }, id, age_s };
            let rest = [Rest::Unknown, Rest::Complete, Rest::From(!query)][rest];
            Packet::Recalled { query, keys: keys.into_iter().map(aged).collect(), rest }
        }),
        1 => any::<bool>().prop_map(Packet::Need),
        1 => vec((name(), (1..300_usize).prop_map(record)), 0..4).prop_map(Packet::Copies),
        1 => (any::<[u64; 2]>(), vec(name(), 0..3), 0..6_usize).prop_map(|([to, micros], rumors, kind)| {
            let (to, pace) = (NodeId(to), Duration::from_micros(micros));
            let slow = Notice::Slow { to, rumors: rumors.clone(), pace };
            let all = [Notice::Arriving { arrived: 70_000 }, Notice::Coming, slow, Notice::UnderWay { pushed: rumors.clone(), repaired: Vec::new() }, Notice::Awaiting { pushed: Vec::new(), repaired: [&rumors[..], &[RumorId { origin: to, incarnation: 1, sequence: 1 }]].concat() }, Notice::Served { to, rumors }];
            Packet::Notice(all[kind].clone())
        }),
        1 => (any::<(u64, u64)>(), name()).prop_map(|(number, id)| {
            Packet::Flood { origin: id.origin, number, question: Box::new(Packet::Ask { query: 1, id, key: None }) }
        }),
        1 => vec(any::<u64>().prop_map(|query| (NodeId(!query), Packet::Has { query })), 0..3)
            .prop_map(|answers| Packet::Answers { to: NodeId(3), answers }),
    ]
}

/// Encodes packets as one stream has them, each with its length.
fn encode(packets: &[Packet]) -> Vec<Bytes> {
    let mut encoder = Encoder::default();
    let one = |packet| {
        let mut out = Vec::new();
        assert!(encoder.encode(packet, &mut out));
        assert_eq!(out.len() - 3, u32::from_le_bytes([out[0], out[1], out[2], 0]) as usize);
        Bytes::from(out).slice(3..)
    };
    packets.iter().map(one).collect()
}

proptest! {
    #[test]
    fn every_packet_arrives_as_it_was(packets in vec(packet(), 1..9)) {
        let mut decoder = Decoder::default();
        for (packet, bytes) in packets.iter().zip(encode(&packets)) {
            prop_assert_eq!(decoder.decode(bytes), Ok(Some(packet.clone())));
        }
    }

    #[test]
    fn no_bytes_make_the_decoder_panic(garbage in vec(vec(any::<u8>(), 0..300), 1..5)) {
        let mut decoder = Decoder::default();
        for bytes in garbage {
            _ = decoder.decode(bytes.into());
        }
    }

    #[test]
    fn a_mutated_packet_is_refused_or_a_valid_one(
        packets in vec(packet(), 1..5),
        mutations in vec(mutation(), 1..9),
    ) {
        read_mutated(&packets, &mutations)?;
    }
}

#[test]
#[ignore = "fuzz/seeds.py runs it"]
fn write_fuzz_seeds() {
    let Some(folder) = std::env::var_os("FUZZ_SEEDS") else { return };
    let mut runner = TestRunner::deterministic();
    for number in 0..500 {
        let packets = vec(packet(), 1..4).new_tree(&mut runner).unwrap().current();
        let (mut encoder, mut out) = (Encoder::default(), Vec::new());
        packets.iter().for_each(|packet| assert!(encoder.encode(packet, &mut out)));
        let path = std::path::Path::new(&folder).join(format!("seed-{number}"));
        std::fs::write(path, encoder.take(&mut out).concat()).unwrap();
    }
}

/// Replaces, inserts, or removes a byte, or removes all after it.
fn mutation() -> impl Strategy<Value = (u8, usize, u8)> {
    (0..4u8, any::<usize>(), prop_oneof![any::<u8>(), Just(0), Just(0xff)])
}

fn read_mutated(packets: &[Packet], mutations: &[(u8, usize, u8)]) -> Result<(), TestCaseError> {
    let mut decoder = Decoder::default();
    for bytes in encode(packets) {
        let mut bytes = bytes.to_vec();
        for &(kind, at, byte) in mutations {
            let at = at % bytes.len().max(1);
            match kind {
                0 if !bytes.is_empty() => bytes[at] = byte,
                1 if !bytes.is_empty() => _ = bytes.remove(at),
                2 => bytes.truncate(at),
                _ => bytes.insert(at, byte),
            }
        }
        if let Ok(Some(packet)) = decoder.decode(bytes.into()) {
            let again = encode(std::slice::from_ref(&packet)).remove(0);
            prop_assert_eq!(Decoder::default().decode(again), Ok(Some(packet)));
        }
    }
    Ok(())
}

/// Both ends of a connection must forget the same streams.
#[test]
fn rumors_keep_their_ids_among_more_streams_than_a_connection_remembers() {
    let mut random = crate::model::random::Random(1);
    let packets = [(); 12].map(|()| {
        let rumors = [(); 100].map(|()| {
            let origin = NodeId(random.below(STREAMS_MAX as u32 * 3 / 2).into());
            let id = RumorId { origin, incarnation: 1, sequence: random.below(4).into() };
            Rumor { id: Some(id), hops: random.below(3), payload: Payload::kept(8) }
        });
        let records = vec![Some(record(1)); rumors.len()];
        Packet::Frame { frame: Frame { rumors: rumors.into(), ..Frame::default() }, records }
    });
    let mut decoder = Decoder::default();
    for (packet, bytes) in packets.iter().zip(encode(&packets)) {
        assert!(decoder.decode(bytes) == Ok(Some(packet.clone())));
    }
}

#[test]
fn a_rumor_of_a_known_stream_takes_few_bytes() {
    let rumor = |sequence: u64| {
        let origin = NodeId((1 << 62) + sequence % 16);
        let id = RumorId { origin, incarnation: 1 << 60, sequence: sequence / 16 + 1 };
        Rumor { id: Some(id), hops: 1, payload: Payload::kept(1) }
    };
    let packet = |sequences: std::ops::Range<u64>| {
        let rumors: Vec<Rumor> = sequences.map(rumor).collect();
        let records = vec![Some(record(93)); rumors.len()];
        Packet::Frame { frame: Frame { rumors, ..Frame::default() }, records }
    };
    let sizes = encode(&[packet(0..16), packet(16..32)]).iter().map(Bytes::len).collect::<Vec<_>>();
    assert!(sizes[0] > 16 * 115, "the first frame names the streams");
    assert!(sizes[1] < 16 * 103, "{sizes:?}");
}

/// Encodes a frame in which some messages have expired, and reads it again.
fn without(expired: impl Fn(u64) -> bool, rumors: u64) -> Frame {
    let rumor = |sequence| {
        let id = RumorId { origin: NodeId(1), incarnation: 1, sequence };
        Rumor { id: Some(id), hops: 0, payload: Payload::kept(1) }
    };
    let records = (1..=rumors).map(|sequence| (!expired(sequence)).then(|| record(1))).collect();
    let frame = Frame { number: 5, rumors: (1..=rumors).map(rumor).collect(), ..Frame::default() };
    let mut out = Vec::new();
    assert!(Encoder::default().encode(&Packet::Frame { frame, records }, &mut out));
    match Decoder::default().decode(Bytes::from(out).slice(3..)) {
        Ok(Some(Packet::Frame { frame, .. })) => frame,
        other => panic!("{other:?}"),
    }
}

#[test]
fn expired_messages_are_left_out() {
    let rumors = without(|sequence| sequence != 2, 3).rumors;
    assert_eq!(rumors.iter().map(|rumor| rumor.id.unwrap().sequence).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_numbered_frame_stays_numbered_if_all_its_messages_have_expired() {
    assert!(without(|_| true, 3).is_numbered());
    assert!(!without(|_| true, 0).is_numbered());
}

#[test]
fn what_a_later_version_adds_is_skipped() {
    let mut decoder = Decoder::default();
    assert_eq!(decoder.decode(Bytes::from_static(&[99, 1, 2, 3])), Ok(None));
    let mut has = vec![HAS as u8];
    put(&mut has, 9, 12345);
    put_with(&mut has, 10, |out| out.extend_from_slice(b"more"));
    put(&mut has, 1, 7);
    assert_eq!(decoder.decode(has.into()), Ok(Some(Packet::Has { query: 7 })));
}

#[test]
fn a_digest_that_is_too_large_is_not_sent() {
    let stream =
        StreamDigest { origin: NodeId(1), incarnation: 1 << 60, upto: 1 << 60, beyond: Vec::new() };
    let frame = Frame { streams: Some(vec![stream; 800_000]), ..Frame::default() };
    let mut out = vec![1, 2, 3];
    let packet = Packet::Frame { frame, records: Vec::new() };
    assert!(!Encoder::default().encode(&packet, &mut out));
    assert_eq!(out, [1, 2, 3]);
}

#[test]
fn a_small_packet_cannot_take_much_memory() {
    let mut ranges = vec![FRAME as u8];
    put_with(&mut ranges, tag::ACKED_BEYOND, |out| out.resize(FIELD_MAX, 0));
    let mut streams = vec![FRAME as u8];
    put_with(&mut streams, tag::STREAMS, |out| out.resize(FIELD_MAX, 0));
    let mut rumors = vec![FRAME as u8, 0];
    rumors.extend([1 << 2, 7, 0, 0, 0, 0, 0, 0, 0].repeat(PACKET_MAX / 9 - 1));
    let mut first = Vec::new();
    let id = Some(RumorId { origin: NodeId(1), incarnation: 1, sequence: 1 });
    let rumor = Rumor { id, hops: 0, payload: Payload::kept(1) };
    let frame = Frame { rumors: vec![rumor], ..Frame::default() };
    let packet = Packet::Frame { frame, records: vec![Some(record(1))] };
    assert!(Encoder::default().encode(&packet, &mut first));
    for bytes in [ranges, streams, rumors] {
        let mut decoder = Decoder::default();
        decoder.decode(Bytes::from(first.clone()).slice(3..)).unwrap();
        let used = allocation_counter::measure(|| _ = decoder.decode(bytes.into()));
        assert!(used.bytes_max < 64 << 20, "{used:?}");
    }
}

#[test]
fn a_huge_message_is_repeated_only_after_a_while() {
    let now = crate::log::write::tests::now();
    let mut encoder = Encoder::new(NodeId(2));
    let id = Some(RumorId { origin: NodeId(1), incarnation: 1, sequence: 1 });
    let record = record(HUGE);
    let rumors = vec![Rumor { id, hops: 0, payload: Payload::kept(record.as_bytes().len()) }];
    let frame = Frame { rumors, ..Frame::default() };
    let packet = Packet::Frame { frame, records: vec![Some(record)] };
    let is_sent = [0, 1, 2, 3].map(|halves| {
        let mut out = Vec::new();
        encoder.introduce(&packet, |_| None, now.at + HUGE_KEPT_FOR / 2 * halves, &mut out);
        encoder.encode(&packet, &mut out);
        encoder.take(&mut out).concat().len() > HUGE
    });
    assert_eq!(is_sent, [true, false, true, false]);
}

/// How old each message of a connection seems when it arrives. `times` are milliseconds: when it is sent by
/// the publisher's clock, and when it arrives by the receiver's.
fn seeming_ages(times: impl Iterator<Item = (u64, u64)>) -> Vec<i64> {
    let (start, id) = (now(), RumorId { origin: NodeId(1), incarnation: 1, sequence: 1 });
    let new_log = || Log::in_memory(MemoryLimit::default(), start);
    let (publisher, receiver) = (new_log(), new_log());
    let source =
        Source { stream: stream_of(id), name: "a".into(), clock_ms: Some(0), previous: None };
    publisher.sources().learn(source, start.at);
    let rumors = vec![Rumor { id: Some(id), hops: 0, payload: Payload::kept(8) }];
    let packet = Packet::Frame {
        frame: Frame { rumors, ..Frame::default() },
        records: vec![Some(record(1))],
    };
    let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
    let age = |(sent_ms, arrives_ms)| {
        let [sent, arrives] = [sent_ms, arrives_ms].map(|ms| start.at + Duration::from_millis(ms));
        let mut out = Vec::new();
        encoder.introduce(&packet, |it| publisher.sources().tell(it, sent), sent, &mut out);
        let mut sources = receiver.sources();
        match out.get(3..).map(|bytes| decoder.decode(bytes.to_vec().into()).unwrap().unwrap()) {
            Some(Packet::Source(source)) => _ = sources.learn(source, arrives),
            Some(Packet::Clock(source)) => _ = sources.adjust(&source, arrives),
            other => assert_eq!(other, None),
        }
        encoder.encode(&packet, &mut out);
        sources.clock.at(arrives).0 - (sent_ms as i64 - sources.ahead_ms(stream_of(id)).unwrap())
    };
    times.map(age).collect()
}

#[test]
fn a_new_message_seems_new_although_its_publishers_clock_is_slow() {
    // It loses 1 %.
    let ages = seeming_ages((0..600).map(|second| (990 * second, 1_000 * second)));
    assert!(ages.iter().all(|&ms| ms < 300), "{ages:?}");
    // It loses 100 ppm, and publishes once a day.
    let ages = seeming_ages((0..9).map(|day| (86_391_360 * day, 86_400_000 * day)));
    assert!(ages.iter().all(|&ms| ms < 300), "{ages:?}");
}

#[test]
fn messages_that_were_held_up_seem_as_old_as_they_are() {
    let times = (0..30).map(|second| {
        (1_000 * second, 1_000 * if (9..16).contains(&second) { 16 } else { second })
    });
    for ((sent_ms, arrives_ms), age_ms) in times.clone().zip(seeming_ages(times)) {
        assert!((age_ms - (arrives_ms - sent_ms) as i64).abs() < 20, "{sent_ms}: {age_ms}");
    }
}
