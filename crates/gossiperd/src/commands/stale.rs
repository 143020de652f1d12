//! The rule for `import`, `upload`, and `rollback` at a node that isn't current.
//!
//! These commands write only the keys that differ from the node's values. If the node lacks a newer change of a key, they
//! skip that key, and the newer change wins once the nodes meet. So they wait for a current node. If none comes, they still
//! make their writes, so that a fix can go out during an outage, and then they fail.

use gossiperd_client::note;
use gossiperd_client::remote::{Remote, refusal};
use humantime::format_duration;
use reqwest::StatusCode;
use tokio::time::{Instant, timeout_at};

use crate::Failure;

/// Reads again whenever a node is current, until `doubt` gives no reason for that, or `--timeout` has passed. Returns the last
/// outcome.
pub(super) async fn read_at_current_node<T>(
    node: &Remote,
    read: impl AsyncFn() -> Result<T, Failure>,
    doubt: impl Fn(&T) -> Option<String>,
) -> Result<T, Failure> {
    let mut deadline = None;
    loop {
        let outcome = read().await;
        let reason = match &outcome {
            Ok(values) => doubt(values),
            // A node that has never had the cluster's data refuses to list keys.
            Err(error) if refusal(error) == Some(StatusCode::SERVICE_UNAVAILABLE) => {
                Some(error.to_string())
            }
            Err(_) => None,
        };
        let Some(reason) = reason else { return outcome };
        let deadline = *deadline.get_or_insert_with(|| {
            let time = format_duration(node.timeout());
            note(&format!("waiting up to {time} for a current node: {reason}"));
            Instant::now() + node.timeout()
        });
        if timeout_at(deadline, node.until_current()).await.is_err() {
            return outcome;
        }
    }
}

/// The error of a command that has made its writes, although it has compared with stale values. `staleness` names the node.
pub(super) fn unconfirmed(staleness: &str, written: usize) -> Failure {
    let stored = match written {
        0 => "Nothing was written".into(),
        1 => "1 change is stored".into(),
        _ => format!("{written} changes are stored"),
    };
    format!(
        "{staleness}, so it may lack newer changes of the keys that this command has left alone. {stored}. \
         Repeat the command when a node is current, or write a key with `gossiperd set`, which compares nothing"
    )
    .into()
}

/// A failed wait for the agents is the later news, so its error comes last.
pub(super) fn conclude(
    unconfirmed: Option<Failure>,
    wait: Result<(), Failure>,
) -> Result<(), Failure> {
    match (unconfirmed, wait) {
        (Some(first), Err(last)) => {
            note(&format!("error: {first}"));
            Err(last)
        }
        (Some(error), Ok(())) => Err(error),
        (None, wait) => wait,
    }
}
