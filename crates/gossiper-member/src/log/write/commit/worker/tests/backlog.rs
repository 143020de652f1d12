//! The answers of the backlog, while the disk falls behind, fails, and recovers.

use std::collections::VecDeque;

use super::*;
use crate::log::write::tests::FILE_BYTES;
use crate::model::memory_limit::MemoryLimit;
use crate::model::random::Random;
use crate::model::seeds::for_seeds;

#[test]
fn a_backlog_holds_up_only_those_who_must_wait_and_wakes_them() {
    for_seeds(0..10, |seed| {
        let (mut random, disk, sent) = (Random(seed), disk(), Arc::new(Mutex::new(Vec::new())));
        let (writer, sends) = (open_with(&disk, Retentions::default()).0, sent.clone());
        let send = move |_, packet: u64| sends.lock().unwrap().push(packet);
        let (mut committer, mut worker) = Worker::new(writer, send, |_| (), now().at);
        let backlog = committer.backlog().clone();
        let (mut queue, mut stored, mut dropped) = (VecDeque::new(), Vec::new(), 0);
        let (mut unwritten, mut has_failed) = (0, false);
        let bytes_max = 64 << 20;
        for sequence in 1..=30 {
            let (mut batch, answer) = batch(sequence);
            // The batch only claims to be large.
            batch.bytes = [0, 1, bytes_max / 2, bytes_max][random.below(4) as usize];
            batch.messages = 0;
            queue.push_back((committer.submit(batch, now().at), answer, sequence));
            if random.chance(2) {
                let count = 1 + random.below(queue.len() as u32) as usize;
                let (group, waiting): (Vec<_>, Vec<_>) = queue
                    .drain(..count)
                    .map(|(batch, answer, packet)| (batch, (answer, packet)))
                    .unzip();
                has_failed = random.chance(3);
                if has_failed {
                    disk.stop()
                } else {
                    disk.go_on()
                }
                unwritten += group.iter().map(Batch::bytes).sum::<usize>();
                let progress = pin::pin!(backlog.progress.notified());
                worker.carry_out(group, now());
                assert!(progress.poll(&mut Context::from_waker(Waker::noop())).is_ready());
                for (mut answer, packet) in waiting {
                    assert_eq!(answer.try_recv().unwrap().is_err(), has_failed, "seed {seed}");
                    if has_failed { dropped += 1 } else { stored.push(packet) }
                }
                if !has_failed {
                    unwritten = 0;
                }
            }
            assert!(queue.iter_mut().all(|it| it.1.try_recv().is_err()), "an answer is early");
            assert_eq!((&*sent.lock().unwrap(), backlog.packets_dropped()), (&stored, dropped));
            assert_eq!(
                backlog.bytes(),
                unwritten + queue.iter().map(|it| it.0.bytes()).sum::<usize>()
            );
            let takes = (backlog.takes_calls(now().at), backlog.takes_packets(now().at));
            let expected = match (has_failed, backlog.bytes() > bytes_max) {
                (true, _) => (true, false),
                (false, true) => (false, false),
                (false, false) => (true, true),
            };
            assert_eq!(takes, expected, "seed {seed}");
            let refusal = backlog.refusal(&Record::new("t", TIME_MS, b""), now().at);
            assert_eq!(refusal.is_some(), has_failed);
        }
    });
}

/// A node with 32 MiB, whose backlog may take 4 MiB.
fn start_small(disk: &Faulty) -> (Committer, Worker<u64>) {
    let limit = MemoryLimit { bytes: 32 << 20, ..MemoryLimit::default() };
    let (disk, retentions) = (Box::new(disk.clone()), Retentions::default());
    let writer = Writer::open_within(limit, disk, FILE_BYTES, retentions, 1, now()).unwrap();
    Worker::new(writer, |_, _| (), |_| (), now().at)
}

#[test]
fn a_backlog_follows_the_memory_limit_and_counts_the_overhead_of_messages() {
    for (bytes, expected) in [(0, 9_000..10_500), (50_000, 40..45)] {
        let (mut committer, mut worker) = start_small(&disk());
        let (backlog, mut waiting) = (committer.backlog().clone(), Vec::new());
        while backlog.takes_packets(now().at) {
            let record = Record::new("t", TIME_MS, &vec![7; bytes]);
            waiting.push(committer.submit(received(waiting.len() as u64 + 1, record), now().at));
        }
        assert!(expected.contains(&waiting.len()), "{} of {bytes} bytes", waiting.len());
        assert!(!backlog.takes_calls(now().at));
        worker.carry_out(waiting, now());
        assert_eq!(backlog.memory.load(Ordering::Relaxed), 0);
    }
}

#[test]
fn a_batch_of_tiny_messages_is_full_long_before_the_backlog() {
    let (committer, _worker) = start_small(&disk());
    let mut batch = Batch::<u64>::default();
    let count = (1..).find(|&sequence| {
        let id = RumorId { origin: NodeId(2), incarnation: 1, sequence };
        batch.push(id, Record::new("t", TIME_MS, b""));
        committer.backlog().is_batch_full(&batch)
    });
    assert!((2_000..3_000).contains(&count.unwrap()), "{count:?}");
}

#[test]
fn hidden_messages_do_not_pile_up_in_memory_until_the_next_tick() {
    let (mut committer, mut worker) = start_small(&disk());
    // All of them wait for the first message of their stream.
    for sequence in 2..=200 {
        let batch = received(sequence, Record::new("t", TIME_MS, &vec![7; 50_000]));
        worker.carry_out(vec![committer.submit(batch, now().at)], now());
        let in_memory = worker.writer.log().lock().messages.bytes_in_memory();
        assert!(in_memory < 3 << 20, "{in_memory} bytes at message {sequence}");
    }
}
