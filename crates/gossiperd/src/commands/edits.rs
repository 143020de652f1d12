//! `gossiperd import --base`: limits an import to the edits that were made in an export.

use std::collections::HashMap;
use std::error::Error;
use std::fmt;

use gossiper_net::{Export, ExportEntry, ImportPlan, ImportStep};
use gossiperd_api::some_of;

/// Someone else has changed these edited keys since the export.
#[derive(Debug)]
pub(super) struct Outdated(Vec<String>);

impl fmt::Display for Outdated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "nothing was imported, because these edited keys have changed since the export: {}. \
             `gossiperd history` shows how; export again, and repeat the edits that you still want",
            some_of(self.0.iter().map(|key| format!("{key:?}")))
        )
    }
}

impl Error for Outdated {}

/// The export as it was before the edits.
pub(super) struct Base<'a>(HashMap<&'a str, &'a ExportEntry>);

impl<'a> Base<'a> {
    pub(super) fn new(export: &'a Export) -> Self {
        Self(export.entries().iter().map(|entry| (&*entry.key, entry)).collect())
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Whether an entry of the imported file is new, or has another value or TTL.
    pub(super) fn is_edited(&self, entry: &ExportEntry) -> bool {
        self.0.get(&*entry.key) != Some(&entry)
    }

    /// Leaves only the steps that edits have caused. It fails if the `present` value of such a key is neither
    /// that of the export nor the edited one, so an import that has stopped halfway can be repeated.
    /// Returns the keys that weren't edited, and have another value than in the file.
    pub(super) fn limit(
        &self,
        plan: &mut ImportPlan,
        present: &HashMap<&str, &ExportEntry>,
    ) -> Result<Vec<String>, Outdated> {
        let (mut outdated, mut left) = (Vec::new(), Vec::new());
        plan.steps.retain(|step| {
            let (key, wanted) = match step {
                ImportStep::Add(entry) | ImportStep::Change(entry) => (&*entry.key, Some(entry)),
                ImportStep::Remove(key) => (&**key, None),
            };
            let (exported, now) = (self.0.get(key).copied(), present.get(key).copied());
            if wanted == exported {
                match wanted {
                    Some(_) if now == wanted => plan.unchanged += 1,
                    Some(_) => left.push(key.to_owned()),
                    None => {}
                }
                return false;
            }
            let is_damaged = now.is_none() && !matches!(step, ImportStep::Add(_));
            if is_damaged || (now != exported && now != wanted) {
                outdated.push(key.to_owned());
            }
            true
        });
        if outdated.is_empty() { Ok(left) } else { Err(Outdated(outdated)) }
    }
}
