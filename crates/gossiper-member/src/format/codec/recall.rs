//! The packets with which a node fetches idempotency keys.

use gossiper_core::StreamDigest;

use super::parts::{put_numbers, put_question, take_each, take_numbers, take_question};
use super::{RECALL, RECALLED};
use crate::format::attempts::{self, Aged, Rest};
use crate::format::fields::{Malformed, Reader, put, put_with};
use crate::format::packet::Packet;

/// The tags after the number of the query. In a query, tag 2 has the messages.
const CURSOR: u64 = 3;
const KEYS: u64 = 4;

/// The number with tag 2 of an answer. Later versions may have others, which count as `UNKNOWN`.
const UNKNOWN: u64 = 0;
const COMPLETE: u64 = 1;
const MORE: u64 = 2;

pub(super) fn put_query(out: &mut Vec<u8>, query: u64, rumors: &[StreamDigest], cursor: u64) {
    put_question(out, RECALL, query, rumors);
    put(out, CURSOR, cursor);
}

pub(super) fn take_query(reader: Reader) -> Result<Packet, Malformed> {
    let (query, rumors) = take_question(reader.clone())?;
    let [_, _, cursor] = take_numbers(reader)?;
    Ok(Packet::Recall { query, rumors, cursor })
}

pub(super) fn put_answer(out: &mut Vec<u8>, query: u64, keys: &[Aged], rest: Rest) {
    let (state, cursor) = match rest {
        Rest::Unknown => (UNKNOWN, 0),
        Rest::Complete => (COMPLETE, 0),
        Rest::From(cursor) => (MORE, cursor),
    };
    put_numbers(out, RECALLED, [query, state, cursor]);
    put_with(out, KEYS, |out| attempts::put(out, keys));
}

pub(super) fn take_answer(reader: Reader) -> Result<Packet, Malformed> {
    let [query, state, cursor] = take_numbers(reader.clone())?;
    let rest = match state {
        COMPLETE => Rest::Complete,
        MORE => Rest::From(cursor),
        _ => Rest::Unknown,
    };
    let keys = take_each(reader, KEYS, attempts::take)?.pop().unwrap_or_default();
    Ok(Packet::Recalled { query, keys, rest })
}
