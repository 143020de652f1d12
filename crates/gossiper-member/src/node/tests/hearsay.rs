//! Previews whose originals are lost, and bookmarks of streams that a node doesn't know.

use std::time::Duration;

use super::cluster::Cluster;
use crate::cluster::links::Event;
use crate::format::bookmark::Bookmark;
use crate::format::packet::Packet;
use crate::log::Begin;
use crate::model::retention::{Retention, Retentions};
use crate::node::Input;

const SECOND: Duration = Duration::from_secs(1);
const NOTHING: [&str; 0] = [];

fn is_frame(packet: &Packet) -> bool {
    matches!(packet, Packet::Frame { .. })
}

/// Nodes 1 and 2 have the value of node 0, which is down, but none of its history.
pub(super) fn values_without_history() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.publish(0, 0..3);
    cluster.set(0, "kill", "on");
    cluster.loses = Box::new(is_frame);
    cluster.connect(0, 1);
    cluster.introduce(0, 2);
    cluster.run_until(|it| it.get(1, "flags", "kill").is_some());
    cluster.disconnect(0, 1);
    cluster.loses = Box::new(|_| false);
    cluster.connect(1, 2);
    cluster.run_until(|it| it.get(2, "flags", "kill").is_some());
    cluster
}

fn forget(cluster: &mut Cluster, at: usize, member: usize) {
    cluster.pass(at, Input::Member(Event::Left(cluster.number(member))));
}

fn notices(items: &[String]) -> usize {
    items.iter().filter(|item| item.starts_with("Truncated")).count()
}

#[test]
fn a_lost_history_is_reported_once_when_its_only_source_is_no_member_any_more() {
    let mut cluster = values_without_history();
    cluster.run_for(20 * SECOND);
    assert_eq!(cluster.history(1, "flags"), NOTHING, "the source may come back");
    forget(&mut cluster, 1, 0);
    cluster.run_for(SECOND / 10);
    let history = cluster.history(1, "flags");
    assert_eq!((notices(&history), notices(&cluster.history(1, "logs"))), (1, 1));

    cluster.crash(1);
    cluster.connect(1, 2);
    cluster.run_for(20 * SECOND);
    assert_eq!(cluster.history(1, "flags"), history);

    cluster.connect(0, 1);
    cluster.run_until(|it| it.history(1, "flags").ends_with(&["on".into()]));
    assert_eq!(cluster.history(1, "logs"), ["0", "1", "2"], "the notice has ended");
}

/// Node 0 publishes a message in each of two starts, and node 1 gets only the first. Returns a bookmark behind both.
fn bookmark_of_unknown_stream(cluster: &mut Cluster, restart: impl Fn(&mut Cluster)) -> Bookmark {
    // Nodes tell each other the sources of streams only if their clocks differ.
    cluster.skews_s[1] = 1;
    cluster.connect(0, 1);
    cluster.publish(0, 0..1);
    cluster.run_for(SECOND);
    restart(cluster);
    cluster.publish(0, 9..10);
    let mut subscriber = cluster.subscribe(0, "logs", Begin::Start);
    assert_eq!(subscriber.read().last().unwrap(), "9");
    subscriber.bookmark()
}

/// The same, but node 0 is restored from a backup that lacks a message which node 1 has.
fn bookmark_behind_fork(cluster: &mut Cluster) -> Bookmark {
    bookmark_of_unknown_stream(cluster, |cluster| {
        let backup = cluster.hosts[0].disk.fork();
        cluster.publish(0, 1..2);
        cluster.run_for(SECOND);
        cluster.hosts[0].disk = backup;
        cluster.crash(0);
    })
}

/// Resumes at node 1 and reads all there is, like a request for one page.
fn page(cluster: &Cluster, bookmark: &mut Bookmark) -> Vec<String> {
    let mut subscriber = cluster.subscribe(1, "logs", Begin::After(bookmark.clone()));
    let items = subscriber.read();
    *bookmark = subscriber.bookmark();
    items
}

#[test]
fn a_subscriber_that_is_ahead_of_its_node_gets_no_notice_for_a_restart() {
    let mut cluster = Cluster::new(2);
    let mut bookmark = bookmark_of_unknown_stream(&mut cluster, |it| it.crash(0));
    let mut subscriber = cluster.subscribe(1, "logs", Begin::After(bookmark.clone()));
    cluster.publish(1, 5..6);
    cluster.run_for(90 * SECOND);
    assert_eq!(page(&cluster, &mut bookmark), ["5"]);
    assert_eq!(subscriber.read(), ["5"]);
    cluster.connect(0, 1);
    cluster.run_for(10 * SECOND);
    assert_eq!(page(&cluster, &mut bookmark), NOTHING);
    assert_eq!(subscriber.read(), NOTHING);
}

#[test]
fn a_subscriber_gets_one_notice_if_the_unknown_stream_is_a_fork_or_is_lost() {
    for is_lost in [false, true] {
        let mut cluster = Cluster::new(2);
        let mut bookmark = bookmark_behind_fork(&mut cluster);
        let mut subscriber = cluster.subscribe(1, "logs", Begin::After(bookmark.clone()));
        cluster.publish(1, 5..6);
        assert_eq!(page(&cluster, &mut bookmark), ["5"]);
        assert_eq!(subscriber.read(), ["5"]);
        if is_lost {
            forget(&mut cluster, 1, 0);
        } else {
            cluster.connect(0, 1);
        }
        cluster.run_for(10 * SECOND);
        for expected in [1, 0] {
            assert_eq!(notices(&page(&cluster, &mut bookmark)), expected, "{is_lost}");
            assert_eq!(notices(&subscriber.read()), expected, "{is_lost}");
        }
    }
}

#[test]
fn a_node_learns_the_order_of_streams_whose_messages_have_all_expired() {
    let default = Retention { age: 5 * SECOND, ..Retention::default() };
    let mut cluster = Cluster::retaining(2, Retentions { default, ..Retentions::default() });
    let bookmark = bookmark_of_unknown_stream(&mut cluster, |it| it.crash(0));
    cluster.run_for(10 * SECOND);
    cluster.connect(0, 1);
    cluster.run_for(10 * SECOND);
    for _ in 0..2 {
        assert_eq!(notices(&cluster.history(1, "logs")).min(1), 1);
        assert_eq!(page(&cluster, &mut bookmark.clone()), NOTHING);
        cluster.crash(1);
    }
}
