//! How fast values spread, and how fast they could have.
//!
//! Propagation is the time from a broadcast's arrival at a node until the last live node has the
//! value. Live nodes are those that are neither down nor paused when the run ends. A killed node
//! loses its values, so only its last life counts. If a value was everywhere before a kill, its
//! propagation lasts until the restarted node has it again. The same holds for the ideal, so the
//! difference shows how fast the node got its values back.

mod attempts;
mod conditions;
mod ideal;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
mod timeline;

use std::time::Duration;

use gossiper_core::Instant;

use self::attempts::Attempts;
pub use self::conditions::Conditions;
use self::ideal::Ideal;
use crate::figures::Quantiles;
use crate::history::VALUES_MAX;

/// How long a node may hold back a value that it has acknowledged. Time-outs and batches of
/// broadcast protocols are about this long. If a value dies with its node within this time, the
/// protocol isn't to blame.
pub const HOLD_BACK_MAX: Duration = Duration::from_millis(500);

/// The broadcast of a value.
#[derive(Clone, Copy, Debug)]
struct Origin {
    node: u32,
    at: Instant,
    is_acknowledged: bool,
}

/// When each node had each value. The host reports events in the order of time. Takes 9 bytes per
/// value and node, besides the [`Conditions`]. Panics for values from [`VALUES_MAX`] on.
#[derive(Clone, Debug)]
pub struct Propagation {
    conditions: Conditions,
    /// For value v at index v; `None` until its broadcast has arrived.
    origins: Vec<Option<Origin>>,
    /// For each node, and value v at index v: when the node was first seen to have it since its
    /// last start.
    arrivals: Vec<Vec<Option<Seen>>>,
    /// Every node has all smaller acknowledged values.
    complete_below: usize,
    attempts: Attempts,
}

/// A time in nanoseconds plus one, so that `None` takes no room.
type Seen = std::num::NonZeroU64;

/// How a value spread.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Spread {
    /// The value.
    pub value: u32,
    /// The node that got the broadcast.
    pub node: u32,
    /// Whether that node has acknowledged it.
    pub is_acknowledged: bool,
    /// When the broadcast arrived.
    pub arrived: Instant,
    /// The time until the last live node had the value; `None` if one never did.
    pub propagation_ms: Option<f64>,
    /// The shortest possible time for that; `None` if some live node was unreachable.
    pub ideal_ms: Option<f64>,
    /// Whether it was acknowledged, but died with the nodes that had it before it could leave. Either
    /// these kept sending it and no copy got through to a survivor, or even the ideal protocol, starting
    /// [`HOLD_BACK_MAX`] later, could not have saved it.
    pub is_orphaned: bool,
}

impl Spread {
    /// Whether some live node lacks the value at the end, although a copy survived.
    pub fn is_missing(&self) -> bool {
        self.propagation_ms.is_none() && !self.is_orphaned
    }

    /// Propagation minus ideal in ms; `None` unless both are known. It is negative if latencies
    /// were lucky, or a path over two relays was faster.
    pub fn excess_ms(&self) -> Option<f64> {
        Some(self.propagation_ms? - self.ideal_ms?)
    }
}

impl Propagation {
    /// The start of a run under these conditions.
    pub fn new(conditions: Conditions) -> Self {
        let arrivals = vec![Vec::new(); conditions.nodes() as usize];
        let attempts = Attempts::new(conditions.nodes());
        Self { conditions, origins: Vec::new(), arrivals, complete_below: 0, attempts }
    }

    /// The faults so far. Use this for pauses, cuts, and latencies. For kills and restarts, use
    /// [`Self::kill`] and [`Self::restart`], which also remove the node's values.
    pub fn conditions_mut(&mut self) -> &mut Conditions {
        &mut self.conditions
    }

    /// The broadcast of `value` has arrived at a node. Only the first arrival counts.
    pub fn broadcast(&mut self, value: u32, node: u32, at: Instant) {
        assert!(value < VALUES_MAX, "a run broadcasts fewer values");
        let place = value as usize;
        if self.origins.len() <= place {
            self.origins.resize(place + 1, None);
        }
        if self.origins[place].is_none() {
            let origin = Origin { node, at, is_acknowledged: false };
            self.origins[place] = Some(origin);
            self.arrive(place, node, at);
            self.delivered(node, &[value]);
        }
    }

    /// A node has sent another one a message with these values.
    pub(crate) fn sent(&mut self, node: u32, values: &[u32], at: Instant) {
        values.iter().for_each(|&value| self.attempts.on_sent(node, value, at));
    }

    /// A message with these values has arrived at a node.
    pub(crate) fn delivered(&mut self, node: u32, values: &[u32]) {
        values.iter().for_each(|&value| self.attempts.on_given(node, value));
    }

    /// A node has acknowledged the broadcast of `value`.
    pub fn acknowledge(&mut self, value: u32) {
        if let Some(Some(origin)) = self.origins.get_mut(value as usize) {
            origin.is_acknowledged = true;
            self.complete_below = self.complete_below.min(value as usize);
        }
    }

    /// An answer has shown that a node has these values. Ignores values whose broadcast hasn't
    /// arrived, and answers that a node sent before it was killed.
    pub fn known(&mut self, node: u32, values: &[i64], at: Instant) {
        if self.conditions.is_down(node) {
            return;
        }
        for &value in values {
            let Ok(place) = usize::try_from(value) else { continue };
            let Some(Some(_)) = self.origins.get(place) else { continue };
            self.arrive(place, node, at);
        }
    }

    fn arrive(&mut self, place: usize, node: u32, at: Instant) {
        if self.conditions.is_down(node) {
            return;
        }
        let arrivals = &mut self.arrivals[node as usize];
        if arrivals.len() <= place {
            arrivals.resize(place + 1, None);
        }
        arrivals[place] = arrivals[place].or(Seen::new(at.0.saturating_add(1)));
    }

    /// A node is killed, and loses its values.
    pub fn kill(&mut self, node: u32, at: Instant) {
        self.conditions.kill(node, at);
        self.arrivals[node as usize].clear();
        self.attempts.on_kill(node);
        self.complete_below = 0;
    }

    /// A killed node restarts. Values that it has saved on disk count once they are seen.
    pub fn restart(&mut self, node: u32, at: Instant) {
        self.conditions.restart(node, at);
    }

    /// The last reads of a node have shown all its values. Removes the others that it seemed to
    /// have, and returns the first one that it has really had, or has acknowledged.
    pub(crate) fn settle(&mut self, node: u32, has: impl Fn(u32) -> bool) -> Option<u32> {
        let arrivals = self.arrivals[node as usize].iter_mut().zip(&self.origins).zip(0..);
        let mut first = None;
        for ((seen, origin), value) in arrivals {
            if seen.is_some() && !has(value) {
                *seen = None;
                let is_refused = origin.is_some_and(|o| o.node == node && !o.is_acknowledged);
                first = first.or((!is_refused).then_some(value));
            }
        }
        first
    }

    /// The node that got the broadcast of a value.
    pub(crate) fn origin(&self, value: u32) -> Option<u32> {
        (*self.origins.get(value as usize)?).map(|origin| origin.node)
    }

    /// The number of values that a node was seen to have since its last start.
    pub(crate) fn held(&self, node: u32) -> u32 {
        self.arrivals[node as usize].iter().flatten().count() as u32
    }

    /// Whether the node that got the broadcast was killed after that.
    pub(crate) fn has_lost_its_origin(&self, spread: &Spread) -> bool {
        self.origin_killed_at(spread).is_some()
    }

    /// When the node that got the broadcast was first killed after that.
    pub(crate) fn origin_killed_at(&self, spread: &Spread) -> Option<Instant> {
        let kills = self.conditions.down(spread.node).iter().map(|(killed, _)| killed);
        kills.filter(|&killed| spread.arrived <= killed).min()
    }

    /// Whether every node was seen to have every acknowledged value. All calls together look at each
    /// value once, unless a node is killed.
    pub fn is_complete(&mut self) -> bool {
        let has = |seen: &Vec<Option<Seen>>, value| seen.get(value).is_some_and(Option::is_some);
        let is_missing = |value: &usize| {
            self.origins[*value].is_some_and(|origin| origin.is_acknowledged)
                && !self.arrivals.iter().all(|seen| has(seen, *value))
        };
        let missing = (self.complete_below..self.origins.len()).find(is_missing);
        self.complete_below = missing.unwrap_or(self.origins.len());
        missing.is_none()
    }

    /// When each node was first seen to have the value since its last start, or `None`.
    pub fn arrivals(&self, value: u32) -> impl Iterator<Item = Option<Instant>> {
        self.arrivals.iter().map(move |seen| of(seen, value))
    }

    /// When a node was first seen to have the value since its last start.
    pub(crate) fn arrival(&self, node: u32, value: u32) -> Option<Instant> {
        of(&self.arrivals[node as usize], value)
    }

    /// The number of values up to the highest one whose broadcast has arrived.
    pub(crate) fn values(&self) -> usize {
        self.origins.len()
    }

    /// Whether the node is neither down nor paused at the end of the run.
    pub fn is_live_at_end(&self, node: u32) -> bool {
        self.conditions.is_live_at_end(node)
    }

    /// How each value spread, in a finished run.
    pub fn spreads(&self) -> Vec<Spread> {
        let ideal = Ideal::new(&self.conditions);
        let origins = self.origins.iter().zip(0..);
        origins
            .filter_map(|(origin, value)| {
                let Origin { node, at, is_acknowledged } = (*origin)?;
                let ms = |moment: Instant| (moment - at).as_nanos() as f64 / 1e6;
                let is_gone = self.arrivals(value).all(|seen| seen.is_none());
                let has_missed_a_chance = |since| {
                    let overdue = self.attempts.overdue(&self.conditions, value, (node, since));
                    overdue.into_iter().any(|span| ideal.can_leave(node, at, span))
                };
                Some(Spread {
                    value,
                    node,
                    is_acknowledged,
                    arrived: at,
                    propagation_ms: self.everywhere(value).map(ms),
                    ideal_ms: ideal.everywhere(node, at).map(ms),
                    is_orphaned: is_acknowledged
                        && is_gone
                        && !ideal.held_since(node, at).is_some_and(has_missed_a_chance),
                })
            })
            .collect()
    }

    /// When the last live node had the value; `None` if one lacks it, or no node is live.
    fn everywhere(&self, value: u32) -> Option<Instant> {
        let nodes = (0..).zip(self.arrivals(value));
        let live = nodes.filter(|&(node, _)| self.conditions.is_live_at_end(node));
        live.map(|(_, seen)| seen).collect::<Option<Vec<Instant>>>()?.into_iter().max()
    }
}

fn of(arrivals: &[Option<Seen>], value: u32) -> Option<Instant> {
    let seen = (*arrivals.get(value as usize)?)?;
    Some(Instant(seen.get() - 1))
}

/// The quantiles of the known times, in ms.
pub fn quantiles(times: impl Iterator<Item = Option<f64>>) -> Option<Quantiles<f64>> {
    let mut times: Vec<f64> = times.flatten().collect();
    times.sort_unstable_by(f64::total_cmp);
    Quantiles::of_sorted(&times)
}
