//! `gossiperd rollback`: returns a whole topic to a revision that all stages have proven.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::error::Error;
use std::fmt;
use std::io::{self, IsTerminal as _};

use gossiper_net::{ExportEntry, ImportStep};
use gossiperd_api::Message;
use gossiperd_api::rollout::change::hash;
use gossiperd_api::rollout::command;
use gossiperd_api::rollout::stage::{OVERRIDE_KEY, SetId};
use gossiperd_client::note;
use gossiperd_client::pages::KeyList;
use gossiperd_client::remote::Remote;
use gossiperd_client::revisions::{each_file, fetch_overview, fetch_revisions};
use gossiperd_client::write::{Condition, Write};
use gossiperd_process::output::print;

use super::advice::{Repeat, flag, write_flags};
use super::applied::{self, Waiter, Written};
use super::batches::{Earlier, Job, PARTIAL_ROLLOUT};
use super::progress::{Progress, if_interrupted};
use super::summary::Detail;
use super::transfer::fetch;
use super::{stale, warn_if_isolated, warn_if_pattern, writer};
use crate::Failure;
use crate::cli::{ReachArgs, RollbackArgs};

/// Someone has written to the topic since the command has read it.
#[derive(Debug)]
pub(super) struct Overtaken;

impl fmt::Display for Overtaken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("nothing is changed, because the topic has changed since the diff: run the command again")
    }
}

impl Error for Overtaken {}

type Files = BTreeMap<String, ExportEntry>;

fn id_of(files: &Files) -> SetId {
    SetId::of(files.iter().map(|(key, it)| (key, hash(&it.value))))
}

/// A topic as its node has it now.
struct Present {
    files: Files,
    /// The conditions under which the files are unchanged.
    conditions: HashMap<String, Condition>,
    /// The changes that have written these files.
    changes: Earlier,
    /// The same changes, for waiting.
    values: Vec<Written>,
}

/// Fails unless the topic's files are this revision.
async fn read(node: &Remote, topic: &str, revision: &SetId) -> Result<Present, Failure> {
    let (mut conditions, mut changes, mut values) =
        (HashMap::new(), Earlier::default(), Vec::new());
    let visit = |key: &str, it: &Message| {
        conditions.extend(it.id.parse().map(|id| (key.into(), Condition::Matches(id))));
        if key != OVERRIDE_KEY {
            changes.add_value(it);
            values.push(Written::present(it));
        }
    };
    let (export, _) = fetch(&mut KeyList::new(node, topic, false), "", visit).await?;
    let mut files =
        Files::from_iter(export.entries().iter().map(|it| (it.key.to_string(), it.clone())));
    files.remove(OVERRIDE_KEY);
    if id_of(&files) != *revision {
        return Err(Overtaken.into());
    }
    Ok(Present { files, conditions, changes, values })
}

pub(crate) async fn rollback(args: RollbackArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let (node, topic) = (writer(&args.client, args.reach)?, &*args.topic);
    let read_overview = async || {
        let overview = fetch_overview(&node, topic).await?;
        Ok((overview, node.staleness().filter(|_| !args.dry_run)))
    };
    let (overview, staleness) =
        stale::read_at_current_node(&node, read_overview, |(_, staleness)| staleness.clone())
            .await?;
    let unconfirmed = |written| staleness.as_ref().map(|it| stale::unconfirmed(it, written));
    let chosen = match &args.to {
        Some(digits) => Some(find_revision(&node, topic, digits).await?),
        None => overview.rollback,
    };
    let target = chosen.ok_or(
        "nothing is changed, because the cluster keeps no other revision that all stages have proven and nobody has \
         undone. `gossiperd rollout` shows the stages, and `gossiperd restore` brings back single files",
    )?;
    let mut wanted = Files::new();
    let collect = |key: &str, bytes: Vec<u8>, message: &Message| {
        let lifetime = message.lifetime();
        wanted.insert(key.into(), ExportEntry::new(key, bytes, lifetime));
    };
    each_file(&node, topic, &target, collect).await?;
    if id_of(&wanted) != target {
        return Err(format!(
            "nothing is changed, because the node has sent other files than those of {target}"
        )
        .into());
    }
    let present = read(&node, topic, &overview.revision).await?.files;
    let values = Vec::from_iter(wanted.iter().filter_map(|(key, it)| match present.get(key) {
        None => Some(ImportStep::Add(it.clone())),
        Some(old) => (old.value != it.value).then(|| ImportStep::Change(it.clone())),
    }));
    let removals = present.keys().filter(|key| !wanted.contains_key(*key));
    let removals = Vec::from_iter(removals.map(|key| ImportStep::Remove(key.as_str().into())));
    let before = HashMap::from_iter(present.iter().map(|(key, it)| (&**key, it)));
    let detail =
        if args.dry_run { Detail::Diffs } else { Detail::Diffs.at_most_for(&io::stdout()) };
    values.iter().chain(&removals).try_for_each(|step| print(detail.step(step, &before)))?;

    if target == overview.revision {
        return stale::conclude(unconfirmed(0), confirm_present(&node, &args, &target).await);
    }
    let way =
        format!("{topic:?} from the revision {} to {}", overview.revision.short(), target.short());
    if args.dry_run {
        note(&format!("dry run: this would return {way}"));
        return Ok(());
    }
    if !args.yes {
        ask(&format!("Return {way}? [y/N]"))?;
    }
    if_interrupted("interrupted before anything was changed");
    let waiter = Waiter::open(&args.wait, &args.client, topic).await?;
    applied::check_count(waiter.as_ref(), values.len() + removals.len())?;
    let Present { conditions, mut changes, .. } = read(&node, topic, &overview.revision).await?;
    // Half a rollback is no revision, and from there, the newest good one is the one that is being undone.
    let finish = command_for(&args, &target, args.reach);
    let writes =
        Vec::from_iter(values.iter().chain(&removals).map(|step| write(&args, step, &conditions)));
    let (progress, advice) = (Progress::new(), format!("To finish: {finish}"));
    let risk = format!("{PARTIAL_ROLLOUT}. {advice}");
    let two_nodes = ReachArgs { nodes: Some(2), ..args.reach };
    let job = Job {
        risk: Some(&risk),
        how_to_replicate: format!("run: {}", command_for(&args, &target, two_nodes)),
        ..Job::new(&node, topic, args.reach, &progress, &advice)
    };
    let written = job.write_all(writes, |_| {}).await?;
    let repeat = format!("To repeat this rollback, and not choose another revision:\n  {finish}");
    if_interrupted(format!("interrupted after all changes were stored\n{repeat}"));
    job.list_removals(&mut changes, "", |key| key != OVERRIDE_KEY).await?;
    changes.leave_out(&written);
    job.verify(&changes).await?;
    drop(progress);
    warn_if_isolated(&node);
    note(&format!("returned {way}"));
    let repeat = Repeat(args.to.is_none().then_some(repeat));
    let unconfirmed = unconfirmed(written.len());
    let outcome = stale::conclude(unconfirmed, applied::wait(waiter, written).await);
    outcome.map_err(|error| repeat.after_write(error))
}

/// The topic has the revision already, as after a run whose wait has failed. The nodes and the agents must still get it.
async fn confirm_present(
    node: &Remote,
    args: &RollbackArgs,
    revision: &SetId,
) -> Result<(), Failure> {
    let topic = &*args.topic;
    note(&format!(
        "{topic:?} has the revision {} already, so there is nothing to write",
        revision.short()
    ));
    if args.dry_run {
        return Ok(());
    }
    if_interrupted("interrupted before anything was changed");
    let waiter = Waiter::open(&args.wait, &args.client, topic).await?;
    let Present { mut changes, values, .. } = read(node, topic, revision).await?;
    let advice = format!("To finish: {}", command_for(args, revision, args.reach));
    let progress = Progress::new();
    let job = Job::new(node, topic, args.reach, &progress, &advice);
    job.list_removals(&mut changes, "", |key| key != OVERRIDE_KEY).await?;
    job.verify(&changes).await?;
    drop(progress);
    warn_if_isolated(node);
    applied::wait_for_revision(waiter, values).await
}

/// The command that returns to this revision, whatever the topic has by then.
fn command_for(args: &RollbackArgs, target: &SetId, reach: ReachArgs) -> String {
    let (to, yes) =
        (flag("--to", target.short()), Vec::from_iter(args.yes.then(|| "--yes".into())));
    let flags = [to, yes, args.wait.flags(), write_flags(reach, &args.client)].concat();
    command("rollback", &[&args.topic], &flags)
}

async fn find_revision(node: &Remote, topic: &str, digits: &str) -> Result<SetId, Failure> {
    let all = fetch_revisions(node, topic).await?;
    let all = BTreeSet::from_iter(all.all().into_iter().map(|it| it.revision.clone()));
    match Vec::from_iter(all.iter().filter(|it| it.to_string().starts_with(digits)))[..] {
        [revision] => Ok(revision.clone()),
        _ => Err(format!(
            "nothing is changed, because --to must name one of the good revisions that the cluster keeps: {:?}",
            Vec::from_iter(all.iter().map(SetId::short))
        )
        .into()),
    }
}

fn ask(question: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err("nothing is changed, because there is no terminal to ask: add --yes".into());
    }
    note(question);
    let answer = io::stdin().lines().next().transpose()?.unwrap_or_default();
    if ["y", "yes"].contains(&&*answer.trim().to_lowercase()) {
        Ok(())
    } else {
        Err("nothing is changed".into())
    }
}

fn write<'a>(
    args: &'a RollbackArgs,
    step: &'a ImportStep,
    conditions: &HashMap<String, Condition>,
) -> Write<'a> {
    let (key, entry) = match step {
        ImportStep::Add(entry) | ImportStep::Change(entry) => (&*entry.key, Some(entry)),
        ImportStep::Remove(key) => (&**key, None),
    };
    Write {
        value: entry.map(|it| it.value.to_vec()),
        lifetime: entry.and_then(|it| it.lifetime),
        // The key may also change between the comparison and the write.
        condition: Some(conditions.get(key).copied().unwrap_or(Condition::Absent)),
        ..Write::new(&args.topic, key, args.reach)
    }
}
