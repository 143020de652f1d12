//! `gossiperd export` and `gossiperd import`. The library defines the file.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::Path;

use gossiper_net::{Export, ExportEntry, ImportOptions, ImportPlan, ImportStep};
use gossiperd_api::rollout::Holds;
use gossiperd_api::{KeyEntry, Message, PAYLOAD_MAX};
use gossiperd_client::pages::KeyList;
use gossiperd_client::remote::{Remote, add_advice};
use gossiperd_client::write::{Condition, Write};
use gossiperd_client::{agents, note};
use gossiperd_process::output::{check_close, print};

use super::applied::{self, Waiter, Written, repeats};
use super::batches::{Earlier, Job, PARTIAL_ROLLOUT};
use super::edits::Base;
use super::format::Format;
use super::progress::{Progress, if_interrupted};
use super::summary::{Detail, totals};
use super::{stale, warn_if_pattern, writer};
use crate::Failure;
use crate::cli::{ExportArgs, ImportArgs};

/// An import holds its file in memory a few times.
pub(super) const FILE_MAX: u64 = 1 << 30;

/// Returns the values, and the keys whose values are damaged. `visit` gets each value's message.
pub(super) async fn fetch(
    list: &mut KeyList<'_>,
    prefix: &str,
    mut visit: impl FnMut(&str, &Message),
) -> Result<(Export, Vec<String>), Failure> {
    let (mut entries, mut damaged) = (Vec::new(), Vec::new());
    let (progress, place) = (Progress::new(), format!("the topic {:?}", list.topic()));
    let collect = |entry: &KeyEntry| {
        progress.count_read_keys(entries.len(), &place);
        match entry {
            KeyEntry::Damaged(it) => damaged.push(it.key.clone()),
            KeyEntry::Value(it) => {
                visit(it.key(), it);
                entries.push(ExportEntry::new(it.key(), it.bytes()?, it.lifetime()));
            }
        }
        Ok(())
    };
    list.read_prefix(prefix, collect).await?;
    Ok((entries.into_iter().collect(), damaged))
}

/// `gossiperd export`. It prints nothing until it has all, because a part would look like a whole file.
pub(crate) async fn export(args: ExportArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = Remote::for_reads(&args.client.target())?;
    let mut list = KeyList::new(&node, &args.topic, false);
    let (export, damaged) = fetch(&mut list, &args.prefix, |_, _| {}).await?;
    if let Some(key) = damaged.first() {
        let advice = "export at another node, or set the key again";
        return Err(format!("nothing was exported, because {key:?} is damaged: {advice}").into());
    }
    if export.entries().is_empty() {
        if list.staleness().is_some() {
            let reason = "the node has no such keys, but it isn't current: export at another node";
            return Err(format!("nothing was exported, because {reason}").into());
        }
        gossiperd_client::notes::status("there are no such keys, so the export is empty");
    }
    let format = Format::of_stdout();
    export.entries().iter().try_for_each(|entry| print(format.json(&entry.to_string())))?;
    check_close()
}

/// `gossiperd import`.
pub(crate) async fn import(args: ImportArgs) -> Result<(), Failure> {
    let path = args.file.as_deref().unwrap_or("-".as_ref());
    if path == "-" && args.base.as_deref() == Some(path) {
        return Err(unchanged("the file and --base can't both be stdin".into()));
    }
    let (file, base) = (read(path)?, args.base.as_deref().map(read).transpose()?);
    if file.entries().is_empty() {
        let reason = "the input has no keys. Has its export failed, or is the exported topic empty? A script that \
                      expects empty topics can skip the import with `test -s FILE`";
        return Err(unchanged(reason.into()));
    }
    import_keys(args, file, base, |_| false, |_| Ok(())).await
}

/// The topic before an import.
struct Present<'a> {
    list: KeyList<'a>,
    values: Export,
    damaged: Vec<String>,
    /// The conditions under which the values are unchanged.
    ids: HashMap<String, Condition>,
    /// The changes of the listed keys, for `--wait-applied`. Unchanged keys count, too: otherwise, a second import of a rejected
    /// file would succeed.
    awaited: HashMap<String, Written>,
    /// The same changes, for `--reach` and `--zones`.
    earlier: Earlier,
}

impl<'a> Present<'a> {
    async fn read(
        node: &'a Remote,
        args: &'a ImportArgs,
        listed: &HashSet<&str>,
    ) -> Result<Self, Failure> {
        let (mut awaited, mut ids, mut earlier) =
            (HashMap::new(), HashMap::new(), Earlier::default());
        let needs_proof = args.reach.needs_proof() && !args.dry_run;
        let visit = |key: &str, entry: &Message| {
            ids.extend(entry.id.parse().map(|id| (key.to_owned(), Condition::Matches(id))));
            if listed.contains(key) {
                awaited.insert(key.to_owned(), Written::present(entry));
                if needs_proof {
                    earlier.add_value(entry);
                }
            }
        };
        let mut list = KeyList::new(node, &args.topic, needs_proof && args.prune);
        let (values, damaged) = fetch(&mut list, &args.prefix, visit).await?;
        Ok(Self { list, values, damaged, ids, awaited, earlier })
    }
}

/// The part that `upload` shares. `--prune` leaves the keys that are `spared`. `check_present` gets each
/// key with the prefix that has a value, before anything is changed.
pub(super) async fn import_keys(
    args: ImportArgs,
    file: Export,
    base: Option<Export>,
    is_spared: impl Fn(&str) -> bool,
    check_present: impl Fn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = writer(&args.client, args.reach)?;
    if_interrupted("interrupted before anything was changed");
    if args.retry.repeat {
        agents::require_reports(&node, &args.topic).await.map_err(|error| {
            format!("nothing is changed, because --repeat can't find the blocked changes: {error}")
        })?;
    }
    let base = base.as_ref().map(Base::new);
    let waiter = Waiter::open(&args.wait, &args.client, &args.topic).await?;
    let listed =
        file.entries().iter().filter(|it| base.as_ref().is_none_or(|base| base.is_edited(it)));
    let listed = HashSet::<&str>::from_iter(listed.map(|entry| &*entry.key));
    let options = ImportOptions::default().prefix(&args.prefix).prune(args.prune);
    let relies_on_node = |plan: &ImportPlan| !args.dry_run && (args.prune || plan.unchanged > 0);
    let doubt = |present: &Present<'_>| {
        let staleness = present.list.staleness()?;
        let plan = file.plan(&present.values, &present.damaged, &options).ok()?;
        // A stale node can also hide a conflict with the base, or show a false one.
        (relies_on_node(&plan) || (base.is_some() && !args.dry_run)).then_some(staleness)
    };
    let read = async || Present::read(&node, &args, &listed).await;
    let present = stale::read_at_current_node(&node, read, doubt).await;
    let Present { list, values: present, damaged, ids, mut awaited, mut earlier } =
        present.map_err(|error| add_advice(error, "Nothing was written"))?;
    let staleness = list.staleness();
    let keys = present.entries().iter().map(|entry| &*entry.key);
    keys.chain(damaged.iter().map(String::as_str)).try_for_each(check_present)?;
    let in_file = HashSet::<&str>::from_iter(file.entries().iter().map(|entry| &*entry.key));
    earlier.add_tombstones(list.into_tombstones(), |key| {
        !in_file.contains(key) && !is_spared(key) && base.as_ref().is_none_or(|it| it.has(key))
    });
    let mut plan = file.plan(&present, &damaged, &options)?;
    plan.steps.retain(|step| !matches!(step, ImportStep::Remove(key) if is_spared(key)));
    let before = HashMap::from_iter(present.entries().iter().map(|entry| (&*entry.key, entry)));
    let left = match &base {
        Some(base) => base.limit(&mut plan, &before)?,
        None => Vec::new(),
    };
    let removed = plan.steps.iter().filter(|step| matches!(step, ImportStep::Remove(_))).count();
    applied::check_count(waiter.as_ref(), listed.len() + removed)?;
    let mut writes = Vec::new();
    for step in &plan.steps {
        let write = write(&args, step).map_err(unchanged)?;
        // The key may also change between the comparison and the write.
        let condition = ids.get(write.key).copied().unwrap_or(Condition::Absent);
        writes.push(Write { condition: base.is_some().then_some(condition), ..write });
    }
    // With `--prune`, a key that the file lacks has no value afterwards.
    let is_removed = |key: &str| {
        let may_remove = args.prune && base.is_none() && key.starts_with(&args.prefix);
        may_remove && !is_spared(key) && !listed.contains(key)
    };
    let planned = HashSet::<&str>::from_iter(writes.iter().map(|it| it.key));
    let was_removed = |key: &str| is_removed(key) && !planned.contains(key);
    let kept = file.entries().iter().filter(|it| !planned.contains(&*it.key));
    let kept = Vec::from_iter(kept.filter_map(|it| awaited.get(&*it.key)));
    let holds = repeats::fetch_holds(&node, &args.topic).await;
    let repeat = args.retry.repeat;
    let holds = holds.unwrap_or_else(|| Holds::new(Default::default(), Default::default(), None));
    // A held removal fails the wait, as an unchanged value does.
    let held_removals = holds.keys(&[], |key| !repeat && waiter.is_some() && was_removed(key));
    // An agent tries a rejected change again when its key is written again.
    let repeated = holds.repeats(repeat, &kept, was_removed);
    let values = file.entries().iter().filter(|it| repeated.contains_key(&*it.key));
    let removals = repeated.keys().filter(|key| was_removed(key));
    let retries = values.map(|it| ImportStep::Change(it.clone()));
    let retries =
        Vec::from_iter(retries.chain(removals.map(|it| ImportStep::Remove(it.as_str().into()))));
    let held_removals = repeats::removals(&node, &args.topic, held_removals).await;
    awaited.extend(held_removals.into_iter().map(|it| (it.key.clone(), it)));
    for step in &retries {
        let write = write(&args, step).map_err(unchanged)?;
        let condition = Some(ids.get(write.key).copied().unwrap_or(Condition::Absent));
        writes.push(Write { condition, ..write });
    }
    repeats::announce(&repeated, args.dry_run);
    let detail = match (args.diff, args.dry_run) {
        (true, _) => Detail::Diffs,
        (false, true) => Detail::Previews,
        (false, false) => Detail::Previews.at_most_for(&io::stdout()),
    };
    let description = |step: &ImportStep| detail.step(step, &before);
    if args.dry_run {
        plan.steps.iter().try_for_each(|step| print(description(step)))?;
    } else {
        let written = store(&node, &args, writes, earlier, &plan, description).await?;
        awaited.extend(written.into_iter().map(|it| (it.key.clone(), it)));
    }
    if base.is_some() && listed.is_empty() && removed == 0 {
        note(
            "the file has no edits: --base names the export as it was before them, and removals need --prune",
        );
    }
    if !left.is_empty() {
        let keys = gossiperd_api::some_of(left.iter().map(|key| format!("{key:?}")));
        note(&format!("these keys differ from the file, but weren't edited, so they stay: {keys}"));
    }
    note(&totals(&plan, args.dry_run));
    let staleness = staleness.filter(|_| relies_on_node(&plan));
    let unconfirmed = staleness.map(|it| stale::unconfirmed(&it, plan.steps.len() + retries.len()));
    let waiter = waiter.filter(|_| !args.dry_run);
    let has_waited = waiter.is_some();
    let outcome = applied::wait(waiter, awaited.values().cloned().collect()).await;
    if !repeat && (outcome.is_err() || !has_waited) {
        // Without a wait, the agents' reports on a planned key are about the change that this run replaces.
        let is_judged = |key: &str| has_waited || !planned.contains(key);
        let values = awaited.values().filter(|it| !it.is_removal && is_judged(&it.key));
        let values = Vec::from_iter(values);
        if let Some(holds) = repeats::fetch_holds(&node, &args.topic).await {
            let held = holds.keys(&values, |key| is_removed(key) && is_judged(key));
            repeats::advise(&held, &values, &args);
        }
    }
    stale::conclude(unconfirmed, outcome)
}

/// Makes the writes, and prints each step of the plan once it is stored. The other writes repeat held changes.
async fn store(
    node: &Remote,
    args: &ImportArgs,
    writes: Vec<Write<'_>>,
    mut earlier: Earlier,
    plan: &ImportPlan,
    description: impl Fn(&ImportStep) -> String,
) -> Result<Vec<Written>, Failure> {
    let steps = HashMap::<_, _>::from_iter(plan.steps.iter().map(|step| (key_of(step), step)));
    let progress = Progress::new();
    let print_steps = |written: &[Written]| {
        let steps = written.iter().filter_map(|change| steps.get(&*change.key));
        let lines = Vec::from_iter(steps.map(|step| description(step)));
        if !lines.is_empty() {
            // A consumer such as `head` must not end an import halfway.
            _ = progress.print(&lines.join("\n"));
        }
    };
    let advice = match args.retry.repeat {
        true => {
            "Run the command again without --repeat: that makes the rest, and names the changes that are still held"
        }
        false => "It is safe to run the command again: another run makes the rest",
    };
    let mut job = Job::new(node, &args.topic, args.reach, &progress, advice);
    job.risk = Some(PARTIAL_ROLLOUT);
    if args.retry.repeat {
        job.how_to_replicate += ", and without --repeat";
    }
    let written = job.write_all(writes, print_steps).await?;
    earlier.leave_out(&written);
    job.verify(&earlier).await?;
    Ok(written)
}

fn key_of(step: &ImportStep) -> &str {
    match step {
        ImportStep::Add(entry) | ImportStep::Change(entry) => &entry.key,
        ImportStep::Remove(key) => key,
    }
}

fn unchanged(error: Failure) -> Failure {
    format!("nothing was imported: {error}").into()
}

fn read(path: &Path) -> Result<Export, Failure> {
    let path = Some(path).filter(|path| *path != "-");
    let name = path.map_or("stdin".into(), |path| path.display().to_string());
    let failed = |error: &dyn std::fmt::Display| unchanged(format!("{name}: {error}").into());
    let input: Box<dyn Read> = match path {
        Some(path) => Box::new(File::open(path).map_err(|error| failed(&error))?),
        None => {
            if io::stdin().is_terminal() {
                note("type one JSON object per key; Ctrl+D ends");
            }
            Box::new(io::stdin())
        }
    };
    let mut bytes = Vec::new();
    input.take(FILE_MAX + 1).read_to_end(&mut bytes).map_err(|error| failed(&error))?;
    if bytes.len() as u64 > FILE_MAX {
        return Err(failed(&"it has more than 1 GiB: import its prefixes one by one"));
    }
    Export::parse(&bytes).map_err(|error| failed(&error))
}

/// Fails if the API can't take the step.
fn write<'a>(args: &'a ImportArgs, step: &'a ImportStep) -> Result<Write<'a>, Failure> {
    let write = Write::new(&args.topic, key_of(step), args.reach);
    let (ImportStep::Add(entry) | ImportStep::Change(entry)) = step else { return Ok(write) };
    if entry.value.len() > PAYLOAD_MAX {
        let key = &entry.key;
        return Err(format!("the value of {key:?} has more than {PAYLOAD_MAX} bytes").into());
    }
    Ok(Write { value: Some(entry.value.to_vec()), lifetime: entry.lifetime, ..write })
}
