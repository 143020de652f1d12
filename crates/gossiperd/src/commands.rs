//! The commands that use a node's HTTP API.

mod advice;
mod applied;
mod batches;
mod change;
mod diff;
mod edits;
mod follow;
mod format;
mod history;
mod lines;
mod members;
mod progress;
mod publish;
mod reader;
mod release;
mod republish;
mod rollback;
mod rollout;
mod stale;
mod state;
mod subscribe;
mod summary;
mod transfer;
mod upload;
mod watch;

use std::time::Duration;

use gossiperd_api::answer::Batch;
use gossiperd_client::note;
use gossiperd_client::remote::{NodeState, Remote, Status};
use gossiperd_process::output::print;

use self::advice::MissedReach;
pub(crate) use self::change::{is_condition_false, remove, set};
pub(crate) use self::history::{history, restore};
pub(crate) use self::members::{forget, leave, members};
pub(crate) use self::publish::publish;
pub(crate) use self::release::override_stages;
pub(crate) use self::republish::republish;
pub(crate) use self::rollback::rollback;
pub(crate) use self::rollout::rollout;
pub(crate) use self::state::{get, is_no_value, keys, remove_topic, topics};
pub(crate) use self::subscribe::subscribe;
pub(crate) use self::transfer::{export, import};
pub(crate) use self::upload::upload;
pub(crate) use self::watch::watch;
use crate::Failure;
use crate::cli::{Client, ReachArgs, SyncArgs};

/// How long a node waits for others to store a message.
const REACH_TIME: Duration = Duration::from_secs(5);

/// `gossiperd sync`.
pub(crate) async fn sync(args: SyncArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    gossiperd_agent::sync(args.into()).await
}

/// A node for commands that take `--reach` and `--zones`.
fn writer(args: &Client, reach: ReachArgs) -> Result<Remote, Failure> {
    Ok(Remote::for_writes(&args.target())?.allow(if reach.waits() {
        REACH_TIME
    } else {
        Duration::ZERO
    }))
}

/// Prints the ids of messages that were stored. It is an error if too few nodes or zones have them.
fn confirm(reach: ReachArgs, answer: impl Into<Batch>) -> Result<(), Failure> {
    let answer = answer.into();
    print(answer.ids.join("\n"))?;
    check_reach(reach, answer)
}

fn check_reach(reach: ReachArgs, answer: impl Into<Batch>) -> Result<(), Failure> {
    let Batch { at, zones, .. } = answer.into();
    let at = at.unwrap_or_default();
    if let Some(wanted) = reach.nodes.filter(|&wanted| at.len() < wanted) {
        let at = at.join(", ");
        return Err(
            MissedReach(format!("stored, but not on {wanted} nodes yet, only on {at}")).into()
        );
    }
    if let Some(wanted) = reach.zones.filter(|wanted| zones.len() < wanted.get()) {
        let found = if zones.is_empty() {
            "on nodes without a zone: start them with --zone".to_owned()
        } else {
            format!("in {}", zones.join(", "))
        };
        return Err(
            MissedReach(format!("stored, but not in {wanted} zones yet, only {found}")).into()
        );
    }
    Ok(())
}

/// Warns if the node that has taken a write can't pass it on to most members. A new node that has reached no peer calls
/// itself isolated only after a while.
fn warn_if_isolated(node: &Remote) {
    let is_apart = |status: &Status| match status.state {
        NodeState::Isolated => true,
        NodeState::CatchingUp => status.members_up == 1,
        NodeState::CaughtUp => false,
    };
    if let Some(status) = node.status().filter(is_apart) {
        note(&format!(
            "warning: {} is {status}, so the change is stored, but hasn't reached the nodes that are \
             out of its reach. Make it at one of those, too, if they still serve clients. \
             `gossiperd members` shows the cause",
            node.origin()
        ));
    }
}

/// `orders.*` is a valid name, so the command goes on. But it is rarely what was meant.
fn warn_if_pattern(topic: &str) {
    if topic.split('.').any(|part| matches!(part, "*" | ">")) {
        note(&format!("{topic:?} is taken as the name of one topic: only `watch` takes patterns"));
    }
}
