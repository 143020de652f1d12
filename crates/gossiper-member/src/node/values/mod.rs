//! Values before history: keeps the node's keys current, and knows whether they are.
//!
//! The history arrives in each publisher's order, so the newest value of a key can be gigabytes away. This
//! part fetches such values on the side, as *previews*, and leaves the history as it is. There are six rules:
//!
//! 1. **Peers offer their coverage:** the ids of the messages that their keys reflect. They do so on each
//!    connection, and when it grows. A node that doesn't cover an offer is behind ([`offers`]).
//! 2. **A node fetches from one peer while it is behind, or while history arrives.** It gets the changes that
//!    decide the peer's keys, in batches ([`fetch`], [`serve`]). The peer waits with a batch that would
//!    bring a change again which is visibly on its way, unless the node is catching up with a history.
//! 3. **A batch takes effect as a whole,** and the node then covers what the peer did. A batch is the peer's
//!    state at one moment, so it has each publisher's changes up to some point, or their replacements.
//! 4. **A node that has just connected or woken up asks for no history until it has the values.** So the old values come
//!    after the new ones, and lose. A node that falls behind later goes on asking, because that closes a small gap soonest,
//!    unless rule 6 makes the gap wait for the values.
//! 5. **The own zone comes first,** for values and for history, as long as it has them ([`locality`]).
//! 6. **A node gives up on messages only when it has the values of the peer that has forgotten them.** A lost message
//!    may be a replaced change, and its publisher's later changes must not take effect before its replacement
//!    ([`baselines`]).
//!
//! Previews are offered like all other changes, so a value spreads even if its original never arrives.
//! The [`status`] follows from all this, from the node's [`phase`] of joining, and from the rule for [`founding`] a cluster.

mod baselines;
mod confirmation;
mod fetch;
pub(super) mod founding;
mod locality;
mod offers;
mod phase;
mod round_trips;
mod serve;
pub(super) mod status;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{cmp, mem};

use gossiper_core::{Frame, NodeId, StreamDigest};

use self::baselines::Baselines;
use self::fetch::{Fetched, Fetcher, is_distant};
use self::founding::{Awaited, Seed};
use self::locality::Locality;
use self::offers::Offers;
use self::serve::Server;
use self::status::{Comparison, STALL, Standing, Status};
use super::ask::catch_up::CatchUps;
use super::context::Context;
use super::past::Past;
use crate::cluster::members::Members;
use crate::format::packet::Packet;
use crate::format::values::{Exchange, Offer, Part, Roll};
use crate::log::write::commit::Task;
use crate::log::write::reorder::SHORT_PAUSE;

/// How often the node looks at the log or at its zone while it waits for them.
const POLL: Duration = Duration::from_millis(20);
/// How long a fetch goes on after the last frame of history.
const FOLLOWS_FOR: Duration = Duration::from_secs(2);
/// How long the history waits at most. A batch is all or nothing, so on a link that keeps breaking, only the
/// history makes progress.
const HISTORY_WAITS_FOR: Duration = Duration::from_secs(300);
/// How long a node collects changes of its roll before it sends them to its peers.
const ROLL_INTERVAL: Duration = Duration::from_millis(100);
/// How many gaps a coverage on the wire lists. Leaving ids out only costs a needless fetch.
const GAPS_MAX: usize = 1 << 16;

/// Whether rule 4 applies to the history.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// The node lacks values that only a fetch can bring in time, or is storing them.
    Waits,
    /// The node has no peers, or awaits their offers.
    Unknown,
    Flows,
}

/// How long the history has waited since the node last had the values of its peers.
#[derive(Default)]
struct Delay {
    /// Since when the history waits without a break.
    since: Option<Instant>,
    earlier: Duration,
}

impl Delay {
    fn update(&mut self, history: Turn, now: Instant) {
        if let Some(since) = self.since.take() {
            self.earlier += now - since;
        }
        match history {
            Turn::Waits => self.since = Some(now),
            Turn::Unknown => {}
            Turn::Flows => self.earlier = Duration::ZERO,
        }
    }

    /// `None` unless the history waits.
    fn length(&self, now: Instant) -> Option<Duration> {
        self.since.map(|since| self.earlier + (now - since))
    }

    fn applies(&self, now: Instant) -> bool {
        self.length(now).is_some_and(|length| length < HISTORY_WAITS_FOR)
    }
}

/// See the [module](self).
pub(super) struct Values {
    standing: Standing,
    offers: Offers,
    baselines: Baselines,
    server: Server,
    locality: Locality,
    fetcher: Option<Fetcher>,
    /// The peer that history last came from, and until when a fetch goes on for that reason.
    following: Option<(NodeId, Instant)>,
    /// How many batches the log has got, and how many it must show before the node is no longer behind.
    batches_committed: u64,
    batches_awaited: u64,
    delay: Delay,
    /// The last request for history that each peer hasn't got yet.
    withheld: BTreeMap<NodeId, Frame>,
    /// See [`pause_history`](Self::pause_history).
    paused_since: Option<Instant>,
    /// The roll that the peers have last got unasked, and when. A witness has none.
    announced: (Option<Roll>, Instant),
    /// When the node last had an input.
    ran: Instant,
    /// Whether it couldn't store when [`resume`](Self::resume) last ran. It reads no packets then.
    was_failing: bool,
    /// Whether the last input was an event about a member, so that a connection may be reported next.
    is_amid_events: bool,
    /// When [`resume`](Self::resume) has work next. Most inputs don't concern this part.
    due: Option<Instant>,
}

impl Values {
    pub(super) fn new(cx: &Context, past: &Past) -> Self {
        let others = past.members.iter().filter(|it| !it.has_left && it.number != cx.me).count();
        Self {
            standing: Standing::new(past, others + 1),
            offers: Offers::default(),
            baselines: Baselines::default(),
            server: Server::new(cx),
            locality: Locality::default(),
            fetcher: None,
            following: None,
            batches_committed: 0,
            batches_awaited: 0,
            delay: Delay::default(),
            withheld: BTreeMap::new(),
            paused_since: None,
            announced: (None, cx.now.at),
            ran: cx.now.at,
            was_failing: false,
            is_amid_events: false,
            due: Some(cx.now.at),
        }
    }

    pub(super) fn status(&self) -> Status {
        self.standing.status()
    }

    pub(super) fn awaited(&self, cx: &Context) -> Awaited {
        self.standing.awaited(cx)
    }

    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.due
    }

    /// Something has happened that [`resume`](Self::resume) must look at.
    pub(super) fn wake(&mut self, cx: &Context) {
        self.due = Some(cx.now.at);
    }

    /// Call this before each input. A node that was frozen knows as little as one that has just connected.
    pub(super) fn watch_stalls(&mut self, cx: &mut Context) {
        if cx.now.at - mem::replace(&mut self.ran, cx.now.at) >= STALL {
            self.compare_again(cx);
        }
    }

    /// The node hasn't listened to its peers for a while, so their offers are out of date.
    fn compare_again(&mut self, cx: &mut Context) {
        self.standing.recheck_peers();
        self.offers.ask_all(cx);
        self.wake(cx);
    }

    pub(super) fn tick(&mut self, cx: &mut Context) {
        self.offers.tick(cx, &self.offer(None));
        if self.standing.is_waiting() {
            // An offer can be lost.
            for peer in self.offers.joiners() {
                let query = cx.next_query();
                send(cx, peer, Exchange::Ask { query });
            }
        }
        self.server.tick(cx);
        self.wake(cx);
    }

    pub(super) fn on_seeds(&mut self, cx: &mut Context, seeds: Vec<Seed>) {
        self.standing.set_seeds(cx, seeds);
        self.wake(cx);
    }

    pub(super) fn on_members(&mut self, cx: &mut Context, members: &Members) {
        if self.standing.count(cx, members) {
            self.wake(cx);
        }
    }

    /// One change of the connections comes as several events. The node doesn't become current between them.
    pub(super) fn on_member_event(&mut self, cx: &Context) {
        self.is_amid_events = true;
        self.wake(cx);
    }

    pub(super) fn on_published(&mut self, cx: &mut Context) {
        self.standing.on_published(cx);
    }

    /// A member that is older than this node, and was unknown to it, may have values that no peer has.
    pub(super) fn on_known(&mut self, cx: &Context, peer: NodeId) {
        if peer < cx.me && !cx.peers.is_sparse {
            self.standing.recheck_peers();
        }
    }

    pub(super) fn on_connected(&mut self, cx: &mut Context, peer: NodeId) {
        self.locality.on_connected(cx, peer);
        self.offers.ask(cx, peer);
    }

    /// A peer says that it has had this many messages.
    pub(super) fn on_count(&mut self, cx: &Context, peer: NodeId, count: u64) {
        self.locality.on_count(cx, peer, count);
    }

    pub(super) fn on_disconnected(&mut self, cx: &mut Context, peer: NodeId) {
        self.offers.on_disconnected(peer);
        self.server.on_disconnected(peer);
        self.locality.on_disconnected(cx, peer);
        self.withheld.remove(&peer);
        if let Some(fetcher) = self.fetcher.take_if(|it| it.peer == peer) {
            fetcher.end(cx);
        }
    }

    /// A peer has sent history, and more may follow. New changes wait behind it in the reorder buffer.
    pub(super) fn on_history(&mut self, cx: &Context, from: NodeId) {
        if cx.peers.is_near(cx.me, from) {
            self.locality.on_progress(cx.now.at);
        }
        self.follow(cx, from);
    }

    fn follow(&mut self, cx: &Context, from: NodeId) {
        if self.offers.has_answered(from) {
            self.following = Some((from, cx.now.at + FOLLOWS_FOR));
            if self.fetcher.is_none() {
                self.wake(cx);
            }
        }
    }

    /// Rule 6: call this before a frame tells a peer that messages are forgotten.
    pub(super) fn update_offer(&mut self, cx: &mut Context, peer: NodeId) {
        if self.offers.is_outdated_at(cx, peer) {
            self.offers.tell(cx, peer, self.offer(None));
        }
    }

    /// Rule 6: a peer has forgotten messages that this node lacks. The node fetches that peer's values at once.
    pub(super) fn on_forgotten(&mut self, cx: &Context, from: NodeId) {
        if self.baselines.add(cx, &self.offers, from, self.batches_committed) {
            self.follow(cx, from);
            self.wake(cx);
        }
    }

    /// Rule 6: the node has the values of all peers that have named forgotten messages before this time.
    pub(super) fn awaited_since(&self) -> Option<Instant> {
        self.baselines.oldest()
    }

    pub(super) fn on_packet(&mut self, cx: &mut Context, from: NodeId, exchange: Exchange) {
        match exchange {
            Exchange::Ask { query } => _ = self.offers.tell(cx, from, self.offer(Some(query))),
            Exchange::Fetch(fetch) => self.server.on_fetch(cx, from, fetch),
            Exchange::Offer(mut offer) => {
                self.standing.on_roll(from, offer.roll.take());
                self.offers.on_offer(from, offer, !self.status().is_proven, cx.now.at);
                self.wake(cx);
            }
            Exchange::Part(part) => self.on_part(cx, from, part),
            Exchange::Lost { query, number } => {
                if let Some(fetcher) = self.fetcher.take_if(|it| it.awaits(from, query, number)) {
                    fetcher.end(cx);
                    self.wake(cx);
                }
            }
        }
    }

    fn offer(&self, query: Option<u64>) -> Offer {
        let (roll, members) = (self.standing.roll(), self.status().members as u64);
        Offer { query, coverage: Vec::new(), is_joining: roll.is_some(), members, roll }
    }

    /// Tells the peers that may wait for it that this node has become a witness, or that its roll has changed. Returns
    /// when to try again, if it is too early.
    fn announce(&mut self, cx: &mut Context, has_witness: bool) -> Option<Instant> {
        let (roll, due) = (self.standing.roll(), self.announced.1 + ROLL_INTERVAL);
        let has_same_role = roll.is_some() == self.announced.0.is_some();
        // With a witness, the node is about to become one itself.
        if roll == self.announced.0 || has_same_role && has_witness {
            return None;
        } else if has_same_role && cx.now.at < due {
            return Some(due);
        }
        self.announced = (roll, cx.now.at);
        let offer = self.offer(None);
        for peer in self.offers.listeners() {
            self.offers.tell(cx, peer, offer.clone());
        }
        None
    }

    fn on_part(&mut self, cx: &mut Context, from: NodeId, part: Part) {
        let fetcher = self.fetcher.as_mut().filter(|it| it.awaits(from, part.query, part.number));
        let Some(fetcher) = fetcher else { return };
        let fetched = fetcher.on_part(cx, part, self.offers.round_trip(from));
        self.batches_committed += u64::from(fetched == Fetched::Committed);
        if fetched != Fetched::More {
            self.baselines.on_fetched(from, self.batches_committed);
            if self.offers.on_fetched(from, cx.now.at) {
                self.batches_awaited = self.batches_committed;
            }
        }
        self.wake(cx);
    }

    /// Takes the request for history out of a frame while rule 4 or 5 applies, or might. Returns what is left.
    pub(super) fn withhold(
        &mut self,
        cx: &mut Context,
        to: NodeId,
        mut frame: Frame,
    ) -> Option<Frame> {
        if frame.streams.is_some() && !cx.peers.is_connected(to) {
            // The host may have the next connection already, on which the peer has yet to make its offer.
            return None;
        }
        let is_far_request = frame.streams.is_some() && cx.peers.is_far(cx.me, to);
        if is_far_request {
            self.locality.on_far_request(cx);
        }
        if frame.streams.is_none() || !self.withholds(cx, to) {
            return Some(frame);
        }
        let Frame { incarnation, summary, asks, .. } = frame;
        let streams = frame.streams.take();
        let request = if is_far_request {
            self.wake(cx);
            // The own zone is about to outdate this digest, so the comparison must begin again.
            Frame { incarnation, summary, asks: true, ..Frame::default() }
        } else {
            Frame { incarnation, summary, asks, streams, ..Frame::default() }
        };
        self.withheld.insert(to, request);
        // A frame of a link also has acknowledgements and new messages.
        (frame.number > 0 || frame.acked.is_some() || !frame.rumors.is_empty()).then_some(frame)
    }

    fn withholds(&self, cx: &Context, to: NodeId) -> bool {
        self.offers.awaits(to)
            || self.delay.applies(cx.now.at)
            || self.paused_since.is_some()
            || self.locality.withholds(cx, to)
    }

    /// Stops or resumes the requests for history.
    ///
    /// Suppose that a publisher's first messages have expired, and a member is down. A new node then searches for those
    /// messages for seconds, while the rest of the history arrives at full speed, and stays hidden. The node never refuses
    /// what it has asked for, so it must stop asking once the reorder buffer is full.
    pub(super) fn pause_history(&mut self, cx: &Context, is_paused: bool) {
        if is_paused != self.paused_since.is_some() {
            self.paused_since = is_paused.then_some(cx.now.at);
            self.wake(cx);
        }
    }

    /// Call this after each input. Returns the requests for history that may go out now. It can also
    /// leave one in the core's outbox.
    pub(super) fn resume(
        &mut self,
        cx: &mut Context,
        catch_ups: &mut CatchUps,
    ) -> Vec<(NodeId, Frame)> {
        let now = cx.now.at;
        if self.due.is_none_or(|due| now < due) {
            return Vec::new();
        }
        let is_failing = cx.backlog.failure(now).is_some();
        if mem::replace(&mut self.was_failing, is_failing) && !is_failing {
            self.compare_again(cx);
        }
        self.offers.settle(cx);
        self.baselines.settle(cx, &self.offers);
        let listed = self.status().members.max(cx.peers.len() + 1);
        self.locality.settle(cx, &self.offers, self.offers.comparison(now).members <= listed);

        let is_storing = cx.log.batches_shown() < self.batches_awaited;
        let is_amid_events = mem::take(&mut self.is_amid_events);
        let mut comparison = self.offers.comparison(now);
        comparison.is_behind |= is_storing;
        comparison.is_open |= is_amid_events;
        let needs_baseline = comparison.is_behind && self.baselines.oldest().is_some();
        let turn = if is_storing || needs_baseline || self.offers.lacks_an_answer() {
            Turn::Waits
        } else if comparison.is_open || cx.peers.connected().next().is_none() {
            Turn::Unknown
        } else {
            Turn::Flows
        };

        self.resume_fetch(cx, is_storing);
        self.update_status(cx, comparison);
        let announces_at = self.announce(cx, comparison.has_witness);
        self.hold_history(cx, turn, catch_ups);
        if comparison.is_behind && cx.core.awaits_bulk(cx.core_now()) {
            // No member is silent.
            catch_ups.on_progress(now);
        }
        let awaits_own_zone = self.withheld.keys().any(|&peer| self.locality.withholds(cx, peer));
        if awaits_own_zone {
            self.locality.ask_instead(cx);
        }

        let waits = is_storing
            || self.baselines.oldest().is_some()
            || is_amid_events
            || awaits_own_zone
            || self.locality.expects_near_peers();
        let poll = waits.then_some(now + POLL);
        let fetch = self.fetcher.as_ref().map(Fetcher::next_wakeup);
        let due = [poll, fetch, announces_at, self.standing.next_wakeup()];
        self.due = due.into_iter().flatten().min();
        let released = self.withheld.keys().copied().filter(|&peer| !self.withholds(cx, peer));
        let released = Vec::from_iter(released);
        released.into_iter().filter_map(|peer| self.withheld.remove_entry(&peer)).collect()
    }

    fn update_status(&mut self, cx: &mut Context, comparison: Comparison) {
        let before = self.status();
        self.standing.update(cx, comparison);
        if self.status() != before {
            // A stream vouches for its values once it has the status, and nothing left to read.
            cx.log.await_wakeups();
        }
    }

    /// Applies rule 4.
    fn hold_history(&mut self, cx: &mut Context, turn: Turn, catch_ups: &mut CatchUps) {
        let now = cx.now.at;
        self.delay.update(turn, now);
        if turn == Turn::Waits && !self.delay.applies(now) {
            // The history no longer waits for the values, so its gaps mustn't either.
            self.baselines = Baselines::default();
        }
        // A search can ask again at each tick, and such pauses must not keep a gap open forever.
        let is_long_search = self.paused_since.is_some_and(|since| now - since >= SHORT_PAUSE);
        if (self.delay.applies(now) || is_long_search) && !self.withheld.is_empty() {
            // Whatever waits for the history must not take this pause for its end.
            let is_short = !is_long_search && self.delay.length(now) < Some(SHORT_PAUSE);
            cx.batch.tasks.push(if is_short { Task::Pause } else { Task::Wait });
            catch_ups.on_progress(now);
            self.locality.on_progress(now);
        }
    }

    /// Applies rule 2. While the log stores a batch, the offers seem to be ahead, so the fetch keeps its peer.
    fn resume_fetch(&mut self, cx: &mut Context, is_storing: bool) {
        if !is_storing {
            self.choose_peer(cx);
        }
        let follows_history = self.following.is_some_and(|(_, until)| cx.now.at < until);
        let is_catching_up = follows_history || self.offers.lacks_an_answer();
        if let Some(fetcher) = &mut self.fetcher {
            fetcher.resume(cx, !is_catching_up);
        }
    }

    /// Applies rule 5. A fetch stays with its peer if it can, because a new one begins the batch again.
    fn choose_peer(&mut self, cx: &mut Context) {
        let (now, present) = (cx.now.at, self.fetcher.as_ref().map(|it| it.peer));
        let is_far = |peer| cx.peers.is_far(cx.me, peer);
        let rank = |&peer: &NodeId| (is_far(peer), Some(peer) != present);
        let ahead = self.offers.ahead(now).min_by_key(rank);
        let ahead = ahead.filter(|&peer| !is_far(peer) || !self.locality.expects_near_peers());
        let following = self.following.filter(|&(_, until)| now < until);
        let followed =
            following.map(|(peer, _)| cmp::min_by_key(peer, present.unwrap_or(peer), rank));
        let wanted = ahead.or(followed.filter(|&peer| self.offers.has_answered(peer)));
        if wanted != present {
            if let Some(fetcher) = self.fetcher.take() {
                fetcher.end(cx);
            }
            // The first offer may have waited behind everything else that a new connection carries.
            if let Some(peer) = wanted.filter(|&peer| is_distant(self.offers.round_trip(peer))) {
                self.offers.time(cx, peer);
            }
            self.fetcher = wanted.map(|peer| Fetcher::new(cx, peer));
        }
    }
}

fn send(cx: &mut Context, to: NodeId, exchange: Exchange) {
    cx.send(to, Packet::Values(exchange));
}

/// Cuts a coverage down to [`GAPS_MAX`] gaps.
fn bounded(mut coverage: Vec<StreamDigest>) -> Vec<StreamDigest> {
    let mut room = GAPS_MAX;
    for stream in &mut coverage {
        stream.beyond.truncate(room);
        room -= stream.beyond.len();
    }
    coverage
}

#[cfg(test)]
mod tests;
