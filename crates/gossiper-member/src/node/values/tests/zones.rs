//! Rule 5: where a new node's values and history come from.

use super::*;

const FAR: usize = 0;
const NEAR: usize = 1;
const NEW: usize = 2;
const MESSAGES: usize = 200;

/// The far node has 2 MB of history and 200 kB of values. The near one has them if it is `connected`.
fn two_zones(connected: bool) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.set_zones(&[1, 2, 2]);
    cluster.publish(FAR, 0..MESSAGES);
    for key in 0..20 {
        cluster.set(FAR, &key.to_string(), &"v".repeat(10_000));
    }
    if connected {
        join(&mut cluster, NEAR, FAR);
        cluster.run_until(|it| has_everything(it, NEAR));
        cluster.run_for(10 * SECOND);
    }
    cluster.carried.clear();
    cluster.introduce(NEW, NEAR);
    cluster
}

fn has_everything(cluster: &Cluster, at: usize) -> bool {
    cluster.hosts[at].log.arrived() >= MESSAGES + 20 && cluster.status(at).has_values
}

/// The percentage of the new node's bytes that have come from the other zone.
fn far_percent(cluster: &Cluster) -> usize {
    let [far, near] = [FAR, NEAR].map(|from| cluster.carried.get(&(from, NEW)).map_or(0, |it| *it));
    100 * far / (far + near)
}

#[test]
fn a_node_that_joins_through_another_zone_gets_everything_from_its_own() {
    let mut cluster = two_zones(true);
    join(&mut cluster, NEW, FAR);
    cluster.run_for(SECOND);
    assert!(!cluster.status(NEW).has_values);
    cluster.connect(NEW, NEAR);
    let time = cluster.run_until(|it| has_everything(it, NEW));
    cluster.run_for(10 * SECOND);
    assert_eq!(cluster.history(NEW, "logs"), numbers(0..MESSAGES));
    assert_eq!(far_percent(&cluster), 0);
    assert!(time < 2 * SECOND, "{time:?}");
}

#[test]
fn a_node_turns_to_its_own_zone_in_the_middle_of_the_history() {
    let mut cluster = two_zones(true);
    join(&mut cluster, NEW, FAR);
    cluster.run_until(|it| it.hosts[NEW].log.arrived() > 0);
    cluster.connect(NEW, NEAR);
    cluster.run_until(|it| has_everything(it, NEW));
    assert!(far_percent(&cluster) < 40, "{:?}", cluster.carried);
}

#[test]
fn another_zone_serves_if_the_own_one_is_down_or_empty() {
    for is_up in [false, true] {
        let mut cluster = two_zones(false);
        join(&mut cluster, NEW, FAR);
        if is_up {
            join(&mut cluster, NEAR, NEW);
        }
        let time = cluster.run_until(|it| has_everything(it, NEW));
        assert!(time < if is_up { 3 * SECOND } else { 6 * SECOND }, "{time:?}");
    }
}

#[test]
fn another_zone_takes_over_when_the_own_one_stops_sending() {
    for hangs in [false, true] {
        let mut cluster = two_zones(true);
        join(&mut cluster, NEW, FAR);
        cluster.connect(NEW, NEAR);
        cluster.run_until(|it| it.hosts[NEW].log.arrived() > 0);
        if hangs {
            cluster.cut(NEW, NEAR);
        } else {
            cluster.disconnect(NEW, NEAR);
        }
        let time = cluster.run_until(|it| has_everything(it, NEW));
        assert!(time < 10 * SECOND, "{time:?}");
    }
}
