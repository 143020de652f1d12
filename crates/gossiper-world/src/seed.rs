//! One seed, many independent streams of random numbers.
//!
//! Each part of a run has a stream of its own. So its numbers don't depend on how many the other
//! parts draw: a node program that sends more messages meets the same faults and the same load.

use gossiper_core::Instant;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

/// Random numbers for one purpose. The same seed and name give the same numbers on every machine.
#[derive(Clone, Debug)]
pub struct Stream {
    rng: ChaCha8Rng,
    /// Where the block of numbers begins that the generator has already made.
    ahead_from: Option<u128>,
}

/// The generator makes this many words of 32 bits at a time.
const WORDS_AHEAD: u128 = 64;

impl Stream {
    /// The stream with this name. Streams with different names are independent.
    pub fn new(seed: u64, name: &str) -> Self {
        // The name is half of the key, so streams can't overlap, as they could with offsets into
        // one stream.
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        key[8..16].copy_from_slice(&fnv1a(name.as_bytes()).to_le_bytes());
        Self { rng: ChaCha8Rng::from_seed(key), ahead_from: None }
    }

    /// Moves to the numbers of one item of one sub-stream, whatever was drawn before. An item has 8
    /// draws; `item` is below 2^32.
    pub fn seek(&mut self, substream: u64, item: u64) {
        // A draw takes two words.
        let place = u128::from(item) * 16;
        if self.is_just_ahead(substream, place) {
            while self.rng.get_word_pos() < place {
                self.rng.next_u64();
            }
            return;
        }
        // The order matters: within a block, setting the stream computes the block again.
        self.rng.set_word_pos(place);
        self.rng.set_stream(substream);
        self.ahead_from = Some(place);
    }

    /// Whether the block already has the numbers at a place. This is common, and computing a block
    /// is the main cost of a seek.
    fn is_just_ahead(&self, substream: u64, place: u128) -> bool {
        let Some(from) = self.ahead_from else { return false };
        place < from + WORDS_AHEAD
            && place >= self.rng.get_word_pos()
            && self.rng.get_stream() == substream
    }

    /// A random number.
    pub fn next_u64(&mut self) -> u64 {
        self.rng.next_u64()
    }

    /// A random number below `bound`, or 0 if `bound` is 0. The bias is below `bound / 2^64`.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// A random number in [0, 1) with 53 bits.
    pub fn unit(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// True with `probability`: never at 0, always at 1.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.unit() < probability
    }

    /// True or false with equal probability.
    pub fn coin(&mut self) -> bool {
        self.next_u64() >> 63 == 1
    }

    /// Shuffles `items`.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for end in (1..items.len()).rev() {
            items.swap(end, self.below(end as u64 + 1) as usize);
        }
    }
}

/// FNV-1a is short and never changes. The standard library's hashers don't promise that.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// The time `ms` milliseconds after the start of the run, or the last possible one.
pub fn at_ms(ms: u64) -> Instant {
    Instant(ms.saturating_mul(1_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_and_name_give_the_same_numbers() {
        let draw = |seed, name| {
            let mut stream = Stream::new(seed, name);
            [stream.next_u64(), stream.next_u64(), stream.next_u64()]
        };
        assert_eq!(draw(1, "load"), draw(1, "load"));
        assert_ne!(draw(1, "load"), draw(2, "load"));
        assert_ne!(draw(1, "load"), draw(1, "latency"));
    }

    #[test]
    fn an_item_has_its_numbers_wherever_the_stream_has_been() {
        let mut stream = Stream::new(1, "latency");
        stream.seek(7, 3);
        let third = stream.next_u64();
        stream.seek(7, 2);
        for _ in 0..8 {
            stream.next_u64();
        }
        assert_eq!(stream.next_u64(), third, "eight draws lie between an item and the next");
        stream.seek(8, 3);
        assert_ne!(stream.next_u64(), third);
    }

    #[test]
    fn a_seek_comes_to_the_same_numbers_from_everywhere() {
        let fresh = |substream, item| {
            let mut stream = Stream::new(1, "latency");
            stream.seek(substream, item);
            [(); 10].map(|()| stream.next_u64())
        };
        let mut way = Stream::new(1, "way");
        let mut stream = Stream::new(1, "latency");
        for _ in 0..2_000 {
            let (substream, item) = (way.below(2), way.below(12));
            stream.seek(substream, item);
            let draws = way.below(11) as usize;
            let drawn: Vec<u64> = (0..draws).map(|_| stream.next_u64()).collect();
            assert_eq!(drawn, fresh(substream, item)[..draws]);
        }
    }

    #[test]
    fn numbers_below_a_bound_are_about_equally_frequent() {
        let mut stream = Stream::new(1, "load");
        let mut times = [0_u32; 10];
        (0..10_000).for_each(|_| times[stream.below(10) as usize] += 1);
        assert!(times.iter().all(|&count| count.abs_diff(1000) < 120), "{times:?}");
        assert_eq!(stream.below(0), 0);
    }

    #[test]
    fn a_chance_of_nothing_never_comes_and_one_of_all_always() {
        let mut stream = Stream::new(1, "loss");
        assert!((0..1000).all(|_| !stream.chance(0.0) && stream.chance(1.0)));
    }

    #[test]
    fn a_shuffle_keeps_all_items() {
        let mut items: Vec<u32> = (0..100).collect();
        Stream::new(1, "fault").shuffle(&mut items);
        assert_ne!(items, (0..100).collect::<Vec<_>>());
        items.sort_unstable();
        assert_eq!(items, (0..100).collect::<Vec<_>>());
    }
}
