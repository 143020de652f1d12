//! A simulated year of presence at one whole node, with the default retention and without a restart.

#![allow(clippy::print_stdout, reason = "the long run shows its progress")]

use std::sync::mpsc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use allocation_counter::measure;
use gossiper_member::cluster::members::{Key, Member, Members};
use gossiper_member::format::meaning::Draft;
use gossiper_member::format::packet::Packet;
use gossiper_member::format::record::Record;
use gossiper_member::log::Log;
use gossiper_member::log::write::commit::Worker;
use gossiper_member::log::write::{Gone, Writer};
use gossiper_member::model::retention::Retentions;
use gossiper_member::model::time::Now;
use gossiper_member::node::past::Past;
use gossiper_member::node::{Input, Limits, Node};
use gossiper_member::store::faulty::Faulty;
use tokio::sync::oneshot;

use self::guard::finish;

#[path = "../src/model/guard.rs"]
mod guard;

const TTL_MS: u64 = 15_000;
const ROUNDS_PER_DAY: u64 = 100;
/// The daemon's room and budget in containers with 128 and 256 MiB. Only the second holds a week of 10,000 sessions a day.
const ROOMS: [u64; 2] = [16_777_216, 93_623_636];

struct Host {
    node: Node,
    worker: Worker<Packet>,
    members: Members,
    gone: mpsc::Receiver<Gone>,
    log: Log,
    now: Now,
    sessions: u64,
}

impl Host {
    fn start(disk: &Faulty, room: u64) -> Self {
        let now = Now { at: Instant::now(), time: UNIX_EPOCH + Duration::from_secs(1_800_000_000) };
        let mut writer =
            Writer::open(Box::new(disk.clone()), 128 << 10, Retentions::default(), 1, now).unwrap();
        writer.set_memory_room(Some(room));
        writer.log().set_memory_budget(room);
        let past = Past::load(&mut writer, "a", 1, now.time).unwrap();
        let (log, (removed, gone)) = (writer.log().clone(), mpsc::channel());
        let (committer, worker) =
            Worker::new(writer, |_, _| (), move |gone| _ = removed.send(gone), now.at);
        let node = Node::new(&past, log.clone(), committer, Limits::default(), Box::new(|| 1), now);
        let me = Member::new(past.name, past.number, Key([0; 32]), Vec::new());
        Self {
            node,
            worker,
            members: Members::new(me, Vec::new(), now.at),
            gone,
            log,
            now,
            sessions: 0,
        }
    }

    /// Opens and closes so many holds. No write may be refused.
    fn round(&mut self, count: u64) {
        for ttl_ms in [TTL_MS, 0] {
            let answers = Vec::from_iter((self.sessions..self.sessions + count).map(|number| {
                let key = format!("{:036x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
                let meaning = Draft::value(&key, Some(ttl_ms)).ending_hold(TTL_MS);
                let record = Record::new("online", self.now.wall().0 as u64, b"");
                let (publisher, answer) = oneshot::channel();
                self.node.handle(Input::Change { record, meaning, publisher }, self.now);
                answer
            }));
            self.wait(1);
            for mut answer in answers {
                let result = answer.try_recv().unwrap();
                assert!(
                    result.is_ok(),
                    "after {} sessions: {result:?}, {:?}",
                    self.sessions,
                    self.log.memory()
                );
            }
        }
        self.sessions += count;
        // A real node ticks every second, and so finds old tombstones sooner.
        (0..2).for_each(|_| self.wait(86_400 / ROUNDS_PER_DAY / 2 - 1));
    }

    fn wait(&mut self, seconds: u64) {
        let time = Duration::from_secs(seconds);
        self.now = Now { at: self.now.at + time, time: self.now.time + time };
        self.node.handle(Input::Wakeup, self.now);
        self.node.store_members(&self.members);
        self.worker.carry_out(vec![self.node.submit(self.now.at)], self.now);
        finish(|| self.worker.compact(self.now.at));
        self.gone.try_iter().for_each(|gone| self.node.handle(Input::Gone(gone), self.now));
        self.node.outputs().for_each(drop);
    }
}

/// Checks that no later day ends with more memory than the third week has taken. The allocations include the simulated disk.
fn stays_level(days: usize, sessions_per_day: u64, room: u64) {
    let (mut host, mut allocated) = (Host::start(&Faulty::new(1, usize::MAX), room), 0);
    let figures = Vec::from_iter((0..days).map(|_| {
        let day =
            || (0..ROUNDS_PER_DAY).for_each(|_| host.round(sessions_per_day / ROUNDS_PER_DAY));
        allocated += measure(day).bytes_current;
        let memory = host.log.memory();
        [memory.keys + memory.messages, allocated as u64]
    }));
    for (at, title) in ["estimated", "allocated"].into_iter().enumerate() {
        let [early, late] = [&figures[14..21], &figures[21..]]
            .map(|days| days.iter().map(|it| it[at]).max().unwrap());
        println!(
            "room {room}: at most {early} bytes {title} in the third week, and {late} until day {days}"
        );
        assert!(late < early + early / 10);
    }
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_four_weeks_of_ended_sessions_keep_memory_level() {
    for room in ROOMS {
        stays_level(28, 1_000, room / 10);
    }
}

#[test]
#[ignore = "takes minutes"]
fn a_year_of_10_000_ended_sessions_a_day_keeps_memory_level() {
    for room in ROOMS {
        stays_level(366, 10_000, room);
    }
}
