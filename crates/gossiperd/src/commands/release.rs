//! `gossiperd override`: lets the topic's present values pass every stage.

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_net::literal;
use gossiperd_api::rollout::change::{Change, Changes, override_value};
use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::stage::{OVERRIDE_KEY, SetId};
use gossiperd_api::rollout::{RejectedValue, command};
use gossiperd_api::some_of;
use gossiperd_client::agents::{reports, running};
use gossiperd_client::note;
use gossiperd_client::remote::Remote;
use gossiperd_client::revisions::{change, fetch_history, rejected_values};
use gossiperd_client::view::{Options, Progress, Update, View};
use gossiperd_client::write::Write;

use crate::Failure;
use crate::cli::OverrideArgs;
use crate::commands::advice::connection_flags;
use crate::commands::applied::{Waiter, Written};
use crate::commands::format::Format;
use crate::commands::{confirm, warn_if_pattern, writer};

/// The key then leaves the topic by itself. An agent that is down for longer meets the gate again.
const OVERRIDE_TTL: Duration = Duration::from_secs(60 * 60);

/// A refusal names this many values.
const NAMED_MAX: usize = 100;

pub(crate) async fn override_stages(args: OverrideArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = writer(&args.client, args.reach)?;
    let waiter = Waiter::open(&args.wait, &args.client, &args.topic).await?;
    let (changes, awaited) = read_topic(&args).await?;
    if !args.force {
        refuse_rejected(&args, &node, &changes).await?;
    }
    let write = Write {
        value: Some(override_value(&changes).into()),
        lifetime: Some(OVERRIDE_TTL),
        ..Write::new(&args.topic, OVERRIDE_KEY, args.reach)
    };
    confirm(args.reach, &write.send(&node).await?)?;
    match waiter {
        Some(waiter) => waiter.wait_for_override(awaited).await,
        None => Ok(()),
    }
}

fn forced_command(args: &OverrideArgs) -> String {
    let flags = [vec!["--force".into()], connection_flags(&args.client)].concat();
    command("override", &[&args.topic], &flags)
}

/// Fails if an agent has rejected some of the values, and says how to restore or force them.
async fn refuse_rejected(
    args: &OverrideArgs,
    node: &Remote,
    changes: &Changes,
) -> Result<(), Failure> {
    let (topic, flags) = (&args.topic, connection_flags(&args.client));
    let force = forced_command(args);
    let rejected = rejected_values(node, topic, changes).await.map_err(|error| {
        format!("nothing is changed, because the agents' reports can't be read: {error}. To go on without them: {force}")
    })?;
    if rejected.is_empty() {
        warn_of_unhealthy(node, topic, changes).await;
        return Ok(());
    }
    let (mut names, mut undo) = (String::new(), String::new());
    for RejectedValue { key, instead, reason } in rejected.iter().take(NAMED_MAX) {
        names += &format!("\n  {}", Format::Terminal.name(key));
        names.extend(reason.iter().map(|it| format!(": {}", it.replace('\n', "; "))));
        let is_meant = |it: &Change| match instead {
            Some(hash) => it.hash() == hash.as_deref(),
            None => it.hash() != changes.get(key).and_then(Change::hash),
        };
        let earlier = fetch_history(node, topic, key).await?.into_iter().find(is_meant);
        let line = match earlier.filter(|it| it.value.is_some()).and_then(|it| it.stamp.id) {
            Some(id) => command("restore", &[topic, key, &id], &flags),
            // The value has left the history, but the agent still has its file.
            None if matches!(instead, Some(Some(_))) => {
                command("set", &[topic, key], &flags) + " < THE-AGENTS-FILE"
            }
            None => command("remove", &[topic, key], &flags),
        };
        undo += &format!("\n  {line}");
    }
    if rejected.len() > NAMED_MAX {
        names += &format!("\n  and {} more", rejected.len() - NAMED_MAX);
        undo = format!("\n  {}", command("rollback", &[topic], &flags));
    }
    Err(format!(
        "nothing is changed, because the override would release values that an agent has rejected:{names}\n\
         To restore them, and release the rest:{undo}\n  {}\nTo release them anyway:\n  {force}",
        command("override", &[topic], &flags)
    )
    .into())
}

/// The override may be the cure for an unhealthy agent, so such an agent is no reason to refuse.
async fn warn_of_unhealthy(node: &Remote, topic: &str, changes: &Changes) {
    let revision = SetId::of(changes.iter().filter_map(|(key, it)| Some((key, it.hash()?))));
    let (reports, running) =
        (reports(node, topic).await.unwrap_or_default(), running(node, topic).await);
    let unhealthy = reports.into_iter().filter(|(name, it)| {
        it.rollout.unhealthy.is_some()
            && (!it.heartbeats || running.as_ref().is_none_or(|all| all.contains_key(name)))
    });
    let (current, others): (Vec<_>, Vec<_>) =
        unhealthy.partition(|it| it.1.rollout.revision.as_ref() == Some(&revision));
    for (agents, fact) in [
        (current, "are unhealthy with the very files that the override releases to all stages"),
        (
            others,
            "are unhealthy already, so they take the new files, but won't roll them back if they stay unhealthy",
        ),
    ] {
        if !agents.is_empty() {
            note(&format!(
                "warning: these agents {fact}: {}",
                some_of(agents.into_iter().map(|it| it.0))
            ));
        }
    }
}

/// Returns the topic's values and removals as an agent sees them, and the values once more for waiting.
/// Without `--force`, the node must have caught up, because it could otherwise lack a rejection or its repair.
async fn read_topic(args: &OverrideArgs) -> Result<(Changes, Vec<Written>), Failure> {
    let first_answer_within = Some(args.client.timeout);
    let options = Options { has_tombstones: true, first_answer_within, ..Options::default() };
    let mut view = View::open(&args.client.target(), vec![literal(&args.topic)], options)?;
    let (mut changes, mut awaited) = (Changes::new(), BTreeMap::new());
    let take = |update| {
        match update {
            Update::Set(entry) | Update::Renewed(entry) if entry.key != OVERRIDE_KEY => {
                changes
                    .insert(entry.key.clone(), change(&entry.message, Some(entry.value.clone())));
                awaited.insert(entry.key.clone(), Written::present(&entry.message));
            }
            Update::Removed(removal) if removal.key != OVERRIDE_KEY => {
                awaited.remove(&removal.key);
                let stamp =
                    Stamp { id: removal.id.map(|it| it.to_string()), version: removal.version };
                changes.insert(removal.key, Change { stamp, value: None });
            }
            Update::Damaged { key, .. } => {
                return Err(format!("{key:?} is damaged at this node: use another one").into());
            }
            _ => {}
        }
        Ok(())
    };
    let goal = if args.force { Progress::Complete } else { Progress::Current };
    match view.read_until(goal, args.client.timeout, take).await? {
        progress if progress >= goal => Ok((changes, awaited.into_values().collect())),
        Progress::Partial => Err(
            "nothing is changed, because the node hasn't sent the topic's values in time: use another node"
                .into(),
        ),
        _ => Err(format!(
            "nothing is changed, because the node hasn't caught up, and may lack newer values or the agents' \
             rejections. Use another node, or release the values of this one: {}",
            forced_command(args)
        )
        .into()),
    }
}
