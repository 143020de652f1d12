//! The command line. The comments are the help texts.

pub(crate) mod help;
mod keys;
mod reach;
mod sync;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Parser, Subcommand};
use gossiperd_client::Target;
use gossiperd_server::cli::{DevArgs, ServeArgs, values};

pub(crate) use self::keys::{
    ChangeArgs, ExportArgs, GetArgs, HistoryArgs, ImportArgs, KeyArgs, KeysArgs, RemoveArgs,
    RepublishArgs, RestoreArgs, SetArgs,
};
pub(crate) use self::reach::ReachArgs;
pub(crate) use self::sync::{
    OverrideArgs, RepeatArgs, RollbackArgs, RolloutArgs, SyncArgs, UploadArgs, WaitApplied,
};

/// Durable pub/sub and key-value replication, without a broker or a leader
///
/// Every node has an HTTP API. A message that is published at one node reaches all of them, also
/// those that are offline at the moment.
#[derive(Parser, Debug)]
#[command(version)]
#[command(after_help = "\
Exit codes:
  0  success
  1  failure; for `get`, the key has no value
  2  invalid arguments
  3  `get` has failed, so the key may have a value
  4  the condition of a write doesn't hold, so nothing has changed
  5  after `sync --once`, some files lack their newest value")]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Run a node
    Serve(Box<ServeArgs>),
    /// Run a cluster of several nodes in this process, to try things out
    Dev(DevArgs),
    /// Copy the data folder of a node, which can keep running
    Backup(BackupArgs),
    /// Create a cluster secret, which all nodes need
    Secret {
        /// A new file, which only you can read; without it, the secret is printed
        file: Option<PathBuf>,
    },
    /// Publish a message, or each line of stdin, and print the ids
    Publish(PublishArgs),
    /// Print the messages of a topic, one per line
    ///
    /// After a lost connection, it resumes after the last message.
    Subscribe(SubscribeArgs),
    /// Set the value of a key at every node
    Set(SetArgs),
    /// Print the value of a key
    ///
    /// The exit code is 1 if the key has no value, and 3 after any failure.
    Get(GetArgs),
    /// Print the keys of a topic with their values
    Keys(KeysArgs),
    /// Remove a key, or all keys with a prefix, at every node
    Remove(RemoveArgs),
    /// Print the changes of a key with their authors and times, newest first
    History(HistoryArgs),
    /// Set one key to an earlier value again
    ///
    /// This doesn't restore a backup. For that, see `gossiperd backup --help`.
    Restore(RestoreArgs),
    /// Print the keys of a topic as a file for `import`
    Export(ExportArgs),
    /// Set the keys in a file from `export`, and print the changes
    Import(ImportArgs),
    /// Write all values again as new changes, so that views and agents follow a restored cluster
    Republish(RepublishArgs),
    /// Print the topics with their counts and sizes
    Topics(ListArgs),
    /// Remove all messages and keys of a topic at every node
    RemoveTopic(TopicArgs),
    /// Print the newest values of several topics, and then the changes
    ///
    /// With --from start or --from now, it also prints messages without a key.
    Watch(WatchArgs),
    /// Keep a folder equal to a topic's keys, and report what is applied
    ///
    /// After each change, it runs a check and a reload. If the check fails, the files are rolled back.
    Sync(Box<SyncArgs>),
    /// Set a key for each file of a folder, and print the changes
    ///
    /// It skips hidden entries, and names them. A link inside the folder is an error.
    Upload(UploadArgs),
    /// Show each stage's revision and machines, and why a change is waiting
    Rollout(RolloutArgs),
    /// Roll a topic back to the newest other revision that all stages passed
    ///
    /// It shows the changes, on a terminal as a diff, and asks for confirmation. It skips revisions that someone has undone.
    Rollback(RollbackArgs),
    /// Let a topic's present values pass all stages of its `sync` agents at once
    ///
    /// Each agent still runs its check and its health command. The next change goes through the stages.
    Override(OverrideArgs),
    /// Print the members of the cluster, and why any is unreachable
    Members(MembersArgs),
    /// Decommission a running node: take it out of its cluster permanently
    ///
    /// The process then idles until you stop it, so a service manager doesn't bring it back. To join
    /// again, remove the file `left` from its data folder, and restart it.
    Leave(LeaveArgs),
    /// Remove a dead machine from the member list; it joins again if it comes back
    ///
    /// The command fails if the name is unknown, or if the member is still connected.
    Forget(ForgetArgs),
    /// Print a script that completes commands and flags in your shell
    ///
    /// For example, add `eval "$(gossiperd completions bash)"` to ~/.bashrc.
    Completions {
        /// Your shell
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
    /// Write the man pages into a folder, for packages
    #[command(hide = true)]
    ManPages { folder: PathBuf },
}

#[derive(Args, Debug)]
pub(crate) struct LeaveArgs {
    /// Leave even if no other member has all of this node's messages
    #[arg(long)]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct ForgetArgs {
    /// The member's name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) member: String,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  mountpoint /mnt/backups &&
    gossiperd members | grep 'status caught_up' &&
    gossiperd backup --data /var/lib/gossiper /mnt/backups/monday

The command also copies a node that is stopped, stale, or empty, so the example first asks the node. \
Run it as root or as the user that runs the node. The target appears only when it is complete. \
One node's backup serves all nodes, but has no secret, tokens, or certificates.

On another volume, the command copies the files. Meanwhile, a node whose own volume is full refuses writes. \
On the node's volume, the command makes hard links. Move such a backup away soon, because it keeps the \
disk space of messages that the node removes later.

To restore a backup, stop the node, move the contents of its data folder aside, and copy the backup's \
folder `log` into the data folder. Never start a node on your only backup: that node would rejoin the \
cluster, and apply all later changes, including removals, to the backup.")]
pub(crate) struct BackupArgs {
    /// The node's data folder
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,

    /// A new folder, preferably on another volume
    pub(crate) target: PathBuf,
}

/// How to reach a node.
#[derive(Args, Clone, Debug)]
pub(crate) struct Client {
    /// A node's HTTP API; with several, repeated or with commas, the command fails over between them
    #[arg(long = "url", value_name = "URL", default_value = "http://127.0.0.1:8080")]
    pub(crate) urls: Vec<String>,

    /// A file with the token that the API asks for
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,

    /// For an https URL, trust the certificate authorities in this file instead of the system's
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,

    /// How long to wait for the node's answer or heartbeat
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = timeout)]
    pub(crate) timeout: Duration,
}

impl Client {
    pub(crate) fn target(&self) -> Target {
        let Self { urls, token_file, ca_file, timeout } = self.clone();
        Target { urls, token_file, ca_file, timeout }
    }
}

fn timeout(text: &str) -> Result<Duration, String> {
    const YEAR: Duration = Duration::from_secs(366 * 24 * 60 * 60);
    let time = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    if time.is_zero() || time > YEAR {
        return Err("give a time above 0 and up to a year, such as 5s or 2m".into());
    }
    Ok(time)
}

#[derive(Args, Debug)]
pub(crate) struct MembersArgs {
    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct PublishArgs {
    /// The topic
    pub(crate) topic: String,

    /// The message; without it, every line of stdin is one
    #[arg(allow_negative_numbers = true)]
    pub(crate) message: Option<String>,

    /// Don't take stdin for text: keep a byte order mark, and don't convert UTF-16
    ///
    /// Without this flag, the command drops a byte order mark, converts UTF-16 with such a mark to
    /// UTF-8, and warns about other input that isn't UTF-8.
    #[arg(long)]
    pub(crate) raw: bool,

    /// Deduplicate: repeating the command with this key publishes the message only once
    ///
    /// With stdin, it names the whole input, and the command retries for 30 seconds if it loses its
    /// node.
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: Option<String>,

    #[command(flatten)]
    pub(crate) reach: ReachArgs,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct SubscribeArgs {
    /// The topic; only `watch` takes patterns
    pub(crate) topic: String,

    /// Begin with the history: the messages that the node has already
    #[arg(long)]
    pub(crate) from_start: bool,

    /// Print the history, and end; with --reader, only its unacknowledged messages
    #[arg(long)]
    pub(crate) history: bool,

    /// End after this many messages
    #[arg(long, value_name = "N", value_parser = values::positive::<u64>)]
    pub(crate) count: Option<u64>,

    /// Read as this durable consumer, which resumes after its last acknowledged message
    ///
    /// A message is acknowledged after it is printed. On Linux, a pipe gets one message at a time, which
    /// is acknowledged once the next has been read, or if no other waits. A new reader begins with the
    /// history.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) reader: Option<String>,

    /// If the reader is new, skip the history
    #[arg(long, requires = "reader", conflicts_with = "from_start")]
    pub(crate) from_now: bool,

    /// Print JSON objects with ids, publishers, and times
    ///
    /// The field `topic` appears only with --history or --reader.
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct TopicArgs {
    /// The topic
    pub(crate) topic: String,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct WatchArgs {
    /// Topics or patterns: `*` stands for one part between dots, and `>` for all further parts
    #[arg(required = true)]
    pub(crate) patterns: Vec<String>,

    /// Begin with the newest values, with the history, or with new messages
    ///
    /// `latest` omits messages without a key, which the other modes print as `TOPIC PAYLOAD`.
    /// --prefix, --changes, --no-renewals, and --status work only with `latest`.
    #[arg(long, default_value = "latest", value_parser = ["latest", "start", "now"])]
    pub(crate) from: String,

    /// Only the keys that begin with this
    #[arg(long, value_name = "TEXT")]
    pub(crate) prefix: Option<String>,

    /// Don't print an unchanged value again after a TTL renewal or a lost connection
    ///
    /// A reconnect then prints neither `restarted` nor `live`.
    #[arg(long)]
    pub(crate) changes: bool,

    /// Don't receive the writes that only renew a TTL; the node says when a key expires
    #[arg(long)]
    pub(crate) no_renewals: bool,

    /// Also print `live` after the first values, and `current` or `stale` whenever that changes
    #[arg(long)]
    pub(crate) status: bool,

    /// Wait for the first connection without a time limit
    #[arg(long)]
    pub(crate) wait: bool,

    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}
