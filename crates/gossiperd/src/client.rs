//! The commands that use a node's HTTP API.

mod applied;
mod change;
mod diff;
mod edits;
mod events;
mod follow;
mod format;
mod history;
mod lines;
mod members;
mod publish;
mod reader;
mod republish;
mod rollback;
mod rollout;
mod state;
mod stream;
mod subscribe;
pub(crate) mod sync;
mod transfer;
mod upload;
mod view;
mod watch;

use std::io;
use std::time::Duration;

use reqwest::StatusCode;
use serde_json::Value;

pub(crate) use self::change::{is_condition_false, remove, set};
pub(crate) use self::history::{history, restore};
pub(crate) use self::members::{forget, leave, members};
pub(crate) use self::publish::publish;
pub(crate) use self::republish::republish;
pub(crate) use self::rollback::rollback;
pub(crate) use self::rollout::rollout;
pub(crate) use self::state::{get, is_no_value, keys, remove_topic, topics};
pub(crate) use self::subscribe::subscribe;
pub(crate) use self::sync::{
    has_earlier_files, override_stages, report, stage::OVERRIDE_KEY, sync,
};
pub(crate) use self::transfer::{export, import};
pub(crate) use self::upload::upload;
pub(crate) use self::watch::watch;
use crate::cli::{Client, ReachArgs};
use crate::remote::{NodeState, Remote, may_be_rotating, refusal};
use crate::{Failure, note, print};

/// How long a command waits before it connects again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a node waits for others to store a message.
const REACH_TIME: Duration = Duration::from_secs(5);

/// A node for commands that take `--reach` and `--zones`.
fn writer(args: &Client, reach: ReachArgs) -> Result<Remote, Failure> {
    Ok(Remote::for_writes(args)?.allow(if reach.waits() { REACH_TIME } else { Duration::ZERO }))
}

/// Prints the ids of messages that were stored. It is an error if too few nodes or zones have them.
fn confirm(reach: ReachArgs, answer: &Value) -> Result<(), Failure> {
    match answer["ids"].as_array() {
        Some(ids) => print(Vec::from_iter(ids.iter().map(text)).join("\n"))?,
        None => print(text(&answer["id"]))?,
    }
    check_reach(reach, answer)
}

fn check_reach(reach: ReachArgs, answer: &Value) -> Result<(), Failure> {
    let list = |field| Vec::from_iter(answer[field].as_array().into_iter().flatten().map(text));
    let (at, zones) = (list("at"), list("zones"));
    if let Some(wanted) = reach.nodes.filter(|&wanted| at.len() < wanted) {
        let at = at.join(", ");
        return Err(format!("stored, but not on {wanted} nodes yet, only on {at}").into());
    }
    if let Some(wanted) = reach.zones.filter(|wanted| zones.len() < wanted.get()) {
        let found = if zones.is_empty() {
            "on nodes without a zone: start them with --zone".to_owned()
        } else {
            format!("in {}", zones.join(", "))
        };
        return Err(format!("stored, but not in {wanted} zones yet, only {found}").into());
    }
    Ok(())
}

/// Whether a subscriber has to end, because trying again won't help: the token lacks a permission,
/// the reader has other topics, or stdout fails.
fn is_final(error: &Failure) -> bool {
    use StatusCode as Status;
    let refusals = [Status::UNAUTHORIZED, Status::FORBIDDEN, Status::UNPROCESSABLE_ENTITY];
    let is_refused = refusal(error).is_some_and(|status| refusals.contains(&status));
    (is_refused && !may_be_rotating(error)) || error.is::<io::Error>()
}

/// Whether the request for a stream can never succeed.
fn is_hopeless(error: &Failure) -> bool {
    is_final(error) || refusal(error) == Some(StatusCode::BAD_REQUEST)
}

/// Warns if the node that has answered last may lack changes, and returns whether it has.
fn warn_if_stale(node: &Remote) -> bool {
    let Some(status) = node.status().filter(|status| !status.is_caught_up()) else { return false };
    note(&format!("warning: this may be stale, because {} is {status}", node.origin()));
    true
}

/// Warns if the node that has taken a write can't pass it on to most members.
fn warn_if_isolated(node: &Remote) {
    if let Some(status) = node.status().filter(|status| status.state == NodeState::Isolated) {
        note(&format!(
            "warning: {} is {status}, so the change is stored, but hasn't reached the members that \
             are down. Make it at one of those, too, if they still serve clients",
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

/// Lists the first few items of what can be thousands, for a message.
pub(crate) fn some_of(items: impl ExactSizeIterator<Item = String>) -> String {
    const SHOWN: usize = 10;
    let more = items.len().saturating_sub(SHOWN);
    let list = Vec::from_iter(items.take(SHOWN)).join(", ");
    if more == 0 { list } else { format!("{list}, and {more} more") }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
