//! Keeps a node that has never been current informed about its seeds, and says what it waits for.
//!
//! [`gossiper_member::node`] decides when such a node may be current. A node that has been current only needs to know
//! which seeds are the node itself, and only while it is alone.

use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::Gossiper;
use crate::admission::{Address, UnknownKey};
use crate::gossiper::Inner;
use crate::links::Links;
use crate::run::Command;

/// How often the node looks a seed up and asks who is there, at first and at last.
const PROBE_INTERVAL: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));
/// How long changes of the members are collected before the node hears who is at its seeds.
const GATHER_TIME: Duration = Duration::from_millis(20);
/// When the log first says what the node waits for, and how often it repeats that. Nodes rarely start at the same moment.
const WARNS_AFTER: Duration = Duration::from_secs(10);
const WARNS_EVERY: Duration = Duration::from_secs(60);
/// How many seeds or members a warning names.
const NAMES_MAX: usize = 10;

/// Internal: what the log and `gossiperd members` advise about a silent seed.
pub const SEED_ADVICE: &str = "If a seed is gone for good, replace it with a running member in --join, and restart. \
    Remove a seed only if another running member with the data remains in the list, or to bootstrap a new, empty cluster. \
    If a seed is the node's own address behind a NAT, pass that address to --advertise";
/// Internal: what they advise about an awaited member, which may be the only one that names the seed with the data.
pub const MEMBER_ADVICE: &str = "Their logs name the silent seeds. If the cluster has data, add a running member \
    with that data to --join, and restart. To found a new, empty cluster, forget the members that are gone for good";

impl Gossiper {
    /// The addresses from [`join`](Self::join) that keep this node from becoming current, because they haven't answered.
    ///
    /// An empty node can't tell a new cluster from one whose members are down. So it becomes current only through a
    /// member that has been current, or once every address of every node that it knows has answered. The list is empty
    /// from then on. If a seed is gone for good, join a running member in its place. Restart the node without that
    /// seed only if another running member with the data remains among the seeds, or to bootstrap a new, empty cluster.
    #[must_use]
    pub fn silent_seeds(&self) -> Vec<String> {
        self.0.board.awaited().seeds
    }

    /// The names of the members that keep this node from becoming current, because they have
    /// [silent seeds](Self::silent_seeds) or are down. If the cluster has data, join a running member with that data.
    /// To found a new, empty cluster, [forget](Self::forget) the members that are gone for good.
    #[must_use]
    pub fn awaited_members(&self) -> Vec<String> {
        let members = self.0.board.awaited().members.into_iter();
        let mut names = Vec::from_iter(members.map(|it| self.0.links.name_of(it).to_string()));
        names.sort();
        names
    }

    /// Tells the node that it has other nodes to wait for, except at addresses that turn out to be its own.
    pub(crate) fn expect_nodes_at(&self, addresses: &[Address]) -> Result<(), UnknownKey> {
        let added = self.0.links.add_seeds(addresses)?;
        if !added.is_empty() {
            self.tell_seeds(true);
        }
        for seed in added {
            self.spawn(probe(Arc::downgrade(&self.0), self.0.links.clone(), seed));
        }
        Ok(())
    }

    /// Starts the tasks that a node needs until it has been current. Even a node without seeds can wait for its group.
    pub(crate) fn follow_seeds(&self) {
        self.spawn(follow(Arc::downgrade(&self.0), self.0.links.clone()));
        self.spawn(warn(Arc::downgrade(&self.0)));
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (_, end) = self.0.links.watch();
        self.0.board.runtime.spawn(end.run_until_cancelled_owned(task));
    }

    /// After a call of `join`, which `is_call` says, the node's status is out of date until the node has heard this.
    fn tell_seeds(&self, is_call: bool) {
        let mut told = self.0.board.seeds.lock().unwrap_or_else(PoisonError::into_inner);
        let seeds = self.0.links.seeds();
        if is_call || *told != seeds {
            told.clone_from(&seeds);
            if is_call {
                self.0.board.on_join();
            }
            _ = self.command(Command::Seeds { seeds, is_call });
        }
    }

    /// Why this node can't be current yet, and what an operator can do.
    fn reason_to_wait(&self) -> Option<String> {
        let list = |names: Vec<String>| match names.len().saturating_sub(NAMES_MAX) {
            0 => names.join(", "),
            more => format!("{}, and {more} more", names[..NAMES_MAX].join(", ")),
        };
        let (seeds, members) = (self.silent_seeds(), self.awaited_members());
        if !seeds.is_empty() {
            Some(format!(
                "these seeds are silent, and may have the cluster's data: {}. {SEED_ADVICE}",
                list(seeds)
            ))
        } else if !members.is_empty() {
            Some(format!(
                "these members have a silent seed, or are down: {}. {MEMBER_ADVICE}",
                list(members)
            ))
        } else {
            None
        }
    }
}

/// The node, while it runs and has never been current.
fn unproven(node: &Weak<Inner>) -> Option<Gossiper> {
    node.upgrade().filter(|node| !node.board.is_proven()).map(Gossiper)
}

/// Looks a seed up, and tells the node who is there.
async fn look_up(node: &Weak<Inner>, links: &Links, seed: &Address) {
    links.look_up_seed(seed).await;
    if let Some(node) = node.upgrade() {
        Gossiper(node).tell_seeds(false);
    }
}

/// Follows a seed for as long as the node's status can depend on it.
async fn probe(node: Weak<Inner>, links: Links, seed: Address) {
    probe_until_proven(&node, &links, &seed).await;
    // A new pod's own name can resolve late. Until then, the pod takes that seed for a node that it can't reach.
    // Once the node has recognized itself, a failing name server must not isolate it again.
    let mut interval = PROBE_INTERVAL.0;
    while !links.is_own_seed(&seed.to_string()) {
        sleep(interval).await;
        interval = (interval * 3 / 2).min(PROBE_INTERVAL.1);
        if links.count_up() <= 1 {
            look_up(&node, &links, &seed).await;
        }
    }
}

/// Looks a seed up at least once, and keeps asking who is there until the node has been current.
async fn probe_until_proven(node: &Weak<Inner>, links: &Links, seed: &Address) {
    let ((mut has_changed, _), mut interval) = (links.watch(), PROBE_INTERVAL.0);
    loop {
        let up = links.count_up();
        look_up(node, links, seed).await;
        // Most seeds connect meanwhile, and advertise their address.
        sleep(PROBE_INTERVAL.0).await;
        if unproven(node).is_none() {
            return;
        }
        links.probe_seed(seed);
        // A member that comes up may be the seed, whose name resolves by now.
        let comes_up =
            async { while links.count_up() <= up && has_changed.changed().await.is_ok() {} };
        interval = match timeout(interval, comes_up).await {
            Ok(()) => PROBE_INTERVAL.0,
            Err(_) => (interval * 3 / 2).min(PROBE_INTERVAL.1),
        };
        if unproven(node).is_none() {
            return;
        }
    }
}

/// Tells the node when members at its seeds come or go.
async fn follow(node: Weak<Inner>, links: Links) {
    let (mut has_changed, _) = links.watch();
    while has_changed.changed().await.is_ok() {
        let Some(node) = unproven(&node) else { return };
        node.tell_seeds(false);
        drop(node);
        sleep(GATHER_TIME).await;
    }
}

/// Says in the log what the node waits for, and when that wait is over.
async fn warn(node: Weak<Inner>) {
    let (mut warns_at, mut has_warned) = (Instant::now() + WARNS_AFTER, false);
    while let Some(reason) = unproven(&node).map(|node| node.reason_to_wait()) {
        match reason {
            Some(reason) if Instant::now() >= warns_at => {
                tracing::warn!("this node has never been current, and can't be yet: {reason}");
                (warns_at, has_warned) = (Instant::now() + WARNS_EVERY, true);
            }
            Some(_) => {}
            None => warns_at = Instant::now() + WARNS_AFTER,
        }
        sleep(Duration::from_secs(1)).await;
    }
    if has_warned && node.strong_count() > 0 {
        tracing::info!("this node has the cluster's values now, and no longer waits for a seed");
    }
}
