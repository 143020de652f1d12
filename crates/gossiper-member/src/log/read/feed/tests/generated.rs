//! Watchers of every kind stall and resume at any point, beside previews, expiring values, removed topics, and restarts.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use gossiper_core::RumorId;

use crate::format::meaning::Meaning;
use crate::log::write::tests::world::{Values, World, for_each_world, listed};
use crate::log::{Begin, Cursor, EndReason, Known, Step, Watch, Yield, digest_of};
use crate::model::guard::Guard;
use crate::model::numbers::Version;
use crate::model::selection::Selection;
use crate::model::sleep::Sleep;

const PATTERNS: [&[&str]; 6] = [&["t.b"], &["t.a"], &[">"], &["t.*"], &["t", "t.b"], &["*.b", "a"]];

/// The seeds that have found a rare case.
const REGRESSIONS: [u64; 10] = [
    // Retention removes all changes that a stalled watcher hasn't read, and two keys expire in another order.
    17_990_760_760_333,
    // A value expires and loses its payload while the host reads it.
    17_990_780_000_170,
    17_990_780_001_049,
    // A TTL ends while the node hangs, and the node restarts before the watcher has read that.
    17_990_780_001_606,
    // The removal of a topic covers the first of two tombstones that the watcher hasn't read, and both outlast it.
    17_991_026_800_577,
    // A value arrives expired, in one batch with later changes, and the watcher resumes after those.
    17_991_209_412_470,
    // The removal of a topic covers a tombstone that the watcher hasn't read, and the watcher resumes before that removal.
    453_760,
    506_943,
    520_432,
    565_208,
];

struct Watcher {
    selection: Selection,
    watch: Watch,
    cursor: Cursor,
    /// It takes no step before this has ended.
    wait: Option<Sleep>,
    is_live: bool,
    values: Values,
    /// The values that it had before [`Yield::Restarted`], and hasn't heard of since.
    unmentioned: Values,
    /// The highest rank that each key has had in this subscription.
    ranks: BTreeMap<(String, String), (Version, RumorId)>,
    /// The earliest of the node's states that it can have now, as an index.
    state: usize,
    /// How often it has kept values across a resumption.
    resumptions: usize,
}

impl Watcher {
    fn new(world: &mut World) -> Self {
        let patterns = Vec::from_iter(world.random.pick(&PATTERNS).iter().map(|&it| it.into()));
        let selection = Selection::parse(&patterns).unwrap();
        let watch = Watch {
            known: Known::Nothing,
            prefix: world.random.pick(&["", "", "p", "p/"]).into(),
            away: world.random.chance(2).then_some(Duration::from_secs(3_600)),
            skips_renewals: world.random.chance(3),
            takes_any_order: world.random.chance(2),
            wants_removed_topics: true,
        };
        let cursor =
            Cursor::new(world.log().clone(), selection.clone(), Begin::Watch(watch.clone()));
        let (values, unmentioned, ranks, state, resumptions) = Default::default();
        Self {
            selection,
            watch,
            cursor,
            wait: None,
            is_live: false,
            values,
            unmentioned,
            ranks,
            state,
            resumptions,
        }
    }

    fn subscribe(&mut self, world: &mut World, known: Known) {
        let begin = Begin::Watch(Watch { known, ..self.watch.clone() });
        self.cursor = Cursor::new(world.log().clone(), self.selection.clone(), begin);
        self.cursor.limit_reads(world.random.pick(&[1, 600, usize::MAX]));
        (self.wait, self.is_live) = (None, false);
        self.ranks.clear();
    }

    fn resume(&mut self, world: &mut World) {
        let bookmark = self.cursor.bookmark().to_string().parse().unwrap();
        self.subscribe(world, Known::Upto(bookmark));
    }

    fn selects(&self, (topic, key): &(String, String)) -> bool {
        self.selection.has(topic) && key.starts_with(&*self.watch.prefix)
    }

    fn read(&mut self, world: &mut World, mut count: usize) {
        let mut guard = Guard::default();
        while count > 0 && !self.wait.as_mut().is_some_and(Sleep::lasts) {
            guard.step();
            (self.wait, count) = (None, count - 1);
            match self.cursor.step() {
                Step::Yield(event) => self.handle(world, event),
                Step::Load(found) => {
                    // The log can change while the host reads.
                    if count < 10 && world.random.chance(3) {
                        world.step();
                    }
                    self.cursor.loaded(world.log().load_all(found).unwrap());
                }
                Step::Wait(news) => self.wait = Some(Sleep::until(news)),
                Step::Closed => panic!("the log is open"),
            }
        }
    }

    fn handle(&mut self, world: &mut World, event: Yield) {
        match event {
            Yield::Restarted => {
                self.unmentioned.append(&mut self.values);
                self.is_live = false;
            }
            Yield::Message(position, stored) => {
                let Some(Meaning::Value { key, version, .. }) = stored.record.meaning() else {
                    panic!("a watcher gets {stored:?}");
                };
                assert_eq!(stored.record, world.published[&stored.id]);
                let name = (stored.record.topic().to_owned(), key.to_string());
                let rank = (version, stored.id);
                assert!(self.selects(&name));
                assert!(self.ranks.insert(name.clone(), rank) <= Some(rank), "{name:?} goes back");
                self.unmentioned.remove(&name);
                self.values.insert(name, stored.id);
                if !world.has_previews && self.cursor.merge_key().is_some() {
                    assert!(self.cursor.position() >= position, "a bookmark would repeat a change");
                }
            }
            Yield::Ended { topic, key, ending } => {
                let name = (topic.to_string(), key.to_string());
                assert!(self.selects(&name));
                if let Some((version, ttl_ms)) = ending.id.map(|id| world.change(id)) {
                    let reason =
                        if ttl_ms == Some(0) { EndReason::Removed } else { EndReason::Expired };
                    assert_eq!((ending.version, ending.reason), (version, reason));
                }
                self.unmentioned.remove(&name);
                self.values.remove(&name);
            }
            Yield::Resumed(digest) => {
                let mut kept = mem::take(&mut self.unmentioned);
                kept.retain(|_, id| !self.watch.skips_renewals || world.change(*id).1.is_none());
                let parts = kept.values().map(|&id| digest_of(id, world.change(id).0));
                if parts.fold(0, u64::wrapping_add) == digest {
                    self.resumptions += usize::from(!kept.is_empty());
                    self.values.append(&mut kept);
                } else {
                    self.values.clear();
                    self.subscribe(world, Known::Nothing);
                }
            }
            Yield::TopicRemoved { topic, version } => {
                assert!(self.selection.has(&topic));
                assert!(version.0 < *world.log().versions(&topic).start());
            }
            Yield::Live => {
                // Only the removal of a topic leaves no tombstone for each key.
                for ((topic, key), id) in mem::take(&mut self.unmentioned) {
                    let is_cleared = world.change(id).0.0 < *world.log().versions(&topic).start();
                    assert!(is_cleared, "the watcher never learns that {topic} {key} has ended");
                }
                self.is_live = true;
            }
            other => panic!("a watcher gets {other:?}"),
        }
        // Hidden messages become visible several at a time, so the world doesn't see each state then.
        if self.is_live && world.is_ordered && !self.cursor.is_together() {
            let lasting = |values: &Values| {
                let selected = values.iter().filter(|it| self.selects(it.0)).map(|it| *it.1);
                Vec::from_iter(selected.filter(|&id| world.change(id).1.is_none()))
            };
            let own = lasting(&self.values);
            let later = world.states[self.state..].iter().position(|state| lasting(state) == own);
            self.state += later.unwrap_or_else(|| panic!("no later state has the values {own:?}"));
        }
    }

    /// A watcher that has read all for which it was woken has the node's values.
    fn catch_up(&mut self, world: &mut World) {
        self.read(world, usize::MAX);
        let mut expected = listed(world.log());
        expected.retain(|name, _| self.selects(name));
        assert!(self.is_live && !self.cursor.is_together());
        assert_eq!(Vec::from_iter(self.values.keys()), Vec::from_iter(expected.keys()));
        for (own, newest) in self.values.values().zip(expected.values()) {
            let content = |id| (world.published[id].payload(), world.change(*id).1);
            let may_skip = self.watch.skips_renewals && content(own).1.is_some();
            assert!(
                own == newest || may_skip && content(own) == content(newest),
                "{own:?} is outdated"
            );
        }
    }
}

/// Returns how often the watchers have kept values across a resumption.
fn play(mut world: World) -> usize {
    let world = &mut world;
    // Each watcher has its own pace.
    let mut watchers = [1, 2, 5, 20].map(|pause| (Watcher::new(world), pause));
    for _ in 0..80 {
        world.step();
        if world.random.chance(40) {
            let is_killed = world.random.chance(2);
            world.restart(is_killed);
            watchers.iter_mut().for_each(|(watcher, _)| watcher.resume(world));
        }
        for (watcher, pause) in &mut watchers {
            match world.random.below(12 * *pause) {
                0 => watcher.resume(world),
                1..5 => watcher.catch_up(world),
                5..12 => {
                    let count = world.random.pick(&[1, 2, 4]);
                    watcher.read(world, count);
                }
                _ => {}
            }
        }
    }
    world.tick();
    watchers.iter_mut().for_each(|(watcher, _)| watcher.catch_up(world));
    watchers.iter().map(|(watcher, _)| watcher.resumptions).sum()
}

#[test]
fn a_watcher_sees_only_states_of_its_node_and_ends_with_the_last_one() {
    for_each_world((0..5).chain(REGRESSIONS), |world| _ = play(world));
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_a_watcher_sees_only_states_of_its_node_and_ends_with_the_last_one() {
    let mut resumptions = Vec::new();
    for_each_world(5..150, |world| resumptions.push(play(world)));
    let resumed = resumptions.iter().filter(|&&count| count > 0).count();
    assert!(resumed >= resumptions.len() / 4, "a digest matches in only {resumed} runs");
}
