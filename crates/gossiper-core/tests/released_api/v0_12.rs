//! The items that version 0.12 has added.

use std::fmt::Debug;
use std::time::Duration;
use std::vec::Drain;

use gossiper_core::*;

#[test]
fn slow_links() {
    types! {
        struct Unfinished: Copy + Eq + Debug + Send + Sync { arrived: usize, len: usize }
        #[non_exhaustive] enum Notice: Clone + Eq + Debug + Send + Sync {
            Arriving { arrived: usize }, Coming, Waiting,
            Slow { to: NodeId, rumors: Vec<RumorId>, pace: Duration },
            Served { to: NodeId, rumors: Vec<RumorId> },
        }
    }
    let _: [Duration; 2] = [PROGRESS_INTERVAL, POSTPONED_MAX];
    let _: fn(&mut Node, Instant, NodeId, Unfinished, &mut Outbox) = Node::on_arriving;
    let _: fn(&mut Node, Instant, NodeId, Notice, &mut Outbox) = Node::on_notice;
    let _: fn(&Node, Instant) -> bool = Node::awaits_bulk;
    let _: fn(&Node, Instant, NodeId) -> Option<Notice> = Node::notice_before_digest;
    let _: fn(&mut Outbox) -> Drain<'_, (NodeId, Notice)> = Outbox::drain_notices;
}

#[test]
fn direct_copies() {
    let _: fn(&Node, usize) -> Vec<NodeId> = Node::copy_receivers;
    let _: fn(&mut Node, Instant, RumorId, &Payload, &mut Outbox) = Node::on_copy;
}
