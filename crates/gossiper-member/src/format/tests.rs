//! Generated values survive their formats, and each format takes values up to its limits, but none beyond.

use std::collections::BTreeSet;
use std::num::{NonZeroU32, NonZeroU64};

use bytes::Bytes;
use gossiper_core::{NodeId, RumorId};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;

use super::attempts::{self, Aged, LISTED_MAX};
use super::attribution::{
    ATTRIBUTED_IDS_MAX, ATTRIBUTED_TOPICS_MAX, Attribution, Crowd, TopicLosses,
};
use super::bookmark::{Bookmark, Read};
use super::census::{self, NAME_BYTES_MAX, NAMES_MAX, Tally};
use super::fields::{FIELD_MAX, Reader, put_with, take_field};
use super::greeting::Greeting;
use super::identity::{ELDERS_MAX, Fingerprint, Identity, SECRETS_MAX, Use};
use super::meaning::{Attempt, Digest, Draft, Extras, Meaning, Replaced};
use super::member::{ADDRESSES_MAX, FORMER_MAX, HOST_MAX, Key, Member, NAME_MAX};
use super::packet::Capacity;
use super::reader::Acknowledged;
use super::record::{Previous, TOPIC_BYTES_MAX};
use super::source::Source;
use super::survey::{ASKED_MAX, Question};
use super::zone::{ZONE_MAX, Zone};
use crate::model::numbers::{Position, Version};
use crate::model::progress::Progress;
use crate::model::ranges::{digests_of, stream_of};

fn written(put: impl FnOnce(&mut Vec<u8>)) -> Reader {
    let mut out = Vec::new();
    put(&mut out);
    Reader(out.into())
}

/// `survives` says whether a value of some size is read as it was written.
#[track_caller]
fn assert_limit(max: usize, survives: impl Fn(usize) -> bool) {
    assert_eq!([max, max + 1].map(survives), [true, false]);
}

fn id(origin: u64, sequence: u64) -> RumorId {
    RumorId { origin: NodeId(origin), incarnation: 7, sequence }
}

fn numbers(count: usize) -> impl Iterator<Item = NodeId> {
    (1..=count as u64).map(NodeId)
}

fn member() -> Member {
    Member::new("a".into(), NodeId(1), Key([7; 32]), Vec::new())
}

/// Whether a packet carries an attribution. Its sender must know that in advance.
fn is_carried(attribution: &Attribution) -> bool {
    let survives =
        Attribution::take(written(|out| attribution.put(out))).as_ref() == Ok(attribution);
    assert!(survives == attribution.is_within_limits());
    survives
}

#[test]
fn each_limit_is_the_largest_size_that_survives() {
    let field = |len| written(|out| put_with(out, 1, |out| *out = vec![0; len]));
    assert_limit(FIELD_MAX, |len| field(len).field().is_ok());
    assert_limit(FIELD_MAX, |len| take_field(&mut &field(len).0[..]).is_some());

    let survives = |it: Member| Member::take(written(|out| it.put(out))) == Ok(it);
    assert_limit(NAME_MAX, |len| survives(Member { name: "a".repeat(len), ..member() }));
    assert_limit(HOST_MAX, |len| {
        survives(Member { addresses: vec!["a".into(), "a".repeat(len)], ..member() })
    });
    assert_limit(ADDRESSES_MAX, |count| {
        survives(Member { addresses: vec!["a".into(); count], ..member() })
    });
    assert_limit(FORMER_MAX, |count| {
        survives(Member { former: numbers(count).collect(), ..member() })
    });
    assert!(!survives(Member { number: NodeId::GUEST, ..member() }));
    assert!(
        ["", "a b", "a\0", "a@b"]
            .iter()
            .all(|&name| !survives(Member { name: name.into(), ..member() }))
    );
    assert_limit(ZONE_MAX, |len| "a".repeat(len).parse::<Zone>().is_ok());

    let survives = |it: Identity| Identity::take(written(|out| it.put(out))) == Ok(it);
    assert_limit(ELDERS_MAX, |count| survives(Identity::infer(numbers(count), [], 0)));
    assert_limit(SECRETS_MAX, |count| {
        survives(Identity::infer([], (0..count as u64).map(Fingerprint), 0))
    });

    assert_limit(ASKED_MAX, |count| {
        let question = Question { members: numbers(count).collect(), ..Question::default() };
        Question::take(written(|out| question.put(out))) == Ok(question)
    });
    assert_limit(LISTED_MAX, |count| {
        let attempt = Attempt { key: Digest([7; 16]), hash: 7 };
        let keys = vec![Aged { attempt, id: id(1, 1), age_s: u32::MAX }; count];
        attempts::take(written(|out| attempts::put(out, &keys))) == Ok(keys)
    });
    assert_limit(NAME_BYTES_MAX, |len| {
        census::fit([vec![0; len - 1], vec![0]].map(Bytes::from).iter())
    });
    assert_limit(TOPIC_BYTES_MAX, |len| {
        let topics = [("a".repeat(len).into(), Progress::from_iter([id(1, 1)]))].into();
        let attribution = Attribution { topics, ..Attribution::default() };
        Attribution::take(written(|out| attribution.put(out))) == Ok(attribution)
    });
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_each_limit_of_a_long_list_is_the_largest_size_that_survives() {
    assert_limit(NAMES_MAX, |count| census::fit(vec![Bytes::new(); count].iter()));
    assert_limit(NAMES_MAX, |count| {
        let tally = Tally::Counts(vec![1; count]);
        Tally::take(written(|out| tally.put(1, out))) == Ok((1, tally))
    });
    let losses = |topics: usize, ids: usize| {
        let lost = Progress::from_iter(numbers(ids).map(|origin| id(origin.0, 1)));
        let named = (0..topics).map(|topic| (topic.to_string().into(), lost.clone())).collect();
        Attribution {
            topics: TopicLosses { named, crowd: Crowd::default() },
            ..Attribution::default()
        }
    };
    assert_limit(ATTRIBUTED_TOPICS_MAX, |count| is_carried(&losses(count, 1)));
    assert_limit(ATTRIBUTED_IDS_MAX, |count| is_carried(&losses(1, count)));
    assert_limit(ATTRIBUTED_IDS_MAX, |count| {
        is_carried(&Attribution {
            streams: numbers(count).map(|it| (it, 7)).collect(),
            ..Attribution::default()
        })
    });
}

/// A write is a retry only if all of its parts are the same.
#[test]
fn writes_that_differ_in_any_part_are_no_retries_of_each_other() {
    let mut attempts = BTreeSet::new();
    for [topic, key, name] in [
        ["a", "b", "c"],
        ["ab", "", "c"],
        ["a", "bc", ""],
        ["x", "b", "c"],
        ["a", "x", "c"],
        ["a", "b", "x"],
    ] {
        for (ttl_ms, payload) in [(None, b"1"), (None, b"2"), (Some(0), b"1"), (Some(1), b"1")] {
            let attempt =
                Draft::value_once(topic, key, ttl_ms, name, payload).attempt(topic).unwrap();
            assert!(
                attempts.insert((attempt.key, attempt.hash)),
                "{topic} {key} {name} {ttl_ms:?}"
            );
        }
    }
}

/// Half of the numbers are small, so that zero and equal ones occur.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..3_u64, any::<u64>()]
}

fn any_id() -> impl Strategy<Value = RumorId> {
    [number(), number(), number()].prop_map(|[origin, incarnation, sequence]| RumorId {
        origin: NodeId(origin),
        incarnation,
        sequence,
    })
}

fn identity() -> impl Strategy<Value = Identity> {
    let used = (any::<bool>(), -1_i64 << 46..1 << 46)
        .prop_map(|(is_founding, since_ms)| Use { is_founding, since_ms });
    let secrets = btree_map(number().prop_map(Fingerprint), used, 0..3);
    (secrets, btree_set(number().prop_map(NodeId), 0..3), any::<[bool; 2]>()).prop_map(
        |(secrets, elders, [is_settled, merges])| Identity { secrets, elders, is_settled, merges },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_greeting_survives(
        [incarnation, format, known, zones] in [number(), number(), number(), number()],
        sparse in option::of(number()),
        identity in option::of(identity()),
        proofs in vec(any::<u8>().prop_map(|byte| [byte; 32]), 0..12),
        takes_shortcuts: bool,
        release in option::of(".{0,20}"),
    ) {
        let note = written(|out| identity.iter().for_each(|it| it.put_in_note(out)));
        prop_assert_eq!(&Identity::from_note(note.0), &identity);
        let member = member();
        let greeting = Greeting { incarnation, member, format, known, sparse, zones, identity, proofs, takes_shortcuts, release };
        let packet = Bytes::from(greeting.to_packet());
        prop_assert_eq!(u32::from_le_bytes([packet[0], packet[1], packet[2], 0]) as usize, packet.len() - 3);
        prop_assert_eq!(Greeting::from_packet(packet.slice(3..)), Ok(greeting));
    }

    #[test]
    fn a_source_survives(id in any_id(), clock_ms in option::of(-1_i64 << 46..1 << 46), last in option::of(any_id())) {
        let previous = last.map(|it| Previous { incarnation: it.incarnation, sequence: it.sequence });
        let source = Source { stream: stream_of(id), name: "a".into(), clock_ms, previous };
        prop_assert_eq!(Source::take(written(|out| source.put(out))), Ok(source));
    }

    #[test]
    fn an_acknowledgement_survives(
        [generation, position] in [number(), number()],
        epoch in any::<u32>(),
        is_ahead in any::<bool>(),
        named in vec(any_id(), 0..3),
    ) {
        let read = Some(Read { is_ahead, named, ..Read::default() });
        let acknowledged = Acknowledged { generation, bookmark: Bookmark { epoch, position: Position(position), read } };
        prop_assert_eq!(Acknowledged::decode(acknowledged.encode()), Ok(acknowledged));
    }

    #[test]
    fn a_meaning_survives(
        [version, hash, guards_ms, expired] in [number(), number(), number(), number()],
        [lifetime_ms, generation] in [option::of(number()), option::of(number())],
        ids in vec(any_id(), 0..3),
    ) {
        let extras = Extras {
            replaces: generation.map(|_| ids.first().copied().map_or(Replaced::Nothing, Replaced::Change)),
            attempt: (hash > 1).then_some(Attempt { key: Digest([version as u8; 16]), hash }),
            generation,
            expired_ttl_ms: NonZeroU64::new(expired),
            checksum: NonZeroU32::new(hash as u32),
        };
        let (version, guards_ms) = (Version(version), lifetime_ms.map_or(0, |_| guards_ms));
        let value = Meaning::Value { key: "k".into(), version, lifetime_ms, guards_ms, extras };
        prop_assert_eq!(value.encode().len() - value.number_bytes() as usize, 3, "only the key is left");
        let request = Meaning::Request { name: "n".into(), hash, removed: ids.clone() };
        for meaning in [value, request, Meaning::Clear { upto: ids, version }] {
            prop_assert_eq!(Meaning::decode(&meaning.encode()), Ok(Some(meaning)));
        }
    }

    /// Otherwise, the subscribers of that topic would get no notice.
    #[test]
    fn an_attribution_names_the_topic_of_each_message_that_is_asked_for(
        lost in btree_map((1..3_u64, 1..20_u64), (0..6_u8, any::<bool>()), 1..12),
    ) {
        let (mut named, mut crowd) = (TopicLosses::default().named, Crowd::default());
        for (&(origin, sequence), &(topic, _)) in &lost {
            let (name, last) = (topic.to_string().into(), Progress::from_iter([id(origin, sequence)]));
            if topic < 4 {
                named.entry(name).or_default().merge(&last);
            } else {
                crowd.merge(&Crowd::from_iter([(name, last)]));
            }
        }
        let answer = Attribution { streams: [(NodeId(1), 7), (NodeId(2), 7)].into(), topics: TopicLosses { named, crowd } };
        prop_assert!(is_carried(&answer));
        let asked = Vec::from_iter(lost.iter().filter(|it| it.1.1).map(|(it, topic)| (id(it.0, it.1), topic.0.to_string())));
        let (question, mut all) = (digests_of(asked.iter().map(|it| it.0)), Attribution::default());
        all.complete_with(&answer, &question);
        let TopicLosses { named, crowd } = all.topics_of(&question);
        for (id, topic) in asked {
            let is_named = named.get(&*topic).is_some_and(|it| it.covers(id));
            prop_assert!(is_named || crowd.topics.may_have(&topic) && crowd.lost.covers(id));
        }
    }
}

/// A node that leaves relies on a peer whose limits are no lower.
#[test]
fn one_lower_limit_makes_a_lower_capacity() {
    let limits = |[age_ms, count, bytes, total]: [u64; 4]| Capacity { age_ms, count, bytes, total };
    let own = limits([5; 4]);
    assert!(own.is_at_least(own));
    for lower in 0..4 {
        let peer = limits(std::array::from_fn(|at| if at == lower { 4 } else { 6 }));
        assert!(!peer.is_at_least(own), "{peer:?}");
    }
}
