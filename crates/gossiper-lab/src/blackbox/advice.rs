//! How to get below the limits of a challenge. Each piece of advice rests on a measurement.

use std::time::Duration;

use crate::text::counted;

pub(crate) const SEND_ONCE: &str =
    "To save messages, send each node a value only once: let values follow a tree.";
const SEND_ONCE_IN_BATCHES: &str =
    "To save messages, send each node a value only once, and several values in one message.";
pub(crate) const SEND_LESS_OFTEN: &str =
    "To save messages, send batches less often, or to fewer nodes.";
pub(crate) const BATCH: &str = "To save messages, send several values in one message.";
pub(crate) const FEWER_REPLIES: &str =
    "To save messages, send fewer without values: one acknowledgement can cover several messages.";
pub(crate) const WAIT_LONGER: &str =
    "To save messages, wait longer than a round trip before you send a value again.";
pub(crate) const STOP_REPEATING: &str =
    "To save messages, send a peer only the values that it hasn't acknowledged.";
pub(crate) const SKIP_THE_SENDER: &str =
    "To save messages, don't send a value back to the node that it came from.";
pub(crate) const FEWER_EMPTY: &str =
    "To save messages, send those without values less often, or not at all.";
pub(crate) const CONFIRM_AT_ONCE: &str = "Answer a client's `broadcast` at once, and pass the value on afterwards: a client \
                                          starts its next operation only after the answer.";
const FEWER_HOPS: &str = "To be faster, let values take fewer hops: instead of the neighbors from \
                          `topology`, a node can choose its own.";
const SHORTER_WAITS: &str = "To be faster, let values wait less in your nodes: send batches and rounds at shorter intervals.";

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
}

/// The way of a value to the node that got it last.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Path {
    pub(crate) hops: u32,
    /// The time in the network, and the time in nodes.
    pub(crate) transit: Duration,
    pub(crate) wait: Duration,
}

impl Path {
    /// The measurement that advice on latency rests on. `which` is "median" or "slowest".
    pub(crate) fn sentence(self, which: &str) -> String {
        format!(
            "The {which} value takes {} to its last node: {} ms in the network, and {} ms waiting in nodes.",
            counted(self.hops as usize, "hop"),
            self.transit.as_millis(),
            self.wait.as_millis()
        )
    }
}

/// Names each part of a path that takes a large share of the limit.
pub(crate) fn on_latency(path: Path, lag: Duration, limit: Duration) -> Vec<&'static str> {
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
