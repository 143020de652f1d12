//! Accepts the connections of an endpoint that belongs to the node.
//!
//! iroh's router would do, but it warns of each handshake that fails, and in a healthy cluster most of them do: a
//! discovery probe is a handshake that its sender abandons. The probe's closing packet has no protocol names, so the
//! [filter] can't tell it from the first part of a long handshake. Only the handshake's error tells them apart.

use std::time::{Duration, Instant};

use iroh::Endpoint;
use iroh::endpoint::{
    ConnectingError, ConnectionError, Incoming, IncomingAddr, TransportErrorCode,
};
use iroh::protocol::IncomingFilterOutcome;
use tokio::task::JoinSet;

use crate::ALPN;
use crate::endpoint::filter;
use crate::links::Links;

/// Anyone can begin a handshake, so the failures within this time after a warning are only logged for debugging.
const WARNING_PAUSE: Duration = Duration::from_secs(10);

/// Passes the endpoint's connections to the links, until the endpoint closes or this future is dropped. It holds no handle
/// of the node, so the node stops when the application has dropped its handles.
pub(crate) async fn accept_all(endpoint: Endpoint, links: Links) {
    endpoint.set_alpns(vec![ALPN.to_vec()]);
    let filter = filter(endpoint.id(), links.clone());
    let (mut connections, mut quiet_until) = (JoinSet::new(), Instant::now());
    loop {
        tokio::select! {
            biased;
            Some(ended) = connections.join_next() => {
                // The panic hook has reported a task that has panicked.
                if let Ok(Err(failure)) = ended {
                    report(&failure, &mut quiet_until);
                }
            }
            incoming = endpoint.accept() => {
                let Some(incoming) = incoming else { return };
                match filter(&incoming) {
                    IncomingFilterOutcome::Accept => _ = connections.spawn(accept(incoming, links.clone())),
                    IncomingFilterOutcome::Retry => {
                        if let Err(error) = incoming.retry() {
                            error.into_incoming().refuse();
                        }
                    }
                    IncomingFilterOutcome::Reject => incoming.refuse(),
                    _ => incoming.ignore(),
                }
            }
        }
    }
}

/// A handshake that hasn't led to a connection.
struct Failure {
    from: IncomingAddr,
    error: ConnectingError,
}

async fn accept(incoming: Incoming, links: Links) -> Result<(), Failure> {
    let from = incoming.remote_addr();
    links.accept(incoming.await.map_err(|error| Failure { from, error })?).await;
    Ok(())
}

fn report(Failure { from, error }: &Failure, quiet_until: &mut Instant) {
    let from = match from {
        IncomingAddr::Ip(address) => address.to_string(),
        other => format!("{other:?}"),
    };
    if is_abandoned(error) || Instant::now() < *quiet_until {
        return tracing::debug!("a handshake from {from} has ended: {error:#}");
    }
    *quiet_until = Instant::now() + WARNING_PAUSE;
    tracing::warn!(
        "a handshake from {from} has failed: {error:#}. The sender may have another secret, or may look for a \
         node that had this address before"
    );
}

/// Whether the sender has given the handshake up without finding fault with it. Until the handshake is complete, QUIC
/// replaces the sender's own code with `APPLICATION_ERROR` (RFC 9000, section 10.2.3).
fn is_abandoned(error: &ConnectingError) -> bool {
    let ConnectingError::ConnectionError { source, .. } = error else { return false };
    match source {
        ConnectionError::ConnectionClosed(close) => {
            close.error_code == TransportErrorCode::APPLICATION_ERROR
        }
        ConnectionError::ApplicationClosed(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use tracing::Level;

    use crate::testing::{Logged, secret, until};
    use crate::{Address, Gossiper, Secret};

    async fn start(name: &str, secret: Secret, listen: &str, seeds: &[String]) -> Gossiper {
        let seeds = seeds.iter().map(|seed| Address::any(seed).unwrap());
        let node = Gossiper::builder().name(name).in_memory();
        node.start(secret, listen.parse().unwrap(), seeds).await.unwrap()
    }

    fn count(log: &Logged, words: &str) -> usize {
        log.lines().iter().filter(|line| line.contains(words)).count()
    }

    #[tokio::test]
    async fn the_discovery_probes_of_a_healthy_start_cause_no_warning() {
        let (log, _guard) = Logged::at(Level::DEBUG);
        let sockets = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let hosts = sockets.each_ref().map(|socket| socket.local_addr().unwrap().to_string());
        let mut nodes = Vec::new();
        for (number, socket) in sockets.into_iter().enumerate() {
            drop(socket);
            nodes.push(start(&format!("n{number}"), secret(), &hosts[number], &hosts).await);
        }
        until("the cluster", || nodes.iter().all(|node| node.status().has_been_current)).await;
        until("abandoned probes", || count(&log, "a handshake from") >= 3).await;
        // On a busy machine, a node may rightly warn that it was frozen.
        let warnings = log.warnings();
        assert!(!warnings.iter().any(|line| line.contains("handshake")), "{warnings:?}");
    }

    #[tokio::test]
    async fn the_handshake_of_a_stranger_is_reported() {
        let (log, _guard) = Logged::at(Level::WARN);
        let node = start("a", secret(), "127.0.0.1:0", &[]).await;
        let stranger =
            start("b", Secret::generate(), "127.0.0.1:0", &node.members()[0].addresses).await;
        let warning = format!("a handshake from {} has failed", stranger.members()[0].addresses[0]);
        until("the warning", || count(&log, &warning) > 0).await;
    }
}
