//! While a long packet advances on a link, no acknowledgement is overdue there.

use gossiper_core::{NodeId, Notice, POSTPONED_MAX, Payload, Unfinished};

use crate::dialogue::{
    ARRIVING, Dialogue, Sent, id, keeping, push_kept, sequences, showing, sign_of_life, stream,
    times,
};
use crate::trees::SMALL;

/// A value that fills a frame by itself.
pub(crate) const BULK: usize = 40 << 10;
pub(crate) const MEGABYTE: usize = 1_000_000;

/// A hub that has just sent a value to its only neighbor, node 1.
fn sending(size: usize) -> Dialogue {
    let mut hub = Dialogue::in_star(0, 2, keeping());
    hub.add_kept(1, size);
    hub.take_one();
    hub
}

/// Returns how many milliseconds pass from now until the node gives up on a silent neighbor.
fn time_to_bypass(node: &mut Dialogue) -> u64 {
    let start = node.now();
    assert_eq!(node.failures, []);
    node.wait(20_000);
    node.failures[0].0 - start
}

#[test]
fn a_frozen_neighbor_is_bypassed_as_quickly_while_packets_advance_on_other_links() {
    let failures = |has_progress: bool| {
        let mut hub = Dialogue::in_star(0, 3, keeping());
        hub.add_kept(1, SMALL);
        let sent = hub.take();
        hub.acknowledge(&sent[1]);
        for _ in 0..10 {
            hub.wait(100);
            if has_progress {
                hub.report_arriving(2, MEGABYTE);
                hub.receive_notice(2, ARRIVING);
                hub.receive_notice(2, Notice::Coming);
            }
        }
        hub.failures.clone()
    };
    assert_eq!([false, true].map(failures), [[(1_500, 1)]; 2]);
}

#[test]
fn each_further_link_with_lingering_bulk_data_extends_the_time_out_up_to_a_limit() {
    for (neighbors, size, ms) in
        [(1, BULK, 500), (11, SMALL, 500), (11, BULK, 1_500), (24, BULK, 2_000)]
    {
        let mut hub = Dialogue::in_star(0, neighbors + 1, keeping());
        // Each large value has another relay.
        hub.add_kept(neighbors as usize, size);
        assert_eq!(time_to_bypass(&mut hub), ms, "{neighbors} neighbors get {size} bytes");
    }
}

#[test]
fn bulk_data_that_other_neighbors_acknowledge_promptly_does_not_extend_the_time_out() {
    let mut hub = Dialogue::in_star(0, 12, keeping());
    let start = hub.now();
    while hub.failures.is_empty() {
        hub.add_kept(11, BULK);
        let sent = hub.take_if(|sent| sent.to != 1);
        hub.wait(100);
        sent.iter().for_each(|sent| hub.acknowledge(sent));
    }
    assert_eq!((hub.failures[0].0 - start, hub.failures[0].1), (500, 1));
}

#[test]
fn small_frames_that_pile_up_for_dead_neighbors_do_not_extend_the_time_out() {
    let [one, eleven] = [1, 11].map(|neighbors| {
        let mut hub = Dialogue::in_star(0, neighbors + 1, keeping());
        let start = hub.now();
        while hub.failures.is_empty() {
            hub.add_kept(1, 900);
            hub.wait(20);
        }
        hub.failures[0].0 - start
    });
    assert_eq!(eleven, one);
}

#[test]
fn dead_relays_do_not_extend_each_others_time_outs_once_a_link_has_proved_fast() {
    let mut hub = Dialogue::in_star(0, 12, keeping());
    hub.add_kept(11, BULK);
    let sent = hub.take_if(|sent| sent.to == 1);
    hub.acknowledge(&sent[0]);
    assert_eq!(time_to_bypass(&mut hub), 500);
}

#[test]
fn a_neighbor_that_freezes_during_a_long_packet_is_bypassed_one_time_out_later() {
    let mut hub = sending(MEGABYTE);
    hub.wait_sending_to(800, &[1]);
    assert_eq!(time_to_bypass(&mut hub), 500);
    assert_eq!(times(&hub.take_if(Sent::has_rumors)), [0_u64; 0], "progress is no answer");
}

#[test]
fn progress_before_a_frame_does_not_extend_its_time_out() {
    let mut hub = Dialogue::in_star(0, 2, keeping());
    hub.wait_sending_to(5_000, &[1]);
    hub.add_kept(1, MEGABYTE);
    assert_eq!(time_to_bypass(&mut hub), 500);
}

#[test]
fn a_value_that_advances_for_many_time_outs_is_sent_once() {
    let mut hub = sending(MEGABYTE);
    hub.wait_sending_to(8_000, &[1]);
    hub.expect_silence_for(0);
    assert_eq!((hub.failures.len(), hub.awaited()), (0, 1));
}

#[test]
fn an_acknowledgement_may_wait_behind_a_long_packet_from_the_neighbor() {
    let mut hub = sending(SMALL);
    for _ in 0..80 {
        hub.expect_silence_for(100);
        hub.report_arriving(1, MEGABYTE);
    }
    assert_eq!((hub.failures.len(), hub.awaited()), (0, 1));
}

#[test]
fn a_packet_may_stall_for_half_as_long_as_it_has_advanced_but_at_most_one_and_a_half_seconds() {
    for (advanced_ms, stall_ms) in [(2_000, 1_000), (6_000, 1_500)] {
        let mut hub = sending(MEGABYTE);
        hub.wait_sending_to(advanced_ms, &[1]);
        assert_eq!(time_to_bypass(&mut hub), stall_ms);
    }
}

#[test]
fn a_packet_may_stall_for_two_of_the_shortest_round_trips() {
    let mut hub = Dialogue::in_star(0, 2, keeping());
    for round_trip in [450, 400, 450] {
        hub.add_kept(1, SMALL);
        hub.wait(round_trip);
        let sent = hub.take_one();
        hub.acknowledge(&sent);
    }
    hub.add_kept(1, MEGABYTE);
    hub.wait_sending_to(1_000, &[1]);
    assert_eq!(time_to_bypass(&mut hub), 800);
}

#[test]
fn steady_progress_postpones_the_retry_of_a_lost_frame_only_for_a_bounded_time() {
    let mut hub = sending(SMALL);
    let (start, bound) = (hub.now(), POSTPONED_MAX.as_millis() as u64);
    while hub.now() - start < 2 * bound {
        hub.wait(250);
        hub.report_arriving(1, MEGABYTE);
    }
    let retries = times(&hub.take_if(Sent::has_rumors));
    assert!((bound..=bound + 1_500).contains(&(retries[0] - start)), "{retries:?}");
}

#[test]
fn one_packet_that_keeps_growing_is_never_overdue_in_either_direction() {
    let reports: [fn(&mut Dialogue, usize); 2] = [
        |hub, arrived| hub.receive_notice(1, Notice::Arriving { arrived }),
        |hub, arrived| hub.report_arriving(1, 2 * arrived),
    ];
    for report in reports {
        let mut hub = sending(MEGABYTE);
        for arrived in 1..400 {
            hub.expect_silence_for(250);
            report(&mut hub, arrived);
        }
        assert_eq!(time_to_bypass(&mut hub), 1_500);
    }
}

#[test]
fn a_neighbor_whose_last_frame_has_crossed_steady_values_is_bypassed_after_two_time_outs() {
    for me in [0, 1] {
        let mut node = Dialogue::in_star(me, 2, keeping());
        let start = node.now();
        for turn in 0..200 {
            node.add_kept(1, SMALL);
            node.wait(20);
            if turn == 0 {
                node.receive(1 - me, sign_of_life());
            }
        }
        assert_eq!(node.failures[0].0 - start, 260 + 2 * 500, "node {me}");
    }
}

#[test]
fn a_suspect_that_is_back_gets_a_digest_at_once() {
    let mut hub = sending(SMALL);
    hub.wait(600);
    let probe = hub.take_if(Sent::has_digest).pop().expect("the hub probes its suspect");
    hub.acknowledge(&probe);
    assert_eq!(times(&hub.take_if(Sent::has_digest)), [hub.now()]);
}

#[test]
fn a_staged_value_leaves_only_when_the_host_releases_it_and_holds_up_no_other() {
    let mut hub = Dialogue::in_star(0, 3, keeping());
    hub.bench.call(|node, now, outbox| node.stage(now, &Payload::kept(SMALL), outbox));
    hub.receive(1, push_kept(&[id(1, 7)], SMALL));
    let forward = hub.take_one();
    hub.acknowledge(&forward);
    hub.receive(2, showing([stream(1, 7)]));
    hub.wait_in_agreement(5_000);
    assert_eq!((forward.sequences(), sequences(&hub.take())), (vec![7], vec![]));
    hub.bench.node.release(1);
    hub.wait(0);
    assert_eq!(sequences(&hub.take()), [1, 1]);
}

#[test]
fn the_sender_of_a_long_packet_hears_of_its_progress_even_without_a_link() {
    let mut leaf = Dialogue::in_star(1, 3, keeping());
    leaf.report_arriving(0, SMALL);
    leaf.report_arriving(2, MEGABYTE);
    assert_eq!(
        leaf.bench.take_notices(),
        [
            (0, Notice::Arriving { arrived: SMALL / 2 }),
            (2, Notice::Arriving { arrived: MEGABYTE / 2 })
        ]
    );
}

#[test]
fn a_notice_waits_in_the_outbox_like_an_output() {
    let mut leaf = Dialogue::in_star(1, 3, keeping());
    leaf.bench.call(|node, now, outbox| {
        node.on_arriving(now, NodeId(0), Unfinished { arrived: 1, len: SMALL }, outbox);
        assert!(!outbox.is_empty());
        assert_eq!((outbox.drain().count(), outbox.drain_notices().count()), (0, 1));
        assert!(outbox.is_empty());
    });
    assert_eq!(leaf.bench.node.next_wakeup(), Some(leaf.bench.now));
}

#[test]
fn a_neighbor_hears_that_its_values_wait_for_an_acknowledgement_behind_its_own_bulk_data() {
    // The first megabyte fills the link, so only a second one waits.
    for (values, is_told) in [(2, true), (1, false)] {
        let mut hub = Dialogue::in_pair();
        hub.add_kept(values, MEGABYTE);
        hub.wait(100);
        hub.report_arriving(1, BULK);
        let notices = hub.bench.take_notices();
        assert_eq!(notices.contains(&(1, Notice::Coming)), is_told, "{values} values");
    }
}
