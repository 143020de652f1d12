//! Plays nodes in virtual time: the only event loop of the lab's `simulation` and
//! `swarm`.
//!
//! A [`World`] plays any kind of [`Player`]: the core's nodes, hostile members, or a whole network
//! node with a disk. It takes care of latency, bandwidth, and faults. Its *owner* does the rest: it
//! starts the players, passes on clients' requests, and checks the results.
//!
//! # The loop
//!
//! ```text
//! while let Some(next) = world.next(time_of_next_call, end) {
//!     match next {
//!         Next::Faults(changes) => …, // start, kill, pause, and resume players, in this order
//!         Next::Call => …,            // act on a player
//!         Next::Turn => world.turn(),
//!     }
//!     for (at, node, report) in world.reports() { … }
//! }
//! ```
//!
//! Of simultaneous events, faults come first, then the owner's calls, then messages and wake-ups in
//! the order in which they were planned. Players answer in no time.

mod queue;
#[cfg(test)]
mod tests;
mod turn;
mod window;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::mem;
use std::time::Duration;

use gossiper_core::Instant;
use slab::Slab;

use self::queue::Queue;
use self::turn::{Arrival, Due, Effect, Hand, Moment, Place, Sending, Surroundings};
pub use self::turn::{Drops, Event, Player, Turn};
use self::window::Places;
use crate::fault::{Change, FaultPlan, FaultState};
use crate::network::{Latency, Sites};
use crate::seed::{Stream, at_ms};

/// A window needs at least this many events to be worth it.
const WINDOW_EVENTS_MIN: usize = if cfg!(test) { 8 } else { 256 };

/// A window with this many events isn't extended, so that it fits in the cache.
const WINDOW_EVENTS_MANY: usize = 1 << 16;

/// The conditions of a run, whatever its players are.
#[derive(Clone, Debug)]
pub struct Course {
    /// The number of players.
    pub nodes: usize,
    /// Fixes the fate of messages.
    pub seed: u64,
    /// The latency between players.
    pub latency: Latency,
    /// Where the players stand. With sites, `latency` holds only between them.
    pub sites: Option<Sites>,
    /// How many bits per second each player can send. `None` means that bandwidth doesn't matter.
    pub bandwidth: Option<u64>,
    /// Players are woken only at multiples of this time. With 0, they are woken on time.
    pub tick: Duration,
    /// The faults.
    pub faults: FaultPlan,
    /// The faults' times count from here.
    pub faults_from: Instant,
}

impl Course {
    /// The latency from one player to another.
    pub fn latency_between(&self, from: usize, to: usize) -> Latency {
        match self.sites {
            Some(sites) => sites.between(self.latency, from, to),
            None => self.latency.between(from, to),
        }
    }
}

/// The next task of a world's owner.
#[derive(Debug)]
pub enum Next {
    /// Faults start or end. The owner makes these changes in this order.
    Faults(Vec<Change>),
    /// The owner has planned something for this time.
    Call,
    /// A message or a wake-up is due. The owner calls [`World::turn`].
    Turn,
}

/// Players in virtual time.
pub struct World<P: Player> {
    course: Course,
    places: Places<P>,
    /// The number of starts, deaths, and crashes of each player. A message to an earlier life is
    /// lost.
    lives: Vec<u32>,
    queue: Queue<Due>,
    /// The messages in flight to each part of the players. There is one part per thread.
    under_way: Vec<Slab<Arrival<P::Message>>>,
    /// When the last message arrives.
    last_arrival: Instant,
    faults: FaultState,
    /// The paused players, with the messages that have arrived since, in order.
    held: BTreeMap<usize, Vec<Arrival<P::Message>>>,
    /// One per part.
    hands: Vec<Hand<P>>,
    /// The events of a window, kept to reuse the memory.
    items: Vec<(Instant, Due)>,
    /// No window is tried before this time, because the last one had too few events.
    is_quiet_until: Instant,
    now: Instant,
    hubs: Vec<usize>,
    reports: Vec<(Instant, usize, P::Report)>,
}

impl<P: Player> World<P> {
    /// A world in which no player has started yet. `shared` has an item for each thread; without
    /// [windows](Self::window), there is only one.
    ///
    /// # Panics
    ///
    /// If `shared` is empty, or the faults are for another number of players.
    pub fn new(course: Course, shared: Vec<P::Shared>) -> Self {
        let (nodes, threads) = (course.nodes, shared.len());
        assert_eq!(nodes, course.faults.nodes(), "the faults are for other players");
        let hand = |shared| Hand::new(Stream::new(course.seed, "network"), shared);
        Self {
            places: Places::new(nodes, threads),
            lives: vec![0; nodes],
            queue: Queue::new(),
            under_way: (0..threads).map(|_| Slab::new()).collect(),
            last_arrival: Instant::START,
            faults: FaultState::new(course.faults.clone()),
            held: BTreeMap::new(),
            hands: shared.into_iter().map(hand).collect(),
            items: Vec::new(),
            is_quiet_until: Instant::START,
            now: Instant::START,
            hubs: Vec::new(),
            reports: Vec::new(),
            course,
        }
    }

    /// The conditions of the run.
    pub fn course(&self) -> &Course {
        &self.course
    }

    /// The current time.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Moves to the next event, and returns what it is. `None` if nothing is due until `end`; then
    /// the time stays. `call` is the time at which the owner wants to do something.
    pub fn next(&mut self, call: Option<Instant>, end: Instant) -> Option<Next> {
        let (fault, queued) = (self.next_fault(), self.queue.next_at());
        let at = [fault, call, queued].into_iter().flatten().min().filter(|&at| at <= end)?;
        self.skip_to(at);
        Some(match at {
            _ if fault == Some(at) => Next::Faults(self.advance_faults()),
            _ if call == Some(at) => Next::Call,
            _ => Next::Turn,
        })
    }

    /// Moves the time forward, if nothing is due before.
    pub fn skip_to(&mut self, at: Instant) {
        debug_assert!(at >= self.now, "time went back from {:?} to {at:?}", self.now);
        self.now = at;
    }

    /// Lets a player handle the next message or wake-up.
    pub fn turn(&mut self) {
        let Some((_, due)) = self.queue.pop() else { return };
        let node = due.node() as usize;
        let arrival = match due {
            Due::Arrival { message, .. } => {
                let part = self.places.part_of(node);
                Some(self.under_way[part].remove(message as usize))
            }
            Due::Wakeup(_) | Due::Back { .. } => None,
        };
        let place = &mut self.places[node];
        match (self.held.get_mut(&node), &arrival) {
            (Some(held), Some(message))
                if place.is_running() && self.lives[node] == message.life =>
            {
                self.hands[0].events += 1;
                held.extend(arrival);
                return;
            }
            (Some(_), None) if due == Due::Wakeup(node as u32) => {
                // It is planned again when the player continues.
                place.wakeup = place.wakeup.filter(|&at| at != self.now);
                return;
            }
            _ => {}
        }
        self.at(node, |mut moment| moment.on_due(due, arrival));
    }

    /// Starts a player, at once or later. Messages that arrive before are lost.
    pub fn start(&mut self, node: usize, at: Instant, player: P) {
        self.lives[node] += 1;
        let place = &mut self.places[node];
        *place = Place { player: Some(player), starts_at: at, wakeup: None, ..*place };
        self.plan_wakeup(node);
    }

    /// Kills a player, and returns it if it was running. Messages in flight to it are lost.
    pub fn kill(&mut self, node: usize) -> Option<P> {
        let place = &mut self.places[node];
        let player = place.player.take()?;
        place.wakeup = None;
        place.is_stopped = false;
        self.lives[node] += 1;
        let held = self.held.remove(&node).unwrap_or_default();
        self.hands[0].drops.down += held.len() as u64;
        Some(player)
    }

    /// Stops a player, which comes back with its memory. Until then, all messages to it are lost.
    pub fn crash(&mut self, node: usize, down: Duration) {
        let place = &mut self.places[node];
        if place.player.is_none() || place.is_stopped {
            return;
        }
        place.is_stopped = true;
        self.lives[node] += 1;
        let held = self.held.get_mut(&node).map(mem::take).unwrap_or_default();
        self.hands[0].drops.down += held.len() as u64;
        let back = Due::Back { node: node as u32, life: self.lives[node] };
        self.queue.push(self.now + down, back);
    }

    /// Lets a crashed player continue now. Any other is only asked when it wants to be woken.
    pub fn go_on(&mut self, node: usize) {
        self.places[node].is_stopped = false;
        self.plan_wakeup(node);
    }

    /// Pauses a player. Messages to it wait.
    pub fn pause(&mut self, node: usize) {
        self.held.entry(node).or_default();
    }

    /// Lets a paused player continue.
    pub fn resume(&mut self, node: usize) {
        for arrival in self.held.remove(&node).into_iter().flatten() {
            self.receive(arrival);
        }
        self.plan_wakeup(node);
    }

    /// Ends all faults, and returns the changes to make.
    pub fn heal(&mut self) -> Vec<Change> {
        let since = self.now - self.course.faults_from;
        self.faults.heal(since.as_millis() as u64).changes
    }

    /// Does something with a player, such as giving it a client's request. Does nothing if it is
    /// dead.
    pub fn act(&mut self, node: usize, act: impl FnOnce(&mut P, &mut Turn<'_, P>)) {
        self.at(node, |mut moment| moment.act(act));
    }

    /// Sends a message that the owner has held back, as [`Turn::send_queued`] does. It takes no bandwidth, and its
    /// sender may have died since.
    pub fn send_from(&mut self, from: usize, to: usize, wait: Duration, message: P::Message) {
        self.at(from, |mut moment| _ = moment.turn().1.send_queued(to, 0, wait, message));
    }

    /// A player, unless it is dead.
    pub fn player(&self, node: usize) -> Option<&P> {
        self.places[node].player.as_ref()
    }

    /// All players that aren't dead, crashed, or paused, beginning with this one. A client would ask
    /// the first.
    pub fn running_from(&self, node: usize) -> impl Iterator<Item = usize> {
        let nodes = (node..self.places.len()).chain(0..node);
        nodes.filter(|&node| self.places[node].is_running() && !self.held.contains_key(&node))
    }

    /// The [shared](Player::Shared) things of each thread.
    pub fn all_shared(&self) -> impl Iterator<Item = &P::Shared> {
        self.hands.iter().map(|hand| &hand.shared)
    }

    /// The [shared](Player::Shared) things of the first thread, which is often the only one.
    pub fn shared(&self) -> &P::Shared {
        &self.hands[0].shared
    }

    /// Like [`shared`](Self::shared), to change them.
    pub fn shared_mut(&mut self) -> &mut P::Shared {
        &mut self.hands[0].shared
    }

    /// The players' reports since the last call, in the order of time.
    pub fn reports(&mut self) -> impl Iterator<Item = (Instant, usize, P::Report)> {
        self.reports.drain(..)
    }

    /// The number of messages and wake-ups so far. Wake-ups that weren't needed don't count.
    pub fn events(&self) -> u64 {
        self.hands.iter().map(|hand| hand.events).sum()
    }

    /// The messages that didn't arrive so far.
    pub fn drops(&self) -> Drops {
        let mut all = Drops::default();
        for Drops { cut, loss, down } in self.hands.iter().map(|hand| hand.drops) {
            all.cut += cut;
            all.loss += loss;
            all.down += down;
        }
        all
    }

    /// The player that had sent the most messages, each time a fault aimed at it.
    pub fn hubs(&self) -> &[usize] {
        &self.hubs
    }

    /// When all messages have arrived that are in flight now.
    pub fn last_arrival(&self) -> Instant {
        self.last_arrival.max(self.now)
    }

    fn next_fault(&self) -> Option<Instant> {
        let at = self.faults.next_event()?;
        Some(Instant(at.0.saturating_add(self.course.faults_from.0)))
    }

    fn advance_faults(&mut self) -> Vec<Change> {
        let (places, hubs) = (&self.places, &mut self.hubs);
        let hub = || {
            let most = (0..places.len()).min_by_key(|&node| Reverse(places[node].sent));
            let hub = most.unwrap_or(0);
            hubs.push(hub);
            hub
        };
        let now = Instant(self.now.0 - self.course.faults_from.0);
        self.faults.advance(now, hub).into_iter().flat_map(|applied| applied.changes).collect()
    }

    fn receive(&mut self, arrival: Arrival<P::Message>) {
        self.act(arrival.to as usize, |player, turn| player.handle(arrival.into_event(), turn));
    }

    /// Plans a player's next wake-up.
    fn plan_wakeup(&mut self, node: usize) {
        self.at(node, |mut moment| moment.plan_wakeup());
    }

    /// Lets something happen at a player, and carries out the effects.
    fn at(&mut self, node: usize, happens: impl FnOnce(Moment<'_, P>)) {
        let around =
            &Surroundings { course: &self.course, faults: &self.faults, lives: &self.lives };
        let (place, hand) = (&mut self.places[node], &mut self.hands[0]);
        happens(Moment { now: self.now, node, place, hand, around });
        let mut effects = mem::take(&mut self.hands[0].effects);
        self.carry_out(node, effects.drain(..));
        self.hands[0].effects = effects;
    }

    /// Carries out the effects of an event on everything but its player.
    fn carry_out(
        &mut self,
        node: usize,
        effects: impl Iterator<Item = Effect<P::Message, P::Report>>,
    ) {
        for effect in effects {
            match effect {
                Effect::Sent(sending) => self.send(sending),
                Effect::Reported(report) => self.reports.push((self.now, node, report)),
                Effect::WakesAt(due) => self.queue.push(due, Due::Wakeup(node as u32)),
            }
        }
    }

    /// A message is sent, and will arrive.
    fn send(&mut self, sending: Sending<P::Message>) {
        let Sending { arrival, leaves, latency_ms, copy_ms } = sending;
        if let Some(copy_ms) = copy_ms {
            self.arrive_later(leaves, copy_ms, arrival.clone());
        }
        self.arrive_later(leaves, latency_ms, arrival);
    }

    fn arrive_later(&mut self, leaves: Instant, latency_ms: u64, arrival: Arrival<P::Message>) {
        let at = Instant(leaves.0.saturating_add(at_ms(latency_ms).0));
        self.last_arrival = self.last_arrival.max(at);
        let to = arrival.to;
        let part = self.places.part_of(to as usize);
        let message = self.under_way[part].insert(arrival) as u32;
        self.queue.push(at, Due::Arrival { to, message });
    }
}

impl<P> World<P>
where
    P: Player<Message: Send, Report: Send, Shared: Send> + Send,
{
    /// Plays many events at once, on all threads, if there are enough of them before `limit`. The
    /// result is the same as that of single [turns](Self::turn). Returns whether it did.
    pub fn window(&mut self, limit: Instant) -> bool {
        let Some(end) = self.window_end(limit) else { return false };
        let around =
            Surroundings { course: &self.course, faults: &self.faults, lives: &self.lives };
        let mut items = mem::take(&mut self.items);
        self.queue.take_until(end, &mut items);
        let (places, under_way) = (&mut self.places, &mut self.under_way);
        let shares = window::play(&around, places, under_way, &mut self.hands, &items, end);
        let mut effects: Vec<_> =
            self.hands.iter_mut().map(|hand| mem::take(&mut hand.effects)).collect();
        window::in_order(&items, &shares, |at, node, share, places| {
            self.now = at;
            let places = places.start as usize..places.end as usize;
            let taken = effects[share][places].iter_mut().map(mem::take);
            self.carry_out(node as usize, taken);
        });
        for (hand, mut effects) in self.hands.iter_mut().zip(effects) {
            effects.clear();
            hand.effects = effects;
        }
        items.clear();
        self.items = items;
        true
    }

    /// The end of a window that starts now, if it is worth it. Within a window, players don't affect
    /// each other, and nothing happens from outside.
    fn window_end(&mut self, limit: Instant) -> Option<Instant> {
        let lookahead = window::lookahead(&self.course, &self.faults);
        if self.now < self.is_quiet_until || lookahead.is_zero() || !self.held.is_empty() {
            return None;
        }
        let limit = self.next_fault().map_or(limit, |fault| fault.min(limit));
        let (end, count) = self.queue.window(lookahead, limit, WINDOW_EVENTS_MANY)?;
        if count < WINDOW_EVENTS_MIN {
            self.is_quiet_until = end;
            return None;
        }
        // Events from outside come first.
        self.queue.next_at().filter(|&at| at < end).map(|_| end)
    }
}

impl<P: Player> fmt::Debug for World<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { course, now, .. } = self;
        f.debug_struct("World").field("course", course).field("now", now).finish_non_exhaustive()
    }
}
