//! A volume that the log shares with other files.

use super::*;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::log::write::previews;
use crate::log::write::tests::FILE_BYTES;
use crate::model::numbers::Version;
use crate::model::random::Random;
use crate::model::seeds::for_seeds;

const SEGMENT: usize = FILE_BYTES as usize;
const VOLUME: usize = 100 * SEGMENT;

struct Machine {
    disk: Faulty,
    committer: Committer,
    worker: Worker<u64>,
    sequence: u64,
    ticks: u32,
}

fn id(sequence: u64) -> RumorId {
    RumorId { origin: NodeId(1), incarnation: 1, sequence }
}

impl Machine {
    fn start(disk: Faulty) -> Self {
        let (committer, worker) = start(&disk, Retentions::default());
        let sequence = worker.writer.held().first().map_or(0, |held| held.upto);
        Self { disk, committer, worker, sequence, ticks: 0 }
    }

    fn with_history(count: usize) -> Self {
        let mut machine = Self::start(Faulty::new(1, VOLUME));
        assert!((0..count).all(|_| machine.publish()));
        machine
    }

    /// Offers a message as a node does, a tick after the last one. Returns whether it is acknowledged.
    fn write(&mut self, record: Record) -> bool {
        self.ticks += 1;
        let (now, mut batch) = (after(self.ticks), Batch::default());
        let (publisher, mut answer) = oneshot::channel();
        if self.committer.backlog().refusal(&record, now.at).is_none() {
            self.sequence += 1;
            batch.push(id(self.sequence), record);
            batch.publishers.push((id(self.sequence), publisher));
        }
        carry_out(&mut self.worker, vec![self.committer.submit(batch, now.at)], now);
        matches!(answer.try_recv(), Ok(Ok(_)))
    }

    fn publish(&mut self) -> bool {
        self.write(Record::new("t", TIME_MS, &[7; 4_000]))
    }

    /// Other files grow by so many bytes, or as far as they can.
    fn take(&self, bytes: usize) {
        let (used, mut state) = (self.disk.used(), self.disk.state());
        state.room = state.room.saturating_sub(bytes).max(used);
    }

    /// Publishes while other files grow by `bytes` per message. Returns how many messages are acknowledged.
    fn compete(&mut self, count: usize, bytes: usize) -> usize {
        let is_acknowledged = |_: &usize| {
            self.take(bytes);
            self.publish()
        };
        (0..count).filter(is_acknowledged).count()
    }

    /// Starts again as if an earlier release had run, which doesn't keep these notes up to date.
    fn upgrade(mut self) -> Self {
        self.worker.writer.set_note("kept under", Default::default());
        self.worker.writer.commit().unwrap();
        Self::start(self.disk.copy())
    }

    fn evicted(&self) -> u64 {
        self.committer.backlog().evicted()
    }
}

#[test]
fn files_that_outgrow_the_log_cost_no_message_even_across_restarts() {
    for_seeds(0..12, |seed| {
        let mut random = Random(seed);
        let mut machine = Machine::with_history(100 + random.below(100) as usize);
        machine.compete(400, (20_000 + random.below(9_000) as usize) << random.below(10));
        for _ in 0..random.below(4) {
            machine = Machine::start(machine.disk.copy());
            machine.compete(40, 0);
        }
        assert!(!machine.publish(), "seed {seed}");
        machine.disk.state().room = VOLUME;
        assert_eq!(machine.compete(3, 0), 2, "seed {seed}: it recovers at the next tick");
        assert_eq!(count(&machine.disk.copy()) as u64, machine.sequence, "seed {seed}");
    });
}

#[test]
fn a_log_that_uses_up_the_rest_of_a_shared_volume_evicts() {
    for (history, growth) in [(0, 0), (100, 150)] {
        let mut machine = Machine::with_history(history);
        machine.take(VOLUME * 8 / 10);
        for _ in 0..2 {
            assert_eq!(machine.compete(1_000, growth), 1_000, "{history}, {growth}");
            assert!(machine.evicted() > 500);
            machine = Machine::start(machine.disk.copy());
        }
    }
}

#[test]
fn a_log_that_has_outgrown_its_volume_evicts_for_the_values_that_it_fetches() {
    let mut machine = Machine::with_history(0);
    machine.take(VOLUME * 7 / 10);
    assert_eq!(machine.compete(500, 0), 500);
    let evicted = machine.evicted();
    for sequence in 1..=VOLUME as u64 / 10 / 4_000 {
        let meaning = Meaning::versioned(&sequence.to_string(), Version(1), None).encode();
        let record = Record::new("keys", TIME_MS, &[7; 4_000]).with_fields(MEANINGS, &meaning);
        let value = (RumorId { origin: NodeId(2), ..id(sequence) }, record);
        machine.ticks += 1;
        let (now, mut batch) = (after(machine.ticks), Batch::default());
        batch.tasks.push(Task::Preview(previews::Step::Add(vec![value])));
        batch.tasks.push(Task::Preview(previews::Step::Commit(Vec::new())));
        carry_out(&mut machine.worker, vec![machine.committer.submit(batch, now.at)], now);
        let value = machine.worker.writer.log().value("keys", &sequence.to_string(), now.at);
        assert!(value.is_some(), "value {sequence}");
    }
    assert!(0 < evicted && evicted < machine.evicted());
}

#[test]
fn a_program_that_takes_all_freed_space_does_not_drain_a_log_that_evicts() {
    let mut machine = Machine::with_history(2_000);
    let before = machine.worker.writer.log().bytes();
    machine.compete(1_000, VOLUME);
    assert!(machine.worker.writer.log().bytes() > before * 9 / 10);
}

#[test]
fn removals_and_expiry_free_space_that_other_files_have_left_to_the_log() {
    for removes in [true, false] {
        let mut machine = Machine::with_history(200);
        machine.compete(50, VOLUME);
        assert!(!machine.publish());
        if removes {
            let removal = Meaning::Clear { upto: vec![id(200)], version: Version(0) }.encode();
            assert!(machine.write(Record::new("t", TIME_MS, &[]).with_fields(MEANINGS, &removal)));
        } else {
            machine.ticks += 1_000_000;
            machine.publish();
        }
        assert_eq!((machine.compete(100, 0), machine.evicted()), (100, 0));
    }
}

#[test]
fn a_log_of_an_earlier_release_keeps_its_history_on_a_volume_that_is_already_filled() {
    let machine = Machine::with_history(200);
    machine.take(VOLUME);
    let mut machine = machine.upgrade();
    machine.compete(100, 0);
    assert_eq!((machine.publish(), machine.evicted()), (false, 0));

    machine.disk.state().room += 3 * SEGMENT;
    assert_eq!(machine.compete(200, 0), 199, "it recovers, and then outgrows the rest by itself");
    assert!(machine.evicted() > 0);
}

#[test]
fn a_log_of_an_earlier_release_that_has_outgrown_its_volume_goes_on_evicting() {
    let mut machine = Machine::with_history(2_000).upgrade();
    assert_eq!(machine.compete(200, 0), 200);
}

#[test]
fn a_volume_that_hidden_messages_have_filled_takes_more_and_keeps_the_newest() {
    let mut machine = Machine::start(Faulty::new(1, 12 * SEGMENT));
    // The first message never arrives, and the node goes on waiting for it.
    machine.sequence = 1;
    for number in 0..300 {
        machine.worker.writer.carry_out(Task::Wait, after(machine.ticks).at);
        assert!(machine.publish(), "message {number}");
    }
    assert!(machine.evicted() > 0);
    let kept = open_with(&machine.disk.copy(), Retentions::default()).1;
    assert!(kept.iter().any(|it| it.0 == id(machine.sequence)));
}
