//! Repeats the held changes of an import, or with `--no-repeat`, tells a person how to.

use std::collections::BTreeMap;
use std::path::Path;

use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::{Holds, command};
use gossiperd_api::some_of;
use gossiperd_client::pages::key_history;
use gossiperd_client::remote::Remote;
use gossiperd_client::revisions::fetch_overview;
use gossiperd_client::{agents, note};

use super::Written;
use crate::cli::{ImportArgs, ReachArgs};
use crate::commands::advice::{connection_flags, flag, write_flags};
use crate::commands::format::Format;

/// Advice has at most this many commands.
const COMMANDS_MAX: usize = 10;

/// Keys, each with an agent that has rejected its change, or has died with it.
type Held = BTreeMap<String, String>;

/// Returns `None` if no agent has reported, or if the token may not read the reports.
pub(in crate::commands) async fn fetch_holds(node: &Remote, topic: &str) -> Option<Holds> {
    let reports = agents::reports(node, topic).await.unwrap_or_default();
    let departures = agents::departures(node, topic, None).await.unwrap_or_default();
    if reports.is_empty() && departures.is_empty() {
        return None;
    }
    let overview = match Holds::need_overview(&reports, &departures) {
        true => fetch_overview(node, topic).await.ok(),
        false => None,
    };
    Some(Holds::new(reports, departures, overview.as_ref()))
}

/// The user's command with `--no-repeat`. Without that flag, another run would release the changes that an agent has rejected
/// in the meantime.
pub(in crate::commands) struct SafeRun<'a> {
    pub(in crate::commands) args: &'a ImportArgs,
    /// The folder of an `upload`.
    pub(in crate::commands) folder: Option<&'a Path>,
}

impl SafeRun<'_> {
    pub(in crate::commands) fn command(&self, reach: ReachArgs) -> String {
        let ImportArgs { topic, file, base, diff, prune, prefix, wait, client, .. } = self.args;
        let mut flags = vec!["--no-repeat".to_owned()];
        flags.extend(base.iter().flat_map(|path| flag("--base", &path.to_string_lossy())));
        flags.extend(diff.then(|| "--diff".into()));
        flags.extend(prune.then(|| "--prune".into()));
        if !prefix.is_empty() {
            flags.extend(flag("--prefix", prefix));
        }
        flags.extend([wait.flags(), write_flags(reach, client)].concat());
        let path = self.folder.or(file.as_deref()).map(Path::to_string_lossy);
        let arguments = Vec::from_iter([&**topic].into_iter().chain(path.as_deref()));
        command(if self.folder.is_some() { "upload" } else { "import" }, &arguments, &flags)
    }

    /// `may_lack_repeats` says that this run was to repeat held changes, and may have stopped before that.
    pub(in crate::commands) fn advice(&self, may_lack_repeats: bool) -> String {
        let ImportArgs { file, base, reach, .. } = self.args;
        let file = self.folder.or(file.as_deref()).unwrap_or("-".as_ref());
        let reads_stdin = file == "-" || base.as_deref().is_some_and(|base| base == "-");
        let input = if reads_stdin { ", give this command the same input" } else { "" };
        let caveat = match may_lack_repeats {
            true => {
                " A run with --no-repeat only names the held changes that this run hasn't repeated yet."
            }
            false => "",
        };
        format!(
            "Another run would also release the changes that an agent has rejected by then.{caveat} To repeat this run safely{input}:\n  {}",
            self.command(*reach)
        )
    }
}

/// The changes that have removed these keys. An agent reports a removal under the stamp of that change.
pub(in crate::commands) async fn removals(node: &Remote, topic: &str, keys: Held) -> Vec<Written> {
    let mut removals = Vec::new();
    for key in keys.into_keys() {
        let page = key_history(node, topic, &key, "").await.ok();
        if let Some(it) = page.and_then(|it| it.changes.into_iter().next()) {
            let stamp = Stamp { id: Some(it.id), version: it.version };
            removals.push(Written { key, stamp, is_removal: true });
        }
    }
    removals
}

fn describe(held: &Held) -> String {
    let name = |text| Format::Terminal.name(text);
    some_of(held.iter().map(|(key, agent)| format!("{} (held by {})", name(key), name(agent))))
}

pub(in crate::commands) fn announce(held: &Held, is_dry_run: bool) {
    if !held.is_empty() {
        note(&format!(
            "{} {} of the unchanged keys again, which an agent has rejected, or has died with: {}\n\
             That releases these changes, so they can reach all stages. A pipeline should pass --no-repeat",
            if is_dry_run { "would write" } else { "writing" },
            held.len(),
            describe(held)
        ));
    }
}

/// `values` has the newest changes of the held keys that aren't removed.
pub(in crate::commands) fn advise(held: &Held, values: &[&Written], args: &ImportArgs) {
    if held.is_empty() {
        return;
    }
    let flags = connection_flags(&args.client);
    let repeat = |key: &String| {
        let line = match values.iter().find(|it| it.key == *key).and_then(|it| it.stamp.id.as_ref())
        {
            Some(id) => command("restore", &[&args.topic, key, id], &flags),
            None => command("remove", &[&args.topic, key], &flags),
        };
        format!("\n  {line}")
    };
    let commands = match held.len() <= COMMANDS_MAX {
        true => format!(", or with:{}", String::from_iter(held.keys().map(repeat))),
        false => String::new(),
    };
    note(&format!(
        "not repeating {}\nIf these changes are harmful, correct or undo them. Otherwise, a person can repeat them \
         by running this command without --no-repeat{commands}",
        describe(held)
    ));
}
