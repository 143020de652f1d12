//! The arguments of `sync`, and the flag that waits for it.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use super::{Client, timeout};

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  gossiperd sync nginx /etc/nginx/conf.d --check 'nginx -t' --reload 'nginx -s reload'

The token needs `read TOPIC` and `write TOPIC.applied`. The agent keeps its journal in
FOLDER/.gossiper-sync.")]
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
    #[arg(long, value_name = "COMMAND")]
    pub(crate) reload: Option<String>,

    /// Kill a check or a reload after this time, and count it as failed
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = timeout)]
    pub(crate) hook_timeout: Duration,

    /// Batch changes until there is a pause of this length
    #[arg(long, value_name = "TIME", default_value = "100ms", value_parser = timeout)]
    pub(crate) gather: Duration,

    /// Replace a key's file even if someone else has written or edited it
    #[arg(long)]
    pub(crate) take_over: bool,

    /// The mode of written files, such as 640; by default, a file keeps its mode, and a new one gets
    /// 644 less the umask
    #[arg(long, value_name = "OCTAL", value_parser = mode)]
    pub(crate) mode: Option<u32>,

    /// This agent's name, unique among those of the topic; the default is the host's name
    #[arg(long, default_value_t = crate::system::host_name(), hide_default_value = true)]
    pub(crate) name: String,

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

/// For commands that change keys.
#[derive(Args, Debug)]
pub(crate) struct WaitApplied {
    /// Wait until all `sync` agents of the topic have applied the change, for 30s or this time
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "30s")]
    pub(crate) wait_applied: Option<Duration>,
}
