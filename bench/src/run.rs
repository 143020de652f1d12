//! Measures one library: publishers keep a number of messages in flight, and nodes count.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout_at};

use crate::ledger::Ledger;
use crate::meter::{disk_bytes, peak_megabytes, stopwatch};
use crate::{NODES, Result, network};

/// For the first seconds after a node has joined, gossiper's nodes compare more often.
pub(crate) const SETTLE: Duration = Duration::from_secs(6);
/// How long the load runs before a measurement, as a part of its time.
const WARM_UP: f64 = 0.4;
/// How long the last messages may take. Messages that aren't there then are lost.
const TAIL: Duration = Duration::from_secs(3);

/// Where a node runs.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    pub(crate) host: &'static str,
    pub(crate) zone: Option<&'static str>,
}

const LOOPBACK: Place = Place { host: "127.0.0.1", zone: None };

/// A library that broadcasts.
pub(crate) trait Library: Sized + Send + Sync + 'static {
    /// Starts a node at each place, and returns when they are connected. Each message that a node
    /// gets goes to the ledger.
    fn start(ledger: Arc<Ledger>, places: &[Place]) -> impl Future<Output = Self> + Send;

    /// Publishes at a node. Returns when the library says so.
    fn publish(&self, node: usize, message: Bytes) -> impl Future<Output = ()> + Send;
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Measured {
    /// How many messages were in flight.
    pub(crate) window: usize,
    pub(crate) deliveries_per_s: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) wire_bytes_per_delivery: f64,
    pub(crate) cpu_us_per_delivery: f64,
    pub(crate) disk_bytes_per_delivery: f64,
    /// Deliveries that never happened.
    pub(crate) lost: u64,
    pub(crate) has_stalled: bool,
}

/// Starts a cluster, and measures it for each line `[window, seconds]` on stdin.
pub(crate) async fn on_request<L: Library>(bytes: usize, publishers: usize) -> Result {
    let ledger = Arc::new(Ledger::new(NODES, publishers));
    let library = Arc::new(L::start(ledger.clone(), &[LOOPBACK; NODES]).await);
    sleep(SETTLE).await;
    for line in io::stdin().lines() {
        let (window, seconds) = serde_json::from_str(&line?)?;
        let measured = measure(&library, &ledger, bytes, window, seconds).await;
        println!("{}", serde_json::to_string(&measured)?);
    }
    Ok(())
}

/// Prints how long a cluster takes to form, what it costs while idle, and how fast it delivers.
pub(crate) async fn at_size<L: Library>(nodes: usize, seconds: f64) -> Result {
    let ledger = Arc::new(Ledger::new(nodes, 1));
    let (time, memory) = (stopwatch(), peak_megabytes()?);
    let library = Arc::new(L::start(ledger.clone(), &vec![LOOPBACK; nodes]).await);
    let joined = time().0;
    sleep(SETTLE).await;
    let (time, wire) = (stopwatch(), network::wire_bytes());
    sleep(Duration::from_secs_f64(2.5 * seconds)).await;
    let (idle, cpu) = time();
    let sent = (network::wire_bytes() - wire) as f64 / idle / nodes as f64;
    let memory = (peak_megabytes()? - memory) as f64 / nodes as f64;
    let lone = measure(&library, &ledger, 100, 1, seconds / 2.0).await;
    let busy = measure(&library, &ledger, 100, 64, seconds / 2.0).await;
    println!(
        "{joined:>7.1} {:>11.2} {sent:>14.0} {memory:>8.1} {:>8.1} {:>13.0} {:>6}",
        cpu / idle,
        lone.p50_ms,
        busy.deliveries_per_s,
        busy.lost
    );
    Ok(())
}

async fn measure<L: Library>(
    library: &Arc<L>,
    ledger: &Arc<Ledger>,
    bytes: usize,
    window: usize,
    seconds: f64,
) -> Measured {
    let (begin, lost) =
        (ledger.start.elapsed() + Duration::from_secs_f64(WARM_UP * seconds), ledger.lacking());
    let end = begin + Duration::from_secs_f64(seconds);
    ledger.measure_between(begin, end);
    let (mut publishers, share) = (JoinSet::new(), (window / ledger.permits.len()).max(1));
    for (node, permits) in ledger.permits.iter().enumerate() {
        permits.forget_permits(usize::MAX);
        permits.add_permits(share);
        for _ in 0..share {
            let (ledger, library) = (ledger.clone(), library.clone());
            publishers.spawn(async move {
                while ledger.start.elapsed() < end
                    && let Ok(Ok(permit)) =
                        timeout_at((ledger.start + end).into(), ledger.permits[node].acquire())
                            .await
                    && let Some(message) = ledger.next(node, bytes)
                {
                    permit.forget();
                    library.publish(node, message).await;
                }
            });
        }
    }
    sleep_until((ledger.start + begin).into()).await;
    let (time, wire, disk) = (stopwatch(), network::wire_bytes(), disk_bytes());
    sleep_until((ledger.start + end).into()).await;
    let (cpu, wire, disk) = (time().1, network::wire_bytes() - wire, disk_bytes() - disk);
    // On narrow links, iroh-gossip can stop accepting messages for good.
    let has_stalled =
        timeout_at((ledger.start + end + TAIL).into(), publishers.join_all()).await.is_err();
    while ledger.lacking() > lost && ledger.start.elapsed() < end + TAIL {
        sleep(Duration::from_millis(20)).await;
    }
    let (delivered, latency) = (ledger.delivered.load(Relaxed).max(1) as f64, ledger.latency());
    let at = |share| latency.value_at_quantile(share) as f64 / 1e3;
    Measured {
        window,
        deliveries_per_s: delivered / seconds,
        p50_ms: at(0.5),
        p99_ms: at(0.99),
        wire_bytes_per_delivery: wire as f64 / delivered,
        cpu_us_per_delivery: cpu * 1e6 / delivered,
        disk_bytes_per_delivery: disk / delivered,
        lost: ledger.lacking(),
        has_stalled,
    }
}
