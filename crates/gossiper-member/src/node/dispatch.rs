//! Which part of the node gets which input, and in which order.

use std::sync::Arc;
use std::time::Instant;
use std::{io, iter, mem};

use bytes::Bytes;
use gossiper_core::{self as core, DIALECT, Frame, Message, NodeId, Payload, RumorId};

use super::ask::repair::Repair;
use super::ask::survey;
use super::change::{Accepted, Change};
use super::copies::Copies;
use super::frames::Frames;
use super::past::SPARSE;
use super::peers::Connection;
use super::rollback::Rollback;
use super::trace::Carrier;
use super::{Input, Leaving, Node, TICK};
use crate::cluster::links::Event;
use crate::cluster::members::Zoning;
use crate::format::packet::Packet;
use crate::format::record::Record;
use crate::format::source::Source;
use crate::log::Sources;
use crate::log::write::Gone;
use crate::log::write::commit::{Publisher, Task};
use crate::model::time::TOLERANCE_MS;

/// The messages of shorter frames are forwarded together with those of the next inputs. Longer ones
/// could overflow a link's queue.
const GATHERED_MAX: usize = 8;

/// A message that comes with an input for the core. The core itself only knows its size.
struct Arrived {
    /// `None` for a message of the application, which the core has yet to name.
    id: Option<RumorId>,
    record: Record,
    carrier: Carrier,
}

impl Node {
    pub(super) fn on_input(&mut self, input: Input) {
        let cx = &mut self.cx;
        Rollback::watch_clock(cx, &mut self.stream);
        self.values.watch_stalls(cx);
        match input {
            Input::Member(event) => self.on_member(event),
            Input::Seeds(seeds) => self.values.on_seeds(cx, seeds),
            Input::Received { from, packet } => self.on_packet(from, packet),
            Input::Arriving { from, packet } => {
                cx.core.on_arriving(cx.core_now(), from, packet, &mut cx.outbox);
                self.carry_out([]);
            }
            Input::Unreadable(place) => {
                self.repair.on_unreadable(cx, place);
                self.run_core(core::Input::Unreadable(place));
            }
            Input::Gone(Gone { expired, beyond_total, evicted }) => {
                if !evicted.is_empty() {
                    self.search.on_evicted(cx);
                }
                self.run_core(core::Input::Forget([expired, beyond_total, evicted].concat()));
            }
            Input::Publish { record, publisher } => self.publish(record, publisher),
            Input::PublishAll { records, received, publisher } => {
                self.publish_all(records, received, publisher)
            }
            Input::Change { record, meaning, publisher } => {
                self.change(Change { record, meaning, condition: None, publisher });
            }
            Input::ChangeIf { record, meaning, condition, publisher } => {
                self.change(Change { record, meaning, condition: Some(condition), publisher });
            }
            Input::Lags(answer) => self.lags.ask(cx, answer),
            Input::CatchUp(waiter) => {
                self.catch_ups.begin(cx, waiter);
                self.search.resume(cx);
            }
            Input::Depart(departure) => {
                cx.departures.begin(&departure, cx.core.payload_count(), self.audits.custody())
            }
            Input::Audit { peer, ids, topics, answer } => {
                let question = self.audits.ask(cx, peer, &ids, topics, answer);
                if peer == cx.me { self.on_packet(peer, question) } else { cx.send(peer, question) }
            }
            Input::Ask { id, key, need, holders } => {
                self.reach.ask(cx, &self.relay, (id, key), need, holders)
            }
            Input::Find { id, found } => {
                _ = found.send(cx.core.place_of(id).and_then(|place| cx.log.find(&[place]).pop()?));
            }
            Input::Survey { question, answers } => {
                self.surveys.ask(cx, &self.traces, question, answers);
            }
            Input::Subscribers(subscribers) => self.censuses.set_subscribers(subscribers),
            Input::Census { census, tallies } => self.censuses.ask(cx, census, tallies),
            Input::Arrivals { since, counts } => {
                _ = counts.send(since.into_iter().map(|at| self.traces.count_since(at)).collect());
            }
            Input::Wakeup => self.wake_up(),
        }
        self.resume_values();
        self.search.on_values(&mut self.cx, self.values.awaited_since());
        let would_pile_up = self.search.has_open_round() && self.cx.log.overflow().is_some();
        self.values.pause_history(&self.cx, would_pile_up);
        for rumors in self.search.take_skipped() {
            self.catch_ups.on_skipped(&rumors);
        }
        self.catch_ups.resume(&mut self.cx, self.recall.is_fetching() || self.search.may_report());
    }

    pub(super) fn resume_values(&mut self) {
        for (to, request) in self.values.resume(&mut self.cx, &mut self.catch_ups) {
            self.send_frame(to, request);
        }
        if !self.cx.outbox.is_empty() {
            self.carry_out([]);
        }
    }

    fn send_frame(&mut self, to: NodeId, frame: Frame) {
        if !frame.forgotten.is_empty() {
            self.values.update_offer(&mut self.cx, to);
        }
        self.frames.send(&mut self.cx, to, frame);
    }

    fn wake_up(&mut self) {
        self.publish_due(self.cx.now.at);
        self.run_core(core::Input::Wakeup);
        self.relay.wake_up(&mut self.cx);
        self.reach.wake_up(&mut self.cx, &self.relay);
        self.predecessors.wake_up(&mut self.cx);
        self.parting.wake_up(&mut self.cx);
        if self.cx.now.at - self.ticked >= TICK {
            self.tick();
        }
    }

    fn tick(&mut self) {
        let cx = &mut self.cx;
        self.ticked = cx.now.at;
        // Members can move without an event.
        self.roster.invalidate();
        self.disk.tick(cx);
        let arriving = cx.core.awaited_bulk(cx.core_now());
        cx.batch.tasks.extend((!arriving.is_empty()).then_some(Task::Await(arriving)));
        self.values.tick(cx);
        self.repair.tick(cx);
        self.predecessors.fetch(cx);
        self.reach.tick(cx, &self.relay);
        self.recall.tick(cx);
        self.relay.tick(cx);
        self.changes.tick(cx);
        self.censuses.tick();
        self.lags.answer_if_due(cx);
        for record in self.rollback.tick(cx, &mut self.stream) {
            self.broadcast(record, self.cx.now.at);
        }
        self.search.resume(&mut self.cx);
    }

    pub(super) fn on_member(&mut self, event: Event) {
        let cx = &mut self.cx;
        self.values.on_member_event(cx);
        match event {
            Event::Shape(shape) => {
                cx.peers.is_sparse = shape.is_sparse();
                let note = Bytes::from_static(if cx.peers.is_sparse { &[1] } else { &[] });
                cx.batch.notes.push((SPARSE, note));
                cx.core.set_shape(shape);
            }
            Event::Known(peer) => {
                self.roster.invalidate();
                self.lags.on_known(cx, peer);
                self.values.on_known(cx, peer);
                self.set_connection(peer, Connection::Down);
                self.run_core(core::Input::PeerUp(peer));
            }
            Event::Zone(member, zone) => cx.peers.set_zone(member, zone),
            Event::Zoning(Zoning::Active) => {
                let zones = cx.peers.zones().map(|(member, zone)| (member, core::Zone(zone.0)));
                cx.core.set_zones(core::Zones::new(zones));
            }
            Event::Zoning(_) => cx.core.set_zones(core::Zones::default()),
            Event::Left(peer) => {
                self.roster.invalidate();
                self.lags.on_left(peer);
                self.frames.forget_request(peer);
                cx.peers.remove(peer);
                self.run_core(core::Input::PeerDown(peer));
                self.search.resume(&mut self.cx);
            }
            Event::Up(peer) => {
                self.set_connection(peer, Connection::Up);
                self.rollback.on_connected(&mut self.cx, &mut self.stream, peer);
                self.search.on_connected(peer);
                self.values.on_connected(&mut self.cx, peer);
                self.run_core(core::Input::PeerUp(peer));
                self.search.resume(&mut self.cx);
            }
            Event::Down(peer) => {
                self.values.on_disconnected(cx, peer);
                self.audits.on_disconnected(peer);
                self.set_connection(peer, Connection::Down);
                // The peer's disk may be gone for good.
                self.cx.batch.tasks.push(Task::StoreHidden);
                Rollback::on_disconnected(&mut self.cx, &mut self.stream);
                self.run_core(core::Input::Unreachable(peer));
            }
        }
    }

    fn set_connection(&mut self, peer: NodeId, connection: Connection) {
        self.cx.peers.set(peer, connection, self.cx.now.at);
        self.parting.forget(peer);
        self.frames.forget_request(peer);
    }

    /// Takes in a reading of a publisher's clock, with `take`. If the last one was stale, peers get the correction
    /// before the messages that follow. Otherwise, those could expire there on arrival.
    fn on_reading(
        &mut self,
        from: NodeId,
        source: &Source,
        take: impl FnOnce(&mut Sources, Instant) -> bool,
    ) {
        let cx = &mut self.cx;
        let mut sources = cx.log.sources();
        sources.follow_lead(from, source, cx.now.at);
        let was_stale = take(&mut sources, cx.now.at);
        let corrected = if was_stale { sources.tell(source.stream, cx.now.at) } else { None };
        drop(sources);
        let Some(corrected) = corrected else { return };
        let (publisher, _) = source.stream;
        let peers = cx.peers.connected().map(|(peer, _)| peer);
        for to in Vec::from_iter(peers.filter(|&peer| peer != from && peer != publisher)) {
            cx.send(to, Packet::Source(corrected.clone()));
        }
    }

    fn on_packet(&mut self, from: NodeId, packet: Packet) {
        let cx = &mut self.cx;
        match packet {
            Packet::Frame { frame, records } => self.on_frame(from, frame, records),
            Packet::Copies(copies) => {
                copies.into_iter().for_each(|(id, record)| self.on_copy(from, id, record));
            }
            Packet::Stored { end } => cx.core.release(end),
            Packet::Notice(notice) => {
                cx.core.on_notice(cx.core_now(), from, notice, &mut cx.outbox);
                self.carry_out([]);
            }
            Packet::Source(source) => {
                // A delayed source looks like a correction, so those of other members could go in circles.
                let is_first_hand = from == source.stream.0;
                self.on_reading(from, &source, |sources, at| {
                    sources.learn(source.clone(), at) && is_first_hand
                });
            }
            Packet::Clock(source) => {
                self.on_reading(from, &source, |sources, at| sources.adjust(&source, at));
            }
            Packet::Ask { query, id, key } => {
                self.reach.on_query(cx, &self.relay, from, query, (id, key))
            }
            Packet::Has { query } => self.reach.on_answer(cx, from, query),
            Packet::Search { query, rumors } => {
                if let Some(answer) = self.search.on_query(cx, from, query, &rumors) {
                    self.answer(from, answer);
                }
            }
            Packet::Searched(answer) => {
                self.search.on_answer(cx, from, &answer);
                self.carry_out([]);
            }
            Packet::Repeat(ref ranges) => {
                for frame in Repair::on_query(cx, from, ranges) {
                    self.send_frame(from, frame);
                }
            }
            Packet::Audit { query, rumors, topics } => {
                self.audits.on_query(cx, from, query, &rumors, &topics);
            }
            Packet::Audited { query, inventory } => self.audits.on_answer(query, inventory),
            Packet::Recall { query, rumors, cursor } => {
                self.recall.on_query(cx, from, query, &rumors, cursor)
            }
            Packet::Recalled { query, keys, rest } => {
                self.recall.on_answer(cx, from, query, &keys, rest)
            }
            Packet::Count { count, asks } => {
                self.lags.on_count(cx, from, count, asks);
                self.values.on_count(cx, from, count);
            }
            Packet::Survey(question) => {
                if let Some(report) = survey::report(cx, &self.traces, &question) {
                    self.answer(from, Packet::Report(report));
                }
            }
            Packet::Report(report) => {
                self.catch_ups.on_report(from, &report);
                self.surveys.on_report(cx, from, report);
            }
            Packet::Census { query, census } => {
                self.answer(from, Packet::Tally { query, tally: self.censuses.tally(&census) });
            }
            Packet::Tally { query, tally } => self.censuses.on_answer(from, query, tally),
            Packet::Flood { origin, number, question } => {
                if self.relay.on_flood(cx, from, origin, number, &question) {
                    self.on_packet(origin, *question);
                }
            }
            Packet::Answers { to, answers } if to == cx.me => {
                for (from, answer) in answers {
                    self.on_packet(from, answer);
                }
            }
            Packet::Answers { to, answers } => self.relay.gather(cx, to, answers),
            Packet::Values(exchange) => self.values.on_packet(cx, from, exchange),
            Packet::Members(_) | Packet::Proofs(_) | Packet::Need(_) | Packet::Identity(_) => {}
        }
    }

    /// Answers another member's query.
    fn answer(&mut self, to: NodeId, answer: Packet) {
        let (to, packet) = self.relay.address(&self.cx, to, answer);
        self.cx.send(to, packet);
    }

    fn on_frame(&mut self, from: NodeId, mut frame: Frame, mut records: Vec<Option<Record>>) {
        let cx = &mut self.cx;
        self.rollback.on_frame(cx, &mut self.stream, from, &frame, &records);
        self.repair.on_frame(cx, &frame, &records);
        self.catch_ups.on_frame(cx, from, &frame);
        self.parting.on_frame(cx, from, &frame);
        self.frames.on_frame(cx, from, &frame);
        cx.departures.on_frame(from);
        self.values.on_count(cx, from, frame.summary.count);

        let forgotten = mem::take(&mut frame.forgotten);
        let (is_history, count_before) = (frame.is_history(), cx.core.payload_count());
        let carrier = Carrier::of(from, &frame);
        Frames::refuse_overflow(cx, from, &mut frame, &mut records);
        Frames::mark_history(cx, &mut frame, &records);
        let ids = Vec::from_iter(frame.rumors.iter().map(|rumor| rumor.id));
        let arrived = iter::zip(ids, records)
            .filter_map(|(id, record)| Some(Arrived { id: Some(id?), record: record?, carrier }));
        let message = Message::Frame(Box::new(frame));
        let input = core::Input::Received { from, id: None, dialect: Some(DIALECT), message };
        self.run_core_with(input, arrived);

        if is_history && self.cx.core.payload_count() > count_before {
            self.cx.batch.tasks.push(Task::Wait);
            self.values.on_history(&self.cx, from);
            self.predecessors.on_history(&self.cx, from);
        }
        if !forgotten.is_empty() {
            self.recall.on_forgotten(&mut self.cx, from, &forgotten);
            if forgotten.iter().any(|rumors| self.cx.core.missing(rumors).is_some()) {
                self.values.on_forgotten(&self.cx, from);
                self.search.on_values(&mut self.cx, self.values.awaited_since());
            }
            self.search.on_forgotten(&mut self.cx, from, &forgotten);
        }
    }

    fn on_copy(&mut self, from: NodeId, id: RumorId, record: Record) {
        let cx = &mut self.cx;
        if id.origin == from && Copies::is_useful(cx, id) {
            let payload = Payload::kept(record.as_bytes().len());
            cx.core.on_copy(cx.core_now(), id, &payload, &mut cx.outbox);
            self.carry_out([Arrived { id: Some(id), record, carrier: Carrier::copy(from) }]);
        }
    }

    fn leaving_error(&self) -> Option<Arc<io::Error>> {
        self.cx.departures.refuses_writes().then(|| Arc::new(io::Error::other(Leaving)))
    }

    fn change(&mut self, change: Change) {
        // A retry publishes nothing, but its answer would confirm the first attempt.
        if let Some(error) = self.leaving_error() {
            _ = change.publisher.send(Err(error));
            return;
        }
        match self.changes.admit(&mut self.cx, change) {
            Some(Accepted { record, publisher }) => self.publish(record, publisher),
            None => self.publish_due(self.cx.now.at),
        }
    }

    /// Publishes the changes that aren't held back beyond this time.
    pub(super) fn publish_due(&mut self, until: Instant) {
        while let Some(Accepted { record, publisher }) = self.changes.pop_due(&mut self.cx, until) {
            self.publish(record, publisher);
        }
    }

    /// Publishes a message of the application, which gets its answer when the message is stored.
    fn publish(&mut self, record: Record, publisher: Publisher) {
        self.publish_all([record], self.cx.now.at, publisher);
    }

    /// The same for several messages. They join one batch, so the last one stands for all.
    fn publish_all(
        &mut self,
        records: impl IntoIterator<Item = Record> + AsRef<[Record]>,
        received: Instant,
        publisher: Publisher,
    ) {
        let disk_error = || self.cx.backlog.refusal(records.as_ref().first()?, self.cx.now.at);
        let memory_error = || {
            let full = records.as_ref().iter().find_map(|it| self.cx.log.check_room(it).err())?;
            Some(Arc::new(io::Error::other(full)))
        };
        if let Some(error) = self.leaving_error().or_else(disk_error).or_else(memory_error) {
            _ = publisher.send(Err(error));
            return;
        }
        let mut last = None;
        for record in records {
            let Some(id) = self.broadcast(record, received) else { return };
            last = Some(id);
        }
        if let Some(id) = last {
            self.cx.batch.publishers.push((id, publisher));
        }
    }

    /// The message ages from the time at which the host has `received` it.
    fn broadcast(&mut self, record: Record, received: Instant) -> Option<RumorId> {
        let cx = &mut self.cx;
        let (mut record, received) = super::predecessors::date(record, received, cx.now.at);
        // Peers work out a message's age from the clock of its stream, so the two must agree.
        let waited_ms = cx.now.at.saturating_duration_since(received).as_millis() as i64;
        let time_ms = (cx.now.wall().0 - waited_ms).max(0);
        if (record.time_ms() as i64 - time_ms).abs() > TOLERANCE_MS {
            record = record.at(time_ms as u64);
        }
        let sent = self.stream.prepare(cx, &record);
        let sent = self.predecessors.name_in(sent, self.stream.next_id(cx), cx.clock.at(received));
        let (payload, place) = (Payload::kept(sent.as_bytes().len()), cx.core.payload_count());
        let arrived =
            Arrived { id: None, record: sent.clone(), carrier: Carrier::application(cx.me) };
        cx.core.stage(cx.core_now(), &payload, &mut cx.outbox);
        self.carry_out([arrived]);
        let id = self.cx.core.rumor_id(place)?;
        self.copies.on_published(&self.cx, place, sent);
        self.stream.on_published(id);
        self.parting.on_published(id);
        self.values.on_published(&mut self.cx);
        self.rollback.on_published(id, record, self.cx.now.at);
        Some(id)
    }

    /// Passes the core an input that has no messages.
    pub(super) fn run_core(&mut self, input: core::Input) {
        self.run_core_with(input, []);
    }

    fn run_core_with(&mut self, input: core::Input, arrived: impl IntoIterator<Item = Arrived>) {
        let cx = &mut self.cx;
        let now = cx.core_now();
        let can_wait = matches!(
            &input,
            core::Input::Received { message: Message::Frame(frame), .. } if frame.rumors.len() <= GATHERED_MAX
        );
        if can_wait {
            cx.core.gather(now, input, &mut cx.outbox);
        } else {
            cx.core.handle(now, input, &mut cx.outbox);
        }
        self.carry_out(arrived);
    }

    /// Empties the core's outbox.
    fn carry_out(&mut self, arrived: impl IntoIterator<Item = Arrived>) {
        let (mut outbox, mut arrived) = (mem::take(&mut self.cx.outbox), arrived.into_iter());
        for (to, notice) in outbox.drain_notices() {
            if self.cx.peers.is_connected(to) {
                self.cx.send(to, Packet::Notice(notice));
            }
        }
        for output in outbox.drain() {
            match output {
                core::Output::Deliver { place } => {
                    let id = self.cx.core.rumor_id(place).expect("the core names all rumors");
                    // The core delivers them in the order of their arrival.
                    let message = arrived.find(|it| it.id.is_none_or(|known| known == id));
                    self.on_delivered(id, place, message.expect("it has just arrived"));
                }
                core::Output::Send { to, message: Message::Frame(frame), .. } => {
                    if let Some(frame) = self.values.withhold(&mut self.cx, to, *frame) {
                        self.send_frame(to, frame);
                    }
                }
                core::Output::Send { .. } => unreachable!("all peers understand frames"),
                core::Output::Missed { .. } => unreachable!("only a search gives up messages"),
                core::Output::Undelivered { neighbor, direct, .. } => {
                    tracing::debug!(%neighbor, direct, "a message has bypassed a neighbor");
                }
            }
        }
        self.cx.outbox = outbox;
    }

    /// A message is new to this node, from a peer or from the application.
    fn on_delivered(&mut self, id: RumorId, place: usize, message: Arrived) {
        let (cx, Arrived { record, carrier, .. }) = (&mut self.cx, message);
        cx.settle();
        self.changes.on_delivered(cx, id, &record);
        self.traces.on_delivered(cx, carrier, id, place, &record);
        self.frames.on_delivered(place, record.clone());
        cx.batch.push(id, record);
        self.reach.on_delivered(cx, &self.relay, id);
    }
}
