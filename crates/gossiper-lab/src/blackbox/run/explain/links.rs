//! Which links the nodes use, and at what pace. The stories of a backlog, of waste, and of latency all say so.

use std::collections::BTreeSet;

use super::rows::Teller;
use super::statistics::most_frequent;
use super::story::span;
use super::traffic::{Traffic, node};
use crate::run::rhythm::{Rhythm, Rounds};
use crate::text::counted;

/// Rounds must cover this share of a node's time. The gaps between the clients' random requests cover about a third.
const ROUNDS_SHARE: f64 = 0.6;

impl Traffic<'_> {
    /// The pairs of nodes that exchange messages, each with its lower node first.
    pub(super) fn pairs(&self) -> BTreeSet<(usize, usize)> {
        let links = self.links.keys().filter(|(from, to)| from != to);
        links.map(|&(from, to)| (from.min(to), from.max(to))).collect()
    }

    /// The rounds of the node that sends the most requests, if a timer sets its pace.
    fn rounds(&self) -> Option<Rounds> {
        let envelopes = self.run.transcript.records.iter().map(|record| &record.envelope);
        let requests = envelopes
            .filter(|envelope| node(envelope.to).is_some() && !envelope.payload.reading.is_reply);
        let busiest =
            most_frequent(requests.clone().filter_map(|request| node(request.from)))?.item;
        let own: Vec<_> = requests.filter(|request| node(request.from) == Some(busiest)).collect();
        let mut rhythm = Rhythm::default();
        own.iter().for_each(|request| {
            rhythm.on_sent(busiest, request.payload.reading.shape.format, request.sent)
        });
        rhythm.rounds((own.last()?.sent - own.first()?.sent).mul_f64(ROUNDS_SHARE))
    }
}

impl Teller<'_> {
    /// Says which links the nodes use, and how often if a timer sets the pace.
    pub(super) fn links(&mut self) {
        let (traffic, pairs) = (self.traffic, self.traffic.pairs());
        let nodes = traffic.nodes().len();
        let ends = pairs.iter().flat_map(|&(low, high)| [low, high]);
        let most = most_frequent(ends).map_or(0, |busiest| busiest.times);
        let shape = match pairs.len() {
            count if count + 1 == nodes && most == count => "which form a star".to_owned(),
            count if count + 1 == nodes && most == 2 => "which form a line".to_owned(),
            count if count + 1 == nodes => format!("which form a tree with up to {most} at a node"),
            count if count == nodes && most == 2 => "which form a ring".to_owned(),
            count if 2 * count == nodes * (nodes - 1) => {
                "from every node to every other".to_owned()
            }
            _ if pairs.iter().all(|(low, high)| traffic.neighbors(*low).contains(high)) => {
                format!("those of the {} from `topology`", traffic.run.config.topology)
            }
            _ => format!("up to {most} at a node"),
        };
        let pace = traffic.rounds().map(|Rounds { interval, size, .. }| {
            let (size, interval) =
                (counted(size as usize, "message"), span(interval.as_millis() as u64));
            // The node may send many more messages between its rounds, as a hybrid does along its tree.
            format!(" A busy node sends a round of {size} every {interval}.")
        });
        self.fact(format!(
            "The {nodes} nodes use {}, {shape}.{}",
            counted(pairs.len(), "link"),
            pace.unwrap_or_default()
        ));
    }
}
