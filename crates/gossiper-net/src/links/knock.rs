//! Finds nodes whose keys are unknown.
//!
//! iroh only dials keys. So this node *knocks*: it begins a handshake whose first packet has its own
//! key, signed with the cluster's secrets. A member doesn't answer that, but dials back. This needs no
//! other port, and admits no node: the new connection is checked like any other.
//!
//! A knock can also ask who is at an address. The member there then knocks back with an *echo*, which has its key and
//! the token of the question. That works whether the two nodes are connected or not.

use std::collections::{BTreeSet, HashSet};
use std::mem;
use std::net::SocketAddr;
use std::time::Duration;

use gossiper_member::cluster::members::Key;
use iroh::endpoint::{ConnectOptions, ConnectingError, ConnectionError, TransportErrorCode};
use iroh::protocol::IncomingFilterOutcome;
use iroh::{EndpointAddr, PublicKey, SecretKey, Signature, TransportAddr};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::Links;
use super::cause::{Cause, detail};
use super::outages::Run;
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
/// How long a node knocks. QUIC would repeat the packet after a second. A node with a
/// [shorter first round trip](crate::endpoint::OWN_INITIAL_RTT) repeats it twice, which does no harm.
const KNOCK_TIME: Duration = Duration::from_millis(900);
/// How often it looks a name up, at first and at last.
const LOOKUP_INTERVAL: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));
/// How many nodes it dials back at once, each at up to two addresses.
/// Anyone can repeat a knock that was overheard.
const CALLERS_MAX: usize = 32;
/// When all nodes start at once, it takes a while until DNS knows them.
const WARNS_AFTER: Duration = Duration::from_secs(10);

/// The answer to a knock's handshake.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Answer {
    /// A member dials back instead, and a node that is down says nothing either.
    None,
    /// The node doesn't understand the knock: it has another secret, or runs version 0.1.
    Stranger,
    /// The node knows another running node with this one's name.
    Refusal,
}

impl Answer {
    fn of(error: &ConnectingError) -> Self {
        match error {
            ConnectingError::ConnectionError {
                source: ConnectionError::ConnectionClosed(close),
                ..
            } if close.error_code == TransportErrorCode::CONNECTION_REFUSED => Self::Refusal,
            _ => Self::Stranger,
        }
    }
}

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
        let (mut last_answer, mut warned) = (Answer::None, None);
        loop {
            let connected = self.members().into_iter().filter(|member| member.is_connected);
            let known =
                connected.flat_map(|member| member.addresses).filter_map(|it| it.parse().ok());
            let known: BTreeSet<_> = known.map(TransportAddr::Ip).collect();
            let trouble = match self.clone().resolve(host.clone()).await {
                Ok(found) if found.iter().all(|address| known.contains(address)) => None,
                Ok(found) => {
                    let is_outdated = found.iter().any(|it| self.is_outdated(it));
                    let unknown = some_of(found.into_iter().filter(|it| !known.contains(it)));
                    let answer = self.knock(unknown).await;
                    Some(match (mem::replace(&mut last_answer, answer), answer) {
                        // A node that shuts down can refuse a single knock.
                        (Answer::Refusal, Answer::Refusal) => Cause::LocalSameName,
                        (_, Answer::Stranger) => Cause::Stranger,
                        _ if is_outdated => Cause::Outdated,
                        _ => Cause::Silent,
                    })
                }
                Err(error) => Some(Cause::Unresolved(detail(&error))),
            };
            // A node doesn't answer its own knock.
            let trouble = trouble.filter(|it| *it != Cause::Silent || !self.is_own_seed(&host));
            let is_alone = {
                let mut state = self.state();
                state.outages.on_probed(&host, trouble.clone(), Instant::now().into_std());
                state.wires.is_empty() && state.links.is_storing()
            };
            match trouble.filter(|_| is_alone) {
                None => warns_at = Some(Instant::now() + LOOKUP_INTERVAL.1 + WARNS_AFTER),
                Some(why) => {
                    // The first warning often has only silence to report, so a later answer gets another.
                    let is_news =
                        warns_at.is_none() && warned == Some(Cause::Silent) && why != Cause::Silent;
                    if is_news || warns_at.take_if(|at| *at <= Instant::now()).is_some() {
                        tracing::warn!("can't join {host}, trying again: {why}");
                        warned = Some(why);
                    }
                }
            }
            // A member answers only some knocks at once, so nodes that start together must drift apart.
            sleep(interval.mul_f64(0.5 + (random() % 100) as f64 / 200.0)).await;
            interval = (interval * 3 / 2).min(LOOKUP_INTERVAL.1);
        }
    }

    /// Returns the most telling answer of these nodes.
    pub(super) async fn knock(&self, addresses: impl IntoIterator<Item = TransportAddr>) -> Answer {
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
        [&text[..], &self.0.key.sign(&text).to_bytes()].concat()
    }

    /// `purpose` is a further protocol name.
    async fn knock_with(
        &self,
        addresses: impl IntoIterator<Item = TransportAddr>,
        purpose: Option<Vec<u8>>,
    ) -> Answer {
        let key = to_key(&self.0.key.public());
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
            let endpoint = self.endpoint();
            timeout(KNOCK_TIME, async move {
                endpoint.ok()?.connect_with_opts(to, ALPN, options).await.ok()?.await.err()
            })
        });
        let errors = JoinSet::from_iter(knocks).join_all().await.into_iter().flatten().flatten();
        errors.map(|error| Answer::of(&error)).max().unwrap_or(Answer::None)
    }

    /// If these protocol names are the knock of a member, answers it and returns what becomes of its handshake.
    pub(crate) fn answer_knock(
        &self,
        names: &[impl AsRef<[u8]>],
        from: SocketAddr,
    ) -> Option<IncomingFilterOutcome> {
        let proved = |name: &[u8]| match name.strip_prefix(KNOCK)?.as_chunks() {
            (&[key, proof], []) => self.0.admission.is_proved(&key, &[proof]).then_some(key),
            _ => None,
        };
        let names = names.iter().map(AsRef::as_ref);
        let key = names.clone().find_map(proved)?;
        let named = |prefix| names.clone().find(|name| name.starts_with(prefix));
        let signed = |prefix| signed_number_in(named(prefix)?, prefix, &key);
        if let Some(token) = named(WHO).and_then(|name| number_in(name, WHO)) {
            if key == to_key(&self.0.key.public()).0 {
                // The question has come back through NAT. A twin with this node's name and key has other tokens.
                self.note_answer(token, Key(key));
            } else {
                self.echo(from, token);
            }
            return Some(IncomingFilterOutcome::Ignore);
        } else if let Some(token) = signed(ECHO) {
            self.note_answer(token, Key(key));
            return Some(IncomingFilterOutcome::Ignore);
        }
        let incarnation = signed(RUN);
        let (mut state, caller) = (self.state(), (Key(key), from));
        // iroh would take a dial to the node that is connected already, and so replace a working connection.
        if incarnation.is_some_and(|it| state.is_twin(caller.0, Run::at(it, from))) {
            return Some(IncomingFilterOutcome::Reject);
        }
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
        Some(IncomingFilterOutcome::Ignore)
    }
}
