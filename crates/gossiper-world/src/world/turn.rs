//! Players, and how they handle events.
//!
//! A turn only changes the player's own state. Effects on others are returned, so that players can run
//! on several threads.

use std::time::Duration;

use gossiper_core::Instant;
use serde::Serialize;

use super::Course;
use crate::fault::FaultState;
use crate::network::{Chance, Conditions as _};
use crate::seed::Stream;

/// A machine that a [`World`](super::World) plays. It has no clock, and affects others only through
/// its [`Turn`]s.
pub trait Player: Sized {
    /// The messages between players.
    type Message: Clone;

    /// News for the world's owner, which gets them in the order of time. Other players don't.
    type Report;

    /// Things that all players on a thread share, such as counts, or buffers to reuse.
    type Shared;

    /// Handles an event.
    fn handle(&mut self, event: Event<Self::Message>, turn: &mut Turn<'_, Self>);

    /// When it must get a [wake-up](Event::Wakeup), unless something else happens before.
    fn next_wakeup(&self) -> Option<Instant>;
}

/// An event at a player.
#[derive(Clone, Debug)]
pub enum Event<M> {
    /// The time that it has asked for has come.
    Wakeup,
    /// A message arrives.
    Received {
        /// The sender.
        from: usize,
        /// The message.
        message: M,
    },
}

/// Data that doesn't change while players handle events.
#[derive(Clone, Copy)]
pub(super) struct Surroundings<'a> {
    pub(super) course: &'a Course,
    pub(super) faults: &'a FaultState,
    /// See [`World`](super::World).
    pub(super) lives: &'a [u32],
}

/// A player's place in the world.
pub(super) struct Place<P> {
    /// `None` while it is dead.
    pub(super) player: Option<P>,
    /// Whether it has crashed, and will come back with its memory.
    pub(super) is_stopped: bool,
    /// The start of the player. Messages that arrive before are lost.
    pub(super) starts_at: Instant,
    /// The number of messages that it has sent in all its lives.
    pub(super) sent: u64,
    /// When everything is sent that waits for its bandwidth.
    pub(super) uploaded: Instant,
    /// The time of the next wake-up. Other wake-ups in the queue are void.
    pub(super) wakeup: Option<Instant>,
}

impl<P> Default for Place<P> {
    fn default() -> Self {
        Self {
            player: None,
            is_stopped: false,
            starts_at: Instant::START,
            sent: 0,
            uploaded: Instant::START,
            wakeup: None,
        }
    }
}

impl<P> Place<P> {
    /// Whether it is neither dead nor crashed. It may be paused.
    pub(super) fn is_running(&self) -> bool {
        self.player.is_some() && !self.is_stopped
    }
}

/// Something that is due at a player.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Due {
    /// It wakes up.
    Wakeup(u32),
    /// It comes back after a crash, if it is still in the same life.
    Back { node: u32, life: u32 },
    /// A message arrives. `message` is its index among those in flight to the player's part.
    Arrival { to: u32, message: u32 },
}

impl Due {
    /// The player.
    pub(super) fn node(self) -> u32 {
        match self {
            Self::Wakeup(node) | Self::Back { node, .. } | Self::Arrival { to: node, .. } => node,
        }
    }
}

/// A message in flight.
#[derive(Clone, Debug)]
pub(super) struct Arrival<M> {
    pub(super) from: u32,
    pub(super) to: u32,
    /// It only arrives in this life of its receiver.
    pub(super) life: u32,
    pub(super) message: M,
}

impl<M> Arrival<M> {
    pub(super) fn into_event(self) -> Event<M> {
        Event::Received { from: self.from as usize, message: self.message }
    }
}

/// An effect of an event on everything but its player.
#[derive(Debug)]
pub(super) enum Effect<M, R> {
    Sent(Sending<M>),
    Reported(R),
    WakesAt(Instant),
}

impl<M, R> Default for Effect<M, R> {
    /// Replaces an effect that was carried out.
    fn default() -> Self {
        Self::WakesAt(Instant::START)
    }
}

/// A message that will arrive.
#[derive(Debug)]
pub(super) struct Sending<M> {
    pub(super) arrival: Arrival<M>,
    /// When its last byte is sent.
    pub(super) leaves: Instant,
    pub(super) latency_ms: u64,
    /// The latency of the duplicate, if there is one.
    pub(super) copy_ms: Option<u64>,
}

/// The number of messages that didn't arrive, by reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Drops {
    /// Receiver and sender were cut off from each other.
    pub cut: u64,
    /// Lost at random.
    pub loss: u64,
    /// The receiver was down, or died before they arrived.
    pub down: u64,
}

/// Lets a player affect others while it handles an event.
pub struct Turn<'a, P: Player> {
    /// The time.
    pub now: Instant,
    /// The player's own index.
    pub node: usize,
    /// See [`Player::Shared`].
    pub shared: &'a mut P::Shared,
    around: &'a Surroundings<'a>,
    sent: &'a mut u64,
    uploaded: &'a mut Instant,
    chances: &'a mut Stream,
    drops: &'a mut Drops,
    effects: &'a mut Vec<Effect<P::Message, P::Report>>,
}

impl<P: Player> Turn<'_, P> {
    /// Sends a message of this size to another player. Returns its latency in ms, or `None` if it
    /// gets lost.
    pub fn send(&mut self, to: usize, bytes: u64, message: P::Message) -> Option<u64> {
        self.send_queued(to, bytes, Duration::ZERO, message)
    }

    /// Like [`send`](Self::send), for a message that also waits this long on its way.
    pub fn send_queued(
        &mut self,
        to: usize,
        bytes: u64,
        wait: Duration,
        message: P::Message,
    ) -> Option<u64> {
        let Surroundings { course, faults, lives } = *self.around;
        let (from, number) = (self.node, *self.sent);
        *self.sent += 1;
        let leaves = match course.bandwidth {
            Some(bandwidth) => {
                let time = Duration::from_secs_f64(bytes as f64 * 8.0 / bandwidth as f64);
                *self.uploaded = (*self.uploaded).max(self.now) + time;
                *self.uploaded
            }
            None => self.now,
        };
        let leaves = leaves + wait;
        let latency = course.latency_between(from, to);
        let chance = Chance::draw(latency, faults, self.chances, from as u64, number);
        if faults.is_cut(from, to) {
            self.drops.cut += 1;
            return None;
        }
        if chance.is_lost {
            self.drops.loss += 1;
            return None;
        }
        let arrival = Arrival { from: from as u32, to: to as u32, life: lives[to], message };
        let (latency_ms, copy_ms) = (chance.latency_ms, chance.copy_latency_ms);
        self.effects.push(Effect::Sent(Sending { arrival, leaves, latency_ms, copy_ms }));
        Some(latency_ms)
    }

    /// Sends a message that arrives after this time, whatever the world's latency and faults are.
    pub fn send_after(&mut self, to: usize, delay: Duration, message: P::Message) {
        let (from, life) = (self.node as u32, self.around.lives[to]);
        let (arrival, leaves) = (Arrival { from, to: to as u32, life, message }, self.now + delay);
        self.effects.push(Effect::Sent(Sending { arrival, leaves, latency_ms: 0, copy_ms: None }));
    }

    /// Tells the world's owner something.
    pub fn report(&mut self, report: P::Report) {
        self.effects.push(Effect::Reported(report));
    }
}

/// The part of the world that belongs to a thread.
pub(super) struct Hand<P: Player> {
    chances: Stream,
    pub(super) shared: P::Shared,
    /// The effects on others, in order.
    pub(super) effects: Vec<Effect<P::Message, P::Report>>,
    pub(super) events: u64,
    pub(super) drops: Drops,
}

impl<P: Player> Hand<P> {
    pub(super) fn new(chances: Stream, shared: P::Shared) -> Self {
        Self { chances, shared, effects: Vec::new(), events: 0, drops: Drops::default() }
    }
}

/// Something happens at a player.
pub(super) struct Moment<'a, P: Player> {
    pub(super) now: Instant,
    pub(super) node: usize,
    pub(super) place: &'a mut Place<P>,
    pub(super) hand: &'a mut Hand<P>,
    pub(super) around: &'a Surroundings<'a>,
}

impl<P: Player> Moment<'_, P> {
    /// Something is due, and the player isn't paused.
    pub(super) fn on_due(&mut self, due: Due, arrival: Option<Arrival<P::Message>>) {
        match (due, arrival) {
            (_, Some(arrival)) => self.on_arrival(arrival),
            (Due::Wakeup(_), _) => self.on_wakeup(),
            (Due::Back { life, .. }, _) if self.around.lives[self.node] == life => {
                self.place.is_stopped = false;
                self.plan_wakeup();
            }
            (Due::Back { .. } | Due::Arrival { .. }, _) => {}
        }
    }

    /// A wake-up, which may be void.
    fn on_wakeup(&mut self) {
        if self.place.wakeup != Some(self.now) {
            return;
        }
        self.place.wakeup = None;
        if self.place.is_stopped {
            // It is planned again when the player comes back.
            return;
        }
        if self.wakes_at().is_some_and(|due| due <= self.now) {
            self.hand.events += 1;
            self.act(|player, turn| player.handle(Event::Wakeup, turn));
        } else {
            self.plan_wakeup();
        }
    }

    /// A message arrives. The player may be down.
    fn on_arrival(&mut self, arrival: Arrival<P::Message>) {
        if self.now < self.place.starts_at {
            return;
        }
        self.hand.events += 1;
        if !self.place.is_running() || self.around.lives[self.node] != arrival.life {
            self.hand.drops.down += 1;
            return;
        }
        self.act(|player, turn| player.handle(arrival.into_event(), turn));
    }

    /// Lets the player do something, unless it is dead.
    pub(super) fn act(&mut self, act: impl FnOnce(&mut P, &mut Turn<'_, P>)) {
        let (Some(player), mut turn) = self.turn() else { return };
        act(player, &mut turn);
        self.plan_wakeup();
    }

    /// The player, unless it is dead, and its means to affect others.
    pub(super) fn turn(&mut self) -> (Option<&mut P>, Turn<'_, P>) {
        let Self { now, node, around, .. } = *self;
        let Place { player, sent, uploaded, .. } = &mut *self.place;
        let Hand { chances, shared, effects, drops, .. } = &mut *self.hand;
        let turn = Turn { now, node, shared, around, sent, uploaded, chances, drops, effects };
        (player.as_mut(), turn)
    }

    /// Plans the next wake-up, unless an earlier one is planned. That one plans the next.
    pub(super) fn plan_wakeup(&mut self) {
        if let Some(due) = self.wakes_at()
            && self.place.wakeup.is_none_or(|planned| due < planned)
        {
            self.place.wakeup = Some(due);
            self.hand.effects.push(Effect::WakesAt(due));
        }
    }

    fn wakes_at(&self) -> Option<Instant> {
        let due = self.place.player.as_ref()?.next_wakeup()?.max(self.now);
        Some(match self.around.course.tick.as_nanos() as u64 {
            0 => due,
            tick => Instant(due.0.next_multiple_of(tick)),
        })
    }
}
