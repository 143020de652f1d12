//! The answers of the backlog, while the disk falls behind, fails, and recovers.

use std::collections::VecDeque;

use super::*;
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
        for sequence in 1..=30 {
            let (mut batch, answer) = batch(sequence);
            // The batch only claims to be large.
            batch.bytes = [0, 1, BACKLOG_BYTES / 2, BACKLOG_BYTES][random.below(4) as usize];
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
            let expected = match (has_failed, backlog.bytes() > BACKLOG_BYTES) {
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
