//! The core's notices: their kind, and then a peer, an amount in microseconds or bytes, and ids, as far as the kind has them.

use std::time::Duration;

use gossiper_core::{NodeId, Notice};

use super::parts::{put_numbers, take_each, take_numbers};
use super::{NOTICE, RUMORS_MAX};
use crate::format::fields::{Malformed, Reader, put_ids};

const ARRIVING: u64 = 1;
const COMING: u64 = 2;
const WAITING: u64 = 3;
const SLOW: u64 = 4;
const SERVED: u64 = 5;

/// The tag of the ids.
const RUMORS: u64 = 4;

pub(super) fn put(out: &mut Vec<u8>, notice: &Notice) {
    match notice {
        Notice::Arriving { arrived } => put_numbers(out, NOTICE, [ARRIVING, 0, *arrived as u64]),
        Notice::Coming => put_numbers(out, NOTICE, [COMING]),
        Notice::Waiting => put_numbers(out, NOTICE, [WAITING]),
        Notice::Slow { to, rumors, pace } => {
            put_numbers(out, NOTICE, [SLOW, to.0, pace.as_micros() as u64]);
            put_ids(out, RUMORS, rumors);
        }
        Notice::Served { to, rumors } => {
            put_numbers(out, NOTICE, [SERVED, to.0]);
            put_ids(out, RUMORS, rumors);
        }
        _ => unreachable!("the core has the same version as this crate"),
    }
}

/// Returns `None` for a kind that only newer versions know.
pub(super) fn take(reader: Reader) -> Result<Option<Notice>, Malformed> {
    let [kind, to, amount] = take_numbers(reader.clone())?;
    let (to, pace) = (NodeId(to), Duration::from_micros(amount));
    let ids = take_each(reader, RUMORS, Ok)?.pop();
    let mut rumors = Vec::new();
    if let Some(mut ids) = ids {
        while !ids.is_empty() && rumors.len() < RUMORS_MAX {
            rumors.push(ids.id()?);
        }
    }
    Ok(Some(match kind {
        ARRIVING => Notice::Arriving { arrived: amount as usize },
        COMING => Notice::Coming,
        WAITING => Notice::Waiting,
        SLOW => Notice::Slow { to, rumors, pace },
        SERVED => Notice::Served { to, rumors },
        _ => return Ok(None),
    }))
}
