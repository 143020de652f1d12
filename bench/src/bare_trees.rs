//! The floor for large messages: iroh streams that carry them along gossiper's trees, and nothing else. There are no
//! ids, acknowledgements, logs, or subscriptions, and a lost connection would lose messages.
//!
//! The durable floor also appends each message to a file, under the rules of gossiper's log: a publisher syncs its
//! messages before it sends them, and the other nodes write them before they deliver them.

use std::io::{IoSlice, Write as _};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::{iter, thread};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use iroh::Endpoint;
use iroh::endpoint::Connection;
use rustix::fs::{FallocateFlags, fallocate};
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use crate::Result;
use crate::bare_iroh::{connect, endpoints};
use crate::ledger::Ledger;
use crate::run::{Library, Place};

/// As in `overlay/own_tree.rs` of gossiper-core, messages in a row share a tree up to this many bytes.
const RUN_BYTES: usize = 32 << 10;
const CHILDREN: usize = 4;
/// A message begins with its length, its publisher, and the first node of its tree.
const HEAD: usize = 6;
const READ_BYTES: usize = 64 << 10;
/// As in gossiper's log, a sync is due after this many bytes, and space is allocated ahead.
const UNSYNCED_BYTES: u64 = 4 << 20;
const ALLOCATED_BYTES: u64 = 16 << 20;
/// With messages of 10 KB, such a group has about `UNSYNCED_BYTES`.
const GROUP_MAX: usize = 400;

/// The queues from one node to each other one.
type Links = Arc<Vec<UnboundedSender<Bytes>>>;

/// Takes a message that its node has published or received.
type Sink = Arc<dyn Fn(Bytes) + Send + Sync>;

pub(crate) struct BareTrees<const IS_DURABLE: bool> {
    /// With the number of messages that the node has published.
    nodes: Vec<(Links, Sink, AtomicUsize)>,
    _endpoints: Vec<Endpoint>,
}

/// The node with a rank in a tree. All nodes but the publisher have one.
fn node_at(rank: usize, publisher: usize, first: usize, nodes: usize) -> usize {
    (publisher + 1 + (first + rank) % (nodes - 1)) % nodes
}

impl<const IS_DURABLE: bool> Library for BareTrees<IS_DURABLE> {
    async fn start(ledger: Arc<Ledger>, places: &[Place]) -> Self {
        let endpoints = endpoints(places.len() as u16).await.expect("the ports are free");
        let (mut nodes, mut queues) = (Vec::new(), Vec::new());
        for node in 0..places.len() {
            let (links, unsent): (Vec<_>, Vec<_>) =
                places.iter().map(|_| mpsc::unbounded_channel()).unzip();
            let links = Arc::new(links);
            let sink = send_or_deliver(node, links.clone(), ledger.clone());
            let sink = if IS_DURABLE { store_first(node, sink) } else { sink };
            nodes.push((links, sink, AtomicUsize::new(0)));
            queues.push(Vec::from_iter(unsent.into_iter().map(Some)));
        }
        for (a, b) in (0..places.len()).flat_map(|a| (0..a).map(move |b| (a, b))) {
            let ends = connect(&endpoints[a], &endpoints[b]).await.expect("it connects");
            for (node, peer, connection) in [(a, b, ends.0), (b, a, ends.1)] {
                let unsent = queues[node][peer].take().expect("each pair comes once");
                tokio::spawn(write(connection.clone(), unsent));
                tokio::spawn(read(connection, node, nodes[node].0.clone(), nodes[node].1.clone()));
            }
        }
        Self { nodes, _endpoints: endpoints }
    }

    async fn publish(&self, node: usize, message: Bytes) {
        let ((_, sink, published), nodes) = (&self.nodes[node], self.nodes.len());
        let run = published.fetch_add(1, Relaxed) / (RUN_BYTES / message.len()).max(1);
        let (first, mut bytes) = (run % (nodes - 1), Vec::with_capacity(HEAD + message.len()));
        bytes.put_u32((HEAD + message.len()) as u32);
        bytes.extend([node as u8, first as u8]);
        bytes.extend_from_slice(&message);
        sink(bytes.into());
    }
}

fn send_or_deliver(node: usize, links: Links, ledger: Arc<Ledger>) -> Sink {
    Arc::new(move |message| match usize::from(message[4]) == node {
        true => _ = links[node_at(0, node, message[5].into(), links.len())].send(message),
        false => ledger.deliver(node, &message[HEAD..]),
    })
}

/// Messages that wait together share a sync.
fn store_first(node: usize, next: Sink) -> Sink {
    let (messages, mut waiting) = mpsc::unbounded_channel::<Bytes>();
    let mut file = tempfile::tempfile().expect("there is room");
    thread::spawn(move || {
        let (mut group, mut end, mut synced, mut allocated) = (Vec::new(), 0, 0, 0);
        while waiting.blocking_recv_many(&mut group, GROUP_MAX) > 0 {
            end += group.iter().map(|it| it.len() as u64).sum::<u64>();
            if end > allocated {
                allocated = end + ALLOCATED_BYTES;
                fallocate(&file, FallocateFlags::empty(), 0, allocated).expect("there is room");
            }
            let parts = Vec::from_iter(group.iter().map(|it| IoSlice::new(it)));
            let written = file.write_vectored(&parts).expect("there is room");
            assert_eq!(written, group.iter().map(Bytes::len).sum::<usize>());
            if end - synced >= UNSYNCED_BYTES || group.iter().any(|it| usize::from(it[4]) == node) {
                file.sync_data().expect("the disk works");
                synced = end;
            }
            group.drain(..).for_each(&*next);
        }
    });
    Arc::new(move |message| _ = messages.send(message))
}

async fn write(connection: Connection, mut unsent: UnboundedReceiver<Bytes>) -> Result {
    let mut stream = connection.open_uni().await?;
    while let Some(first) = unsent.recv().await {
        let others = iter::from_fn(|| unsent.try_recv().ok());
        stream.write_all_chunks(&mut Vec::from_iter(iter::once(first).chain(others))).await?;
    }
    Ok(())
}

async fn read(connection: Connection, node: usize, links: Links, sink: Sink) -> Result {
    connection.set_receive_window((4_u32 << 20).into());
    let (mut stream, mut input) = (connection.accept_uni().await?, BytesMut::new());
    loop {
        input.reserve(READ_BYTES);
        if stream.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
        while let Ok(len) = (&input[..]).try_get_u32()
            && input.len() >= len as usize
        {
            let message = input.split_to(len as usize).freeze();
            let at = |rank| node_at(rank, message[4].into(), message[5].into(), links.len());
            for child in (1..links.len() - 1).filter(|child| at((child - 1) / CHILDREN) == node) {
                links[at(child)].send(message.clone())?;
            }
            sink(message);
        }
    }
}
