//! Drops the change of a key whose client has given up on this node.
//!
//! Suppose that a client sets a flag to `on` while this node hangs. The client closes its connection, retries at another node, and
//! then sets `off`. When this node wakes up, it finds the first request in its socket, and would store `on` as the newest change.
//! The idempotency key doesn't prevent that, because the node hasn't received the retry yet.
//!
//! Only a client with an idempotency key can retry safely. Other clients, such as `nc`, may close their sending side, and still
//! wait for the answer.

use std::sync::LazyLock;
use std::time::Duration;

use axum::http::StatusCode;
use gossiper_net::{Currency, Gossiper};
use tokio::time::sleep;

use crate::connections::{Exchange, Warning};
use crate::refusal::Refusal;

/// After an outage, a client's kernel sends the old request again, and the close can follow a round trip later. This covers a
/// round trip between continents.
const CLOSE_DELAY_MAX: Duration = Duration::from_millis(250);

static DROPPED: LazyLock<Warning> = LazyLock::new(Warning::default);

/// Call this right before storing a change that has an idempotency key.
pub(super) async fn require_client(
    gossiper: &Gossiper,
    exchange: &Exchange,
) -> Result<(), Refusal> {
    if gossiper.status().state != Currency::CaughtUp {
        // The writes of a healthy node shouldn't pay for the size of this future.
        Box::pin(sleep(CLOSE_DELAY_MAX)).await;
    }
    if exchange.has_client_closed() { Err(refusal(exchange)) } else { Ok(()) }
}

/// Only a client that has closed just its sending side gets this answer.
pub(super) fn refusal(exchange: &Exchange) -> Refusal {
    if DROPPED.is_due() {
        tracing::info!(
            "dropping a change that {} has abandoned; this is logged at most once a minute",
            exchange.peer()
        );
    }
    let reason = "the client has closed the connection, so nothing was changed: with an Idempotency-Key, keep \
                  the connection open until the answer arrives";
    Refusal::new(StatusCode::REQUEST_TIMEOUT, reason.into())
}
