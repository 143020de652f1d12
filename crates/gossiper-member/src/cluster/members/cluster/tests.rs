use std::time::Duration;

use super::*;
use crate::format::fields::Reader;
use crate::log::write::tests::now;

const OLD: Fingerprint = Fingerprint(1);
const NEW: Fingerprint = Fingerprint(2);

fn at(second: u64) -> Instant {
    now().at + Duration::from_secs(second)
}

/// Starts a node. Each has a clock of its own.
fn start(identity: Identity, secrets: &[Fingerprint], second: u64) -> Cluster {
    let mut wrong = now();
    wrong.time -= Duration::from_secs(1_000_000 * (second % 7));
    let has_messages = !identity.elders.is_empty();
    let mut node = Cluster::new(identity, has_messages, false, Clock::start(None, wrong));
    node.set_secrets(secrets.to_vec(), at(second));
    node
}

fn empty(secrets: &[Fingerprint], second: u64) -> Cluster {
    start(Identity::default(), secrets, second)
}

/// A new node that accepts a message before it meets anyone.
fn written(secrets: &[Fingerprint], second: u64) -> Cluster {
    let mut node = empty(secrets, second);
    node.settle(at(second));
    node
}

fn changed(mut node: Cluster, second: u64) -> Cluster {
    node.set_secrets(vec![NEW], at(second));
    node
}

fn upgraded(
    members: &[u64],
    founding: &[Fingerprint],
    secret: Fingerprint,
    second: u64,
) -> Cluster {
    let now_ms = empty(&[], second).clock.at(at(second));
    let members = members.iter().copied().map(NodeId);
    start(Identity::infer(members, founding.iter().copied(), now_ms.0), &[secret], second)
}

/// Returns whether the two accept each other. They must agree on that.
fn meet(one: &mut Cluster, other: &mut Cluster) -> bool {
    let told = [&*one, &*other].map(|node| {
        let mut bytes = Vec::new();
        node.tell(at(100)).unwrap().put(&mut bytes);
        Some(Identity::take(Reader(bytes.into())).unwrap())
    });
    let [first, second] = told;
    let accepts = one.meet(NodeId(7), second, at(100)).is_ok();
    assert_eq!(other.meet(NodeId(8), first, at(100)).is_ok(), accepts);
    accepts
}

#[test]
fn a_folder_that_got_the_secret_of_another_cluster_is_foreign() {
    let mut moved = changed(written(&[OLD], 0), 20);
    let mut production = written(&[NEW], 10);
    assert!(!meet(&mut moved, &mut production));
    // A new node joins either side, but makes no bridge.
    for mut newcomer in [empty(&[NEW], 30), written(&[NEW], 30)] {
        assert!(meet(&mut newcomer, &mut production));
        assert!(!meet(&mut newcomer, &mut moved));
    }
    for mut newcomer in [empty(&[NEW], 30), written(&[NEW], 30)] {
        assert!(meet(&mut newcomer, &mut moved));
        assert!(!meet(&mut newcomer, &mut production));
    }
    assert!(!meet(&mut moved, &mut production));
}

#[test]
fn either_side_can_merge_the_clusters_for_good() {
    for side in 0..2 {
        let mut nodes = [changed(written(&[OLD], 0), 20), written(&[NEW], 10)];
        nodes[side].identity.merges = true;
        let [moved, production] = &mut nodes;
        assert!(meet(moved, production));
        (moved.identity.merges, production.identity.merges) = (false, false);
        assert!(meet(moved, &mut written(&[NEW], 5)));
        assert!(meet(production, &mut changed(written(&[OLD], 1), 21)));
    }
}

#[test]
fn nodes_that_start_from_nothing_are_one_cluster() {
    assert!(meet(&mut written(&[OLD], 0), &mut written(&[OLD], 50)));
    assert!(meet(&mut written(&[OLD], 50), &mut written(&[NEW, OLD], 0)));
}

#[test]
fn a_change_of_the_secret_locks_nobody_out() {
    let member = || changed(written(&[OLD], 0), 10);
    let away = || changed(written(&[OLD], 1), 50);
    assert!(meet(&mut member(), &mut away()));
    assert!(meet(&mut member(), &mut empty(&[NEW], 5)));
    // The members have been replaced by the time the absent one is back.
    let mut newcomer = written(&[NEW], 20);
    assert!(meet(&mut member(), &mut newcomer));
    assert!(meet(&mut newcomer, &mut away()));
    // The cluster had no messages yet, except at the absent node.
    let mut member = changed(empty(&[OLD], 0), 10);
    member.settle(at(11));
    assert!(meet(&mut member, &mut away()));
}

#[test]
fn an_upgrade_locks_nobody_out() {
    // One was upgraded before the secret changed, one after it, and one at the same time.
    let before = || changed(upgraded(&[1, 2, 3], &[OLD], OLD, 0), 40);
    let after = || upgraded(&[1, 2], &[NEW], NEW, 20);
    let meanwhile = || upgraded(&[2, 3], &[], NEW, 30);
    assert!(meet(&mut before(), &mut after()));
    assert!(meet(&mut after(), &mut meanwhile()));
    assert!(meet(&mut meanwhile(), &mut before()));
    // This one has joined a member of the old version.
    let mut newcomer = empty(&[NEW], 5);
    newcomer.meet(NodeId(3), None, at(6)).unwrap();
    assert!(meet(&mut newcomer, &mut meanwhile()));
    assert!(meet(&mut written(&[NEW], 5), &mut after()));
}

#[test]
fn an_upgraded_folder_of_another_cluster_is_foreign() {
    assert!(!meet(&mut upgraded(&[8, 9], &[], NEW, 30), &mut upgraded(&[1, 2], &[NEW], NEW, 20)));
}

#[test]
fn an_identity_stays_small_and_keeps_its_origin() {
    let mut node = written(&[OLD], 0);
    for number in 10..1_000 {
        node.set_secrets(vec![Fingerprint(!number)], at(number));
        node.meet(NodeId(!number), None, at(number)).unwrap();
    }
    let mut note = Vec::new();
    node.stored().put_in_note(&mut note);
    assert!(note.len() < 1_500, "{} bytes", note.len());
    assert_eq!(Identity::from_note(note.into()).as_ref(), Some(node.stored()));
    assert!(meet(&mut node, &mut written(&[OLD], 1)));
}
