//! Which addresses a node tells others, and how it finds one of theirs that works.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use gossiper_member::cluster::links::{Failure, KEEP_ALIVE};
use gossiper_member::cluster::members::{ADDRESSES_MAX, Key};
use iroh::endpoint::{ConnectOptions, ConnectingError, ConnectionError, TransportErrorCode};
use iroh::{EndpointAddr, EndpointId, TransportAddr};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Links;
use super::cause::{Cause, detail};
use super::connect::Error;
use super::knock::Answer;
use super::lookup::look_up;
use crate::codec::ALPN;
use crate::endpoint::{addressee, transport};

/// With more members, keep-alives come half as often, because they are most of an idle node's work.
/// QUIC still retransmits lost ones in time.
const MEMBERS_MANY: usize = 32;

/// How long a node may take to connect with another key before the log calls it a stranger.
const OTHER_KEY_TIME: Duration = Duration::from_millis(500);

/// How long a slow name server delays the addresses that are known already.
const RESOLVE_DELAY: Duration = Duration::from_millis(500);

impl Links {
    pub(super) async fn dial(self, key: Key, hosts: Vec<String>) {
        if let Err(failure) = self.connect(key, &hosts).await {
            self.change(|links, now| links.failed(key, &hosts, &failure, now));
        }
    }

    pub(super) async fn connect(&self, key: Key, hosts: &[String]) -> Result<(), Failure> {
        let id =
            EndpointId::from_bytes(&key.0).map_err(|error| Failure::Other(error.to_string()))?;
        let mut lookups: JoinSet<_> =
            hosts.iter().map(|host| self.clone().resolve(host.clone())).collect();
        let (mut to, mut errors) = (EndpointAddr::new(id), Vec::new());
        let mut options = ConnectOptions::new();
        let (mut has_met_stranger, mut has_other_secret) = (false, false);
        loop {
            let deadline = Instant::now() + RESOLVE_DELAY;
            while let Ok(Some(Ok(lookup))) = timeout_at(deadline, lookups.join_next()).await {
                match lookup {
                    Ok(found) => to.addrs.extend(found),
                    Err(error) => errors.push(error),
                }
            }
            // Even without addresses, an application's endpoint may find the node.
            let attempt =
                timeout(self.0.timeouts.dial, self.attempt(to.clone(), options.clone())).await;
            let error = match attempt.map_err(Error::from).flatten() {
                Ok(()) => return Ok(()),
                Err(Error::Refused(reason)) => {
                    self.on_failed(&to, Cause::of_own_refusal(reason), false);
                    return Err(Failure::Refused(reason));
                }
                Err(Error::Io(error)) => error,
            };
            if is_wrong_key(&error) && !has_met_stranger {
                // The node may have its key from another secret.
                let name = self.state().links.dialed_name(key);
                let keys = name.iter().flat_map(|name| self.0.admission.keys_of(name));
                for other in keys.filter(|&other| other != key) {
                    let (links, at) = (self.clone(), to.addrs.clone());
                    self.spawn(async move { _ = links.attempt_with(other, &at).await });
                }
                let (answer, ()) =
                    tokio::join!(self.knock(to.addrs.clone()), sleep(OTHER_KEY_TIME));
                // At a shared address such as 172.17.0.1, the stranger is this node, which understands the knock.
                has_other_secret = answer == Answer::Stranger;
                // iroh also dials the addresses that it remembers.
                let endpoint =
                    self.endpoint().map_err(|error| Failure::Other(error.to_string()))?;
                let known = endpoint.remote_info(id).await;
                if hosts.len() == 1 && known.is_some_and(|known| known.addrs().count() == 1) {
                    self.on_failed(&to, Some(Cause::Stranger), true);
                    return Err(Failure::Stranger);
                }
                // The stranger may only have been faster than the right node.
                (has_met_stranger, options) =
                    (true, options.with_additional_alpns(vec![addressee(id)]));
                errors.push("a node there has another name or another secret".to_owned());
            } else if lookups.is_empty() {
                let cause = match errors.first() {
                    Some(unresolved) if to.is_empty() => {
                        Some(Cause::Unresolved(detail(unresolved)))
                    }
                    _ if is_wrong_key(&error) => Some(Cause::Stranger),
                    _ => Cause::of_error(&error),
                };
                self.on_failed(&to, cause, has_other_secret);
                errors.extend((errors.is_empty() || !to.is_empty()).then(|| error.to_string()));
                return Err(Failure::Other(errors.join("; ")));
            }
            if self.state().links.is_connected(key) {
                return Ok(());
            }
        }
    }

    pub(super) async fn attempt_with(
        &self,
        key: Key,
        at: &BTreeSet<TransportAddr>,
    ) -> Result<(), Error> {
        let id = EndpointId::from_bytes(&key.0).map_err(io::Error::other)?;
        let to = EndpointAddr::from_parts(id, at.clone());
        timeout(
            self.0.timeouts.dial,
            self.attempt(to, ConnectOptions::new().with_additional_alpns(vec![addressee(id)])),
        )
        .await?
    }

    async fn attempt(&self, to: EndpointAddr, options: ConnectOptions) -> Result<(), Error> {
        let are_many = self.state().links.members().others().count() > MEMBERS_MANY;
        let transport = transport(self.0.timeouts.initial_rtt)
            .keep_alive_interval(if are_many { 2 * KEEP_ALIVE } else { KEEP_ALIVE })
            .max_idle_timeout(self.0.timeouts.idle.try_into().ok());
        let options = options.with_transport_config(transport.build());
        let connecting = self.endpoint()?.connect_with_opts(to, ALPN, options).await;
        self.open(connecting.map_err(io::Error::other)?.await.map_err(io::Error::other)?).await
    }

    /// The addresses of a host, or the reason why this node can't dial it.
    pub(super) async fn resolve(self, host: String) -> Result<Vec<TransportAddr>, String> {
        if host.contains("://") {
            return Ok(host.parse().into_iter().map(TransportAddr::Relay).collect());
        }
        let found = look_up(&host).await;
        let found = found.map_err(|error| format!("DNS has no address for {host} ({error})"))?;
        let sockets = self.bound_sockets();
        let found = found
            .into_iter()
            .map(dialable)
            .filter(|to| sockets.iter().any(|own| own.is_ipv4() == to.is_ipv4()));
        let found: Vec<_> = found.map(TransportAddr::Ip).collect();
        if found.is_empty() {
            return Err(format!("listen on [::] to reach {host}, which has another IP version"));
        }
        Ok(found)
    }
}

/// Whether a handshake has failed because the node that answered has another key.
fn is_wrong_key(error: &io::Error) -> bool {
    // TLS's alerts bad_certificate, certificate_unknown, and unknown_ca (RFC 8446, section 6).
    let alerts = [42, 46, 48].map(TransportErrorCode::crypto);
    match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(ConnectingError::ConnectionError {
            source: ConnectionError::TransportError(error),
            ..
        }) => alerts.contains(&error.code),
        _ => false,
    }
}

/// As in other programs, `0.0.0.0` and `[::]` lead to this machine.
fn dialable(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(match address.ip().to_canonical() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    });
    address
}

/// The addresses that others should dial. In `given`, `0.0.0.0` and `[::]` stand for the endpoint's
/// own IP addresses.
pub(super) fn advertised(given: &[String], own: &EndpointAddr) -> Vec<String> {
    // If there are too many, most belong to containers and share a range, so the ranges take turns.
    // Bridges, whose addresses end in .1, come last.
    let mut turns = HashMap::new();
    let rank = |&address: &SocketAddr| {
        let (is_bridge, range) = match address.ip() {
            IpAddr::V4(ip) => (ip.octets()[3] == 1, ip.octets()[0].into()),
            IpAddr::V6(ip) => (ip.segments()[7] == 1, ip.segments()[0]),
        };
        (
            is_bridge,
            *turns.entry((is_bridge, range)).and_modify(|turn| *turn += 1).or_insert(0),
            address,
        )
    };
    let mut ranked: Vec<_> = own.ip_addrs().map(rank).collect();
    ranked.sort_unstable();
    let ranked = ranked.iter().map(|&(.., address)| address);
    let (mut hosts, mut addresses) = (Vec::new(), Vec::new());
    if given.is_empty() {
        hosts.extend(own.relay_urls().map(ToString::to_string));
        addresses.extend(ranked.clone());
    }
    for host in given {
        match host.parse::<SocketAddr>() {
            Ok(any) if any.ip().is_unspecified() => {
                addresses.extend(ranked.clone().map(|own| SocketAddr::new(own.ip(), any.port())));
            }
            _ => hosts.push(host.clone()),
        }
    }
    hosts.into_iter().chain(addresses.iter().map(ToString::to_string)).take(ADDRESSES_MAX).collect()
}
