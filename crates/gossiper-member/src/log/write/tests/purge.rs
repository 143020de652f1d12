//! The payloads of short-lived messages leave the disk within an hour of their expiry.

use super::*;
use crate::format::record::{Lifetime, ShortLived};
use crate::model::guard::finish;
use crate::store::Read as _;

const SECRET: &[u8] = b"cookie=secret";

/// A writer whose clock the test moves.
struct Timed {
    disk: Faulty,
    writer: Writer,
    minutes: u32,
    sequence: u64,
}

impl Timed {
    fn new() -> Self {
        let disk = disk();
        Self { writer: open(&disk).0, disk, minutes: 0, sequence: 0 }
    }

    fn now(&self) -> Now {
        let time = self.minutes * Duration::from_secs(60);
        Now { at: now().at + time, time: now().time + time }
    }

    fn add(&mut self, record: Record) {
        self.sequence += 1;
        self.writer.add(id(1, self.sequence), record, self.now().at);
        self.writer.commit().unwrap();
    }

    fn say(&mut self, payload: &[u8], minutes: u64) {
        let lifetime = Lifetime::new(Duration::from_secs(60 * minutes));
        let fields = ShortLived { lifetime, channel: None, is_sharded: false, author: None };
        self.add(Record::short_lived("room", self.now().wall().0 as u64, payload, fields));
    }

    /// With `is_busy`, a short-lived message comes before each step of compaction.
    fn run_for(&mut self, minutes: u32, is_busy: bool) {
        for _ in 0..minutes {
            self.minutes += 1;
            self.writer.tick(self.now());
            finish(|| {
                if is_busy {
                    self.say(b"other", 1);
                }
                self.writer.compact().unwrap()
            });
        }
    }

    fn has_secret(&self) -> bool {
        self.disk.list().unwrap().into_iter().any(|(file, len)| {
            let mut bytes = vec![0; len as usize];
            self.disk.read(file, 0, &mut bytes).unwrap();
            bytes.windows(SECRET.len()).any(|it| it == SECRET)
        })
    }

    fn files_of_topic(&self) -> Vec<u32> {
        let log = self.writer.log();
        let located =
            (1..=log.end().1.0).filter_map(|it| log.lock().messages.slot(Offset(it))?.on_disk());
        located.filter(|place| place.len > 150).map(|place| place.file).collect()
    }
}

#[test]
fn an_expired_payload_leaves_the_disk_wherever_it_lies() {
    // In the active segment, among lasting messages, in a spare file, and after a move in its lifetime.
    for (lasting, padding, minutes) in [(0, 0, 1), (1_000, 0, 1), (0, 200, 1), (10, 0, 100)] {
        for restarts in [false, true] {
            let mut log = Timed::new();
            (0..lasting / 2).for_each(|number| log.add(record("t", number)));
            (0..=padding).for_each(|_| log.say(&[SECRET, &[0; 1_000]].concat(), minutes));
            (0..lasting / 2).for_each(|number| log.add(record("t", number)));
            log.run_for(minutes as u32 - 1, false);
            assert!(log.has_secret());
            if restarts {
                log.run_for(30, false);
                log.disk = log.disk.fork();
                let disk = Box::new(log.disk.clone());
                log.writer =
                    Writer::open(disk, FILE_BYTES, Retentions::default(), 2, log.now()).unwrap();
            }
            log.run_for(if restarts { 30 } else { 60 }, false);
            assert!(!log.has_secret(), "{lasting} {padding} {minutes} {restarts}");
            log.disk.lose_power();
            assert!(!log.has_secret());
            assert_eq!(open(&log.disk.fork()).0.log().size("t").0, lasting);
        }
    }
}

#[test]
fn lasting_messages_come_to_rest_although_short_lived_ones_keep_coming() {
    let mut log = Timed::new();
    for number in 0..2_000 {
        log.add(record("t", number));
        if number % 50 == 0 {
            log.say(SECRET, 1);
        }
    }
    log.run_for(3 * 60, true);
    let before = log.files_of_topic();
    log.run_for(3 * 60, true);
    let moved =
        std::iter::zip(&before, log.files_of_topic()).filter(|(old, new)| *old != new).count();
    // A segment has about 300 of them.
    assert!(before.len() == 2_000 && moved < 300, "{moved} of {}", before.len());
    assert!(!log.has_secret());
}
