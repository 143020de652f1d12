//! Digests of everything that a node holds.

use alloc::vec::Vec;
use core::fmt;

use siphasher::sip128;

use crate::store::Store;
use crate::streams::Streams;
use crate::{NodeId, RumorId};

/// The shortest digest. If two nodes have equal summaries, they hold the same payloads, except with
/// a probability of about 2^-64.
///
/// It hashes the payloads, not their names. So nodes that know the same payloads by different names
/// still agree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Summary {
    /// The sum of the hashes of all payloads.
    pub hash: u64,
    /// How many payloads there are.
    pub count: u64,
}

/// Exactly which rumors of one origin and incarnation a node holds.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StreamDigest {
    /// See [`RumorId::origin`](crate::RumorId::origin).
    pub origin: NodeId,
    /// See [`RumorId::incarnation`](crate::RumorId::incarnation).
    pub incarnation: u64,
    /// The node holds all rumors from 1 to this one.
    pub upto: u64,
    /// The rumors that it holds after the first gap, as closed ranges in rising order.
    pub beyond: Vec<(u64, u64)>,
}

impl StreamDigest {
    /// All its rumors, as closed ranges in rising order.
    pub fn ranges(&self) -> impl Iterator<Item = (u64, u64)> {
        (self.upto > 0).then_some((1, self.upto)).into_iter().chain(self.beyond.iter().copied())
    }
}

/// A digest of all payloads, whatever their order: the sum of the hashes of their keys. It is
/// displayed as 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SetDigest(pub u128);

impl fmt::Display for SetDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// Computes the digest of a growing store. It hashes each payload once, when someone next needs the
/// digest.
#[derive(Clone, Debug, Default)]
pub(crate) struct SetDigester {
    digest: SetDigest,
    hashed: usize,
    /// How many more rumors the summary counts than the store has places. It wraps around.
    uncounted: u64,
}

impl SetDigester {
    pub(crate) fn digest(&mut self, store: &Store, streams: &Streams) -> SetDigest {
        let kept_id = |value| {
            store.name(value).filter(|_| store.is_kept(value)).map(|name| streams.id_of(name))
        };
        let mut values = store.values_from(self.hashed).map(|it| (it, kept_id(it))).peekable();
        while let Some((value, id)) = values.next() {
            debug_assert!(store.has(value), "{value:?} has left the store before it was hashed");
            let hash = match id {
                Some(first) => {
                    let mut last = first.sequence;
                    while let Some(sequence) = last.checked_add(1)
                        && values
                            .next_if(|it| it.1 == Some(RumorId { sequence, ..first }))
                            .is_some()
                    {
                        last = sequence;
                    }
                    hash_range(first, last)
                }
                None => hash(store.key(value)),
            };
            self.digest.0 = self.digest.0.wrapping_add(hash);
        }
        self.hashed = store.len();
        self.digest
    }

    pub(crate) fn summary(&mut self, store: &Store, streams: &Streams) -> Summary {
        let hash = self.digest(store, streams).0 as u64;
        Summary { hash, count: self.uncounted.wrapping_add(store.len() as u64) }
    }

    /// Adds rumors that the node counts as held. With a `sign` of -1, it takes them away.
    pub(crate) fn count(&mut self, rumors: &StreamDigest, sign: i8) {
        let &StreamDigest { origin, incarnation, .. } = rumors;
        for (sequence, last) in rumors.ranges() {
            let hash = hash_range(RumorId { origin, incarnation, sequence }, last);
            self.digest.0 = self.digest.0.wrapping_add(hash.wrapping_mul(sign as u128));
            let count = (last - sequence + 1) as i64 * i64::from(sign);
            self.uncounted = self.uncounted.wrapping_add_signed(count);
        }
    }

    /// The store has left out so many places after the last payload that was hashed.
    pub(crate) fn skip(&mut self, places: usize) {
        self.hashed += places;
        self.uncounted = self.uncounted.wrapping_sub(places as u64);
    }

    /// If the host keeps the payloads, the summary must follow from the streams alone. Otherwise, two
    /// nodes with the same digest would never stop comparing.
    pub(crate) fn check_invariants(&self, store: &Store, streams: &Streams) {
        assert!(self.hashed <= store.len(), "the summary covers payloads that haven't arrived");
        if store.is_all_kept() && store.names().all(|name| name.is_some()) {
            let mut fresh = Self::default();
            streams.digest(usize::MAX).iter().for_each(|stream| fresh.count(stream, 1));
            let expected = Summary { hash: fresh.digest.0 as u64, count: fresh.uncounted };
            let summary = self.clone().summary(store, streams);
            assert_eq!(summary, expected, "the summary doesn't match the streams");
        }
    }
}

fn hash(bytes: &[u8]) -> u128 {
    // The hash has no key, because all nodes must compute the same one.
    sip128::SipHasher13::new().hash(bytes).as_u128()
}

/// Returns the sum of the hashes of the rumors from `first` to `last`. Rumor n has the hash
/// `h(n) - h(n - 1)`. So the sum takes no longer if there are billions of them.
fn hash_range(first: RumorId, last: u64) -> u128 {
    let hash = |sequence: u64| {
        let mut name = [0; 24];
        name[..8].copy_from_slice(&first.origin.0.to_le_bytes());
        name[8..16].copy_from_slice(&first.incarnation.to_le_bytes());
        name[16..].copy_from_slice(&sequence.to_le_bytes());
        hash(&name)
    };
    hash(last).wrapping_sub(hash(first.sequence - 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Payload;
    use crate::store::{Delivery, Via};

    #[test]
    fn a_set_digest_does_not_depend_on_the_order_of_arrival() {
        let digest_of = |order: [&[u8]; 3]| {
            let mut store = Store::new(0);
            let mut digester = SetDigester::default();
            let streams = Streams::new(NodeId(0), 1, 7, 40);
            for bytes in order {
                store.insert(&Payload::new(bytes), Delivery { via: Via::Tree, hops: 0 });
                digester.digest(&store, &streams);
            }
            digester.digest(&store, &streams)
        };
        assert_eq!(digest_of([b"1", b"2", b"3"]), digest_of([b"3", b"1", b"2"]));
        assert_ne!(digest_of([b"1", b"2", b"3"]), digest_of([b"1", b"2", b"4"]));
    }
}
