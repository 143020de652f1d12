//! The scenarios of the tasks with a tree.

use super::random::Fault;
use super::{Generator, Growth, LARGE, LONG, MANY, heal, isolate, pause, timed, zero};
use crate::check::tasks::message::Node;
use crate::check::tasks::scenario::{Faults, Pace, Step, Traffic};

/// The ticks in which a timeout passes, and its counts come to rest.
const TIMEOUT: u32 = 28;

impl Generator {
    pub(super) fn failure(&mut self) {
        // The only neighbor of the origin is dead, so every count is exact on any machine.
        let (mut cluster, nodes) = self.tree(4, Growth::Star);
        cluster.running.retain(|&node| node != nodes[1]);
        let mut steps = vec![self.broadcast(&nodes[..1], 1, Pace::AtOnce), pause(TIMEOUT), heal()];
        // A barrier follows each of these steps, and shows exactly when the forward's 500 ms began.
        for _ in 0..4 {
            steps.extend([self.broadcast(&nodes[..1], 1, Pace::AtOnce), pause(1)]);
        }
        steps.extend([
            self.broadcast(&nodes[..1], 8, Pace::Steady),
            zero(nodes[0]),
            pause(TIMEOUT),
        ]);
        self.add(cluster, steps);

        let rows = [Fault::Row(1), Fault::Row(2), Fault::Row(3), Fault::Dead];
        self.orderly((6, 8), &[Growth::Deep], &rows);
        self.orderly((4, 5), &Growth::ALL, &[Fault::Loss, Fault::OneWay, Fault::Delay]);
        self.orderly((1, 1), &Growth::ALL, &[]);
        self.chaotic((2, 5));
        self.chaotic((5, 9));

        // Several neighbors of one node are dead. Nobody asks for a while, and many forwards are in flight.
        // A broadcast ends each silence, and shows whether the node leaves its timeouts to `check_acks`.
        let (mut cluster, nodes) = self.tree(7, Growth::Star);
        cluster
            .tree
            .iter_mut()
            .flatten()
            .skip(4)
            .zip(&nodes[2..])
            .for_each(|(link, &dead)| link.0 = dead);
        cluster.running.retain(|node| !nodes[2..4].contains(node));
        let count = self.number((110, 140));
        let steps = vec![
            self.broadcast(&nodes[..2], 2, Pace::AtOnce),
            Step::Wait { ticks: 12, rounds: 0, traffic: Traffic::Nothing },
            zero(nodes[1]),
            pause(2),
            self.broadcast(&nodes[1..2], 2, Pace::AtOnce),
            Step::Wait { ticks: 8, rounds: 0, traffic: Traffic::Nothing },
            zero(nodes[1]),
            pause(2),
            self.broadcast(&nodes[..2], count, Pace::AtOnce),
            Step::Repeat { count: 1 },
            pause(TIMEOUT),
        ];
        self.add(cluster, steps);

        // A value travels far, a node has many neighbors, and names have two digits.
        for (size, growth) in [(12, Growth::Line), (13, Growth::Star)] {
            let (cluster, nodes) = self.tree(size, growth);
            let ends = [nodes[0], nodes[size - 1]];
            let steps = vec![
                self.broadcast(&ends, 2, Pace::OneByOne),
                isolate(&nodes[1..2]),
                self.broadcast(&ends, 2, Pace::AtOnce),
            ];
            self.add(cluster, steps);
        }

        let (cluster, nodes) = self.tree(2, Growth::Line);
        let many = self.number(MANY);
        let steps = vec![
            self.broadcast(&nodes, 2, Pace::AtOnce),
            pause(4),
            self.broadcast(&nodes[..1], many, Pace::AtOnce),
            Step::Repeat { count: 2 },
        ];
        self.add(cluster, steps);
    }

    pub(super) fn hybrid(&mut self) {
        let unpushed = |nodes: &[Node], isolated: &[Node]| {
            Step::Network(Faults {
                unpushed: nodes.to_vec(),
                isolated: isolated.to_vec(),
                ..Faults::default()
            })
        };
        let (cluster, nodes) = self.tree(3, Growth::Line);
        let mut steps = vec![self.broadcast(&[nodes[0], nodes[2]], 8, Pace::OneByOne), heal()];
        steps.extend(self.traffic(&nodes));
        self.add(cluster, steps);

        // Gossip still carries a value that is old.
        let (cluster, nodes) = self.tree(2, Growth::Line);
        let steps = vec![
            isolate(&nodes),
            self.broadcast(&nodes, 2, Pace::AtOnce),
            zero(nodes[0]),
            pause(LONG),
            unpushed(&nodes, &[]),
        ];
        self.add(cluster, steps);

        // Every name must be reached, and values travel far.
        self.orderly((LARGE, LARGE), &[Growth::Line], &[Fault::NoForwards]);
        self.orderly((4, 5), &[Growth::Line], &[Fault::Row(1), Fault::Loss]);
        self.chaotic((2, 4));
        self.chaotic((5, 8));

        // Timers survive rounds without values, which the first node's rounds measure, and any traffic.
        let (cluster, nodes) = self.tree(3, Growth::Line);
        let steps = vec![
            isolate(&nodes),
            self.broadcast(&nodes[..1], 1, Pace::AtOnce),
            timed(2, Traffic::Reads),
            unpushed(&nodes, &nodes[..1]),
            self.broadcast(&nodes[1..], 2, Pace::AtOnce),
            isolate(&nodes),
            timed(1, Traffic::Nothing),
            timed(1, Traffic::Values),
            unpushed(&nodes, &[]),
        ];
        self.add(cluster, steps);

        // Gossip carries a value however it came: the origin is gone when the third node comes back.
        let (cluster, nodes) = self.tree(3, Growth::Line);
        let steps = vec![
            isolate(&nodes[2..]),
            self.broadcast(&nodes[..1], 2, Pace::AtOnce),
            unpushed(&nodes, &nodes[2..]),
            self.broadcast(&nodes[..1], 2, Pace::AtOnce),
            zero(nodes[0]),
            unpushed(&nodes, &nodes[..1]),
            heal(),
            Step::Repeat { count: 2 },
            timed(1, Traffic::Reads),
        ];
        self.add(cluster, steps);

        // 0 is the only value that one node has, and that another one lacks. The first node's value teaches the checker
        // which fields carry values.
        let (cluster, nodes) = self.tree(3, Growth::Line);
        let steps = vec![
            isolate(&nodes),
            self.broadcast(&nodes[..1], 1, Pace::AtOnce),
            timed(1, Traffic::Reads),
            unpushed(&nodes, &nodes[..1]),
            zero(nodes[1]),
        ];
        self.add(cluster, steps);

        // Among many values, gossip finds the few that are missing: old ones, new ones, and some in between.
        let (cluster, nodes) = self.tree(2, Growth::Line);
        let mut steps = Vec::new();
        for count in [self.number(MANY) / 2, self.number(MANY) / 2] {
            steps.extend([
                isolate(&nodes),
                self.broadcast(&nodes[..1], 2, Pace::AtOnce),
                Step::Network(Faults { loses_gossip: true, ..Faults::default() }),
                self.broadcast(&nodes[..1], count, Pace::AtOnce),
            ]);
        }
        steps.extend([
            isolate(&nodes),
            self.broadcast(&nodes, 4, Pace::AtOnce),
            unpushed(&nodes, &[]),
            Step::Repeat { count: 1 },
        ]);
        self.add(cluster, steps);

        // Any two nodes gossip with each other if all others are dead.
        for size in [5, 6] {
            let (mut cluster, nodes) = self.tree(size, Growth::Line);
            let ends = [nodes[0], nodes[size - 1]];
            cluster.running.retain(|node| ends.contains(node));
            let steps = vec![unpushed(&ends, &[]), self.broadcast(&ends, 2, Pace::AtOnce)];
            self.add(cluster, steps);
        }

        // A node has many neighbors, or none. In the end, no gossip can hide that a receiver ignores a forward of 0.
        for size in [13, 1] {
            let (mut cluster, nodes) = self.tree(size, Growth::Star);
            let origins = [nodes[0], nodes[size - 1], nodes[size / 2]];
            cluster.running.retain(|node| origins.contains(node) || *node == nodes[1]);
            let steps = vec![
                self.broadcast(&origins, 3, Pace::OneByOne),
                pause(4),
                Step::Network(Faults { loses_gossip: true, ..Faults::default() }),
                zero(nodes[0]),
            ];
            self.add(cluster, steps);
        }

        // A node lacks many values. The network fails after a few exchanges, so later gossip can't
        // replace what the node has discarded, and gossip in small batches needn't finish.
        let (cluster, nodes) = self.tree(2, Growth::Line);
        let faults = Faults { isolated: nodes.clone(), ..Faults::default() };
        let steps = vec![
            isolate(&nodes),
            self.broadcast(&nodes[..1], 300, Pace::AtOnce),
            unpushed(&nodes, &[]),
            Step::Ambush { after: 12, faults },
        ];
        self.add(cluster, steps);
    }
}
