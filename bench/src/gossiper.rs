//! gossiper, with the default settings.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossiper_net::{ALPN, Address, Admission, Event, Gossiper, Secret, Since, Topic};
use iroh::protocol::Router;
use tempfile::TempDir;

use crate::ledger::Ledger;
use crate::run::{Library, Place};

/// Each node stores every message on disk.
pub(crate) struct Durable(Cluster);

pub(crate) struct InMemory(Cluster);

impl Library for Durable {
    async fn start(ledger: Arc<Ledger>, places: &[Place]) -> Self {
        Self(
            Cluster::start(ledger, places, Some(tempfile::tempdir().expect("there is room"))).await,
        )
    }

    async fn publish(&self, node: usize, message: Bytes) {
        self.0.publish(node, message).await;
    }
}

impl Library for InMemory {
    async fn start(ledger: Arc<Ledger>, places: &[Place]) -> Self {
        Self(Cluster::start(ledger, places, None).await)
    }

    async fn publish(&self, node: usize, message: Bytes) {
        self.0.publish(node, message).await;
    }
}

impl InMemory {
    /// Starts one more node, and waits until it has this many messages. Returns their size.
    pub(crate) async fn join_and_catch_up(&self, place: Place, messages: u64) -> usize {
        let (_router, gossiper, _) = self.0.start_node(self.0.nodes.len(), place).await;
        let mut history = gossiper.topic("bench").subscribe(Since::Start).expect("it is the start");
        let mut bytes = 0;
        for _ in 0..messages {
            let Some(Ok(Event::Message(message))) = history.next().await else {
                panic!("a message is missing");
            };
            bytes += message.payload.len();
        }
        bytes
    }
}

struct Cluster {
    nodes: Vec<(Router, Gossiper, Topic)>,
    secret: Secret,
    /// All others join this node.
    first: Option<Address>,
    folder: Option<TempDir>,
}

impl Cluster {
    async fn start(ledger: Arc<Ledger>, places: &[Place], folder: Option<TempDir>) -> Self {
        let mut cluster =
            Self { nodes: Vec::new(), secret: Secret::generate(), first: None, folder };
        for (node, &place) in places.iter().enumerate() {
            let (router, gossiper, address) = cluster.start_node(node, place).await;
            cluster.first.get_or_insert(address);
            let topic = gossiper.topic("bench");
            let mut subscription = topic.subscribe(Since::Start).expect("it is the start");
            let ledger = ledger.clone();
            tokio::spawn(async move {
                while let Some(event) = subscription.next().await {
                    if let Ok(Event::Message(message)) = event {
                        ledger.deliver(node, &message.payload);
                    }
                }
            });
            cluster.nodes.push((router, gossiper, topic));
        }
        let is_connected = |gossiper: &Gossiper| {
            let members = gossiper.members();
            members.len() == ledger.nodes && members.iter().all(|member| member.is_connected)
        };
        while !cluster.nodes.iter().all(|(_, gossiper, _)| is_connected(gossiper)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster
    }

    async fn start_node(&self, node: usize, place: Place) -> (Router, Gossiper, Address) {
        let name = format!("n{node}");
        let local = format!("{}:0", place.host).parse().expect("it is an address");
        let endpoint = gossiper_net::endpoint(self.secret.key_for(&name), local).await;
        let endpoint = endpoint.expect("a port is free");
        let bound = endpoint.bound_sockets()[0].to_string();
        let builder = Gossiper::builder()
            .name(&name)
            .admit(Admission::secret(self.secret.clone()))
            .advertise([bound.clone()]);
        let builder = match place.zone {
            Some(zone) => builder.zone(zone),
            None => builder,
        };
        let builder = match &self.folder {
            Some(folder) => builder.store(folder.path().join(&name)),
            None => builder.in_memory(),
        };
        let gossiper = builder.spawn(endpoint.clone()).await.expect("it starts");
        let router = Router::builder(endpoint).accept(ALPN, gossiper.clone()).spawn();
        gossiper.join(self.first.clone()).expect("the cluster has a secret");
        (router, gossiper, format!("{name}@{bound}").parse().expect("it is an address"))
    }

    async fn publish(&self, node: usize, message: Bytes) {
        self.nodes[node].2.publish(message).await.expect("the disk has room");
    }
}
