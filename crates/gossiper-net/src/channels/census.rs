//! Counts the subscribers of channels in the whole cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use gossiper_core::NodeId;
use gossiper_member::cluster::members::Status;
use gossiper_member::format::census::{
    Census, Kind, NAME_BYTES_MAX, NAMES_MAX, Tally, Wanted, fit,
};
use gossiper_member::node::{Input, RollCall, RollStep, Standing, Subscribers};
use tokio::sync::mpsc;
use tokio::time::sleep_until;

use crate::run::Command;
use crate::{Closed, Gossiper};

/// The reason why subscribers can't be counted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CensusError {
    /// These members count as up, but haven't answered.
    #[error("can't count the subscribers, because these members don't answer: {}; try again", .0.join(", "))]
    Silent(Vec<String>),
    /// The question or its answer has too many names.
    #[error(
        "that concerns more than {NAMES_MAX} names, or {NAME_BYTES_MAX} bytes of them: ask for fewer"
    )]
    TooMany,
    /// See [`Closed`].
    #[error(transparent)]
    Closed(#[from] Closed),
}

impl Gossiper {
    /// From now on, this node reports these subscribers when a member asks.
    #[doc(hidden)]
    pub fn set_subscribers(&self, subscribers: Arc<dyn Subscribers>) {
        // A node that has shut down gets no questions.
        _ = self.command(Command::Input(Input::Subscribers(subscribers), None));
    }

    /// Adds the subscribers at all other members that are up to this node's `own`, which has a count for each name.
    /// The caller takes those counts itself, so its later subscriptions can't change them.
    ///
    /// This takes one round trip. If a member has just died, it takes until that member counts as down.
    ///
    /// # Errors
    ///
    /// If a member stays up and silent, or there are too many names.
    #[doc(hidden)]
    pub async fn count_subscribers(
        &self,
        kind: Kind,
        names: Vec<Bytes>,
        own: Vec<u64>,
    ) -> Result<Vec<u64>, CensusError> {
        if !fit(names.iter()) {
            return Err(CensusError::TooMany);
        }
        let mut sums = own;
        let add = |tally| {
            let Tally::Counts(counts) = tally else { return Err(CensusError::TooMany) };
            for (sum, count) in sums.iter_mut().zip(counts) {
                *sum = sum.saturating_add(count);
            }
            Ok(())
        };
        self.take_census(Census { kind, wanted: Wanted::Counts(names) }, add).await?;
        Ok(sums)
    }

    /// This node's `own` names, and those that have a subscriber at any other member that is up and match the glob
    /// if there is one. They are sorted.
    ///
    /// # Errors
    ///
    /// Like [`count_subscribers`](Self::count_subscribers).
    #[doc(hidden)]
    pub async fn list_subscribed(
        &self,
        kind: Kind,
        glob: Option<Bytes>,
        own: Vec<Bytes>,
    ) -> Result<Vec<Bytes>, CensusError> {
        if !fit(glob.iter()) || !fit(own.iter()) {
            return Err(CensusError::TooMany);
        }
        let mut all = BTreeSet::from_iter(own);
        let mut bytes: usize = all.iter().map(Bytes::len).sum();
        let add = |tally| {
            let Tally::Names(names) = tally else { return Err(CensusError::TooMany) };
            for name in names {
                if !all.contains(&name) {
                    bytes += name.len();
                    // The name shares the memory of its whole packet.
                    all.insert(Bytes::copy_from_slice(&name));
                }
            }
            let fits = all.len() <= NAMES_MAX && bytes <= NAME_BYTES_MAX;
            if fits { Ok(()) } else { Err(CensusError::TooMany) }
        };
        self.take_census(Census { kind, wanted: Wanted::Names { glob } }, add).await?;
        Ok(all.into_iter().collect())
    }

    /// Passes `add` one answer of each other member that counts.
    async fn take_census(
        &self,
        census: Census,
        mut add: impl FnMut(Tally) -> Result<(), CensusError>,
    ) -> Result<(), CensusError> {
        let (tallies_in, mut tallies) = mpsc::unbounded_channel();
        let (mut has_changed, end) = self.0.links.watch();
        let (me, started) = self.own_status().unzip();
        let mut call = RollCall::new(started.unwrap_or_else(Instant::now), Instant::now());
        let mut arrived = Vec::new();
        loop {
            match call.step(&self.standings(), Instant::now()) {
                RollStep::Ask => {
                    let (census, tallies) = (census.clone(), tallies_in.clone());
                    self.command(Command::Input(Input::Census { census, tallies }, None))?;
                }
                RollStep::Wait(until) => tokio::select! {
                    biased;
                    _ = tallies.recv_many(&mut arrived, usize::MAX) => {}
                    () = end.cancelled() => return Err(Closed.into()),
                    Ok(()) = has_changed.changed() => {}
                    () = sleep_until(until.into()) => {}
                },
                RollStep::Done => return Ok(()),
                RollStep::Silent(members) => {
                    let names = members.into_iter().map(|it| self.0.links.name_of(it).to_string());
                    return Err(CensusError::Silent(names.collect()));
                }
            }
            for (from, tally) in arrived.drain(..) {
                if call.on_answer(from) && Some(from) != me {
                    add(tally)?;
                }
            }
        }
    }

    /// This node's number, and its start.
    fn own_status(&self) -> Option<(NodeId, Instant)> {
        let is_me = |status: &Status<'_>| status.member.name == self.0.name;
        self.0
            .links
            .with_members(|all| all.status().find(is_me).map(|it| (it.member.number, it.since)))
    }

    fn standings(&self) -> Vec<(NodeId, Standing)> {
        let standing = |it: &Status<'_>| if it.is_up { Standing::Up } else { Standing::Down };
        let links = &self.0.links;
        links.with_members(|all| all.status().map(|it| (it.member.number, standing(&it))).collect())
    }
}
