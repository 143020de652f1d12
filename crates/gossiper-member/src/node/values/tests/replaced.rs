//! Generated runs in which a node misses changes, and its peer replaces and forgets them before they are repaired.
//!
//! The rule: the publisher sets the key `a` before the key `b`, so no node shows a newer `b` than `a`.

use super::*;
use crate::model::retention::{Retention, Retentions};
use crate::node::tests::cluster::{Link, for_cases};

/// Runs for a while, and checks the second node after each step. Returns its `b`.
fn watch(cluster: &mut Cluster, time: Duration) -> u32 {
    let number = |it: &Cluster, key| {
        let value = it.get(1, "flags", key);
        value.map_or(0, |text| text.split(' ').next().unwrap().parse::<u32>().unwrap())
    };
    let end = cluster.now.at + time;
    cluster.run_until(|it| {
        assert!(number(it, "a") >= number(it, "b"), "a change has overtaken an earlier one");
        it.now.at >= end
    });
    number(cluster, "b")
}

fn play(random: &mut Random) {
    const ROUNDS: u32 = 12;
    let default = Retention { count: 1, ..Retention::default() };
    let mut cluster = Cluster::retaining(2, Retentions { default, ..Retentions::default() });
    join(&mut cluster, 1, 0);
    cluster.run_for(2 * SECOND);
    cluster.link = Some(Link { delay: SECOND / 10 * random.pick(&[1, 4, 12]), kbit: 100_000 });
    for round in 1..=ROUNDS {
        // The node loses the frames with these changes, and so has to ask for the history.
        let loses_parts = random.chance(2);
        cluster.loses =
            Box::new(|it| matches!(it, Packet::Frame { frame, .. } if !frame.rumors.is_empty()));
        cluster.set(0, "a", &round.to_string());
        cluster.set(0, "b", &round.to_string());
        watch(&mut cluster, SECOND / 10 * random.below(20));
        // The key's previous value stays, so only the second replacement frees the first change.
        (0..3).for_each(|count| cluster.set(0, "a", &format!("{round} {count}")));
        watch(&mut cluster, SECOND / 10 * random.below(15));
        cluster.loses = Box::new(move |it| match it {
            Packet::Values(Exchange::Part(_)) => loses_parts,
            Packet::Frame { records, .. } => {
                records.iter().flatten().any(|it| it.payload().contains(&b' '))
            }
            _ => false,
        });
        watch(&mut cluster, SECOND / 2 * random.below(10));
    }
    cluster.loses = Box::new(|_| false);
    assert_eq!(watch(&mut cluster, 40 * SECOND), ROUNDS);
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_change_never_overtakes_an_earlier_one_that_was_replaced_and_forgotten() {
    for_cases(24, play);
}
