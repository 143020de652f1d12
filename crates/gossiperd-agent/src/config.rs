//! The settings of an agent.

use std::path::PathBuf;
use std::time::Duration;

use gossiperd_client::Target;

/// Each field is a flag of `gossiperd sync`, whose help describes it.
#[derive(Debug)]
pub struct Config {
    pub topic: String,
    pub folder: PathBuf,
    pub check: Option<String>,
    pub reload: Option<String>,
    pub check_retries: u32,
    pub hook_timeout: Duration,
    pub gather: Duration,
    pub take_over: bool,
    pub mode: Option<u32>,
    pub name: String,
    pub state_dir: Option<PathBuf>,
    pub dead_after: Duration,
    pub deregister: bool,
    pub once: bool,
    pub ready_when_filled: bool,
    pub stage: Option<String>,
    pub after: Option<String>,
    pub soak: Option<Duration>,
    pub health: Option<String>,
    pub health_every: Duration,
    pub start_grace: Duration,
    pub client: Target,
}
