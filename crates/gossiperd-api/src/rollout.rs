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
    Vec::from_iter(words.into_iter().map(quote)).join(" ")
}

/// Our output escapes the characters that a terminal would act on, and the shell would take such an escape literally. So
/// `printf` makes those characters. A line break stays as it is, because `$(…)` would drop it.
fn quote(word: &str) -> String {
    let needs_printf = |char| gossiper_text::escape::is_active(char) && char != '\n';
    let plain = |text| shlex::try_quote(text).expect("NUL is a control character");
    let (mut quoted, mut start) = (String::new(), 0);
    for (at, char) in word.match_indices(needs_printf) {
        let octal = String::from_iter(char.bytes().map(|byte| format!("\\{byte:03o}")));
        quoted += &format!("{}\"$(printf '{octal}')\"", plain(&word[start..at]));
        start = at + char.len();
    }
    quoted + &plain(&word[start..])
}
