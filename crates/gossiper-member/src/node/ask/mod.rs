//! The queries that a node sends to other members, and its answers to theirs.
//!
//! Packets get lost and members fall silent, so no query waits without an end:
//!
//! | query | asks | is repeated | ends at the latest |
//! | --- | --- | --- | --- |
//! | [`search`] | who still has these messages? | on each new connection | after [`ANSWERS_IN`] |
//! | [`hearsay`] | do you know of these messages? | after 5 s | when all members have said no |
//! | [`catch_up`] | which messages do you have? | at each tick | after [`ANSWERS_IN`] without progress |
//! | [`recall`] | which idempotency keys had these? | after 5 s, then to the next peer | after an hour |
//! | [`repair`] | send me a copy of these | to all peers, after a tick | after 5 s without a copy |
//! | [`lag`] | how many messages have you had? | never | after a tick |
//! | [`reach`] | tell me when you have stored or applied this | at each tick | when the application stops waiting |
//! | [`parting`] | do you have my messages? | every 100 ms | when the host stops waiting |
//! | [`audit`] | which of these aren't on your disk? | never | when the application stops waiting |
//! | [`survey`] | how are you, and how did you get this? | never | when the application stops waiting |
//! | [`census`] | how many subscribers do you have? | each second | as its [`roll`] call says |
//!
//! The [`relay`] carries queries and answers between members that have no connection.

use std::time::Duration;

use gossiper_core::{Frame, NodeId, Summary};

use super::context::Context;
use crate::format::packet::Packet;

pub(super) mod audit;
pub(super) mod catch_up;
pub(super) mod census;
mod hearsay;
pub(super) mod lag;
pub(super) mod parting;
pub(super) mod reach;
pub(super) mod recall;
pub(super) mod relay;
pub(super) mod repair;
pub(super) mod roll;
pub(super) mod search;
pub(super) mod survey;

/// How long a query waits for a member to connect.
pub(super) const CONNECTS_IN: Duration = Duration::from_secs(5);
/// How long a query waits for a connected member to answer.
pub(super) const ANSWERS_IN: Duration = Duration::from_secs(20);
/// How long a node in a large cluster waits for absent members. Then it asks once more.
const LAST_CALL: Duration = Duration::from_secs(3_600);

/// No node has this summary, because an empty log has the hash 0. Peers of all versions answer a summary that
/// isn't theirs with a digest.
const FOREIGN_SUMMARY: Summary = Summary { hash: 1, count: 0 };

/// Makes a peer send its digest, whatever it holds.
fn request_digest(cx: &mut Context, to: NodeId) {
    let (incarnation, summary) = (cx.incarnation, FOREIGN_SUMMARY);
    let frame = Frame { incarnation, summary, asks: true, ..Frame::default() };
    cx.send(to, Packet::Frame { frame, records: Vec::new() });
}
