//! The metrics of the backplane. They exist without `--redis`, too, so all nodes have the same series.

use std::sync::atomic::Ordering::Relaxed;

use super::Metrics;
use crate::redis_counters::{Counters, Cut};

impl Metrics {
    pub(crate) fn redis(&mut self, counters: &Counters, too_old: u64) {
        let help = "Open connections of Redis clients.";
        self.gauge("gossiper_redis_connections", help, counters.connections.load(Relaxed));
        let help = "Their subscriptions to channels and patterns.";
        self.gauge("gossiper_redis_subscriptions", help, counters.subscriptions.load(Relaxed));
        for (name, help, count) in [
            ("published", "Messages that Redis clients have published.", &counters.published),
            (
                "delivered",
                "Messages for Redis clients, once per subscription.",
                &counters.delivered,
            ),
            ("errors", "Error replies to Redis clients.", &counters.errors),
            ("denied", "Those of them about a token or its permissions.", &counters.denied),
        ] {
            self.figure(
                "counter",
                &format!("gossiper_redis_{name}_total"),
                help,
                count.load(Relaxed),
            );
        }
        let help = "Messages that have become too old before the node could deliver them.";
        self.figure("counter", "gossiper_redis_too_old_total", help, too_old);
        let cuts =
            Cut::ALL.map(|cut| (cut.label().into(), counters.cuts[cut as usize].load(Relaxed)));
        let help = "Connections of Redis clients that the node has closed.";
        self.series("counter", "gossiper_redis_disconnects_total", help, "reason", cuts);
    }
}
