//! The core's messages and the wire's, and the way from one to the other.

use std::time::Duration;

use gossiper_core as core;
use gossiper_core::{Frame, Message, MessageId, NodeId, Payload, Summary};
use gossiper_wire as wire;
use gossiper_wire::{Body, BodyError, List, Value};

use crate::names::Names;

/// The payload of a value: its text, known by its canonical text.
pub(crate) fn payload(value: &Value<'_>) -> Payload {
    Payload::with_key(value.text().as_bytes(), value.key().as_bytes())
}

/// The text of a payload.
pub(crate) fn text(payload: &[u8]) -> &str {
    std::str::from_utf8(payload).expect("payloads are texts of JSON values")
}

pub(crate) fn payloads(list: List<'_>) -> Result<Vec<Payload>, BodyError> {
    list.iter().map(|value| Ok(payload(&value?))).collect()
}

/// Translates a peer's message for the core; `None` if the core doesn't handle it.
pub(crate) fn to_core(
    body: Body<'_>,
    in_reply_to: Option<MessageId>,
    names: &mut Names,
) -> Result<Option<Message>, BodyError> {
    Ok(Some(match body {
        Body::Broadcast { message, hops, id } => {
            Message::Broadcast { payload: payload(&message), hops, id: rumor_id(id, names) }
        }
        Body::Gossip { message, hops, id } => {
            Message::Gossip { payload: payload(&message), hops, id: rumor_id(id, names) }
        }
        Body::GossipSync { messages } => Message::Sync { payloads: payloads(messages)? },
        Body::BroadcastAck | Body::BroadcastOk => match in_reply_to {
            Some(of) => Message::Ack { of },
            None => {
                let kind = body.kind();
                let why = format!("{kind} names no forward: add in_reply_to, message, or value");
                return Err(BodyError::Malformed(why));
            }
        },
        Body::GossipSyncOk { new_count } => match in_reply_to {
            Some(of) => Message::SyncOk { of, new_count },
            None => return Ok(None),
        },
        Body::Error { code: 10, .. } => match in_reply_to {
            Some(of) => Message::NotSupported { of },
            None => return Ok(None),
        },
        Body::GossiperFrame {
            incarnation,
            number,
            floor,
            acked,
            summary,
            count,
            uplink,
            asks,
            rumors,
            streams,
        } => Message::Frame(Box::new(Frame {
            incarnation,
            number,
            floor,
            acked: acked.map(|acked| core::Acked {
                incarnation: acked.incarnation,
                upto: acked.upto,
                beyond: acked.beyond,
                delay: Duration::from_micros(acked.delay_us),
            }),
            summary: Summary { hash: summary, count },
            uplink: uplink.and_then(|uplink| names.number(&uplink)),
            asks,
            rumors: rumors.into_iter().map(|came| rumor(came, names)).collect(),
            streams: streams.map(|streams| {
                streams.into_iter().filter_map(|held| stream(held, names)).collect()
            }),
            forgotten: Vec::new(),
        })),
        _ => return Ok(None),
    }))
}

/// The id, unless its origin is one stranger too many: then the payload comes without a name.
fn rumor_id(id: Option<wire::RumorId<'_>>, names: &mut Names) -> Option<core::RumorId> {
    let wire::RumorId { origin, incarnation, sequence } = id?;
    let origin = names.number(&origin)?;
    Some(core::RumorId { origin, incarnation, sequence })
}

fn stream(held: wire::Stream<'_>, names: &mut Names) -> Option<core::StreamDigest> {
    let wire::Stream { origin, incarnation, upto, beyond } = held;
    let origin = names.number(&origin)?;
    Some(core::StreamDigest { origin, incarnation, upto, beyond })
}

fn rumor(came: wire::Rumor<'_>, names: &mut Names) -> core::Rumor {
    let wire::Rumor { id, hops, message } = came;
    core::Rumor { id: rumor_id(id, names), hops, payload: payload(&message) }
}

/// Translates a message of the core, and returns the number of the message that it answers.
pub(crate) fn from_core<'a>(
    message: &'a Message,
    names: &'a Names,
    joined: &'a mut String,
) -> (Body<'a>, Option<MessageId>) {
    match message {
        Message::Broadcast { payload, hops, id } => {
            let (message, id) = (value(payload), id.map(|id| wire_id(id, names)));
            (Body::Broadcast { message, hops: *hops, id }, None)
        }
        Message::Gossip { payload, hops, id } => {
            let (message, id) = (value(payload), id.map(|id| wire_id(id, names)));
            (Body::Gossip { message, hops: *hops, id }, None)
        }
        Message::Ack { of } => (Body::BroadcastAck, Some(*of)),
        Message::Sync { payloads } => {
            payloads.iter().for_each(|payload| push_item(joined, text(payload.bytes())));
            (Body::GossipSync { messages: List::from_items(joined) }, None)
        }
        Message::SyncOk { of, new_count } => {
            (Body::GossipSyncOk { new_count: *new_count }, Some(*of))
        }
        Message::Frame(frame) => {
            let acked = frame.acked.as_ref().map(|acked| wire::Acked {
                incarnation: acked.incarnation,
                upto: acked.upto,
                beyond: acked.beyond.clone(),
                delay_us: u64::try_from(acked.delay.as_micros()).unwrap_or(u64::MAX),
            });
            let streams = frame.streams.as_ref();
            let body = Body::GossiperFrame {
                incarnation: frame.incarnation,
                number: frame.number,
                floor: frame.floor,
                acked,
                summary: frame.summary.hash,
                count: frame.summary.count,
                uplink: frame.uplink.map(|uplink| name(uplink, names)),
                asks: frame.asks,
                rumors: wire_rumors(&frame.rumors, names),
                streams: streams
                    .map(|streams| streams.iter().map(|held| wire_stream(held, names)).collect()),
            };
            (body, None)
        }
        Message::NotSupported { of } => {
            let text = "this node speaks the plain messages only".into();
            (Body::Error { code: 10, text }, Some(*of))
        }
        other => unreachable!("the core does not send {other:?}"),
    }
}

/// Appends an item to the text of a list.
pub(crate) fn push_item(list: &mut String, item: &str) {
    if !list.is_empty() {
        list.push_str(", ");
    }
    list.push_str(item);
}

fn value(payload: &Payload) -> Value<'_> {
    Value::verbatim(text(payload.bytes()))
}

fn wire_id(id: core::RumorId, names: &Names) -> wire::RumorId<'_> {
    let core::RumorId { origin, incarnation, sequence } = id;
    wire::RumorId { origin: name(origin, names), incarnation, sequence }
}

fn wire_rumors<'a>(rumors: &'a [core::Rumor], names: &'a Names) -> Vec<wire::Rumor<'a>> {
    let wire = |rumor: &'a core::Rumor| wire::Rumor {
        id: rumor.id.map(|id| wire_id(id, names)),
        hops: rumor.hops,
        message: value(&rumor.payload),
    };
    rumors.iter().map(wire).collect()
}

fn wire_stream<'a>(held: &core::StreamDigest, names: &'a Names) -> wire::Stream<'a> {
    wire::Stream {
        origin: name(held.origin, names),
        incarnation: held.incarnation,
        upto: held.upto,
        beyond: held.beyond.clone(),
    }
}

fn name(id: NodeId, names: &Names) -> std::borrow::Cow<'_, str> {
    names.name(id).into()
}
