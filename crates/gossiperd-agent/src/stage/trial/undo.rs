//! Finds out which revisions a writer has undone, and erases their proofs.
//!
//! When the topic returns to a revision, all revisions that it has had since are undone. No single agent needs to
//! know them all. An agent for which it is a return reports the span of versions, as one of its `Returns`. Each
//! agent that has a revision from that span then reports the revision by its name, as `Undone`, for the gates
//! and for the cluster's ledger.

use gossiperd_api::rollout::stage::{Peers, Rule, SetId, UNDONE_MAX};

use super::{Trial, TrialState, Tried};

impl Trial {
    /// Whether this is a good revision of the machine or of its stage, and no writer has undone it.
    pub(crate) fn is_return(&self, set: &SetId) -> bool {
        self.is_good_here(set) || self.state.borrowed.as_ref().is_some_and(|it| it.set == *set)
    }

    pub(crate) fn is_good_here(&self, set: &SetId) -> bool {
        self.good_revision(set).is_some()
    }

    /// At `version`, the topic has returned to a revision that the stage had proven at `since`. That undoes the later
    /// revisions of the machine, and those among the stage's good ones. Call this before [`Self::want`].
    pub(crate) fn borrow(
        &mut self,
        set: &SetId,
        (since, version): (u64, u64),
        of_stage: &[(SetId, u64)],
    ) {
        let TrialState { runs, good, previous, .. } = &self.state;
        let own = previous.iter().chain(good).chain([runs]).map(|it| (it.set.clone(), it.version));
        let known = own.chain(self.wanted.clone()).chain(of_stage.iter().cloned());
        for (later, at) in Vec::from_iter(known.filter(|it| it.0 != *set && it.1 > since)) {
            self.undo(later, at.max(version));
        }
        if since < version && Rule::ReturnUndoesAll.holds() {
            self.state.returns.add(set.clone(), (since, version));
        }
        self.state.borrowed = Some(Tried { set: set.clone(), version: since, ..Tried::default() });
    }

    fn good_revision(&self, set: &SetId) -> Option<&Tried> {
        self.state
            .good
            .iter()
            .chain(&self.state.previous)
            .find(|it| it.set == *set && !it.is_undone)
    }

    pub(crate) fn undone_at(&self, set: &SetId) -> u64 {
        self.state.undone.get(set).copied().unwrap_or(0)
    }

    /// The topic has this revision. If that is a return, it undoes all that came after it.
    pub(crate) fn want(&mut self, set: SetId, version: u64) {
        self.state
            .borrowed
            .take_if(|it| it.set != set && self.state.base.as_ref() != Some(&it.set));
        let before = self.wanted.replace((set.clone(), version)).map(|it| it.0);
        if before.as_ref() != Some(&set)
            && let Some(since) = self.good_revision(&set).map(|it| it.version)
        {
            let own = self.state.good.iter().chain([&self.state.runs]);
            let own = own.map(|it| (it.set.clone(), it.version.max(version)));
            let later = Vec::from_iter(own.chain(before.map(|it| (it, version))));
            for (undone, version) in later.into_iter().filter(|it| it.0 != set) {
                self.undo(undone, version);
            }
            if (1..version).contains(&since) && Rule::ReturnUndoesAll.holds() {
                self.state.returns.add(set, (since, version));
            }
        }
        self.date();
    }

    /// Other agents have seen undos that this one may have missed.
    pub(crate) fn hear_of(&mut self, Peers { undone, returns, .. }: &Peers) {
        for (set, &version) in undone {
            let known = &self.state.undone;
            let is_recent =
                known.len() < UNDONE_MAX || known.iter().any(|it| (it.1, it.0) < (&version, set));
            if version > self.undone_at(set) && is_recent {
                self.undo(set.clone(), version);
            }
        }
        let TrialState { runs, good, previous, borrowed, .. } = self.state.clone();
        for Tried { set, version, .. } in
            previous.into_iter().chain(borrowed).chain(good).chain([runs])
        {
            if let Some(at) = returns.undo_of(&set, version).filter(|at| *at > self.undone_at(&set))
            {
                self.undo(set, at);
            }
        }
        self.date();
    }

    fn undo(&mut self, set: SetId, version: u64) {
        if set.is_empty() || !Rule::UndoErasesProofs.holds() {
            return;
        }
        let TrialState { runs, good, previous, borrowed, undone, .. } = &mut self.state;
        self.streak.take_if(|_| runs.set == set);
        previous.take_if(|it| it.set == set);
        borrowed.take_if(|it| it.set == set);
        for it in good.iter_mut().chain([runs]).filter(|it| it.set == set) {
            *it = Tried { set: set.clone(), is_undone: true, ..Tried::default() };
        }
        let known = undone.entry(set).or_default();
        *known = version.max(*known);
        if undone.len() > UNDONE_MAX {
            let oldest = undone.iter().min_by_key(|it| (it.1, it.0)).map(|it| it.0.clone());
            undone.retain(|set, _| Some(set) != oldest.as_ref());
        }
    }

    /// If the machine runs the topic's revision, that gets its version. Writers' clocks differ, so this makes sure
    /// that the version is above those of earlier events.
    pub(super) fn date(&mut self) {
        let Some((set, version)) = self.wanted.as_ref().filter(|it| it.0 == *self.set()) else {
            return;
        };
        if self.state.runs.version == 0 {
            let earlier =
                self.state.good.as_ref().map_or(0, |it| it.version).max(self.undone_at(set));
            // A return has passed once its proof is as new as its undos.
            let undos = self.state.undone.values().copied();
            self.state.runs.version = undos.fold(earlier.saturating_add(1).max(*version), u64::max);
            self.state.runs.is_undone = false;
            if self.state.runs.is_proven {
                self.prove(0);
            } else if let Some(good) = &mut self.state.good
                && good.set == *set
                && good.version == 0
                && !good.is_undone
            {
                // A new machine has inherited the topic's own revision.
                good.version = self.state.runs.version;
            }
        }
    }
}
