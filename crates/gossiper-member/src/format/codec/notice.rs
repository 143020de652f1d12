//! The core's notices: their kind, and then a peer, an amount in microseconds or bytes, and ids, as far as the kind has them.

use std::time::Duration;

use gossiper_core::{NodeId, Notice, RumorId};

use super::NOTICE;
use super::parts::{put_numbers, take_each, take_ids, take_numbers};
use crate::format::fields::{Malformed, Reader, put_ids};

const ARRIVING: u64 = 1;
const COMING: u64 = 2;
const AWAITING: u64 = 3;
const SLOW: u64 = 4;
const SERVED: u64 = 5;
const UNDER_WAY: u64 = 6;

/// The tags of the ids.
const RUMORS: u64 = 4;
const REPAIRED: u64 = 5;

pub(super) fn put(out: &mut Vec<u8>, notice: &Notice) {
    match notice {
        Notice::Arriving { arrived } => put_numbers(out, NOTICE, [ARRIVING, 0, *arrived as u64]),
        Notice::Coming => put_numbers(out, NOTICE, [COMING]),
        Notice::Slow { to, rumors, pace } => {
            put_numbers(out, NOTICE, [SLOW, to.0, pace.as_micros() as u64]);
            put_ids(out, RUMORS, rumors);
        }
        Notice::Served { to, rumors } => {
            put_numbers(out, NOTICE, [SERVED, to.0]);
            put_ids(out, RUMORS, rumors);
        }
        Notice::UnderWay { pushed, repaired } => put_names(out, UNDER_WAY, pushed, repaired),
        Notice::Awaiting { pushed, repaired } => put_names(out, AWAITING, pushed, repaired),
        _ => unreachable!("the core has the same version as this crate"),
    }
}

fn put_names(out: &mut Vec<u8>, kind: u64, pushed: &[RumorId], repaired: &[RumorId]) {
    put_numbers(out, NOTICE, [kind]);
    put_ids(out, RUMORS, pushed);
    put_ids(out, REPAIRED, repaired);
}

/// Returns `None` for a kind that only newer versions know.
pub(super) fn take(reader: Reader) -> Result<Option<Notice>, Malformed> {
    let [kind, to, amount] = take_numbers(reader.clone())?;
    let (to, pace) = (NodeId(to), Duration::from_micros(amount));
    let ids = |tag| Ok(take_each(reader.clone(), tag, take_ids)?.pop().unwrap_or_default());
    let (rumors, repaired) = (ids(RUMORS)?, ids(REPAIRED)?);
    Ok(Some(match kind {
        ARRIVING => Notice::Arriving { arrived: amount as usize },
        COMING => Notice::Coming,
        AWAITING => Notice::Awaiting { pushed: rumors, repaired },
        UNDER_WAY => Notice::UnderWay { pushed: rumors, repaired },
        SLOW => Notice::Slow { to, rumors, pace },
        SERVED => Notice::Served { to, rumors },
        _ => return Ok(None),
    }))
}
