//! Keeps the files of a topic's revisions as keys of an internal topic, which retention leaves alone, and which
//! nodes of every release replicate.
//!
//! | key | value |
//! | --- | --- |
//! | `fact/…` | the version of a fact of the [`Ledger`] |
//! | `revision/ID` | a [`Root`], which lists pages |
//! | `page/HASH` | some [`File`]s. Revisions share the pages in which they don't differ |
//! | `value/ID` | the payload of the change with this id |
//!
//! No client sends files here. A node copies a revision from the topic, and only while the topic has it as a whole.
//! It writes each key before those that the key refers to, so that no other node takes these for garbage.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, UNIX_EPOCH};

use axum::http::StatusCode;
use futures_util::future::try_join_all;
use gossiper_net::{Currency, Gossiper, Message, MessageId, PublishError, Topic};
use gossiperd_api::rollout::change::hash;
use gossiperd_api::rollout::stage::{OVERRIDE_KEY, SetId};
use gossiperd_api::rollout::{Claim, Fact, Ledger};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::refusal::Refusal;

/// The largest revision that the cluster keeps. The bytes are those of keys and values.
const FILES_MAX: usize = 100_000;
const BYTES_MAX: usize = 64 << 20;
/// A page ends after about one key in 128, wherever that key is in the list, and before it gets too large for a value.
const PAGE_ODDS: u8 = 128;
const PAGE_BYTES: usize = 256 << 10;
/// Writes that are in flight together share a sync of the disk.
const WRITES_AT_ONCE: usize = 64;
/// An agent adds 1 to a version for each revision that a writer with a slow clock has made.
const VERSION_SLACK: u64 = 1_000;

const FACT: &str = "fact/";

/// A value of a revision, without its payload.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct File {
    pub(crate) key: String,
    pub(crate) hash: String,
    pub(crate) id: String,
    pub(crate) version: u64,
    pub(crate) lifetime_ms: Option<u64>,
    bytes: usize,
    time_ms: u64,
    publisher: String,
    author: Option<String>,
}

impl File {
    fn of(message: &Message) -> Self {
        Self {
            key: message.key.as_deref().unwrap_or_default().into(),
            hash: hash(&message.payload),
            id: message.id.to_string(),
            version: message.version.unwrap_or(0),
            lifetime_ms: message.lifetime.map(|it| it.as_millis() as u64),
            bytes: message.payload.len(),
            time_ms: message.time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64,
            publisher: message.publisher.to_string(),
            author: message.author.as_deref().map(Into::into),
        }
    }

    fn place(&self) -> String {
        format!("value/{}", self.id)
    }
}

#[derive(Serialize, Deserialize)]
struct Root {
    /// The lowest version among the files. A removal of the topic that covers it ends the revision.
    oldest: u64,
    /// The last key of each page, and where the page is.
    pages: Vec<(String, String)>,
}

fn place_of(revision: &SetId) -> String {
    format!("revision/{revision}")
}

fn id_of(files: &[File]) -> SetId {
    SetId::of(files.iter().map(|it| (&it.key, &it.hash)))
}

/// Its methods read the disk in the calling thread.
pub(crate) struct Archive {
    gossiper: Gossiper,
    topic: Topic,
    store: Topic,
}

impl Archive {
    pub(crate) fn of(gossiper: &Gossiper, name: &str) -> Self {
        // The topic's own name may leave no room for a prefix.
        let store = gossiper.topic(format!("\0revisions.{}", &hash(name.as_bytes())[..32]));
        Self { gossiper: gossiper.clone(), topic: gossiper.topic(name), store }
    }

    pub(crate) async fn clear(&self) -> Result<(), PublishError> {
        if self.store.keys("", "").next().is_none() {
            Ok(())
        } else {
            self.store.clear().await.map(drop)
        }
    }

    fn read<T: DeserializeOwned>(&self, key: &str) -> io::Result<Option<T>> {
        Ok(self.store.get(key)?.map(|it| serde_json::from_slice(&it)).transpose()?)
    }

    fn has(&self, key: &str) -> bool {
        self.store.keys(key, "").next().is_some_and(|it| *it == *key)
    }

    /// An older node removes a topic without its archive, so this leaves out what a removal covers.
    pub(crate) fn ledger(&self) -> io::Result<Ledger> {
        let (mut ledger, first) = (Ledger::default(), *self.topic.versions().start());
        for key in self.store.keys(FACT, "") {
            if let Some(fact) = Fact::parse(&key[FACT.len()..]) {
                ledger
                    .0
                    .extend(self.read(&key)?.filter(|it| *it >= first).map(|it: u64| (fact, it)));
            }
        }
        ledger.trim();
        Ok(ledger)
    }

    fn root(&self, revision: &SetId) -> io::Result<Option<Root>> {
        Ok(self
            .read::<Root>(&place_of(revision))?
            .filter(|it| it.oldest >= *self.topic.versions().start()))
    }

    /// The files of a revision from a key on, in the order of their keys.
    pub(crate) fn files(
        &self,
        revision: &SetId,
        from: &str,
    ) -> io::Result<Option<impl Iterator<Item = io::Result<File>>>> {
        let Some(root) = self.root(revision)? else { return Ok(None) };
        let pages = root.pages.into_iter().filter(move |(last, _)| **last >= *from);
        Ok(Some(pages.flat_map(move |(_, page)| {
            match self.read::<Vec<File>>(&page).and_then(|it| it.ok_or_else(incomplete)) {
                Ok(files) => files.into_iter().filter(|it| *it.key >= *from).map(Ok).collect(),
                Err(error) => vec![Err(error)],
            }
        })))
    }

    /// The change that has once set a kept file.
    pub(crate) fn message(&self, file: &File) -> io::Result<Message> {
        let mut message = self.store.entry(&file.place())?.ok_or_else(incomplete)?;
        message.id = file.id.parse().map_err(io::Error::other)?;
        (message.key, message.version) = (Some(file.key.as_str().into()), Some(file.version));
        message.publisher = file.publisher.as_str().into();
        message.author = file.author.as_deref().map(Into::into);
        message.time = UNIX_EPOCH + Duration::from_millis(file.time_ms);
        message.lifetime = file.lifetime_ms.map(Duration::from_millis);
        Ok(message)
    }

    /// The values that a key has in the good revisions, by version and id.
    pub(crate) fn values_of(
        &self,
        key: &str,
    ) -> io::Result<BTreeMap<(u64, MessageId), (SetId, File)>> {
        let mut values = BTreeMap::new();
        for it in self.ledger()?.revisions().all() {
            let first = self.files(&it.revision, key)?.and_then(|mut it| it.next()?.ok());
            if let Some(file) = first.filter(|it| it.key == key) {
                let id = file.id.parse().map_err(io::Error::other)?;
                values.entry((file.version, id)).or_insert((it.revision.clone(), file));
            }
        }
        Ok(values)
    }

    /// The files that the topic has now.
    pub(crate) fn current(&self) -> Result<Vec<File>, Refusal> {
        let (mut files, mut bytes) = (Vec::new(), 0);
        for message in self.topic.entries("") {
            let file = File::of(&message?);
            if file.key != OVERRIDE_KEY {
                bytes += file.key.len() + file.bytes;
                files.push(file);
            }
            if files.len() > FILES_MAX || bytes > BYTES_MAX {
                let reason = format!(
                    "a revision has at most {FILES_MAX} files and {} MiB, and this topic has more: divide it into several topics",
                    BYTES_MAX >> 20
                );
                return Err(Refusal::new(StatusCode::INSUFFICIENT_STORAGE, reason));
            }
        }
        Ok(files)
    }

    /// The topic's files, if they are this revision.
    fn current_if(&self, revision: &SetId) -> Result<Option<Vec<File>>, Refusal> {
        let (before, files) = (self.topic.versions(), self.current()?);
        // Keys are read one by one, so a write in between could make a mixture that the topic never had.
        let is_current = id_of(&files) == *revision
            && (self.topic.versions() == before || id_of(&self.current()?) == *revision);
        Ok(Some(files).filter(|it| is_current && !it.is_empty()))
    }

    fn has_all_of(&self, revision: &SetId) -> io::Result<bool> {
        let files = self.files(revision, "")?;
        Ok(files.is_some_and(|mut it| it.all(|file| file.is_ok_and(|it| self.has(&it.place())))))
    }

    /// Records what an agent says. Returns `false` if a part of it is about changes that this node doesn't have.
    pub(crate) async fn record(&self, claim: &Claim) -> Result<bool, Refusal> {
        let (mut ledger, versions) = (self.ledger()?, self.topic.versions());
        let (mut is_complete, mut has_changed) = (true, false);
        for (fact, version) in claim.facts().filter(|it| it.1 >= *versions.start()) {
            let next = ledger.with(&fact, version);
            // A request that was interrupted may have left a part of a revision, but never of a good one.
            let is_good =
                |set: &SetId| ledger.revisions().revisions.iter().any(|it| it.revision == *set);
            let is_doubtful =
                ledger.0.contains_key(&fact) && fact.needs().is_some_and(|it| !is_good(it));
            if next.is_none() && !is_doubtful {
                continue;
            }
            let (mut is_known, mut lacking) =
                (version <= versions.end().saturating_add(VERSION_SLACK), None);
            if let Some(revision) = fact.needs().filter(|_| is_known)
                && !self.has_all_of(revision)?
            {
                lacking = self.current_if(revision)?.map(|files| (revision, files));
                is_known = lacking.is_some();
            }
            if !is_known {
                is_complete = false;
                continue;
            }
            // A copy that fails must not cost the stage one of its good revisions.
            if let Some((revision, files)) = lacking.take_if(|_| matches!(fact, Fact::Good(..))) {
                self.copy(revision, &files).await?;
            }
            if let Some(next) = next {
                self.store.set(&format!("{FACT}{fact}"), version.to_string()).await?;
                (ledger, has_changed) = (next, true);
            }
            if let Some((revision, files)) = lacking {
                // This makes room, and removes what earlier failed copies have left.
                self.collect_garbage(&files).await?;
                self.copy(revision, &files).await?;
            }
        }
        if has_changed {
            self.collect_garbage(&[]).await?;
        }
        Ok(is_complete)
    }

    async fn copy(&self, revision: &SetId, files: &[File]) -> Result<(), Refusal> {
        let (mut bytes, mut pages) = (0, Vec::new());
        let mut root = Root {
            oldest: files.iter().map(|it| it.version).min().unwrap_or(0),
            pages: Vec::new(),
        };
        let ends_page = |file: &File| {
            bytes += json(file).len();
            let is_last = bytes >= PAGE_BYTES
                || blake3::hash(file.key.as_bytes()).as_bytes()[0].is_multiple_of(PAGE_ODDS);
            bytes = if is_last { 0 } else { bytes };
            is_last
        };
        for page in files.split_inclusive(ends_page) {
            let place = format!("page/{}", &hash(&json(&page))[..32]);
            root.pages.extend(page.last().map(|it| (it.key.clone(), place.clone())));
            pages.extend((!self.has(&place)).then_some((place, page)));
        }
        self.store.set(&place_of(revision), json(&root)).await?;
        for (place, page) in pages {
            self.store.set(&place, json(&page)).await?;
        }
        for some in files.chunks(WRITES_AT_ONCE) {
            try_join_all(Vec::from_iter(some.iter().map(|it| self.copy_value(it)))).await?;
        }
        Ok(())
    }

    async fn copy_value(&self, file: &File) -> Result<(), Refusal> {
        if !self.has(&file.place()) {
            // The key may have changed since it was listed.
            let mut payloads =
                self.topic.key_history(&file.key, None).flatten().map(|it| it.message.payload);
            let payload = payloads.find(|it| hash(it) == file.hash).ok_or_else(incomplete)?;
            self.store.set(&file.place(), payload).await?;
        }
        Ok(())
    }

    /// Removes the keys that no fact leads to, except for the values of some files. A node that lags may lack facts.
    async fn collect_garbage(&self, spared: &[File]) -> Result<(), Refusal> {
        if self.gossiper.status().state != Currency::CaughtUp {
            return Ok(());
        }
        // Listing comes first, because a key that arrives meanwhile has its references by then.
        let mut garbage = BTreeSet::from_iter(self.store.keys("", ""));
        let (ledger, mut spare) = (self.ledger()?, |key: &str| garbage.remove(key));
        spared.iter().for_each(|it| _ = spare(&it.place()));
        ledger.0.keys().for_each(|fact| _ = spare(&format!("{FACT}{fact}")));
        for revision in ledger.kept() {
            let Some(root) = self.root(&revision)? else { continue };
            spare(&place_of(&revision));
            for (_, page) in root.pages {
                if spare(&page) {
                    self.read::<Vec<File>>(&page)?
                        .iter()
                        .flatten()
                        .for_each(|it| _ = spare(&it.place()));
                }
            }
        }
        for some in Vec::from_iter(garbage).chunks(WRITES_AT_ONCE) {
            try_join_all(Vec::from_iter(some.iter().map(|key| self.store.remove(key)))).await?;
        }
        Ok(())
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("it has no maps")
}

fn incomplete() -> io::Error {
    io::Error::other("this node lacks a part of the revision: try again, or use another node")
}
