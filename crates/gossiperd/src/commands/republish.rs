//! `gossiperd republish`: writes the cluster's values and removals again, as new changes.
//!
//! Views and agents never go back to an older change. After the whole cluster was restored from a backup, they
//! keep what the cluster has lost, until it has a newer change of each key. A version is the time of day, so
//! writing the same value again is enough.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use gossiperd_api::answer::Topic;
use gossiperd_api::cluster::Members;
use gossiperd_client::note;
use gossiperd_client::pages::each_topic;
use gossiperd_client::remote::Remote;
use gossiperd_client::view::{self, Entry, Options, Update, View};
use gossiperd_client::write::{Condition, Write};
use reqwest::Method;
use tokio::time::Instant;

use super::batches::Job;
use super::format::Format;
use super::progress::{Progress, if_interrupted};
use super::{warn_if_pattern, writer};
use crate::Failure;
use crate::cli::RepublishArgs;

/// Agents write these topics themselves. A new copy of a report would make a dead agent look alive.
const AGENTS_SUFFIXES: [&str; 2] = [".applied", ".alive"];

const ADVICE: &str = "It is safe to run this again";

/// A topic's keys at a node that has caught up.
struct Keys {
    values: Vec<Arc<Entry>>,
    /// The keys that someone has removed. An expired key has also ended for all consumers.
    removed: BTreeSet<String>,
    /// When each value with a TTL has arrived. Its remaining time counts from then.
    arrivals: HashMap<String, Instant>,
}

pub(crate) async fn republish(args: RepublishArgs) -> Result<(), Failure> {
    args.topics.iter().for_each(|topic| warn_if_pattern(topic));
    let node = writer(&args.client, args.reach)?;
    let reader = Arc::new(Remote::for_reads(&args.client.target())?);
    let topics = if args.all { topics_with_keys(&reader).await? } else { args.topics.clone() };
    if topics.is_empty() {
        note("no topic has keys");
    }
    let progress = Progress::new();
    for (topic, number) in topics.iter().zip(1..) {
        let place = format!("the topic {topic:?} ({number} of {})", topics.len());
        if_interrupted(format!("interrupted before {place}\n{ADVICE}"));
        let stopped = |error| format!("stopped before {place}: {error}\n{ADVICE}");
        require_all_members(&node).await.map_err(stopped)?;
        let count = |count| progress.count_read_keys(count, &place);
        let keys = read(reader.clone(), topic, count).await.map_err(stopped)?;
        let skipped = if args.dry_run {
            0
        } else {
            let job = Job::new(&node, topic, args.reach, &progress, ADVICE);
            write(Job { place, ..job }, &keys).await?
        };
        let (name, values, removals) =
            (Format::of_stdout().name(topic), keys.values.len(), keys.removed.len());
        // A consumer such as `head` must not end the command halfway.
        _ = progress.print(&format!("{name:<20} {values:>7} values {removals:>7} removals"));
        if skipped > 0 {
            progress.note(&format!(
                "{skipped} of them have changed or expired meanwhile, and needed no write"
            ));
        }
    }
    drop(progress);
    if args.dry_run {
        note("dry run: nothing was written");
    }
    Ok(())
}

async fn topics_with_keys(node: &Remote) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    let collect = |topic: &Topic| {
        let name = &topic.name;
        // Tombstones are pinned, too.
        let has_keys = topic.keys != 0 || topic.pinned_bytes != Some(0);
        if has_keys && !AGENTS_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
            names.push(name.to_owned());
        }
        Ok(())
    };
    each_topic(node, collect).await?;
    // No URL can carry these names, so they stop the command. That must not keep it from the other topics.
    names.sort_by_key(|name| matches!(name.as_str(), "." | ".."));
    match node.staleness() {
        Some(staleness) => Err(not_caught_up(&staleness)),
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

/// `on_key` gets the number of keys so far.
async fn read(node: Arc<Remote>, topic: &str, on_key: impl Fn(usize)) -> Result<Keys, Failure> {
    let patience = node.timeout();
    let options =
        Options { has_tombstones: true, first_answer_within: Some(patience), ..Options::default() };
    let mut view = View::open_at(node, vec![gossiper_net::literal(topic)], options);
    let (mut removed, mut arrivals, mut count) = (BTreeSet::new(), HashMap::new(), 0);
    let take = |update| {
        on_key(count);
        count += 1;
        match update {
            Update::Removed(removal) if removal.id.is_some() && !removal.is_expiry() => {
                removed.insert(removal.key);
            }
            Update::Set(entry) | Update::Renewed(entry) => {
                removed.remove(&entry.key);
                if entry.time_left().is_some() {
                    arrivals.insert(entry.key.clone(), Instant::now());
                }
            }
            Update::Damaged { key, .. } => {
                return Err(
                    format!("{key:?} is damaged: use another node, or set the key again").into()
                );
            }
            _ => {}
        }
        Ok(())
    };
    let goal = view::Progress::Current;
    if view.read_until(goal, patience, take).await? < goal {
        return Err(not_caught_up("the node hasn't caught up"));
    }
    Ok(Keys { values: view.entries().cloned().collect(), removed, arrivals })
}

/// Each write has a condition, so it undoes no change that the node has got since the keys were read. Returns
/// how many keys have changed like that.
async fn write(job: Job<'_>, keys: &Keys) -> Result<usize, Failure> {
    let start = Instant::now();
    let age = |entry: &Entry| keys.arrivals.get(&entry.key).map(|arrival| start - *arrival);
    let values = keys.values.iter().map(|entry| Write {
        value: Some(entry.value.clone()),
        lifetime: entry.time_left().map(|left| left.saturating_sub(age(entry).unwrap_or_default())),
        condition: Some(Condition::Matches(entry.id)),
        ..Write::new(job.topic, &entry.key, job.reach)
    });
    let removals = keys.removed.iter().map(|key| Write {
        condition: Some(Condition::Absent),
        ..Write::new(job.topic, key, job.reach)
    });
    let writes = Vec::from_iter(values.chain(removals));
    let count = writes.len();
    // A TTL ends when it would have ended.
    let job = Job { is_one_revision: false, skips_conflicts: true, ttl_start: Some(start), ..job };
    Ok(count - job.write_all(writes, |_| {}).await?.len())
}
