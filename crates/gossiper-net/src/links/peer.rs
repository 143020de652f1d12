//! One connection: packets in both directions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, mem};

use gossiper_core::{NodeId, Rumor};
use gossiper_member::cluster::links::{QUEUE_BYTES_MAX, QUEUE_MAX};
use gossiper_member::cluster::members::Member;
use gossiper_member::format::codec::{Decoder, Encoder};
use gossiper_member::format::record::Record;
use gossiper_member::format::values::{Exchange, Part};
use gossiper_member::node::Input;
use iroh::endpoint::{Connection, SendStream};
use tokio::sync::{Notify, mpsc};
use tokio::task;

use super::Links;
use super::distances::ShortestTrip;
use super::packets::{Packets, Read, frozen};
use crate::packet::Packet;
use crate::{allocator, reading};

/// The memory of a decoded message, besides its bytes in the packet.
const DECODED_BYTES: usize = size_of::<(Rumor, Record)>();

/// How much is written at once. Larger writes save little.
const WRITE_BYTES: usize = 256 << 10;

/// After a thaw, the packets that have waited arrive within this time, including those that are sent again.
const HELD_UP_ARRIVE_IN: Duration = Duration::from_secs(1);

/// How many member records go into one packet.
const MEMBERS_PART: usize = 1_000;

pub(super) fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// The connection to a peer, as the rest of the node sees it.
#[derive(Debug)]
pub(super) struct Wire {
    pub(super) connection: Connection,
    pub(super) peer: NodeId,
    /// They show which secrets the peer has.
    pub(super) proofs: Vec<[u8; 32]>,
    /// If this is dropped, the peer still gets what waits, and then the connection ends.
    queue: mpsc::Sender<Packet>,
    pub(super) shared: Arc<Shared>,
    pub(super) shortest_trip: ShortestTrip,
}

/// State that a wire shares with the tasks that read and write.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// How many bytes wait in the queue.
    waiting: AtomicUsize,
    /// Member records for the peer, by name. They don't wait in the queue, so it can't be too full
    /// for them.
    members: Mutex<BTreeMap<String, Member>>,
    /// Packets from the peer may come, because this node knows that the peer is up, or because this node stops.
    pub(super) is_announced: Notify,
}

impl Shared {
    fn take_members(&self) -> Vec<Member> {
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        mem::take(&mut *members).into_values().collect()
    }
}

impl Wire {
    /// Also returns the end of the queue for [`Links::write`].
    pub(super) fn new(
        connection: Connection,
        peer: NodeId,
        proofs: Vec<[u8; 32]>,
    ) -> (Self, mpsc::Receiver<Packet>) {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let (shared, shortest_trip) = (Arc::default(), ShortestTrip::of(&connection));
        (Self { connection, peer, proofs, queue, shared, shortest_trip }, waiting)
    }

    /// Queues a packet, unless the peer reads too slowly.
    pub(super) fn send(&self, packet: Packet) -> bool {
        let size = packet.held_bytes();
        let waiting = self.shared.waiting.fetch_add(size, Ordering::Relaxed);
        let is_sent = waiting + size <= QUEUE_BYTES_MAX && self.queue.try_send(packet).is_ok();
        if !is_sent {
            self.shared.waiting.fetch_sub(size, Ordering::Relaxed);
        }
        is_sent
    }

    /// Sends member records.
    pub(super) fn tell(&self, records: Vec<Member>) {
        let mut members = self.shared.members.lock().unwrap_or_else(PoisonError::into_inner);
        members.extend(records.into_iter().map(|member| (member.name.clone(), member)));
        // Wakes the writer. If the queue is full, it is awake.
        _ = self.queue.try_send(Packet::Members(Vec::new()));
    }
}

impl Links {
    /// Passes on a peer's packets until it ends the stream.
    pub(super) async fn read(&self, from: NodeId, mut packets: Packets) -> io::Result<()> {
        let inbox_bytes = self.0.log.memory_limit().inbox_bytes();
        let (mut decoder, opened) = (Decoder::default(), Instant::now());
        loop {
            let bytes = match packets.next(self.0.timeouts.idle).await? {
                Read::Packet(bytes) => bytes,
                Read::Arriving(packet) => {
                    let event = (Input::Arriving { from, packet }, None);
                    self.0.events.send(event).await.map_err(io::Error::other)?;
                    continue;
                }
                Read::End => break,
            };
            let len = bytes.len();
            allocator::on_handed_over(len);
            match decoder.decode(bytes).map_err(invalid)? {
                Some(Packet::Members(members)) => self.learn(from, members),
                Some(Packet::Need(is_needed)) => {
                    self.change(|links, now| links.on_need(from, is_needed, now))
                }
                Some(Packet::Identity(identity)) => {
                    let is_kept = self.change(|links, now| {
                        links.on_identity(from, identity, now);
                        // A node that stops must still send its last packets.
                        links.connection_to(from).is_some() || links.is_closing()
                    });
                    // Its messages may have arrived already.
                    if !is_kept {
                        break;
                    }
                }
                Some(Packet::Proofs(proofs)) => {
                    if let Some(wire) = self.state().wires.values_mut().find(|it| it.peer == from) {
                        wire.proofs = proofs;
                    }
                }
                // The node believes a single such reading of a clock. The next connection has a fresh one.
                Some(Packet::Source(_)) if self.has_just_thawed(opened) => return Err(frozen()),
                Some(packet) => {
                    // A packet that is larger than the inbox waits until it has all of it.
                    let memory = (len + packet.message_count() * DECODED_BYTES).min(inbox_bytes);
                    let room = self.0.inbox.clone().acquire_many_owned(memory as u32).await;
                    let event = (Input::Received { from, packet }, room.ok());
                    self.0.events.send(event).await.map_err(io::Error::other)?;
                }
                None => {}
            }
        }
        Ok(())
    }

    /// Whether a freeze may have held up the packet that has just come on a connection which is open since then.
    fn has_just_thawed(&self, opened: Instant) -> bool {
        let freeze = self.freezes().within(HELD_UP_ARRIVE_IN, Instant::now());
        freeze.is_some_and(|freeze| opened < freeze.ended)
    }

    /// Adds the messages that the node has left to the log. Expired ones remain `None`, and so do
    /// those that can't be read.
    async fn add_records(&self, packet: &mut Packet) {
        if let Packet::Values(Exchange::Part(part)) = packet {
            return self.read_part(part).await;
        }
        let Packet::Frame { frame, records } = packet else { return };
        let lacking = frame.rumors.iter().zip(records).filter(|(_, record)| record.is_none());
        let lacking = lacking.filter_map(|(rumor, record)| Some((rumor.payload.place()?, record)));
        let (places, lacking): (Vec<_>, Vec<_>) = lacking.unzip();
        if places.is_empty() {
            return;
        }
        let found = reading::records(&self.0.log, &places).await;
        for ((place, record), found) in places.into_iter().zip(lacking).zip(found) {
            match found {
                Ok(found) => *record = found,
                Err(error) => {
                    tracing::error!("can't read a message that a member lacks: {error}");
                    self.0.stats.messages_unreadable.add(1);
                    // This only fails if the node has stopped.
                    _ = self.0.events.send((Input::Unreadable(place), None)).await;
                }
            }
        }
    }

    /// Adds the records to a part of the values.
    async fn read_part(&self, part: &mut Part) {
        if part.changes.is_empty() {
            return;
        }
        let (log, mut taken) = (self.0.log.clone(), mem::take(part));
        let read = task::spawn_blocking(move || {
            log.read_part(&mut taken);
            taken
        });
        // This only fails when the application ends.
        *part = read.await.unwrap_or_default();
    }

    /// Writes packets until the queue is closed and empty.
    pub(super) async fn write(
        &self,
        to: NodeId,
        mut queue: mpsc::Receiver<Packet>,
        shared: &Shared,
        mut stream: SendStream,
    ) -> io::Result<()> {
        let (mut encoder, mut out) = (Encoder::new(to), Vec::new());
        let count = |is_written: bool| self.0.stats.packets_dropped.add(u64::from(!is_written));
        loop {
            let mut next = if out.is_empty() { queue.recv().await } else { queue.try_recv().ok() };
            for part in shared.take_members().chunks(MEMBERS_PART) {
                count(encoder.encode(&Packet::Members(part.to_vec()), &mut out));
            }
            match &mut next {
                Some(Packet::Members(_)) => {}
                Some(packet) => {
                    shared.waiting.fetch_sub(packet.held_bytes(), Ordering::Relaxed);
                    self.add_records(packet).await;
                    let (log, now) = (&self.0.log, Instant::now());
                    encoder.introduce(packet, |it| log.sources().tell(it, now), now, &mut out);
                    count(encoder.encode(packet, &mut out));
                }
                None if out.is_empty() => break,
                None => {}
            }
            if next.is_none() || encoder.len(&out) >= WRITE_BYTES {
                stream.write_all_chunks(&mut encoder.take(&mut out)).await?;
            }
        }
        stream.finish().map_err(io::Error::other)
    }
}
