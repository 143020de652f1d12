//! Changes the faults and the nodes of a wire. Each change is an event, so no command can leave one out of its trace.

use gossiper_core::Instant;

use super::Wire;
use crate::fault::{self, FaultState, Rule, Rules};
use crate::network::Latency;
use crate::testbed::event::{Change, Event, Faults};

impl<M: Clone> Wire<M> {
    /// The faults that are in force.
    pub(crate) fn faults(&self) -> &Faults {
        &self.faults
    }

    pub(super) fn report_faults(&mut self) {
        self.events.push(Event::Change(Change::Faults(Box::new(self.faults.clone()))));
    }

    /// Changes the rules, for example with [`Rules::add`].
    pub(crate) fn change_rules(&mut self, change: impl FnOnce(&mut Rules)) {
        change(&mut self.faults.rules);
        self.report_faults();
    }

    /// Replaces the rules, and sets the latency of messages that are sent from now on.
    pub(crate) fn set_network(&mut self, rules: Rules, latency: Latency) {
        self.network.set_latency(latency);
        (self.faults.rules, self.faults.latency) = (rules, latency);
        self.report_faults();
    }

    /// Ends all rules, and lets every value begin a new path under [`Rule::SingleFile`].
    pub(crate) fn heal(&mut self) {
        self.filter.forget_paths();
        self.change_rules(|rules| *rules = Rules::default());
    }

    /// Sets [`Rule::Copies`] and [`Rule::GossipBudget`]. They protect the machine and are no faults, so this makes no event.
    pub(crate) fn set_limits(&mut self, copies: usize, gossip_budget: usize) {
        self.faults.rules.add(Rule::Copies(copies));
        self.faults.rules.add(Rule::GossipBudget(gossip_budget));
    }

    /// Gives every node a new budget under [`Rule::GossipBudget`].
    pub(crate) fn renew_budgets(&mut self) {
        self.filter.renew_budgets();
    }

    /// Notes that a node is paused, or runs again. Its messages wait in the host, so the wire goes on delivering them.
    pub(crate) fn pause(&mut self, node: usize, is_paused: bool) {
        self.set_paused(node, is_paused);
        self.report_faults();
    }

    /// Returns whether the node's state has changed.
    fn set_paused(&mut self, node: usize, is_paused: bool) -> bool {
        let paused = &mut self.faults.paused;
        if is_paused { paused.insert(node) } else { paused.remove(&node) }
    }

    pub(crate) fn start(&mut self, node: usize) {
        self.network.revive(node);
        self.events.push(Event::Change(Change::Started(node)));
    }

    /// Drops the messages for a node, until it starts again.
    pub(crate) fn kill(&mut self, now: Instant, node: usize) {
        self.take_down(now, node, Change::Killed(node));
    }

    /// Like [`Self::kill`], for a node that has ended by itself.
    pub(crate) fn on_ended(&mut self, now: Instant, node: usize, status: String) {
        self.take_down(now, node, Change::Ended(node, status));
    }

    fn take_down(&mut self, now: Instant, node: usize, change: Change) {
        self.network.kill(now, node, &self.faults.rules);
        if self.set_paused(node, false) {
            self.report_faults();
        }
        self.events.push(Event::Change(change));
    }

    /// Carries out a step of a plan, which has led to this state and has changed these nodes.
    pub(crate) fn follow_plan(
        &mut self,
        now: Instant,
        state: &FaultState,
        changes: &[fault::Change],
    ) {
        self.faults.rules.clone_from(state.rules());
        for &change in changes {
            match change {
                fault::Change::Kill(node) => self.kill(now, node),
                fault::Change::Restart(node) => self.start(node),
                fault::Change::Pause(node) => _ = self.set_paused(node, true),
                fault::Change::Resume(node) => _ = self.set_paused(node, false),
            }
        }
        self.report_faults();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::fault::{Intensity, Kind, PlanConfig, Target};
    use crate::network::Network;

    #[test]
    fn the_events_of_any_plan_tell_its_state() {
        for (nodes, seed) in (2..9).zip(1..) {
            let plan = PlanConfig {
                nodes,
                kinds: Kind::ALL.into(),
                time_limit: Duration::from_secs(60),
                interval: Duration::from_secs(1),
                target: Target::Random,
                intensity: Intensity::default(),
            };
            let names = crate::run::RunConfig::node_names(Some(nodes));
            let mut state = FaultState::new(plan.draw(seed).unwrap());
            let mut wire = Wire::<()>::new(Network::new(nodes, Latency::default(), seed));
            let (mut is_down, mut faults) = (vec![false; nodes], Faults::default());
            while let Some(at) = state.next_event() {
                for applied in state.advance(at, || 0) {
                    wire.follow_plan(at, &state, &applied.changes);
                }
                for event in wire.take_events() {
                    match event {
                        Event::Change(Change::Started(node)) => is_down[node] = false,
                        Event::Change(Change::Killed(node)) => is_down[node] = true,
                        Event::Change(Change::Faults(new)) => faults = *new,
                        other => panic!("a plan has caused {other:?}"),
                    }
                }
                assert_eq!(faults.rules.commands(&names), state.rules().commands(&names));
                for (node, &is_down) in is_down.iter().enumerate() {
                    let told = (is_down, faults.paused.contains(&node));
                    assert_eq!(told, (state.is_down(node), state.is_paused(node)), "seed {seed}");
                }
            }
        }
    }
}
