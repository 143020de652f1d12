//! The core's nodes as players.

use std::mem;

use gossiper_core::{Delivery, Input, Instant, Node, Outbox, Output};

use super::size::line_bytes;
use super::traffic::Traffic;
use crate::network::Sites;
use crate::simulator::packet::{Packet, input};
use crate::world::{Event, Player, Turn};

/// Things that all nodes on a thread share.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// Kept to reuse the memory.
    outbox: Outbox,
    pub(super) tally: Tally,
    /// The start of the main phase. Earlier messages don't count.
    main: Instant,
    sites: Option<Sites>,
}

impl Shared {
    pub(super) fn new(main: Instant, sites: Option<Sites>) -> Self {
        Self { main, sites, ..Self::default() }
    }
}

/// Combined counts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    /// The number of faults, broadcasts, messages, and wake-ups.
    pub(super) events: u64,
    pub(super) traffic: Traffic,
    /// The part of it that goes between zones.
    pub(super) crossed: Traffic,
    pub(super) undelivered: u64,
    pub(super) direct: u64,
}

impl Tally {
    pub(super) fn add(&mut self, other: &Self) {
        let Self { events, traffic, crossed, undelivered, direct } = other;
        self.events += events;
        self.traffic.add(traffic);
        self.crossed.add(crossed);
        self.undelivered += undelivered;
        self.direct += direct;
    }
}

/// A node got a new value.
#[derive(Debug)]
pub(super) struct Delivered {
    /// The number of its broadcast, if there is one.
    pub(super) number: Option<usize>,
    pub(super) delivery: Delivery,
}

/// A node.
#[derive(Debug)]
pub(super) struct Core(pub(super) Node);

impl Player for Core {
    type Message = Packet;
    type Report = Delivered;
    type Shared = Shared;

    fn handle(&mut self, event: Event<Packet>, turn: &mut Turn<'_, Self>) {
        self.give(input(event), turn);
    }

    fn next_wakeup(&self) -> Option<Instant> {
        self.0.next_wakeup()
    }
}

impl Core {
    /// Gives the node an input.
    pub(super) fn give(&mut self, input: Input, turn: &mut Turn<'_, Self>) {
        let Self(node) = self;
        let mut outbox = mem::take(&mut turn.shared.outbox);
        node.handle(turn.now, input, &mut outbox);
        for output in outbox.drain() {
            match output {
                Output::Send { to, id, dialect, message } => {
                    let to = to.0 as usize;
                    let bytes = line_bytes(turn.node, to, id, dialect, &message);
                    if turn.now >= turn.shared.main {
                        turn.shared.tally.traffic.on_sent(&message, bytes);
                        if turn.shared.sites.is_some_and(|it| it.of(turn.node) != it.of(to)) {
                            turn.shared.tally.crossed.on_sent(&message, bytes);
                        }
                    }
                    turn.send(to, bytes, Packet { id, dialect, message });
                }
                Output::Deliver { place } => {
                    let Some(payload) = node.payload(place) else { continue };
                    let Some(delivery) = node.delivery(payload) else { continue };
                    let number = std::str::from_utf8(payload).ok();
                    let number = number.and_then(|text| text.trim_end().parse().ok());
                    turn.report(Delivered { number, delivery });
                }
                Output::Missed { .. } => {}
                Output::Undelivered { direct, .. } => {
                    turn.shared.tally.undelivered += 1;
                    turn.shared.tally.direct += direct as u64;
                }
            }
        }
        turn.shared.outbox = outbox;
    }
}
