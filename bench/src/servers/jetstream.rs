//! A stream with three replicas in files. Publishers connect to its leader, which saves
//! a hop. By default, JetStream acknowledges without waiting for a disk.

use std::time::Duration;
use std::{env, fs};

use async_nats::jetstream::consumer::{DeliverPolicy, push};
use async_nats::jetstream::{self, Context, stream};
use bytes::Bytes;
use n0_future::StreamExt as _;
use tokio::sync::mpsc;

use super::{Cluster, Publisher, Servers, eventually, find_program};
use crate::Result;

/// The first server's ports for clients and for other servers.
const PORTS: (u16, u16) = (26_100, 26_200);

pub(super) struct JetStream {
    servers: Servers,
    /// A connection to the leader, and the leader's number.
    leader: Context,
    leader_number: u16,
    /// The number of the first server. Two clusters can run at once.
    first: u16,
}

async fn connect(server: u16) -> Result<async_nats::Client> {
    Ok(async_nats::connect(format!("127.0.0.1:{}", PORTS.0 + server)).await?)
}

impl JetStream {
    pub(super) async fn start() -> Result<Option<Self>> {
        Self::start_with(0, "").await
    }

    /// Starts servers that answer when two of them have synced their Raft logs, as of NATS 2.15.
    pub(super) async fn start_syncing() -> Result<Option<Self>> {
        fs::write(env::temp_dir().join("syncing.conf"), "jetstream { sync_interval: always }")?;
        Self::start_with(3, "-c syncing.conf").await
    }

    async fn start_with(first: u16, flags: &str) -> Result<Option<Self>> {
        let Some(program) = find_program("nats-server") else {
            println!("JetStream is skipped: install the package nats-server to compare with it");
            return Ok(None);
        };
        let mut servers = Servers::default();
        let routes = [0, 1, 2].map(|it| format!("nats://127.0.0.1:{}", PORTS.1 + first + it));
        for (number, route) in (first..).zip(&routes) {
            let own = format!(
                "{flags} -n {number} -a 127.0.0.1 -p {} -js -sd nats{number}",
                PORTS.0 + number
            );
            servers.spawn(
                &[&program],
                &format!("{own} --cluster_name c --cluster {route} --routes {}", routes.join(",")),
            )?;
        }
        let leader_number = eventually(async || create_stream(first).await).await?;
        let leader = jetstream::new(connect(leader_number).await?);
        Ok(Some(Self { servers, leader, leader_number, first }))
    }
}

/// Creates a stream with gossiper's default retention, and returns its leader.
async fn create_stream(server: u16) -> Result<u16> {
    let config = stream::Config {
        name: "t".into(),
        num_replicas: 3,
        max_messages: 1_000_000,
        max_bytes: 1 << 30,
        max_age: Duration::from_secs(7 * 24 * 3_600),
        ..stream::Config::default()
    };
    let mut context = jetstream::new(connect(server).await?);
    context.set_timeout(Duration::from_secs(1));
    let cluster = context.get_or_create_stream(config).await?.cached_info().cluster.clone();
    Ok(cluster.and_then(|cluster| cluster.leader).ok_or("the stream has no leader")?.parse()?)
}

impl Cluster for JetStream {
    fn servers(&self) -> &Servers {
        &self.servers
    }

    async fn publisher(&self) -> Result<impl Publisher + use<>> {
        Ok(self.leader.clone())
    }

    async fn separate_publisher(&self) -> Result<impl Publisher + use<>> {
        Ok(jetstream::new(connect(self.leader_number).await?))
    }

    async fn subscribe(
        &self,
        server: u16,
        got: mpsc::UnboundedSender<()>,
    ) -> Result<impl Future<Output = ()> + Send + use<>> {
        let client = connect(self.first + server).await?;
        let config = push::OrderedConfig {
            deliver_subject: client.new_inbox(),
            deliver_policy: DeliverPolicy::New,
            ..Default::default()
        };
        let stream = jetstream::new(client).get_stream("t").await?;
        let mut messages = stream.create_consumer(config).await?.messages().await?;
        Ok(async move {
            while let Some(Ok(_)) = messages.next().await {
                _ = got.send(());
            }
        })
    }

    async fn remove_subscribers(&self) -> Result {
        let stream = self.leader.get_stream("t").await?;
        let mut names = stream.consumer_names();
        while let Some(name) = names.next().await {
            stream.delete_consumer(&name?).await?;
        }
        Ok(())
    }
}

impl Publisher for Context {
    async fn publish(&mut self, payload: Bytes) -> Result {
        Self::publish(self, "t", payload).await?.await?;
        Ok(())
    }
}
