//! An estimate of the round-trip time, after RFC 6298.

use core::time::Duration;

/// The smoothed round-trip time and its variation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Rtt {
    smoothed: Duration,
    variation: Duration,
}

/// A longer sample counts as this. It is more likely that the machine was asleep. A guess.
pub(super) const SAMPLE_MAX: Duration = Duration::from_secs(10);

impl Rtt {
    /// Adds a sample to an estimate, or starts one with it.
    pub(crate) fn with(estimate: Option<Self>, sample: Duration) -> Self {
        let sample = sample.min(SAMPLE_MAX);
        let Some(Self { smoothed, variation }) = estimate else {
            return Self { smoothed: sample, variation: sample / 2 };
        };
        Self {
            smoothed: smoothed * 7 / 8 + sample / 8,
            variation: variation * 3 / 4 + smoothed.abs_diff(sample) / 4,
        }
    }

    /// The time after which an answer is overdue.
    pub(crate) fn timeout(self) -> Duration {
        self.smoothed + self.variation * 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_samples_narrow_the_timeout_and_a_late_one_widens_it() {
        let ms = Duration::from_millis;
        let mut rtt = Rtt::with(None, ms(200));
        assert_eq!(rtt.timeout(), ms(600));
        for _ in 0..50 {
            rtt = Rtt::with(Some(rtt), ms(200));
        }
        assert!(ms(199) <= rtt.timeout() && rtt.timeout() <= ms(201), "{rtt:?}");
        assert!(Rtt::with(Some(rtt), ms(1_000)).timeout() > ms(1_000));
    }

    #[test]
    fn the_timeout_covers_round_trips_that_vary_and_little_more() {
        let ms = Duration::from_millis;
        let samples = [100, 300].into_iter().cycle().take(50);
        let rtt = samples.fold(None, |rtt, sample| Some(Rtt::with(rtt, ms(sample)))).unwrap();
        assert!(ms(500) < rtt.timeout() && rtt.timeout() < ms(700), "{rtt:?}");
    }

    #[test]
    fn an_hour_of_sleep_does_not_make_a_node_wait_for_an_hour() {
        assert!(Rtt::with(None, Duration::from_secs(3_600)).timeout() < Duration::from_secs(60));
    }
}
