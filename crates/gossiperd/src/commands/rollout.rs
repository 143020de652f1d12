//! `gossiperd rollout`.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use gossiperd_api::rollout::stage::SetId;
use gossiperd_api::rollout::{Overview, Remedy, Revision, Stage, command};
use gossiperd_api::some_of;
use gossiperd_client::remote::Remote;
use gossiperd_client::revisions::{fetch_overview, fetch_revisions};
use gossiperd_client::{escape, warn_if_stale};
use gossiperd_process::output::print;

use super::advice::connection_flags;
use super::format::Format;
use super::warn_if_pattern;
use crate::Failure;
use crate::cli::RolloutArgs;

/// A stage shows this many of the files that differ.
const FILES_SHOWN: usize = 20;

/// `gossiperd rollout`.
pub(crate) async fn rollout(args: RolloutArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = Remote::for_reads(&args.client.target())?;
    let mut overview = fetch_overview(&node, &args.topic).await?;
    warn_if_stale(&node);
    for remedy in &mut overview.remedies {
        if let [name, arguments @ ..] =
            &Vec::from_iter(remedy.arguments.iter().map(String::as_str))[..]
        {
            remedy.command = command(name, arguments, &connection_flags(&args.client));
        }
    }
    if args.json {
        return print(Format::of_stdout().json(&serde_json::to_string(&overview)?));
    }
    let Overview { revision, files, stages, warnings, remedies, .. } = &overview;
    let files = if *files == 1 { "1 file".into() } else { format!("{files} files") };
    let mut paragraphs =
        vec![vec![format!("{} has the revision {}, with {files}", args.topic, revision.short())]];
    if stages.is_empty() && warnings.is_empty() {
        paragraphs.push(vec!["It has no agent: `gossiperd sync` runs one".into()]);
    }
    paragraphs.extend(stages.iter().map(|stage| describe(stage, &overview)));
    let kept = fetch_revisions(&node, &args.topic).await?;
    let kept = kept.all();
    if !kept.is_empty() {
        let lines = kept.iter().map(|it| describe_kept(it, &overview));
        paragraphs
            .push(["kept revisions, newest first:".into()].into_iter().chain(lines).collect());
    }
    paragraphs.extend(warnings.iter().map(|it| vec![format!("warning: {it}")]));
    paragraphs.extend(
        remedies.iter().map(|Remedy { advice, command, .. }| {
            vec![format!("{advice}:"), format!("  {command}")]
        }),
    );
    // Names and the output of hooks can have line breaks, and any other characters.
    let lines = paragraphs
        .join(&String::new())
        .into_iter()
        .map(|it| escape::lines(it.replace('\n', "; ").as_bytes()));
    print(Vec::from_iter(lines).join("\n"))
}

fn describe_kept(kept: &Revision, overview: &Overview) -> String {
    // A version is the time of a write. A wrong clock can put it beyond the years that have four digits.
    const LAST_MS: u64 = 253_402_300_799_000;
    let time = UNIX_EPOCH + Duration::from_millis(kept.version().min(LAST_MS));
    let stages = kept
        .good
        .keys()
        .map(|it| if it.is_empty() { "agents without a stage".into() } else { it.clone() });
    let role = if kept.revision == overview.revision {
        "  (current)"
    } else if Some(&kept.revision) == overview.rollback.as_ref() {
        "  (target of rollback)"
    } else if !kept.working.is_empty() {
        "  (undone, and kept until the return has passed)"
    } else {
        ""
    };
    format!(
        "  {}  {}  good at {}{role}",
        kept.revision.short(),
        humantime::format_rfc3339_seconds(time),
        some_of(stages)
    )
}

fn describe(stage: &Stage, overview: &Overview) -> Vec<String> {
    let named = |it: &SetId| if it.is_empty() { "no files".into() } else { it.short().to_owned() };
    let mut heading = if stage.name.is_empty() {
        "without a stage".into()
    } else {
        format!("stage {}", stage.name)
    };
    heading.extend(stage.after.iter().map(|it| format!(", after {it}")));
    heading.extend(stage.revision.iter().map(|it| format!(": runs {}", named(it))));
    if stage.machines.is_empty() {
        heading += ": has no agent";
    }
    heading.extend(stage.good.first().map(|it| format!(" (last good: {})", it.short())));
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for it in &stage.machines {
        let revision = it.revision.as_ref().filter(|_| it.revision != stage.revision);
        groups.entry((&it.state, revision, &it.reason)).or_default().push(it.name.clone());
    }
    let mut lines = vec![heading];
    for ((state, revision, reason), names) in groups {
        let mut line = format!("  {state:<8} {}", some_of(names.into_iter()));
        line.extend(revision.map(|it| format!(" (runs {})", named(it))));
        line.extend(reason.iter().map(|it| format!(": {it}")));
        lines.push(line);
    }
    for it in stage.differences.iter().take(FILES_SHOWN) {
        let rejected = if overview.rejected.iter().any(|value| value.key == it.key) {
            ", rejected"
        } else {
            ""
        };
        lines.push(format!(
            "  differs  {} ({}{rejected})",
            Format::Terminal.name(&it.key),
            it.change
        ));
    }
    if stage.different_files > FILES_SHOWN {
        lines.push(format!("  differs  in {} more", stage.different_files - FILES_SHOWN));
    }
    lines
}
