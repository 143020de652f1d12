//! Opens and closes the connections of a machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossiper_core::{Instant, NodeId};
use gossiper_member::cluster::links::{DIAL_TIMEOUT, Failure, Reason};
use gossiper_member::cluster::members::Key;
use gossiper_member::format::greeting::Greeting;

use super::wire::{Segment, Wire};

/// How often a node repeats its greeting while it dials.
const GREET_AGAIN: Duration = Duration::from_secs(1);

/// The datagrams that machines send each other. `id` identifies the connection. A machine that restarts
/// can accept the same dial twice. `life` keeps these connections apart, as the keys of QUIC do.
#[derive(Clone, Debug)]
pub(crate) enum Datagram {
    Dial { id: usize, key: Key, address: String, greeting: Box<Greeting> },
    Welcome { id: usize, life: u64, greeting: Box<Greeting> },
    Bye { id: usize, reason: Option<Reason> },
    Segment { id: usize, life: u64, segment: Segment },
}

impl Datagram {
    /// QUIC puts an acknowledgement into its next datagram, so it doesn't wait behind the stream.
    pub(super) fn skips_queue(&self) -> bool {
        matches!(self, Self::Segment { segment, .. } if segment.only_acknowledges())
    }

    pub(super) fn size(&self) -> u64 {
        match self {
            Self::Dial { .. } | Self::Welcome { .. } => 1_200,
            Self::Bye { .. } => 60,
            Self::Segment { segment, .. } => segment.len(),
        }
    }
}

/// An attempt to connect.
pub(super) struct Dial {
    pub(super) key: Key,
    pub(super) hosts: Vec<String>,
    greeting: Box<Greeting>,
    until: Instant,
    again: Instant,
    /// The segments that have overtaken the answer, each with its `life`. In QUIC, the greeting is a part of
    /// the connection, so what follows it waits for it.
    pub(super) early: Vec<(u64, Segment)>,
}

/// A connection event that the node must handle.
pub(super) enum Change {
    /// There is a `dial` if this machine has dialed.
    Greeted {
        id: usize,
        life: u64,
        from: usize,
        greeting: Box<Greeting>,
        dial: Option<Dial>,
    },
    Failed(Dial, Failure),
    Closed(NodeId, usize),
}

#[derive(Default)]
pub(super) struct Sockets {
    pub(super) wires: BTreeMap<usize, Wire>,
    pub(super) outbox: Vec<(usize, Datagram)>,
    /// Different for each start, and after a snapshot is restored.
    life: u64,
    dials: BTreeMap<usize, Dial>,
    /// The answers to greetings, in case they get lost.
    welcomes: BTreeMap<usize, Datagram>,
    /// A connection that has ended never begins again.
    closed: BTreeSet<usize>,
}

impl Sockets {
    pub(super) fn new(life: u64) -> Self {
        Self { life, ..Self::default() }
    }

    pub(super) fn dial(
        &mut self,
        id: usize,
        key: Key,
        hosts: Vec<String>,
        greeting: Greeting,
        now: Instant,
    ) {
        let (greeting, until) = (Box::new(greeting), now + DIAL_TIMEOUT);
        self.dials.insert(id, Dial { key, hosts, greeting, until, again: now, early: Vec::new() });
    }

    pub(super) fn welcome(&mut self, id: usize, to: usize, greeting: Greeting) {
        let welcome = Datagram::Welcome { id, life: self.life, greeting: Box::new(greeting) };
        self.welcomes.insert(id, welcome.clone());
        self.outbox.push((to, welcome));
    }

    pub(super) fn refuse(&mut self, id: usize, to: usize, reason: Option<Reason>) {
        self.closed.insert(id);
        self.outbox.push((to, Datagram::Bye { id, reason }));
    }

    pub(super) fn close(&mut self, id: usize, reason: Reason) {
        self.welcomes.remove(&id);
        if let Some(wire) = self.wires.remove(&id) {
            self.refuse(id, wire.to, Some(reason));
        }
    }

    /// After a snapshot is restored, connections and attempts can only time out.
    pub(super) fn sever(&mut self, life: u64) {
        self.life = life;
        self.welcomes.clear();
        self.closed.extend(self.wires.keys().chain(self.dials.keys()));
        self.wires.values_mut().for_each(|wire| wire.is_severed = true);
        self.dials.values_mut().for_each(|dial| dial.again = dial.until);
    }

    /// `me` is this node's key and address.
    pub(super) fn receive(
        &mut self,
        from: usize,
        datagram: Datagram,
        me: (Key, &str),
        now: Instant,
    ) -> Option<Change> {
        match datagram {
            Datagram::Dial { address, .. } if address != me.1 => {}
            Datagram::Dial { id, key, greeting, .. } => match self.welcomes.get(&id) {
                Some(welcome) => self.outbox.push((from, welcome.clone())),
                None if key != me.0 || self.closed.contains(&id) => self.refuse(id, from, None),
                None => {
                    return Some(Change::Greeted {
                        id,
                        life: self.life,
                        from,
                        greeting,
                        dial: None,
                    });
                }
            },
            Datagram::Welcome { id, .. } | Datagram::Bye { id, .. }
                if self.closed.contains(&id) => {}
            Datagram::Welcome { id, life, greeting } => {
                let dial = Some(self.dials.remove(&id)?);
                return Some(Change::Greeted { id, life, from, greeting, dial });
            }
            Datagram::Bye { id, reason } => {
                let Some(dial) = self.dials.remove(&id) else { return self.end(id) };
                let closed = |reason| Failure::Other(format!("closed by peer: {reason:?}"));
                return Some(Change::Failed(dial, reason.map_or(Failure::Stranger, closed)));
            }
            Datagram::Segment { id, life, segment } => match self.wires.get_mut(&id) {
                Some(wire) if wire.life != life => {}
                Some(wire) => wire.receive(segment, now),
                None => match self.dials.get_mut(&id) {
                    Some(dial) => dial.early.push((life, segment)),
                    None => self.refuse(id, from, None),
                },
            },
        }
        None
    }

    fn end(&mut self, id: usize) -> Option<Change> {
        self.closed.insert(id);
        self.welcomes.remove(&id);
        self.wires.remove(&id).map(|wire| Change::Closed(wire.peer, id))
    }

    /// Sends the greetings that are due, and returns the next time-out.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Change> {
        if let Some((&id, _)) = self.dials.iter().find(|(_, dial)| dial.until <= now) {
            return Some(Change::Failed(
                self.dials.remove(&id)?,
                Failure::Other("timed out".into()),
            ));
        }
        for (&id, dial) in self.dials.iter_mut().filter(|(_, dial)| dial.again <= now) {
            dial.again = now + GREET_AGAIN;
            for address in BTreeSet::from_iter(dial.hosts.clone()) {
                let place = address.split_once(':').and_then(|(place, _)| place.parse().ok());
                let (key, greeting) = (dial.key, dial.greeting.clone());
                self.outbox
                    .extend(place.map(|to| (to, Datagram::Dial { id, key, address, greeting })));
            }
        }
        let (&id, _) = self.wires.iter().find(|(_, wire)| wire.is_dead(now))?;
        self.end(id)
    }

    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        let dials = self.dials.values().map(|dial| dial.until.min(dial.again));
        self.wires.values().map(Wire::next_wakeup).chain(dials).min()
    }
}
