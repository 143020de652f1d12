//! A publisher and a subscriber at each node, while the nodes restart.

use std::collections::BTreeSet;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::NODES;
use crate::support::{Api, Node, PATIENCE, wait_until};

/// The payload of each publisher's last message ends with this.
const END: &str = "end";

/// Runs `work` under load. Then checks that each subscriber has got each acknowledged message, once
/// and in order.
pub(super) fn during(nodes: &mut [Node], work: impl FnOnce(&mut [Node])) {
    let apis = Vec::from_iter(nodes.iter().map(|node| node.api.clone()));
    let is_over = &AtomicBool::new(false);
    let (published, followed) = thread::scope(|scope| {
        let publish = |(number, api)| scope.spawn(move || publish(api, number, is_over));
        let publishers: Vec<_> = apis.iter().enumerate().map(publish).collect();
        let followers: Vec<_> = apis.iter().map(|api| scope.spawn(|| follow(api))).collect();
        // The scope waits for the clients, so they must end after a failure, too.
        let worked = panic::catch_unwind(AssertUnwindSafe(|| work(nodes)));
        is_over.store(true, Ordering::Relaxed);
        worked.unwrap_or_else(|failure| panic::resume_unwind(failure));
        let join = |threads: Vec<thread::ScopedJoinHandle<'_, Vec<String>>>| {
            threads.into_iter().map(|thread| thread.join().unwrap()).collect::<Vec<_>>()
        };
        (join(publishers), join(followers))
    });

    for seen in &followed {
        let distinct: BTreeSet<&String> = seen.iter().collect();
        assert_eq!(distinct.len(), seen.len(), "each message comes once");
        for (publisher, published) in published.iter().enumerate() {
            assert!(published.len() > 10, "{published:?}");
            let lost: Vec<_> = published.iter().filter(|it| !distinct.contains(it)).collect();
            assert!(lost.is_empty(), "{lost:?}");
            let prefix = format!("{publisher} ");
            assert!(seen.iter().filter(|payload| payload.starts_with(&prefix)).is_sorted());
        }
    }
}

/// Publishes until the work is over, and returns what the node has acknowledged. While the node
/// restarts, attempts fail.
fn publish(api: &Api, publisher: usize, is_over: &AtomicBool) -> Vec<String> {
    let mut acknowledged = Vec::new();
    let mut attempt = |payload: String| {
        let header = format!("Idempotency-Key: {payload}\r\n");
        let answer = api.send("POST /v1/topics/load/messages", &header, payload.as_bytes());
        let is_stored = answer.is_ok_and(|(status, _)| status == 201);
        if is_stored {
            acknowledged.push(payload);
        }
        is_stored
    };
    for number in 0.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        wait_until("the message is stored", || attempt(format!("{publisher} {number:06}")));
        // The daemons aren't optimized.
        thread::sleep(Duration::from_millis(20));
    }
    wait_until("the last message is stored", || attempt(format!("{publisher} {END}")));
    acknowledged
}

/// Follows the load until its end, and connects again whenever the stream breaks off.
fn follow(api: &Api) -> Vec<String> {
    let (mut seen, mut last, mut ended) = (Vec::new(), None::<String>, 0);
    let mut heard_at = Instant::now();
    while ended < NODES {
        assert!(heard_at.elapsed() < PATIENCE, "the node at {} is gone", api.0);
        let Ok(events) = api.events("load", last.as_deref()) else {
            thread::sleep(Duration::from_millis(20));
            continue;
        };
        for event in events {
            assert_eq!(event.kind, "", "nothing has expired, and the position is known");
            seen.push(event.payload().to_owned());
            ended += usize::from(event.payload().ends_with(END));
            (last, heard_at) = (Some(event.id), Instant::now());
            if ended == NODES {
                break;
            }
        }
    }
    seen
}
