//! All payloads that a node holds, in the order of arrival, and how each arrived.
//!
//! One arena contains all bytes, and a table of 18 bytes per payload says where they are. A small
//! integer takes about 45 bytes, including the index. The store never removes these payloads,
//! because the node has acknowledged them. It has room for 2^32 - 1 payloads and as many bytes, and
//! refuses what doesn't fit.
//!
//! If the host keeps the bytes, a payload takes 18 bytes here until the host
//! [forgets](crate::Input::Forget) it. Any number of these can come and go.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::hash::BuildHasher as _;

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry as IndexEntry;

use crate::Payload;
use crate::list::{Item, List};

/// The way on which a payload first reached a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Via {
    /// From the application, along the tree, or directly from a node that bypassed a silent
    /// neighbor.
    Tree,
    /// Through a push to a random peer, or through a comparison.
    Gossip,
}

/// How a payload first reached a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Delivery {
    /// The way.
    pub via: Via,
    /// The hops that it had traveled on arrival, up to 8,191. Payloads from the node's own
    /// application have 0.
    pub hops: u32,
}

/// The place of a payload in the order of arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ValueIx(pub(crate) u64);

/// The name of a rumor in short form, as a place in [`Streams`](crate::streams::Streams).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Name {
    pub(crate) stream: u32,
    /// Counts from 1; 0 marks a payload without a name.
    pub(crate) sequence: u32,
}

impl Item for ValueIx {
    const REMOVED: Self = Self(u64::MAX);

    fn is_removed(&self) -> bool {
        *self == Self::REMOVED
    }
}

#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(2))]
struct Entry {
    /// Where its bytes begin in the arena.
    start: u32,
    len: u32,
    name: Name,
    /// Two flags, and the hops.
    delivery: u16,
}

const GOSSIP_BIT: u16 = 1 << 15;
/// The host keeps the bytes.
const KEPT_BIT: u16 = 1 << 13;
/// The hops share their field with the bits above. A value that has traveled further counts as this many.
const HOPS_MAX: u32 = (KEPT_BIT - 1) as u32;

impl Item for Entry {
    const REMOVED: Self =
        Self { start: u32::MAX, len: 0, name: Name { stream: 0, sequence: 0 }, delivery: KEPT_BIT };

    fn is_removed(&self) -> bool {
        self.start == u32::MAX
    }
}

#[derive(Debug)]
pub(crate) struct Store {
    arena: Vec<u8>,
    entries: List<Entry, 1>,
    /// The keys of payloads that aren't their own key.
    keys: BTreeMap<u64, Box<[u8]>>,
    index: HashTable<u32>,
    hasher: FixedState,
}

impl Store {
    /// Creates an empty store. If the host draws the `seed` at random, no attacker can choose keys
    /// that collide.
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            arena: Vec::new(),
            entries: List::new(),
            keys: BTreeMap::new(),
            index: HashTable::new(),
            hasher: FixedState::with_seed(seed),
        }
    }

    /// How many payloads have arrived, including forgotten ones.
    pub(crate) fn len(&self) -> usize {
        self.entries.len() as usize
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }

    /// Whether a payload still fits.
    pub(crate) fn has_room(&self, payload: &Payload) -> bool {
        let max = if payload.place().is_some() { usize::MAX } else { u32::MAX as usize };
        self.len() < max && self.arena.len() + payload.bytes().len() < max
    }

    /// Whether the host keeps the bytes of all payloads.
    pub(crate) fn is_all_kept(&self) -> bool {
        self.index.is_empty()
    }

    /// Leaves out so many places.
    pub(crate) fn skip(&mut self, places: u64) {
        self.entries.skip_to(self.entries.len() + places);
    }

    /// Adds a payload, unless there is one with the same key. Returns its place, and whether it is
    /// new. The caller must make sure that [there is room](Self::has_room). If the host keeps the
    /// bytes, there is no key, and the payload is always new.
    pub(crate) fn insert(&mut self, payload: &Payload, delivery: Delivery) -> (ValueIx, bool) {
        if payload.place().is_some() {
            let mut entry = Entry::new(0, payload.size(), delivery);
            entry.delivery |= KEPT_BIT;
            self.entries.push(entry);
            return (ValueIx(self.entries.len() - 1), true);
        }
        if self.index.len() == self.index.capacity() {
            self.grow_index();
        }
        let hash = self.hasher.hash_one(payload.key());
        let Self { arena, entries, keys, index, .. } = self;
        let is_same = |&ix: &u32| key_at(arena, entries, keys, ix.into()) == payload.key();
        let no_growth = |_: &u32| unreachable!("there is room");
        let vacant = match index.entry(hash, is_same, no_growth) {
            IndexEntry::Occupied(known) => return (ValueIx((*known.get()).into()), false),
            IndexEntry::Vacant(vacant) => vacant,
        };
        let ix = entries.len();
        vacant.insert(ix as u32);
        let start = arena.len() as u32;
        arena.extend_from_slice(payload.bytes());
        if payload.key() != payload.bytes() {
            keys.insert(ix, payload.key().into());
        }
        entries.push(Entry::new(start, payload.size(), delivery));
        (ValueIx(ix), true)
    }

    /// Forgets a payload whose bytes the host keeps.
    pub(crate) fn forget(&mut self, value: ValueIx) {
        if self.is_kept(value) {
            self.entries.remove(value.0);
        }
    }

    /// Whether the host keeps the bytes.
    pub(crate) fn is_kept(&self, value: ValueIx) -> bool {
        self.entry(value).delivery & KEPT_BIT != 0
    }

    /// Whether the node still has this payload.
    pub(crate) fn has(&self, value: ValueIx) -> bool {
        self.entries.get(value.0).is_some()
    }

    /// Returns what is known about a payload. Something may still refer to a forgotten one.
    fn entry(&self, value: ValueIx) -> Entry {
        self.entries.get(value.0).unwrap_or(Entry::REMOVED)
    }

    /// Makes a larger index. The table could do this itself, but would read the keys in random
    /// order. These cache misses were a tenth of the cost of a broadcast.
    #[cold]
    fn grow_index(&mut self) {
        let mut larger = HashTable::with_capacity(self.index.capacity() * 2 + 1);
        for value in self.values_with_bytes() {
            let hash = self.hasher.hash_one(self.key(value));
            larger.insert_unique(hash, value.0 as u32, |_| unreachable!("there is room"));
        }
        self.index = larger;
    }

    pub(crate) fn find(&self, key: &[u8]) -> Option<ValueIx> {
        let is_same = |&ix: &u32| self.key(ValueIx(ix.into())) == key;
        self.index.find(self.hasher.hash_one(key), is_same).map(|&ix| ValueIx(ix.into()))
    }

    pub(crate) fn bytes(&self, value: ValueIx) -> &[u8] {
        bytes_at(&self.arena, &self.entries, value.0)
    }

    pub(crate) fn size(&self, value: ValueIx) -> usize {
        self.entry(value).len as usize
    }

    pub(crate) fn key(&self, value: ValueIx) -> &[u8] {
        key_at(&self.arena, &self.entries, &self.keys, value.0)
    }

    pub(crate) fn payload(&self, value: ValueIx) -> Payload {
        let entry = self.entry(value);
        match self.keys.get(&value.0) {
            _ if entry.delivery & KEPT_BIT != 0 => Payload::kept_at(value.0, entry.len),
            Some(key) => Payload::with_key(self.bytes(value), key),
            None => Payload::new(self.bytes(value)),
        }
    }

    pub(crate) fn delivery(&self, value: ValueIx) -> Delivery {
        let packed = self.entry(value).delivery;
        Delivery {
            via: if packed & GOSSIP_BIT == 0 { Via::Tree } else { Via::Gossip },
            hops: u32::from(packed) & HOPS_MAX,
        }
    }

    pub(crate) fn name(&self, value: ValueIx) -> Option<Name> {
        self.entry(value).name()
    }

    pub(crate) fn set_name(&mut self, value: ValueIx, name: Name) {
        if let Some(entry) = self.entries.get_mut(value.0) {
            entry.name = name;
        }
    }

    /// Returns all payloads from the place `from` on, in the order of arrival.
    pub(crate) fn values_from(&self, from: usize) -> impl Iterator<Item = ValueIx> + use<> {
        (from as u64..self.entries.len()).map(ValueIx)
    }

    /// Returns the payloads whose bytes are in the arena, in the order of arrival.
    pub(crate) fn values_with_bytes(&self) -> impl Iterator<Item = ValueIx> {
        let entries = self.entries.range(0, u64::MAX);
        entries.filter(|(_, entry)| entry.delivery & KEPT_BIT == 0).map(|(ix, _)| ValueIx(ix))
    }

    /// Returns the name of each payload that the node still has.
    pub(crate) fn names(&self) -> impl Iterator<Item = Option<Name>> {
        self.entries.range(0, u64::MAX).map(|(_, entry)| entry.name())
    }

    pub(crate) fn check_invariants(&self) {
        self.entries.check_invariants();
        let (mut count, mut bytes) = (0, 0);
        for value in self.values_with_bytes() {
            assert_eq!(self.find(self.key(value)), Some(value), "a key leads to another payload");
            (count, bytes) = (count + 1, bytes + self.size(value));
        }
        assert_eq!(self.index.len(), count, "the index has keys of no payload");
        assert_eq!(self.arena.len(), bytes, "the arena has bytes of no payload");
    }
}

impl Entry {
    fn new(start: u32, len: usize, delivery: Delivery) -> Self {
        let via = if delivery.via == Via::Gossip { GOSSIP_BIT } else { 0 };
        Self {
            start,
            len: len as u32,
            name: Name { stream: 0, sequence: 0 },
            delivery: via | delivery.hops.min(HOPS_MAX) as u16,
        }
    }

    fn name(self) -> Option<Name> {
        (self.name.sequence != 0).then_some(self.name)
    }
}

fn bytes_at<'a>(arena: &'a [u8], entries: &List<Entry, 1>, ix: u64) -> &'a [u8] {
    let Some(entry) = entries.get(ix).filter(|entry| entry.delivery & KEPT_BIT == 0) else {
        return &[];
    };
    &arena[entry.start as usize..][..entry.len as usize]
}

fn key_at<'a>(
    arena: &'a [u8],
    entries: &List<Entry, 1>,
    keys: &'a BTreeMap<u64, Box<[u8]>>,
    ix: u64,
) -> &'a [u8] {
    // The map is almost always empty, and the check saves a function call.
    if !keys.is_empty()
        && let Some(key) = keys.get(&ix)
    {
        return key;
    }
    bytes_at(arena, entries, ix)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Delivery = Delivery { via: Via::Tree, hops: 0 };

    #[test]
    fn two_spellings_of_one_key_are_one_payload() {
        let mut store = Store::new(7);
        let (first, new) = store.insert(&Payload::with_key(b"[1, 2]", b"[1,2]"), OWN);
        assert!(new);
        assert_eq!(store.insert(&Payload::new(b"[1,2]"), OWN), (first, false));
        assert_eq!(store.find(b"[1,2]"), Some(first));
        assert_eq!(store.find(b"[1, 2]"), None);
        assert_eq!(store.payload(first).bytes(), b"[1, 2]");
        assert_eq!(store.payload(first).key(), b"[1,2]");
    }

    #[test]
    fn kept_payloads_have_no_key_among_those_with_bytes() {
        let mut store = Store::new(7);
        (0..100).for_each(|_| _ = store.insert(&Payload::kept(5), OWN));
        assert_eq!(store.insert(&Payload::new(b""), OWN), (ValueIx(100), true));
    }

    #[test]
    fn the_first_delivery_is_the_one_kept() {
        let mut store = Store::new(7);
        let gossip = Delivery { via: Via::Gossip, hops: 40_000 };
        let (value, _) = store.insert(&Payload::new(b"1"), gossip);
        store.insert(&Payload::new(b"1"), OWN);
        assert_eq!(store.delivery(value), Delivery { via: Via::Gossip, hops: 8_191 });
    }

    #[test]
    fn payloads_stay_in_the_order_of_arrival_while_the_index_grows() {
        let mut store = Store::new(7);
        for number in 0..10_000_u32 {
            store.insert(&Payload::new(&number.to_le_bytes()), OWN);
        }
        for (number, value) in store.values_from(0).enumerate() {
            assert_eq!(store.bytes(value), (number as u32).to_le_bytes());
            assert_eq!(store.find(&(number as u32).to_le_bytes()), Some(value));
        }
    }
}
