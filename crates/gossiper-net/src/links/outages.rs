//! Remembers why the connection to each member has failed, and when it last worked.
//!
//! This is a record for operators. It affects connections in one way: a node doesn't dial back to the known twin of a
//! connected member.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossiper_member::cluster::links::{DIAL_TIMEOUT, IDLE_TIMEOUT};
use gossiper_member::cluster::members::Status;
use gossiper_member::format::greeting::{Greeting, RELEASE};

use super::cause::{Cause, detail};

/// Outages count as recent for this long.
const RECENT: Duration = Duration::from_secs(600);
/// How many recent outages of a member are counted.
const COUNTED_MAX: usize = 100;
/// If a peer that has refused this node does so again within this time, the new connection has never worked.
/// A peer that dials decides only after this node has accepted the connection.
const REFUSED_WITHIN: Duration = Duration::from_secs(3);
/// The connection to a process that has ended times out well within this time.
const DEAD_WITHIN: Duration = IDLE_TIMEOUT.saturating_mul(2);
/// A node without a connection dials again at most ten seconds after each timeout. This covers two attempts.
const DIALS_WITHIN: Duration = DIAL_TIMEOUT.saturating_mul(4);
/// Stands for the release of a member whose greeting names none.
const UNNAMED_RELEASE: &str = "0.13.0 or earlier";

/// The recent history of a node's connection to a member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Health {
    /// Why the member is unreachable. For a member that is up: that two nodes have its name, or else the
    /// cause of its last recent outage.
    pub cause: Option<Cause>,
    /// For an unreachable member: when it last worked, unless that was before this node's start.
    pub last_worked: Option<Instant>,
    /// How often this node has lost the member in the last ten minutes.
    pub outages: usize,
    /// The member's release, if it differs from this node's, such as `0.15.0` or `0.13.0 or earlier`. A node knows only the
    /// releases of the members that it has a [direct](crate::MemberStatus::is_direct) connection to.
    pub version: Option<Arc<str>>,
}

/// One start of a member.
#[derive(Clone, Debug)]
pub(super) struct Run {
    incarnation: u64,
    /// The first address that it advertises, or else the one that it sends from.
    address: Arc<str>,
    /// See [`Health::version`].
    version: Option<Arc<str>>,
}

impl Run {
    pub(super) fn of(greeting: &Greeting) -> Self {
        let address =
            greeting.member.addresses.first().map_or("an unknown address", String::as_str);
        let release = greeting.release.as_deref().unwrap_or(UNNAMED_RELEASE);
        let version = (release != RELEASE).then(|| detail(release));
        Self { incarnation: greeting.incarnation, address: detail(address), version }
    }

    /// A run that has knocked from this address.
    pub(super) fn at(incarnation: u64, from: SocketAddr) -> Self {
        Self { incarnation, address: canonical(from).to_string().into(), version: None }
    }
}

/// The first and the last time that something was seen.
#[derive(Clone, Copy, Debug)]
struct Span {
    first: Instant,
    last: Instant,
}

impl Span {
    fn extended(span: Option<Self>, now: Instant) -> Self {
        Self { first: span.map_or(now, |span| span.first), last: now }
    }

    fn goes_on(self, now: Instant) -> bool {
        now - self.last < DIALS_WITHIN
    }
}

#[derive(Debug)]
struct Open {
    connection: usize,
    since: Instant,
    run: Run,
}

/// A run whose connections lose against those of another run with its name.
///
/// After a restart, that happens once, or until the dead connection has timed out. If it goes on, both run.
#[derive(Debug)]
struct Rival {
    winner: Arc<str>,
    loser: Run,
    lost: Span,
}

impl Rival {
    fn is_running(&self, now: Instant) -> bool {
        self.lost.last - self.lost.first > DEAD_WITHIN && self.lost.goes_on(now)
    }
}

#[derive(Debug, Default)]
struct Record {
    open: Option<Open>,
    /// The last failure, and its time.
    failure: Option<(Cause, Instant)>,
    /// When the last connection began. An earlier failure says nothing about the present.
    connected_at: Option<Instant>,
    /// When the last connection that worked has ended.
    worked_until: Option<Instant>,
    /// When the first dial since the last connection has failed.
    failing_since: Option<Instant>,
    outages: VecDeque<Instant>,
    rival: Option<Rival>,
    /// The addresses of the last failed dial. [`Outages::heard`] has an entry for each.
    dialed: Vec<SocketAddr>,
}

impl Record {
    /// Returns whether these are two runs that have both been running for a while.
    fn note_loss(&mut self, winner: Run, loser: Run, now: Instant) -> bool {
        if winner.incarnation == loser.incarnation {
            return false;
        }
        let before = self.rival.take().filter(|it| it.loser.incarnation == loser.incarnation);
        let lost = Span::extended(before.map(|it| it.lost), now);
        self.rival.insert(Rival { winner: winner.address, loser, lost }).is_running(now)
    }
}

/// The records of all members, including this node, and of the nodes to join, by name.
#[derive(Debug)]
pub(super) struct Outages {
    started: Instant,
    records: HashMap<String, Record>,
    /// When handshakes have come from the addresses that this node fails to reach.
    heard: HashMap<SocketAddr, Option<Span>>,
    /// Why the last discovery probe at each host in `--join` has failed.
    probes: HashMap<String, Cause>,
    /// When this node last refused a node at each address for its age. A probe only makes such a seed dial back, and be refused again.
    outdated: HashMap<SocketAddr, Instant>,
    /// When a member last said that it talks to another node with this node's name.
    displaced: Option<Instant>,
    /// When a host last refused this node's probes in the way that it refuses a twin's.
    probe_refused: Option<Instant>,
    /// Why this node can't store messages. The text is empty if the error is unknown.
    pub(super) storage_error: Option<Arc<str>>,
}

impl Outages {
    pub(super) fn new(me: &Greeting, started: Instant) -> Self {
        let (records, heard, probes, outdated) = Default::default();
        let (displaced, probe_refused, storage_error) = Default::default();
        let mut outages = Self {
            started,
            records,
            heard,
            probes,
            outdated,
            displaced,
            probe_refused,
            storage_error,
        };
        // A twin that knocks here is left out, like the twin of a connected member.
        outages.on_connected(&me.member.name, Run::of(me), 0, started);
        outages
    }

    /// Forgets the nodes that are neither members nor still dialed, once they may be half of all.
    pub(super) fn prune(&mut self, members: usize, is_member: impl Fn(&str) -> bool, now: Instant) {
        if self.records.len() <= 2 * members {
            return;
        }
        let is_dialed = |it: &Record| it.failure.as_ref().is_some_and(|it| now - it.1 < RECENT);
        for (_, gone) in self.records.extract_if(|name, it| !is_member(name) && !is_dialed(it)) {
            gone.dialed.iter().for_each(|address| _ = self.heard.remove(address));
        }
    }

    /// A run of a member has a connection now.
    pub(super) fn on_connected(&mut self, name: &str, run: Run, connection: usize, now: Instant) {
        let record = self.records.entry(name.to_owned()).or_default();
        let old = record.open.replace(Open { connection, since: now, run: run.clone() });
        (record.connected_at, record.failing_since) = (Some(now), None);
        record.dialed.drain(..).for_each(|address| _ = self.heard.remove(&address));
        if let Some(old) = old {
            record.note_loss(run, old.run, now);
        }
    }

    /// A run of a member has knocked, or its connection has lost against an open one. Returns whether another run
    /// with its name is connected, and both have been running for a while.
    pub(super) fn on_left_out(&mut self, name: &str, run: Run, now: Instant) -> bool {
        let Some(record) = self.records.get_mut(name) else { return false };
        let winner = record.open.as_ref().map(|open| open.run.clone());
        winner.is_some_and(|winner| record.note_loss(winner, run, now))
    }

    /// Says so if two running nodes have this name.
    pub(super) fn same_name(&self, name: &str, now: Instant) -> Option<Cause> {
        let rival = self.records.get(name)?.rival.as_ref().filter(|it| it.is_running(now))?;
        Some(Cause::SameName([rival.winner.clone(), rival.loser.address.clone()]))
    }

    /// A connection has ended. There is no cause if this node has closed it, or if the member is still up.
    pub(super) fn on_closed(
        &mut self,
        name: &str,
        connection: usize,
        cause: Option<Cause>,
        now: Instant,
    ) {
        self.note_displacement(cause.as_ref(), now);
        let Some(record) = self.records.get_mut(name) else { return };
        let Some(open) = record.open.take_if(|open| open.connection == connection) else { return };
        let is_refused_again = now - open.since < REFUSED_WITHIN
            && cause.as_ref().is_some_and(Cause::is_refusal)
            && record.failure.as_ref().is_some_and(|(last, _)| last.is_refusal());
        let has_worked = !is_refused_again;
        if has_worked {
            record.worked_until = Some(now);
        }
        // The connection that replaces this one is on its way.
        let Some(cause) = cause.filter(|cause| *cause != Cause::Replaced) else { return };
        record.failure = Some((cause, now));
        if has_worked {
            record.outages.truncate(COUNTED_MAX - 1);
            record.outages.push_front(now);
        }
    }

    /// A handshake has come from this address. Anyone can forge it, so it is only a hint.
    pub(super) fn on_handshake(&mut self, from: SocketAddr, now: Instant) {
        if let Some(span) = self.heard.get_mut(&canonical(from)) {
            *span = Some(Span::extended(span.filter(|span| span.goes_on(now)), now));
        }
    }

    /// Dialing a node has failed. `dialed` has those of its addresses that no other member has. With `has_other_secret`,
    /// a node with another secret has answered. That may be the member, if it is known to run.
    pub(super) fn on_failed(
        &mut self,
        name: &str,
        cause: Cause,
        dialed: Vec<SocketAddr>,
        has_other_secret: bool,
        now: Instant,
    ) {
        self.note_displacement(Some(&cause), now);
        let record = self.records.entry(name.to_owned()).or_default();
        if record.open.is_some() {
            return;
        }
        for old in record.dialed.iter().filter(|old| !dialed.contains(old)) {
            self.heard.remove(old);
        }
        let (mut is_heard, mut is_quiet) = (false, !dialed.is_empty());
        for &address in &dialed {
            // A node that has just started is heard a moment before it is connected.
            let is_lasting = |it: Span| it.goes_on(now) && now - it.first >= IDLE_TIMEOUT;
            let span = *self.heard.entry(address).or_default();
            is_heard |= span.is_some_and(is_lasting);
            is_quiet &= !span.is_some_and(|it| it.goes_on(now));
        }
        record.dialed = dialed;
        let failing_for = now - *record.failing_since.get_or_insert(now);
        let cause =
            match (cause, record.failure.as_ref().filter(|it| Some(it.1) >= record.connected_at)) {
                (Cause::NoAnswer, _) if is_heard && has_other_secret => Cause::Stranger,
                (Cause::NoAnswer, _) if is_heard => Cause::OneWay,
                (Cause::NoAnswer | Cause::Closed, Some((Cause::Stopped, _))) => Cause::Stopped,
                (Cause::NoAnswer, _) if !is_quiet => Cause::Silent,
                // Dials cross, and a member may still have the connection to this node's last run.
                (Cause::Replaced, _) if failing_for <= DEAD_WITHIN => return,
                (cause, _) => cause,
            };
        record.failure = Some((cause, now));
    }

    fn note_displacement(&mut self, cause: Option<&Cause>, now: Instant) {
        if cause == Some(&Cause::LocalSameName) {
            self.displaced = Some(now);
        }
    }

    /// Whether members talk to another node with this node's name.
    pub(super) fn is_displaced(&self, now: Instant) -> bool {
        let is_recent = |at: Instant| now - at < DIALS_WITHIN;
        // A node that restarts slowly refuses probes, too. So refusals count only at a node without connections.
        // The local node's own record is always open.
        let is_alone = || self.records.values().filter(|it| it.open.is_some()).count() <= 1;
        self.displaced.is_some_and(is_recent)
            || self.probe_refused.is_some_and(is_recent) && is_alone()
    }

    /// This node has refused a node at this address, because its release is too old.
    pub(super) fn on_outdated(&mut self, from: SocketAddr, now: Instant) {
        self.outdated.retain(|_, at| now - *at < DIALS_WITHIN);
        self.outdated.insert(canonical(from), now);
    }

    /// Whether that has happened recently.
    pub(super) fn is_outdated(&self, address: SocketAddr, now: Instant) -> bool {
        self.outdated.get(&canonical(address)).is_some_and(|&at| now - at < DIALS_WITHIN)
    }

    /// A discovery probe has failed for this cause, or none was needed.
    pub(super) fn on_probed(&mut self, host: &str, cause: Option<Cause>, now: Instant) {
        if cause == Some(Cause::LocalSameName) {
            self.probe_refused = Some(now);
        }
        match cause {
            Some(cause) => self.probes.insert(host.to_owned(), cause),
            None => self.probes.remove(host),
        };
    }

    /// The last failure of a seed, which is written as `host:port` or `name@host:port`.
    pub(super) fn seed_failure(&self, seed: &str) -> Option<Cause> {
        match seed.split_once('@') {
            Some((name, _)) => Some(self.records.get(name)?.failure.as_ref()?.0.clone()),
            None => self.probes.get(seed).cloned(),
        }
    }

    /// The health of another member. In a sparse cluster, a node connects to only some members.
    pub(super) fn health(&self, status: Status<'_>, is_sparse: bool, now: Instant) -> Health {
        let (name, unknown) = (&status.member.name, Record::default());
        let record = self.records.get(name).unwrap_or(&unknown);
        let outages = record.outages.iter().filter(|&&at| now - at < RECENT).count();
        let failure = |is_relevant: &dyn Fn(Instant) -> bool| {
            record.failure.as_ref().filter(|it| is_relevant(it.1)).map(|it| it.0.clone())
        };
        let same_name = self.same_name(name, now);
        if status.is_up {
            let cause = same_name.or_else(|| failure(&|_| outages > 0));
            let version = record.open.as_ref().and_then(|open| open.run.version.clone());
            return Health { cause, last_worked: None, outages, version };
        }
        // In a large cluster, a member also works without a connection to this node.
        let last_worked = match is_sparse {
            true => Some(status.since).filter(|&since| since > self.started),
            false => record.worked_until,
        };
        let cause = (self.storage_error.as_ref().map(|_| Cause::LocalNotStoring))
            .or(same_name)
            .or_else(|| {
                failure(&|at| Some(at) >= record.connected_at && !(is_sparse && at < status.since))
            })
            .or((is_sparse && status.member.is_down).then_some(Cause::Reported));
        Health { cause, last_worked, outages, version: None }
    }
}

/// A socket for both IP versions reports IPv4 addresses in the form of IPv6.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests;
