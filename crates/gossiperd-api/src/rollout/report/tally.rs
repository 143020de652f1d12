//! Builds a report without visiting each applied change.

use std::collections::BTreeMap;

use super::{
    CHANGES_MAX, Group, NAMED_APPLIED, NAMED_BYTES, RESERVED_BYTES, Report, Stamp, json_len,
};
use crate::PAYLOAD_MAX;
use crate::rollout::change::Changes;

/// Sets of ids. For each stream, it leads from the first sequence number of a range to the last.
#[derive(Clone, Default)]
struct Ids(BTreeMap<String, BTreeMap<u64, u64>>);

impl Ids {
    fn add(&mut self, stamp: &Stamp) {
        self.remove(stamp);
        let Some((stream, sequence)) = stamp.stream_and_sequence() else { return };
        let ranges = self.0.entry(stream.into()).or_default();
        let last = ranges.remove(&sequence.saturating_add(1)).unwrap_or(sequence);
        let before =
            ranges.range(..sequence).next_back().filter(|(_, last)| **last + 1 == sequence);
        ranges.insert(before.map_or(sequence, |(first, _)| *first), last);
    }

    fn remove(&mut self, stamp: &Stamp) {
        let Some((stream, sequence)) = stamp.stream_and_sequence() else { return };
        let Some(ranges) = self.0.get_mut(stream) else { return };
        let range = ranges.range(..=sequence).next_back().filter(|(_, last)| sequence <= **last);
        let Some((&first, &last)) = range else { return };
        ranges.remove(&first);
        ranges.extend((first < sequence).then(|| (first, sequence - 1)));
        ranges.extend((sequence < last).then(|| (sequence + 1, last)));
        if ranges.is_empty() {
            self.0.remove(stream);
        }
    }

    fn into_group(self) -> Option<Group> {
        let ids = BTreeMap::from_iter(
            self.0.into_iter().map(|(stream, it)| (stream, Vec::from_iter(it))),
        );
        (!ids.is_empty()).then_some(Group { ids, error: None })
    }
}

/// The stamps of a topic's newest changes.
#[derive(Default)]
pub struct Tally {
    ids: Ids,
    /// By version and key: first the changes without an id, and then those with one.
    by_age: [BTreeMap<(u64, String), Stamp>; 2],
}

fn age(key: &str, stamp: &Stamp) -> (u64, String) {
    (stamp.version.unwrap_or(u64::MAX), key.into())
}

impl Tally {
    pub fn add(&mut self, key: &str, stamp: &Stamp) {
        self.ids.add(stamp);
        self.by_age[usize::from(stamp.id.is_some())].insert(age(key, stamp), stamp.clone());
    }

    pub fn remove(&mut self, key: &str, stamp: &Stamp) {
        self.ids.remove(stamp);
        self.by_age[usize::from(stamp.id.is_some())].remove(&age(key, stamp));
    }

    /// All changes are applied, except for those of the `exceptions`. These have failed with a stamp and an error,
    /// or have no verdict yet.
    pub fn report(
        &self,
        changes: &Changes,
        exceptions: &BTreeMap<&str, Option<(&Stamp, &str)>>,
    ) -> Report {
        let newest = |count| {
            // A name takes more than eight bytes.
            let lists = self.by_age.iter().zip([NAMED_BYTES / 8, count]);
            let applied = lists.flat_map(|(list, count)| {
                let all = list.iter().rev().map(|((_, key), stamp)| (&**key, stamp, None));
                all.filter(|(key, ..)| !exceptions.contains_key(key)).take(count)
            });
            let failed =
                exceptions.iter().filter_map(|(key, it)| it.map(|it| (*key, it.0, Some(it.1))));
            Vec::from_iter(failed.chain(applied))
        };
        let (listed, mut rest) = (newest(NAMED_APPLIED), self.ids.clone());
        listed.iter().for_each(|(_, stamp, _)| rest.remove(stamp));
        exceptions.keys().filter_map(|key| changes.get(*key)).for_each(|it| rest.remove(&it.stamp));
        let mut report = Report::new(listed);
        let Some(rest) = rest.into_group() else { return report };
        report.others.push(rest);
        if json_len(&report) + RESERVED_BYTES <= PAYLOAD_MAX {
            report
        } else {
            Report::new(newest(CHANGES_MAX))
        }
    }
}

#[cfg(test)]
mod tests {
    use gossiper_member::model::random::Random;

    use super::*;
    use crate::rollout::change::Change;
    use crate::rollout::report::Verdict;

    #[test]
    fn exactly_the_newest_changes_without_an_exception_are_applied() {
        let (mut random, mut tally, mut changes, mut all) =
            (Random(1), Tally::default(), Changes::new(), Vec::new());
        for number in 0..1_000 {
            let id = format!("a-{}-{}", number % 2, number * 7 % 1_000 / 2);
            let (key, stamp) =
                (random.below(600).to_string(), Stamp { id: Some(id), version: Some(number) });
            if let Some(old) =
                changes.insert(key.clone(), Change { stamp: stamp.clone(), value: None })
            {
                tally.remove(&key, &old.stamp);
            }
            tally.add(&key, &stamp);
            all.push((key, stamp));
        }
        let exceptions = changes
            .iter()
            .step_by(9)
            .map(|(key, it)| (&**key, random.chance(2).then_some((&it.stamp, "why"))));
        let exceptions = BTreeMap::from_iter(exceptions);
        let report = tally.report(&changes, &exceptions);
        for (key, stamp) in &all {
            let is_applied = changes[key].stamp == *stamp && !exceptions.contains_key(&**key);
            assert_eq!(report.verdict(key, stamp) == Verdict::Applied, is_applied, "{stamp:?}");
        }
    }
}
