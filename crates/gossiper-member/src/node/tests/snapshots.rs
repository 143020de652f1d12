//! Generated clusters in which a machine is restored from a snapshot with its memory, and goes on publishing.
//!
//! The rule: the other nodes get each message that any node has confirmed. Only a message that the machine has published
//! before it could notice the rollback may come twice. The machine's own subscribers get each message or a notice.

use std::time::Duration;

use super::cluster::{Cluster, STEP, for_cases};
use crate::cluster::links::{Event, IDLE_TIMEOUT};
use crate::log::Begin;
use crate::model::random::Random;
use crate::node::Input;

const SECOND: Duration = Duration::from_secs(1);
const RESTORED: usize = 0;

/// Publishes a few messages or many, or none. Returns their payloads, which begin with the name of the `phase`.
fn publish(cluster: &mut Cluster, at: usize, phase: &str, random: &mut Random) -> Vec<String> {
    let count = [0, 1, 2, 3, 5, 24][random.index(6)];
    let payloads = Vec::from_iter((0..count).map(|number| format!("{phase} {number}")));
    for payload in &payloads {
        let bytes = [0, 300, 8_000][random.index(if count > 5 { 3 } else { 2 })];
        cluster.post(at, "t", &(payload.clone() + &" ".repeat(bytes)));
        cluster.run_for(STEP * random.below(3));
    }
    payloads
}

/// The cluster at the time of the snapshot, and its messages.
fn prepare(random: &mut Random) -> (Cluster, Vec<String>) {
    let size = 2 + random.index(2);
    let mut cluster = Cluster::new(size);
    cluster.connect_all(0..size);
    // The messages on an old connection are confirmed at once.
    cluster.run_for(if random.chance(2) { SECOND } else { 8 * SECOND });
    let early = publish(&mut cluster, RESTORED, "early", random);
    cluster.run_for(SECOND / 2);
    (cluster, early)
}

fn play(random: &mut Random) {
    // Nodes can't be cloned, so the snapshot is a second cluster from the same seed.
    let (snapshot, _) = prepare(&mut random.clone());
    let (mut cluster, mut once) = prepare(random);
    let peers = cluster.neighbors(RESTORED);
    let forgotten = publish(&mut cluster, RESTORED, "forgotten", random);
    once.extend(publish(&mut cluster, 1, "other", random));
    cluster.run_for(SECOND);
    let mut subscriber = cluster.subscribe(RESTORED, "t", Begin::Start);
    let mut seen = subscriber.read();
    let bookmark = subscriber.bookmark();
    cluster.run_for(snapshot.now.at + 4 * SECOND - cluster.now.at);
    cluster.restore(RESTORED, snapshot);

    // The machine's clock is set before one of the next phases, or never.
    let is_set_at = random.below(6);
    let set_clock = |cluster: &mut Cluster, phase| {
        if phase == is_set_at {
            cluster.skews_s[RESTORED] = 0;
        }
    };
    set_clock(&mut cluster, 0);
    let mut doubtful = publish(&mut cluster, RESTORED, "unaware", random);
    let reuses_positions = is_set_at > 0 && !doubtful.is_empty();
    if is_set_at == 0 || forgotten.is_empty() {
        once.append(&mut doubtful);
    }
    cluster.run_for(IDLE_TIMEOUT / 10 * random.below(10));
    set_clock(&mut cluster, 1);
    for &peer in &peers {
        cluster.pass(RESTORED, Input::Member(Event::Down(cluster.number(peer))));
    }
    once.extend(publish(&mut cluster, RESTORED, "alone", random));
    for &peer in &peers {
        cluster.connect(RESTORED, peer);
        once.extend(publish(&mut cluster, RESTORED, &format!("with {peer}"), random));
        cluster.run_for(SECOND / 2 * random.below(3));
        set_clock(&mut cluster, 2);
    }
    cluster.run_for(7 * SECOND);

    for &peer in &peers {
        let history = cluster.history(peer, "t");
        let count = |payload: &String| history.iter().filter(|it| *it == payload).count();
        assert!(once.iter().chain(&forgotten).all(|it| count(it) == 1), "{history:?}");
        assert!(doubtful.iter().all(|it| count(it) >= 1), "{history:?}");
    }
    let history = cluster.history(RESTORED, "t");
    let has_notice = history.iter().any(|it| it.starts_with("Truncated"));
    assert!(once.iter().chain(&doubtful).all(|it| history.contains(it)), "{history:?}");
    assert!(has_notice || forgotten.iter().all(|it| history.contains(it)), "{history:?}");
    assert!(!has_notice || !doubtful.is_empty(), "{history:?}");

    // After the first sign of the rollback, no message gets the position of a forgotten one.
    if reuses_positions {
        return;
    }
    seen.extend(cluster.subscribe(RESTORED, "t", Begin::After(bookmark)).read());
    let has_notice = seen.iter().any(|it| it.starts_with("Truncated"));
    assert!(has_notice || once.iter().chain(&doubtful).all(|it| seen.contains(it)), "{seen:?}");
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_restored_machine_loses_no_message_under_an_id_that_is_taken() {
    for_cases(24, play);
}
