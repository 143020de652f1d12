//! Asks all members how they are.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossiper_core::NodeId;
use gossiper_member::cluster::links::IDLE_TIMEOUT;
use gossiper_member::format::survey::Question;
use gossiper_member::node::{Answer, Input};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::run::Command;
use crate::{Closed, Gossiper, MemberStatus, MessageId};

/// A member's place in the tree, and its counts.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct MemberReport {
    /// The member above it in the tree. The root has none.
    pub uplink: Option<String>,
    /// How many messages it has ever held. Members that are up to date have the same count.
    pub count: u64,
    /// How many messages it has received since its start, including its own.
    pub delivered: u64,
    /// How many it has published since its start.
    pub published: u64,
}

/// Why a member hasn't answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Silence {
    /// It is down.
    Down {
        /// How many messages this node has received since it may have died, up to 10,000.
        missed: u64,
    },
    /// Its version doesn't know the question. A node no longer reports this, because such a member is refused, and counts as down.
    TooOld,
    /// It counts as up, but its answer didn't come in time.
    TimedOut,
}

impl Gossiper {
    /// Asks all members about their place in the tree and their counts, and waits up to `time` for
    /// those that are up. The oldest member comes first.
    ///
    /// Each call sends packets to all members, also in a large cluster.
    ///
    /// # Errors
    ///
    /// If the node has shut down.
    pub async fn survey(
        &self,
        time: Duration,
    ) -> Result<Vec<(String, Result<MemberReport, Silence>)>, Closed> {
        let mut members = self.members();
        members.sort_unstable_by_key(|member| member.number);
        let answers = self.ask(&members, Question::default(), time).await?;
        let report = |Answer { report, .. }| MemberReport {
            uplink: report.uplink.map(|uplink| self.0.links.name_of(uplink).to_string()),
            count: report.count,
            delivered: report.delivered,
            published: report.published,
        };
        Ok(members
            .into_iter()
            .zip(answers)
            .map(|(it, answer)| (it.name, answer.map(report)))
            .collect())
    }

    /// Asks all members whether they have a message now, and waits up to `time` for those that are up. Unlike
    /// [`reach`](Self::reach), this tells a member that lacks it from one that doesn't answer.
    ///
    /// # Errors
    ///
    /// If the node has shut down.
    pub async fn holders(
        &self,
        id: MessageId,
        time: Duration,
    ) -> Result<Vec<(String, Result<bool, Silence>)>, Closed> {
        let (members, question) =
            (self.members(), Question { message: Some(id.0), ..Question::default() });
        let answers = self.ask(&members, question, time).await?.into_iter();
        let holds = answers.map(|answer| answer.map(|it| it.report.holds));
        Ok(members.into_iter().map(|member| member.name).zip(holds).collect())
    }

    /// Returns the answers of these members, in the same order.
    pub(crate) async fn ask(
        &self,
        members: &[MemberStatus],
        question: Question,
        time: Duration,
    ) -> Result<Vec<Result<Answer, Silence>>, Closed> {
        let able = members.iter().filter(|it| it.is_connected);
        let mut awaited: BTreeSet<NodeId> = able.map(|member| member.number).collect();
        let ((answers, mut arriving), (counts, missed)) =
            (mpsc::unbounded_channel(), oneshot::channel());
        // A member can be dead for a while before it counts as down.
        let since = members
            .iter()
            .map(|it| it.since.checked_sub(IDLE_TIMEOUT).unwrap_or(it.since))
            .collect();
        self.command(Command::Input(Input::Arrivals { since, counts }, None))?;
        self.command(Command::Input(Input::Survey { question, answers }, None))?;
        let (mut answers, mut counts) = (BTreeMap::new(), Vec::new());
        let collecting = async {
            counts = missed.await.unwrap_or_default();
            while !awaited.is_empty()
                && let Some(answer) = arriving.recv().await
            {
                awaited.remove(&answer.from);
                answers.insert(answer.from, answer);
            }
        };
        _ = timeout(time, collecting).await;
        let outcomes =
            members.iter().enumerate().map(|(at, it)| match answers.remove(&it.number) {
                Some(answer) => Ok(answer),
                None if awaited.contains(&it.number) => Err(Silence::TimedOut),
                None => Err(Silence::Down { missed: counts.get(at).copied().unwrap_or(0) }),
            });
        Ok(outcomes.collect())
    }
}
