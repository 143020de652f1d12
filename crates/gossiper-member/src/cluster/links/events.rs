//! Tells the node which peers it has.

use std::collections::BTreeMap;
use std::mem;

use gossiper_core::{NodeId, Shape};

use super::{Link, Links};
use crate::cluster::members::{Members, Zoning};
use crate::format::zone::ZoneId;

/// News about another member. `Known` comes first, `Left` last, and each `Up` is followed by a
/// `Down`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// The cluster has another shape. If it is sparse, only connected members are peers.
    Shape(Shape),
    /// Any member, or this node itself, has another zone. It has none until this says so, and after it has left.
    Zone(NodeId, Option<ZoneId>),
    /// Whether the zones shape the tree. This ends each run of `Zone`, and comes before the news of peers.
    Zoning(Zoning),
    /// A member has become a peer.
    Known(NodeId),
    /// A member is no longer a peer.
    Left(NodeId),
    /// There is a connection to a member. If another one replaces it, it goes down in between.
    Up(NodeId),
    /// There is no connection to a member anymore.
    Down(NodeId),
}

/// The zones that the events have reported.
#[derive(Debug, Default)]
pub(super) struct ToldZones {
    zones: BTreeMap<NodeId, ZoneId>,
    /// After how many changes of the list they were read.
    changes: u64,
    zoning: Zoning,
}

impl ToldZones {
    fn update(&mut self, members: &Members, events: &mut Vec<Event>) {
        let before = events.len();
        if mem::replace(&mut self.changes, members.changes()) != members.changes() {
            let zoned = members.status().map(|it| it.member);
            let zoned = zoned.filter_map(|member| Some((member.number, member.zone()?.id())));
            let mut old = mem::replace(&mut self.zones, zoned.collect());
            for (&number, &zone) in &self.zones {
                if old.remove(&number) != Some(zone) {
                    events.push(Event::Zone(number, Some(zone)));
                }
            }
            events.extend(old.into_keys().map(|number| Event::Zone(number, None)));
        }
        let zoning = if self.zones.is_empty() { Zoning::Unused } else { members.zoning() };
        let is_other = mem::replace(&mut self.zoning, zoning) != zoning;
        if is_other {
            zoning.log();
        }
        if is_other || events.len() > before {
            events.push(Event::Zoning(zoning));
        }
    }
}

impl Links {
    /// Returns what has changed since the last call. Several changes of one member can become one.
    pub fn events(&mut self) -> Vec<Event> {
        let link = |number| self.links.get(&number).map(|link| (link.connection, link.since));
        let now: BTreeMap<_, _> = if self.is_sparse() {
            self.links.keys().map(|&number| (number, link(number))).collect()
        } else {
            self.members.others().map(|it| (it.number, link(it.number))).collect()
        };
        let (shape, mut events) = (self.shape(), Vec::new());
        if mem::replace(&mut self.told_shape, shape) != shape {
            events.push(Event::Shape(shape));
        }
        self.told_zones.update(&self.members, &mut events);
        let mut gone = mem::take(&mut self.untold);
        if !gone.is_empty() {
            self.members.others().for_each(|member| _ = gone.remove(&member.number));
            events.extend(gone.into_iter().map(Event::Left));
        }
        for (&number, was_up) in &self.told {
            let is_up = now.get(&number);
            if was_up.is_some() && is_up != Some(was_up) {
                events.push(Event::Down(number));
            }
            if is_up.is_none() {
                events.push(Event::Left(number));
            }
        }
        for (&number, is_up) in &now {
            let was_up = self.told.get(&number);
            if was_up.is_none() {
                events.push(Event::Known(number));
            }
            if is_up.is_some() && was_up != Some(is_up) {
                events.push(Event::Up(number));
            }
        }
        self.told = now;
        events
    }

    /// The connections to members that the last [`events`](Self::events) have said to be up.
    pub fn announced(&self) -> impl Iterator<Item = usize> {
        let is_told = |number: &NodeId, link: &Link| {
            self.told.get(number) == Some(&Some((link.connection, link.since)))
        };
        let told = self.links.iter().filter(move |&(number, link)| is_told(number, link));
        told.map(|(_, link)| link.connection)
    }
}
