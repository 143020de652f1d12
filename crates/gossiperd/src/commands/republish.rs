//! `gossiperd republish`: writes the cluster's values and removals again, as new changes.
//!
//! Views and agents never go back to an older change. After the whole cluster was restored from a backup, they
//! keep what the cluster has lost, until it has a newer change of each key. A version is the time of day, so
//! writing the same value again is enough.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use gossiperd_api::answer::Topic;
use gossiperd_api::cluster::Members;
use gossiperd_client::note;
use gossiperd_client::pages::each_topic;
use gossiperd_client::remote::Remote;
use gossiperd_client::view::{Entry, Options, Progress, Update, View};
use gossiperd_client::write::{Condition, Write};
use gossiperd_process::output::print;
use reqwest::Method;
use tokio::time::Instant;

use super::format::Format;
use super::transfer::WRITES_AT_ONCE;
use super::{check_reach, is_condition_false, warn_if_pattern, writer};
use crate::Failure;
use crate::cli::RepublishArgs;

/// Agents write these topics themselves. A new copy of a report would make a dead agent look alive.
const AGENTS_SUFFIXES: [&str; 2] = [".applied", ".alive"];

/// A topic's keys at a node that has caught up.
struct Keys {
    values: Vec<Arc<Entry>>,
    /// The keys that someone has removed. An expired key has also ended for all consumers.
    removed: BTreeSet<String>,
    read_at: Instant,
}

pub(crate) async fn republish(args: RepublishArgs) -> Result<(), Failure> {
    args.topics.iter().for_each(|topic| warn_if_pattern(topic));
    let node = writer(&args.client, args.reach)?;
    let topics = if args.all { topics_with_keys(&args).await? } else { args.topics.clone() };
    if topics.is_empty() {
        note("no topic has keys");
    }
    for topic in &topics {
        let stopped = |error| {
            format!("stopped at the topic {topic:?}; it is safe to run this again: {error}")
        };
        require_all_members(&node).await.map_err(stopped)?;
        let keys = read(&args, topic).await.map_err(stopped)?;
        let skipped = if args.dry_run {
            0
        } else {
            write(&node, &args, topic, &keys).await.map_err(stopped)?
        };
        let (name, values, removals) =
            (Format::of_stdout().name(topic), keys.values.len(), keys.removed.len());
        // A consumer such as `head` must not end the command halfway.
        _ = print(format!("{name:<20} {values:>7} values {removals:>7} removals"));
        if skipped > 0 {
            note(&format!(
                "{skipped} of them have changed or expired meanwhile, and needed no write"
            ));
        }
    }
    if args.dry_run {
        note("dry run: nothing was written");
    }
    Ok(())
}

async fn topics_with_keys(args: &RepublishArgs) -> Result<Vec<String>, Failure> {
    let (node, mut names) = (Remote::for_reads(&args.client.target())?, Vec::new());
    let collect = |topic: &Topic| {
        let name = &topic.name;
        // Tombstones are pinned, too.
        let has_keys = topic.keys != 0 || topic.pinned_bytes != Some(0);
        if has_keys && !AGENTS_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
            names.push(name.to_owned());
        }
        Ok(())
    };
    each_topic(&node, collect).await?;
    match node.status().filter(|status| !status.is_caught_up()) {
        Some(status) => Err(not_caught_up(&format!("{} is {status}", node.origin()))),
        None => Ok(names),
    }
}

/// A member that is down may have acknowledged newer values, which the new changes would replace.
async fn require_all_members(node: &Remote) -> Result<(), Failure> {
    node.call::<Members>(node.request(Method::GET, &["v1", "members"])?).await?;
    let Some(status) = node.status().filter(|it| it.members_up < it.members) else { return Ok(()) };
    let advice = "start the others, or remove them with `gossiperd forget`";
    Err(format!("{} is {status}, and the rest may have newer values: {advice}", node.origin())
        .into())
}

/// The values of a node that lags would replace newer ones everywhere.
fn not_caught_up(state: &str) -> Failure {
    format!("{state}, so its values may be stale: start the other members, and try again").into()
}

async fn read(args: &RepublishArgs, topic: &str) -> Result<Keys, Failure> {
    let patience = args.client.timeout;
    let options =
        Options { has_tombstones: true, first_answer_within: Some(patience), ..Options::default() };
    let mut view = View::open(&args.client.target(), vec![gossiper_net::literal(topic)], options)?;
    let mut removed = BTreeSet::new();
    let take = |update| {
        match update {
            Update::Removed(removal) if removal.id.is_some() && !removal.is_expiry() => {
                removed.insert(removal.key);
            }
            Update::Set(entry) => _ = removed.remove(&entry.key),
            Update::Damaged { key, .. } => {
                return Err(
                    format!("{key:?} is damaged: use another node, or set the key again").into()
                );
            }
            _ => {}
        }
        Ok(())
    };
    if view.read_until(Progress::Current, patience, take).await? < Progress::Current {
        return Err(not_caught_up("the node hasn't caught up"));
    }
    Ok(Keys { values: view.entries().cloned().collect(), removed, read_at: Instant::now() })
}

/// Each write has a condition, so it undoes no change that the node has got since the keys were read. Returns
/// how many keys have changed like that.
async fn write(
    node: &Remote,
    args: &RepublishArgs,
    topic: &str,
    keys: &Keys,
) -> Result<usize, Failure> {
    let values = keys.values.iter().map(|entry| Write {
        value: Some(entry.value.clone()),
        // The TTL ends when it would have ended.
        lifetime: entry.time_left().map(|left| {
            let ms = left.saturating_sub(keys.read_at.elapsed()).as_millis();
            Duration::from_millis(ms.max(1) as u64)
        }),
        condition: Some(Condition::Matches(entry.id)),
        ..Write::new(topic, &entry.key, args.reach)
    });
    let removals = keys.removed.iter().map(|key| Write {
        condition: Some(Condition::Absent),
        ..Write::new(topic, key, args.reach)
    });
    let answers = stream::iter(values).map(|it| it.send(node)).buffered(WRITES_AT_ONCE);
    // Nothing is removed before all values are stored.
    let mut answers = pin!(
        answers.chain(stream::iter(removals).map(|it| it.send(node)).buffered(WRITES_AT_ONCE))
    );
    let mut skipped = 0;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(answer) => check_reach(args.reach, &answer)?,
            Err(error) if is_condition_false(&error) => skipped += 1,
            Err(error) => return Err(error),
        }
    }
    Ok(skipped)
}
