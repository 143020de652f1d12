//! The limits of a node's own queues, which are too long or too private for the protocol's tests.

use super::*;

const ME: NodeId = NodeId(0);
const PEER: NodeId = NodeId(1);

fn node(config: Config) -> Node {
    Node::new(ME, &[PEER], config, 1, 1, Instant::START)
}

#[test]
fn a_full_backlog_gives_up_its_oldest_value_and_counts_it() {
    let (mut node, mut outbox) = (node(Config::default()), Outbox::default());
    for bytes in [b"oldest", b"second"] {
        let value = node.learn_own(&Payload::new(bytes)).expect("it is new");
        node.push_later(value, None);
    }
    // A value that the store lacks stands for a forgotten one, and isn't pushed.
    (2..BACKLOG_MAX).for_each(|_| node.push_later(ValueIx(99), None));
    assert_eq!(node.stats().pushes_given_up, 0);

    node.handle(Instant::START, Input::Broadcast(Payload::new(b"newest")), &mut outbox);
    let pushed = outbox.drain().filter_map(|output| match output {
        Output::Send { message: Message::Gossip { payload, .. }, .. } => Some(payload),
        _ => None,
    });
    assert_eq!(Vec::from_iter(pushed), [Payload::new(b"second"), Payload::new(b"newest")]);
    assert_eq!((node.stats().pushes_given_up, node.is_holding_back()), (1, false));
}

#[test]
fn only_a_part_of_a_tree_notes_holders_and_only_those_of_the_latest_values() {
    const FAR: NodeId = NodeId(2);
    let direct_deliveries = |topology| {
        let config = Config { awaited_max: 3, ..Config::default() };
        let mut node = Node::new(ME, &[PEER, FAR], config, 1, 1, Instant::START);
        node.handle(Instant::START, Input::Topology(topology), &mut Outbox::default());
        let values = [0, 1, 2, 3].map(|byte| node.learn_own(&Payload::new(&[byte])).unwrap());
        values.iter().for_each(|&value| node.note_holder(value, FAR));
        values.map(|value| {
            let before = node.stats().direct_deliveries;
            node.bypass(PEER, value);
            node.stats().direct_deliveries - before
        })
    };
    assert_eq!(direct_deliveries(Topology::own_links(ME, &[PEER], false)), [1, 0, 0, 0]);
    assert_eq!(direct_deliveries(Topology::new(ME, &[(PEER, [ME, FAR].into())])), [1; 4]);
}
