//! How old a message is.

use std::num::NonZeroU32;

use super::sources::Sources;
use super::timeline::Timeline;
use crate::model::time::{LogTime, WallTime};

/// A [`LogTime`] rounded down to a second, for records of which memory holds many.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Second(NonZeroU32);

impl Second {
    /// Comes before every reading of the clock.
    pub(crate) const FIRST: Self = Self(NonZeroU32::MIN);

    /// Times after the year 2106 become the last second.
    pub(crate) fn of(time: LogTime) -> Self {
        let seconds = (time.0 / 1000).clamp(0, u32::MAX.into()) as u32;
        NonZeroU32::new(seconds).map_or(Self::FIRST, Self)
    }

    /// When it begins.
    pub(crate) fn start(self) -> LogTime {
        LogTime(i64::from(self.0.get()) * 1000)
    }
}

impl Default for Second {
    fn default() -> Self {
        Self::FIRST
    }
}

/// When a tick must next look at something. The earlier one is the lesser.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Due {
    /// At the next tick, whatever the time is.
    Now,
    At(LogTime),
}

/// Until when a change must be remembered, because an older value could come back without it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Needed {
    /// Until the end of this second.
    Through(Second),
    /// A value without a TTL needs this. Its successor inherits that, because the value may still be
    /// on disk. The first start that no longer finds the value ends it.
    Indefinitely,
}

impl Needed {
    pub(crate) fn through(time: LogTime) -> Self {
        Self::Through(Second::of(time))
    }

    /// When it is no longer needed.
    pub(crate) fn end(self) -> Option<LogTime> {
        match self {
            Self::Through(second) => Some(second.start() + 1000),
            Self::Indefinitely => None,
        }
    }

    pub(crate) fn is_over(self, now: LogTime) -> bool {
        self.end().is_some_and(|end| end <= now)
    }
}

/// A reading of this node's clocks.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    pub(crate) now: LogTime,
    /// How far this machine's time of day is ahead.
    ahead_ms: i64,
}

/// When a message was published, as its publisher says.
#[derive(Clone, Copy)]
pub(crate) struct Claim {
    pub(crate) published: WallTime,
    /// How far the publisher's clock is ahead of the log's. Publishers before version 0.3 don't say.
    pub(crate) ahead_ms: Option<i64>,
}

/// When a message was published, by the log's clock.
#[derive(Clone, Copy)]
pub(crate) struct Dated {
    /// TTLs count from here.
    pub(crate) exact: LogTime,
    /// Retention counts from here. It is never before `exact`'s second.
    pub(crate) second: Second,
    /// The run of the timeline that it continues.
    pub(crate) run: usize,
}

impl Times {
    pub(crate) fn new(sources: &Sources) -> Self {
        Self { now: sources.log_time(), ahead_ms: sources.clock.ahead_ms(sources.now) }
    }

    /// Dates a message. All corrections of its time are here, and in doubt it counts as younger.
    ///
    /// `floor` is the time of the topic's last message with an unknown clock. `publisher_last` is that of
    /// its publisher's previous message in the topic. This updates both.
    pub(crate) fn date(
        self,
        claim: Claim,
        floor: &mut LogTime,
        publisher_last: Option<&mut Second>,
        timeline: &Timeline,
    ) -> Dated {
        // 1. The publisher's clock differs from the log's. An unknown one counts as right.
        let mut exact = claim.published.to_log(claim.ahead_ms.unwrap_or(self.ahead_ms));
        // 2. An unknown clock may be far behind, so such messages age in the order of their arrival.
        if claim.ahead_ms.is_none() && exact <= self.now {
            exact = exact.max(*floor);
            *floor = exact;
        }
        // 3. No message comes from the future.
        let exact = exact.clamp(LogTime(0), self.now);
        // 4. A publisher's later message never expires before an earlier one.
        let mut second = Second::of(exact);
        if let Some(last) = publisher_last {
            second = second.max(*last);
            *last = second;
        }
        // 5. Times rise within a run.
        let (run, run_last) = timeline.run_for(second);
        Dated { exact, second: second.max(run_last), run }
    }
}
