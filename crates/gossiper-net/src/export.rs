//! The keys of a topic as a file, and back.

mod parse;

use std::collections::HashMap;
use std::time::Duration;
use std::{fmt, io};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde_json::Value;

pub use self::parse::InvalidExport;
use crate::topic::{PublishError, Topic};

/// Keys with their values and TTLs. It is displayed as the file that `gossiperd export` prints: JSON Lines,
/// with `key`, `payload` or `payload_base64`, and perhaps `lifetime_ms`.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Export {
    entries: Vec<ExportEntry>,
}

/// A key in an [`Export`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ExportEntry {
    /// The key.
    pub key: String,
    /// Its value.
    pub value: Bytes,
    /// Its TTL as it was set. An import starts it again.
    pub lifetime: Option<Duration>,
}

impl ExportEntry {
    /// Makes an entry.
    pub fn new(
        key: impl Into<String>,
        value: impl Into<Bytes>,
        lifetime: Option<Duration>,
    ) -> Self {
        Self { key: key.into(), value: value.into(), lifetime }
    }
}

/// How [`Topic::import`] works. By default, it sets keys, and removes none.
#[derive(Clone, Default, Debug)]
#[must_use]
pub struct ImportOptions {
    prefix: String,
    prunes: bool,
    is_dry_run: bool,
}

impl ImportOptions {
    /// Only touches the keys that begin with this. Any other key in the file is an error.
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into(), ..self }
    }

    /// Also removes the keys that the file lacks.
    pub fn prune(self, prunes: bool) -> Self {
        Self { prunes, ..self }
    }

    /// Only returns the plan, and writes nothing.
    pub fn dry_run(self, is_dry_run: bool) -> Self {
        Self { is_dry_run, ..self }
    }
}

/// The writes that make a topic match an [`Export`].
#[derive(Clone, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ImportPlan {
    /// In the order of the file, and then the removals.
    pub steps: Vec<ImportStep>,
    /// How many keys have their value already. A key with a TTL is always written.
    pub unchanged: usize,
}

/// A write of an [`ImportPlan`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ImportStep {
    /// The key has no value yet.
    Add(ExportEntry),
    /// The key has another value, or a TTL.
    Change(ExportEntry),
    /// The file lacks this key.
    Remove(String),
}

/// The reason why an import has failed. Only [`Write`](Self::Write) leaves changes behind.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// The file has a key that doesn't begin with the prefix, that it has twice, or that is invalid.
    #[error("nothing was imported, because the key {key:?} {reason}")]
    Key {
        /// The key.
        key: String,
        /// Its flaw, in words.
        reason: String,
    },
    /// An empty file is more often the trace of a failed export than a wish to remove everything.
    #[error("the file has no keys, so pruning would remove all; remove the topic if you mean that")]
    Empty,
    /// The present values can't be read.
    #[error("nothing was imported, because the present values can't be read: {0}")]
    Read(#[source] io::Error),
    /// A write has failed. Repeating the import makes the rest.
    #[error("stopped after {done} changes: {source}")]
    Write {
        /// How many steps were made.
        done: usize,
        /// Why the next one has failed.
        source: PublishError,
    },
}

impl Export {
    /// The entries, in the order of the file.
    #[must_use]
    pub fn entries(&self) -> &[ExportEntry] {
        &self.entries
    }

    /// Compares this with the `present` keys of a topic. `damaged` names those that can't be read.
    ///
    /// # Errors
    ///
    /// If a key is invalid, or the options would remove all keys.
    pub fn plan(
        &self,
        present: &Self,
        damaged: &[String],
        options: &ImportOptions,
    ) -> Result<ImportPlan, ImportError> {
        if options.prunes && self.entries.is_empty() {
            return Err(ImportError::Empty);
        }
        let mut wanted = HashMap::new();
        for entry in &self.entries {
            let reason = if !entry.key.starts_with(&options.prefix) {
                format!("doesn't begin with {:?}", options.prefix)
            } else if !parse::is_key(&entry.key) {
                parse::KEY_RULE.into()
            } else if wanted.insert(&entry.key, entry).is_some() {
                "comes twice".into()
            } else {
                continue;
            };
            return Err(ImportError::Key { key: entry.key.clone(), reason });
        }
        let readable = present.entries.iter().map(|entry| (&entry.key, Some(entry)));
        let present: HashMap<_, _> =
            readable.chain(damaged.iter().map(|key| (key, None))).collect();
        let mut plan = ImportPlan::default();
        for entry in &self.entries {
            match present.get(&entry.key) {
                None => plan.steps.push(ImportStep::Add(entry.clone())),
                Some(Some(old)) if *old == entry && entry.lifetime.is_none() => plan.unchanged += 1,
                Some(_) => plan.steps.push(ImportStep::Change(entry.clone())),
            }
        }
        if options.prunes {
            let is_extra =
                |key: &&String| key.starts_with(&options.prefix) && !wanted.contains_key(key);
            let mut extra = Vec::from_iter(present.into_keys().filter(is_extra).cloned());
            extra.sort();
            plan.steps.extend(extra.into_iter().map(ImportStep::Remove));
        }
        Ok(plan)
    }
}

impl FromIterator<ExportEntry> for Export {
    fn from_iter<I: IntoIterator<Item = ExportEntry>>(entries: I) -> Self {
        Self { entries: entries.into_iter().collect() }
    }
}

/// One line of the file, without its end.
impl fmt::Display for ExportEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, r#"{{"key":{}"#, Value::from(&*self.key))?;
        match str::from_utf8(&self.value) {
            Ok(text) => write!(f, r#","payload":{}"#, Value::from(text))?,
            Err(_) => write!(f, r#","payload_base64":"{}""#, BASE64_STANDARD.encode(&self.value))?,
        }
        if let Some(lifetime) = self.lifetime {
            write!(f, r#","lifetime_ms":{}"#, lifetime.as_millis())?;
        }
        f.write_str("}")
    }
}

impl fmt::Display for Export {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.iter().try_for_each(|entry| writeln!(f, "{entry}"))
    }
}

impl Topic {
    /// Returns this node's values of the keys that begin with `prefix`, sorted by key. It isn't a snapshot:
    /// a key that changes meanwhile has its old value or its new one. This reads the disk in the calling
    /// thread.
    ///
    /// # Errors
    ///
    /// Like [`get`](Self::get), so an export never lacks a key silently.
    pub fn export(&self, prefix: &str) -> io::Result<Export> {
        self.exported(prefix).collect()
    }

    fn exported(&self, prefix: &str) -> impl Iterator<Item = io::Result<ExportEntry>> {
        self.entries_with_prefix(prefix, "").map(|message| {
            let message = message?;
            let key = message.key.as_deref().unwrap_or_default();
            Ok(ExportEntry::new(key, message.payload, message.lifetime))
        })
    }

    /// Sets the keys of an export, and returns what it has changed. It checks all keys before the first
    /// write. The writes are ordinary ones, so watchers see them one by one.
    ///
    /// ```no_run
    /// # use gossiper_net::{Export, ImportOptions};
    /// # async fn example(gossiper: gossiper_net::Gossiper) -> Result<(), Box<dyn std::error::Error>> {
    /// std::fs::write("flags.jsonl", gossiper.topic("flags").export("")?.to_string())?;
    ///
    /// let file = Export::parse(&std::fs::read("flags.jsonl")?)?;
    /// gossiper.topic("staging").import(&file, ImportOptions::default().prune(true)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`ImportError`].
    pub async fn import(
        &self,
        export: &Export,
        options: ImportOptions,
    ) -> Result<ImportPlan, ImportError> {
        let max = self.gossiper.0.payload_max;
        if let Some(entry) = export.entries.iter().find(|entry| entry.value.len() > max) {
            let reason = format!("has a value of more than {max} bytes");
            return Err(ImportError::Key { key: entry.key.clone(), reason });
        }
        let waited = self.gossiper.wait_for_values().await;
        waited.map_err(|closed| ImportError::Read(io::Error::other(closed)))?;
        let (mut present, mut damaged) = (Export::default(), Vec::new());
        for entry in self.exported(&options.prefix) {
            match entry {
                Ok(entry) => present.entries.push(entry),
                Err(error) => match crate::Damaged::of(&error) {
                    Some(it) => damaged.push(it.key.to_string()),
                    None => return Err(ImportError::Read(error)),
                },
            }
        }
        let plan = export.plan(&present, &damaged, &options)?;
        if options.is_dry_run {
            return Ok(plan);
        }
        for (done, step) in plan.steps.iter().enumerate() {
            let sent = match step {
                ImportStep::Add(entry) | ImportStep::Change(entry) => match entry.lifetime {
                    Some(ttl) => self.set_for(&entry.key, entry.value.clone(), ttl).await,
                    None => self.set(&entry.key, entry.value.clone()).await,
                },
                ImportStep::Remove(key) => self.remove(key).await,
            };
            sent.map_err(|source| ImportError::Write { done, source })?;
        }
        Ok(plan)
    }
}
