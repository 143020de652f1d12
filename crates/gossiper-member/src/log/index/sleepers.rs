//! The subscribers of patterns and the watchers of prefixes that wait for news.
//!
//! A change wakes only those that it concerns. Each learns how far the log had come until then, so that it never reads the
//! changes that it has slept through.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::ops::Bound::{Included, Unbounded};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

use super::journal::Serial;
use crate::model::numbers::Position;
use crate::model::selection::Selection;

/// The node's state at one moment, as the ends of the log and of the journal.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Moment {
    pub(crate) position: Position,
    pub(crate) serial: Serial,
}

/// The keys that a change of a topic has set or ended.
#[derive(Debug)]
pub(crate) enum Touched {
    Keys(Vec<Arc<str>>),
    All,
}

impl Touched {
    pub(super) fn add(&mut self, key: &Arc<str>) {
        if let Self::Keys(keys) = self {
            keys.push(key.clone());
        }
    }
}

/// One wait of one subscriber. The log keeps it until it is woken, or only the log holds its `news`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sleep {
    pub(crate) news: Arc<Notify>,
    /// Once it is woken: nothing has concerned it up to this moment.
    quiet_until: Arc<OnceLock<Moment>>,
}

#[derive(Debug)]
struct Sleeper {
    selection: Selection,
    prefix: Arc<str>,
    sleep: Sleep,
}

/// The numbers of sleepers, by the prefix of their keys.
type ByPrefix = BTreeMap<Arc<str>, BTreeSet<u64>>;

/// Invariant: `by_stem` has each sleeper under each stem of its selection, and no empty collection.
#[derive(Debug, Default)]
pub(crate) struct Sleepers {
    all: BTreeMap<u64, Sleeper>,
    by_stem: BTreeMap<String, ByPrefix>,
    /// All changes up to this moment have woken their sleepers.
    pub(super) settled: Moment,
}

impl Sleepers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Begins a wait. With an empty prefix, every message of the selected topics ends it.
    pub(crate) fn add(&mut self, selection: &Selection, prefix: &Arc<str>) -> Sleep {
        let number = self.all.last_key_value().map_or(0, |(last, _)| last + 1);
        for stem in selection.stems() {
            let prefixes = self.by_stem.entry(stem.first().into()).or_default();
            prefixes.entry(prefix.clone()).or_default().insert(number);
        }
        let (selection, prefix, sleep) = (selection.clone(), prefix.clone(), Sleep::default());
        self.all.insert(number, Sleeper { selection, prefix, sleep: sleep.clone() });
        sleep
    }

    /// Nothing has concerned a sleeper from the beginning of its wait up to this moment.
    pub(crate) fn quiet_until(&self, sleep: &Sleep) -> Moment {
        sleep.quiet_until.get().copied().unwrap_or(self.settled)
    }

    /// Takes out those that a change concerns. The caller notifies them.
    pub(super) fn take(&mut self, topic: &str, touched: &Touched) -> Vec<Arc<Notify>> {
        if self.is_empty() {
            return Vec::new();
        }
        let stems = topic.match_indices('.').map(|(at, _)| &topic[..=at]).chain(["", topic]);
        let mut numbers = BTreeSet::<u64>::new();
        for prefixes in stems.filter_map(|stem| self.by_stem.get(stem)) {
            let Touched::Keys(keys) = touched else {
                numbers.extend(prefixes.values().flatten());
                continue;
            };
            let keys = keys.iter().map(|key| &**key).chain([""]);
            let found = BTreeSet::from_iter(keys.flat_map(|key| prefixes_of(key, prefixes)));
            numbers.extend(found.into_iter().flat_map(|prefix| &prefixes[prefix]));
        }
        numbers.retain(|number| self.all[number].selection.has(topic));
        numbers.into_iter().map(|number| self.remove(number)).collect()
    }

    pub(super) fn all_news(&self) -> impl Iterator<Item = &Arc<Notify>> {
        self.all.values().map(|sleeper| &sleeper.sleep.news)
    }

    /// Forgets those that no longer wait.
    pub(super) fn sweep(&mut self) {
        let gone = self.all.iter().filter(|(_, it)| Arc::strong_count(&it.sleep.news) == 1);
        for number in Vec::from_iter(gone.map(|(&number, _)| number)) {
            self.remove(number);
        }
    }

    fn remove(&mut self, number: u64) -> Arc<Notify> {
        let Sleeper { selection, prefix, sleep } = self.all.remove(&number).expect("it is listed");
        for stem in selection.stems() {
            // Several patterns can have the same stem.
            let Some(prefixes) = self.by_stem.get_mut(stem.first()) else { continue };
            if prefixes.get_mut(&prefix).is_some_and(|it| it.remove(&number) && it.is_empty()) {
                prefixes.remove(&prefix);
            }
            if prefixes.is_empty() {
                self.by_stem.remove(stem.first());
            }
        }
        _ = sleep.quiet_until.set(self.settled);
        sleep.news
    }
}

/// The prefixes of a key that a map has. Each lookup finds one, or shortens the key.
fn prefixes_of<'a>(key: &'a str, map: &'a ByPrefix) -> impl Iterator<Item = &'a str> {
    let mut rest = Some(key);
    iter::from_fn(move || {
        loop {
            let (nearest, _) = map.range::<str, _>((Unbounded, Included(rest?))).next_back()?;
            match key.char_indices().zip(nearest.chars()).find(|((_, own), other)| own != other) {
                Some(((at, _), _)) => rest = Some(&key[..at]),
                None => {
                    rest = nearest.char_indices().next_back().map(|(at, _)| &key[..at]);
                    return Some(&**nearest);
                }
            }
        }
    })
}
