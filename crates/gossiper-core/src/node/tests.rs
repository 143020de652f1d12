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
fn only_a_given_tree_notes_holders_and_only_those_of_the_latest_values() {
    let mut node = node(Config { awaited_max: 3, ..Config::default() });
    let mut are_news = |topology, values: [u64; 4]| {
        node.handle(Instant::START, Input::Topology(topology), &mut Outbox::default());
        values.map(|value| node.note_holder(ValueIx(value), PEER))
    };
    assert_eq!(are_news(Topology::computed(ME), [0, 0, 1, 1]), [true; 4]);
    let given = || Topology::own_links(ME, &[PEER], false);
    assert_eq!(are_news(given(), [0, 0, 1, 1]), [true, false, true, false]);
    assert_eq!(are_news(given(), [2, 3, 3, 0]), [true, true, false, true]);
}
