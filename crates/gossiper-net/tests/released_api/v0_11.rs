//! The API of version 0.11 that the other files don't cover.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::io;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use gossiper_net::*;

use super::Task;

/// An iterator that borrows nothing, and that programs can send to another thread.
type Items<T> = Box<dyn Iterator<Item = T> + Send>;

#[test]
fn start() {
    types! {
        #[non_exhaustive] enum StartError: Send + Sync {
            InvalidZone(error: InvalidZone), InvalidPattern(error: PatternError),
        }
    }
    let _: fn(Builder) -> Builder = Builder::merge_clusters;
    let _: fn(Builder, Box<str>, Retention) -> Builder = Builder::retain_pattern;
    let _: [fn(Builder, u64) -> Builder; 2] = [Builder::memory_budget, Builder::memory_room];
}

#[test]
fn status() {
    types! {
        struct Status: Copy + Eq + Debug + Send + Sync {
            state: Currency, members_up: usize, members: usize, has_values: bool,
            has_been_current: bool, ..
        }
        enum Currency: Copy + Eq + Debug + Send + Sync { CaughtUp, CatchingUp, Isolated }
        struct Statuses: Debug { .. }
        #[non_exhaustive] enum CatchUpError: Clone + Error + Send + Sync {
            Silent(members: Vec<String>), Store(error: Arc<io::Error>), Closed(closed: Closed),
        }
    }
    let _: fn(Closed) -> CatchUpError = CatchUpError::from;
    let _: fn(&Gossiper) -> Status = Gossiper::status;
    let _: fn(&Gossiper) -> Statuses = Gossiper::statuses;
    let _: [fn(&Gossiper) -> Vec<String>; 2] = [Gossiper::silent_seeds, Gossiper::awaited_members];
    let _ = |gossiper: &Gossiper, statuses: &mut Statuses| {
        let _: Task<'_, Result<(), Closed>> = Box::pin(gossiper.wait_for_values());
        let _: Task<'_, Result<Vec<String>, CatchUpError>> = Box::pin(gossiper.catch_up());
        let _: Task<'_, Option<Status>> = Box::pin(statuses.next());
    };
}

#[test]
fn usage() {
    types! {
        struct Usage: Copy + Eq + Debug + Send + Sync {
            values: u64, tombstones: u64, removed_topics: u64, readers: u64, share: Option<u64>,
            is_refusing: bool, internal_messages: u64, idempotency_keys: u64,
            idempotency_bytes: u64, idempotency_keys_evicted: u64, ..
        }
        struct Stats: Copy { messages_repaired: u64, messages_evicted: u64, messages_damaged: u64, .. }
        struct TopicSummary: Clone { pinned_bytes: u64, .. }
    }
    let _: fn(&Gossiper) -> Usage = Gossiper::usage;
    let _: fn(&Gossiper) -> u64 = Gossiper::write_conflicts;
    let _ = |error: PublishError| -> Option<u64> {
        match error {
            PublishError::NoSpace { pinned_bytes, .. } => Some(pinned_bytes),
            PublishError::NoMemory { budget, topic_bytes, .. } => Some(budget.max(topic_bytes)),
            PublishError::MemoryFull { room, .. } => Some(room),
            _ => None,
        }
    };
}

#[test]
fn zones() {
    types! {
        struct Zone: Clone + Ord + Hash + Debug + Display + Send + Sync { .. }
        struct InvalidZone: Clone + Eq + Error + Send + Sync { .. }
        struct ZoneReach: Clone + Eq + Debug + Default + Send + Sync {
            at: Vec<String>, lacking: Vec<String>, zones: Vec<String>, ..
        }
        struct ZonesNotReached: Clone + Eq + Error + Send + Sync { zones: usize, reach: ZoneReach, .. }
        struct MemberStatus: Clone { zone: Option<String>, .. }
        #[non_exhaustive] enum MemberChange: Copy { Moved }
    }
    let _: fn(&str) -> Result<Zone, InvalidZone> = Zone::from_str;
    let _: fn(&Zone) -> &str = Zone::as_str;
    let _: fn(Builder, Box<str>) -> Builder = Builder::zone;
    let _: fn(&Gossiper) -> Option<String> = Gossiper::zone;
    let _ = |gossiper: &Gossiper, sent: &Sent, id: MessageId, time: Duration| {
        let _: Task<'_, Result<ZoneReach, ZonesNotReached>> = Box::pin(sent.reached_zones(2));
        let _: Task<'_, ZoneReach> = Box::pin(gossiper.reach_zones(id, 3, 2, time));
        let _: Task<'_, Result<Vec<(String, Result<bool, Silence>)>, Closed>> =
            Box::pin(gossiper.holders(id, time));
    };
}

#[test]
fn leave() {
    types! {
        struct Drained: Debug + Send + Sync { .. }
        #[non_exhaustive] enum HandOverError: Clone + Eq + Error + Send + Sync {
            Alone, Missing(count: usize), Unconfirmed, Closed(closed: Closed),
        }
    }
    let _: fn(Closed) -> HandOverError = HandOverError::from;
    let _ = |gossiper: &Gossiper, drained: Drained, time: Duration| {
        let _: Task<'_, Result<Drained, HandOverError>> = Box::pin(gossiper.drain(time));
        let _: Task<'_, Result<(), HandOverError>> = Box::pin(gossiper.hand_over(time));
        let _: Task<'static, ()> = Box::pin(drained.leave());
    };
}

#[test]
fn keys() {
    types! {
        struct Message: Clone {
            author: Option<Arc<str>>, version: Option<u64>, expires: Option<Instant>, ..
        }
        struct Damaged: Clone + Error + Send + Sync {
            topic: Arc<str>, key: Arc<str>, is_repairing: bool, ..
        }
        struct Hold: Debug + Send + Sync { .. }
    }
    let _: fn(&io::Error) -> Option<&Damaged> = Damaged::of;
    let _: fn(&Hold) -> Option<PublishError> = Hold::error;
    let _ = |topic: &Topic, key: &str, value: Box<[u8]>, hold: Hold| {
        let _: Items<io::Result<Message>> = Box::new(topic.entries_with_prefix(key, key));
        let _: Task<'_, Result<usize, PublishError>> = Box::pin(topic.remove_prefix(key));
        let _: Task<'_, Result<Hold, PublishError>> =
            Box::pin(topic.hold(key, value, Duration::ZERO));
        let _: Task<'static, Result<(), PublishError>> = Box::pin(hold.release());
    };
}

#[test]
fn edits() {
    types! {
        struct Author: Clone + Ord + Hash + Debug + Display + Send + Sync { .. }
        struct InvalidAuthor: Copy + Eq + Error + Send + Sync { .. }
        struct Edit: Clone + Debug + Send + Sync { .. }
    }
    let _: fn(&str) -> Result<Author, InvalidAuthor> = Author::from_str;
    let _: fn(&Author) -> &str = Author::as_str;
    let _: fn(&Topic, Author) -> Topic = Topic::by;
    let _: fn(&Topic, &str) -> Edit = Topic::edit;
    let _: [fn(Edit) -> Edit; 2] = [Edit::if_present, Edit::if_absent];
    let _: [fn(Edit, Option<MessageId>) -> Edit; 3] =
        [Edit::if_match, Edit::if_none_match, Edit::if_unchanged];
    let _: fn(Edit, &str) -> Edit = Edit::once;
    let _ = |edit: Edit, value: Box<[u8]>, ttl: Duration| {
        let _: [Task<'static, Result<Sent, PublishError>>; 4] = [
            Box::pin(edit.clone().set(value.clone())),
            Box::pin(edit.clone().set_for(value, ttl)),
            Box::pin(edit.clone().remove()),
            Box::pin(edit.release(ttl)),
        ];
    };
    let _ = |error: PublishError| -> Option<MessageId> {
        if let PublishError::Unmet { current, .. } = error { current } else { None }
    };
}

#[test]
fn history() {
    types! {
        struct Change: Clone + Eq + Debug + Send + Sync {
            message: Message, is_current: bool, conflicts: Vec<MessageId>,
            position: HistoryPosition, ..
        }
        struct HistoryPosition: Copy + Eq + Debug + Display + Send + Sync { .. }
        #[non_exhaustive] enum RestoreError: Error + Send + Sync {
            NotFound, Read(error: io::Error), Write(error: PublishError),
        }
    }
    let _: fn(&str) -> Result<HistoryPosition, ParseError> = HistoryPosition::from_str;
    let _: fn(io::Error) -> RestoreError = RestoreError::from;
    let _: fn(PublishError) -> RestoreError = RestoreError::from;
    let _ = |topic: &Topic, key: &str, after: Option<HistoryPosition>, id: MessageId| {
        let _: Items<io::Result<Change>> = Box::new(topic.key_history(key, after));
        let _: Task<'_, Result<Sent, RestoreError>> = Box::pin(topic.restore(key, id));
    };
}

#[test]
fn export_and_import() {
    types! {
        struct Export: Clone + Eq + Debug + Default + Display + Send + Sync { .. }
        struct ExportEntry: Clone + Eq + Debug + Display + Send + Sync {
            key: String, value: Bytes, lifetime: Option<Duration>, ..
        }
        struct InvalidExport: Clone + Eq + Error + Send + Sync { line: usize, reason: String, .. }
        struct ImportOptions: Clone + Debug + Default + Send + Sync { .. }
        struct ImportPlan: Clone + Eq + Debug + Default + Send + Sync {
            steps: Vec<ImportStep>, unchanged: usize, ..
        }
        enum ImportStep: Clone + Eq + Debug + Send + Sync {
            Add(entry: ExportEntry), Change(entry: ExportEntry), Remove(key: String),
        }
        #[non_exhaustive] enum ImportError: Error + Send + Sync {
            Key { key: String, reason: String }, Empty, Read(error: io::Error),
            Write { done: usize, source: PublishError },
        }
    }
    let _: fn(Box<str>, Box<[u8]>, Option<Duration>) -> ExportEntry = ExportEntry::new;
    let _: fn(Option<ExportEntry>) -> Export = Export::from_iter;
    let _: fn(&[u8]) -> Result<Export, InvalidExport> = Export::parse;
    let _: fn(&Export) -> &[ExportEntry] = Export::entries;
    let _: fn(&Export, &Export, &[String], &ImportOptions) -> Result<ImportPlan, ImportError> =
        Export::plan;
    let _: fn(ImportOptions, Box<str>) -> ImportOptions = ImportOptions::prefix;
    let _: [fn(ImportOptions, bool) -> ImportOptions; 2] =
        [ImportOptions::prune, ImportOptions::dry_run];
    let _: fn(&Topic, &str) -> io::Result<Export> = Topic::export;
    let _ = |topic: &Topic, export: &Export, options: ImportOptions| {
        let _: Task<'_, Result<ImportPlan, ImportError>> = Box::pin(topic.import(export, options));
    };
}

#[test]
fn follow() {
    types! {
        #[non_exhaustive] enum Update: Clone { Damaged { topic: Arc<str>, key: Arc<str> } }
        struct Ending: Copy + Eq + Debug + Send + Sync {
            reason: EndReason, version: Option<u64>, id: Option<MessageId>, ..
        }
        enum EndReason: Copy + Eq + Debug + Send + Sync { Expired, Removed }
    }
    let _: fn(Bookmark) -> Begin = Begin::latest_after;
    let _: fn(Begin, &str) -> Begin = Begin::with_prefix;
    let _: fn(&Follower) -> Option<Ending> = Follower::ending;
    let _: fn(&Follower) -> bool = Follower::is_together;
    let _: fn(&mut Follower) -> bool = Follower::is_ahead;
}

#[test]
fn readers() {
    types! {
        struct ReaderStatus: Clone { confirmed_at: SystemTime, .. }
        #[non_exhaustive] enum ReaderError: Error { TooLarge, TooMany, CatchUp(error: CatchUpError) }
    }
    let _: fn(&Reader) -> io::Result<Option<Vec<String>>> = Reader::patterns;
}
