//! The arguments of the commands for keys. The comments are the help texts.

use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use gossiper_net::MessageId;

use super::{Client, ListArgs, ReachArgs, RepeatArgs, WaitApplied};

#[derive(Args, Debug)]
pub(crate) struct KeyArgs {
    /// The topic
    pub(crate) topic: String,

    /// The key
    pub(crate) key: String,

    #[command(flatten)]
    pub(crate) client: Client,
}

/// Takes an id, also in the quotes of an `ETag` or of JSON.
fn id(text: &str) -> Result<MessageId, &'static str> {
    let id = text.trim().trim_matches('"').parse();
    id.map_err(|_| "give the id of a change, as `set`, `get --json`, and `history` print it")
}

/// How a change is made.
#[derive(Args, Debug)]
pub(crate) struct ChangeArgs {
    /// Write only if the key's value has this id; this isn't a lock, because each node checks only its own copy
    #[arg(long, value_name = "ID", value_parser = id)]
    pub(crate) if_match: Option<MessageId>,

    /// Deduplicate: repeating the command with this key doesn't undo a later change
    ///
    /// If the node has this write from an identical run in the last hour, the command only prints
    /// that write's id.
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: Option<String>,

    #[command(flatten)]
    pub(crate) reach: ReachArgs,

    #[command(flatten)]
    pub(crate) wait: WaitApplied,
}

#[derive(Args, Debug)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    pub(crate) key: KeyArgs,

    /// The value; without it, all of stdin is the value
    ///
    /// An empty stdin is an error, and so is one word with a line break from a pipe, as from `echo off`.
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: Option<String>,

    /// The TTL: remove the key after this time, such as 30s, unless it is set again
    #[arg(long, visible_alias = "ttl", value_name = "TIME")]
    pub(crate) lifetime: Option<humantime::Duration>,

    /// Write only if the key has no value
    #[arg(long, conflicts_with = "if_match")]
    pub(crate) if_absent: bool,

    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    pub(crate) key: KeyArgs,

    /// Print an object with the value and its id, which `set --if-match` takes
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    /// The topic
    pub(crate) topic: String,

    /// The key
    #[arg(required_unless_present = "prefix")]
    pub(crate) key: Option<String>,

    /// Instead of one key, remove all keys that begin with this text, and print their number
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["key", "if_match", "idempotency_key"])]
    pub(crate) prefix: Option<String>,

    #[command(flatten)]
    pub(crate) change: ChangeArgs,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct KeysArgs {
    /// The topic
    pub(crate) topic: String,

    /// Only the keys that begin with this
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,

    #[command(flatten)]
    pub(crate) list: ListArgs,
}

#[derive(Args, Debug)]
pub(crate) struct HistoryArgs {
    #[command(flatten)]
    pub(crate) key: KeyArgs,

    /// Only the newest N changes
    #[arg(long, value_name = "N", value_parser = super::values::positive::<u64>)]
    pub(crate) count: Option<u64>,

    /// Also print the lines in which each value differs from the one before it
    #[arg(long, conflicts_with = "json")]
    pub(crate) diff: bool,

    /// Print one JSON object per line, with the whole values
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    pub(crate) key: KeyArgs,

    /// A change that `history` shows; without it, the last value that differs from the current one
    #[arg(value_parser = id)]
    pub(crate) id: Option<MessageId>,

    #[command(flatten)]
    pub(crate) reach: ReachArgs,

    #[command(flatten)]
    pub(crate) wait: WaitApplied,
}

#[derive(Args, Debug)]
pub(crate) struct ExportArgs {
    /// The topic
    pub(crate) topic: String,

    /// Only the keys that begin with this
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
#[command(after_help = r#"The file has one object per key:
  {"key":"mode","payload":"on"}
  {"key":"logo","payload_base64":"iVBORw=="}
  {"key":"banner","payload":"sale","lifetime_ms":3600000}"#)]
pub(crate) struct ImportArgs {
    /// The topic
    pub(crate) topic: String,

    /// A file from `export`, with at least one key; without it, stdin
    pub(crate) file: Option<PathBuf>,

    /// The export before it was edited: import only the edits, unless their keys have changed since
    #[arg(long, value_name = "FILE")]
    pub(crate) base: Option<PathBuf>,

    /// Also print the lines that change in each value
    #[arg(long)]
    pub(crate) diff: bool,

    /// Print the changes, but don't make them
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Also remove the keys that the file lacks
    ///
    /// The removals follow the writes. With --base, only the keys whose lines you have deleted are
    /// removed.
    #[arg(long)]
    pub(crate) prune: bool,

    #[command(flatten)]
    pub(crate) retry: RepeatArgs,

    /// Only touch the keys that begin with this; any other key in the file is an error
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub(crate) prefix: String,

    #[command(flatten)]
    pub(crate) reach: ReachArgs,

    #[command(flatten)]
    pub(crate) wait: WaitApplied,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Republishing discards newer values. After a restore from a backup, agents and views may hold the only copies of the \
changes that were made since the backup, such as a kill switch. This command replaces those copies with the cluster's \
older values, and brings back the keys that were removed since the backup.

To keep the newer values, first copy an agent's folder or a view's cache file, and write its values to the cluster with \
`upload` or `import`. The manual has the steps under \"Restore the whole cluster\".")]
pub(crate) struct RepublishArgs {
    /// The topics
    #[arg(value_name = "TOPIC", required_unless_present = "all")]
    pub(crate) topics: Vec<String>,

    /// All topics that have keys, except for the reports of agents
    ///
    /// The names of the agents' topics end with `.applied` or `.alive`.
    #[arg(long, conflicts_with = "topics")]
    pub(crate) all: bool,

    /// Print the counts, but don't write
    #[arg(long)]
    pub(crate) dry_run: bool,

    #[command(flatten)]
    pub(crate) reach: ReachArgs,

    #[command(flatten)]
    pub(crate) client: Client,
}
