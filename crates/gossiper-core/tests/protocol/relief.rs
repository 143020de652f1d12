//! A faster node delivers a large value in place of a slow relay.
//!
//! In these clusters of four, the large values of node 0 take turns: rumor 1 goes to the relay 2, rumor 2 to
//! the relay 3, rumor 3 to the relay 1, and so on. A relay's children are the other two nodes.

use std::time::Duration;

use gossiper_core::{Acked, Frame, Input, NodeId, Notice};

use crate::dialogue::{
    ARRIVING, Dialogue, Sent, acknowledging, id, keeping, push_kept, receivers, sequences, unlinked,
};
use crate::progress::{BULK, MEGABYTE};
use crate::support::bench::agreeing_answer;
use crate::trees::{LARGE, SMALL};

/// The smallest frame that measures its link.
const MEASURED: usize = 8 << 10;

pub(crate) fn served(to: u64, sequence: u64) -> Notice {
    Notice::Served { to: NodeId(to), rumors: vec![id(0, sequence)] }
}

fn slow(to: u64, sequence: u64, pace_ms: u64) -> Notice {
    let pace = Duration::from_millis(pace_ms);
    Notice::Slow { to: NodeId(to), rumors: vec![id(0, sequence)], pace }
}

/// Takes the notices, and returns those about slow relays.
pub(crate) fn relief_notices(node: &mut Dialogue) -> Vec<(u64, Notice)> {
    let mut notices = node.bench.take_notices();
    notices.retain(|(_, notice)| matches!(notice, Notice::Served { .. } | Notice::Slow { .. }));
    notices
}

/// Takes the frames, and returns the peers that get a value.
pub(crate) fn pushed_to(node: &mut Dialogue) -> Vec<u64> {
    receivers(&node.take_if(Sent::has_rumors))
}

/// Node 0 publishes a value, which takes this long to reach its relay. The relay reports no progress.
fn measure(origin: &mut Dialogue, size: usize, ms: u64) {
    origin.add_kept(1, size);
    let sent = origin.take_one();
    origin.wait(ms);
    origin.acknowledge(&sent);
}

/// Node 0, after a megabyte has taken these times to the nodes 2, 3, and 1, in that order. No link has
/// measured its bare round trip, because a long packet has held up each answer.
fn measured(times_ms: &[u64]) -> Dialogue {
    let mut origin = Dialogue::in_star(0, 4, keeping());
    for &ms in times_ms {
        origin.add_kept(1, MEGABYTE);
        let sent = origin.take_one();
        for _ in 0..ms / 50 {
            origin.wait(50);
            origin.report_arriving(sent.to, SMALL);
        }
        origin.acknowledge(&sent);
    }
    origin
}

/// Node 0 publishes a value that advances toward its relay for up to 2 s. Returns after how many milliseconds
/// node 0 serves each child.
fn reliefs(origin: &mut Dialogue, size: usize) -> Vec<(u64, u64)> {
    origin.add_kept(1, size);
    let push = origin.take_one();
    for _ in 0..20 {
        origin.wait_in_agreement(100);
        origin.receive_notice(push.to, ARRIVING);
        origin.wait_in_agreement(0);
    }
    origin.take_if(Sent::has_rumors).iter().map(|sent| (sent.to, sent.at - push.at)).collect()
}

/// Node 2, which has just passed rumor 1 on to its children.
fn relaying(size: usize) -> (Dialogue, Vec<Sent>) {
    let mut relay = Dialogue::in_star(2, 4, keeping());
    relay.receive(0, push_kept(&[id(0, 1)], size));
    let pushes = relay.take_if(Sent::has_rumors);
    assert_eq!(receivers(&pushes), [1, 3]);
    (relay, pushes)
}

#[test]
fn a_sender_without_a_measurement_tries_one_child_after_a_time_out_and_then_the_others() {
    let mut origin = measured(&[]);
    origin.add_kept(1, MEGABYTE);
    origin.wait_sending_to(400, &[2]);
    assert_eq!(pushed_to(&mut origin), [2]);
    origin.wait_sending_to(400, &[2]);
    let first_try = origin.take_if(Sent::has_rumors).remove(0);
    assert_eq!(relief_notices(&mut origin), [(2, served(1, 1))]);
    origin.acknowledge(&first_try);
    origin.wait_sending_to(100, &[2]);
    assert_eq!(relief_notices(&mut origin), [(2, served(3, 1))]);
}

#[test]
fn a_sender_serves_a_queue_of_any_length_once() {
    // Each value has two children, so the node can't remember all these deliveries.
    const VALUES: usize = 9_000;
    let mut origin = measured(&[100; 3]);
    let answer = |sent: &Sent| (sent.to != 2).then(|| agreeing_answer(&sent.frame));
    for _ in 0..VALUES / 10 {
        origin.add_kept(10, BULK);
        let pushes = origin.take_if(|sent| sent.to != 2);
        pushes.iter().for_each(|push| origin.acknowledge(push));
        origin.wait_answering(0, answer);
    }
    for _ in 0..20 {
        origin.wait_answering(100, answer);
        origin.receive_notice(2, ARRIVING);
    }
    let served = relief_notices(&mut origin).into_iter().map(|(_, notice)| match notice {
        Notice::Served { rumors, .. } => rumors.len(),
        _ => panic!("{notice:?}"),
    });
    assert_eq!(Vec::from_iter(served), [VALUES / 3; 2]);
}

#[test]
fn a_relay_does_not_seem_slow_because_its_answers_wait_behind_its_own_long_packet() {
    for (blind_ms, expected) in [(3_000, vec![]), (20_000, vec![1, 3])] {
        let mut origin = measured(&[1_000; 3]);
        origin.add_kept(1, MEGABYTE);
        origin.wait_sending_to(1_000, &[2]);
        for arrived in 1..=blind_ms / 100 {
            origin.wait(100);
            origin.report_arriving(2, 2 * arrived);
        }
        origin.take();
        origin.receive_notice(2, ARRIVING);
        assert_eq!(pushed_to(&mut origin), expected, "after {blind_ms} ms");
    }
}

#[test]
fn a_sender_that_is_slow_on_several_links_serves_no_one() {
    let mut origin = Dialogue::in_star(0, 4, keeping());
    origin.add_kept(2, MEGABYTE);
    assert_eq!(pushed_to(&mut origin), [2, 3]);
    origin.wait_sending_to(3_000, &[2, 3]);
    assert_eq!((pushed_to(&mut origin), relief_notices(&mut origin)), (vec![], vec![]));
}

#[test]
fn a_child_is_served_once_the_relays_link_has_taken_more_than_twice_as_long_as_the_childs() {
    assert_eq!(reliefs(&mut measured(&[100, 400, 700]), MEGABYTE), [(3, 900), (1, 1_500)]);
    assert_eq!(reliefs(&mut measured(&[100, 400, 700]), MEGABYTE / 2), [(3, 500), (1, 800)]);
}

#[test]
fn equally_slow_links_cause_no_relief() {
    let mut origin = measured(&[2_000; 3]);
    assert_eq!((reliefs(&mut origin, MEGABYTE), relief_notices(&mut origin)), (vec![], vec![]));
}

#[test]
fn a_relay_that_was_slow_before_is_relieved_at_its_first_report_if_the_value_will_take_a_time_out()
{
    // The relay's own packets have filled that time, so an eighth of it counts: 2 s for a megabyte.
    assert_eq!(reliefs(&mut measured(&[16_000, 100, 100]), MEGABYTE / 4), [(1, 100), (3, 100)]);
    assert_eq!(reliefs(&mut measured(&[16_000, 100, 100]), MEGABYTE / 5), [(1, 500), (3, 500)]);
}

#[test]
fn a_link_without_a_measurement_counts_like_the_fastest_other_link() {
    // The relay is node 1, and its own earlier speed says nothing about the link to node 4.
    let mut origin = measured(&[700, 400, 50]);
    origin.give(Input::PeerUp(NodeId(4)));
    origin.wait_in_agreement(0);
    origin.take();
    // Among five members, rumor 8 has the relay 1.
    (4..8).for_each(|_| measure(&mut origin, MEASURED - 1, 0));
    assert_eq!(reliefs(&mut origin, MEGABYTE), [(3, 900), (4, 900), (2, 1_500)]);
}

#[test]
fn a_relay_sends_no_second_copy_to_a_child_that_its_sender_has_served() {
    let mut relay = Dialogue::in_star(2, 4, keeping());
    relay.report_arriving(0, MEGABYTE);
    // The notice travels behind the value.
    relay.receive(0, push_kept(&[id(0, 1)], MEGABYTE));
    relay.wait(9);
    relay.receive_notice(0, served(3, 1));
    assert_eq!((pushed_to(&mut relay), relay.bench.node.is_holding_back()), (vec![], true));
    relay.wait(1);
    assert_eq!((pushed_to(&mut relay), relay.bench.node.is_holding_back()), (vec![1], false));
}

#[test]
fn a_relay_holds_back_only_the_push_that_has_arrived_slowly() {
    let mut relay = Dialogue::in_star(2, 4, keeping());
    relay.report_arriving(0, MEGABYTE);
    relay.receive(0, Frame { rumors: push_kept(&[id(0, 1)], BULK).rumors, ..unlinked() });
    assert_eq!(pushed_to(&mut relay), [1, 3], "no notice follows a repair");
    relay.report_arriving(3, MEGABYTE);
    relay.receive(0, push_kept(&[id(0, 4)], BULK));
    assert_eq!(pushed_to(&mut relay), [1, 3]);
}

#[test]
fn a_relay_holds_back_no_small_value() {
    let mut hub = Dialogue::in_star(0, 3, keeping());
    hub.report_arriving(1, MEGABYTE);
    hub.receive(1, push_kept(&[id(1, 1)], SMALL));
    assert_eq!(pushed_to(&mut hub), [2]);
}

/// If the relay dies before it has passed the value on, the sender must still bypass it.
#[test]
fn a_relay_acknowledges_a_value_only_after_it_has_stopped_holding_it_back() {
    let mut relay = Dialogue::in_star(2, 4, keeping());
    relay.report_arriving(0, MEGABYTE);
    relay.receive(0, Frame { asks: true, ..push_kept(&[id(0, 1)], MEGABYTE) });
    relay.expect_silence_for(9);
    relay.wait(1);
    assert_eq!(receivers(&relay.take()), [0, 1, 3]);
}

#[test]
fn a_flush_sends_a_value_that_the_relay_holds_back() {
    let mut relay = Dialogue::in_star(2, 4, keeping());
    relay.report_arriving(0, MEGABYTE);
    relay.receive(0, push_kept(&[id(0, 1)], MEGABYTE));
    relay.give(Input::Flush);
    assert_eq!(pushed_to(&mut relay), [1, 3]);
}

#[test]
fn a_relay_drops_a_waiting_value_that_its_origin_has_served() {
    let (mut relay, pushes) = relaying(MEGABYTE);
    relay.receive(0, push_kept(&[id(0, 4)], MEGABYTE));
    relay.receive_notice(0, served(3, 4));
    pushes.iter().for_each(|push| relay.acknowledge(push));
    assert_eq!(pushed_to(&mut relay), [1]);
}

#[test]
fn a_relay_remembers_the_newest_4096_deliveries() {
    let mut relay = Dialogue::in_star(2, 4, keeping());
    // A repeated notice takes no further space.
    [1, 3, 3].into_iter().for_each(|to| relay.receive_notice(0, served(to, 1)));
    let rumors = (2..=4_096).map(|sequence| id(0, sequence)).collect();
    relay.receive_notice(0, Notice::Served { to: NodeId(3), rumors });
    relay.receive(0, push_kept(&[id(0, 1)], MEGABYTE));
    assert_eq!(pushed_to(&mut relay), [1]);
}

#[test]
fn a_relay_that_sends_slowly_tells_the_origin_the_pace_after_one_time_out() {
    let (mut relay, pushes) = relaying(MEGABYTE / 2);
    relay.acknowledge(&pushes[0]);
    relay.wait_sending_to(1_000, &[3]);
    // It reports every 300 ms here, and half a megabyte has taken 700 ms and then 1 s.
    assert_eq!(relief_notices(&mut relay), [(0, slow(3, 1, 1_400)), (0, slow(3, 1, 2_000))]);
}

#[test]
fn the_pace_counts_the_bytes_that_have_arrived_but_at_least_a_third() {
    for (arrived, pace_ms) in [(900_000, 600), (450_000, 1_200), (300_000, 1_800), (0, 1_800)] {
        let (mut relay, pushes) = relaying(900_000);
        relay.acknowledge(&pushes[0]);
        relay.wait_sending_to(200, &[3]);
        relay.wait(340);
        relay.receive_notice(3, Notice::Arriving { arrived });
        assert_eq!(relief_notices(&mut relay), [(0, slow(3, 1, pace_ms))]);
    }
}

#[test]
fn a_slow_relay_also_names_a_child_that_it_suspects() {
    let (mut relay, pushes) = relaying(MEGABYTE / 2);
    relay.give(Input::Unreachable(NodeId(pushes[0].to)));
    relay.wait_sending_to(700, &[3]);
    assert_eq!(relief_notices(&mut relay), [(0, slow(1, 1, 1_400)), (0, slow(3, 1, 1_400))]);
    // The relay sends a suspect no later values, so it names those, too.
    relay.receive(0, push_kept(&[id(0, 4)], MEGABYTE));
    relay.wait_sending_to(300, &[1, 3]);
    let named = relief_notices(&mut relay).into_iter().map(|(_, notice)| match notice {
        Notice::Slow { to, rumors, .. } => (to.0, rumors),
        _ => panic!("{notice:?}"),
    });
    let both = vec![id(0, 1), id(0, 4)];
    assert_eq!(Vec::from_iter(named), [(1, both.clone()), (3, both)]);
}

#[test]
fn the_pace_leaves_out_the_time_that_the_relays_other_links_have_taken() {
    let mut relay = Dialogue::in_star(2, 5, keeping());
    relay.receive(0, push_kept(&[id(0, 1)], MEGABYTE));
    let pushes = relay.take_if(Sent::has_rumors);
    [1, 3, 4].into_iter().for_each(|child| relay.receive_notice(child, ARRIVING));
    relay.wait_sending_to(600, &[1, 3, 4]);
    let paces = relief_notices(&mut relay).into_iter().map(|(_, notice)| match notice {
        Notice::Slow { pace, .. } => pace.as_millis(),
        _ => panic!("{notice:?}"),
    });
    // The other two children have last reported at 500 ms.
    assert_eq!(Vec::from_iter(paces), [200, 166, 166]);
    // The next value has the bandwidth for itself.
    pushes.iter().for_each(|push| relay.acknowledge(push));
    [1, 4].into_iter().for_each(|child| relay.receive_notice(0, served(child, 5)));
    relay.receive(0, push_kept(&[id(0, 5)], MEGABYTE));
    relay.wait_sending_to(600, &[3]);
    assert_eq!(relief_notices(&mut relay), [(0, slow(3, 5, 600))]);
}

#[test]
fn the_pace_leaves_out_the_round_trip_and_the_time_behind_an_earlier_frame() {
    let mut relay = Dialogue::in_star(2, 3, keeping());
    relay.receive(0, push_kept(&[id(0, 1)], BULK));
    relay.wait(40);
    let first = relay.take_if(Sent::has_rumors).remove(0);
    relay.acknowledge(&first);
    relay.receive(0, push_kept(&[id(0, 3)], BULK));
    relay.receive(0, push_kept(&[id(0, 5)], MEGABYTE));
    let pushes = relay.take_if(Sent::has_rumors);
    relay.wait(200);
    relay.acknowledge(&pushes[0]);
    relay.wait_sending_to(400, &[1]);
    assert_eq!(relief_notices(&mut relay), [(0, slow(1, 5, 400))]);
    relay.acknowledge(&pushes[1]);
    relay.receive(0, push_kept(&[id(0, 7)], MEGABYTE));
    relay.wait_sending_to(600, &[1]);
    assert_eq!(relief_notices(&mut relay), [(0, slow(1, 7, 560))]);
}

#[test]
fn an_empty_value_ahead_of_a_large_one_does_not_count_for_the_pace() {
    let mut relay = Dialogue::in_star(0, 3, keeping());
    relay.add_kept(1, 0);
    relay.receive(2, push_kept(&[id(2, 2)], MEGABYTE));
    let to_origin = relay.take_if(|sent| sent.to == 2);
    to_origin.iter().for_each(|sent| relay.acknowledge(sent));
    relay.wait_sending_to(700, &[1]);
    let (to, rumors, pace) = (NodeId(1), vec![id(2, 2)], Duration::from_millis(700));
    assert_eq!(relief_notices(&mut relay), [(2, Notice::Slow { to, rumors, pace })]);
}

#[test]
fn a_measurement_counts_the_acknowledged_bytes_and_not_the_delay_of_the_answer() {
    let mut origin = Dialogue::in_star(0, 2, keeping());
    origin.add_kept(1, BULK);
    origin.add_kept(1, MEGABYTE);
    let first = origin.take().remove(0);
    origin.wait(100);
    origin.report_arriving(1, SMALL);
    origin.wait(300);
    let acked = acknowledging([&first]).acked.expect("it is an answer");
    let acked = Some(Acked { delay: Duration::from_millis(300), ..acked });
    origin.receive(1, Frame { acked, ..acknowledging([]) });
    // 40 KiB in 100 ms are a megabyte in 2,441 ms, and an origin must be three times as fast as a relay.
    origin.give(Input::PeerUp(NodeId(2)));
    for (pace_ms, expected) in [(7_324, vec![]), (7_325, vec![(1, served(2, 1))])] {
        origin.receive_notice(1, slow(2, 1, pace_ms));
        assert_eq!(relief_notices(&mut origin), expected);
    }
}

#[test]
fn a_report_names_only_large_values_and_at_most_the_64_oldest() {
    let mut hub = Dialogue::in_star(0, 3, keeping());
    hub.receive(2, push_kept(&[id(2, 1)], SMALL));
    // Rumors of this size take the same tree in runs of 32, and every other run has the relay 0.
    let large = Vec::from_iter(
        (2..200).filter(|sequence| sequence / 32 % 2 == 0).map(|sequence| id(2, sequence)),
    );
    large.chunks(32).for_each(|ids| hub.receive(2, push_kept(ids, LARGE)));
    hub.wait_sending_to(700, &[1]);
    let [(2, Notice::Slow { rumors, .. })] = &relief_notices(&mut hub)[..] else {
        panic!("no report")
    };
    assert_eq!(rumors[..], large[..64]);
}

#[test]
fn an_origin_serves_the_child_of_a_relay_that_is_more_than_three_times_slower_and_does_so_once() {
    let mut origin = measured(&[100, 200, 100]);
    origin.receive_notice(2, slow(3, 1, 600));
    origin.expect_silence_for(0);
    for expected in [vec![(2, served(3, 1))], vec![]] {
        origin.receive_notice(2, slow(3, 1, 601));
        assert_eq!(relief_notices(&mut origin), expected);
    }
    let sent = origin.take();
    assert_eq!((receivers(&sent), sequences(&sent)), (vec![3], vec![1]));
}

#[test]
fn an_origin_does_not_step_in_where_its_own_link_cannot_take_the_value_at_once() {
    type Obstacle = fn(&mut Dialogue);
    let obstacles: [(&str, Obstacle); 4] = [
        ("a suspect", |origin| origin.give(Input::Unreachable(NodeId(3)))),
        ("a former member", |origin| origin.give(Input::PeerDown(NodeId(3)))),
        ("a forgotten value", |origin| origin.give(Input::Forget(vec![0]))),
        ("a full link", |origin| {
            origin.add_kept(1, MEGABYTE);
            origin.receive_notice(3, ARRIVING);
        }),
    ];
    for (case, obstacle) in obstacles {
        let mut origin = measured(&[100]);
        obstacle(&mut origin);
        origin.receive_notice(2, slow(3, 1, 10_000));
        assert_eq!(relief_notices(&mut origin), [], "{case}");
    }
}

#[test]
fn an_origin_needs_a_measurement_with_bulk_data_before_it_steps_in() {
    for (size, expected) in [(MEASURED - 1, vec![]), (MEASURED, vec![(2, served(3, 1))])] {
        let mut origin = Dialogue::in_star(0, 4, keeping());
        measure(&mut origin, size, 10);
        origin.receive_notice(2, slow(3, 1, 10_000));
        assert_eq!(relief_notices(&mut origin), expected, "{size} bytes");
    }
}

#[test]
fn a_link_gets_one_value_first_and_further_ones_once_it_is_measured() {
    let mut origin = measured(&[100; 3]);
    origin.give(Input::PeerUp(NodeId(4)));
    origin.wait_in_agreement(0);
    origin.take();
    let rumors = Vec::from_iter((1..=3).map(|sequence| id(0, sequence)));
    let report = Notice::Slow { to: NodeId(4), rumors: rumors.clone(), pace: Duration::MAX };
    for expected in [vec![(2, served(4, 1))], vec![]] {
        origin.receive_notice(2, report.clone());
        assert_eq!(relief_notices(&mut origin), expected);
    }
    let first = origin.take_one();
    origin.acknowledge(&first);
    origin.receive_notice(2, report);
    let rest = Notice::Served { to: NodeId(4), rumors: rumors[1..].to_vec() };
    assert_eq!(relief_notices(&mut origin), [(2, rest)]);
}
