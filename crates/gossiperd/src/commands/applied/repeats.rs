//! Names the held changes of an import, and tells a person how to repeat them.

use std::collections::BTreeMap;

use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::{Holds, command};
use gossiperd_api::some_of;
use gossiperd_client::pages::key_history;
use gossiperd_client::remote::Remote;
use gossiperd_client::revisions::fetch_overview;
use gossiperd_client::{agents, note};

use super::Written;
use crate::cli::ImportArgs;
use crate::commands::advice::connection_flags;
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
             That releases these changes, so they can reach all stages",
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
         by running this command with --repeat{commands}",
        describe(held)
    ));
}
