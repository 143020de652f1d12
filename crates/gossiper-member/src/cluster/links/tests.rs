//! Nodes whose connections take no time.

mod churn;
mod network;
mod rules;
mod zones;

use super::*;
use crate::cluster::members::{self, Fingerprint, Identity};
use crate::log::write::tests::now;
use crate::model::guard::Guard;
use crate::model::seeds::for_seeds;
use crate::model::time::Clock;

struct Cluster {
    nodes: Vec<Links>,
    now: Instant,
    /// The ends of each connection: the index of the node, and its peer.
    connections: Vec<[(usize, NodeId); 2]>,
    /// How many member records were sent.
    told: usize,
}

fn key(name: &str) -> Key {
    let mut key = [0; 32];
    key[..name.len()].copy_from_slice(name.as_bytes());
    Key(key)
}

fn member(name: &str, number: u64) -> Member {
    Member::new(name.into(), NodeId(number), key(name), vec![name.into()])
}

impl Cluster {
    fn new() -> Self {
        Self { nodes: Vec::new(), now: Instant::now(), connections: Vec::new(), told: 0 }
    }

    fn start(&mut self, name: &str, number: u64, incarnation: u64, joins: &[&str]) -> usize {
        let mut node = Links::new(member(name, number), incarnation, Vec::new(), number, self.now);
        joins.iter().for_each(|other| node.join(key(other), (*other).to_owned(), self.now));
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// The newest node with this key.
    fn find(&self, key: Key) -> Option<usize> {
        self.nodes.iter().rposition(|node| !node.is_closing && node.members.me().key == key)
    }

    fn connect(&mut self, from: usize, to: usize) -> Result<(), Reason> {
        let (connection, now) = (self.connections.len(), self.now);
        let greetings = [from, to].map(|node| self.nodes[node].greeting(now));
        let numbers = [&greetings[0], &greetings[1]].map(|greeting| greeting.member.number);
        self.connections.push([(from, numbers[1]), (to, numbers[0])]);
        let [dialer, other] = greetings;
        self.nodes[to].connected(connection, dialer, false, now)?;
        self.nodes[from].connected(connection, other, true, now)?;
        Ok(())
    }

    fn close(&mut self, connection: usize) {
        for (node, peer) in self.connections[connection] {
            self.nodes[node].closed(peer, connection, self.now);
        }
    }

    /// Lets this much time pass.
    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        let mut guard = Guard::default();
        loop {
            guard.step();
            for at in 0..self.nodes.len() {
                for output in self.nodes[at].outputs() {
                    match output {
                        Output::Dial { key, hosts } => {
                            let refused = match self.find(key) {
                                Some(to) => self.connect(at, to).err().map(Failure::Refused),
                                None => Some(Failure::Other("nobody is there".into())),
                            };
                            if let Some(failure) = refused {
                                self.nodes[at].failed(key, &hosts, &failure, self.now);
                            }
                        }
                        Output::Close { connection, .. } => self.close(connection),
                        Output::Tell { to, members } => {
                            self.told += members.len();
                            let (from, to) =
                                (self.nodes[at].members.me().number, self.numbered(to));
                            self.nodes[to].learn(from, members, self.now);
                        }
                        Output::Identity { to, identity } => {
                            let (from, to) =
                                (self.nodes[at].members.me().number, self.numbered(to));
                            self.nodes[to].on_identity(from, identity, self.now);
                        }
                        Output::Need { to, is_needed } => {
                            let (from, to) =
                                (self.nodes[at].members.me().number, self.numbered(to));
                            self.nodes[to].on_need(from, is_needed, self.now);
                        }
                    }
                }
            }
            if self.nodes.iter().all(|node| node.outputs.is_empty()) {
                let next = self.nodes.iter().map(Links::next_wakeup).min().unwrap();
                if next > end {
                    self.now = end;
                    return;
                }
                self.now = self.now.max(next);
                self.nodes.iter_mut().for_each(|node| node.wake_up(next));
            }
        }
    }

    fn numbered(&self, number: NodeId) -> usize {
        self.nodes.iter().position(|node| node.members.me().number == number).unwrap()
    }

    /// Adds nodes that join the first one.
    fn grow(&mut self, count: usize) {
        for number in self.nodes.len()..self.nodes.len() + count {
            self.start(&format!("n{number}"), number as u64, 1, &["n0"]);
        }
        self.run(SOON);
    }

    fn kill(&mut self, node: usize) {
        let connections =
            Vec::from_iter(self.nodes[node].links.values().map(|link| link.connection));
        self.nodes[node].close();
        connections.into_iter().for_each(|connection| self.close(connection));
    }

    fn remove(&mut self, nodes: std::ops::Range<usize>) {
        nodes.clone().for_each(|node| self.nodes[node].leave(self.now));
        self.run(Duration::ZERO);
        nodes.for_each(|node| self.kill(node));
        self.run(SOON);
    }

    /// The median and the highest number of connections of a running node.
    fn degrees(&self) -> (usize, usize) {
        let mut all =
            Vec::from_iter(self.nodes.iter().filter(|it| !it.is_closing).map(|it| it.links.len()));
        all.sort_unstable();
        (all[all.len() / 2], all[all.len() - 1])
    }

    fn connected(&self, node: usize) -> Vec<u64> {
        self.nodes[node].links.keys().map(|number| number.0).collect()
    }
}

const SOON: Duration = Duration::from_secs(5);

#[test]
fn nodes_that_know_one_address_each_find_all_others() {
    let mut cluster = Cluster::new();
    let [a, b, c] = [("a", 1, &[][..]), ("b", 2, &["a"]), ("c", 3, &["b"])]
        .map(|(name, number, joins)| cluster.start(name, number, 1, joins));
    cluster.run(SOON);
    assert_eq!([a, b, c].map(|node| cluster.connected(node)), [[2, 3], [1, 3], [1, 2]]);
    let records = |node: usize| cluster.nodes[node].members.records().collect::<Vec<_>>();
    assert_eq!([records(a), records(b)], [records(b), records(c)]);
    use Event::{Known, Up};
    let events = cluster.nodes[a].events();
    let joined = |peer| [Known(peer), Up(peer)];
    assert_eq!(events, [NodeId(2), NodeId(3)].map(joined).concat());
}

#[test]
fn a_node_dials_one_member_at_a_time_and_silent_ones_do_not_stop_it() {
    let (now, second) = (Instant::now(), Duration::from_secs(1));
    let stored = ('b'..='z').map(|name| member(&name.to_string(), name.into())).collect();
    let mut node = Links::new(member("a", 1), 1, stored, 1, now);
    let dials = [1, 1, 2].map(|seconds| {
        node.wake_up(now + seconds * second);
        node.outputs().len()
    });
    assert_eq!(dials, [1, 0, 1]);
}

#[test]
fn a_lost_connection_comes_back() {
    let mut cluster = Cluster::new();
    let (a, b) = (cluster.start("a", 1, 1, &[]), cluster.start("b", 2, 1, &["a"]));
    cluster.run(SOON);
    cluster.close(cluster.nodes[a].connection_to(NodeId(2)).unwrap());
    assert_eq!([cluster.connected(a), cluster.connected(b)], [[], []]);
    cluster.run(SOON);
    assert_eq!([cluster.connected(a), cluster.connected(b)], [[2], [1]]);
}

#[test]
fn a_peer_that_has_lost_a_connection_need_not_wait_until_the_other_end_notices() {
    let mut cluster = Cluster::new();
    let (a, b) = (cluster.start("a", 1, 1, &["b"]), cluster.start("b", 2, 1, &[]));
    cluster.run(SOON);
    assert_eq!(cluster.connect(b, a), Err(Reason::Replaced), "both may have dialed at once");
    cluster.run(AT_ONCE);
    assert_eq!(cluster.connect(b, a), Ok(()));
}

#[test]
fn a_restarted_node_replaces_its_old_connection() {
    let mut cluster = Cluster::new();
    let (a, old) = (cluster.start("a", 1, 1, &[]), cluster.start("b", 2, 1, &["a"]));
    cluster.run(SOON);
    cluster.nodes[a].events();
    let new = cluster.start("b", 2, 2, &["a"]);
    // The old one can't come back.
    cluster.connect(new, a).unwrap();
    assert_eq!(cluster.connect(old, a), Err(Reason::Replaced));
    assert_eq!(cluster.nodes[a].events(), [Event::Down, Event::Up].map(|event| event(NodeId(2))));
}

#[test]
fn nodes_find_each_other_again_after_days() {
    let mut cluster = Cluster::new();
    let (a, b) = (cluster.start("a", 1, 1, &[]), cluster.start("b", 2, 1, &["a"]));
    cluster.run(SOON);
    cluster.nodes[a].close();
    cluster.close(cluster.nodes[b].connection_to(NodeId(1)).unwrap());
    cluster.run(Duration::from_hours(48));
    assert_eq!(cluster.nodes[b].members.others().count(), 0);
    // It has lost its data, so only the other one knows where to dial.
    let a = cluster.start("a", 3, 2, &[]);
    cluster.run(2 * SOON);
    assert_eq!([cluster.connected(a), cluster.connected(b)], [[2], [3]]);
}

/// Three nodes. `n2` tells `n0` this about `n1`, with a higher version than `n1` has.
fn hearsay(record: Member) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.grow(3);
    cluster.nodes[0].events();
    cluster.nodes[0].learn(NodeId(2), vec![Member { version: 9, ..record }], cluster.now);
    cluster
}

#[test]
fn hearsay_does_not_unlist_a_connected_member() {
    let removal = Member { has_left: true, ..member("n1", 1) };
    let earlier_number = member("n1", 7);
    for stale in [removal, earlier_number] {
        let mut cluster = hearsay(stale);
        assert_eq!(cluster.nodes[0].events(), []);
        cluster.run(SOON);
        // The member has refuted it, so it stays listed without a connection, too.
        cluster.kill(1);
        assert_eq!(cluster.nodes[0].events(), [Event::Down(NodeId(1))]);
    }
}

#[test]
fn an_unrefuted_removal_takes_effect_when_the_connection_ends() {
    let mut cluster = hearsay(Member { has_left: true, ..member("n1", 1) });
    cluster.kill(1);
    assert_eq!(cluster.nodes[0].events(), [Event::Down(NodeId(1)), Event::Left(NodeId(1))]);
}

#[test]
fn a_new_connection_refutes_a_removal() {
    let mut cluster = hearsay(Member { has_left: true, ..member("n1", 1) });
    let restarted = cluster.start("n1", 1, 2, &[]);
    cluster.connect(restarted, 0).unwrap();
    assert_eq!(cluster.nodes[0].events(), [Event::Down, Event::Up].map(|event| event(NodeId(1))));
}

#[test]
fn a_successor_replaces_a_connected_member_at_once() {
    let cluster = hearsay(Member { former: vec![NodeId(1)], ..member("n1", 7) });
    assert_eq!(cluster.nodes[0].members.get("n1").unwrap().number, NodeId(7));
}

#[test]
fn the_first_events_name_a_stored_member_that_was_replaced_since_the_start() {
    let now = Instant::now();
    let mut node = Links::new(member("n0", 0), 1, vec![member("n1", 1), member("n2", 2)], 0, now);
    node.members.learn_first_hand(member("n1", 7), now);
    let left = |node: &mut Links| {
        Vec::from_iter(node.events().into_iter().filter(|it| matches!(it, Event::Left(_))))
    };
    assert!(matches!(left(&mut node)[..], [Event::Left(NodeId(1))]));
    assert!(left(&mut node).is_empty());
}

#[test]
fn nobody_dials_a_member_that_has_left() {
    let mut cluster = Cluster::new();
    let (a, b) = (cluster.start("a", 1, 1, &[]), cluster.start("b", 2, 1, &["a"]));
    cluster.run(SOON);
    cluster.nodes[b].leave(cluster.now);
    cluster.run(SOON);
    cluster.nodes[b].close();
    cluster.close(cluster.nodes[a].connection_to(NodeId(2)).unwrap());
    cluster.run(SOON);
    assert!(cluster.nodes[a].dials.is_empty());
}

#[test]
fn a_node_that_is_too_old_is_refused_and_does_not_become_a_member() {
    let now = Instant::now();
    // These are the greetings of 0.1.0, 0.4.0, 0.11.0, and 0.13.0, and that of a later release.
    for (format, takes_shortcuts, is_refused) in
        [(0, false, true), (3, false, true), (6, false, true), (6, true, false), (7, true, false)]
    {
        let mut node = Links::new(member("a", 1), 1, Vec::new(), 1, now);
        let (member, release) = (member("b", 9), None);
        let greeting = Greeting { member, format, takes_shortcuts, release, ..node.greeting(now) };
        let expected = if is_refused { Err(Reason::Outdated) } else { Ok(NodeId(9)) };
        assert_eq!(node.connected(7, greeting, false, now), expected, "format {format}");
        assert_eq!(node.members().contains(NodeId(9)), !is_refused);
    }
}

#[test]
fn new_nodes_make_no_bridge_between_foreign_clusters() {
    let secrets = |node: &Links| Vec::from_iter(node.members.settled_secrets());
    for_seeds(0..20, |seed| {
        let (mut cluster, mut random) = (Cluster::new(), Random(seed));
        // The first two have messages, and only the first one was founded with the present secret.
        for number in 0..6 {
            let at = cluster.start(&format!("n{number}"), number, 1, &[]);
            let identity = Identity::infer([], (number < 2).then_some(Fingerprint(number)), 0);
            let own = members::Cluster::new(identity, number < 2, false, Clock::start(None, now()));
            cluster.nodes[at].set_cluster(own);
            cluster.nodes[at].set_secrets(vec![Fingerprint(0)], cluster.now);
        }
        for _ in 0..10 {
            let from = random.below(6) as usize;
            _ = cluster.connect(from, (from + 1 + random.below(5) as usize) % 6);
            if random.chance(4) {
                cluster.run(Duration::ZERO);
            }
        }
        cluster.run(Duration::ZERO);
        assert_ne!(secrets(&cluster.nodes[0]), secrets(&cluster.nodes[1]), "seed {seed}");
        for node in &cluster.nodes {
            for peer in node.links.keys().map(|number| &cluster.nodes[number.0 as usize]) {
                assert_eq!(secrets(node), secrets(peer), "seed {seed}");
            }
        }
    });
}

#[test]
fn nodes_do_not_repeat_all_that_they_hear() {
    let mut cluster = Cluster::new();
    for number in 1..=40 {
        cluster.start(&format!("n{number}"), number, 1, &["n1"][..usize::from(number > 1)]);
    }
    cluster.run(2 * SOON);
    assert!((0..40).all(|node| cluster.connected(node).len() == 39));
    // If each node passed everything on to all others, this would be 64,000.
    assert!(cluster.told < 16_000, "{} records", cluster.told);
}

#[test]
#[ignore = "a large cluster, which .ci/slow runs"]
fn slow_between_64_and_80_members_a_cluster_keeps_its_shape() {
    let mut cluster = Cluster::new();
    cluster.grow(80);
    assert_eq!(cluster.degrees(), (79, 79));
    cluster.grow(1);
    assert!(matches!(cluster.degrees(), (..=6, ..=44)), "{:?}", cluster.degrees());
    cluster.remove(65..81);
    cluster.grow(1);
    assert!(matches!(cluster.degrees(), (..=6, ..=44)), "{:?}", cluster.degrees());
    cluster.remove(63..65);
    assert_eq!(cluster.degrees(), (63, 63));
}

#[test]
#[ignore = "a large cluster, which .ci/slow runs"]
fn slow_all_of_a_large_cluster_know_since_when_a_member_is_down() {
    let mut cluster = Cluster::new();
    cluster.grow(90);
    cluster.kill(50);
    let died = cluster.now;
    cluster.run(12 * SOON);
    cluster.grow(1);
    for node in cluster.nodes.iter().filter(|node| !node.is_closing) {
        let down = node.members.status().filter(|it| !it.is_up);
        assert_eq!(
            Vec::from_iter(down.map(|it| (&*it.member.name, it.since - died < SOON))),
            [("n50", true)]
        );
    }
}

#[test]
#[ignore = "a large cluster, which .ci/slow runs"]
fn slow_dead_members_stay_down_when_the_81st_joins() {
    let mut cluster = Cluster::new();
    cluster.grow(80);
    (2..79).for_each(|node| cluster.kill(node));
    let died = cluster.now;
    cluster.run(12 * SOON);
    // Nobody has dialed this one again yet.
    cluster.kill(79);
    let newcomer = cluster.start("new", 100, 1, &[]);
    cluster.connect(newcomer, 0).unwrap();
    for time in [Duration::ZERO, Duration::from_millis(300), SOON] {
        cluster.run(time);
        for node in [0, 1, newcomer] {
            let mut dead = cluster.nodes[node].members.status();
            let is_dead = |number: NodeId| (2..80).contains(&number.0);
            assert!(!dead.any(|it| it.is_up && is_dead(it.member.number)), "node {node}");
            let since = cluster.nodes[node].members.status().find(|it| it.member.name == "n5");
            assert!(since.unwrap().since.saturating_duration_since(died) < SOON, "node {node}");
        }
    }
}

#[test]
fn a_node_that_cannot_store_is_down_until_it_can() {
    let mut cluster = Cluster::new();
    cluster.grow(3);
    cluster.nodes[1].set_storing(false, cluster.now);
    cluster.run(12 * SOON);
    assert_eq!([0, 1, 2].map(|node| cluster.connected(node)), [&[2][..], &[], &[0]]);
    cluster.nodes[1].set_storing(true, cluster.now);
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.connected(1), [0, 2]);
}

/// A member that is gone can't say so itself, and the lengths of the lists needn't show that they differ.
#[test]
fn a_node_that_was_cut_off_soon_learns_who_came_and_went() {
    for (has_come, has_gone) in [(true, false), (false, true), (true, true)] {
        let mut cluster = Cluster::new();
        cluster.grow(SHORT_LIST + 4);
        cluster.nodes[5].set_storing(false, cluster.now);
        if has_come {
            cluster.grow(1);
            cluster.kill(SHORT_LIST + 4);
        }
        if has_gone {
            cluster.remove(7..8);
        }
        cluster.run(24 * SOON);
        cluster.nodes[5].set_storing(true, cluster.now);
        cluster.run(SOON);
        let records = |node: usize| Vec::from_iter(cluster.nodes[node].members.records());
        assert_eq!(records(5), records(0), "came: {has_come}, went: {has_gone}");
    }
}

#[test]
fn the_ring_closes_around_a_member_that_crashes() {
    let mut cluster = Cluster::new();
    cluster.grow(5);
    cluster.run(24 * SOON);
    cluster.kill(2);
    for (node, next) in [(0, 1), (1, 3), (3, 4), (4, 0)] {
        let (node, later) = (&mut cluster.nodes[node], cluster.now + COMPARE_MIN);
        node.wake_up(later);
        let list = Output::Tell { to: NodeId(next), members: node.members.dated(later) };
        assert!(node.outputs().contains(&list), "n{next} gets no list");
    }
}

#[test]
fn a_member_whose_removal_has_made_a_full_mesh_takes_that_shape_when_it_is_back() {
    let (mut cluster, last) = (Cluster::new(), MESH_UPTO as u64);
    for (me, end, was_sparse) in [(0, last, false), (last, last + 1, true)] {
        let listed = |number| member(&format!("n{number}"), number);
        let mut node = Links::new(listed(me), 1, (0..end).map(listed).collect(), me, cluster.now);
        node.resume(&Absences::default(), was_sparse, cluster.now);
        cluster.nodes.push(node);
    }
    assert_eq!([0, 1].map(|node| cluster.nodes[node].is_sparse()), [false, true]);
    let other = cluster.start("n1", 1, 1, &[]);
    cluster.connect(other, 0).unwrap();
    cluster.connect(1, 0).unwrap();
    assert_eq!([0, 1].map(|node| cluster.nodes[node].is_sparse()), [false, false]);
}

#[test]
fn members_that_hear_of_a_join_and_a_departure_in_different_orders_agree_on_the_shape() {
    let mut cluster = Cluster::new();
    let listed = |number| member(&format!("n{number}"), number);
    for me in 0..6 {
        let list = (0..80).map(listed).collect();
        cluster.nodes.push(Links::new(listed(me), 1, list, me, cluster.now));
    }
    cluster.run(SOON);
    let (joined, left) = (listed(80), Member { has_left: true, ..listed(79) });
    for (at, node) in cluster.nodes.iter_mut().enumerate() {
        // Only the first node counts 81 members for a moment.
        let news = if at == 0 { [&joined, &left] } else { [&left, &joined] };
        for record in news {
            node.learn(NodeId(79), vec![record.clone()], cluster.now);
        }
    }
    cluster.run(SOON);
    let shapes = cluster.nodes.iter().map(|node| (node.members.count(), node.is_sparse()));
    assert_eq!(Vec::from_iter(shapes), [(80, true); 6]);
}

#[test]
fn the_loss_of_an_inner_node_moves_few_others() {
    let uplinks = |all: Vec<NodeId>| {
        BTreeSet::from_iter((0..all.len()).map(|at| (all[at], sparse::uplink(all[at], &all[..at]))))
    };
    let all = (0..1_000).map(NodeId);
    let (before, after) =
        (uplinks(all.clone().collect()), uplinks(all.filter(|it| it.0 != 7).collect()));
    assert!((20..80).contains(&after.difference(&before).count()));
}
