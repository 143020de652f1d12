//! Which revisions of a topic each stage has run and proven. It has no I/O.
//!
//! Each fact is a key of its own, whose value is a version of the topic, and only grows. So nodes that hear from
//! different agents need no agreement, and an agent that lags can't make an old revision the newest.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::answer::Revisions;
use crate::rollout::stage::{Rule, SetId, UNDONE_MAX, Undone};

/// How many good revisions a stage keeps. It also keeps the one that it runs, which may yet become good.
const GOOD_MAX: usize = 2;
/// Beyond this many stages, those lose their revisions that have been idle for the longest time.
const STAGES_MAX: usize = 16;

/// An agent's report of its revisions, each with the topic's version.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Claim {
    /// It is empty for an agent that has only `--health`.
    pub stage: String,
    pub runs: Option<(SetId, u64)>,
    pub good: Option<(SetId, u64)>,
    pub undone: Undone,
}

impl Claim {
    pub fn is_empty(&self) -> bool {
        self.facts().next().is_none()
    }

    pub fn is_valid(&self) -> bool {
        let is_valid = |(fact, _): (Fact, u64)| Fact::parse(&fact.to_string()) == Some(fact);
        self.stage.len() <= 64 && self.undone.len() <= UNDONE_MAX && self.facts().all(is_valid)
    }

    /// In the order in which to record them: an undo makes room, and only a revision that was run can be good.
    pub fn facts(&self) -> impl Iterator<Item = (Fact, u64)> {
        let runs = self.runs.clone().map(|(set, at)| (Fact::Runs(self.stage.clone(), set), at));
        let good = self.good.clone().map(|(set, at)| (Fact::Good(self.stage.clone(), set), at));
        self.undone.iter().map(|(set, at)| (Fact::Undone(set.clone()), *at)).chain(runs).chain(good)
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fact {
    Runs(String, SetId),
    /// It counts while its version is above that of the revision's undo. Otherwise, it only keeps the files until
    /// the return has passed.
    Good(String, SetId),
    Undone(SetId),
}

impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Runs(stage, set) => write!(f, "runs/{stage}/{set}"),
            Self::Good(stage, set) => write!(f, "good/{stage}/{set}"),
            Self::Undone(set) => write!(f, "undone/{set}"),
        }
    }
}

impl Fact {
    pub fn parse(text: &str) -> Option<Self> {
        match Vec::from_iter(text.split('/'))[..] {
            ["runs", stage, set] => Some(Self::Runs(stage.into(), SetId::parse(set)?)),
            ["good", stage, set] => Some(Self::Good(stage.into(), SetId::parse(set)?)),
            ["undone", set] => Some(Self::Undone(SetId::parse(set)?)),
            _ => None,
        }
    }

    /// The revision whose files the cluster must have for this fact.
    pub fn needs(&self) -> Option<&SetId> {
        match self {
            Self::Runs(_, set) | Self::Good(_, set) => Some(set),
            Self::Undone(_) => None,
        }
    }
}

/// A kept revision that is good for some stage.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Revision {
    /// The stages that have proven it, each with the topic's version at that time.
    pub good: BTreeMap<String, u64>,
    pub revision: SetId,
    /// If the revision is undone: the stages that have proven nothing since. They need it if the return fails.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub working: BTreeSet<String>,
}

impl Revision {
    /// The topic's version when it last had this revision, as far as a stage has proven it.
    pub fn version(&self) -> u64 {
        self.good.values().copied().max().unwrap_or(0)
    }

    /// The last good revisions of a stage, newest first.
    pub fn good_for(all: &[Self], stage: &str) -> Vec<(SetId, u64)> {
        let mut good = Vec::from_iter(
            all.iter().filter_map(|it| Some((it.revision.clone(), *it.good.get(stage)?))),
        );
        good.sort_by_key(|it| Reverse(it.1));
        good.truncate(GOOD_MAX);
        good
    }

    /// The newest revision, other than the current one, that all these stages have proven and no writer has undone.
    pub fn to_return_to(all: &[Self], current: &SetId, stages: &BTreeSet<&str>) -> Option<SetId> {
        // If the topic is back at a good revision, the later ones are undone, even if no agent has said so yet.
        let newer = all.iter().position(|it| it.revision == *current).map_or(0, |at| at + 1);
        let is_proven = |it: &&Self| stages.iter().all(|stage| it.good.contains_key(*stage));
        all[newer..].iter().find(is_proven).map(|it| it.revision.clone())
    }
}

impl Revisions {
    /// The undone revision that a stage keeps until the return has passed there, with the version of its proof.
    pub fn working_for(&self, stage: &str) -> Option<(SetId, u64)> {
        let working = self.undone.iter().filter(|it| it.working.contains(stage));
        let proofs = working.filter_map(|it| Some((it.revision.clone(), *it.good.get(stage)?)));
        proofs.max_by_key(|it| it.1)
    }

    /// The good and the undone revisions, newest first.
    pub fn all(&self) -> Vec<&Revision> {
        let mut all = Vec::from_iter(self.revisions.iter().chain(&self.undone));
        all.sort_by_key(|it| Reverse(it.version()));
        all
    }
}

#[derive(Clone, Default)]
pub struct Ledger(pub BTreeMap<Fact, u64>);

impl Ledger {
    /// The ledger with this fact, unless the fact is known, or too old to be kept.
    pub fn with(&self, fact: &Fact, version: u64) -> Option<Self> {
        if self.0.get(fact) >= Some(&version) {
            return None;
        }
        let mut next = self.clone();
        next.0.insert(fact.clone(), version);
        next.trim();
        next.0.contains_key(fact).then_some(next)
    }

    /// The revisions whose files the cluster keeps.
    pub fn kept(&self) -> BTreeSet<SetId> {
        self.0.keys().filter_map(Fact::needs).cloned().collect()
    }

    /// Those among them that a stage has proven, newest first.
    pub fn revisions(&self) -> Revisions {
        let mut all = BTreeMap::new();
        for (fact, &version) in &self.0 {
            let Fact::Good(stage, set) = fact else { continue };
            let empty = || Revision { revision: set.clone(), ..Revision::default() };
            let it = all.entry((self.undo_of(set, version).is_some(), set)).or_insert_with(empty);
            it.good.insert(stage.clone(), version);
            it.working.extend(self.is_working(stage, set, version).then(|| stage.clone()));
        }
        let list = |is_undone| {
            let list = all.iter().filter(|it| it.0.0 == is_undone).map(|it| it.1.clone());
            let mut list = Vec::from_iter(list);
            list.sort_by_key(|it| Reverse(it.version()));
            list
        };
        let mut undone = list(true);
        undone.retain(|it| !it.working.is_empty());
        Revisions { revisions: list(false), undone }
    }

    /// The version of the undo that has erased a proof of this version.
    fn undo_of(&self, set: &SetId, version: u64) -> Option<u64> {
        self.0.get(&Fact::Undone(set.clone())).copied().filter(|undo| *undo >= version)
    }

    /// Whether a stage's proof is undone, and the stage has proven nothing since the undo.
    fn is_working(&self, stage: &str, set: &SetId, version: u64) -> bool {
        let has_passed = |undo| {
            self.0.iter().any(|(fact, at)| {
                *at >= undo && matches!(fact, Fact::Good(of, other) if of == stage && other != set)
            })
        };
        self.undo_of(set, version).is_some_and(|undo| !has_passed(undo))
            && Rule::WorkingRevisionStays.holds()
    }

    /// Drops the revisions whose undo has passed, and all facts beyond the limits.
    pub fn trim(&mut self) {
        let mut facts = Vec::from_iter(&self.0);
        facts.sort_by_key(|it| Reverse(it.1));
        let (mut stages, mut kept, mut undone) = (BTreeMap::new(), BTreeSet::new(), 0);
        facts.retain(|&(fact, &version)| {
            let (Fact::Runs(stage, set) | Fact::Good(stage, set)) = fact else {
                undone += 1;
                return undone <= UNDONE_MAX;
            };
            if stages.len() == STAGES_MAX && !stages.contains_key(stage) {
                return false;
            }
            let is_good = matches!(fact, Fact::Good(..));
            let room = &mut stages.entry(stage).or_insert([1, GOOD_MAX])[usize::from(is_good)];
            let is_replaced = is_good
                && self.undo_of(set, version).is_some()
                && !self.is_working(stage, set, version);
            let has_room = *room > 0 && !is_replaced;
            if has_room {
                *room -= 1;
                kept.insert(set);
            }
            // An older proof stays for as long as another stage keeps its revision.
            has_room || is_good
        });
        facts.retain(|(fact, _)| fact.needs().is_none_or(|set| kept.contains(set)));
        self.0 = facts.into_iter().map(|(fact, version)| (fact.clone(), *version)).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> SetId {
        SetId::of([("k", number.to_string())])
    }

    fn add(ledger: &mut Ledger, fact: Fact, version: u64) {
        *ledger = ledger.with(&fact, version).unwrap_or(ledger.clone());
    }

    #[test]
    fn a_rollback_skips_what_a_stage_has_not_proven_and_what_is_undone() {
        let (mut ledger, stages) = (Ledger::default(), BTreeSet::from(["canary", "fleet"]));
        for number in 1..=7 {
            for stage in stages.iter().take(if number <= 3 { 2 } else { 1 }) {
                add(&mut ledger, Fact::Good(stage.to_string(), id(number)), number);
            }
        }
        assert_eq!(ledger.kept(), [2, 3, 6, 7].map(id).into());
        let target = |ledger: &Ledger, current| {
            Revision::to_return_to(&ledger.revisions().revisions, &id(current), &stages)
        };
        assert_eq!([7, 3, 2].map(|it| target(&ledger, it)), [Some(id(3)), Some(id(2)), None]);
        add(&mut ledger, Fact::Undone(id(3)), 8);
        // An agent that has missed the undo repeats its proof.
        assert!(ledger.with(&Fact::Good("fleet".into(), id(3)), 3).is_none());
        assert_eq!(target(&ledger, 9), Some(id(2)));
        stages.iter().for_each(|it| add(&mut ledger, Fact::Good(it.to_string(), id(3)), 10));
        assert_eq!(target(&ledger, 9), Some(id(3)));
    }

    #[test]
    fn an_undone_revision_stays_for_each_stage_until_the_return_has_passed_there() {
        let mut ledger = Ledger::default();
        let working = |it: &Ledger| ["canary", "fleet"].map(|of| it.revisions().working_for(of));
        let prove = |ledger: &mut Ledger, stage: &str, number, version| {
            add(ledger, Fact::Runs(stage.into(), id(number)), version);
            add(ledger, Fact::Good(stage.into(), id(number)), version);
        };
        for (stage, number) in [("canary", 1), ("fleet", 1), ("canary", 2), ("fleet", 2)] {
            prove(&mut ledger, stage, number, number);
        }
        add(&mut ledger, Fact::Undone(id(2)), 3);
        assert_eq!(working(&ledger), [Some((id(2), 2)), Some((id(2), 2))]);
        assert_eq!(Revision::good_for(&ledger.revisions().revisions, "fleet"), [(id(1), 1)]);
        prove(&mut ledger, "fleet", 1, 3);
        assert_eq!(working(&ledger), [Some((id(2), 2)), None]);
        assert_eq!(ledger.revisions().undone[0].good.len(), 2);
        prove(&mut ledger, "canary", 1, 3);
        assert_eq!((ledger.kept(), ledger.revisions().undone), ([id(1)].into(), Vec::new()));
    }

    #[test]
    fn no_number_of_stages_and_undos_exceeds_the_limits() {
        let mut ledger = Ledger::default();
        for number in 1..=200 {
            add(&mut ledger, Fact::Runs(number.to_string(), id(number)), number);
            add(&mut ledger, Fact::Undone(id(number)), number);
        }
        assert_eq!(
            (ledger.kept(), ledger.0.len()),
            ((185..=200).map(id).collect(), STAGES_MAX + UNDONE_MAX)
        );
    }
}
