//! Payloads whose bytes the host keeps, and forgets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use gossiper_core::{
    Config, Frame, Input, Instant, Message, Node, NodeId, Outbox, Output, Payload, Rumor, RumorId,
    Strategy, Topology, Via,
};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

use crate::support::bench::Bench;
use crate::support::{Cluster, Network, STRATEGIES, config, name_of, tree_links};

/// A cluster like one on a real network: every node computes the tree.
pub(crate) fn cluster(count: usize, network: Network, seed: u64) -> Cluster {
    let pace = Duration::from_millis(1);
    let config = Config { only_frames: true, pace, ..Config::default() };
    let mut cluster = Cluster::new(count, config, network, seed);
    (0..count).for_each(|place| compute_tree(&mut cluster, place));
    cluster
}

fn compute_tree(cluster: &mut Cluster, place: usize) {
    let topology = Topology::computed(NodeId(place as u64));
    cluster.input(place, Input::Topology(topology));
}

pub(crate) fn start(cluster: &mut Cluster, place: usize) {
    cluster.start(place);
    compute_tree(cluster, place);
}

pub(crate) fn publish(cluster: &mut Cluster, place: usize, len: usize) -> RumorId {
    let next = cluster.node(place).payload_count();
    cluster.input(place, Input::Broadcast(Payload::kept(len)));
    cluster.node(place).rumor_id(next).expect("it has a name")
}

/// The rumors that a host has on disk, in order.
fn live(node: &Node) -> Vec<(RumorId, usize)> {
    let places = 0..node.payload_count();
    places.filter_map(|place| Some((node.rumor_id(place)?, 100))).collect()
}

fn restart(cluster: &mut Cluster, place: usize) {
    let (rumors, held) = (live(cluster.node(place)), cluster.node(place).held());
    let delivered = cluster.delivered[place].clone();
    cluster.start(place);
    cluster.nodes[place].as_mut().expect("it is up").restore(rumors, &held);
    cluster.delivered[place] = delivered;
    compute_tree(cluster, place);
}

fn forget_all(cluster: &mut Cluster, place: usize) {
    let places = (0..cluster.node(place).payload_count()).collect();
    cluster.input(place, Input::Forget(places));
}

fn messages_in(cluster: &mut Cluster, seconds: u64) -> usize {
    let before = cluster.messages;
    cluster.run_for(Duration::from_secs(seconds));
    cluster.messages - before
}

#[test]
fn payloads_of_the_same_size_are_separate_rumors() {
    let mut cluster = cluster(5, Network::STEADY, 1);
    for _ in 0..3 {
        publish(&mut cluster, 1, 100);
    }
    cluster.run_for(Duration::from_secs(2));
    assert!(cluster.delivered.iter().all(|delivered| delivered.len() == 3));
}

#[test]
fn a_node_that_restarts_with_its_disk_gets_only_what_is_new() {
    let mut cluster = cluster(5, Network::STEADY, 1);
    (0..100).for_each(|_| _ = publish(&mut cluster, 1, 100));
    cluster.run_for(Duration::from_secs(5));
    let (rumors, held) = (live(cluster.node(0)), cluster.node(0).held());
    cluster.crash(0);
    let id = publish(&mut cluster, 2, 100);
    cluster.run_for(Duration::from_secs(5));
    let before = cluster.rumors;
    cluster.start(0);
    cluster.nodes[0].as_mut().unwrap().restore(rumors, &held);
    compute_tree(&mut cluster, 0);
    cluster.run_for(Duration::from_secs(5));
    assert!(cluster.delivered[0].keys().eq([&name_of(id)]));
    assert!(cluster.rumors - before <= 10, "{} rumors", cluster.rumors - before);
}

#[test]
fn a_new_node_is_told_what_the_others_have_forgotten() {
    let mut cluster = cluster(4, Network::STEADY, 1);
    cluster.crash(3);
    let ids: Vec<RumorId> = (0..100).map(|_| publish(&mut cluster, 1, 100)).collect();
    cluster.run_for(Duration::from_secs(5));
    for place in 0..3 {
        // The 31st rumor stays.
        let expired = (0..90).filter(|&at| cluster.node(place).rumor_id(at) != Some(ids[30]));
        let expired = expired.collect();
        cluster.input(place, Input::Forget(expired));
        assert!(cluster.node(place).holds(ids[30]) && !cluster.node(place).holds(ids[31]));
    }
    start(&mut cluster, 3);
    cluster.run_for(Duration::from_secs(20));
    let expected: BTreeSet<Vec<u8>> =
        ids[90..].iter().chain([&ids[30]]).map(|&id| name_of(id)).collect();
    assert!(cluster.delivered[3].keys().eq(&expected));
    let missed = cluster.missed.iter().flat_map(|(_, rumors)| &rumors.beyond);
    assert_eq!(missed.map(|(first, last)| last - first + 1).sum::<u64>(), 89);
    let sent = messages_in(&mut cluster, 100);
    assert!(sent < 100, "{sent} messages at rest");
}

#[test]
fn a_large_payload_is_uploaded_by_all_nodes_alike() {
    let mut cluster = cluster(16, Network::STEADY, 1);
    // At first, nodes compare what they hold, and may send each other what is on its way.
    cluster.run_for(Duration::from_secs(5));
    for _ in 0..900 {
        publish(&mut cluster, 5, 10_000);
        cluster.run_for(Duration::from_millis(10));
    }
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.delivered.iter().all(|delivered| delivered.len() == 900));
    let mut uploads = [0; 16];
    cluster.pushes.iter().for_each(|push| uploads[push.from] += 1);
    let sum: usize = uploads.iter().sum();
    assert!(sum <= 900 * 15 * 21 / 20, "nodes get payloads more than once: {sum}");
    assert!(uploads.iter().all(|&count| (600..=1_200).contains(&count)), "{uploads:?}");
}

#[test]
fn a_large_payload_gets_past_nodes_that_have_crashed() {
    let mut cluster = cluster(30, Network::STEADY, 1);
    [0, 7, 8, 20].into_iter().for_each(|place| cluster.crash(place));
    for place in [1, 2, 9, 29] {
        (0..10).for_each(|_| _ = publish(&mut cluster, place, 10_000));
    }
    cluster.run_for(Duration::from_secs(10));
    for place in 0..30 {
        let held = if cluster.nodes[place].is_some() { 40 } else { 0 };
        assert_eq!(cluster.delivered[place].len(), held, "node {place}");
    }
}

#[test]
fn a_node_that_is_back_gets_large_payloads_again() {
    let mut cluster = cluster(12, Network::STEADY, 1);
    let publish_all = |cluster: &mut Cluster| {
        (0..12).for_each(|place| {
            if cluster.nodes[place].is_some() {
                (0..66).for_each(|_| _ = publish(cluster, place, 10_000));
            }
        });
        cluster.run_for(Duration::from_secs(20));
    };
    publish_all(&mut cluster);
    cluster.crash(7);
    publish_all(&mut cluster);
    start(&mut cluster, 7);
    cluster.run_for(Duration::from_secs(60));
    let before = cluster.pushes.len();
    publish_all(&mut cluster);
    let uploads = cluster.pushes[before..].iter().filter(|push| push.from == 7).count();
    assert!((550..=1_100).contains(&uploads), "it passes {uploads} payloads on");
}

/// Publishes 100 large messages per second, and calls `before` ahead of each. Returns how long the
/// slowest message takes to reach all nodes.
fn slowest_under_load(
    cluster: &mut Cluster,
    mut before: impl FnMut(&mut Cluster, usize),
) -> Duration {
    let mut published = Vec::new();
    for number in 0..500 {
        before(cluster, number);
        published.push((name_of(publish(cluster, 1, 10_000)), cluster.now));
        cluster.run_for(Duration::from_millis(10));
    }
    cluster.run_for(Duration::from_secs(20));
    let arrivals = |(id, at): &(Vec<u8>, Instant)| {
        cluster.delivered.iter().map(|delivered| delivered[id] - *at).max()
    };
    published.iter().filter_map(arrivals).max().expect("messages were published")
}

/// Links only compare in quiet moments. A node that was slow must catch up sooner.
#[test]
fn a_node_that_was_slow_catches_up_under_load() {
    catch_up_after_pauses([12]);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_a_node_catches_up_under_load_after_any_pause() {
    catch_up_after_pauses(1..20);
}

fn catch_up_after_pauses(pauses_in_tenths: impl IntoIterator<Item = u32>) {
    for tenths in pauses_in_tenths {
        let pause = Duration::from_millis(100) * tenths;
        let mut cluster = cluster(12, Network::steady(5), tenths.into());
        cluster.run_for(Duration::from_secs(5));
        let slowest = slowest_under_load(&mut cluster, |cluster, number| {
            if number == 100 {
                cluster.pause(5, pause);
            }
        });
        assert!(slowest <= pause + Duration::from_millis(200), "{pause:?}: {slowest:?}");
    }
}

/// The others learn of the new node one after another. Until all know it, it misses messages.
#[test]
fn a_node_that_joins_under_load_catches_up() {
    join_under_load(0..1);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_a_node_that_joins_under_load_catches_up_with_more_seeds() {
    join_under_load(1..10);
}

fn join_under_load(seeds: Range<u64>) {
    let joined = NodeId(11);
    for seed in seeds {
        let mut cluster = cluster(12, Network::steady(5), seed);
        cluster.crash(11);
        (0..11).for_each(|place| cluster.input(place, Input::PeerDown(joined)));
        cluster.run_for(Duration::from_secs(10));
        start(&mut cluster, 11);
        let slowest = slowest_under_load(&mut cluster, |cluster, number| {
            if number % 10 == 0 && number < 110 {
                cluster.input(number / 10, Input::PeerUp(joined));
            }
        });
        assert!(slowest <= Duration::from_secs(3), "seed {seed}: {slowest:?}");
    }
}

#[test]
fn a_flush_sends_everything_however_much_is_in_flight() {
    let mut cluster = cluster(2, Network::STEADY, 1);
    cluster.run_for(Duration::from_secs(5));
    (0..20).for_each(|_| _ = publish(&mut cluster, 0, 100_000));
    for _ in 0..100 {
        cluster.input(0, Input::Flush);
    }
    assert!(!cluster.node(0).is_holding_back());
    // The node goes on as usual.
    publish(&mut cluster, 0, 100_000);
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.delivered[1].len(), 21);
}

#[test]
fn a_tree_without_rounds_brings_large_payloads_to_a_node_that_was_away() {
    let config = Config { only_frames: true, ..config(Strategy::Tree) };
    let mut cluster = Cluster::new(4, config, Network::STEADY, 1);
    (0..4).for_each(|place| compute_tree(&mut cluster, place));
    cluster.crash(3);
    (0..10).for_each(|_| _ = publish(&mut cluster, 0, 5_000));
    cluster.run_for(Duration::from_secs(60));
    start(&mut cluster, 3);
    cluster.run_for(Duration::from_secs(60));
    assert_eq!(cluster.delivered[3].len(), 10);
}

/// Node 2 accepts no messages, so an exchange with it makes no progress.
#[test]
fn an_exchange_without_progress_is_not_continued() {
    let mut cluster = cluster(3, Network::STEADY, 1);
    cluster.crash(2);
    cluster.config.streams_max = 1;
    start(&mut cluster, 2);
    (0..10).for_each(|_| _ = publish(&mut cluster, 0, 100_000));
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.delivered[2].len(), 0);
    let sent = messages_in(&mut cluster, 10);
    assert!(sent < 200, "{sent} messages in 10 s");
}

#[test]
fn a_payload_that_cannot_be_read_holds_up_no_other() {
    let mut cluster = cluster(3, Network::STEADY, 1);
    cluster.crash(2);
    let ids: Vec<RumorId> = (0..10).map(|_| publish(&mut cluster, 0, 200_000)).collect();
    cluster.run_for(Duration::from_secs(5));
    for place in 0..2 {
        let damaged = (0..10).find(|&at| cluster.node(place).rumor_id(at) == Some(ids[3]));
        cluster.input(place, Input::Unreadable(damaged.unwrap()));
    }
    start(&mut cluster, 2);
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.delivered[2].len(), 9);
    assert!(messages_in(&mut cluster, 100) < 300);
}

/// Nodes publish, forget, crash with and without their disks, and lose their connections. In the
/// end, all hold the same and are quiet.
#[test]
fn nodes_agree_whatever_they_have_forgotten() {
    agree_after_forgetting(0..6);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_nodes_agree_whatever_they_have_forgotten_with_more_seeds() {
    agree_after_forgetting(6..40);
}

fn agree_after_forgetting(seeds: Range<u64>) {
    for seed in seeds {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut draw = |below: usize| rng.next_u64() as usize % below;
        let count = 2 + draw(8);
        let mut cluster = cluster(count, Network::ROUGH, seed);
        for _ in 0..150 {
            let place = draw(count);
            match draw(12) {
                0..=5 => _ = publish(&mut cluster, place, [100, 10_000][draw(2)]),
                6 | 7 => forget_all(&mut cluster, place),
                8 => restart(&mut cluster, place),
                9 if draw(3) == 0 => {
                    cluster.start(place);
                    compute_tree(&mut cluster, place);
                }
                _ => cluster.input(place, Input::Unreachable(NodeId(draw(count) as u64))),
            }
            cluster.run_for(Duration::from_millis(draw(400) as u64));
        }
        cluster.network = Network::STEADY;
        cluster.run_for(Duration::from_secs(120));
        let last = publish(&mut cluster, 0, 100);
        cluster.run_for(Duration::from_secs(120));
        let digests: BTreeSet<String> = (0..count)
            .map(|place| cluster.nodes[place].as_mut().unwrap().set_digest().to_string())
            .collect();
        assert_eq!(digests.len(), 1, "seed {seed}: {digests:?}");
        let held: BTreeSet<String> =
            (0..count).map(|place| format!("{:?}", cluster.node(place).held())).collect();
        assert_eq!(held.len(), 1, "seed {seed}");
        assert!((0..count).all(|place| cluster.node(place).holds(last)), "seed {seed}");
        let sent = messages_in(&mut cluster, 100);
        assert!(sent <= count * 20, "seed {seed}: {sent} messages at rest");
    }
}

#[test]
fn a_batch_of_large_payloads_leaves_in_short_frames() {
    let config = Config { only_frames: true, strategy: Strategy::Tree, ..Config::default() };
    let mut node = Node::new(NodeId(0), &[NodeId(1)], config, 1, 1, Instant::START);
    let mut outbox = Outbox::default();
    for _ in 0..10 {
        node.gather(Instant::START, Input::Broadcast(Payload::kept(10_000)), &mut outbox);
    }
    node.handle(Instant::START, Input::Wakeup, &mut outbox);
    let lengths = outbox.drain().filter_map(|output| match output {
        Output::Send { message: Message::Frame(frame), .. } => Some(frame.rumors.len()),
        _ => None,
    });
    // The others wait, because a new link has room for 64 KiB.
    assert_eq!(Vec::from_iter(lengths), [3, 3, 1]);
}

/// Five nodes with each strategy: without a topology, with a computed tree, and with a given one.
fn clusters_of_each_kind(only_frames: bool, network: &Network) -> Vec<(String, Cluster)> {
    let mut clusters = Vec::new();
    for strategy in STRATEGIES {
        for topology in ["none", "computed", "given"] {
            let config = Config { only_frames, ..config(strategy) };
            let mut cluster = Cluster::new(5, config, network.clone(), 1);
            match topology {
                // A flood finds no neighbors in a computed tree.
                "computed" if strategy == Strategy::Flood => continue,
                "computed" => (0..5).for_each(|place| compute_tree(&mut cluster, place)),
                "given" => cluster.give_topology(&tree_links(5, 2)),
                _ => {}
            }
            clusters.push((format!("{strategy:?}, topology: {topology}"), cluster));
        }
    }
    clusters
}

#[test]
fn each_node_delivers_a_kept_payload_once_with_every_strategy_and_topology() {
    let duplicating = Network { duplication: 0.5, ..Network::STEADY };
    for only_frames in [true, false] {
        for (kind, mut cluster) in clusters_of_each_kind(only_frames, &duplicating) {
            let id = publish(&mut cluster, 1, 100);
            cluster.run_for(Duration::from_secs(20));
            let is_once = |delivered: &BTreeMap<_, _>| delivered.keys().eq([&name_of(id)]);
            assert!(cluster.delivered.iter().all(is_once), "{kind}, only_frames: {only_frames}");
        }
    }
}

#[test]
fn with_only_frames_no_strategy_sends_a_plain_message() {
    for (kind, mut cluster) in clusters_of_each_kind(true, &Network::ROUGH) {
        cluster.record();
        cluster.broadcast(1, "a value with its bytes");
        cluster.run_for(Duration::from_secs(20));
        let plain = cluster.sent().find(|(.., message)| !matches!(message, Message::Frame(_)));
        assert!(cluster.sent().count() > 0 && plain.is_none(), "{kind}: {plain:?}");
    }
}

#[test]
fn a_flood_in_frames_counts_as_a_delivery_by_the_tree() {
    let config = Config { only_frames: true, ..config(Strategy::Flood) };
    let mut cluster = Cluster::new(2, config, Network::STEADY, 1);
    cluster.broadcast(0, "1");
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.node(1).delivery(b"1").map(|it| (it.via, it.hops)), Some((Via::Tree, 1)));
}

#[test]
fn a_kept_payload_that_a_peer_sends_without_its_name_is_dropped_and_counted() {
    let payload = || Payload::kept(5);
    let rumors = vec![Rumor { id: None, hops: 0, payload: payload() }];
    let mut bench = Bench::new(0, 3, config(Strategy::Gossip));
    for message in [
        Message::Broadcast { payload: payload(), hops: None, id: None },
        Message::Gossip { payload: payload(), hops: 0, id: None },
        Message::Sync { payloads: vec![payload()] },
        Message::Frame(Box::new(Frame { rumors, ..Frame::default() })),
    ] {
        bench.receive(1, message);
    }
    assert_eq!((bench.node.payload_count(), bench.node.stats().names_refused), (0, 4));
}

#[test]
fn a_kept_payload_that_the_host_merges_is_one_new_rumor() {
    for (kind, mut cluster) in clusters_of_each_kind(true, &Network::STEADY) {
        cluster.input(1, Input::Merge { from: NodeId::GUEST, payloads: vec![Payload::kept(5)] });
        cluster.run_for(Duration::from_secs(20));
        assert!(cluster.delivered.iter().all(|delivered| delivered.len() == 1), "{kind}");
    }
}
