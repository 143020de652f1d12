//! Over a delayed link, no command needs a round trip for each message. The tests count requests.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use crate::support::{Cluster, Node, payloads, start, stdout, wait_until};

const DELAY: Duration = Duration::from_millis(50);
const MESSAGES: usize = 100;

/// A proxy that delays all bytes in both directions, without limiting their rate.
struct Link {
    url: String,
    requests: Arc<AtomicU64>,
    opened: Instant,
}

impl Link {
    fn to(node: &Node) -> Self {
        let (listener, address) = (TcpListener::bind("127.0.0.1:0").unwrap(), node.api.0.clone());
        let url = format!("http://{}", listener.local_addr().unwrap());
        let link = Self { url, requests: Arc::default(), opened: Instant::now() };
        let requests = link.requests.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(node) = TcpStream::connect(&address) else { return };
                carry(client.try_clone().unwrap(), node.try_clone().unwrap(), requests.clone());
                carry(node, client, Arc::default());
            }
        });
        link
    }

    /// A slow machine gets more requests, because acknowledgements and reconnects follow the clock.
    fn assert_few_requests(&self) {
        let (requests, seconds) =
            (self.requests.load(Ordering::SeqCst), self.opened.elapsed().as_secs());
        assert!((1..=5 + 2 * seconds).contains(&requests), "{requests} requests in {seconds} s");
    }
}

fn carry(mut from: TcpStream, mut to: TcpStream, requests: Arc<AtomicU64>) {
    let (sender, under_way) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let heads = String::from_utf8_lossy(&buffer[..length]).matches(" HTTP/1.1\r\n").count();
            requests.fetch_add(heads as u64, Ordering::SeqCst);
            _ = sender.send((Instant::now(), buffer[..length].to_vec()));
        }
    });
    thread::spawn(move || {
        for (sent, bytes) in under_way {
            thread::sleep(DELAY.saturating_sub(sent.elapsed()));
            _ = to.write_all(&bytes);
        }
        _ = to.shutdown(Shutdown::Write);
    });
}

fn numbers() -> Vec<String> {
    (0..MESSAGES).map(|number| number.to_string()).collect()
}

#[test]
fn a_reader_keeps_up_with_live_messages_and_acknowledges_them() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let link = Link::to(&node);
    node.api.publish("t", "first");
    let (_reader, mut lines) = start(&["subscribe", "t", "--reader", "r", "--url", &link.url]);
    assert_eq!(lines.next().unwrap(), "first");
    numbers().iter().for_each(|number| _ = node.api.publish("t", number));
    assert_eq!(Vec::from_iter(lines.by_ref().take(MESSAGES)), numbers());
    wait_until("all are acknowledged", || {
        payloads(&node.api.get("/v1/topics/t/messages?reader=r")).is_empty()
    });
    link.assert_few_requests();
}

#[test]
fn a_view_keeps_up_with_live_changes() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let link = Link::to(&node);
    let set = |key: &str| _ = node.api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), "on");
    set("first");
    let (_view, mut lines) = start(&["watch", "t", "--changes", "--url", &link.url]);
    assert_eq!(lines.next().unwrap(), "t first=on");
    numbers().iter().for_each(|key| set(key));
    let mut missing = numbers();
    for line in lines.take(MESSAGES) {
        missing.retain(|key| line != format!("t {key}=on"));
    }
    assert!(missing.is_empty(), "{missing:?}");
    link.assert_few_requests();
}

#[test]
fn a_writer_sends_its_lines_together_and_in_order() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let link = Link::to(&node);
    stdout(&["publish", "t", "--url", &link.url], numbers().join("\n"));
    link.assert_few_requests();
    assert_eq!(node.api.payloads("t"), numbers());
}
