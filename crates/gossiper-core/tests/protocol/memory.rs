//! A node's memory follows what it holds at the moment, and it copies each item only a few times.

use allocation_counter::measure;
use gossiper_core::{Config, Input, Instant, Node, NodeId, Outbox, Payload, RumorId, StreamDigest};

const COUNT: usize = 12_000;

/// A node without peers, with a count of its memory.
struct Counted {
    node: Node,
    outbox: Outbox,
    /// The bytes that the node has now, beyond those of an empty one.
    bytes: i64,
    /// All bytes that it has ever allocated. Growing or shrinking a buffer counts as a copy.
    copied: u64,
}

impl Counted {
    fn new() -> Self {
        let node = Node::new(NodeId(0), &[], Config::default(), 1, 1, Instant::START);
        Self { node, outbox: Outbox::default(), bytes: 0, copied: 0 }
    }

    fn count(&mut self, change: impl FnOnce(&mut Node, &mut Outbox)) {
        let info = measure(|| change(&mut self.node, &mut self.outbox));
        self.bytes += info.bytes_current;
        self.copied += info.bytes_total;
    }

    fn give(&mut self, input: impl FnOnce() -> Input) {
        self.count(|node, outbox| node.handle(Instant::START, input(), outbox));
        self.outbox.drain();
    }

    fn restore(&mut self, ids: impl IntoIterator<Item = RumorId>) {
        self.count(|node, _| node.restore(ids.into_iter().map(|id| (id, 100)), &[]));
    }

    fn forget(&mut self, places: impl IntoIterator<Item = usize>) {
        self.give(|| Input::Forget(places.into_iter().collect()));
    }

    #[track_caller]
    fn expect_at_most(&self, bytes_each: usize, count: usize) {
        let (bytes, most) = (self.bytes as usize, bytes_each * count + 1_024);
        assert!(bytes <= most, "{count} items take {bytes} bytes, instead of {bytes_each} each");
    }

    #[track_caller]
    fn expect_copied_at_most(&self, bytes_each: u64, count: usize) {
        let copied = self.copied / count as u64;
        assert!(copied <= bytes_each, "the node has copied {copied} bytes for each item");
    }
}

fn id(incarnation: usize, sequence: usize) -> RumorId {
    RumorId { origin: NodeId(1), incarnation: incarnation as u64, sequence: sequence as u64 }
}

fn holding(count: usize) -> Counted {
    let mut node = Counted::new();
    node.restore((1..=count).map(|sequence| id(1, sequence)));
    node
}

/// The store and the stream need 26 bytes. Lists that doubled would take up to twice that.
#[test]
fn a_long_history_takes_a_quarter_more_memory_than_it_needs_at_most() {
    for count in [4_097, 8_193, COUNT] {
        let node = holding(count);
        node.expect_at_most(33, count);
        node.expect_copied_at_most(200, count);
    }
}

#[test]
fn a_small_value_takes_about_45_bytes() {
    let mut node = Counted::new();
    for value in 0..COUNT as u32 {
        node.give(|| Input::Broadcast(Payload::new(&value.to_le_bytes())));
    }
    node.expect_at_most(50, COUNT);
    node.expect_copied_at_most(200, COUNT);
}

/// The newest values of keys outlive the payloads around them, and are then replaced in any order.
#[test]
fn payloads_that_outlive_their_neighbors_take_little_more_memory_than_others() {
    for is_backward in [false, true] {
        let mut node = holding(COUNT);
        let mut places = Vec::from_iter(0..COUNT);
        if is_backward {
            places.reverse();
        }
        while places.len() > 20 {
            // A third of the payloads go, evenly spread.
            let mut turn = (0..3).cycle();
            node.forget(places.extract_if(.., |_| turn.next() == Some(0)));
            node.expect_at_most(48, places.len());
        }
        node.expect_copied_at_most(500, COUNT);
        node.node.check_invariants();
    }
}

#[test]
fn payloads_that_expire_in_order_are_copied_only_a_few_times() {
    let mut node = holding(COUNT);
    for left in (0..COUNT).step_by(1_000).rev() {
        node.forget(COUNT - left - 1_000..COUNT - left);
        node.expect_at_most(40, left);
    }
    node.expect_copied_at_most(250, COUNT);
}

#[test]
fn rumors_that_the_node_has_missed_take_no_memory() {
    let mut node = holding(1_000);
    for upto in (1_000..).step_by(100).take(200).chain([u32::MAX.into()]) {
        let missed = StreamDigest { origin: NodeId(1), incarnation: 1, upto, beyond: vec![] };
        node.count(|node, _| _ = node.give_up(&missed));
        node.expect_at_most(48, 1_000);
    }
}

#[test]
fn a_damaged_payload_leaves_nothing_behind_once_it_is_forgotten() {
    let mut node = holding(1_000);
    for place in 0..1_000 {
        node.give(|| Input::Unreadable(place));
        node.count(|node, _| node.report_lost(place));
    }
    node.forget(0..1_000);
    node.expect_at_most(0, 0);
}

#[test]
fn streams_that_are_dropped_make_room_for_new_ones() {
    let (mut node, each) = (Counted::new(), 300);
    for first in (0..10).map(|turn| turn * each) {
        node.restore((first..first + each).map(|start| id(start, 1)));
        node.forget(first..first + each);
        node.count(|node, _| _ = node.retire(0, 0));
        node.expect_at_most(200, each);
    }
    node.expect_copied_at_most(600, 10 * each);
}

#[test]
fn dropped_streams_add_nothing_to_the_cost_of_a_digest() {
    let mut node = Counted::new();
    node.restore((0..300).map(|start| id(start, 1)));
    node.forget(0..300);
    node.node.retire(0, 0);
    let copied = measure(|| assert_eq!(node.node.held(), [])).bytes_total;
    assert!(copied < 1_024, "an empty digest takes {copied} bytes");
}
