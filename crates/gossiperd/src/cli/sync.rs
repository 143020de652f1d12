//! The arguments of `sync` and of the commands around it, and the flag that waits for agents.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use gossiperd_server::cli::values;

use super::{Client, ReachArgs, timeout};

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  gossiperd sync nginx /etc/nginx/conf.d --check 'nginx -t' --reload 'nginx -s reload'
  gossiperd sync nginx DIR --stage canary --health 'curl -fs localhost/'
  gossiperd sync nginx DIR --stage fleet --after canary --soak 1m

The token needs `read TOPIC` and `write TOPIC.applied TOPIC.alive`. With --stage, it must also read
those two. The agent keeps its journal in FOLDER/.gossiper-sync.")]
pub(crate) struct SyncArgs {
    /// The topic; each key is the path of a file in the folder
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) topic: String,

    /// The folder, which must exist
    pub(crate) folder: PathBuf,

    /// A shell command that validates the new files; if it fails, they are rolled back
    #[arg(long, value_name = "COMMAND")]
    pub(crate) check: Option<String>,

    /// A shell command that runs after the check has passed; it is retried until it succeeds
    ///
    /// With --stage or --health, a change is rolled back once its reload has failed for 20 seconds.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) reload: Option<String>,

    /// Try a change whose check has failed this many more times, after 1s, 2s, 4s, and so on
    ///
    /// N is at most 10.
    #[arg(long, value_name = "N", default_value = "0", value_parser = retries)]
    pub(crate) check_retries: u32,

    /// Kill a check, a reload, or a health command after this time, and count it as failed
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = timeout)]
    pub(crate) hook_timeout: Duration,

    /// Batch changes until there is a pause of this length
    #[arg(long, value_name = "TIME", default_value = "100ms", value_parser = timeout)]
    pub(crate) gather: Duration,

    /// Replace a key's file even if someone else has written or edited it, or it is from another cluster
    ///
    /// In a folder from another cluster, this also deletes the synced files that have no key in this cluster.
    #[arg(long)]
    pub(crate) take_over: bool,

    /// The mode of the agent's files, such as 640; by default, a file keeps its permissions, and a new one
    /// gets 644 less the umask, or its folder's default ACL, but 600 if it has a PEM private key
    #[arg(long, value_name = "OCTAL", value_parser = mode)]
    pub(crate) mode: Option<u32>,

    /// This agent's name, unique among those of the topic; the default is the host's name
    #[arg(long, default_value_t = gossiperd_process::service::host_name(), hide_default_value = true)]
    pub(crate) name: String,

    /// Keep the journal in DIR/.gossiper-sync, on the folder's file system; an existing journal moves there
    #[arg(long, value_name = "DIR")]
    pub(crate) state_dir: Option<PathBuf>,

    /// The agent counts as dead this long after its last heartbeat
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = dead_after)]
    pub(crate) dead_after: Duration,

    /// Remove the agent's report when it stops, so that no rollout waits for a machine that is gone
    ///
    /// Rollouts also continue if the agent dies while it runs files that have passed.
    #[arg(long)]
    pub(crate) deregister: bool,

    /// Sync the folder once, and exit without leaving a report; the exit code is 0 if all files have their
    /// newest values, and 5 if some have earlier values
    #[arg(long, help_heading = "New machines")]
    pub(crate) once: bool,

    /// On a new machine, tell systemd that the agent is ready only after its first files have passed the check
    #[arg(long, help_heading = "New machines")]
    pub(crate) ready_when_filled: bool,

    /// The stage that this agent belongs to, such as `canary`
    #[arg(long, value_name = "NAME", value_parser = stage, help_heading = "Stages")]
    pub(crate) stage: Option<String>,

    /// Only apply files that all agents of this stage and of those before it have run, healthy, for the soak time
    #[arg(long, value_name = "STAGE", value_parser = stage, requires = "stage", help_heading = "Stages")]
    pub(crate) after: Option<String>,

    /// How long new files must be healthy, at the earlier stage and here; by default 1m, or for a first
    /// stage, as long as the next one waits
    #[arg(long, value_name = "TIME", value_parser = timeout, help_heading = "Stages")]
    pub(crate) soak: Option<Duration>,

    /// A shell command that tests the running service; if it fails during the soak, the previous files
    /// come back
    #[arg(long, value_name = "COMMAND", help_heading = "Stages")]
    pub(crate) health: Option<String>,

    /// The pause before each run of --health
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = timeout, help_heading = "Stages")]
    pub(crate) health_every: Duration,

    /// How long the service may take to start after the agent; until it first works, failures don't count
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = timeout, help_heading = "Stages")]
    pub(crate) start_grace: Duration,

    #[command(flatten)]
    pub(crate) client: Client,
}

impl From<SyncArgs> for gossiperd_agent::Config {
    fn from(args: SyncArgs) -> Self {
        Self {
            topic: args.topic,
            folder: args.folder,
            check: args.check,
            reload: args.reload,
            check_retries: args.check_retries,
            hook_timeout: args.hook_timeout,
            gather: args.gather,
            take_over: args.take_over,
            mode: args.mode,
            name: args.name,
            state_dir: args.state_dir,
            dead_after: args.dead_after,
            deregister: args.deregister,
            once: args.once,
            ready_when_filled: args.ready_when_filled,
            stage: args.stage,
            after: args.after,
            soak: args.soak,
            health: args.health,
            health_every: args.health_every,
            start_grace: args.start_grace,
            client: args.client.target(),
        }
    }
}

fn retries(text: &str) -> Result<u32, String> {
    let count = values::count(text).ok().filter(|count| *count <= 10);
    count.ok_or("write a whole number from 0 to 10, in digits alone".into())
}

fn dead_after(text: &str) -> Result<Duration, String> {
    let time = timeout(text).ok().filter(|time| *time >= Duration::from_secs(1));
    time.ok_or("give a time from a second to a year, such as 30s or 5m".into())
}

/// The name is a part of keys, up to the first slash.
fn stage(text: &str) -> Result<String, String> {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
    if (1..=64).contains(&text.len()) && text.chars().all(is_allowed) {
        return Ok(text.into());
    }
    Err("give up to 64 ASCII letters, digits, dots, hyphens, and underscores".into())
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  gossiperd upload nginx ./conf.d --prune --dry-run")]
pub(crate) struct UploadArgs {
    /// The topic
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) topic: String,

    /// The folder; the path of each regular file in it becomes a key
    pub(crate) folder: PathBuf,

    /// Print the changes with their diffs, but don't make them
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Also remove the keys that have no file, except for hidden and skipped paths
    #[arg(long)]
    pub(crate) prune: bool,

    #[command(flatten)]
    pub(crate) retry: RepeatArgs,

    /// Put this before each path, as in `sites/`, and touch no other keys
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
#[command(after_help = "The token needs `read TOPIC` and `write TOPIC`.")]
pub(crate) struct OverrideArgs {
    /// The topic whose agents have --after
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) topic: String,

    /// Also release values that an agent has rejected
    #[arg(long)]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) wait: WaitApplied,

    #[command(flatten)]
    pub(crate) reach: ReachArgs,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
#[command(after_help = "The token needs `read TOPIC TOPIC.applied`.")]
pub(crate) struct RolloutArgs {
    /// The topic that the agents follow
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) topic: String,

    /// Print one JSON object
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
#[command(after_help = "The token needs `read TOPIC` and `write TOPIC`.")]
pub(crate) struct RollbackArgs {
    /// The topic whose agents have --stage or --health
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) topic: String,

    /// Roll back to this good revision, named by its first digits; `gossiperd rollout` lists them
    #[arg(long, value_name = "REVISION", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) to: Option<String>,

    /// Don't ask
    #[arg(long)]
    pub(crate) yes: bool,

    /// Print the diff, but change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,

    #[command(flatten)]
    pub(crate) wait: WaitApplied,

    #[command(flatten)]
    pub(crate) reach: ReachArgs,

    #[command(flatten)]
    pub(crate) client: Client,
}

fn mode(text: &str) -> Result<u32, String> {
    match u32::from_str_radix(text, 8) {
        // The agent reads its files to notice edits.
        Ok(mode @ 0o400..=0o777) => Ok(mode),
        _ => Err("give three octal digits that let the owner read, such as 644 or 600".into()),
    }
}

/// For `upload` and `import`.
#[derive(Args, Debug)]
pub(crate) struct RepeatArgs {
    /// Retry the unchanged values and removals that a failed or dead agent blocks, so they can reach all stages
    #[arg(long, overrides_with = "no_repeat")]
    pub(crate) repeat: bool,

    /// Leave blocked changes blocked, which is the default
    #[arg(long)]
    no_repeat: bool,
}

/// For commands that change keys.
#[derive(Args, Debug)]
pub(crate) struct WaitApplied {
    /// Wait until all `sync` agents of the topic have applied the change, for this time; by default
    /// for 30s, plus the soak times of the stages
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    #[arg(num_args = 0..=1, require_equals = true)]
    pub(crate) wait_applied: Option<Option<Duration>>,
}

impl WaitApplied {
    /// The flag, for a command that this one advises.
    pub(crate) fn flags(&self) -> Vec<String> {
        let flag = |time: Option<Duration>| match time {
            Some(time) => format!("--wait-applied={}", humantime::format_duration(time)),
            None => "--wait-applied".into(),
        };
        self.wait_applied.into_iter().map(flag).collect()
    }
}
