//! Messages with fields, as later versions publish them.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossiper_member::format::reader::{ACKNOWLEDGED, Acknowledged};
use gossiper_member::log::{Look, Next};
use iroh::protocol::Router;
use tokio::time::{sleep, timeout};

use super::*;
use crate::record::{FORMAT, Record};
use crate::testing::{PATIENCE, secret};
use crate::{ALPN, Admission, PublishError, Since};

struct Node {
    gossiper: Gossiper,
    router: Router,
    address: Address,
}

async fn start(name: &str, folder: &Path, join: Option<&Node>) -> Node {
    let secret = secret();
    let endpoint = crate::endpoint(secret.key_for(name), (Ipv4Addr::LOCALHOST, 0).into()).await;
    let endpoint = endpoint.unwrap();
    let host = endpoint.bound_sockets()[0].to_string();
    let builder = Gossiper::builder().name(name).admit(Admission::secret(secret));
    let builder = builder.store(folder.join(name)).advertise([host.clone()]);
    let gossiper = builder.spawn(endpoint.clone()).await.unwrap();
    let router = Router::builder(endpoint).accept(ALPN, gossiper.clone()).spawn();
    gossiper.join(join.map(|other| other.address.clone())).unwrap();
    Node { gossiper, router, address: format!("{name}@{host}").parse().unwrap() }
}

async fn until(what: &str, is_so: impl AsyncFn() -> bool) {
    let waiting = async {
        while !is_so().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(timeout(PATIENCE, waiting).await.is_ok(), "waited too long until {what}");
}

impl Node {
    /// The messages of a topic, as they are stored.
    fn records(&self) -> Vec<Record> {
        let log = &self.gossiper.0.log;
        let Look::Found(found) = log.look("t", Default::default()) else { return Vec::new() };
        match log.load_all(found).unwrap() {
            Next::Messages(messages) => messages.into_iter().map(|(_, it)| it.record).collect(),
            _ => Vec::new(),
        }
    }

    async fn stop(self) {
        self.gossiper.shutdown().await;
        self.router.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_message_with_an_unknown_field_is_stored_and_forwarded_as_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let a = start("a", folder.path(), None).await;
    let b = start("b", folder.path(), Some(&a)).await;
    let time_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let record = Record::new("t", time_ms, b"on").with_fields(FORMAT, b"\x7f\x03new");
    a.gossiper.topic("t").enqueue(record.clone(), None, None).unwrap().await.unwrap();
    until("b has it", async || b.records() == [record.clone()]).await;
    a.stop().await;
    b.stop().await;

    // Now it comes from the disk of a node that hasn't published it.
    let b = start("b", folder.path(), None).await;
    let c = start("c", folder.path(), Some(&b)).await;
    until("c has it", async || c.records() == [record.clone()]).await;
    let mut events = c.gossiper.topic("t").history(Since::Start).unwrap();
    let event = events.next().await.unwrap().unwrap();
    assert!(matches!(event, crate::Event::Message(message) if message.payload == "on"));
}

#[tokio::test]
async fn an_acknowledgement_right_after_join_overwrites_no_earlier_one() {
    let folder = tempfile::tempdir().unwrap();
    let a = start("a", folder.path(), None).await;
    a.gossiper.topic("t").publish("m").await.unwrap();
    let reader = a.gossiper.reader("r");
    let mut messages = reader.follow(["t"], Since::Start).await.unwrap();
    messages.next().await.unwrap().unwrap();

    let silent = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    a.gossiper.join([format!("b@{}", silent.local_addr().unwrap()).parse().unwrap()]).unwrap();
    reader.confirm(messages.bookmark()).await.unwrap();
    let me = a.gossiper.0.links.with_members(|members| members.me().number);
    let key = a.gossiper.0.log.next_key(ACKNOWLEDGED, "").unwrap();
    assert_ne!(*key, Acknowledged::key("r", me), "the key must be provisional");
    a.stop().await;
}

#[tokio::test]
async fn a_node_ends_with_each_part_that_it_cannot_work_without() {
    for part in ["endpoint", "own endpoint", "links"] {
        let builder = Gossiper::builder().name("a").in_memory();
        let folder = tempfile::tempdir().unwrap();
        let (gossiper, _router) = if part == "endpoint" {
            let Node { gossiper, router, .. } = start("a", folder.path(), None).await;
            (gossiper, Some(router))
        } else {
            (builder.start(secret(), (Ipv4Addr::LOCALHOST, 0).into(), []).await.unwrap(), None)
        };
        let links = &gossiper.0.links;
        if part == "links" {
            links.spawn_essential(async { panic!("this test wants a panic") });
        } else {
            links.endpoint().unwrap().close().await;
        }
        let mut statuses = gossiper.statuses();
        let ended = async { while statuses.next().await.is_some() {} };
        assert!(timeout(PATIENCE, ended).await.is_ok(), "the node outlives its {part}");
        let written = gossiper.topic("t").set("k", "v").await;
        assert!(matches!(written, Err(PublishError::Closed(_))), "{part}");
    }
}
