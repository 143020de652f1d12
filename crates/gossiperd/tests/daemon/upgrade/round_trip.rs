//! A cluster of the latest release is upgraded node by node, and goes back in the same way.
//!
//! In each of the seven states, clients write every kind of data at every node. After each restart,
//! all nodes must have all of it, whichever version has written it.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::load;
use super::{LATEST, NODES, daemon_of};
use crate::support::{Api, Cluster, GOSSIPERD, Node, payloads, short, wait_until};

/// The answer to a write comes when all nodes have stored it.
const EVERYWHERE: &str = "reach=3&timeout=100s";

/// The state that nodes have acknowledged to clients.
#[derive(Default)]
struct Model {
    /// The values of the topic `config`, with their TTLs in ms.
    values: BTreeMap<String, (String, Option<u64>)>,
    /// The payloads of the topic `orders`. Each is also its own idempotency key.
    orders: Vec<String>,
    ids: Vec<Value>,
    /// The node that has given out a bookmark, the bookmark, and the number of orders before it.
    bookmarks: Vec<(usize, String, usize)>,
    /// How many orders the reader has acknowledged.
    acknowledged: usize,
    /// The only key that the topic `scratch` has had since its last removal.
    scratch: String,
}

impl Model {
    fn write(&mut self, node: usize, api: &Api) {
        let turn = self.bookmarks.len();
        self.set(api, &format!("key{turn}"), "first", None);
        self.set(api, &format!("lease{turn}"), "held", Some(3_600_000));
        // These replace and remove what other nodes have written, also before their restarts.
        self.set(api, "shared", &format!("turn {turn}"), None);
        self.set(api, &format!("key{}", turn / 2), &format!("turn {turn}"), None);
        self.remove(api, &format!("key{}", turn / 3));
        // It may end before a node restarts, meanwhile, or later.
        let brief = format!("PUT /v1/topics/presence/keys/brief{turn}?lifetime=2s&{EVERYWHERE}");
        api.expect(200, &brief, "here");

        api.expect(200, "DELETE /v1/topics/scratch", "");
        self.scratch = format!("after{turn}");
        api.expect(200, &format!("PUT /v1/topics/scratch/keys/{}?{EVERYWHERE}", self.scratch), "");

        for order in [format!("order-{turn}-a"), format!("order-{turn}-b")] {
            self.ids.push(publish_once(api, 201, &order, &order)["id"].clone());
            self.orders.push(order);
        }
        let bookmark = api.get("/v1/topics/orders/messages")["next"].as_str().unwrap().to_owned();
        self.bookmarks.push((node, bookmark, self.orders.len()));

        // The reader handles half of the orders, so it is always in the middle of the history.
        let next = &self.wait_for_reader(api, 1)["next"];
        api.expect(204, "POST /v1/readers/billing", &json!({ "position": next }).to_string());
        self.acknowledged += 1;
    }

    fn set(&mut self, api: &Api, key: &str, value: &str, ttl_ms: Option<u64>) {
        let ttl = ttl_ms.map(|ms| format!("&lifetime={ms}ms")).unwrap_or_default();
        api.expect(200, &format!("PUT /v1/topics/config/keys/{key}?{EVERYWHERE}{ttl}"), value);
        self.values.insert(key.into(), (value.into(), ttl_ms));
    }

    fn remove(&mut self, api: &Api, key: &str) {
        api.expect(200, &format!("DELETE /v1/topics/config/keys/{key}?{EVERYWHERE}"), "");
        self.values.remove(key);
    }

    /// Returns the reader's next page, once the node has heard of the last acknowledgement.
    fn wait_for_reader(&self, api: &Api, limit: usize) -> Value {
        let page = || api.get(&format!("/v1/topics/orders/messages?reader=billing&limit={limit}"));
        let rest = &self.orders[self.acknowledged..];
        wait_until("the reader resumes after its last acknowledged order", || {
            payloads(&page()) == rest[..limit.min(rest.len())]
        });
        page()
    }

    fn check(&self, node: usize, api: &Api) {
        assert_eq!(values(api, "config"), self.values);
        assert!(values(api, "scratch").keys().eq([&self.scratch]));
        self.wait_for_reader(api, 1000);

        for (order, id) in self.orders.iter().zip(&self.ids) {
            assert_eq!(&publish_once(api, 201, order, order)["id"], id, "{order}");
        }
        publish_once(api, 422, &self.orders[0], "another payload");
        assert_eq!(api.payloads("orders"), self.orders);

        for (giver, bookmark, count) in &self.bookmarks {
            let own = (*giver == node).then(|| short(bookmark));
            for position in [bookmark.as_str()].into_iter().chain(own) {
                let page = api.get(&format!("/v1/topics/orders/messages?after={position}"));
                assert_eq!(payloads(&page), self.orders[*count..], "after {position}");
                assert_eq!(page["truncated"], false);
            }
        }
    }

    fn check_all(&self, nodes: &[Node]) {
        for (number, node) in nodes.iter().enumerate() {
            self.check(number, &node.api);
        }
    }

    fn write_all(&mut self, nodes: &[Node]) {
        for (number, node) in nodes.iter().enumerate() {
            self.write(number, &node.api);
            // A stored message can still wait for its publisher's earlier ones. Another publisher's
            // writes must not overtake it, or the nodes would have different orders.
            let shows_all = |it: &Node| it.api.payloads("orders").len() == self.orders.len();
            wait_until("all nodes show the orders", || nodes.iter().all(shows_all));
        }
        self.check_all(nodes);
    }
}

fn publish_once(api: &Api, status: u16, key: &str, payload: &str) -> Value {
    let request = format!("POST /v1/topics/orders/messages?{EVERYWHERE}");
    api.expect_with(status, &request, &format!("Idempotency-Key: {key}\r\n"), payload)
}

fn values(api: &Api, topic: &str) -> BTreeMap<String, (String, Option<u64>)> {
    let page = api.get(&format!("/v1/topics/{topic}/keys?limit=1000"));
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let entry = |it: &Value| (text(&it["key"]), (text(&it["payload"]), it["lifetime_ms"].as_u64()));
    page["keys"].as_array().unwrap().iter().map(entry).collect()
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn a_cluster_of_the_last_released_version_is_upgraded_and_goes_back() {
    let (cluster, released) = (Cluster::new(), daemon_of(LATEST));
    let mut nodes = cluster.nodes_of(&released, NODES as u8, &[]);
    let mut model = Model::default();
    load::during(&mut nodes, |nodes| {
        model.write_all(nodes);
        for program in [GOSSIPERD, &released] {
            for node in 0..NODES {
                nodes[node].stop();
                // The node has to catch up with a new value, and with a tombstone.
                let other = &nodes[(node + 1) % NODES].api;
                other.expect(200, "PUT /v1/topics/missed/keys/value", program);
                other.expect(200, "DELETE /v1/topics/missed/keys/removed", "");
                nodes[node].run(program);
                nodes.iter().for_each(|node| node.api.wait_for_members(NODES));
                let api = &nodes[node].api;
                let missed = BTreeMap::from([("value".into(), (program.into(), None))]);
                wait_until("the node has caught up", || values(api, "missed") == missed);
                api.expect(200, &format!("PUT /v1/topics/missed/keys/removed?{EVERYWHERE}"), "");

                model.check_all(nodes);
                model.write_all(nodes);
            }
        }
    });
    for node in &nodes {
        wait_until("all brief TTLs have ended", || values(&node.api, "presence").is_empty());
        assert_eq!(node.api.payloads("presence").len(), model.bookmarks.len());
    }
    model.check_all(&nodes);
}
