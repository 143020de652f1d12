//! Hosts three nodes that talk over TCP. Each broadcasts a greeting, and prints what it delivers.
//!
//! ```sh
//! cargo run -p gossiper-core --features serde --example tcp
//! ```
//!
//! The nodes share a process only to keep this short. They trust whoever connects, so they listen on loopback. A real host
//! authenticates its peers, for example with TLS.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "an example shows what happens")]

use std::error::Error;
use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::time::{Duration, SystemTime};
use std::{thread, time};

use gossiper_core::{
    Config, Input, Instant, Message, MessageId, Node, NodeId, Outbox, Output, Payload, Topology,
};

/// The sender, and the fields of an [`Output::Send`]. On the wire, its length comes first.
type Packet = (NodeId, MessageId, Option<u32>, Message);

/// The largest payload, and room for the rest of its message.
const PACKET_BYTES_MAX: usize = 32 << 20;

/// How many packets or inputs may wait in a queue.
const QUEUE_MAX: usize = 1_024;

fn main() -> Result<(), Box<dyn Error>> {
    let listeners =
        (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let addresses = listeners.iter().map(TcpListener::local_addr).collect::<Result<Vec<_>, _>>()?;
    let (deliver, delivered) = mpsc::channel();
    for (me, listener) in (0..).map(NodeId).zip(listeners) {
        let (give, inputs) = mpsc::sync_channel(QUEUE_MAX);
        give.send(Input::Broadcast(Payload::new(format!("hello from {me}").as_bytes())))?;
        thread::spawn(move || accept(&listener, &give));
        let (addresses, deliver) = (addresses.clone(), deliver.clone());
        thread::spawn(move || host(me, &addresses, &inputs, &deliver));
    }
    for _ in 0..addresses.len() * addresses.len() {
        let (node, text) = delivered.recv_timeout(Duration::from_secs(60))?;
        println!("{node} delivers {text:?}");
    }
    Ok(())
}

/// Runs a node: waits for an input until the next wake-up, and carries out the outputs.
fn host(
    me: NodeId,
    addresses: &[SocketAddr],
    inputs: &Receiver<Input>,
    deliver: &Sender<(NodeId, String)>,
) {
    let members = Vec::from_iter((0..addresses.len() as u64).map(NodeId));
    let peers = Vec::from_iter(addresses.iter().copied().map(connect));
    let started = time::Instant::now();
    let now = || Instant::START + started.elapsed();
    // Each start needs another incarnation. The seed should be unpredictable if peers may be hostile.
    let incarnation = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
    let config = Config { only_frames: true, ..Config::default() };
    let mut node = Node::new(me, &members, config, incarnation, incarnation ^ me.0, now());
    let mut outbox = Outbox::default();
    node.handle(now(), Input::Topology(Topology::computed(me)), &mut outbox);
    loop {
        let wait = node.next_wakeup().map_or(Duration::MAX, |at| at - now());
        let input = match inputs.recv_timeout(wait) {
            Ok(input) => input,
            Err(RecvTimeoutError::Timeout) => Input::Wakeup,
            Err(RecvTimeoutError::Disconnected) => return,
        };
        node.handle(now(), input, &mut outbox);
        for output in outbox.drain() {
            match output {
                // If a slow peer's queue is full, the packet is dropped. The node repairs that like any loss.
                Output::Send { to, id, dialect, message } => {
                    // A node also answers a sender that isn't a member.
                    if let Some(peer) = peers.get(to.0 as usize) {
                        _ = peer.try_send((me, id, dialect, message));
                    }
                }
                Output::Deliver { place } => {
                    let text = String::from_utf8_lossy(node.payload(place).unwrap_or_default());
                    _ = deliver.send((me, text.into_owned()));
                }
                Output::Undelivered { neighbor, .. } => eprintln!("{me} bypasses {neighbor}"),
                Output::Missed { .. } => {}
            }
        }
    }
}

/// Returns the queue of a thread that writes to a peer. After an error, it connects again for the next packet.
fn connect(address: SocketAddr) -> SyncSender<Packet> {
    let (queue, packets) = mpsc::sync_channel(QUEUE_MAX);
    thread::spawn(move || {
        let mut stream = None;
        for packet in packets {
            let open = stream.take().map_or_else(|| TcpStream::connect(address), Ok);
            stream = open.and_then(|open| write(open, &packet)).ok();
        }
    });
    queue
}

fn write(mut stream: TcpStream, packet: &Packet) -> io::Result<TcpStream> {
    let bytes = postcard::to_allocvec(packet).map_err(io::Error::other)?;
    stream.set_nodelay(true)?;
    stream.write_all(&[&(bytes.len() as u32).to_be_bytes(), &bytes[..]].concat())?;
    Ok(stream)
}

fn accept(listener: &TcpListener, give: &SyncSender<Input>) {
    for stream in listener.incoming().flatten() {
        let give = give.clone();
        thread::spawn(move || read(BufReader::new(stream), &give));
    }
}

/// Passes a connection's packets to the node, until the connection ends or a packet is invalid.
fn read(mut stream: BufReader<TcpStream>, give: &SyncSender<Input>) -> Option<()> {
    loop {
        let mut len = [0; 4];
        stream.read_exact(&mut len).ok()?;
        let len = Some(u32::from_be_bytes(len) as usize).filter(|&len| len <= PACKET_BYTES_MAX)?;
        let mut bytes = vec![0; len];
        stream.read_exact(&mut bytes).ok()?;
        let (from, id, dialect, message): Packet = postcard::from_bytes(&bytes).ok()?;
        give.send(Input::Received { from, id: Some(id), dialect, message }).ok()?;
    }
}

#[test]
fn each_node_delivers_each_greeting() {
    main().unwrap();
}
