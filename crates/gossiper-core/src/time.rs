//! Time, as the host gives it.

use core::ops::{Add, Sub};
use core::time::Duration;

/// A moment, in nanoseconds since the host started. Arithmetic saturates, so durations from the
/// network can't overflow it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Instant(pub u64);

impl Instant {
    /// The host's start.
    pub const START: Self = Self(0);
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub for Instant {
    type Output = Duration;

    /// Returns the time since `rhs`, or zero if `rhs` is later.
    fn sub(self, rhs: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(rhs.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates() {
        let later = Instant(5) + Duration::from_nanos(2);
        assert_eq!(
            (later - Instant(5), Instant(5) - later),
            (Duration::from_nanos(2), Duration::ZERO)
        );
        assert_eq!(later + Duration::MAX, Instant(u64::MAX));
    }
}
