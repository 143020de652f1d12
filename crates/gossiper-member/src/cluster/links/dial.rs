//! Which nodes this one dials, and when.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::time::{Duration, Instant};

use super::{Links, Output, Reason};
use crate::cluster::members::{Key, Learned, Member, Members};

/// How long a node waits before it dials. The one with the higher number lets the other one try
/// first. After each failure, the time doubles.
const DIAL_DELAY: Duration = Duration::from_millis(50);
const DIAL_DELAY_HIGHER: Duration = Duration::from_secs(1);
const DIAL_DELAY_MAX: Duration = Duration::from_secs(10);
/// For this long after a restart, a node lets no other one try first. They may not have noticed that their
/// connections to its last run are dead. A new node waits, because dials that cross lose the first frames.
const STARTING: Duration = Duration::from_secs(2);
/// How long a node waits after it has refused the other one. When that has been upgraded, it dials.
const REFUSED_DELAY: Duration = Duration::from_secs(60);
/// A node dials one member at a time. If a hundred nodes dial all others at once, each pair shakes
/// hands twice, and handshakes time out. A member may be down, so the next one waits for at most
/// this time, plus four times as long as the last successful dial took.
const PATIENCE: Duration = Duration::from_millis(200);
/// A dial that took longer has probably waited for the other node to start.
const DIAL_TIME_MAX: Duration = Duration::from_millis(500);
/// A member that is away for less than this is probably restarting. It is a guess.
const RESTART_TIME: Duration = Duration::from_secs(60);

/// All nodes of a large cluster may join the same member. While it is down, they wait this much
/// longer per member.
const JOIN_DELAY: Duration = Duration::from_millis(100);
/// How many members a node tries at once that it can't reach, although the others can.
const DOUBTED_MAX: usize = 4;

/// Why dialing a node has failed.
#[derive(Clone, Debug)]
pub enum Failure {
    /// This node has refused the connection itself, and has said why.
    Refused(Reason),
    /// The node there has another key.
    Stranger,
    /// The system's or the other node's error.
    Other(String),
}

/// A node that this one dials whenever there is no connection.
#[derive(Debug, Default)]
pub(super) struct Dial {
    name: Option<String>,
    /// Addresses from [`Links::join`].
    joined: BTreeSet<String>,
    /// When to dial next. `None` while the host dials, and while there is a connection.
    at: Option<Instant>,
    /// When the first attempt began, while it runs. Retries never delay other dials.
    since: Option<Instant>,
    /// How often it has failed since the last connection.
    failures: u32,
    /// Whether there has been a connection since this node started.
    was_connected: bool,
    /// When it first failed since the last connection.
    failing_since: Option<Instant>,
    /// Whether the log has had a warning since the last connection.
    has_warned: bool,
    /// In a large cluster: the node isn't needed at the moment.
    is_spare: bool,
    /// After how many failures this node next says that the member is down.
    reports_at: u32,
}

impl Dial {
    fn member<'a>(&self, key: Key, members: &'a Members) -> Option<&'a Member> {
        members.get(self.name.as_ref()?).filter(|member| member.key == key && !member.has_left)
    }
}

impl Links {
    /// Connects to a node, now and whenever the connection is lost. As long as every node but the
    /// first joins another one, a split cluster heals by itself, however long it lasts.
    pub fn join(&mut self, key: Key, host: String, now: Instant) {
        self.join_as(None, key, host, now);
    }

    /// The same for a node with a name. It may turn out to have another key.
    pub fn join_as(&mut self, name: Option<&str>, key: Key, host: String, now: Instant) {
        let known = self.members.status().find(|it| Some(&*it.member.name) == name);
        let key = known.map_or(key, |it| it.member.key);
        if key == self.members.me().key {
            // All nodes may have the same list.
            return tracing::info!("not joining {host}, because that is this node's own name");
        }
        let is_new = !self.dials.contains_key(&key);
        let dial = self.dials.entry(key).or_default();
        dial.joined.insert(host);
        dial.name = name.map(str::to_owned).or(dial.name.take());
        if is_new {
            self.schedule(key, Duration::ZERO, now);
        }
        self.reshape(now);
    }

    /// A renamed node may be a copy whose original still runs. If it doesn't, that is no error.
    pub(super) fn dial_original(&mut self, now: Instant) {
        let me = self.members.me().clone();
        let original = me.former.iter().rev().find_map(|&number| {
            self.members.records().find(|it| it.has_left && it.number == number)
        });
        let Some(original) = original.cloned() else { return };
        let hosts = original.addresses.into_iter().filter(|host| !me.addresses.contains(host));
        for host in hosts {
            self.join(original.key, host, now);
        }
        if let Some(dial) = self.dials.get_mut(&original.key) {
            (dial.failures, dial.has_warned) = (1, true);
        }
    }

    /// The host couldn't connect to a node that it has dialed at these hosts.
    pub fn failed(&mut self, key: Key, hosts: &[String], failure: &Failure, now: Instant) {
        if self.links.values().any(|link| link.key == key) {
            // The other node has dialed at the same time.
            return;
        }
        let Some(dial) = self.dials.get_mut(&key) else { return };
        dial.failures += 1;
        dial.since = None;
        let (is_first, hosts) = (dial.failures == 1, hosts.join(", "));
        // If the node to join isn't a member yet, a setting is probably wrong.
        let is_member = self.members.others().any(|member| member.key == key);
        let is_overdue = now - *dial.failing_since.get_or_insert(now) >= RESTART_TIME;
        let warns = !dial.has_warned && (is_overdue || !is_member && !dial.joined.is_empty());
        dial.has_warned |= warns;
        let trouble = match failure {
            Failure::Refused(_) => None,
            Failure::Stranger => {
                Some(format!("the node at {hosts} has another name or another secret"))
            }
            Failure::Other(error) => {
                Some(format!("can't connect to {hosts}, trying again: {error}"))
            }
        };
        match &trouble {
            Some(trouble) if warns => tracing::warn!("{trouble}"),
            Some(trouble) if is_first => tracing::info!("{trouble}"),
            _ => tracing::debug!("still can't connect to {hosts}: {failure:?}"),
        }
        let is_refused = matches!(failure, Failure::Refused(it) if *it != Reason::NotStoring);
        self.schedule(key, if is_refused { REFUSED_DELAY } else { Duration::ZERO }, now);
        self.report_down(key, now);
        self.reshape(now);
    }

    /// In a large cluster, tells the others that a member is down. Reports back off, because the member
    /// may be up for everyone else. A node without connections reports nothing.
    pub(super) fn report_down(&mut self, key: Key, now: Instant) {
        if self.is_sparse()
            && !self.links.is_empty()
            && let Some(dial) = self.dials.get_mut(&key).filter(|it| it.failures >= it.reports_at)
            && let Some(member) = dial.member(key, &self.members)
            && let Learned::News(down) =
                self.members.learn(Member { is_down: true, ..member.clone() }, now)
        {
            dial.reports_at = 2 * dial.failures + 1;
            self.spread(vec![down], None, now);
        }
    }

    /// The nodes that this one has failed to reach.
    pub(super) fn failed_keys(&self) -> BTreeSet<Key> {
        self.dials.iter().filter(|(_, dial)| dial.failures > 0).map(|(&key, _)| key).collect()
    }

    /// The nodes that this one has lost or failed to reach, or is connected to.
    pub(super) fn tried_keys(&self) -> BTreeSet<Key> {
        let tried = self.dials.iter().filter(|(_, dial)| dial.failures > 0 || dial.was_connected);
        tried.map(|(&key, _)| key).collect()
    }

    /// Dials as if no attempt had failed.
    pub(super) fn dial_again(&mut self, now: Instant) {
        let waiting = self.dials.iter_mut().filter(|(_, dial)| dial.at.is_some());
        let keys = waiting.map(|(&key, dial)| {
            (dial.failures, dial.failing_since) = (0, None);
            key
        });
        for key in Vec::from_iter(keys) {
            self.schedule(key, Duration::ZERO, now);
        }
        self.reshape(now);
    }

    /// Failures say nothing about other nodes if this one was cut off.
    pub(super) fn forget_failures(&mut self) {
        self.dials.values_mut().filter(|dial| dial.is_spare).for_each(|dial| dial.failures = 0);
    }

    /// The nodes to dial although neither the tree nor a ring needs them: those to join unless they are
    /// up in this cluster, and some of those that only this node can't reach.
    pub(super) fn doubtful_keys(&self) -> BTreeSet<Key> {
        let is_up = |key, dial: &Dial| {
            !self.links.is_empty() && dial.member(key, &self.members).is_some_and(|it| !it.is_down)
        };
        let (mut up, down): (Vec<_>, Vec<_>) =
            self.dials.iter().partition(|&(&key, dial)| is_up(key, dial));
        up.retain(|(_, dial)| dial.failures > 0);
        up.sort_by_key(|(_, dial)| dial.failures);
        let joined = down.into_iter().filter(|(_, dial)| !dial.joined.is_empty());
        up.into_iter().take(DOUBTED_MAX).chain(joined).map(|(&key, _)| key).collect()
    }

    /// The name of the node that is dialed with this key.
    #[must_use]
    pub fn dialed_name(&self, key: Key) -> Option<String> {
        self.dials.get(&key)?.name.clone()
    }

    /// Whether there is a connection to this key. If so, a dial must stop, or it would replace that one.
    #[must_use]
    pub fn is_connected(&self, key: Key) -> bool {
        self.links.values().any(|link| link.key == key)
    }

    /// Whether to dial a node that asks for it. A caller without connections names its `incarnation`. If
    /// it has restarted, the connection to it is dead, although that hasn't timed out yet.
    #[must_use]
    pub fn answers_call(&self, key: Key, incarnation: Option<u64>) -> bool {
        match (self.links.values().find(|link| link.key == key), incarnation) {
            // A node that can't store would refuse the connection, after it had seemed up for a moment.
            _ if key == self.members.me().key || !self.is_storing => false,
            (Some(link), _) => incarnation.is_some_and(|theirs| theirs > link.incarnation),
            (None, Some(_)) => true,
            (None, None) => !self.members.status().any(|it| it.is_up && it.member.key == key),
        }
    }

    /// The incarnation that this node names when it [calls](Self::answers_call) others.
    #[must_use]
    pub fn calling_incarnation(&self) -> Option<u64> {
        self.links.is_empty().then_some(self.incarnation)
    }

    /// There is a connection to this node now.
    pub(super) fn end_dial(&mut self, name: &str, key: Key, is_dialer: bool, now: Instant) {
        let mut joined = BTreeSet::new();
        self.dials.retain(|&other, dial| {
            let has_other_key = other != key && dial.name.as_deref() == Some(name);
            if has_other_key {
                joined.append(&mut dial.joined);
            }
            !has_other_key
        });
        let dial = self.dials.entry(key).or_default();
        dial.joined.append(&mut joined);
        dial.name = Some(name.to_owned());
        (dial.at, dial.failures, dial.failing_since, dial.has_warned) = (None, 0, None, false);
        (dial.reports_at, dial.was_connected) = (0, true);
        if let Some(since) = dial.since.take().filter(|_| is_dialer) {
            self.dial_time = (now - since).min(DIAL_TIME_MAX);
        }
    }

    /// When the next node is dialed, and which. Retries and nodes to join don't wait for others.
    pub(super) fn next_dial(&self) -> Option<(Instant, Key)> {
        if !self.is_storing {
            return None;
        }
        let latest = self.dials.values().filter_map(|dial| dial.since).max();
        let free_at = latest.map(|since| since + PATIENCE + 4 * self.dial_time);
        let planned = self.dials.iter().filter(|it| !it.1.is_spare).filter_map(|(&key, dial)| {
            let waits_until = free_at.filter(|_| dial.joined.is_empty() && dial.failures == 0);
            Some((dial.at.max(waits_until)?, dial.at?, key))
        });
        planned.min().map(|(at, _, key)| (at, key))
    }

    pub(super) fn dial_due(&mut self, now: Instant) {
        while let Some((_, key)) = self.next_dial().filter(|&(at, _)| at <= now) {
            self.dial(key, now);
        }
    }

    /// Dials a node, or forgets it if it needn't be dialed anymore.
    fn dial(&mut self, key: Key, now: Instant) {
        let member = self.members.others().find(|member| member.key == key);
        let told = member.map_or(&[][..], |member| &member.addresses);
        let dial = self.dials.get_mut(&key).expect("it is dialed");
        dial.at = None;
        dial.name = member.map(|member| member.name.clone()).or(dial.name.take());
        if self.is_closing || (member.is_none() && dial.joined.is_empty()) {
            self.dials.remove(&key);
        } else if !self.links.values().any(|link| link.key == key) {
            let told = told.iter().filter(|&host| !dial.joined.contains(host));
            let hosts = dial.joined.iter().chain(told).cloned().collect();
            dial.since = (dial.failures == 0).then_some(now);
            self.outputs.push(Output::Dial { key, hosts });
        }
    }

    /// In a full mesh, makes sure that each member is dialed.
    pub(super) fn dial_members(&mut self, now: Instant) {
        if !self.is_sparse() {
            self.dials.values_mut().for_each(|dial| dial.is_spare = false);
            self.add_dials(Vec::from_iter(self.members.others().map(|member| member.key)), now);
        }
    }

    pub(super) fn dial_only(&mut self, keys: &BTreeSet<Key>, now: Instant) {
        let mut resumed = Vec::new();
        self.dials.retain(|&key, dial| {
            if dial.is_spare && dial.at.is_some() && keys.contains(&key) {
                resumed.push(key);
            }
            dial.is_spare = !keys.contains(&key);
            let has_failed = dial.failures > 0 && dial.member(key, &self.members).is_some();
            !dial.is_spare || dial.at.is_none() || !dial.joined.is_empty() || has_failed
        });
        for key in resumed {
            self.schedule(key, Duration::ZERO, now);
        }
        self.add_dials(keys.iter().copied(), now);
    }

    fn add_dials(&mut self, keys: impl IntoIterator<Item = Key>, now: Instant) {
        for key in keys {
            if let Entry::Vacant(entry) = self.dials.entry(key) {
                entry.insert(Dial::default());
                self.schedule(key, Duration::ZERO, now);
            }
        }
    }

    /// Decides when a node is dialed next.
    pub(super) fn schedule(&mut self, key: Key, extra: Duration, now: Instant) {
        let me = self.members.me().number;
        let is_higher = !self.is_sparse()
            && self.members.others().any(|other| other.key == key && other.number < me);
        // If many nodes lose a peer at once, they shouldn't all dial it at once.
        let share = 0.5 + self.random.share() / 2.0;
        let has_run_before = self.has_stored_members || !self.members.me().former.is_empty();
        let is_back = has_run_before && now - self.started < STARTING;
        let Some(dial) = self.dials.get_mut(&key) else { return };
        let is_first = is_back && dial.failures == 0 && !dial.was_connected;
        let delay = if is_higher && !is_first { DIAL_DELAY_HIGHER } else { DIAL_DELAY };
        let mut delay = (delay * (1 << dial.failures.min(8))).min(DIAL_DELAY_MAX);
        let is_down = dial.member(key, &self.members).is_some_and(|member| member.is_down);
        if is_down && !dial.joined.is_empty() && self.sparse.is_some() && !self.links.is_empty() {
            delay += JOIN_DELAY * self.members.count() as u32;
        }
        dial.at = Some(now + delay.mul_f64(share) + extra);
    }
}
