//! How to get below the limits of a challenge. Each piece of advice rests on a measurement.

use std::time::Duration;

use crate::challenge::LimitOutcome;
use crate::run::{Measured, Path, Usage};
use crate::text::counted;

const SEND_ONCE: &str =
    "To save messages, send each node a value only once: let values follow a tree.";
const SEND_ONCE_IN_BATCHES: &str =
    "To save messages, send each node a value only once, and several values in one message.";
const SEND_LESS_OFTEN: &str = "To save messages, send them less often, or to fewer nodes.";
const BATCH: &str = "To save messages, send several values in one message.";
const FEWER_REPLIES: &str =
    "To save messages, send fewer without values: one acknowledgement can cover several messages.";
const FEWER_HOPS: &str = "To be faster, let values take fewer hops: instead of the neighbors from \
                          `topology`, a node can choose its own.";
const SHORTER_WAITS: &str = "To be faster, let values wait less in your nodes: send batches and rounds at shorter intervals.";

/// From these figures on, a node gets too many copies, messages count as batches, and too many of
/// them have no values.
const COPIES_MANY: f64 = 1.5;
const BATCH_MIN: f64 = 2.0;
const OVERHEAD_HIGH: f64 = 1.0 / 3.0;
/// A star has paths of two hops. Only sending every value to every node has shorter ones.
const HOPS_FEW: u32 = 2;

/// The measure that a limit applies to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Concern {
    Messages,
    MedianLatency,
    MaximumLatency,
}

impl Concern {
    /// The usual way to get below this limit, for callers that have only a run's figures.
    pub(crate) fn general_advice(self) -> &'static str {
        match self {
            Self::Messages => SEND_ONCE_IN_BATCHES,
            Self::MedianLatency | Self::MaximumLatency => FEWER_HOPS,
        }
    }

    /// How to get below this limit, which the run has missed.
    pub(crate) fn advice(self, limit: &LimitOutcome, measured: &Measured) -> Vec<&'static str> {
        let limit = Duration::from_secs_f64(limit.limit / 1000.0);
        match self {
            Self::Messages => on_messages(measured.usage),
            Self::MedianLatency => on_latency(measured.median, measured.lag, limit),
            Self::MaximumLatency => on_latency(measured.slowest, measured.lag, limit),
        }
    }

    /// The measurement that the advice rests on.
    pub(crate) fn evidence(self, measured: &Measured) -> String {
        let (which, Path { hops, transit, wait }) = match self {
            Self::MedianLatency => ("median", measured.median),
            Self::MaximumLatency => ("slowest", measured.slowest),
            Self::Messages => {
                let Usage { copies, batch, overhead } = measured.usage;
                return format!(
                    "A node is sent each value {copies:.1} times, with {batch:.1} values per message. \
                     {:.0} % of all messages are replies, or have no value.",
                    100.0 * overhead
                );
            }
        };
        format!(
            "The {which} value takes {} to its last node: {} ms in the network, and {} ms waiting in nodes.",
            counted(hops as usize, "hop"),
            transit.as_millis(),
            wait.as_millis()
        )
    }
}

fn on_messages(Usage { copies, batch, overhead }: Usage) -> Vec<&'static str> {
    let mut advice = Vec::new();
    if batch >= BATCH_MIN {
        advice.push(SEND_LESS_OFTEN);
    } else if copies >= COPIES_MANY {
        advice.extend([SEND_ONCE, BATCH]);
    } else {
        advice.push(BATCH);
    }
    if overhead >= OVERHEAD_HIGH {
        advice.push(FEWER_REPLIES);
    }
    advice
}

/// Names each part of a path that takes a large share of the limit.
fn on_latency(path: Path, lag: Duration, limit: Duration) -> Vec<&'static str> {
    let mut advice = Vec::new();
    if path.hops > HOPS_FEW && path.transit > limit / 2 {
        advice.push(FEWER_HOPS);
    }
    // On a busy machine, values also wait in nodes that forward them at once.
    if path.wait > limit / 4 + lag * path.hops {
        advice.push(SHORTER_WAITS);
    }
    advice
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_that_a_busy_machine_explains_get_no_advice() {
        let ms = Duration::from_millis;
        let path = Path { hops: 6, transit: ms(600), wait: ms(300) };
        assert_eq!(on_latency(path, ms(1), ms(400)), [FEWER_HOPS, SHORTER_WAITS]);
        assert_eq!(on_latency(path, ms(80), ms(400)), [FEWER_HOPS]);
    }
}
