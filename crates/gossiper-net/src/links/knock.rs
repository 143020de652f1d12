//! Finds nodes whose keys are unknown.
//!
//! iroh only dials keys. So this node *knocks*: it begins a handshake whose first packet has its own
//! key, signed with the cluster's secrets. A member doesn't answer that, but dials back. This needs no
//! other port, and admits no node: the new connection is checked like any other.
//!
//! A knock can also ask who is at an address. The member there then knocks back with an *echo*, which has its key and
//! the token of the question. That works whether the two nodes are connected or not.

use std::collections::{BTreeSet, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use gossiper_member::cluster::members::Key;
use iroh::endpoint::ConnectOptions;
use iroh::{EndpointAddr, PublicKey, SecretKey, Signature, TransportAddr};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::Links;
use crate::admission::to_key;
use crate::codec::ALPN;
use crate::storage::random;

/// How the protocol name of a knock begins. The key and a proof follow.
const KNOCK: &[u8] = b"gossiper/from/";
/// How the protocol name begins that a node without connections adds. Its incarnation follows, signed with
/// its key, so that an overheard knock can't be made to look like a restart.
const RUN: &[u8] = b"gossiper/run/";
/// How the protocol name begins that asks for an echo. A token follows.
const WHO: &[u8] = b"gossiper/who/";
/// How the protocol name of an echo begins. The token follows, signed with the sender's key.
const ECHO: &[u8] = b"gossiper/echo/";
/// How many addresses of a seed a node asks at once, and how many echoes it sends at once.
const QUESTIONS_MAX: usize = 16;
pub(super) const ECHOES_MAX: usize = 64;
/// How long a node knocks. QUIC would repeat the packet after a second.
const KNOCK_TIME: Duration = Duration::from_millis(900);
/// How often it looks a name up, at first and at last.
const LOOKUP_INTERVAL: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));
/// How many nodes it dials back at once, each at up to two addresses.
/// Anyone can repeat a knock that was overheard.
const CALLERS_MAX: usize = 32;
/// When all nodes start at once, it takes a while until DNS knows them.
const WARNS_AFTER: Duration = Duration::from_secs(10);

/// Up to eight addresses, at random. A name can stand for a thousand nodes, and one is enough.
fn some_of(addresses: impl Iterator<Item = TransportAddr>) -> Vec<TransportAddr> {
    addresses.collect::<HashSet<_>>().into_iter().take(8).collect()
}

/// The number in a protocol name that begins with this prefix.
fn number_in(name: &[u8], prefix: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(name.strip_prefix(prefix)?.try_into().ok()?))
}

/// The same for a name that ends with a signature, if this key has made it.
fn signed_number_in(name: &[u8], prefix: &[u8], key: &[u8; 32]) -> Option<u64> {
    let (text, signature) = name.split_last_chunk()?;
    let number = number_in(text, prefix)?;
    PublicKey::from_bytes(key).ok()?.verify(text, &Signature::from_bytes(signature)).ok()?;
    Some(number)
}

impl Links {
    /// Knocks at the addresses of a host, again and again, except those of connected members. So parts
    /// of a cluster that have started apart find each other.
    pub(super) async fn discover(self, host: String) {
        let (mut interval, mut warns_at) = (LOOKUP_INTERVAL.0, Some(Instant::now() + WARNS_AFTER));
        loop {
            let connected = self.members().into_iter().filter(|member| member.is_connected);
            let known =
                connected.flat_map(|member| member.addresses).filter_map(|it| it.parse().ok());
            let known: BTreeSet<_> = known.map(TransportAddr::Ip).collect();
            let trouble = match self.clone().resolve(host.clone()).await {
                Ok(found) if found.iter().all(|address| known.contains(address)) => None,
                Ok(found) => Some(
                    match self
                        .knock(some_of(found.into_iter().filter(|it| !known.contains(it))))
                        .await
                    {
                        true => format!(
                            "a node at {host} has another secret, or is too old to be joined without its name"
                        ),
                        false => {
                            format!("no node answers at {host}, or a member has this node's name")
                        }
                    },
                ),
                Err(error) => Some(error),
            };
            match trouble.filter(|_| self.state().wires.is_empty()) {
                None => warns_at = Some(Instant::now() + LOOKUP_INTERVAL.1 + WARNS_AFTER),
                Some(why) if warns_at.take_if(|at| *at <= Instant::now()).is_some() => {
                    tracing::warn!("can't join, trying again: {why}");
                }
                Some(_) => {}
            }
            // A member answers only some knocks at once, so nodes that start together must drift apart.
            sleep(interval.mul_f64(0.5 + (random() % 100) as f64 / 200.0)).await;
            interval = (interval * 3 / 2).min(LOOKUP_INTERVAL.1);
        }
    }

    /// Returns whether any of these nodes didn't understand the knock.
    pub(super) async fn knock(&self, addresses: impl IntoIterator<Item = TransportAddr>) -> bool {
        let incarnation = self.state().links.calling_incarnation();
        self.knock_with(addresses, incarnation.map(|it| self.signed(RUN, it))).await
    }

    /// Asks for an echo from some of these addresses, each with its token.
    pub(super) fn ask_who_is_at(&self, addresses: Vec<(SocketAddr, u64)>) {
        for (address, token) in HashSet::<_>::from_iter(addresses).into_iter().take(QUESTIONS_MAX) {
            let (links, name) = (self.clone(), [WHO, &token.to_le_bytes()].concat());
            self.spawn(async move {
                _ = links.knock_with([TransportAddr::Ip(address)], Some(name)).await
            });
        }
    }

    fn echo(&self, to: SocketAddr, token: u64) {
        let Ok(turn) = self.0.echoes.clone().try_acquire_owned() else { return };
        let links = self.clone();
        self.spawn(async move {
            links.knock_with([TransportAddr::Ip(to)], Some(links.signed(ECHO, token))).await;
            drop(turn);
        });
    }

    /// A protocol name with a number, and with this node's signature.
    fn signed(&self, prefix: &[u8], number: u64) -> Vec<u8> {
        let text = [prefix, &number.to_le_bytes()].concat();
        [&text[..], &self.0.endpoint.secret_key().sign(&text).to_bytes()].concat()
    }

    /// `purpose` is a further protocol name.
    async fn knock_with(
        &self,
        addresses: impl IntoIterator<Item = TransportAddr>,
        purpose: Option<Vec<u8>>,
    ) -> bool {
        let key = to_key(&self.0.endpoint.id());
        let proofs = self.0.admission.proofs(&key.0);
        let mut names = Vec::from_iter(proofs.iter().map(|proof| [KNOCK, &key.0, proof].concat()));
        names.extend(purpose);
        let knocks = addresses.into_iter().filter(|_| !proofs.is_empty()).map(|address| {
            // iroh dials all addresses that it has ever had for a key, so each gets its own.
            let nobody = blake3::hash(format!("{address:?}").as_bytes());
            let to = EndpointAddr::from_parts(
                SecretKey::from_bytes(nobody.as_bytes()).public(),
                [address],
            );
            let options = ConnectOptions::new().with_additional_alpns(names.clone());
            let endpoint = self.0.endpoint.clone();
            timeout(KNOCK_TIME, async move {
                endpoint.connect_with_opts(to, ALPN, options).await.ok()?.await.err()
            })
        });
        JoinSet::from_iter(knocks)
            .join_all()
            .await
            .iter()
            .any(|answer| matches!(answer, Ok(Some(_))))
    }

    /// If these protocol names are the knock of a member, answers it and returns `true`.
    pub(crate) fn answer_knock(&self, names: &[impl AsRef<[u8]>], from: SocketAddr) -> bool {
        let proved = |name: &[u8]| match name.strip_prefix(KNOCK)?.as_chunks() {
            (&[key, proof], []) => self.0.admission.is_proved(&key, &[proof]).then_some(key),
            _ => None,
        };
        let names = names.iter().map(AsRef::as_ref);
        let Some(key) = names.clone().find_map(proved) else { return false };
        let named = |prefix| names.clone().find(|name| name.starts_with(prefix));
        let signed = |prefix| signed_number_in(named(prefix)?, prefix, &key);
        if let Some(token) = named(WHO).and_then(|name| number_in(name, WHO)) {
            if key == to_key(&self.0.endpoint.id()).0 {
                // The question has come back through NAT. A twin with this node's name and key has other tokens.
                self.note_answer(token, Key(key));
            } else {
                self.echo(from, token);
            }
            return true;
        } else if let Some(token) = signed(ECHO) {
            self.note_answer(token, Key(key));
            return true;
        }
        let incarnation = signed(RUN);
        let (mut state, caller) = (self.state(), (Key(key), from));
        let calls = state.callers.iter().filter(|other| other.0 == caller.0).count();
        if state.links.answers_call(caller.0, incarnation)
            && calls < 2
            && state.callers.len() < CALLERS_MAX
            && state.callers.insert(caller)
        {
            let links = self.clone();
            self.spawn(async move {
                let answer = links.attempt_with(caller.0, &[TransportAddr::Ip(from)].into()).await;
                tracing::debug!(%from, ?answer, "answered a discovery probe");
                links.state().callers.remove(&caller);
            });
        }
        true
    }
}
