//! gossiper, with the default settings.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossiper_net::{ALPN, Address, Admission, Event, Gossiper, Secret, Since, Topic};
use iroh::protocol::Router;
use tempfile::TempDir;

use crate::ledger::Ledger;
use crate::run::Library;

/// Each node stores every message on disk.
pub(crate) struct Durable(Cluster);

pub(crate) struct InMemory(Cluster);

impl Library for Durable {
    async fn start(ledger: Arc<Ledger>) -> Self {
        Self(Cluster::start(ledger, Some(tempfile::tempdir().expect("there is room"))).await)
    }

    async fn publish(&self, node: usize, message: Bytes) {
        self.0.publish(node, message).await;
    }
}

impl Library for InMemory {
    async fn start(ledger: Arc<Ledger>) -> Self {
        Self(Cluster::start(ledger, None).await)
    }

    async fn publish(&self, node: usize, message: Bytes) {
        self.0.publish(node, message).await;
    }
}

struct Cluster {
    nodes: Vec<(Router, Topic)>,
    _folder: Option<TempDir>,
}

impl Cluster {
    async fn start(ledger: Arc<Ledger>, folder: Option<TempDir>) -> Self {
        let secret = Secret::generate();
        let (mut nodes, mut first) = (Vec::new(), None::<Address>);
        for node in 0..ledger.nodes {
            let name = format!("n{node}");
            let local = "127.0.0.1:0".parse().expect("it is an address");
            let endpoint =
                gossiper_net::endpoint(secret.key_for(&name), local).await.expect("a port is free");
            let bound = endpoint.bound_sockets()[0].to_string();
            let builder = Gossiper::builder()
                .name(&name)
                .admit(Admission::secret(secret.clone()))
                .advertise([bound.clone()]);
            let builder = match &folder {
                Some(folder) => builder.store(folder.path().join(&name)),
                None => builder.in_memory(),
            };
            let gossiper = builder.spawn(endpoint.clone()).await.expect("it starts");
            let router = Router::builder(endpoint).accept(ALPN, gossiper.clone()).spawn();
            gossiper.join(first.clone()).expect("the cluster has a secret");
            first = first.or_else(|| format!("{name}@{bound}").parse().ok());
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
            nodes.push((router, gossiper, topic));
        }
        let is_connected = |gossiper: &Gossiper| {
            let members = gossiper.members();
            members.len() == ledger.nodes && members.iter().all(|member| member.is_connected)
        };
        while !nodes.iter().all(|(_, gossiper, _)| is_connected(gossiper)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let nodes = nodes.into_iter().map(|(router, _, topic)| (router, topic)).collect();
        Self { nodes, _folder: folder }
    }

    async fn publish(&self, node: usize, message: Bytes) {
        self.nodes[node].1.publish(message).await.expect("the disk has room");
    }
}
