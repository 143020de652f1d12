//! Small clusters on loopback, as applications use them.

mod channels;
mod held_and_exported;
mod membership;
mod service;
mod state;
mod status;
mod ways;

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use gossiper_net::{
    ALPN, Address, Admission, Builder, Event, Gossiper, PublishError, Retention, Secret, Sent,
    Since, StartError,
};
use iroh::protocol::Router;
use tempfile::tempdir;
use tokio::time::{sleep, timeout};

/// Far more than anything here takes, even on a busy machine. It only ends a test that hangs.
const PATIENCE: Duration = Duration::from_secs(600);

struct Node {
    gossiper: Gossiper,
    router: Router,
    address: Address,
}

fn builder(name: &str, folder: Option<&Path>) -> Builder {
    let builder = Gossiper::builder().name(name).admit(Admission::secret(secret()));
    match folder {
        Some(folder) => builder.store(folder),
        None => builder.in_memory(),
    }
}

fn secret() -> Secret {
    "07".repeat(32).parse().unwrap()
}

impl Node {
    /// Starts a node, and waits until it is connected to the one that it joins.
    async fn start(name: &str, builder: Builder, join: Option<&Self>) -> Self {
        let node = Self::start_at("127.0.0.1:0", &secret(), name, builder, join).await;
        if join.is_some() {
            node.wait("a connection", async |node| node.connected() > 1).await;
        }
        node
    }

    async fn start_at(
        host: &str,
        secret: &Secret,
        name: &str,
        builder: Builder,
        join: Option<&Self>,
    ) -> Self {
        let local = host.parse().unwrap();
        let endpoint = gossiper_net::endpoint(secret.key_for(name), local).await.unwrap();
        let host = endpoint.bound_sockets()[0].to_string();
        let gossiper = builder.advertise([host.clone()]).spawn(endpoint.clone()).await.unwrap();
        let router = Router::builder(endpoint).accept(ALPN, gossiper.clone()).spawn();
        let address = format!("{name}@{host}").parse().unwrap();
        gossiper.join(join.map(|other| other.address.clone())).unwrap();
        Self { gossiper, router, address }
    }

    fn connected(&self) -> usize {
        self.gossiper.members().iter().filter(|member| member.is_connected).count()
    }

    async fn wait(&self, what: &str, is_so: impl AsyncFn(&Self) -> bool) {
        self.wait_at_most(PATIENCE, what, is_so).await;
    }

    async fn wait_at_most(&self, limit: Duration, what: &str, is_so: impl AsyncFn(&Self) -> bool) {
        let waiting = async {
            while !is_so(self).await {
                sleep(Duration::from_millis(20)).await;
            }
        };
        assert!(timeout(limit, waiting).await.is_ok(), "waited too long for {what}");
    }

    async fn publish(&self, payload: impl ToString) {
        self.gossiper.topic("t").publish(payload.to_string()).await.unwrap();
    }

    /// Waits until so many members have stored a message of this node. `Sent::reached` would give up after ten seconds.
    async fn spread(&self, sent: Result<Sent, PublishError>, count: usize) -> Vec<String> {
        let reach = self.gossiper.reach(sent.unwrap().id(), count, PATIENCE).await;
        assert!(reach.at.len() >= count, "{reach:?}");
        reach.at
    }

    /// The events that a new subscriber gets at once.
    async fn history(&self) -> Vec<String> {
        let mut events = self.gossiper.topic("t").history(Since::Start).unwrap();
        let mut history = Vec::new();
        while let Some(event) = events.next().await {
            history.push(text(&event.unwrap()));
        }
        history
    }

    async fn stop(self) {
        self.gossiper.shutdown().await;
        self.router.shutdown().await.unwrap();
    }
}

fn text(event: &Event) -> String {
    match event {
        Event::Message(message) => {
            format!("{}: {}", message.publisher, str::from_utf8(&message.payload).unwrap())
        }
        Event::Truncated { .. } => "truncated".into(),
    }
}

#[tokio::test]
async fn a_subscriber_learns_what_expired_while_its_node_was_away() {
    let folder = tempdir().unwrap();
    let keep = Retention { count: 5, ..Retention::default() };
    let a = Node::start("a", builder("a", None).retain(keep), None).await;
    let settings = || builder("b", Some(folder.path())).retain(keep);
    let b = Node::start("b", settings(), Some(&a)).await;
    a.publish(0).await;
    let mut events = b.gossiper.topic("t").subscribe(Since::Start).unwrap();
    let Event::Message(first) = events.next().await.unwrap().unwrap() else { panic!() };
    b.stop().await;
    for number in 1..=50 {
        a.publish(number).await;
    }
    a.wait("the retention", async |a| a.history().await.len() == 6).await;

    let b = Node::start("b", settings(), Some(&a)).await;
    let mut events = b.gossiper.topic("t").subscribe(Since::After(first.position)).unwrap();
    let mut seen = Vec::new();
    while seen.last().is_none_or(|last| last != "a: 50") {
        seen.push(text(&timeout(PATIENCE, events.next()).await.unwrap().unwrap().unwrap()));
    }
    assert!(seen.contains(&"truncated".to_owned()), "{seen:?}");
    seen.retain(|event| event != "truncated");
    assert_eq!(seen, ["a: 46", "a: 47", "a: 48", "a: 49", "a: 50"]);
}

#[tokio::test]
async fn a_publisher_keeps_its_order_across_restarts() {
    let folder = tempdir().unwrap();
    let mut expected = Vec::new();
    let mut a = Node::start("a", builder("a", Some(folder.path())), None).await;
    for round in 0..4 {
        for number in 0..3 {
            a.publish(format!("{round} {number}")).await;
            expected.push(format!("a: {round} {number}"));
        }
        a.stop().await;
        a = Node::start("a", builder("a", Some(folder.path())), None).await;
    }
    // Each new node gets the starts in another order.
    for number in 0..5 {
        let name = format!("b{number}");
        let b = Node::start(&name, builder(&name, None), Some(&a)).await;
        b.wait("all messages", async |b| b.history().await.len() == expected.len()).await;
        assert_eq!(b.history().await, expected);
        b.gossiper.leave().await;
    }
}

#[tokio::test]
async fn messages_keep_their_publisher_when_it_loses_its_data() {
    let a = Node::start("a", builder("a", None), None).await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    b.publish("x").await;
    a.wait("the message", async |a| !a.history().await.is_empty()).await;
    b.stop().await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    for node in [&a, &b] {
        node.wait("the publisher's name", async |node| node.history().await == ["b: x"]).await;
    }
}

#[tokio::test]
async fn the_newest_message_does_not_vouch_for_a_message_that_a_member_lacks() {
    let a = Node::start("a", builder("a", None), None).await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    let (topic, mut ids) = (a.gossiper.topic("t"), Vec::new());
    for payload in ["1", "2", "3"] {
        ids.push(topic.publish(payload).await.unwrap().id());
    }
    let reach = a.gossiper.common_reach(&ids, false, 2, 0, PATIENCE).await;
    assert_eq!(reach.unwrap().at, ["a", "b"]);

    // A node that leaves still vouches for its own copies.
    let drained = a.gossiper.drain(PATIENCE).await.unwrap();
    assert_eq!(a.gossiper.common_reach(&ids, false, 2, 0, PATIENCE).await.unwrap().at, ["a", "b"]);
    drop(drained);

    // No member has this message, and its id is lower than the others.
    ids.push("1-1-1".parse().unwrap());
    for count in [1, 2] {
        assert_eq!(a.gossiper.common_reach(&ids, false, count, 0, PATIENCE).await, None);
    }
    b.stop().await;
    assert_eq!(
        a.gossiper.common_reach(&ids[..3], false, 2, 0, Duration::from_millis(200)).await,
        None
    );
}

/// Large values take trees of their own, so the flags overtake them.
#[tokio::test]
async fn a_change_that_has_reached_all_nodes_shows_at_all_nodes() {
    let a = Node::start("a", builder("a", None), None).await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    let c = Node::start("c", builder("c", None), Some(&a)).await;
    b.wait("all members", async |node| node.connected() == 3).await;
    let (bulk, flags) = (b.gossiper.topic("bulk"), b.gossiper.topic("flags"));
    for round in 0..6 {
        for key in ["1", "2", "3"] {
            bulk.set(key, vec![0; 300_000]).await.unwrap();
        }
        let id = flags.set("beta", round.to_string()).await.unwrap().id();
        let at = match round % 2 {
            0 => b.gossiper.reach(id, 3, PATIENCE).await.at,
            _ => b.gossiper.common_reach(&[id], true, 3, 0, PATIENCE).await.unwrap().at,
        };
        assert_eq!(at.len(), 3);
        for node in [&a, &c] {
            let value = node.gossiper.topic("flags").get("beta").unwrap();
            assert_eq!(value, Some(round.to_string().into()));
        }
    }
}

#[tokio::test]
async fn others_can_join_before_a_message_reaches_enough_nodes() {
    let a = Node::start("a", builder("a", None), None).await;
    let sent = a.gossiper.topic("t").publish("x").await.unwrap();
    // No clock can reach that far.
    let reached = a.gossiper.reach(sent.id(), 2, Duration::MAX);
    let b = async {
        sleep(Duration::from_millis(100)).await;
        Node::start("b", builder("b", None), Some(&a)).await
    };
    let (reach, _b) = timeout(PATIENCE, async { tokio::join!(reached, b) }).await.unwrap();
    assert_eq!(reach.at, ["a", "b"]);
    // This method has a fixed timeout, so it asks only for the node itself.
    assert_eq!(sent.reached(1).await.unwrap().at[0], "a");
}

#[tokio::test]
async fn members_find_each_other_after_the_secret_has_changed() {
    let folders = [tempdir().unwrap(), tempdir().unwrap()];
    let a = Node::start("a", builder("a", Some(folders[0].path())), None).await;
    let b = Node::start("b", builder("b", Some(folders[1].path())), Some(&a)).await;
    let hosts = [&a, &b].map(|node| node.address.to_string()[2..].to_owned());
    a.wait("a connection", async |a| a.connected() > 1).await;
    a.stop().await;
    b.stop().await;

    let secret = Secret::generate();
    let mut nodes = Vec::new();
    for ((name, host), folder) in ["a", "b"].into_iter().zip(&hosts).zip(&folders) {
        let builder = builder(name, Some(folder.path())).admit(Admission::secret(secret.clone()));
        nodes.push(Node::start_at(host, &secret, name, builder, None).await);
    }
    nodes[0].wait("a connection", async |a| a.connected() > 1).await;
}

#[tokio::test]
async fn a_node_remembers_where_members_have_moved() {
    let folders = [tempdir().unwrap(), tempdir().unwrap()];
    let a = Node::start("a", builder("a", Some(folders[0].path())), None).await;
    // c gets another address at each start, and a only hears of it from b.
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    let c = Node::start("c", builder("c", Some(folders[1].path())), Some(&b)).await;
    a.wait("both members", async |a| a.connected() == 3).await;
    c.stop().await;
    let c = Node::start("c", builder("c", Some(folders[1].path())), Some(&b)).await;
    let moved = c.address.to_string()[2..].to_owned();
    let knows = |a: &Node| a.gossiper.members().iter().any(|member| member.addresses == [&*moved]);
    a.wait("the new address", async |a| knows(a)).await;
    for node in [b, c, a] {
        node.stop().await;
    }
    let a = Node::start("a", builder("a", Some(folders[0].path())), None).await;
    assert!(knows(&a), "{:?}", a.gossiper.members());
}

#[tokio::test]
async fn a_message_that_cannot_be_stored_stays_here() {
    let folder = tempdir().unwrap();
    let a = Node::start("a", builder("a", Some(folder.path())), None).await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    // Without its folder, the node can still write to the files that it has open.
    let (log, elsewhere) = (folder.path().join("log"), folder.path().join("elsewhere"));
    fs::rename(&log, &elsewhere).unwrap();
    let topic = a.gossiper.topic("t");
    let mut stored = 0;
    while topic.publish(vec![b'x'; 1 << 20]).await.is_ok() {
        stored += 1;
    }
    b.wait("what is stored", async |b| b.history().await.len() == stored).await;
    fs::rename(elsewhere, log).unwrap();
    b.wait("the second attempt", async |b| b.history().await.len() == stored + 1).await;
}

#[tokio::test]
async fn what_a_node_removed_for_lack_of_room_comes_from_others() {
    let folder = tempdir().unwrap();
    let small = || builder("a", Some(folder.path())).retain_total(10_000);
    let a = Node::start("a", small(), None).await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    for _ in 0..30 {
        b.publish("x".repeat(1000)).await;
    }
    a.wait("its limit", async |a| a.history().await.len() == 10).await;
    let all = async |node: &Node| {
        let history = node.history().await;
        history.len() == 30 && !history.contains(&"truncated".into())
    };
    let c = Node::start("c", builder("c", None), Some(&a)).await;
    c.wait("all messages", all).await;
    // It also remembers this after a restart.
    c.stop().await;
    a.stop().await;
    let a = Node::start("a", small(), Some(&b)).await;
    let c = Node::start("c", builder("c", None), Some(&a)).await;
    c.wait("all messages again", all).await;
}

#[tokio::test]
async fn a_damaged_message_holds_up_no_other() {
    let folder = tempdir().unwrap();
    let a = Node::start("a", builder("a", Some(folder.path())), None).await;
    // More than the node keeps in memory.
    for number in 0..80 {
        a.publish("x".repeat(1_000_000 + number)).await;
    }
    let file = File::options().write(true).open(folder.path().join("log/0000000001.log")).unwrap();
    file.write_all_at(b"damage in the third message", 2_500_000).unwrap();
    let mut history = a.gossiper.topic("t").history(Since::Start).unwrap();
    let (mut messages, mut notices) = (0, Vec::new());
    while let Some(event) = history.next().await {
        match event.unwrap() {
            Event::Message(_) => messages += 1,
            Event::Truncated { .. } => notices.push(messages),
        }
    }
    assert_eq!(messages, 79);
    assert_eq!(notices, [2]);

    let b = Node::start("b", builder("b", None), Some(&a)).await;
    b.wait("all others", async |b| b.gossiper.stats().await.unwrap().delivered == 79).await;
    let failures = a.gossiper.stats().await.unwrap().messages_unreadable;
    assert!((1..10).contains(&failures), "expected a few failed reads, not {failures}");
}

#[tokio::test]
async fn messages_that_a_damaged_or_missing_file_had_come_from_others() {
    for is_missing in [false, true] {
        lose_a_file(is_missing).await;
    }
}

async fn lose_a_file(is_missing: bool) {
    let folder = tempdir().unwrap();
    let a = Node::start("a", builder("a", None), None).await;
    let b = Node::start("b", builder("b", Some(folder.path())), Some(&a)).await;
    // More than one file has.
    for _ in 0..30 {
        a.publish("x".repeat(1_000_000)).await;
    }
    b.wait("all messages", async |b| b.history().await.len() == 30).await;
    b.stop().await;
    let path = folder.path().join("log/0000000001.log");
    if is_missing {
        fs::remove_file(path).unwrap();
    } else {
        File::options().write(true).open(path).unwrap().write_all_at(b"damage", 8).unwrap();
    }
    let b = Node::start("b", builder("b", Some(folder.path())), Some(&a)).await;
    let is_whole = async |b: &Node| {
        let history = b.history().await;
        history.len() == 31 && history.contains(&"truncated".into())
    };
    b.wait("the lost messages", is_whole).await;
}

#[tokio::test]
async fn settings_that_others_would_refuse_are_errors() {
    let key = secret().key_for("b");
    let endpoint = gossiper_net::endpoint(key, "127.0.0.1:0".parse().unwrap()).await.unwrap();
    for name in ["", "two words", &"x".repeat(65)] {
        let error = builder(name, None).spawn(endpoint.clone()).await.unwrap_err();
        assert!(matches!(error, StartError::InvalidName(_)), "{error}");
    }
    let builder = builder("b", None).advertise(["10.0.0.7".to_owned()]);
    let error = builder.spawn(endpoint).await.unwrap_err();
    assert!(matches!(error, StartError::InvalidAddress(..)), "{error}");
}
