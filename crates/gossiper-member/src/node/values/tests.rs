//! The rules of the module, on a few nodes. The lab's swarm checks them under random faults.

mod distance;
mod founding;
mod groups;
mod readers;
mod replaced;
mod zones;

use std::ops::Range;
use std::time::Duration;

use super::status::Currency::{CatchingUp, CaughtUp, Isolated};
use crate::cluster::links::Event;
use crate::cluster::members::{Key, Member, Members};
use crate::format::meaning::Draft;
use crate::format::packet::Packet;
use crate::format::values::Exchange;
use crate::log::{Begin, Export};
use crate::model::random::Random;
use crate::model::seeds::for_seeds;
use crate::model::selection::Selection;
use crate::node::tests::cluster::{Cluster, STEP};

const SECOND: Duration = Duration::from_secs(1);

fn numbers(range: Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

/// Node 0 has a flag whose current value is behind a history of 4 MB.
fn flag_behind_history(size: usize) -> Cluster {
    let mut cluster = Cluster::new(size);
    cluster.set(0, "kill", "old");
    cluster.publish(0, 0..400);
    cluster.set(0, "kill", "current");
    cluster
}

fn join(cluster: &mut Cluster, at: usize, other: usize) {
    cluster.set_seeds(at, &[Some(other)]);
    cluster.connect(at, other);
}

fn is_history(packet: &Packet) -> bool {
    matches!(packet, Packet::Frame { frame, .. } if frame.number == 0 && !frame.rumors.is_empty())
}

#[test]
fn a_new_node_gets_the_values_and_then_the_whole_history() {
    let mut cluster = flag_behind_history(2);
    join(&mut cluster, 1, 0);
    let mut watcher = cluster.subscribe(1, "flags", Begin::Latest);
    let time = cluster.run_until(|it| it.status(1).has_values);
    assert!(time <= 20 * STEP, "{time:?}");
    assert_eq!(cluster.status(1).currency, CaughtUp);
    assert_eq!(cluster.get(1, "flags", "kill").unwrap(), "current");
    assert!(cluster.hosts[1].log.covers(&cluster.hosts[0].log.coverage()));
    assert_eq!(cluster.history(1, "logs"), [""; 0]);
    assert_eq!(cluster.history(1, "flags"), [""; 0], "subscribers of messages keep their order");

    let mut watched = Vec::new();
    cluster.run_until(|it| {
        watched.extend(watcher.read());
        it.hosts[1].log.preview_count() == 0
    });
    assert_eq!(watched, ["current"]);
    assert_eq!(cluster.history(1, "logs"), numbers(0..400));
    assert_eq!(cluster.history(1, "flags"), ["old", "current"]);
}

#[test]
fn a_new_change_overtakes_the_history_even_if_no_value_was_missing() {
    let mut cluster = Cluster::new(2);
    cluster.publish(0, 0..800);
    join(&mut cluster, 1, 0);
    cluster.run_until(|it| !it.history(1, "logs").is_empty());
    cluster.set(0, "kill", "on");
    cluster.run_until(|it| it.get(1, "flags", "kill").is_some());
    assert_eq!(cluster.history(1, "flags"), [""; 0], "the original is still behind the history");
    assert_eq!(cluster.status(1).currency, CaughtUp);
}

#[test]
fn a_node_that_was_away_gets_removals_first_and_no_replaced_values() {
    let mut cluster = Cluster::new(2);
    join(&mut cluster, 1, 0);
    cluster.set(0, "gone", "there");
    cluster.change(0, "other", Draft::value("k", None), "there");
    cluster.run_until(|it| it.get(1, "other", "k").is_some());
    let mut watcher = cluster.subscribe(1, "flags", Begin::Latest);
    assert_eq!(watcher.read(), ["there"]);
    cluster.disconnect(0, 1);
    for number in numbers(0..30) {
        cluster.set(0, "kill", &number);
    }
    cluster.change(0, "flags", Draft::value("gone", Some(0)), "");
    for removal in cluster.hosts[0].log.clearing("other", cluster.now.wall()) {
        cluster.change(0, "other", removal, "");
    }
    cluster.connect(0, 1);
    let mut watched = Vec::new();
    cluster.run_until(|it| {
        watched.extend(watcher.read());
        it.status(1).currency == CaughtUp
    });
    assert_eq!(cluster.get(1, "other", "k"), None);
    assert_eq!(cluster.history(1, "flags"), ["there"]);
    cluster.run_until(|it| it.history(1, "flags").len() == 32);
    watched.extend(watcher.read());
    watched.sort();
    assert_eq!(watched, ["29", "no gone"]);
}

#[test]
fn a_watcher_of_several_topics_gets_a_batch_in_its_publishers_order() {
    let mut cluster = Cluster::new(2);
    let mut watcher = cluster.follow(1, Selection::parse(&[">".into()]).unwrap(), Begin::Latest);
    assert_eq!(watcher.read(), [""; 0]);
    let changes = numbers(0..6);
    for (key, topic) in changes.iter().zip(["blobs", "pointers"].iter().cycle()) {
        cluster.change(0, topic, Draft::value(key, None), key);
    }
    join(&mut cluster, 1, 0);
    cluster.run_until(|it| it.status(1).has_values);
    assert_eq!(watcher.read(), changes);
}

#[test]
fn a_batch_has_the_original_of_a_preview_that_goes_before_it_is_read() {
    let mut cluster = flag_behind_history(2);
    join(&mut cluster, 1, 0);
    cluster.run_until(|it| it.status(1).has_values);
    let (log, mut export) = (cluster.hosts[1].log.clone(), Export::new(&[], &[]));
    let mut first = export.next_part(&log, 1 << 20);
    let id = first.changes[0].id;
    cluster.run_until(|it| it.hosts[1].log.preview_count() == 0);
    log.read_part(&mut first);
    assert_eq!((first.changes.len(), first.is_last), (0, false));
    let second = export.next_part(&log, 1 << 20);
    assert_eq!(Vec::from_iter(second.changes.iter().map(|change| change.id)), [id]);
}

/// The pointer is in the first part of the batch, and the replacement of its target in the last one.
#[test]
#[ignore = ".ci/slow runs it"]
fn long_run_a_crash_at_any_step_never_leaves_a_pointer_alone_or_a_value_undone() {
    for steps in 0.. {
        let mut cluster = Cluster::new(2);
        cluster.set(0, "target", "first");
        cluster.set(0, "pointer", "target");
        for key in numbers(0..120) {
            cluster.set(0, &key, "filler");
        }
        cluster.set(0, "target", "second");
        join(&mut cluster, 1, 0);
        cluster.run_for(steps * STEP);
        let read = |it: &Cluster| ["pointer", "target"].map(|key| it.get(1, "flags", key));
        let (before, had_values) = (read(&cluster), cluster.status(1).has_values);
        let is_over = cluster.history(1, "flags").len() == 123;

        cluster.crash(1);
        cluster.set_seeds(1, &[None]);
        assert_eq!(read(&cluster), before, "after {steps} steps");
        assert_eq!(cluster.status(1).has_values, had_values, "after {steps} steps");
        cluster.connect(1, 0);
        cluster.run_until(|it| {
            let [pointer, target] = read(it);
            assert_eq!(pointer.is_some(), target.as_deref() == Some("second"), "{steps} steps");
            it.history(1, "flags").len() == 123
        });
        assert_eq!(cluster.history(1, "flags"), cluster.history(0, "flags"));
        assert_eq!(cluster.hosts[1].log.preview_count(), 0);
        if is_over {
            return assert!(steps > 6, "the batch has several parts");
        }
    }
}

#[test]
fn a_batch_whose_peer_goes_away_has_no_effect() {
    let mut cluster = Cluster::new(3);
    for key in numbers(0..120) {
        cluster.set(0, &key, "from 0");
    }
    cluster.set(2, "kill", "from 2");
    join(&mut cluster, 1, 0);
    cluster.run_until(|it| it.hosts[1].log.preview_count() > 0);
    cluster.disconnect(1, 0);
    cluster.connect(1, 2);
    cluster.run_until(|it| it.get(1, "flags", "kill").is_some());
    cluster.crash(1);
    assert_eq!(cluster.hosts[1].log.key_count("flags"), 1);
}

#[test]
fn a_lost_packet_of_any_step_only_delays_the_values() {
    for lost in 0..12 {
        let mut cluster = Cluster::new(2);
        for key in numbers(0..120) {
            cluster.set(0, &key, "on");
        }
        let mut count = 0..;
        cluster.loses =
            Box::new(move |it| matches!(it, Packet::Values(_)) && count.next() == Some(lost));
        join(&mut cluster, 1, 0);
        assert!(cluster.run_until(|it| it.status(1).has_values) < 3 * SECOND);
        assert_eq!(cluster.hosts[1].log.key_count("flags"), 120);
    }
}

#[test]
fn the_history_stops_waiting_for_a_batch_that_never_gets_through() {
    let mut cluster = Cluster::new(2);
    cluster.set(0, "kill", "on");
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Values(Exchange::Fetch(_))));
    let arrived = (0..4).map(|_| {
        cluster.connect(1, 0);
        cluster.run_for(90 * SECOND);
        cluster.disconnect(1, 0);
        cluster.get(1, "flags", "kill").is_some()
    });
    assert_eq!(Vec::from_iter(arrived), [false, false, false, true]);
}

#[test]
fn a_replaced_connection_does_not_end_the_wait_for_its_peer() {
    let mut cluster = flag_behind_history(3);
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Values(Exchange::Part(_))));
    join(&mut cluster, 1, 0);
    cluster.connect(1, 2);
    cluster.run_for(SECOND);
    cluster.disconnect(1, 0);
    assert_eq!((cluster.status(1).currency, cluster.status(1).has_values), (CatchingUp, false));
    cluster.connect(1, 0);
    cluster.loses = Box::new(|_| false);
    cluster.run_until(|it| it.status(1).has_values);
    assert_eq!(cluster.get(1, "flags", "kill").unwrap(), "current");
}

#[test]
fn a_value_spreads_although_its_original_is_gone() {
    let mut cluster = flag_behind_history(3);
    cluster.connect(1, 2);
    cluster.introduce(0, 2);
    cluster.run_for(SECOND);
    cluster.loses = Box::new(is_history);
    cluster.connect(1, 0);
    cluster.run_until(|it| it.get(1, "flags", "kill").is_some());
    cluster.disconnect(1, 0);
    assert!(cluster.run_until(|it| it.get(2, "flags", "kill").is_some()) < 5 * SECOND);
    cluster.run_for(100 * SECOND);
    assert_eq!(cluster.history(2, "flags"), [""; 0], "no gap is given up for a preview");
    assert_eq!(cluster.status(2).currency, CaughtUp);
}

#[test]
fn a_node_without_members_waits_through_writes_and_restarts_and_then_is_isolated() {
    let mut cluster = Cluster::new(1);
    assert_eq!(cluster.status(0).currency, CaughtUp, "it wasn't told to join");
    cluster.set_seeds(0, &[None]);
    cluster.set(0, "mine", "on");
    cluster.run_for(20 * SECOND);
    cluster.crash(0);
    cluster.set_seeds(0, &[None]);
    assert_eq!(cluster.status(0).currency, CatchingUp);
    // The time in which it is frozen doesn't count.
    cluster.advance(40 * SECOND);
    assert_eq!(cluster.run_until(|it| it.status(0).has_values).as_secs(), 30);
    assert_eq!(cluster.status(0).currency, Isolated);
    cluster.crash(0);
    cluster.set_seeds(0, &[None]);
    assert!(cluster.status(0).has_values);
}

#[test]
fn the_last_member_is_caught_up_unless_its_peer_has_only_expired() {
    for (end, expected) in [("leaves", CaughtUp), ("is forgotten", CaughtUp), ("expires", Isolated)]
    {
        let mut cluster = Cluster::new(2);
        join(&mut cluster, 0, 1);
        cluster.run_until(|it| it.status(0).currency == CaughtUp);
        let [me, peer] = [0, 1].map(|at| {
            Member::new(format!("n{at}"), cluster.number(at), Key([at as u8; 32]), Vec::new())
        });
        let now = cluster.now.at;
        let mut members = Members::new(me, vec![peer.clone()], now);
        match end {
            "leaves" => _ = members.learn(Member { version: 9, has_left: true, ..peer }, now),
            "is forgotten" => _ = members.remove(|_| true, now),
            _ => _ = members.expire(now + 86_400 * SECOND),
        }
        cluster.disconnect(0, 1);
        cluster.tell(0, 1, Event::Left);
        cluster.hosts[0].node.store_members(&members);
        for start in 1..=2 {
            cluster.run_for(3 * SECOND);
            assert_eq!(cluster.status(0).currency, expected, "the peer {end}, start {start}");
            cluster.crash(0);
            cluster.set_seeds(0, &[None]);
        }
    }
}

#[test]
fn empty_nodes_that_learn_of_an_older_member_are_not_current_without_its_values() {
    let mut cluster = flag_behind_history(3);
    join(&mut cluster, 2, 1);
    cluster.run_until(|it| it.status(2).currency == CaughtUp);
    cluster.introduce(2, 0);
    cluster.run_for(10 * STEP);
    assert_eq!(cluster.status(2).currency, CatchingUp);
    cluster.connect(2, 0);
    cluster.run_until(|it| it.status(2).currency == CaughtUp);
    assert_eq!(cluster.get(2, "flags", "kill").unwrap(), "current");
}

#[test]
fn only_the_smaller_side_of_a_partition_is_isolated() {
    let mut cluster = Cluster::new(5);
    let pairs = || (0..5).flat_map(|one| (0..one).map(move |other| (one, other)));
    pairs().for_each(|(one, other)| cluster.connect(one, other));
    let all_are_current = |it: &mut Cluster| (0..5).all(|at| it.status(at).currency == CaughtUp);
    cluster.run_until(all_are_current);
    let across = || pairs().filter(|&(one, other)| one >= 2 && other < 2);
    across().for_each(|(one, other)| cluster.disconnect(one, other));
    let seen =
        [0, 4].map(|at| cluster.status(at)).map(|it| (it.currency, it.members_up, it.members));
    assert_eq!(seen, [(Isolated, 2, 5), (CaughtUp, 3, 5)]);

    cluster.set(4, "kill", "on");
    across().for_each(|(one, other)| cluster.connect(one, other));
    cluster.run_until(|it| {
        assert_eq!(it.status(4).currency, CaughtUp, "the larger side lacks nothing");
        it.status(0).currency == CaughtUp
    });
    assert_eq!(cluster.get(0, "flags", "kill").unwrap(), "on");
}

#[test]
fn a_node_that_was_frozen_is_not_current_before_it_has_asked_again() {
    let mut cluster = Cluster::new(2);
    join(&mut cluster, 1, 0);
    cluster.run_until(|it| it.status(1).currency == CaughtUp);
    assert_eq!(cluster.status(1).after(4 * SECOND).currency, CatchingUp);
    cluster.advance(4 * SECOND);
    cluster.loses = Box::new(|packet| matches!(packet, Packet::Values(Exchange::Offer(_))));
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.status(1).currency, CatchingUp);
    cluster.loses = Box::new(|_| false);
    assert!(cluster.run_until(|it| it.status(1).currency == CaughtUp) < 2 * SECOND);
}

#[test]
fn a_node_that_can_not_store_is_not_current_and_soon_down_for_its_peers() {
    let mut cluster = Cluster::new(1);
    cluster.hosts[0].disk.stop();
    cluster.set(0, "kill", "on");
    assert!(cluster.run_until(|it| it.status(0).currency == Isolated) <= SECOND);
    assert_eq!(cluster.hosts[0].storing, [], "many failures end with the next attempt");
    cluster.run_for(10 * SECOND);
    assert_eq!(cluster.hosts[0].storing, [false]);
    cluster.hosts[0].disk.go_on();
    cluster.run_until(|it| it.status(0).currency == CaughtUp);
    cluster.run_for(2 * SECOND);
    assert_eq!(cluster.hosts[0].storing, [false, true]);
}

/// Members that are up dial a node at once, but their connections begin one after another.
#[test]
fn a_node_is_current_only_with_the_values_of_all_members_that_connect_at_about_the_same_time() {
    for_seeds(0..20, |seed| {
        let (mut random, mut cluster) = (Random(seed), Cluster::new(3));
        [(0, 1), (0, 2)].into_iter().for_each(|(one, other)| cluster.connect(one, other));
        cluster.set(0, "kill", "old");
        cluster.run_until(|it| (0..3).all(|at| it.status(at).currency == CaughtUp));
        [1, 2].into_iter().for_each(|other| cluster.disconnect(0, other));
        cluster.set(2, "kill", "current");
        cluster.run_for(STEP * (200 + random.below(400)));
        cluster.connect(0, 1);
        for step in (0..40 + random.below(50)).rev() {
            cluster.step();
            assert_ne!(cluster.status(0).currency, CaughtUp, "seed {seed}, {step} steps before");
        }
        cluster.connect(0, 2);
        cluster.run_until(|it| it.status(0).currency == CaughtUp);
        assert_eq!(cluster.get(0, "flags", "kill").unwrap(), "current", "seed {seed}");
    });
}

/// Otherwise, a node whose clock was once ahead would win against all other nodes until that time.
#[test]
fn the_version_of_a_new_key_follows_a_clock_that_is_set_back() {
    let mut cluster = Cluster::new(1);
    for (key, skew_s) in [("early", 3_600), ("late", 0)] {
        cluster.skews_s[0] = skew_s;
        cluster.set(0, key, "on");
        cluster.run_for(3 * SECOND);
        let (version, _) = cluster.hosts[0].log.newest_change("flags", key).unwrap();
        assert!(version.0.abs_diff(cluster.now_of(0).wall().0 as u64) < 4_000, "{key}");
    }
}
