//! A disk that is slow, but works, and one that may sleep.

use std::io::IoSlice;
use std::sync::OnceLock;

use super::*;
use crate::log::write::reorder;
use crate::log::write::tests::FILE_BYTES;
use crate::store::{Disk, Read};

/// The time, which passes only during syncs. The node checks on the disk at each tick.
#[derive(Default)]
struct Clock {
    backlog: OnceLock<Arc<Backlog>>,
    ticks: Mutex<u32>,
    /// How many ticks the next syncs take. Any further sync takes one.
    delays: Mutex<Vec<u32>>,
    first_failure: OnceLock<u32>,
}

impl Clock {
    fn ticks(&self) -> u32 {
        *self.ticks.lock().unwrap()
    }

    fn pass_sync(&self) {
        let Some(backlog) = self.backlog.get() else { return };
        let mut delays = self.delays.lock().unwrap();
        for _ in 0..if delays.is_empty() { 1 } else { delays.remove(0) } {
            *self.ticks.lock().unwrap() += 1;
            if backlog.failure(after(self.ticks()).at).is_some() {
                self.first_failure.get_or_init(|| self.ticks());
            }
        }
    }
}

struct Slow(Faulty, Arc<Clock>);

impl Read for Slow {
    fn read(&self, file: u32, at: u32, bytes: &mut [u8]) -> io::Result<()> {
        self.0.read(file, at, bytes)
    }
}

impl Disk for Slow {
    fn list(&self) -> io::Result<Vec<(u32, u32)>> {
        self.0.list()
    }

    fn create(&mut self, file: u32, len: u32) -> io::Result<()> {
        self.0.create(file, len)
    }

    fn write(&mut self, file: u32, at: u32, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        self.0.write(file, at, parts)
    }

    fn reader(&self) -> Arc<dyn Read + Send + Sync> {
        self.0.reader()
    }

    fn sync(&mut self, file: u32) -> io::Result<()> {
        self.1.pass_sync();
        self.0.sync(file)
    }

    fn cut(&mut self, file: u32, len: u32) -> io::Result<()> {
        self.0.cut(file, len)
    }

    fn remove(&mut self, file: u32) -> io::Result<()> {
        self.0.remove(file)
    }

    fn reuse(&mut self, file: u32, number: u32, len: u32) -> io::Result<bool> {
        self.0.reuse(file, number, len)
    }

    fn sync_folder(&mut self) -> io::Result<()> {
        self.1.pass_sync();
        self.0.sync_folder()
    }
}

/// Submits batches with these messages at once, and writes them one by one.
fn write_slowly(batches: Vec<Vec<u64>>, delays: &[u32]) -> (Arc<Clock>, Worker<u64>) {
    let clock = Arc::new(Clock { delays: Mutex::new(delays.into()), ..Clock::default() });
    let disk = Box::new(Slow(disk(), clock.clone()));
    let writer = Writer::open(disk, FILE_BYTES, Retentions::default(), 1, now()).unwrap();
    let (mut committer, mut worker) = Worker::new(writer, |_, _| (), |_| (), now().at);
    clock.backlog.set(committer.backlog().clone()).unwrap();
    let submit = |sequences: Vec<u64>| {
        let mut batch = Batch::default();
        for sequence in sequences {
            let id = RumorId { origin: NodeId(2), incarnation: 1, sequence };
            batch.push(id, Record::new("t", TIME_MS, &[7; 1_000]));
        }
        batch.tasks.push(Task::StoreHidden);
        committer.submit(batch, now().at)
    };
    for batch in Vec::from_iter(batches.into_iter().map(submit)) {
        worker.carry_out(vec![batch], after(clock.ticks()));
    }
    (clock, worker)
}

#[test]
fn neither_a_long_queue_nor_a_group_with_many_syncs_is_a_hang() {
    let long_queue = Vec::from_iter((1..=50).map(|sequence| vec![sequence]));
    let many_segments = vec![Vec::from_iter(1..=1_000)];
    for batches in [long_queue, many_segments] {
        let (clock, _worker) = write_slowly(batches, &[]);
        assert!(clock.ticks() * TICK > 3 * HANGS);
        assert_eq!(clock.first_failure.get(), None);
    }
}

#[test]
fn a_hang_counts_from_the_last_sync() {
    for syncs_before in [0, 1, 20] {
        let delays = [vec![1; syncs_before as usize], vec![30]].concat();
        let (clock, _worker) = write_slowly(vec![Vec::from_iter(1..=1_000)], &delays);
        let noticed_after = (clock.first_failure.get().unwrap() - syncs_before) * TICK;
        assert!((HANGS..HANGS + TICK).contains(&noticed_after), "{noticed_after:?}");
    }
}

#[test]
fn a_message_that_waits_for_a_slow_disk_is_not_given_up() {
    let batches = (2..=200).chain([1]).map(|sequence| vec![sequence]);
    let (clock, worker) = write_slowly(batches.collect(), &[]);
    assert!(clock.ticks() * TICK > 2 * reorder::PATIENCE);
    assert!(worker.writer.log().lock().given_up.ids().is_empty());
}

#[test]
fn an_idle_log_only_stores_its_clock_every_six_hours() {
    let (clock, mut worker) = write_slowly(vec![vec![1]], &[]);
    let mut idle = |ticks: std::ops::Range<u32>| {
        let before = clock.ticks();
        ticks.for_each(|tick| carry_out(&mut worker, vec![Batch::default()], after(tick)));
        clock.ticks() - before
    };
    idle(10..20);
    let hour = (3_600_000 / TICK.as_millis()) as u32;
    let syncs = [idle(20..6 * hour - 20), idle(6 * hour - 20..7 * hour)];
    assert_eq!(syncs, [0, 1]);
}
