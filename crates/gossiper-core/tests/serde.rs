//! With the feature `serde`, a message that is encoded and decoded stays the same.

// With `required-features` instead, Cargo would refuse `--test '*'` without the feature.
#![cfg(feature = "serde")]

use std::time::Duration;

use gossiper_core::{
    Acked, Frame, Message, MessageId, NodeId, Notice, Payload, Rumor, RumorId, StreamDigest,
    Summary,
};

const ID: RumorId = RumorId { origin: NodeId(1), incarnation: 2, sequence: u64::MAX };

fn messages() -> Vec<Message> {
    let payloads = [Payload::new(&[0, 255]), Payload::with_key(b"1.0", b"1"), Payload::kept(9)];
    let stream = StreamDigest { origin: NodeId(3), incarnation: 4, upto: 5, beyond: vec![(7, 8)] };
    let delay = Duration::from_nanos(1_000_000_001);
    let frame = Frame {
        incarnation: 6,
        number: 7,
        floor: 5,
        acked: Some(Acked { incarnation: 2, upto: 3, beyond: vec![(5, 5)], delay }),
        summary: Summary { hash: u64::MAX, count: 3 },
        uplink: Some(NodeId(0)),
        asks: true,
        rumors: payloads.clone().map(|payload| Rumor { id: Some(ID), hops: 1, payload }).into(),
        streams: Some(vec![stream.clone()]),
        forgotten: vec![stream],
    };
    let of = MessageId(9);
    vec![
        Message::Broadcast { payload: Payload::new(b""), hops: None, id: Some(ID) },
        Message::Ack { of },
        Message::Gossip { payload: payloads[1].clone(), hops: 2, id: None },
        Message::Sync { payloads: payloads.into() },
        Message::SyncOk { of, new_count: 2 },
        Message::Frame(Box::new(frame)),
        Message::NotSupported { of },
    ]
}

#[test]
fn messages_and_notices_survive_a_binary_format_and_json() {
    let sent = (messages(), Notice::Served { to: NodeId(2), rumors: vec![ID] });
    assert_eq!(sent, postcard::from_bytes(&postcard::to_allocvec(&sent).unwrap()).unwrap());
    assert_eq!(sent, serde_json::from_str(&serde_json::to_string(&sent).unwrap()).unwrap());
}

#[test]
fn a_message_that_is_cut_short_is_an_error() {
    for message in messages() {
        let bytes = postcard::to_allocvec(&message).unwrap();
        assert!(
            (0..bytes.len()).all(|len| postcard::from_bytes::<Message>(&bytes[..len]).is_err())
        );
    }
}
