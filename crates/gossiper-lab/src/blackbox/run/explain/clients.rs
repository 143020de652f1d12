//! Finds clients that made far fewer operations than planned. That raises the messages per operation, because timers send
//! as many messages as ever.

use std::time::Duration;

use super::story::{Story, span};
use super::traffic::Traffic;
use crate::blackbox::advice;
use crate::history::Call;

/// Clients that never wait for long make nearly all planned operations.
const OPERATIONS_SHARE_MAX: f64 = 0.75;
/// Waiting explains missing operations if it fills this share of the clients' time.
const WAITING_SHARE_MIN: f64 = 0.5;

/// Clients that spent their time waiting for `broadcast_ok`.
#[derive(Clone, Debug)]
pub(super) struct WaitingClients {
    sentence: String,
    /// The messages per planned operation. `None` if more operations would need more messages.
    per_planned: Option<f64>,
}

impl WaitingClients {
    pub(super) fn of(traffic: &Traffic<'_>, per_op: f64) -> Option<Self> {
        let (config, operations) = (&traffic.run.config, traffic.run.history.operations());
        let planned = config.rate_hz * config.time_limit.as_secs_f64();
        let waits = |is_broadcast: bool| {
            let all = operations.iter();
            let own = all.filter(|it| matches!(it.call, Call::Broadcast(_)) == is_broadcast);
            let waits: Vec<Duration> =
                own.filter_map(|it| Some(it.completed_ok()?.at - it.invoked.at)).collect();
            let total: Duration = waits.iter().sum();
            (total, total / waits.len().max(1) as u32)
        };
        let ((total, broadcast), (_, read)) = (waits(true), waits(false));
        let time = config.time_limit.mul_f64(config.concurrency as f64);
        let made = operations.len() as f64;
        // The network and a slow machine delay reads as much as broadcasts.
        let is_the_cause = total >= time.mul_f64(WAITING_SHARE_MIN) && broadcast > 2 * read;
        if made > planned * OPERATIONS_SHARE_MAX || !is_the_cause {
            return None;
        }
        let sentence = format!(
            "The clients made only {made} operations instead of about {planned:.0}, because they waited {} on \
             average for each `broadcast_ok`.",
            span(broadcast.as_millis() as u64)
        );
        let mut requests = traffic.between_nodes().filter(|message| !message.is_reply);
        let has_batches = traffic.shows_values() && requests.any(|it| it.values.len() != 1);
        Some(Self { sentence, per_planned: has_batches.then_some(per_op * made / planned) })
    }

    /// Adds the clients to the story of the messages. They replace its cause if they alone explain the missed `limit`.
    pub(super) fn add_to(&self, story: &mut Story, limit: f64) {
        let Some(per_planned) = self.per_planned.filter(|&it| it < limit) else {
            return story.facts.insert(0, self.sentence.clone());
        };
        story.rows.clear();
        story.headline.clone_from(&self.sentence);
        story.advice = vec![advice::CONFIRM_AT_ONCE];
        story.facts.insert(
            0,
            format!("With all planned operations, as many messages would be {per_planned:.1} per operation."),
        );
    }
}
