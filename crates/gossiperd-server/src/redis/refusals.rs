//! Logs the first refusal of each kind.
//!
//! Many libraries hide errors. For example, Laravel publishes with `EVAL`, and phpredis then only returns `false`. So the
//! node's log may be the only place that says why messages don't arrive.

use std::collections::BTreeSet;
use std::sync::Mutex;

use super::budget::Client;
use super::commands::Name;
use crate::memory::lock;

/// Clients can make up any number of commands, so only this many of those get a line. They can't displace the commands that
/// the node knows by name, which are few.
const UNKNOWN_MAX: usize = 32;

/// The kinds that are in the log. A kind is a command together with the code of its error, such as `NOPERM`.
#[derive(Default)]
pub(super) struct Refusals(Mutex<Logged>);

#[derive(Default)]
struct Logged {
    known: BTreeSet<(&'static str, String)>,
    unknown: BTreeSet<String>,
}

impl Refusals {
    pub(super) fn log(&self, client: &Client, name: Name, error: &str) {
        let mut logged = lock(&self.0);
        let (command, is_new, is_last) = match name {
            Name::Known(command) => {
                let code = error.split(' ').next().unwrap_or_default();
                (command.to_owned(), logged.known.insert((command, code.into())), false)
            }
            Name::Unknown(_) if logged.unknown.len() == UNKNOWN_MAX => return,
            Name::Unknown(command) => {
                let is_new = logged.unknown.insert(command.clone());
                (command, is_new, logged.unknown.len() == UNKNOWN_MAX)
            }
        };
        drop(logged);
        if !is_new {
            return;
        }
        let (command, peer) = (command.replace('|', " ").to_ascii_uppercase(), client.peer);
        let limit = if is_last {
            "further unknown commands aren't logged"
        } else {
            "this is logged only once"
        };
        tracing::warn!("refusing {command} from the Redis client {peer}: {error}; {limit}");
    }
}
