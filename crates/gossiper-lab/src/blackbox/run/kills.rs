//! The requests around a kill, and the values that it may take with it.
//!
//! A kill only tests a node that has something to forget before the kill, and that is asked for
//! something after its restart. The random load guarantees neither. So each incarnation of a node
//! that the plan kills starts with a request that changes its state: `broadcast`, `generate`, or
//! `echo`.

use std::collections::HashMap;

use super::cause::Cause;
use super::message::Message;
use super::{Phase, Run};
use crate::fault::{Action, Event, Fault, Group};

/// The nodes that an event kills.
pub(super) fn victims(event: &Event) -> Option<&Group> {
    match &event.action {
        Action::Start(Fault::Kill(group)) => Some(group),
        _ => None,
    }
}

impl Run {
    /// The values in a message between nodes. Only a kill can orphan a value, so other runs don't look.
    pub(super) fn values_at_stake<'a>(&self, message: &'a Message) -> &'a [u32] {
        let has_kills = self.config.faults.events().iter().any(|event| victims(event).is_some());
        if has_kills { &message.reading.values } else { &[] }
    }

    /// At the start of the main phase, sends a request to each node that may be killed.
    pub(super) fn ask_victims(&mut self) {
        let mut is_victim = vec![false; self.config.nodes.len()];
        for group in self.config.faults.events().iter().filter_map(victims) {
            group.nodes.iter().for_each(|&node| is_victim[node] = true);
            if group.with_hub {
                // Any node may turn out to be the hub.
                is_victim.fill(true);
                break;
            }
        }
        (0..is_victim.len()).filter(|&node| is_victim[node]).for_each(|node| self.ask_first(node));
    }

    /// Sends a restarted node its first request. The requests to its previous incarnation will never
    /// be answered, so their workers stop waiting.
    pub(super) fn ask_restarted(&mut self, node: usize) {
        for request in self.clients.give_up_operations(node) {
            self.on_expired(request);
        }
        self.ask_first(node);
    }

    fn ask_first(&mut self, node: usize) {
        // Worker i talks to node i. With fewer workers than nodes, some nodes have no client.
        let has_worker = self.is_busy.get(node) == Some(&false);
        if has_worker
            && self.phase != Phase::Over
            && !self.faults.is_down(node)
            && let Some(ask) = self.load.extra()
        {
            self.invoke(node, ask.into());
        }
    }

    /// The cause if a node has generated an id before a kill, and the same id after its restart.
    pub(super) fn restarted_ids_cause(&self) -> Option<Cause> {
        let mut first_ms = HashMap::new();
        let (node, id) = self.history.operations().iter().find_map(|operation| {
            let (node, id) = (operation.node as usize, operation.id.as_deref()?);
            let at_ms = operation.invoked.at.0 / 1_000_000;
            let between = *first_ms.entry((node, id)).or_insert(at_ms)..at_ms;
            let kills = |event: &Event| victims(event).is_some_and(|it| it.nodes.contains(&node));
            let is_repeated = !between.is_empty()
                && self.applied.iter().any(|event| between.contains(&event.at_ms) && kills(event));
            is_repeated.then_some((node, id))
        })?;
        let text = format!(
            "{} generated the id {} before it was killed, and again after its restart. A counter in \
             memory starts over; add a part that differs at each start, such as a random number.",
            self.config.nodes[node],
            crate::text::cut(id, 100),
        );
        Some(Cause::new(text, None))
    }
}
