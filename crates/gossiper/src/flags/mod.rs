//! The flags and the values that several commands share.

mod clock;

use std::io::{Write as _, stderr};
use std::time::Duration;

use clap::ValueEnum;
use gossiper_maelstrom::Strategy;

pub(crate) use self::clock::ClockArgs;

/// Tells the user something that isn't an error.
pub(crate) fn note(text: &str) {
    // If stderr is closed, there is nothing left to do.
    let _ = writeln!(stderr(), "note: {text}");
}

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq)]
pub(crate) enum StrategyArg {
    /// To all neighbors at once, without acknowledgements or repair
    Flood,
    /// Along a tree, with acknowledgements; silent neighbors are bypassed
    Tree,
    /// To random peers, then rounds of gossip
    Gossip,
    /// Along a tree, with acknowledgements, then rounds of gossip
    Hybrid,
}

impl From<StrategyArg> for Strategy {
    fn from(arg: StrategyArg) -> Self {
        match arg {
            StrategyArg::Flood => Self::Flood,
            StrategyArg::Tree => Self::Tree,
            StrategyArg::Gossip => Self::Gossip,
            StrategyArg::Hybrid => Self::Hybrid,
        }
    }
}

pub(crate) fn positive(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("it must be at least 1".into()),
        Ok(number) => Ok(number),
        Err(_) => Err("it must be a whole number from 1 on, such as 2".into()),
    }
}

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

pub(crate) fn duration_or_zero(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    humantime::parse_duration(text)
        .map_err(|error| format!("{error}; write a time such as 100ms, or 0s for none"))
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text)
        .map_err(|error| format!("{error}; write a time such as 500ms, 2s, or 1m"))?;
    if duration < Duration::from_millis(1) {
        return Err("it must be at least 1ms".into());
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_at_least_a_millisecond_and_fanouts_at_least_one() {
        assert_eq!(duration("1m 30s"), Ok(Duration::from_secs(90)));
        assert!(duration("999us").is_err() && duration("0s").is_err() && duration("5").is_err());
        for five in ["5", "5s", "5.0", "5000ms"] {
            assert_eq!(seconds(five), Ok(Duration::from_secs(5)));
        }
        for bad in ["0", "-5", "nan", "inf", "25h", "soon"] {
            assert!(seconds(bad).is_err(), "{bad}");
        }
        assert_eq!(seconds_or_zero("0"), Ok(Duration::ZERO));
        assert_eq!(positive("3"), Ok(3));
        assert!(positive("0").is_err() && positive("-1").is_err() && positive("x").is_err());
    }
}
