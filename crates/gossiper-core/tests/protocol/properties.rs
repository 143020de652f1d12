//! Invariants that hold whatever happens to a node, in any order.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use gossiper_core::{
    Acked, Config, Frame, Input, Instant, Message, MessageId, Node, NodeId, Outbox, Output,
    Payload, Rumor, RumorId, StreamDigest, Summary, Topology,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use crate::support::{Cluster, Network, STRATEGIES, cases, config, grid_links, tree_links};

pub(crate) const MEMBERS: u64 = 5;

/// How many wake-ups in a row may each leave something to do at the same moment.
const REPEATED_MAX: u32 = 2;

fn payload() -> impl Strategy<Value = Payload> {
    (0_u8..20).prop_map(|byte| Payload::new(&[byte]))
}

/// Other members, strangers and the guest.
fn node_id() -> impl Strategy<Value = NodeId> {
    prop_oneof![8 => (1..MEMBERS + 2).prop_map(NodeId), 1 => Just(NodeId::GUEST)]
}

/// Numbers as peers may make them up.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![6 => 0_u64..12, 1 => Just(u64::MAX), 1 => Just(u64::from(u32::MAX)), 1 => any::<u64>()]
}

pub(crate) fn rumor_id() -> impl Strategy<Value = RumorId> {
    (0..MEMBERS + 1, 0_u64..3, number()).prop_map(|(origin, incarnation, sequence)| RumorId {
        origin: NodeId(origin),
        incarnation,
        sequence,
    })
}

pub(crate) fn stream() -> impl Strategy<Value = StreamDigest> {
    (rumor_id(), vec((number(), number()), 0..4)).prop_map(|(id, beyond)| StreamDigest {
        origin: id.origin,
        incarnation: id.incarnation,
        upto: id.sequence,
        beyond,
    })
}

fn hops() -> impl Strategy<Value = u32> {
    prop_oneof![4 => 0_u32..5, 1 => Just(u32::MAX)]
}

fn rumor() -> impl Strategy<Value = Rumor> {
    (option::of(rumor_id()), hops(), payload()).prop_map(|(id, hops, payload)| Rumor {
        id,
        hops,
        payload,
    })
}

fn frame() -> impl Strategy<Value = Message> {
    let delay = prop_oneof![(0..2_000_u64).prop_map(Duration::from_millis), Just(Duration::MAX)];
    let acked = (0_u64..3, number(), vec((number(), number()), 0..3), delay)
        .prop_map(|(incarnation, upto, beyond, delay)| Acked { incarnation, upto, beyond, delay });
    let summary = (any::<u64>(), number()).prop_map(|(hash, count)| Summary { hash, count });
    let numbers = (0_u64..3, number(), number());
    let says = (option::of(acked), summary, option::of(node_id()), any::<bool>());
    let forgotten = vec(stream(), 0..2);
    let holds = (vec(rumor(), 0..4), option::of(vec(stream(), 0..4)), forgotten);
    (numbers, says, holds).prop_map(|(numbers, says, holds)| {
        let (incarnation, number, floor) = numbers;
        let (acked, summary, uplink, asks) = says;
        let (rumors, streams, forgotten) = holds;
        Message::Frame(Box::new(Frame {
            incarnation,
            number,
            floor,
            acked,
            summary,
            uplink,
            asks,
            rumors,
            streams,
            forgotten,
        }))
    })
}

fn message() -> impl Strategy<Value = Message> {
    let of = || number().prop_map(MessageId);
    prop_oneof![
        1 => (payload(), option::of(hops()), option::of(rumor_id()))
            .prop_map(|(payload, hops, id)| Message::Broadcast { payload, hops, id }),
        1 => (payload(), hops(), option::of(rumor_id()))
            .prop_map(|(payload, hops, id)| Message::Gossip { payload, hops, id }),
        1 => of().prop_map(|of| Message::Ack { of }),
        1 => vec(payload(), 0..6).prop_map(|payloads| Message::Sync { payloads }),
        1 => (of(), number()).prop_map(|(of, new_count)| Message::SyncOk { of, new_count }),
        6 => frame(),
        1 => of().prop_map(|of| Message::NotSupported { of }),
    ]
}

fn received() -> impl Strategy<Value = Input> {
    (node_id(), option::of(number()), option::of(any::<u32>()), message()).prop_map(
        |(from, id, dialect, message)| Input::Received {
            from,
            id: id.map(MessageId),
            dialect,
            message,
        },
    )
}

fn topology() -> impl Strategy<Value = Topology> {
    let link = (0..MEMBERS + 1, vec((0..MEMBERS + 1).prop_map(NodeId), 0..4));
    vec(link, 0..5).prop_map(|named| {
        let named: Vec<_> = named.into_iter().map(|(node, far)| (NodeId(node), far)).collect();
        Topology::new(NodeId(0), &named)
    })
}

pub(crate) fn input() -> impl Strategy<Value = Input> {
    let interval = (1_u64..3_000).prop_map(Duration::from_millis);
    prop_oneof![
        4 => payload().prop_map(Input::Broadcast),
        8 => received(),
        1 => (node_id(), vec(payload(), 0..5))
            .prop_map(|(from, payloads)| Input::Merge { from, payloads }),
        1 => (0..MEMBERS + 1).prop_map(|peer| Input::PeerUp(NodeId(peer))),
        1 => (0..MEMBERS + 1).prop_map(|peer| Input::PeerDown(NodeId(peer))),
        1 => topology().prop_map(Input::Topology),
        1 => (option::of(0_usize..9), option::of(interval))
            .prop_map(|(fanout, gossip_interval)| Input::Configure { fanout, gossip_interval }),
        1 => proptest::collection::btree_set((0..MEMBERS).prop_map(NodeId), 0..3)
            .prop_map(Input::Partition),
        1 => Just(Input::Round),
        1 => Just(Input::CheckAcks),
        1 => Just(Input::Flush),
        3 => Just(Input::Wakeup),
    ]
}

/// Everything that the host has seen of a node.
#[derive(Default)]
struct Seen {
    given: BTreeSet<Vec<u8>>,
    delivered: BTreeSet<Vec<u8>>,
    last_number: Option<MessageId>,
}

impl Seen {
    fn before(&mut self, input: &Input) {
        let mut give = |payload: &Payload| {
            self.given.insert(payload.bytes().to_vec());
        };
        match input {
            Input::Broadcast(payload) => give(payload),
            Input::Merge { payloads, .. } => payloads.iter().for_each(give),
            Input::Received { message, .. } => match message {
                Message::Broadcast { payload, .. } | Message::Gossip { payload, .. } => {
                    give(payload);
                }
                Message::Sync { payloads } => payloads.iter().for_each(give),
                Message::Frame(frame) => frame.rumors.iter().for_each(|rumor| give(&rumor.payload)),
                _ => {}
            },
            _ => {}
        }
    }

    fn after(&mut self, node: &Node, output: &Output, blocked: &BTreeSet<NodeId>) {
        match output {
            Output::Deliver { place } => {
                let value = node.payload(*place).expect("it is known");
                assert!(self.given.contains(value), "{value:?} is invented");
                assert!(self.delivered.insert(value.to_vec()), "{value:?} twice");
            }
            Output::Send { to, id, .. } => {
                assert!(!blocked.contains(to) && *to != NodeId(0), "sent to {to}");
                assert!(self.last_number < Some(*id), "numbers rise");
                self.last_number = Some(*id);
            }
            Output::Undelivered { .. } | Output::Missed { .. } => {}
        }
    }
}

fn check(strategy: gossiper_core::Strategy, steps: Vec<(u64, Input)>) {
    let members: Vec<NodeId> = (0..MEMBERS).map(NodeId).collect();
    let config = Config { strategy, awaited_max: 8, ..Config::default() };
    let mut node = Node::new(NodeId(0), &members, config, 1, 1, Instant::START);
    let (mut now, mut seen, mut blocked) = (Instant::START, Seen::default(), BTreeSet::new());
    let mut outbox = Outbox::default();
    let mut steps: VecDeque<(u64, Input)> = steps.into();
    let mut repeated = 0;
    while let Some((wait_ms, input)) = steps.pop_front() {
        now = now + Duration::from_millis(wait_ms);
        let before = *node.stats();
        seen.before(&input);
        if let Input::Partition(cut) = &input {
            blocked.clone_from(cut);
        }
        let is_wakeup = matches!(input, Input::Wakeup);
        node.handle(now, input, &mut outbox);
        outbox.drain().for_each(|output| seen.after(&node, &output, &blocked));
        node.check_invariants();
        let stats = *node.stats();
        assert_eq!(node.payload_count(), seen.delivered.len());
        assert_eq!(stats.tree_deliveries + stats.gossip_deliveries, seen.delivered.len() as u64);
        assert!(stats.messages_sent >= before.messages_sent && stats.rounds >= before.rounds);
        assert!(stats.last_learning_round <= stats.rounds);
        assert!(node.awaited().forwards <= 8);
        // A wake-up may leave something for the next one, such as a digest for values that it has
        // given up.
        let is_due = node.next_wakeup().is_some_and(|due| due <= now);
        repeated = if is_wakeup && is_due { repeated + 1 } else { 0 };
        assert!(repeated <= REPEATED_MAX, "there is no end to what is due at one moment");
        if is_wakeup && is_due {
            steps.push_front((0, Input::Wakeup));
        }
        assert!(node.payloads_from(0).all(|bytes| node.delivery(bytes).is_some()));
    }
}

/// Something that happens to a cluster.
#[derive(Clone, Debug)]
enum Event {
    Broadcast(usize),
    Crash(usize),
    Restart(usize),
    /// Cuts the nodes whose bit is set off from the others.
    Split(u16),
    Wait(u64),
}

const NODES: usize = 10;

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        8 => (0..NODES).prop_map(Event::Broadcast),
        1 => (0..NODES).prop_map(Event::Crash),
        1 => (0..NODES).prop_map(Event::Restart),
        1 => any::<u16>().prop_map(Event::Split),
        1 => Just(Event::Split(0)),
        6 => (1..1_500_u64).prop_map(Event::Wait),
    ];
    vec(event, 1..60)
}

fn split(cluster: &mut Cluster, side: u16) {
    for place in 0..NODES {
        let is_far = |other: &usize| (side >> other & 1) != (side >> place & 1);
        let far = (0..NODES).filter(is_far).map(|other| NodeId(other as u64)).collect();
        cluster.input(place, Input::Partition(far));
    }
}

proptest! {
    #![proptest_config(cases(100))]

    #[test]
    fn no_input_breaks_what_must_hold(steps in vec((0_u64..700, input()), 0..60)) {
        STRATEGIES.into_iter().for_each(|strategy| check(strategy, steps.clone()));
    }

    #[test]
    #[ignore = ".ci/slow runs it"]
    fn slow_no_further_input_breaks_what_must_hold(steps in vec((0_u64..700, input()), 0..60)) {
        STRATEGIES.into_iter().for_each(|strategy| check(strategy, steps.clone()));
    }
}

proptest! {
    #![proptest_config(cases(50))]

    /// A while after the last heal, every live node has what a live node has acknowledged, for a
    /// number of messages that follows from the settings.
    #[test]
    fn every_live_node_gets_what_a_live_node_has_acknowledged(
        events in events(),
        is_tree in any::<bool>(),
        seed in 0..1_000_u64,
    ) {
        let config = config(gossiper_core::Strategy::Hybrid);
        let mut cluster = Cluster::new(NODES, config, Network::ROUGH, seed);
        let links = if is_tree { tree_links(NODES, 2) } else { grid_links(NODES) };
        cluster.give_topology(&links);
        let mut acknowledged: Vec<(usize, String)> = Vec::new();
        let (mut given, mut side) = (0, 0_u16);
        for event in &events {
            match *event {
                Event::Broadcast(place) if cluster.nodes[place].is_some() => {
                    given += 1;
                    let value = given.to_string();
                    cluster.broadcast(place, &value);
                    acknowledged.push((place, value));
                }
                Event::Crash(place) => {
                    cluster.crash(place);
                    acknowledged.retain(|(at, _)| *at != place);
                }
                Event::Restart(place) if cluster.nodes[place].is_none() => {
                    cluster.start(place);
                    cluster.give_topology(&links);
                    split(&mut cluster, side);
                }
                Event::Split(cut) => {
                    side = cut;
                    split(&mut cluster, side);
                }
                Event::Wait(wait_ms) => cluster.run_for(Duration::from_millis(wait_ms)),
                Event::Broadcast(_) | Event::Restart(_) => {}
            }
        }
        split(&mut cluster, 0);
        cluster.run_for(Duration::from_secs(40));
        for (_, value) in &acknowledged {
            prop_assert_eq!(cluster.lacking(value), Vec::<usize>::new(), "value {}", value);
        }
        let known: BTreeSet<usize> =
            cluster.nodes.iter().flatten().map(Node::payload_count).collect();
        prop_assert!(known.len() <= 1, "the nodes know {:?} values", known);
        let time_s = (cluster.now - Instant::START).as_secs_f64();
        let nodes = NODES as f64;
        // Each value takes a push and an acknowledgement per node, once more if it is sent again,
        // and once more for each of three other uplinks. In each second, a node has its rounds,
        // with two exchanges of up to five messages. It also sends each other node at most one
        // probe per 100 ms, and gets an answer and the missing values.
        let bound = f64::from(given) * nodes * 2.0 * 5.0
            + time_s * nodes * (2.0 * 5.0 + (nodes - 1.0) * 10.0 * 3.0);
        prop_assert!((cluster.messages as f64) < bound, "{} messages", cluster.messages);
    }
}
