//! An endpoint that only connects to the cluster.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, iter};

use gossiper_member::model::memory_limit::MemoryLimit;
use iroh::endpoint::{
    BindOpts, Incoming, IncomingAddr, MtuDiscoveryConfig, PortmapperConfig, QuicTransportConfig,
    QuicTransportConfigBuilder, VarInt, presets,
};
use iroh::protocol::{IncomingFilterOutcome, Router, RouterBuilder};
use iroh::{Endpoint, EndpointId, NetReportConfig, RelayMode, SecretKey};
use tokio::time::sleep;

use crate::links::Links;
use crate::{ALPN, Gossiper};

/// How many bytes may be in flight from a node, until it has proved that it is a member.
const GREETING_WINDOW: u32 = 64 << 10;

/// How many handshakes a node begins per `HANDSHAKE_PERIOD` for addresses that may be forged. Both are
/// guesses. Further peers must first prove their address, which takes them one round trip.
const UNPROVEN_HANDSHAKES_MAX: u32 = 256;
const HANDSHAKE_PERIOD: Duration = Duration::from_secs(10);

/// The round trip that QUIC assumes until it has measured one (RFC 9002, section 6.2.2).
pub(crate) const INITIAL_RTT: Duration = Duration::from_millis(333);

/// The same for a node that closes its own endpoint.
///
/// An endpoint closes only when each unanswered handshake has drained, which takes nine of these round trips (RFC 9000,
/// section 10.2). Dials to members that are down and all discovery probes stay unanswered, so the usual value would add three
/// seconds to most shutdowns. The price is that the first packet of a handshake is repeated after 150 ms, not after a second.
pub(crate) const OWN_INITIAL_RTT: Duration = Duration::from_millis(50);

/// How often, and how many times, a stopped node checks whether its port is free. The wait needs an end, because
/// another program may have taken the port meanwhile. It counts attempts, so it lasts longer on a busy machine.
const RELEASE_POLL: Duration = Duration::from_millis(2);
const RELEASE_POLLS_MAX: usize = 500;

/// How an [`addressee`] begins. It is part of the protocol.
const ADDRESSEE: &[u8] = b"gossiper/to/";

/// Creates an iroh endpoint for data centers. It uses no relay, no discovery, and no other external
/// server. An application that already has an endpoint can use that instead. It should then limit
/// how many streams a peer may open, because outsiders can fill the buffers before they are
/// refused.
///
/// `[::]` stands for all IPv4 addresses, and for all IPv6 addresses if the machine has IPv6.
///
/// # Errors
///
/// If the address is already in use.
pub async fn endpoint(key: SecretKey, listen: SocketAddr) -> io::Result<Endpoint> {
    bind(key, listen, INITIAL_RTT).await
}

pub(crate) async fn bind(
    key: SecretKey,
    listen: SocketAddr,
    initial_rtt: Duration,
) -> io::Result<Endpoint> {
    let failed = |error: &(dyn std::error::Error + 'static)| {
        // iroh's own text leaves out the reason, such as "Address already in use".
        let cause = iter::successors(error.source(), |it| it.source()).last().unwrap_or(error);
        let kind = cause.downcast_ref().map_or(io::ErrorKind::Other, io::Error::kind);
        io::Error::new(kind, format!("can't listen for nodes on {listen}: {cause}"))
    };
    // If P-384 is offered, rustls takes it, and spends milliseconds per handshake. X25519 is as strong
    // as the nodes' keys.
    let mut crypto = iroh::tls::default_provider();
    Arc::make_mut(&mut crypto).kx_groups.retain(|group| group.name().as_str() == Some("X25519"));
    // Without this, iroh also listens on all addresses of the other IP version.
    let builder = Endpoint::builder(presets::Minimal).clear_ip_transports();
    let builder = if listen.ip() == Ipv6Addr::UNSPECIFIED {
        builder
            .bind_addr_with_opts(listen, BindOpts::default().set_is_required(false))
            .and_then(|builder| builder.bind_addr((Ipv4Addr::UNSPECIFIED, listen.port())))
    } else {
        builder.bind_addr(listen)
    };
    builder
        .map_err(|error| failed(&error))?
        .secret_key(key)
        .crypto_provider(crypto)
        .transport_config(transport(initial_rtt).build())
        .relay_mode(RelayMode::Disabled)
        .portmapper_config(PortmapperConfig::Disabled)
        .net_report_config(NetReportConfig::minimal())
        .bind()
        .await
        .map_err(|error| failed(&error))
}

/// Closes an endpoint of the node's own, and waits until its ports are free.
///
/// iroh closes a socket in a background thread, after the last clone of the endpoint is dropped, and doesn't say when it
/// has. So this function tries to bind each address.
pub(crate) async fn release(endpoint: Endpoint) {
    let sockets = endpoint.bound_sockets();
    endpoint.close().await;
    drop(endpoint);
    let is_bound = |address: &SocketAddr| {
        UdpSocket::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    };
    for _ in 0..RELEASE_POLLS_MAX {
        if !sockets.iter().any(is_bound) {
            return;
        }
        sleep(RELEASE_POLL).await;
    }
}

/// How many bytes may be in flight from a member.
pub(crate) fn window(limit: MemoryLimit) -> VarInt {
    VarInt::from_u32(limit.window_bytes() as u32)
}

/// The settings for both ends of a connection.
pub(crate) fn transport(initial_rtt: Duration) -> QuicTransportConfigBuilder {
    // With a step of over half the range, the first probe has the full size, and usually is the last.
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.minimum_change(127);
    QuicTransportConfig::builder()
        .initial_rtt(initial_rtt)
        .mtu_discovery_config(Some(mtu))
        // A node needs a single stream. Outsiders could fill the buffers of others.
        .max_concurrent_bidi_streams(0_u8.into())
        .max_concurrent_uni_streams(1_u8.into())
        // Nodes send no datagrams, and outsiders could fill their buffer, too.
        .datagram_receive_buffer_size(None)
        .stream_receive_window(window(MemoryLimit::default()))
        .receive_window(GREETING_WINDOW.into())
}

/// An extra protocol name, which asks all nodes but this one to ignore a handshake. It isn't
/// encrypted, so it has only the beginning of the key.
pub(crate) fn addressee(id: EndpointId) -> Vec<u8> {
    [ADDRESSEE, &id.as_bytes()[..4]].concat()
}

/// Keeps packets with forged addresses from filling the memory with handshakes (RFC 9000, section 8.1.2).
struct Handshakes {
    unproven_max: u32,
    period: Mutex<Period>,
}

struct Period {
    since: Instant,
    unproven: u32,
}

impl Handshakes {
    fn new(unproven_max: u32) -> Self {
        Self { unproven_max, period: Mutex::new(Period { since: Instant::now(), unproven: 0 }) }
    }

    fn admit(&self, is_proven: bool, now: Instant) -> IncomingFilterOutcome {
        if is_proven {
            return IncomingFilterOutcome::Accept;
        }
        let mut period = self.period.lock().unwrap_or_else(PoisonError::into_inner);
        if now >= period.since + HANDSHAKE_PERIOD {
            *period = Period { since: now, unproven: 0 };
        }
        if period.unproven == self.unproven_max {
            return IncomingFilterOutcome::Retry;
        }
        period.unproven += 1;
        IncomingFilterOutcome::Accept
    }
}

impl Gossiper {
    /// Returns a router that accepts connections for this node. Add your other protocols, and spawn it.
    ///
    /// Unlike a plain router, it ignores handshakes that are meant for another node. iroh dials all
    /// addresses of a node at once and takes the first answer, so an answer would hide that node.
    /// Nodes often share an address: for example, every Docker host has 172.17.0.1.
    ///
    /// It also lets nodes join that [don't know this one's name](crate::Address::any).
    #[must_use]
    pub fn router(&self, endpoint: Endpoint) -> RouterBuilder {
        let filter = filter(endpoint.id(), self.0.links.clone());
        Router::builder(endpoint).incoming_filter(Arc::new(filter)).accept(ALPN, self.clone())
    }
}

/// Decides what becomes of each handshake at the endpoint `me`, and answers discovery probes.
pub(crate) fn filter(
    me: EndpointId,
    links: Links,
) -> impl Fn(&Incoming) -> IncomingFilterOutcome + Send + Sync {
    let (me, handshakes) = (addressee(me), Handshakes::new(UNPROVEN_HANDSHAKES_MAX));
    move |incoming| {
        let names = incoming.decrypt().and_then(|packet| packet.alpns());
        let names = Vec::from_iter(names.into_iter().flatten().map_while(Result::ok));
        if names.iter().any(|name| name.starts_with(ADDRESSEE) && *name != me) {
            return IncomingFilterOutcome::Ignore;
        }
        if let IncomingAddr::Ip(from) = incoming.remote_addr() {
            links.on_handshake(from);
            if let Some(outcome) = links.answer_knock(&names, from) {
                return outcome;
            }
        }
        handshakes.admit(incoming.remote_addr_validated(), Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use iroh::EndpointAddr;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_peer_gets_a_single_stream_and_no_datagrams() {
        let local = "127.0.0.1:0".parse().unwrap();
        let a = endpoint(SecretKey::from_bytes(&[1; 32]), local).await.unwrap();
        let b = endpoint(SecretKey::from_bytes(&[2; 32]), local).await.unwrap();
        a.set_alpns(vec![b"test".to_vec()]);
        let address = EndpointAddr::new(a.id()).with_ip_addr(a.bound_sockets()[0]);
        let accept = async { a.accept().await.unwrap().await.unwrap() };
        let (connection, _accepted) = tokio::join!(b.connect(address, b"test"), accept);
        let connection = connection.unwrap();
        let _first = connection.open_uni().await.unwrap();
        let moment = Duration::from_millis(200);
        assert!(timeout(moment, connection.open_uni()).await.is_err());
        assert!(timeout(moment, connection.open_bi()).await.is_err());
        assert_eq!(connection.max_datagram_size(), None);
    }

    #[test]
    fn a_flood_of_handshakes_must_prove_its_addresses() {
        use IncomingFilterOutcome::{Accept, Retry};
        let (handshakes, now) = (Handshakes::new(2), Instant::now());
        let outcomes = [false, true, false, false, true].map(|it| handshakes.admit(it, now));
        assert_eq!(outcomes, [Accept, Accept, Accept, Retry, Accept]);
        assert_eq!(handshakes.admit(false, now + HANDSHAKE_PERIOD), Accept);
    }

    #[tokio::test]
    async fn a_peer_that_must_prove_its_address_still_connects() {
        let local = "127.0.0.1:0".parse().unwrap();
        let a = endpoint(SecretKey::from_bytes(&[1; 32]), local).await.unwrap();
        let b = endpoint(SecretKey::from_bytes(&[2; 32]), local).await.unwrap();
        a.set_alpns(vec![b"test".to_vec()]);
        let address = EndpointAddr::new(a.id()).with_ip_addr(a.bound_sockets()[0]);
        let accept = async {
            loop {
                let incoming = a.accept().await.unwrap();
                if incoming.remote_addr_validated() {
                    return incoming.await.unwrap();
                }
                incoming.retry().unwrap();
            }
        };
        let (connection, accepted) = tokio::join!(b.connect(address, b"test"), accept);
        assert_eq!([connection.unwrap().remote_id(), accepted.remote_id()], [a.id(), b.id()]);
    }
}
