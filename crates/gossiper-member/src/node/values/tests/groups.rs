//! Generated groups of empty nodes of either shape, in which not all members are connected to each other.
//!
//! The rule: a group founds a cluster exactly when no seed is silent. From then on, a node counts the members that are up,
//! and is current exactly while those are at least half of all.

use gossiper_core::Shape;

use super::*;
use crate::node::Input;
use crate::node::tests::cluster::for_cases;

/// Gives a node the member list of a large cluster, in which these members are down.
fn list_members(cluster: &mut Cluster, at: usize, down: &[usize]) {
    let member = |it: usize| Member {
        is_down: it != at && down.contains(&it),
        ..Member::new(format!("n{it}"), cluster.number(it), Key([it as u8; 32]), Vec::new())
    };
    let others = (0..cluster.hosts.len()).filter(|&it| it != at).map(member).collect();
    let mut members = Members::new(member(at), others, cluster.now.at);
    members.set_hearsay(true, cluster.now.at);
    cluster.hosts[at].node.store_members(&members);
}

fn play(random: &mut Random) {
    let (size, is_sparse) = (3 + random.index(4), random.chance(2));
    let mut cluster = Cluster::new(size);
    // Each node names one of the two before it, and the first one names the second.
    let seed =
        |at: usize| if at == 0 { 1 } else { at - 1 - usize::from(at > 1 && random.chance(4)) };
    let seeds = Vec::from_iter((0..size).map(seed));
    let waiter = random.index(size);
    for (at, &seed) in seeds.iter().enumerate() {
        cluster.set_seeds(at, &[Some(seed), None][..if at == waiter { 2 } else { 1 }]);
    }
    for (at, &seed) in seeds.iter().enumerate() {
        if is_sparse {
            let uplink = (at > 0).then(|| cluster.number(seed));
            cluster.pass(at, Input::Member(Event::Shape(Shape::Sparse { uplink })));
            list_members(&mut cluster, at, &[]);
        } else {
            (0..at).for_each(|other| cluster.introduce(at, other));
        }
    }
    (1..size).for_each(|at| cluster.connect(at, seeds[at]));
    cluster.run_for(6 * SECOND);
    for at in 0..size {
        let (status, awaited) = (cluster.status(at), cluster.hosts[at].node.awaited());
        assert!(status.is_new && !status.is_proven && !status.has_values, "{status:?}");
        assert_eq!(status.currency, CatchingUp);
        let members = Vec::from_iter((at != waiter).then(|| cluster.number(waiter)));
        assert_eq!((awaited.seeds.len(), awaited.members), (usize::from(at == waiter), members));
    }
    cluster.set_seeds(waiter, &[Some(seeds[waiter])]);
    cluster.run_until(|it| (0..size).all(|at| it.status(at).is_proven));

    for _ in 0..3 {
        let down = Vec::from_iter((0..size).filter(|_| random.chance(3)));
        for (at, &seed) in seeds.iter().enumerate().skip(1) {
            let stays = !down.contains(&at) && !down.contains(&seed);
            match (cluster.neighbors(at).contains(&seed), stays) {
                (true, false) => cluster.disconnect(at, seed),
                (false, true) => cluster.connect(at, seed),
                _ => {}
            }
        }
        // The list can still say that all others are down.
        let is_list_stale = random.chance(4);
        let listed_down = if is_list_stale { (0..size).collect() } else { down.clone() };
        (0..size).filter(|_| is_sparse).for_each(|at| list_members(&mut cluster, at, &listed_down));
        cluster.run_for(SECOND);
        for at in 0..size {
            let (status, peers) = (cluster.status(at), cluster.neighbors(at).len());
            let has_hearsay = is_sparse && peers > 0 && !is_list_stale;
            let up = if has_hearsay { size - down.len() } else { peers + 1 };
            let currency = if peers > 0 && up >= size - up { CaughtUp } else { Isolated };
            assert_eq!((status.members, status.members_up, status.currency), (size, up, currency));
            assert!(status.has_values && status.is_proven && !status.is_new);
        }
    }
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_group_founds_a_cluster_when_all_seeds_answer_and_counts_its_members() {
    for_cases(20, play);
}
