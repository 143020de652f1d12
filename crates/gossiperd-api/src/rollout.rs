//! The reports that agents, nodes, and commands exchange about rollouts, and the rules for reading them.
//!
//! | job | file |
//! | --- | --- |
//! | name the changes of a topic | `change.rs` |
//! | say what an agent has applied | `report.rs` |
//! | name revisions, their proofs, and their failures | `stage.rs` |
//! | decide which revisions are good, and which to keep | `ledger.rs` |
//! | follow one change through the reports, for `--wait-applied` | `progress.rs` |
//! | find the changes that a person has to repeat | `holds.rs` |
//! | derive an agent's state | `state.rs` |
//! | decide whether a departed machine's failure still counts | `census.rs` |
//! | describe a rollout for the person on call | `overview.rs`, `rejected.rs` |

mod census;
pub mod change;
mod holds;
mod ledger;
mod overview;
pub mod progress;
mod rejected;
pub mod report;
pub mod stage;
mod state;

pub use self::census::Census;
pub use self::holds::Holds;
pub use self::ledger::{Claim, Fact, Ledger, Revision};
pub use self::overview::{Difference, Hashes, Machine, Observed, Overview, Remedy, Stage};
pub use self::rejected::{RejectedValue, rejected_values};
pub use self::state::{Head, State};

/// A command that can be pasted into a shell.
pub fn command(name: &str, arguments: &[&str], flags: &[String]) -> String {
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    let words = match arguments.iter().any(|it| it.starts_with('-')) {
        true => [&["gossiperd", name], &flags[..], &["--"], arguments].concat(),
        false => [&["gossiperd", name], arguments, &flags].concat(),
    };
    shlex::try_join(words.iter().copied()).unwrap_or_else(|_| words.join(" "))
}
