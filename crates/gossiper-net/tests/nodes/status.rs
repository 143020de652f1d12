//! A node that joins for the first time doesn't answer "no value" before it knows.

use gossiper_net::{Currency, NeverCurrent, Update};

use super::*;

/// Returns a node that has a flag, and one that waits for a member which doesn't exist.
async fn holder_and_newcomer() -> (Node, Node) {
    let holder = Node::start("a", builder("a", None), None).await;
    holder.gossiper.topic("flags").set("kill", "on").await.unwrap();
    let newcomer = Node::start("b", builder("b", None), None).await;
    assert_eq!(newcomer.gossiper.status().state, Currency::CaughtUp);
    let unused = std::net::UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    newcomer.gossiper.join([format!("absent@{unused}").parse().unwrap()]).unwrap();
    let status = newcomer.gossiper.status();
    assert_eq!((status.state, status.has_values), (Currency::CatchingUp, false));
    (holder, newcomer)
}

/// The only worker thread blocks in `get`, and must not take the node with it.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn reads_wait_for_the_values_except_those_of_own_writes() {
    let (holder, newcomer) = holder_and_newcomer().await;
    let flags = newcomer.gossiper.topic("flags");
    flags.set("mine", "on").await.unwrap();
    assert_eq!(flags.get("mine").unwrap().unwrap(), "on");

    let (started, has_started) = tokio::sync::oneshot::channel();
    let reads = tokio::spawn(async move {
        started.send(()).unwrap();
        (flags.get("kill").unwrap(), flags.entries("").count())
    });
    has_started.await.unwrap();
    newcomer.gossiper.join([holder.address.clone()]).unwrap();
    assert_eq!(reads.await.unwrap(), (Some("on".into()), 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_histories_and_the_removal_of_a_topic_wait_for_the_values() {
    let (holder, newcomer) = holder_and_newcomer().await;
    holder.gossiper.topic("old").set("key", "value").await.unwrap();
    let (flags, old) = (newcomer.gossiper.topic("flags"), newcomer.gossiper.topic("old"));
    let same = flags.clone();
    let list = tokio::task::spawn_blocking(move || flags.entries_with_prefix("k", "").count());
    let history = tokio::task::spawn_blocking(move || same.key_history("kill", None).count());
    let mut removal = std::pin::pin!(old.clear());
    assert!(timeout(Duration::from_millis(100), &mut removal).await.is_err());

    newcomer.gossiper.join([holder.address.clone()]).unwrap();
    assert_eq!((list.await.unwrap(), history.await.unwrap()), (1, 1));
    assert!(removal.await.unwrap());
    assert_eq!(old.get("key").unwrap(), None);
}

#[tokio::test]
async fn on_a_single_thread_asynchronous_reads_wait_and_the_others_fail() {
    let (holder, newcomer) = holder_and_newcomer().await;
    let flags = newcomer.gossiper.topic("flags");
    let errors = [
        flags.get("kill").unwrap_err(),
        flags.entries("").next().unwrap().unwrap_err(),
        flags.key_history("kill", None).next().unwrap().unwrap_err(),
        flags.export("").unwrap_err(),
    ];
    assert!(errors.iter().all(|error| NeverCurrent::of(error).is_some()), "{errors:?}");
    assert!(!newcomer.gossiper.status().has_been_current);
    let (mut latest, mut statuses) = (flags.latest(), newcomer.gossiper.statuses());
    assert!(timeout(Duration::from_millis(100), latest.next()).await.is_err());

    newcomer.gossiper.join([holder.address.clone()]).unwrap();
    assert!(matches!(latest.next().await, Some(Ok(Update::Message(it))) if it.payload == "on"));
    assert!(matches!(latest.next().await, Some(Ok(Update::Live))));
    // A node that hasn't run for three seconds takes its claim back for a moment.
    while statuses.next().await.unwrap().state != Currency::CaughtUp {}
    let status = newcomer.gossiper.status();
    assert_eq!((status.members_up, status.members), (2, 2));

    holder.stop().await;
    while statuses.next().await.unwrap().state != Currency::Isolated {}
    assert!(newcomer.gossiper.status().has_been_current);
    assert_eq!(flags.get("kill").unwrap().unwrap(), "on");
}

#[tokio::test]
async fn a_shutdown_ends_the_wait() {
    let (_holder, newcomer) = holder_and_newcomer().await;
    let mut latest = newcomer.gossiper.topic("flags").latest();
    newcomer.gossiper.shutdown().await;
    assert!(newcomer.gossiper.wait_for_values().await.is_err());
    assert!(latest.next().await.is_none());
    assert!(newcomer.gossiper.statuses().next().await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_of_topics_wait_for_the_values() {
    let (holder, newcomer) = holder_and_newcomer().await;
    let (one, other) = (newcomer.gossiper.clone(), newcomer.gossiper.clone());
    let mut all = tokio::task::spawn_blocking(move || one.topics().count());
    let later = tokio::task::spawn_blocking(move || other.topics_after("e").count());
    assert!(timeout(Duration::from_millis(100), &mut all).await.is_err());
    assert_eq!(newcomer.gossiper.stored_topics().count(), 0);

    newcomer.gossiper.join([holder.address.clone()]).unwrap();
    assert_eq!((all.await.unwrap(), later.await.unwrap()), (1, 1));
}
