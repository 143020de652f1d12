//! The commands that errors and hints print.
//!
//! If another run of a failed command would do something else, the error has the command that is safe to repeat:
//!
//! | command | another run would | so the printed command has |
//! | --- | --- | --- |
//! | `restore` | bring back the value that the first run has replaced | the id |
//! | `rollback` | choose another revision | `--to` |
//! | `publish` | publish the messages again | `--idempotency-key` |
//! | a conditional `set` or `remove` | find its condition false | `--idempotency-key` |

use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::{env, fmt};

use gossiperd_client::remote::{add_advice, is_in_doubt, without_credentials};
use gossiperd_process::output;
use humantime::format_duration;

use super::diff::hide_private_keys;
use crate::Failure;
use crate::cli::{Client, ReachArgs};

/// A longer value would push the error off the screen.
const VALUE_MAX: usize = 1_000;

fn is_given(flag: &str) -> bool {
    let mut words = env::args_os().take_while(|word| word != "--");
    words.any(|word| word.to_string_lossy().split('=').next() == Some(flag))
}

/// The words of a flag with its value.
pub(super) fn flag(name: &str, value: &str) -> Vec<String> {
    match value.starts_with('-') {
        true => vec![format!("{name}={value}")],
        false => vec![name.into(), value.into()],
    }
}

/// The flags that another command needs to reach the same cluster. It inherits those in the environment.
pub(super) fn connection_flags(client: &Client) -> Vec<String> {
    let urls = client.urls.iter().map(|url| ("--url", without_credentials(url)));
    let files = [("--token-file", &client.token_file), ("--ca-file", &client.ca_file)];
    let files = files
        .into_iter()
        .filter_map(|(name, path)| Some((name, path.as_ref()?.display().to_string())));
    let given = urls.chain(files).filter(|(name, _)| is_given(name));
    given.flat_map(|(name, value)| flag(name, &value)).collect()
}

/// The flags with which another command writes to the same cluster, and waits for the same nodes.
pub(super) fn write_flags(reach: ReachArgs, client: &Client) -> Vec<String> {
    let mut flags = [reach.flags(), connection_flags(client)].concat();
    if is_given("--timeout") {
        flags.extend(flag("--timeout", &format_duration(client.timeout).to_string()));
    }
    flags
}

/// Whether a printed command may have this value. Any value can be a password, so none goes into a job's log.
pub(super) fn may_print(value: &str) -> bool {
    io::stderr().is_terminal()
        && value.len() <= VALUE_MAX
        && hide_private_keys(value.as_bytes()) == value.as_bytes()
}

/// The advice for a write whose idempotency key the command has made up. `command` is `None` if it can't be printed.
pub(super) fn repeat_with_key(key: &str, command: Option<String>) -> String {
    match command {
        Some(command) => format!("To repeat this write safely within an hour:\n  {command}"),
        None => format!("To repeat this write safely within an hour, add --idempotency-key {key}"),
    }
}

/// A write is stored, but too few nodes or zones have it.
#[derive(Debug)]
pub(super) struct MissedReach(pub(super) String);

impl fmt::Display for MissedReach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for MissedReach {}

/// The advice on how to repeat a command, and after a [`MissedReach`] also when to do that.
pub(super) fn for_error(error: &Failure, advice: &str) -> String {
    match error.is::<MissedReach>() {
        true => format!(
            "The stored changes are in effect. Wait until enough nodes are up before you repeat the command\n{advice}"
        ),
        false => advice.into(),
    }
}

/// How to repeat a write. There is no such advice if the same command line is safe to repeat.
pub(super) struct Repeat(pub(super) Option<String>);

impl Repeat {
    /// For the error of the write itself. After a refusal, another run begins as this one did.
    pub(super) fn if_in_doubt(&self, error: Failure) -> Failure {
        if is_in_doubt(&error) { self.after_write(error) } else { error }
    }

    /// For an error after the write is stored. A closed stdout still ends the command in silence.
    pub(super) fn after_write(&self, error: Failure) -> Failure {
        match &self.0 {
            Some(advice) if !output::is_closed(&error) => {
                let advice = for_error(&error, advice);
                add_advice(error, &advice)
            }
            _ => error,
        }
    }
}
