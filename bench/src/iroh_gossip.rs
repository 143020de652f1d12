//! iroh-gossip as its documentation shows it: each node has an endpoint, and all join one topic.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use iroh::address_lookup::memory::MemoryLookup;
use iroh::endpoint::presets;
use iroh::protocol::Router;
use iroh::{Endpoint, EndpointAddr, RelayMode};
use iroh_gossip::api::{Event, GossipSender, JoinOptions};
use iroh_gossip::proto::PlumtreeConfig;
use iroh_gossip::{ALPN, Gossip, TopicId};
use n0_future::StreamExt as _;

use crate::ledger::Ledger;
use crate::run::{Library, Place};

/// The default refuses more than 4 kB.
const MESSAGE_MAX: usize = 64 << 10;
/// The round trip between two sites.
const SITES_ROUND_TRIP: Duration = Duration::from_millis(160);

/// The default timeouts are shorter than a round trip between sites, so nodes would ask for messages that
/// are in flight. Its documentation says to fit them to the network.
fn plumtree(places: &[Place]) -> PlumtreeConfig {
    let mut config = PlumtreeConfig::default();
    if places.iter().any(|place| place.host != places[0].host) {
        config.graft_timeout_1 = 4 * SITES_ROUND_TRIP;
        config.graft_timeout_2 = SITES_ROUND_TRIP;
    }
    config
}

pub(crate) struct IrohGossip {
    nodes: Vec<(Router, Gossip, GossipSender)>,
}

impl Library for IrohGossip {
    async fn start(ledger: Arc<Ledger>, places: &[Place]) -> Self {
        let book = MemoryLookup::new();
        let mut nodes: Vec<(Router, Gossip, GossipSender)> = Vec::new();
        for (node, place) in places.iter().enumerate() {
            // gossiper's endpoint has windows and limits that would slow it down.
            let builder = Endpoint::builder(presets::Minimal)
                .clear_ip_transports()
                .relay_mode(RelayMode::Disabled);
            let builder =
                builder.bind_addr(format!("{}:0", place.host).as_str()).expect("it is an address");
            let endpoint = builder.bind().await.expect("a port is free");
            endpoint.address_lookup().expect("the endpoint is open").add(book.clone());
            book.add_endpoint_info(
                EndpointAddr::new(endpoint.id()).with_ip_addr(endpoint.bound_sockets()[0]),
            );
            let gossip = Gossip::builder().max_message_size(MESSAGE_MAX);
            let gossip = gossip.broadcast_config(plumtree(places)).spawn(endpoint.clone());
            let router = Router::builder(endpoint).accept(ALPN, gossip.clone()).spawn();
            let first = nodes.first().map(|(router, ..)| router.endpoint().id());
            let mut options = JoinOptions::with_bootstrap(first);
            // The default loses messages when a subscriber is slow.
            options.subscription_capacity = 1 << 16;
            let joined = gossip.subscribe_with_opts(TopicId::from_bytes([7; 32]), options).await;
            let (sender, mut receiver) = joined.expect("it joins").split();
            if node > 0 {
                receiver.joined().await.expect("it has neighbors");
            }
            let ledger = ledger.clone();
            tokio::spawn(async move {
                while let Some(Ok(event)) = receiver.next().await {
                    if let Event::Received(message) = event {
                        ledger.deliver(node, &message.content);
                    }
                }
            });
            nodes.push((router, gossip, sender));
        }
        Self { nodes }
    }

    async fn publish(&self, node: usize, message: Bytes) {
        self.nodes[node].2.broadcast(message).await.expect("it is connected");
    }
}
