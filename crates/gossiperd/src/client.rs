//! The commands that use a node's HTTP API.

mod applied;
mod change;
mod events;
mod follow;
mod format;
mod history;
mod lines;
mod members;
mod publish;
mod reader;
mod state;
mod stream;
mod subscribe;
mod sync;
mod transfer;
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
pub(crate) use self::state::{get, is_no_value, keys, remove_topic, topics};
pub(crate) use self::subscribe::subscribe;
pub(crate) use self::sync::sync;
pub(crate) use self::transfer::{export, import};
pub(crate) use self::watch::watch;
use crate::cli::Client;
use crate::remote::{Remote, refusal};
use crate::{Failure, note, print};

/// How long a command waits before it connects again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a node waits for others to store a message.
const REACH_TIME: Duration = Duration::from_secs(5);

/// A node for commands that take `--reach`.
fn writer(args: &Client, reach: Option<usize>) -> Result<Remote, Failure> {
    Ok(Remote::for_writes(args)?.allow(reach.map_or(Duration::ZERO, |_| REACH_TIME)))
}

/// Prints the ids of messages that were stored. It is an error if too few nodes have them.
fn confirm(reach: Option<usize>, answer: &Value) -> Result<(), Failure> {
    match answer["ids"].as_array() {
        Some(ids) => print(Vec::from_iter(ids.iter().map(text)).join("\n"))?,
        None => print(text(&answer["id"]))?,
    }
    check_reach(reach, answer)
}

fn check_reach(reach: Option<usize>, answer: &Value) -> Result<(), Failure> {
    let at = answer["at"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let at: Vec<_> = at.collect();
    match reach {
        Some(reach) if at.len() < reach => {
            Err(format!("stored, but not on {reach} nodes yet, only on {}", at.join(", ")).into())
        }
        _ => Ok(()),
    }
}

/// Whether a subscriber has to end, because trying again won't help: the token lacks a permission,
/// the reader has other topics, or stdout fails.
fn is_final(error: &Failure) -> bool {
    use StatusCode as Status;
    let refusals = [Status::UNAUTHORIZED, Status::FORBIDDEN, Status::UNPROCESSABLE_ENTITY];
    refusal(error).is_some_and(|status| refusals.contains(&status)) || error.is::<io::Error>()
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

/// `orders.*` is a valid name, so the command goes on. But it is rarely what was meant.
fn warn_if_pattern(topic: &str) {
    if topic.split('.').any(|part| matches!(part, "*" | ">")) {
        note(&format!("{topic:?} is taken as the name of one topic: only `watch` takes patterns"));
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
