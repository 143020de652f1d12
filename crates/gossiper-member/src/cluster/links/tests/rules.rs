//! The rules that the links keep at all times, and the rules for a cluster that has settled.

use super::network::{Host, Network, Wire};
use super::*;
use crate::cluster::members::Zoning;
use crate::format::zone::ZoneId;

/// Returns with a complaint unless a condition holds.
macro_rules! ensure {
    ($holds:expr, $($words:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err(format!($($words)+));
        }
    };
}

/// The view of the cluster that a node gets from the events of its links.
#[derive(Default)]
pub(super) struct Told {
    /// The members from before the start. They may leave without having been known.
    stored: BTreeSet<NodeId>,
    known: BTreeSet<NodeId>,
    up: BTreeSet<NodeId>,
    shape: Shape,
    zones: BTreeMap<NodeId, ZoneId>,
    zoning: Zoning,
    is_among_zones: bool,
}

impl Told {
    pub(super) fn new(links: &Links) -> Self {
        Self { stored: links.members().others().map(|it| it.number).collect(), ..Self::default() }
    }

    pub(super) fn take(&mut self, event: Event) {
        let is_of_zones = matches!(event, Event::Zone(..) | Event::Zoning(_));
        assert!(is_of_zones || !self.is_among_zones, "{event:?} comes before the zoning");
        self.is_among_zones = matches!(event, Event::Zone(..));
        let is_in_order = match event {
            Event::Shape(shape) => mem::replace(&mut self.shape, shape) != shape,
            Event::Zone(member, Some(zone)) => self.zones.insert(member, zone) != Some(zone),
            Event::Zone(member, None) => self.zones.remove(&member).is_some(),
            Event::Zoning(zoning) => {
                self.zoning = zoning;
                true
            }
            Event::Known(peer) => self.known.insert(peer),
            Event::Left(peer) => {
                !self.up.contains(&peer) && (self.known.remove(&peer) || self.stored.remove(&peer))
            }
            Event::Up(peer) => self.known.contains(&peer) && self.up.insert(peer),
            Event::Down(peer) => self.up.remove(&peer),
        };
        assert!(is_in_order, "{event:?} doesn't follow from the earlier events");
    }

    /// The events add up to the member list and to the host's connections.
    pub(super) fn check(&self, links: &Links, wires: &BTreeMap<usize, Wire>) {
        let (members, mut up, mut announced) = (links.members(), BTreeSet::new(), BTreeSet::new());
        for (&id, Wire { greeting, .. }) in wires {
            let peer = greeting.member.number;
            assert_eq!(links.connection_to(peer), Some(id), "a connection was left open");
            if self.shape != Shape::Mesh || members.contains(peer) {
                up.insert(peer);
                announced.insert(id);
            }
        }
        assert_eq!((&self.up, self.shape, self.is_among_zones), (&up, links.shape(), false));
        assert_eq!(BTreeSet::from_iter(links.announced()), announced);
        match self.shape {
            Shape::Mesh => assert_eq!(self.known, members.others().map(|it| it.number).collect()),
            _ => assert_eq!(self.known, up),
        }
        let zones =
            members.status().filter_map(|it| Some((it.member.number, it.member.zone()?.id())));
        assert_eq!((&self.zones, self.zoning), (&zones.collect(), members.zoning()));
    }
}

/// A node dials only other nodes that it has a reason to dial, at all addresses that it knows.
pub(super) fn check_dial(network: &Network, at: usize, key: Key, hosts: &[String]) {
    let host = &network.hosts[at];
    let (links, members) = (host.links(), host.links().members());
    assert!(links.is_storing() && key != host.me.key, "n{at} must not dial");
    assert!(host.wires.values().all(|it| it.greeting.member.key != key), "n{at} dials a peer");
    let seed = host.seed.map(|seed| &network.hosts[seed].me).filter(|seed| seed.key == key);
    let listed = members.others().find(|it| it.key == key);
    let may_be_copy = !members.me().former.is_empty();
    assert!(seed.is_some() || listed.is_some() || may_be_copy, "n{at} dials {hosts:?}");
    assert!(seed.is_none_or(|seed| hosts.contains(&seed.name)), "n{at} forgets its seed");
    if let Some(listed) = listed {
        assert!(listed.addresses.iter().all(|it| hosts.contains(it)), "n{at} omits an address");
        assert_eq!(links.dialed_name(key).as_ref(), Some(&listed.name));
    }
}

/// The groups of running nodes that must find each other: by a connection, a seed, or an address in a list.
/// A sparse cluster tries only some of the members that are down, so its lists count only if few are.
pub(super) fn groups(network: &Network) -> Vec<Vec<usize>> {
    let running = network.running();
    let are_few_down = |host: &Host| {
        let near = running.iter().filter(|&&at| network.hosts[at].side == host.side);
        near.count() + 10 > host.links().members().count()
    };
    let mut labels = Vec::from_iter(0..network.hosts.len());
    for &from in &running {
        let host = &network.hosts[from];
        let uses_list = host.links().shape() == Shape::Mesh || are_few_down(host);
        for &to in &running {
            let me = &network.hosts[to].me;
            let is_listed = || {
                let record = host.links().members().get(&me.name);
                record.is_some_and(|it| !it.has_left && it.addresses == me.addresses)
            };
            let (kept, merged) = (labels[from], labels[to]);
            if kept != merged
                && network.reaches(from, to)
                && (host.seed == Some(to) || host.wire_to(to).is_some() || uses_list && is_listed())
            {
                labels.iter_mut().filter(|it| **it == merged).for_each(|it| *it = kept);
            }
        }
    }
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    running.into_iter().for_each(|at| groups.entry(labels[at]).or_default().push(at));
    groups.into_values().collect()
}

/// Says why the cluster hasn't settled yet.
pub(super) fn check_settled(network: &Network) -> Result<(), String> {
    for group in groups(network) {
        let hosts = BTreeMap::from_iter(group.iter().map(|&at| (at, &network.hosts[at])));
        let first = hosts.values().next().expect("a group has a node");
        for (&at, host) in &hosts {
            check_list(host, first, &hosts)
                .and_then(|()| check_connections(network, at, &hosts))
                .and_then(|()| check_tree(at, &hosts))
                .map_err(|complaint| format!("n{at} of {group:?} {complaint}"))?;
        }
    }
    Ok(())
}

/// All nodes of a group have the same list. It describes each of them, and says that only they are up.
fn check_list(host: &Host, first: &Host, group: &BTreeMap<usize, &Host>) -> Result<(), String> {
    let (members, theirs) = (host.links().members(), first.links().members());
    for other in group.values() {
        let (record, me) = (members.get(&other.me.name), &other.me);
        let is_right = |it: &Member| {
            (it.number, &it.addresses, it.zone()) == (me.number, &me.addresses, me.zone())
                && !it.has_left
                && !it.is_down
        };
        ensure!(record.is_some_and(is_right), "lists {record:?} for {me:?}");
    }
    ensure!(members.count() == theirs.count(), "lists {} of {}", members.count(), theirs.count());
    for (own, other) in members.status().zip(theirs.status()) {
        let (own, other) = (own.member, other.member);
        ensure!(own == other, "has {own:?}, not {other:?}");
    }
    let up = BTreeSet::from_iter(members.status().filter(|it| it.is_up).map(|it| it.member.number));
    ensure!(up == group.values().map(|it| it.me.number).collect(), "says that {up:?} are up");
    ensure!(members.settled_secrets().eq(theirs.settled_secrets()), "has another identity");
    let has_zones = members.status().any(|it| it.member.zone().is_some());
    let zoning = members.zoning();
    ensure!((zoning == Zoning::Active) == has_zones, "has the zoning {zoning:?}");
    Ok(())
}

/// A node's connections are whole and needed, its answers about them are right, and it keeps dialing its seed.
/// In a full mesh, it is connected to each member, or keeps dialing it.
fn check_connections(
    network: &Network,
    at: usize,
    group: &BTreeMap<usize, &Host>,
) -> Result<(), String> {
    let (host, links) = (group[&at], group[&at].links());
    let is_mesh = links.shape() == Shape::Mesh;
    for (id, wire) in &host.wires {
        let other_end = group.get(&wire.peer).and_then(|peer| peer.wires.get(id));
        let is_needed = other_end.is_some_and(|end| end.is_needed || wire.is_needed);
        ensure!(
            is_needed && (wire.is_needed || !is_mesh),
            "keeps its connection to n{}",
            wire.peer
        );
        let is_spare_there = other_end.is_some_and(|end| !end.is_needed);
        ensure!(!is_mesh || !is_spare_there, "keeps a full mesh although n{} doesn't", wire.peer);
    }
    let calls_as = host.wires.is_empty().then_some(host.incarnation);
    ensure!(links.calling_incarnation() == calls_as, "calls with the wrong incarnation");
    let connected = links.members().status().filter(|it| it.is_connected);
    let connected = BTreeSet::from_iter(connected.map(|it| it.member.number));
    for (peer, other) in network.hosts.iter().enumerate() {
        let (Member { key, number, .. }, incarnation) = (&other.me, other.incarnation);
        let (is_peer, is_up) = (host.wire_to(peer).is_some(), group.contains_key(&peer));
        let is_near = is_peer || peer == at;
        ensure!(is_near || !is_up || !is_mesh, "has no connection to n{peer}");
        ensure!(connected.contains(number) == is_near, "misreports its connection to n{peer}");
        let answers = (links.is_connected(*key), links.can_ask(*number));
        ensure!(answers == (is_peer, is_near), "can't tell whether n{peer} is a peer");
        let may_dial = links.is_storing() && peer != at;
        let calls = [None, Some(incarnation), Some(incarnation + 1)];
        let answers = calls.map(|call| links.answers_call(*key, call));
        let expected = [!is_up, !is_peer, true].map(|answers| answers && may_dial);
        ensure!(answers == expected, "answers the calls of n{peer} with {answers:?}");
        let is_wanted = host.seed == Some(peer) || is_mesh && links.members().contains(*number);
        ensure!(
            is_up || !may_dial || !is_wanted || host.dialed.contains(key),
            "gives up on n{peer}"
        );
    }
    Ok(())
}

/// In a sparse cluster, the uplinks form one tree per zone, and the roots are connected to each other. Each
/// node needs few connections, and another node watches it.
fn check_tree(at: usize, group: &BTreeMap<usize, &Host>) -> Result<(), String> {
    let (host, members) = (group[&at], group[&at].links().members());
    let Shape::Sparse { uplink } = host.links().shape() else {
        ensure!(members.count() <= 80, "keeps a full mesh of {}", members.count());
        return Ok(());
    };
    ensure!(members.count() > 64, "has no full mesh of {}", members.count());
    // The uplink of a node without peers means nothing.
    if group.len() == 1 {
        return Ok(());
    }
    let has_zones = members.zoning() == Zoning::Active;
    let is_before = |one: &Host, other: &Host| {
        one.me.number < other.me.number && (!has_zones || one.me.zone() == other.me.zone())
    };
    let is_root = |host: &Host| !group.values().any(|other| is_before(other, host));
    if is_root(host) {
        ensure!(uplink.is_none(), "is a root with the uplink {uplink:?}");
        for (&peer, _) in group.iter().filter(|(peer, it)| **peer != at && is_root(it)) {
            ensure!(host.wire_to(peer).is_some(), "has no connection to the border n{peer}");
        }
    } else {
        let uplink = group.iter().find(|(_, it)| Some(it.me.number) == uplink);
        let is_fine =
            uplink.is_some_and(|(&peer, it)| is_before(it, host) && host.wire_to(peer).is_some());
        ensure!(is_fine, "has the shape {:?}", host.links().shape());
    }
    let needed = host.wires.values().filter(|it| it.is_needed);
    ensure!(needed.clone().count() <= 8, "needs {} connections", needed.count());
    let mut watchers = group.values().filter_map(|it| it.wire_to(at));
    ensure!(watchers.any(|it| it.is_needed), "is watched by no peer");
    Ok(())
}
