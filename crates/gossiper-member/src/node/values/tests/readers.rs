//! When a node may overwrite its own acknowledgements of a reader. Node 0 is the one that is restored.

use gossiper_core::NodeId;
use tokio::sync::oneshot;

use super::*;
use crate::format::reader::{ACKNOWLEDGED, Acknowledged};
use crate::format::record::Record;
use crate::log::{Reader, ReaderChange, Step, Yield};
use crate::model::guard::Guard;
use crate::node::Input;

fn publish(cluster: &mut Cluster, changes: Vec<ReaderChange>) {
    for ReaderChange { topic, meaning, payload } in changes {
        let record = Record::new(topic, cluster.now.wall().0 as u64, &payload);
        cluster.pass(0, Input::Change { record, meaning, publisher: oneshot::channel().0 });
        cluster.step();
    }
}

fn reader(cluster: &Cluster, at: usize) -> Reader {
    cluster.hosts[at].log.reader("r", cluster.now.at).unwrap().unwrap()
}

/// The reader acknowledges its next messages at node 0.
fn acknowledge(cluster: &mut Cluster, mut count: usize) {
    let (reader, log) = (reader(cluster, 0), &cluster.hosts[0].log);
    let mut cursor = reader.cursor();
    let mut guard = Guard::default();
    while count > 0 {
        guard.step();
        match cursor.step() {
            Step::Yield(Yield::Message(..)) => count -= 1,
            Step::Load(found) => cursor.loaded(log.load_all(found).unwrap()),
            _ => panic!("the reader has no more messages"),
        }
    }
    let changes = reader.acknowledge(&cursor.bookmark(), cluster.number(0), |_| true).unwrap();
    publish(cluster, changes);
}

/// Node 0 is alone, and has 20 messages, of which the reader has acknowledged one.
fn lone_node_with_a_reader() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.publish(0, 0..20);
    let log = &cluster.hosts[0].log;
    let created = log.create_reader("r", vec!["logs".into()], Begin::Start, cluster.now);
    publish(&mut cluster, created.unwrap().1);
    acknowledge(&mut cluster, 1);
    cluster
}

/// A list of node 0 with one other member.
fn member_list(cluster: &Cluster, other: NodeId) -> Members {
    let [me, peer] = [(cluster.number(0), 0), (other, 1)]
        .map(|(number, at)| Member::new(format!("n{at}"), number, Key([at; 32]), Vec::new()));
    Members::new(me, vec![peer], cluster.now.at)
}

/// Node 0 forgets its only other member.
fn leave_alone(cluster: &mut Cluster) {
    let mut members = member_list(cluster, NodeId(7));
    members.remove(|_| true, cluster.now.at);
    cluster.hosts[0].node.store_members(&members);
}

/// Node 1 joins, and gets an acknowledgement that leaves the reader 4 messages. Then node 0 is set back to before that.
fn acknowledge_and_restore(cluster: &mut Cluster) {
    cluster.run_for(2 * SECOND);
    let backup = cluster.hosts[0].disk.copy();
    join(cluster, 1, 0);
    cluster.run_for(2 * SECOND);
    acknowledge(cluster, 15);
    cluster.run_for(2 * SECOND);
    assert_eq!(reader(cluster, 1).behind(100), 4);
    cluster.hosts[0].disk = backup;
    cluster.crash(0);
    assert_eq!(reader(cluster, 0).behind(100), 19);
}

fn assert_reader_stays_after_acknowledging(mut cluster: Cluster) {
    acknowledge(&mut cluster, 2);
    cluster.connect(0, 1);
    cluster.run_for(5 * SECOND);
    assert_eq!([0, 1].map(|at| reader(&cluster, at).behind(100)), [4, 4]);
}

#[test]
fn a_restored_last_member_with_a_silent_seed_takes_no_reader_back() {
    let mut cluster = lone_node_with_a_reader();
    leave_alone(&mut cluster);
    acknowledge_and_restore(&mut cluster);
    cluster.set_seeds(0, &[None]);
    assert_eq!(cluster.status(0).currency, CaughtUp, "a last member waits for no seed");
    assert_reader_stays_after_acknowledging(cluster);
}

#[test]
fn a_restored_node_that_first_meets_an_empty_node_takes_no_reader_back() {
    for seeds in [&[][..], &[None]] {
        let mut cluster = lone_node_with_a_reader();
        acknowledge_and_restore(&mut cluster);
        cluster.set_seeds(0, seeds);
        join(&mut cluster, 2, 0);
        cluster.run_for(2 * SECOND);
        assert_reader_stays_after_acknowledging(cluster);
    }
}

#[test]
fn a_node_that_is_alone_or_has_met_all_members_keeps_one_key_for_all_its_starts() {
    for is_alone in [true, false] {
        let mut cluster = lone_node_with_a_reader();
        if !is_alone {
            let members = member_list(&cluster, cluster.number(1));
            cluster.hosts[0].node.store_members(&members);
        }
        cluster.run_for(2 * SECOND);
        cluster.crash(0);
        if !is_alone {
            // The host of a proven node doesn't report that a seed has answered.
            cluster.set_seeds(0, &[None]);
            cluster.connect(0, 1);
            cluster.run_for(2 * SECOND);
            cluster.disconnect(0, 1);
        }
        acknowledge(&mut cluster, 1);
        let log = &cluster.hosts[0].log;
        let usual_key = Acknowledged::key("r", cluster.number(0));
        assert_eq!(log.next_key(ACKNOWLEDGED, "").as_deref(), Some(&*usual_key));
        assert_eq!((log.key_count(ACKNOWLEDGED), reader(&cluster, 0).behind(100)), (1, 18));
    }
}
