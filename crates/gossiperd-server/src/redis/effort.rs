//! Limits the time that the patterns of one token take from other tokens.
//!
//! Each message is compared with patterns when it is published and when it is delivered, so costly ones hold up
//! all publishers and subscribers. The unit is a step of [`matches`](super::glob::matches), about 3 ns.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::guard::Guard;
use crate::memory::{Account, lock};

/// For each byte of a channel's name, a token has this many free steps. So a token with a few ordinary patterns
/// never runs out, whatever others publish.
const FREE_PER_BYTE: usize = 16;
/// A name counts as longer by this much.
const NAME_OVERHEAD: usize = 16;
/// Beyond that, a token earns this many steps at a time, and one such grant takes this long.
const GRANT: usize = 1_000;
const EARNED_IN: Duration = Duration::from_micros(50);
/// It can save up the steps of this time.
const SAVED_MAX: Duration = Duration::from_secs(1);

/// The steps that tokens have used beyond their free ones. A token without rivals has no limit.
pub(super) struct Meter {
    guard: Guard,
    /// When each token will have earned what it has used. Reconnecting doesn't reset that.
    earned: Mutex<BTreeMap<Account, Instant>>,
}

/// The steps of one token for one channel's name.
pub(super) struct Effort<'a> {
    meter: &'a Meter,
    account: Account,
    left: usize,
    /// When the free steps ran out. The token earns none while it holds up others.
    since: Option<Instant>,
}

impl Meter {
    pub(super) fn new(guard: Guard) -> Self {
        Self { guard, earned: Mutex::default() }
    }

    pub(super) fn has_tokens(&self) -> bool {
        self.guard.has_tokens()
    }

    pub(super) fn effort(&self, account: Account, channel: &[u8]) -> Effort<'_> {
        let left = FREE_PER_BYTE * (channel.len() + NAME_OVERHEAD);
        Effort { meter: self, account, left, since: None }
    }

    /// Says whether a token may have another [`GRANT`].
    fn grant(&self, account: Account, now: Instant) -> bool {
        let mut all = lock(&self.earned);
        if !all.contains_key(&account) {
            all.retain(|_, earned| *earned > now);
        }
        let earned = all.entry(account).or_insert(now);
        let fits = *earned < now + SAVED_MAX;
        if fits {
            *earned = now.max(*earned) + EARNED_IN;
        }
        fits
    }
}

impl Effort<'_> {
    /// Says whether the token may take these steps.
    pub(super) fn spend(&mut self, steps: usize) -> bool {
        while self.left < steps {
            if !self.meter.guard.has_rivals() {
                self.left = usize::MAX;
            } else if self.meter.grant(self.account, *self.since.get_or_insert_with(Instant::now)) {
                self.left += GRANT;
            } else {
                return false;
            }
        }
        self.left -= steps;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_token_earns_its_own_steps_and_saves_those_of_a_second() {
        let meter = Meter::new(Guard::new(([127, 0, 0, 1], 0).into(), None).unwrap());
        let granted =
            |token, now| (0..).take_while(|_| meter.grant(Account::Token([token; 8]), now)).count();
        let start = Instant::now();
        assert_eq!([granted(1, start), granted(2, start), granted(1, start)], [20_000, 20_000, 0]);
        assert_eq!(granted(1, start + SAVED_MAX / 10), 2_000);
        assert_eq!(granted(1, start + SAVED_MAX * 10), 20_000);
    }
}
