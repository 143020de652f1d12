use std::task::{Context, Poll, Wake, Waker};
use std::{pin, thread};

use gossiper_core::RumorId;
use tokio::sync::oneshot;

use super::*;
use crate::format::record::Record;
use crate::log::Log;
use crate::log::write::commit::*;
use crate::log::write::tests::{TIME_MS, disk, now, open_with};
use crate::model::guard::{Guard, finish};
use crate::model::retention::{Retention, Retentions};
use crate::store::Disk as _;
use crate::store::faulty::Faulty;

mod backlog;
mod slow;
mod volume;

type Answer = oneshot::Receiver<Result<RumorId, Arc<io::Error>>>;

/// Far more than anything here takes, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// The time after so many ticks.
fn after(ticks: u32) -> Now {
    let now = now();
    Now { at: now.at + ticks * TICK, time: now.time + ticks * TICK }
}

/// Has a message, and a publisher and a packet that wait for it.
fn batch(sequence: u64) -> (Batch<u64>, Answer) {
    let id = RumorId { origin: NodeId(1), incarnation: 1, sequence };
    let (publisher, answer) = oneshot::channel();
    let mut batch = Batch {
        publishers: vec![(id, publisher)],
        packets: vec![(NodeId(2), sequence)],
        ..Batch::default()
    };
    batch.push(id, Record::new("t", TIME_MS, &[7; 1000]));
    (batch, answer)
}

fn start(disk: &Faulty, retentions: Retentions) -> (Committer, Worker<u64>) {
    Worker::new(open_with(disk, retentions).0, |_, _| (), |_| (), now().at)
}

/// How many messages a disk has.
fn count(disk: &Faulty) -> usize {
    open_with(disk, Retentions::default()).1.len()
}

/// Does what a host does with the work of a second.
fn carry_out(worker: &mut Worker<u64>, group: Vec<Batch<u64>>, now: Now) {
    finish(|| worker.compact(now.at));
    worker.carry_out(group, now);
}

fn packets_leave_when_messages_are_stored(writer: Writer) {
    let log: Log = writer.log().clone();
    let sent = Arc::new(Mutex::new(Vec::new()));
    let sends = sent.clone();
    let send = move |to, packet: u64| {
        // Each packet follows the message of the same number.
        assert!(log.end().1.0 >= packet);
        sends.lock().unwrap().push((to, packet));
    };
    let (mut committer, mut worker) = Worker::new(writer, send, |_| (), now().at);
    let mut answers = Vec::new();
    for first in (1..=200).step_by(10) {
        let group = (first..first + 10).map(|number| {
            let (batch, answer) = batch(number);
            answers.push(answer);
            committer.submit(batch, now().at)
        });
        worker.carry_out(group.collect(), now());
    }
    answers.iter_mut().for_each(|answer| _ = answer.try_recv().unwrap().unwrap());
    assert!(sent.lock().unwrap().iter().copied().eq((1..=200).map(|number| (NodeId(2), number))));
    assert_eq!(committer.backlog().bytes.load(Ordering::Relaxed), 0);
}

#[test]
fn packets_leave_when_messages_are_on_disk() {
    let disk = disk();
    packets_leave_when_messages_are_stored(open_with(&disk, Retentions::default()).0);
    assert_eq!(count(&disk), 200);
}

#[test]
fn packets_leave_when_messages_are_in_memory() {
    packets_leave_when_messages_are_stored(Writer::in_memory(Retentions::default(), 1, now()));
}

/// Cuts off the power as soon as a publisher has its answer.
struct Blackout(Faulty);

impl Wake for Blackout {
    fn wake(self: Arc<Self>) {
        self.0.stop();
    }
}

#[test]
fn a_publisher_gets_no_answer_before_its_message_is_on_disk() {
    let disk = disk();
    let (mut committer, mut worker) = start(&disk, Retentions::default());
    // It stays hidden, because its predecessor is missing.
    let (mut second, answer) = batch(2);
    second.packets.clear();
    let waker = Waker::from(Arc::new(Blackout(disk.clone())));
    let (mut answer, mut context) = (pin::pin!(answer), Context::from_waker(&waker));
    assert!(answer.as_mut().poll(&mut context).is_pending());
    worker.carry_out(vec![committer.submit(second, now().at)], now());
    assert!(matches!(answer.poll(&mut context), Poll::Ready(Ok(Ok(_)))));
    drop(worker);
    disk.lose_power();
    assert_eq!(count(&disk), 1);
}

#[test]
fn repeated_notes_do_not_add_up_while_a_disk_hangs() {
    let (mut committer, _worker) = start(&disk(), Retentions::default());
    let submit = |value: &'static [u8]| {
        let notes = vec![("name", Bytes::from_static(value))];
        let batch = committer.submit(Batch::<u64> { notes, ..Batch::default() }, now().at);
        !batch.notes.is_empty()
    };
    let values: [&[u8]; 5] = [b"a", b"a", b"b", b"b", b"a"];
    assert_eq!(values.map(submit), [true, false, true, false, true]);
}

/// Starts a worker with 4,000 messages, of which a tenth belong to the topic "rare".
fn full_worker(disk: &Faulty, retentions: Retentions) -> Worker<u64> {
    let (mut committer, mut worker) = start(disk, retentions);
    let mut batch = Batch::default();
    for sequence in 1..=4000 {
        let id = RumorId { origin: NodeId(1), incarnation: 1, sequence };
        let topic = if sequence % 10 == 0 { "rare" } else { "t" };
        batch.push(id, Record::new(topic, TIME_MS, &[7; 100]));
    }
    carry_out(&mut worker, vec![committer.submit(batch, now().at)], now());
    worker
}

/// A worker whose messages of the topic "t" expire at the next tick.
fn expiring_worker(disk: &Faulty) -> Worker<u64> {
    let retention = Retention { count: 0, ..Retention::default() };
    let topics = [("t".into(), retention)].into();
    full_worker(disk, Retentions { topics, ..Retentions::default() })
}

#[test]
fn compaction_frees_the_space_of_removed_messages_between_groups() {
    let disk = disk();
    let mut worker = full_worker(&disk, Retentions { total: Some(1000), ..Retentions::default() });
    carry_out(&mut worker, vec![Batch::default()], after(1));
    let size = worker.writer.log().bytes();
    assert!(size <= 1000, "{size} bytes");
    assert!(disk.list().unwrap().len() > 4, "compaction has run already");
    assert!(count(&disk.copy()) < 10, "a crash brings back what the limit has removed");
    carry_out(&mut worker, vec![Batch::default()], after(2));
    drop(worker);
    let left = disk.list().unwrap().len();
    assert!(left <= 4, "{left} files");
}

#[test]
fn compaction_keeps_pace_with_small_messages_that_never_pause() {
    let disk = disk();
    let topics = [("t".into(), Retention { count: 0, ..Retention::default() })].into();
    let (mut committer, mut worker) = start(&disk, Retentions { topics, ..Retentions::default() });
    for tick in 0..40 {
        let mut batch = Batch::default();
        for sequence in (1..=500).map(|it| u64::from(tick) * 500 + it) {
            let id = RumorId { origin: NodeId(1), incarnation: 1, sequence };
            batch.push(id, Record::new(if sequence % 5 == 0 { "rare" } else { "t" }, TIME_MS, b""));
        }
        let (now, group) = (after(tick + 1), vec![committer.submit(batch, now().at)]);
        let mut steps = worker.steps_after(&group);
        worker.carry_out(group, now);
        while steps > 0 && worker.compact(now.at) {
            steps -= 1;
        }
    }
    assert!(!worker.compact(after(40).at), "it has a backlog");
}

#[test]
fn the_log_says_once_that_nothing_can_be_deleted() {
    let disk = disk();
    let mut worker = expiring_worker(&disk);
    disk.list().unwrap().iter().for_each(|(file, _)| disk.clear(*file, 7));
    for (tick, is_growing) in (1..).zip([false, false, true, true]) {
        assert_eq!(worker.is_growing, is_growing);
        carry_out(&mut worker, vec![Batch::default()], after(tick));
    }
}

#[test]
fn the_log_says_once_that_only_some_files_can_be_deleted() {
    let disk = disk();
    let mut worker = expiring_worker(&disk);
    let files = disk.list().unwrap();
    files.iter().skip(1).step_by(3).for_each(|(file, _)| disk.clear(*file, 7));
    let mut said = Vec::new();
    for tick in 1..20 {
        let mut guard = Guard::default();
        while worker.compact(after(tick).at) {
            guard.step();
            said.push(worker.is_growing);
        }
        worker.carry_out(vec![Batch::default()], after(tick));
        said.push(worker.is_growing);
    }
    said.dedup();
    assert_eq!(said, [false, true, false]);
}

/// Waits until a disk that hangs counts as failed. Its thread may take a moment to get there.
fn wait_for_failure(backlog: &Backlog, now: Instant) -> Arc<io::Error> {
    let start = Instant::now();
    loop {
        if let Some(error) = backlog.failure(now) {
            return error;
        }
        assert!(start.elapsed() < PATIENCE, "nobody notices that the disk hangs");
        thread::yield_now();
    }
}

#[test]
fn a_disk_that_hangs_counts_as_failed_until_it_answers() {
    let disk = disk();
    let (mut committer, mut worker) = start(&disk, Retentions::default());
    let backlog = committer.backlog().clone();
    let (batch, mut answer) = batch(1);
    let batch = committer.submit(batch, now().at);
    // As long as this lock is held, the disk doesn't answer.
    let hangs = disk.state();
    let thread = thread::spawn(move || worker.carry_out(vec![batch], now()));
    assert!(backlog.failure(now().at + HANGS / 2).is_none());
    assert_eq!(wait_for_failure(&backlog, now().at + HANGS).kind(), io::ErrorKind::TimedOut);
    let answer = answer.try_recv().unwrap();
    assert_eq!(answer.unwrap_err().kind(), io::ErrorKind::TimedOut);

    drop(hangs);
    thread.join().unwrap();
    assert!(backlog.failure(now().at + HANGS).is_none());
}

#[test]
fn a_hidden_message_is_stored_before_it_is_sent_even_if_its_publisher_has_got_an_error() {
    let disk = disk();
    let (mut committer, mut worker) = start(&disk, Retentions::default());
    // The message waits for the first one of its stream.
    let (batch, mut answer) = batch(2);
    let batch = committer.submit(batch, now().at);
    worker.begin_writing(now().at);
    assert!((0..100).any(|ticks| committer.backlog().failure(after(ticks).at).is_some()));
    assert!(answer.try_recv().unwrap().is_err());
    worker.carry_out(vec![batch], now());
    assert!(disk.has_synced(&[7; 1000]));
}

#[test]
fn a_freeze_during_a_write_is_no_failure_of_the_disk() {
    let (committer, worker) = start(&disk(), Retentions::default());
    let fails_at = |ticks| committer.backlog().failure(after(ticks).at).is_some();
    worker.begin_writing(now().at);
    assert!(!fails_at(0));
    let first = (70..).find(|&ticks| fails_at(ticks)).unwrap();
    assert!((HANGS..HANGS + TICK).contains(&((first - 70) * TICK)));
}

#[test]
fn a_disk_that_hangs_while_it_deletes_messages_counts_as_failed() {
    let disk = disk();
    let mut worker = expiring_worker(&disk);
    carry_out(&mut worker, vec![Batch::default()], after(1));
    let backlog = worker.backlog.clone();
    let hangs = disk.state();
    let thread = thread::spawn(move || carry_out(&mut worker, vec![Batch::default()], after(2)));
    wait_for_failure(&backlog, after(2).at + HANGS);
    drop(hangs);
    thread.join().unwrap();
    assert!(backlog.failure(after(2).at + HANGS).is_none());
}

/// Has a message from a peer.
fn received(sequence: u64, record: Record) -> Batch<u64> {
    let mut batch = Batch::default();
    batch.push(RumorId { origin: NodeId(2), incarnation: 1, sequence }, record);
    batch
}

#[test]
fn messages_do_not_keep_the_packets_that_brought_them() {
    let (mut committer, _) = start(&disk(), Retentions::default());
    for bytes in [1, 10_000] {
        let record = Record::new("t", TIME_MS, &vec![7; bytes]);
        let _batch = committer.submit(received(1, record.clone()), now().at);
        assert!(record.as_bytes().is_unique(), "{bytes}");
    }
}

#[test]
fn a_message_from_a_peer_is_written_before_it_is_shown_and_synced_at_the_next_tick() {
    let (disk, began) = (disk(), now());
    let (mut committer, mut worker) = start(&disk, Retentions::default());
    let batch = committer.submit(received(1, Record::new("t", TIME_MS, b"from a peer")), began.at);
    carry_out(&mut worker, vec![batch], began);
    assert_eq!((worker.writer.log().end().1.0, count(&disk.copy())), (1, 1));
    assert!(!disk.has_synced(b"from a peer"));
    carry_out(&mut worker, Vec::new(), after(1));
    assert!(disk.has_synced(b"from a peer"));
}
