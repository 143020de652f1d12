//! The node's part in rollouts. The agents' part is in `client/sync.rs`.
//!
//! | job | file |
//! | --- | --- |
//! | decide which revisions are good, and which to keep | `ledger.rs` |
//! | store those revisions in the cluster | `archive.rs` |
//! | describe a rollout for the person on call | `overview.rs`, `rejected.rs` |

mod archive;
mod ledger;
mod overview;
mod rejected;

pub(crate) use self::archive::{Archive, File};
#[cfg(test)]
pub(crate) use self::ledger::Ledger;
pub(crate) use self::ledger::{Claim, Revision};
pub(crate) use self::overview::{Hashes, Observed, Overview, Remedy, Stage};
pub(crate) use self::rejected::{RejectedValue, rejected_values};

/// A command that can be pasted into a shell.
pub(crate) fn command(name: &str, arguments: &[&str], flags: &[String]) -> String {
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    let words = match arguments.iter().any(|it| it.starts_with('-')) {
        true => [&["gossiperd", name], &flags[..], &["--"], arguments].concat(),
        false => [&["gossiperd", name], arguments, &flags].concat(),
    };
    shlex::try_join(words.iter().copied()).unwrap_or_else(|_| words.join(" "))
}
