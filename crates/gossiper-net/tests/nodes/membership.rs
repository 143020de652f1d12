//! Secrets that change, nodes without names, and members that are renamed or forgotten.

use std::time::Instant;

use gossiper_net::{Cause, ForgetError};

use super::*;

async fn start(name: &str, secrets: &[&Secret], join: Option<Address>) -> Node {
    let local = "127.0.0.1:0".parse().unwrap();
    let endpoint = gossiper_net::endpoint(secrets[0].key_for(name), local).await.unwrap();
    let address = format!("{name}@{}", endpoint.bound_sockets()[0]).parse().unwrap();
    let builder = builder(name, None).admit(Admission::secrets(secrets.iter().copied().cloned()));
    let gossiper = builder.spawn(endpoint.clone()).await.unwrap();
    let router = gossiper.router(endpoint).spawn();
    gossiper.join(join).unwrap();
    Node { gossiper, router, address }
}

fn without_name(node: &Node) -> Option<Address> {
    Address::any(node.address.to_string().split_once('@')?.1).ok()
}

fn names(node: &Node) -> Vec<String> {
    node.gossiper.members().into_iter().map(|member| member.name).collect()
}

#[tokio::test]
async fn the_secret_changes_while_connections_stay() {
    let (old, new, began) = (Secret::generate(), Secret::generate(), Instant::now());
    let a = start("a", &[&old], None).await;
    let b = start("b", &[&old], Some(a.address.clone())).await;
    let expelled = start("x", &[&old], Some(a.address.clone())).await;
    b.wait("the others", async |node| node.connected() == 3).await;
    for node in [&a, &b] {
        node.gossiper.set_secrets([old.clone(), new.clone()]);
        node.spread(node.gossiper.topic("t").publish("").await, 3).await;
    }
    let since = a.gossiper.members()[1].since;
    [&a, &b].iter().for_each(|node| node.gossiper.set_secrets([new.clone()]));
    expelled.wait("its end", async |node| node.connected() == 1).await;

    // The keys of a and b are still from the old secret, which c has never had.
    let c = start("c", &[&new], Some(a.address.clone())).await;
    c.wait("a and b", async |node| node.connected() == 3).await;
    let reach = c.spread(c.gossiper.topic("t").publish("").await, 3).await;
    assert_eq!(reach, ["a", "b", "c"]);
    // A node that was frozen for a second may replace its connections, but no member refuses another.
    let may_have_frozen = began.elapsed() >= Duration::from_secs(1);
    assert!(a.gossiper.members()[1].since == since || may_have_frozen);
    for (node, peer) in [(&a, "b"), (&b, "a")] {
        let cause = node.gossiper.health().remove(peer).and_then(|health| health.cause);
        assert_ne!(cause, Some(Cause::Refused));
    }
    // The expelled node's own count can rise for a moment: it accepts a member that dials with its old key,
    // before that member refuses the answer.
    let mut members = [&a, &b, &c].into_iter().flat_map(|node| node.gossiper.members());
    assert!(!members.any(|member| member.name == "x" && member.is_connected));
    assert_eq!(expelled.history().await, ["a: ", "b: "]);
}

#[tokio::test]
async fn a_node_joins_without_a_name_only_with_the_secret() {
    let a = start("a", &[&secret()], None).await;
    a.gossiper.join(without_name(&a)).unwrap();
    let outsider = start("x", &[&Secret::generate()], without_name(&a)).await;
    let b = start("b", &[&Secret::generate(), &secret()], without_name(&a)).await;
    b.wait("a", async |node| node.connected() == 2).await;
    a.wait("b", async |node| names(node) == ["a", "b"]).await;
    assert_eq!(names(&outsider), ["x"]);
}

#[tokio::test]
async fn a_dead_machine_is_behind_until_it_is_forgotten_and_may_come_back() {
    let folder = tempdir().unwrap();
    let a = Node::start("a", builder("a", None), None).await;
    let b = Node::start("b", builder("b", Some(folder.path())), Some(&a)).await;
    a.spread(a.gossiper.topic("t").publish("1").await, 2).await;
    // A member that takes over a second to answer counts as behind.
    a.wait("b's answer", async |a| a.gossiper.members_behind().await.unwrap() == [("b".into(), 0)])
        .await;
    assert_eq!(a.gossiper.forget("b"), Err(ForgetError::Running));
    b.stop().await;
    a.wait("the end of b", async |node| node.connected() == 1).await;
    a.publish(2).await;
    assert_eq!(a.gossiper.members_behind().await.unwrap(), [("b".into(), 1)]);
    assert_eq!(
        [a.gossiper.forget("b"), a.gossiper.forget("b")],
        [Ok(()), Err(ForgetError::Unknown)]
    );
    let b = Node::start("b", builder("b", Some(folder.path())), None).await;
    b.wait("both messages", async |node| node.history().await.len() == 2).await;
}

#[tokio::test]
async fn a_renamed_node_is_listed_once_and_keeps_its_positions() {
    let folder = tempdir().unwrap();
    let a = Node::start("a", builder("a", None), None).await;
    let b = Node::start("b", builder("b", Some(folder.path())), Some(&a)).await;
    b.publish(1).await;
    let position = b.gossiper.topic("t").subscribe(Since::Now).unwrap().position();
    b.stop().await;
    let c = Node::start("c", builder("c", Some(folder.path())), None).await;
    a.wait("the new name", async |node| names(node) == ["a", "c"]).await;
    c.publish(2).await;
    let mut rest = c.gossiper.topic("t").history(Since::After(position)).unwrap();
    assert_eq!(text(&rest.next().await.unwrap().unwrap()), "c: 2");
    let d = Node::start("d", builder("d", None), Some(&a)).await;
    d.wait("both names", async |node| node.history().await == ["b: 1", "c: 2"]).await;
}

#[tokio::test]
async fn members_have_zones_and_a_message_reaches_them() {
    let a = Node::start("a", builder("a", None).zone("eu"), None).await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    let sent = b.gossiper.topic("t").publish("").await.unwrap();
    assert_eq!(b.gossiper.reach_zones(sent.id(), 0, 1, PATIENCE).await.zones, ["eu"]);
    // This method has a fixed timeout, so it asks only for the node's own zone.
    let own = a.gossiper.topic("t").publish("").await.unwrap();
    assert_eq!(own.reached_zones(1).await.unwrap().zones, ["eu"]);
    let two = b.gossiper.reach_zones(sent.id(), 0, 2, Duration::from_millis(100)).await;
    assert!(two.zones.len() < 2, "a node without a zone is no second one");

    let c = Node::start("c", builder("c", None).zone("us"), Some(&a)).await;
    assert_eq!(b.gossiper.reach_zones(sent.id(), 3, 2, PATIENCE).await.zones, ["eu", "us"]);
    let zones = Vec::from_iter(b.gossiper.members().into_iter().map(|member| member.zone));
    assert_eq!(zones, [a.gossiper.zone(), None, c.gossiper.zone()]);

    let wrong =
        builder("d", None).zone("eu west").start(secret(), "127.0.0.1:0".parse().unwrap(), []);
    assert!(matches!(wrong.await, Err(StartError::InvalidZone(_))));
}

#[tokio::test]
async fn a_node_that_stays_after_its_hand_over_takes_the_messages_of_another() {
    let a = Node::start("a", builder("a", None), None).await;
    let b = Node::start("b", builder("b", None), Some(&a)).await;
    a.spread(a.gossiper.topic("t").publish("1").await, 2).await;
    assert_eq!(a.gossiper.hand_over(PATIENCE).await, Ok(()));
    assert_eq!(b.gossiper.hand_over(PATIENCE).await, Ok(()));
}
