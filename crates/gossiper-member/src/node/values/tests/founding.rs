//! When empty nodes may be current. In most tests, node 0 has the data.

use super::*;
use crate::node::Awaited;

/// Longer than reads wait.
const LONG: Duration = Duration::from_secs(40);

/// Runs for a long time, in which none of these nodes may be current.
fn assert_stay_isolated(cluster: &mut Cluster, nodes: &[usize]) {
    let end = cluster.now.at + LONG;
    cluster.run_until(|it| {
        assert!(nodes.iter().all(|&at| it.status(at).currency != CaughtUp));
        it.now.at >= end
    });
    for &at in nodes {
        assert_eq!((cluster.status(at).currency, cluster.status(at).has_values), (Isolated, true));
    }
}

fn run_until_current(cluster: &mut Cluster, nodes: &[usize]) -> Duration {
    cluster.run_until(|it| nodes.iter().all(|&at| it.status(at).currency == CaughtUp))
}

/// Nodes 1 and 2 name each other, and node 1 also names node 0, which is silent.
fn pair_with_a_silent_seed(size: usize) -> Cluster {
    let mut cluster = flag_behind_history(size);
    cluster.set_seeds(1, &[None, Some(2)]);
    cluster.set_seeds(2, &[Some(1)]);
    cluster.connect(1, 2);
    cluster
}

#[test]
fn reads_wait_as_long_as_at_a_lone_joiner_and_the_group_says_why() {
    let mut cluster = pair_with_a_silent_seed(3);
    assert_eq!(cluster.run_until(|it| it.status(2).has_values).as_secs(), 30);
    let awaited = [1, 2].map(|at| cluster.hosts[at].node.awaited());
    let for_seed = Awaited { seeds: vec!["silent".into()], members: Vec::new() };
    assert_eq!(
        awaited,
        [for_seed, Awaited { seeds: Vec::new(), members: vec![cluster.number(1)] }]
    );
}

#[test]
fn waiting_writes_and_restarts_make_no_witness() {
    let mut cluster = pair_with_a_silent_seed(4);
    cluster.set(1, "early", "on");
    assert_stay_isolated(&mut cluster, &[1, 2]);
    cluster.set(2, "late", "on");
    for at in [1, 2] {
        cluster.crash(at);
        assert!(cluster.status(at).has_values, "reads don't wait twice");
    }
    cluster.set_seeds(1, &[None, Some(2)]);
    cluster.set_seeds(2, &[Some(1)]);
    cluster.connect(1, 2);
    join(&mut cluster, 3, 2);
    cluster.connect(3, 1);
    assert_stay_isolated(&mut cluster, &[1, 2, 3]);
}

#[test]
fn a_witness_makes_the_whole_group_current_but_only_with_its_values() {
    for waited in [3 * SECOND, LONG] {
        let mut cluster = pair_with_a_silent_seed(3);
        cluster.run_for(waited);
        cluster.connect(1, 0);
        run_until_current(&mut cluster, &[2]);
        assert_eq!(cluster.get(2, "flags", "kill").unwrap(), "current");
        assert_eq!(cluster.hosts[1].node.awaited(), Awaited::default());
    }
}

#[test]
fn a_seed_that_is_still_sending_its_values_has_not_answered_for_the_group() {
    let mut cluster = pair_with_a_silent_seed(3);
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Values(Exchange::Part(_))));
    cluster.connect(1, 0);
    cluster.set_seeds(1, &[Some(0), Some(2)]);
    assert_stay_isolated(&mut cluster, &[2]);
}

#[test]
fn a_restart_without_the_silent_seed_ends_the_wait_for_good() {
    let mut cluster = pair_with_a_silent_seed(3);
    assert_stay_isolated(&mut cluster, &[1, 2]);
    for seeds in [&[Some(2)][..], &[None, Some(2)]] {
        cluster.crash(1);
        cluster.set_seeds(1, seeds);
        cluster.connect(1, 2);
        assert!(run_until_current(&mut cluster, &[1, 2]) < 2 * SECOND);
        cluster.run_for(2 * SECOND);
    }
}

#[test]
fn a_member_that_goes_down_takes_its_silent_seed_along_only_if_it_is_forgotten() {
    let mut cluster = flag_behind_history(4);
    cluster.set_seeds(1, &[None, Some(2)]);
    cluster.set_seeds(2, &[Some(3)]);
    cluster.set_seeds(3, &[Some(2)]);
    [(1, 2), (1, 3), (2, 3)].into_iter().for_each(|(one, other)| cluster.connect(one, other));
    cluster.run_for(SECOND);
    cluster.crash(1);
    assert_stay_isolated(&mut cluster, &[2, 3]);
    [2, 3].into_iter().for_each(|at| cluster.tell(at, 1, Event::Left));
    run_until_current(&mut cluster, &[2, 3]);
}

#[test]
fn a_member_that_is_down_is_not_awaited_if_it_has_no_seed_of_its_own() {
    let mut cluster = Cluster::new(3);
    cluster.set_seeds(0, &[None, Some(1)]);
    cluster.set_seeds(1, &[Some(0)]);
    cluster.set_seeds(2, &[Some(1)]);
    [(0, 1), (0, 2), (1, 2)].into_iter().for_each(|(one, other)| cluster.connect(one, other));
    cluster.run_for(SECOND);
    cluster.crash(2);
    cluster.set_seeds(0, &[Some(1)]);
    run_until_current(&mut cluster, &[0, 1]);
}

#[test]
fn a_chain_of_nodes_founds_a_cluster_unless_its_far_end_has_a_silent_seed() {
    let mut cluster = Cluster::new(3);
    cluster.set_seeds(0, &[None, Some(1)]);
    cluster.set_seeds(1, &[Some(2)]);
    cluster.set_seeds(2, &[Some(1)]);
    cluster.introduce(0, 2);
    cluster.connect(0, 1);
    cluster.connect(1, 2);
    assert_stay_isolated(&mut cluster, &[0, 1, 2]);
    cluster.set_seeds(0, &[Some(1)]);
    assert!(run_until_current(&mut cluster, &[0, 1, 2]) < SECOND);
}

#[test]
fn nodes_that_all_run_found_a_cluster_within_a_second_and_despite_a_lost_packet() {
    for lost in (0..24).map(Some).chain([None]) {
        let mut cluster = Cluster::new(3);
        let mut count = 0..;
        cluster.loses = Box::new(move |it| matches!(it, Packet::Values(_)) && count.next() == lost);
        for at in 0..3 {
            cluster.set_seeds(at, &[Some((at + 1) % 3), Some((at + 2) % 3)]);
        }
        (0..3).for_each(|at| cluster.connect(at, (at + 1) % 3));
        let time = run_until_current(&mut cluster, &[0, 1, 2]);
        assert!(time < if lost.is_some() { 3 * SECOND } else { SECOND }, "{time:?}");
    }
}

#[test]
fn a_node_without_seeds_founds_a_cluster_and_is_a_witness() {
    let mut cluster = Cluster::new(2);
    cluster.set_seeds(1, &[None, Some(0)]);
    cluster.connect(0, 1);
    run_until_current(&mut cluster, &[0, 1]);
}

#[test]
fn a_node_without_seeds_is_no_witness_while_it_fetches_an_older_clusters_values() {
    let mut cluster = flag_behind_history(3);
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Values(Exchange::Part(_))));
    cluster.connect(1, 0);
    cluster.run_for(SECOND);
    join(&mut cluster, 2, 1);
    assert_stay_isolated(&mut cluster, &[2]);
    assert_eq!([0, 1, 2].map(|at| cluster.status(at).lacks_cluster), [false, false, true]);
}

#[test]
fn the_last_member_of_a_group_that_has_never_been_current_is_not_current() {
    let mut cluster = pair_with_a_silent_seed(3);
    cluster.run_for(LONG);
    let [me, peer] = [1, 2].map(|at| {
        Member::new(format!("n{at}"), cluster.number(at), Key([at as u8; 32]), Vec::new())
    });
    let mut members = Members::new(me, vec![peer], cluster.now.at);
    members.remove(|_| true, cluster.now.at);
    cluster.disconnect(1, 2);
    cluster.tell(1, 2, Event::Left);
    cluster.hosts[1].node.store_members(&members);
    assert_stay_isolated(&mut cluster, &[1]);
}

#[test]
fn a_node_without_seeds_that_loses_its_first_peer_serves_as_isolated_and_names_that_peer() {
    for does_return in [true, false] {
        let mut cluster = flag_behind_history(2);
        run_until_current(&mut cluster, &[1]);
        cluster.connect(1, 0);
        cluster.disconnect(1, 0);
        cluster.run_for(SECOND);
        assert_stay_isolated(&mut cluster, &[1]);
        assert_eq!(cluster.hosts[1].node.awaited().members, [cluster.number(0)]);
        cluster.set(1, "late", "on");
        assert!(!cluster.status(1).is_proven, "a write makes no witness");
        assert!(!cluster.status(1).lacks_cluster);
        if does_return {
            cluster.connect(1, 0);
        } else {
            cluster.tell(1, 0, Event::Left);
        }
        run_until_current(&mut cluster, &[1]);
        assert_eq!(cluster.get(1, "flags", "kill").is_some(), does_return);
    }
}
