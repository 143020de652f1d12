//! Compares a real `Writer` with the [model](super::model) after each step of random runs.
//!
//! A run mixes all features in one topic. Messages arrive in any order, some never, and some first as previews. The
//! limits are small, segments are compacted, and the node stops, is killed, and loses power. A seed decides everything.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::panic::{self, AssertUnwindSafe};
use std::sync::LazyLock;
use std::time::{Duration, Instant, UNIX_EPOCH};

use gossiper_core::{NodeId, RumorId};

use self::clients::Watcher;
use self::publishers::{Published, Publishers};
use super::model::{Answers, Body, HOUR, Kept, Limits, Message, Model};
use crate::format::bookmark::Bookmark;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::format::record::Record;
use crate::format::source::Source;
use crate::log::write::Writer;
use crate::log::write::commit::Task;
use crate::log::write::missed::Missed;
use crate::log::write::previews::Step;
use crate::log::{Begin, Cursor, Log, ReaderChange};
use crate::model::bugs::Bug;
use crate::model::guard::finish;
use crate::model::numbers::Version;
use crate::model::random::{Random, hash};
use crate::model::ranges::{digests_of, stream_of};
use crate::model::retention::{Retention, Retentions};
use crate::model::seeds::{for_seeds, only_seed};
use crate::model::time::Now;
use crate::store::faulty::Faulty;

mod clients;
mod publishers;

const TOPIC: &str = "t";
const READER: &str = "r";
/// The node under test publishes only the reader's changes.
const ME: NodeId = NodeId(9);
const FILE_BYTES: u32 = 8 << 10;
const SEEDS: u64 = 200;
/// In the first seed, the total limit takes an expired value, whose tombstone then exceeds the limit again. In the second, a
/// late change must not bring a discarded value back after a crash. In the third, a value comes late, becomes the previous one,
/// and must outlast a restart although it is older than the retention.
const REGRESSIONS: [u64; 3] = [1_798_379_791_785_973, 17_990_780_001_762, 17_995_459_403_561];
const STEPS_MAX: u32 = 300;

fn wall_ms(time: i64) -> u64 {
    1_800_000_000_000 + time as u64 * 1_000
}

fn clocks(time: i64) -> Now {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let at = *START + Duration::from_secs(time as u64);
    Now { at, time: UNIX_EPOCH + Duration::from_millis(wall_ms(time)) }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Restart {
    Stop,
    Kill,
    PowerFailure,
}

struct Run {
    random: Random,
    is_verbose: bool,
    model: Model,
    publishers: Publishers,
    disk: Faulty,
    retentions: Retentions,
    hidden_max: usize,
    writer: Writer,
    /// Another node, which gets each message at once, and keeps all. The reader also reads there.
    peer: Writer,
    /// All that has reached the node, and the part that no crash may take.
    arrived: BTreeMap<RumorId, Kept>,
    synced: BTreeSet<RumorId>,
    own_sequence: u64,
    watcher: Watcher,
    /// A subscriber that reads now and then, and how many of the visible messages it has passed.
    subscriber: (Cursor, usize),
}

fn open(disk: &Faulty, retentions: &Retentions, hidden_max: usize, seed: u64, now: Now) -> Writer {
    let writer =
        Writer::open(Box::new(disk.clone()), FILE_BYTES, retentions.clone(), seed, now).unwrap();
    writer.log().limit_hidden(hidden_max, usize::MAX);
    writer
}

/// A node learns the source of a stream before it gets the stream's messages.
fn introduce(log: &Log, id: RumorId, all: &[Published], now: Now) {
    let streams = all.iter().filter(|it| it.message.id.origin == id.origin && it.message.id <= id);
    for first in streams.filter(|it| it.message.id.sequence == 1) {
        let (stream, previous) = (stream_of(first.message.id), first.record.previous());
        let (clock_ms, previous) = (Some(now.wall().0), Some(previous.unwrap_or_default()));
        log.sources().learn(Source { stream, name: "a".into(), clock_ms, previous }, now.at);
    }
}

impl Run {
    fn new(seed: u64, is_verbose: bool) -> Self {
        let mut random = Random(hash(seed, 0));
        let mut pick = |choices: &[u64]| choices[random.below(choices.len() as u32) as usize];
        let limits = Limits {
            age: pick(&[15, 105, 7_205, 1 << 30]) as i64,
            count: pick(&[1, 4, 15, u64::MAX, u64::MAX]) as usize,
            bytes: pick(&[2_000, 8_000, u64::MAX, u64::MAX]),
            total: pick(&[12_000, u64::MAX, u64::MAX]),
        };
        let hidden_max = pick(&[1, 4, 1_000]) as usize;
        let age = Duration::from_secs(limits.age as u64);
        let retentions = Retentions {
            default: Retention { age, count: limits.count, bytes: limits.bytes },
            total: Some(limits.total).filter(|&total| total < u64::MAX),
            ..Retentions::default()
        };
        let forever = Retentions { default: Retention::FOREVER, ..Retentions::default() };

        let disk = Faulty::new(seed, usize::MAX);
        let writer = open(&disk, &retentions, hidden_max, seed, clocks(0));
        let (hidden, visible, previews, missed, acknowledged, kept, beyond_limits) =
            Default::default();
        let model = Model {
            limits,
            now: 0,
            hidden,
            visible,
            previews,
            missed,
            acknowledged,
            kept,
            beyond_limits,
        };
        let mut run = Self {
            publishers: Publishers::new(&mut random),
            peer: Writer::in_memory(forever, !seed, clocks(0)),
            watcher: Watcher::new(writer.log()),
            subscriber: (clients::subscribe(writer.log(), Begin::Start), 0),
            arrived: BTreeMap::new(),
            synced: BTreeSet::new(),
            own_sequence: 0,
            random,
            is_verbose,
            model,
            disk,
            retentions,
            hidden_max,
            writer,
        };
        run.say(|| format!("{limits:?}, and {hidden_max} hidden messages"));
        let reader = run.log().create_reader(READER, vec![TOPIC.into()], Begin::Start, clocks(0));
        run.publish_own(reader.unwrap().1);
        run
    }

    fn say(&self, text: impl FnOnce() -> String) {
        if self.is_verbose {
            println!("{:>6} s  {}", self.model.now, text());
        }
    }

    fn log(&self) -> &Log {
        self.writer.log()
    }

    fn now(&self) -> Now {
        clocks(self.model.now)
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0..30 => return self.publish(),
            30..62 => self.deliver_any(),
            62..67 => self.preview(),
            67 => self.miss(),
            68..78 => {
                let seconds = [0, 10, 10, 30, 100][self.random.below(5) as usize];
                self.wait(seconds);
            }
            78..80 => {
                self.deliver_all();
                let seconds = [HOUR / 2, HOUR + 100, 3 * HOUR][self.random.below(3) as usize];
                self.wait(seconds);
            }
            80..86 => self.compact(),
            86..89 => self.acknowledge(),
            89..94 => self.follow(),
            94..96 => self.restart(Restart::Stop),
            96..98 => self.restart(Restart::Kill),
            _ => self.restart(Restart::PowerFailure),
        }
        self.compare();
    }

    fn publish(&mut self) {
        let (before, now) = (self.publishers.all.len(), self.now());
        self.publishers.publish(&mut self.random, self.model.now);
        for Published { message, record } in &self.publishers.all[before..] {
            self.say(|| format!("published {message:?}"));
            introduce(self.peer.log(), message.id, &self.publishers.all, now);
            self.peer.add(message.id, record.clone(), now.at);
        }
        self.peer.commit().unwrap();
    }

    fn under_way(&self) -> Vec<Published> {
        let is_missing = |id| !self.arrived.contains_key(id) && !self.model.missed.contains(id);
        self.publishers.all.iter().filter(|it| is_missing(&it.message.id)).cloned().collect()
    }

    /// The record that a peer sends. Its retention may have passed an expired value.
    fn as_sent(&mut self, Published { message, record }: &Published) -> (Record, Kept) {
        introduce(self.log(), message.id, &self.publishers.all, self.now());
        let has_expired = matches!(message.body, Body::Change { ttl: Some(ttl @ 1..), .. } if message.time + ttl < self.model.now);
        let is_bare = has_expired && self.random.chance(3);
        let record = if is_bare { record.bare() } else { record.clone() };
        let bytes = record.as_bytes().len() as u64;
        (record, Kept { bytes, is_bare })
    }

    fn deliver_any(&mut self) {
        let under_way = self.under_way();
        let most = if self.random.chance(2) { 2 } else { under_way.len() };
        if let Some(next) = under_way.get(self.random.below(most as u32) as usize) {
            self.deliver(next);
        }
    }

    fn deliver_all(&mut self) {
        for next in self.under_way() {
            self.deliver(&next);
            self.compare();
        }
        assert!(self.under_way().is_empty(), "the node refuses a message that needn't wait");
    }

    fn deliver(&mut self, next: &Published) {
        let (id, now) = (next.message.id, self.now());
        let awaited = self.log().overflow().and_then(|awaited| awaited.last_of(id.origin));
        if awaited.is_some_and(|awaited| id > awaited) {
            return self.say(|| format!("refused {id:?}"));
        }
        let (record, kept) = self.as_sent(next);
        self.say(|| format!("arrives {id:?} {kept:?}"));
        if let Some(attempt) = record.meaning().and_then(|meaning| meaning.attempt(TOPIC)) {
            let time = self.log().sources().log_time();
            self.log().claim(attempt, id, time);
        }
        self.writer.add(id, record, now.at);
        self.arrived.insert(id, kept);
        self.model.hidden.push(next.message.clone());
        self.show_due();
        if self.random.chance(2) { self.commit() } else { self.writer.write_all(false).unwrap() }
    }

    /// A message that becomes visible takes the place of its preview.
    fn show_due(&mut self) {
        let before = self.model.visible.len();
        self.model.show_due();
        for Message { id, .. } in &self.model.visible[before..] {
            self.model.kept.insert(*id, self.arrived[id]);
        }
    }

    fn commit(&mut self) {
        self.writer.commit().unwrap();
        self.synced.extend(self.model.visible.iter().map(|it| it.id));
    }

    /// Peers send batches of previews. The log's thread may get several of their steps before it writes.
    fn preview(&mut self) {
        self.preview_batch();
        while self.random.chance(2) {
            (0..3).for_each(|_| self.publish());
            self.preview_batch();
        }
        self.commit();
        // Otherwise, the originals would mostly arrive before the next start reads the previews.
        if self.random.chance(4) {
            self.compare();
            self.restart(Restart::Kill);
        }
    }

    /// A peer sends the changes and removals that it has.
    fn preview_batch(&mut self) {
        let mut batch = self.publishers.cut(&mut self.random, None);
        batch.retain(|Published { message, .. }| {
            matches!(message.body, Body::Change { .. } | Body::Removal { .. })
                && !self.model.is_settled(message.id)
                && self.model.previews.iter().all(|it| it.id != message.id)
        });
        let sent = Vec::from_iter(batch.iter().map(|it| (it.message.id, self.as_sent(it))));
        let (now, is_aborted) = (self.now(), self.random.chance(4));
        self.say(|| {
            format!(
                "previews, aborted: {is_aborted}, {:?}",
                Vec::from_iter(sent.iter().map(|it| (it.0, it.1.1)))
            )
        });
        let changes = sent.iter().map(|(id, (record, _))| (*id, record.clone())).collect();
        self.writer.carry_out(Task::Preview(Step::Add(changes)), now.at);
        if self.random.chance(2) {
            self.commit();
        }
        let vouched = digests_of(sent.iter().map(|it| it.0));
        let end = if is_aborted { Step::Abort } else { Step::Commit(vouched) };
        self.writer.carry_out(Task::Preview(end), now.at);
        if !is_aborted {
            self.model.kept.extend(sent.into_iter().map(|(id, (_, kept))| (id, kept)));
            self.model.previews.extend(batch.into_iter().map(|it| it.message));
        }
    }

    /// No member has the oldest missing message any more. Peers keep changes and removals while they matter.
    fn miss(&mut self) {
        let Some(Published { message, .. }) = self.under_way().into_iter().next() else { return };
        if matches!(message.body, Body::Change { .. } | Body::Removal { .. }) {
            return;
        }
        self.say(|| format!("missed {:?}", message.id));
        introduce(self.log(), message.id, &self.publishers.all, self.now());
        let missed = Missed { rumors: digests_of([message.id]), attribution: Default::default() };
        self.writer.carry_out(Task::Missed(Box::new(missed)), self.now().at);
        self.model.missed.insert(message.id);
        self.show_due();
        self.commit();
    }

    fn wait(&mut self, seconds: i64) {
        if self
            .under_way()
            .first()
            .is_some_and(|it| self.model.now + seconds - it.message.time > HOUR / 2)
        {
            self.deliver_all();
        }
        self.model.now += seconds;
        self.peer.tick(self.now());
        self.tick();
    }

    fn tick(&mut self) {
        self.say(|| "tick".into());
        let (now, usage) = (self.now(), self.log().usage());
        self.model.tick(usage.internal_pinned.bytes() + usage.internal_messages);
        // The network is healthy, so the missing messages are on their way.
        self.writer.carry_out(Task::Wait, now.at);
        self.writer.tick(now);
        self.commit();
        self.synced.extend(self.model.hidden.iter().map(|it| it.id));
        self.compare();
        self.model.check_limits().unwrap_or_else(|error| panic!("after a tick, {error}"));
    }

    fn compact(&mut self) {
        self.say(|| "compaction".into());
        for _ in 0..self.random.below(40) {
            if self.writer.collect_garbage().is_none() && !self.writer.compact().unwrap() {
                let has = clients::kept(self.log(), |id| self.model.is_settled(id));
                return self.model.check_freed(&has).unwrap_or_else(|error| panic!("{error}"));
            }
        }
    }

    fn publish_own(&mut self, changes: Vec<ReaderChange>) {
        for ReaderChange { topic, meaning, payload } in changes {
            self.own_sequence += 1;
            let mut meaning = meaning.at(Version(0));
            if let Meaning::Value { version, .. } = &mut meaning {
                *version = Version(self.own_sequence);
            }
            let record = Record::new(topic, wall_ms(self.model.now), &payload);
            let id = RumorId { origin: ME, incarnation: 1, sequence: self.own_sequence };
            self.writer.add(id, record.with_fields(MEANINGS, &meaning.encode()), self.now().at);
        }
        self.commit();
    }

    /// The reader reads everything here or at the peer, and acknowledges that here.
    fn acknowledge(&mut self) {
        let is_here = self.random.chance(2);
        self.say(|| format!("the reader acknowledges, and has read here: {is_here}"));
        let reader = self.log().reader(READER, self.now().at).unwrap().unwrap();
        let (log, mut cursor) = match is_here {
            true => (self.log(), reader.cursor()),
            false => (self.peer.log(), clients::subscribe(self.peer.log(), Begin::Start)),
        };
        clients::read(log, &mut cursor);
        let bookmark: Bookmark = cursor.bookmark().to_string().parse().unwrap();
        let passed = match is_here {
            true => self.model.visible.clone(),
            false => self.publishers.all.iter().map(|it| it.message.clone()).collect(),
        };
        let changes = reader.acknowledge(&bookmark, ME, |_| true).unwrap();
        // A node stores no acknowledgement that passes only messages which the reader doesn't get, such as duplicates.
        let unread = self.model.answers().unread;
        let counts = |id: &RumorId| {
            !changes.is_empty() || unread.contains(id) || !self.model.is_settled(*id)
        };
        let ids = Vec::from_iter(passed.iter().map(|it| it.id).filter(counts));
        self.model.acknowledged.extend(ids);
        self.publish_own(changes);
    }

    /// The subscriber gets what is new in the history, and a notice if it has missed anything.
    fn follow(&mut self) {
        self.say(|| "the subscriber reads".into());
        let (cursor, passed) = &mut self.subscriber;
        let (ids, is_truncated) = clients::read(self.writer.log(), cursor);
        let new = &self.model.visible[mem::replace(passed, self.model.visible.len())..];
        let history = self.model.answers().history;
        let expected = new.iter().map(|it| it.id).filter(|id| history.contains(id));
        assert_eq!(ids, Vec::from_iter(expected), "the subscriber's messages");
        self.check_notice(new, &history, is_truncated);
    }

    /// A subscriber that passes these messages gets a notice if it misses one, and none if the topic has lost nothing.
    fn check_notice(&self, passed: &[Message], history: &[RumorId], is_truncated: bool) {
        let is_lost = |it: &&Message| self.model.kept.get(&it.id).is_none_or(|kept| kept.is_bare);
        let matters = |it: &&Message| {
            !history.contains(&it.id)
                && !matches!(it.body, Body::ShortLived { .. } | Body::Removal { .. })
        };
        let lost = passed.iter().filter(is_lost).find(matters);
        assert!(is_truncated || lost.is_none(), "a subscriber misses {lost:?} without a notice");
        let is_intact = self.model.missed.is_empty()
            && self
                .model
                .visible
                .iter()
                .all(|it| !is_lost(&it) && !matches!(it.body, Body::Removal { .. }));
        assert!(!is_truncated || !is_intact, "a subscriber gets a notice, and nothing is lost");
    }

    fn restart(&mut self, how: Restart) {
        if how == Restart::Stop {
            self.tick();
        }
        self.say(|| format!("{how:?}"));
        let mut before = clients::answers(self.log(), self.now().at);
        let bookmark = self.subscriber.0.bookmark();
        if how == Restart::PowerFailure {
            // The power goes in the middle of something.
            self.disk.state().steps_left = 1 + self.random.below(12);
            finish(|| self.writer.compact().unwrap_or(false));
        }
        if how != Restart::Stop {
            self.disk.stop();
        }
        drop(mem::replace(
            &mut self.writer,
            Writer::in_memory(Retentions::default(), 0, clocks(0)),
        ));
        if how == Restart::PowerFailure {
            self.disk.lose_power()
        } else {
            self.disk.go_on()
        }
        let seed = self.random.bits().into();
        self.writer = open(&self.disk, &self.retentions, self.hidden_max, seed, self.now());
        let kept = self.model.kept.clone();
        self.commit_recovered(how);
        // A message that is back counts toward the total limit, which then evicts others.
        let is_crowded = self.model.limits.total < u64::MAX
            && self.model.kept.keys().any(|id| !kept.contains_key(id));
        self.watcher = Watcher::new(self.log());
        self.tick();

        let mut after = clients::answers(self.log(), self.now().at);
        if how == Restart::Stop && !is_crowded {
            // A tombstone that has replaced a value without a TTL stays until a start no longer finds that value on disk.
            let back = self.model.kept.iter().filter(|it| it.1.is_bare && !kept.contains_key(it.0));
            let back_bytes: u64 = back.map(|it| it.1.bytes).sum();
            before.pinned[1] = (before.pinned[1] + back_bytes).min(after.pinned[1]);
            let lasts = |id: &RumorId| {
                !self.model.visible.iter().any(|it| it.id == *id && is_short_lived(it))
            };
            for list in
                [&mut before.history, &mut before.unread, &mut after.history, &mut after.unread]
            {
                list.retain(lasts);
            }
            assert_same(&after, &before, "a restart has changed an answer");
        }
        self.subscriber = match how {
            Restart::PowerFailure => (clients::subscribe(self.log(), Begin::Start), 0),
            _ => (clients::subscribe(self.log(), Begin::After(bookmark)), self.subscriber.1),
        };
    }

    /// The effects of a crash: messages that weren't synced can be lost, and peers send them again. Messages that a
    /// limit has removed can be back, if no limit applies to them any more. After a stop, only short-lived ones can.
    /// So can the bare form of a forgotten value, if the replay lets it beat a change that a removal's preview had taken.
    fn commit_recovered(&mut self, how: Restart) {
        self.writer.commit().unwrap();
        let held = self.writer.held();
        let is_held = |id: &RumorId| {
            let stream = held.iter().filter(|it| (it.origin, it.incarnation) == stream_of(*id));
            stream
                .flat_map(|it| it.ranges())
                .any(|(first, last)| (first..=last).contains(&id.sequence))
        };
        assert_eq!(self.synced.iter().find(|id| !is_held(id)), None, "a synced message is lost");
        let visible = &mut self.model.visible;
        let end = visible.iter().position(|it| !is_held(&it.id)).unwrap_or(visible.len());
        assert!(end == visible.len() || how == Restart::PowerFailure, "a visible message is lost");
        self.model.hidden.extend(visible.split_off(end));
        self.model.hidden.retain(|it| is_held(&it.id));
        self.arrived.retain(|id, _| is_held(id));
        let mut kept = mem::take(&mut self.model.kept);
        kept.retain(|&id, _| {
            self.model.is_settled(id) || self.model.previews.iter().any(|it| it.id == id)
        });
        self.model.kept = kept;
        self.show_due();
        let has = clients::kept(self.log(), |id| self.model.is_settled(id));
        let may_return = |it: &&Message| {
            let is_bare = has.get(&it.id).is_some_and(|kept| kept.is_bare);
            how != Restart::Stop
                || is_short_lived(it)
                || is_bare && self.model.has_removed_rival(it)
        };
        for id in Vec::from_iter(self.model.visible.iter().filter(may_return).map(|it| it.id)) {
            let back = has.get(&id).filter(|it| !it.is_bare || !self.model.kept.contains_key(&id));
            self.model.kept.extend(back.map(|kept| (id, *kept)));
        }
    }

    fn compare(&mut self) {
        let (log, now) = (self.writer.log(), self.now().at);
        let has = clients::kept(log, |id| self.model.is_settled(id));
        self.model.keep(has).unwrap_or_else(|error| panic!("{error}"));
        let expected = self.model.answers();
        assert_same(&clients::answers(log, now), &expected, "the log differs from the model");
        assert_eq!(self.watcher.values(log), &expected.values, "a watcher has other values");
        let (_, is_truncated) = clients::read(log, &mut clients::subscribe(log, Begin::Start));
        self.check_notice(&self.model.visible, &expected.history, is_truncated);
    }
}

fn is_short_lived(message: &Message) -> bool {
    matches!(message.body, Body::ShortLived { .. })
}

#[track_caller]
fn assert_same(found: &Answers, expected: &Answers, problem: &str) {
    assert_eq!(found.values, expected.values, "{problem}: values");
    assert_eq!(found.history, expected.history, "{problem}: history");
    assert_eq!(found.key_histories, expected.key_histories, "{problem}: key histories");
    assert_eq!(found.unread, expected.unread, "{problem}: the reader's messages");
    assert_eq!(found, expected, "{problem}");
}

/// Returns whether the log has agreed with the model.
fn passes(seed: u64, is_verbose: bool) -> bool {
    let play = || {
        let mut run = Run::new(seed, is_verbose);
        for _ in 0..20 + run.random.below(STEPS_MAX) {
            run.step();
        }
        run.deliver_all();
        run.restart(Restart::Stop);
    };
    panic::catch_unwind(AssertUnwindSafe(play)).is_ok()
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs; only debug builds can put a bug back"]
fn slow_the_model_finds_each_bug_that_is_put_back() {
    use Bug::*;
    for bug in [FreedRequestStaysSilent, RequestOvertakesRemoval, ExpiredValueKeepsPayload] {
        let seed = (0..SEEDS).find(|&seed| !bug.put_back(|| passes(seed, false)));
        let seed = seed.unwrap_or_else(|| panic!("no seed finds {bug:?}"));
        assert!(passes(seed, false), "seed {seed} also fails without {bug:?}");
        println!("seed {seed} finds {bug:?}");
    }
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_the_log_agrees_with_the_model() {
    for_seeds((0..SEEDS).chain(REGRESSIONS), |seed| assert!(passes(seed, only_seed().is_some())));
}
