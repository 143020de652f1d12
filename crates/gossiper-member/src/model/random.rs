//! Numbers that look random. The host gives the seed.

/// A linear congruential generator with Knuth's constants.
#[derive(Clone, Debug)]
pub struct Random(pub u64);

impl Random {
    /// 31 random bits.
    pub fn bits(&mut self) -> u32 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as u32
    }

    /// A number below `end`.
    pub fn below(&mut self, end: u32) -> u32 {
        self.bits() % end.max(1)
    }

    /// True one time in so many. 0 means never.
    pub fn chance(&mut self, one_in: u32) -> bool {
        one_in > 0 && self.below(one_in) == 0
    }

    /// A number from 0 to 1.
    pub fn share(&mut self) -> f64 {
        f64::from(self.bits()) / f64::from(1u32 << 31)
    }
}

#[cfg(test)]
impl Random {
    /// An index below `end`.
    pub(crate) fn index(&mut self, end: usize) -> usize {
        self.below(end as u32) as usize
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }
}

/// Hashes two numbers, with the finalizer of SplitMix64. Nodes of all versions must agree on it.
pub fn hash(number: u64, salt: u64) -> u64 {
    let mix = |bits: u64, shift: u32, factor| (bits ^ bits >> shift).wrapping_mul(factor);
    let bits = number.wrapping_add(salt.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    mix(mix(mix(bits, 30, 0xbf58_476d_1ce4_e5b9), 27, 0x94d0_49bb_1331_11eb), 31, 1)
}
