//! The flags and the values that several commands share.

mod clock;
mod names;

use std::time::Duration;

pub(crate) use gossiper_node::StrategyArg;
pub(crate) use gossiper_node::flags::{duration, note};
#[cfg(any(unix, windows))]
pub(crate) use gossiper_node::flags::{duration_or_zero, positive};

pub(crate) use self::clock::ClockArgs;
pub(crate) use self::names::NodeNames;

/// Longest time that is given in seconds: a day.
const SECONDS_MAX: Duration = Duration::from_secs(86_400);

/// Parses a time of at least a millisecond: a number of seconds, or a number with a unit.
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    seconds_or_zero(text)
        .ok()
        .filter(|&time| time >= Duration::from_millis(1))
        .ok_or_else(|| "write a time from 1ms to 24h, such as 20, 20s, or 2m".to_owned())
}

/// Like [`seconds`], but also takes 0.
pub(crate) fn seconds_or_zero(text: &str) -> Result<Duration, String> {
    let time = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => humantime::parse_duration(text).ok(),
    };
    time.filter(|&time| time <= SECONDS_MAX)
        .ok_or_else(|| "write a time from 0 to 24h, such as 20, 20s, or 2m".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_may_have_a_unit() {
        for five in ["5", "5s", "5.0", "5000ms"] {
            assert_eq!(seconds(five), Ok(Duration::from_secs(5)));
        }
        for bad in ["0", "-5", "nan", "inf", "25h", "soon"] {
            assert!(seconds(bad).is_err(), "{bad}");
        }
        assert_eq!(seconds_or_zero("0"), Ok(Duration::ZERO));
    }
}
