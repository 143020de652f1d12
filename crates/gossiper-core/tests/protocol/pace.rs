//! When values leave a node, and how many of them at once.

use gossiper_core::{Config, Frame, Input, NodeId, Strategy, Topology};

use crate::dialogue::{Dialogue, Sent, only_links, pauses, receivers, sign_of_life, times};
use crate::support::bench::{Bench, messages};
use crate::support::config;

/// Broadcasts a value every so many milliseconds. Returns the frames, which the neighbor acknowledges.
fn batches(period: u64, count: usize) -> Vec<Sent> {
    let (mut root, mut batches) = (Dialogue::in_star(0, 2, only_links()), Vec::new());
    for _ in 0..count {
        root.broadcast();
        root.wait(period);
        batches.extend(root.take());
        root.acknowledge(batches.last().expect("the first value leaves at once"));
    }
    batches
}

#[test]
fn values_that_come_a_little_faster_than_the_pace_leave_one_by_one() {
    assert_eq!(pauses(&batches(95, 100)), [95; 99]);
}

/// If the latency equaled the time between batches, each value would just miss a batch at each hop.
#[test]
fn under_load_batches_leave_a_little_slower_than_the_pace() {
    let pauses = pauses(&batches(10, 200));
    assert!(pauses[4..].iter().all(|pause| (101..120).contains(pause)), "{pauses:?}");
}

#[test]
fn the_first_value_after_a_burst_waits_less_than_the_pace_however_many_answers_have_gone_out() {
    let mut root = Dialogue::in_star(0, 2, only_links());
    for number in 2..12 {
        root.receive(1, Frame { number, asks: true, ..sign_of_life() });
    }
    (0..5).for_each(|_| root.broadcast());
    root.wait(99);
    let times = times(&root.take_if(Sent::has_rumors));
    assert!(matches!(times[..], [1_000, 1_000, 1_000, 1_000, 1_050..1_100]), "{times:?}");
}

#[test]
fn a_batch_for_thousands_of_neighbors_comes_out_a_part_at_a_time_but_without_a_pause() {
    let neighbors = Vec::from_iter((1..4_200).map(NodeId));
    let config = Config { only_frames: true, ..config(Strategy::Tree) };
    let mut hub = Bench::new(0, 4_200, config);
    hub.give(Input::Topology(Topology::own_links(NodeId(0), &neighbors, false)));
    let first = messages(hub.broadcast("7")).len();
    let (waited_ms, rest) = hub.wake();
    assert!(first < neighbors.len());
    assert_eq!((waited_ms, first + messages(rest).len()), (0, neighbors.len()));
}

#[test]
fn an_acknowledgement_does_not_wait_for_the_pace_if_no_value_does() {
    let mut root = Dialogue::in_star(0, 2, only_links());
    (0..4).for_each(|_| root.broadcast());
    root.take();
    root.receive(1, Frame { number: 2, asks: true, ..sign_of_life() });
    assert_eq!(receivers(&root.take()), [1]);
}

#[test]
fn twelve_plain_pushes_may_await_the_answer_that_shows_whether_a_neighbor_speaks_frames() {
    let mut root = Dialogue::new(Bench::new(0, 2, config(Strategy::Tree)));
    (0..20).for_each(|_| root.broadcast());
    root.wait(400);
    assert_eq!((root.plain.len(), root.bench.node.is_holding_back()), (12, true));
}
