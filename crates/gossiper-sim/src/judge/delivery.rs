//! Which messages a node must get, and when it may stop waiting for them.

use super::speed::Written;
use super::{Folder, Guarantee, Judge, Node, OVERHEAD};

/// How long a publisher's messages wait for a missing one.
pub(crate) const PATIENCE_MS: u64 = 60_000;
/// How long it may take to fetch a message from a peer.
const FETCH_MS: u64 = 20_000;
/// How long a search for removed messages may take.
const SEARCH_MS: u64 = 25_000;
/// How old a node's knowledge of its peers' messages may be.
const STALE_MS: u64 = 3_000;

impl Folder {
    pub(super) fn has_had(&self, number: usize) -> bool {
        self.kept.contains_key(&number)
            || self.removed.contains_key(&number)
            || self.unseen.contains(&number)
    }
}

impl Judge<'_> {
    /// The connected peers that have a message: each with the time since which it has been
    /// connected, and since which it has had the message.
    fn sources(&self, machine: usize, number: usize) -> impl Iterator<Item = (usize, u64, u64)> {
        self.nodes[machine].peers.iter().filter_map(move |(&peer, &since)| {
            let Node { folder, replaced_at, .. } = &self.nodes[peer];
            Some((peer, since, replaced_at.unwrap_or(0).max(*folder.kept.get(&number)?)))
        })
    }

    /// A message has become visible on a machine.
    pub(crate) fn on_visible(&mut self, machine: usize, number: usize) {
        let (folder, message) = (&self.nodes[machine].folder, &self.published[number]);
        if folder.kept.contains_key(&number) {
            return;
        }
        let is_first_sight = !folder.has_had(number);
        if self.now - message.at >= PATIENCE_MS {
            let works_since = |at: usize| self.nodes[at].stalled_until();
            let is_at_hand = |earlier| {
                self.sources(machine, earlier).any(|(peer, connected, kept)| {
                    let since =
                        connected.max(kept).max(works_since(peer)).max(works_since(machine));
                    self.now.saturating_sub(since) >= FETCH_MS
                })
            };
            let earlier = (0..number).filter(|&it| self.published[it].by == message.by);
            let overtaken: Vec<_> =
                earlier.filter(|&it| !folder.kept.contains_key(&it) && !is_at_hand(it)).collect();
            self.nodes[machine].folder.has_gap = true;
            self.nodes[machine].folder.overtaken.extend(overtaken);
        }
        if is_first_sight {
            self.check_arrival(machine, Written::Message(number));
        }
        let node = &mut self.nodes[machine];
        node.folder.kept.insert(number, self.now);
        if self.now < node.unaware_until && self.published[number].at <= node.snapshot_at {
            // The snapshot may have had it in memory, without a position.
            node.reuse_position(number);
        }
    }

    /// Whether a peer that has had a message since this time may have told a search that it hasn't.
    /// A search begins when a node has removed the message.
    fn is_news(&self, number: usize, kept: u64) -> bool {
        let may_have_begun = self.published[number].removed_at.is_some_and(|at| at <= kept);
        self.now - kept < STALE_MS + if may_have_begun { FETCH_MS } else { 0 }
    }

    /// A node has given up messages. Notes all those for which that is allowed now.
    pub(crate) fn on_gave_up(&mut self, machine: usize) {
        let node = &self.nodes[machine];
        let may_give_up = |&number: &usize| {
            let message = &self.published[number];
            let all_were_asked = node.absent.values().all(|&at| {
                at.is_some_and(|at| Some(at) >= message.removed_at && self.now - at <= FETCH_MS)
            });
            (message.has_expired || message.is_evicted && all_were_asked)
                && (!node.folder.has_had(number) || node.folder.unseen.contains(&number))
                && self.sources(machine, number).all(|(_, _, kept)| self.is_news(number, kept))
        };
        let numbers: Vec<_> = (0..self.published.len()).filter(may_give_up).collect();
        self.nodes[machine].folder.given_up.extend(numbers);
        self.on_gap(machine, "given up");
    }

    /// A node has stopped waiting for messages. That is allowed if a node has removed them, and no
    /// connected peer could have offered them.
    pub(crate) fn on_skipped(&mut self, machine: usize) {
        let stalls = |at: usize| self.nodes[at].stalled_until().saturating_add(STALE_MS) > self.now;
        let may_skip = |&number: &usize| {
            self.published[number].is_removed()
                && self.sources(machine, number).all(|(peer, connected, kept)| {
                    self.now - connected < STALE_MS || self.is_news(number, kept) || stalls(peer)
                })
        };
        let numbers: Vec<_> = (0..self.published.len()).filter(may_skip).collect();
        self.nodes[machine].folder.overtaken.extend(numbers);
        self.on_gap(machine, "skipped");
        if self.may_keep_gap_open(machine) {
            self.on_open_gap(machine);
        }
    }

    /// Whether a node may go on hoping for removed messages: a full volume has forced some out, or a member may
    /// not have answered. The total limit is no reason.
    fn may_keep_gap_open(&self, machine: usize) -> bool {
        let is_recent = |at: u64| self.now < at.saturating_add(SEARCH_MS);
        self.nodes.len() > 80
            || self.nodes.iter().any(|node| node.full_until > 0)
            || self.nodes.iter().any(|it| it.stalled_until() > 0 && is_recent(it.stalled_until()))
            || self.delayed_until > 0 && is_recent(self.delayed_until)
            || self.nodes[machine].disconnected_at.is_some_and(is_recent)
            || self.scenario.limits_rates()
    }

    /// A node has shown, or may soon show, messages behind one that it still hopes for.
    pub(crate) fn on_open_gap(&mut self, machine: usize) {
        self.nodes[machine].folder.has_open_gap = true;
        self.has_unknown_loss = true;
    }

    fn on_gap(&mut self, machine: usize, limit: &'static str) {
        let node = &mut self.nodes[machine];
        (node.folder.has_gap, node.has_missed) = (true, true);
        self.outcome.limits.add(limit, 1);
        // After a snapshot, the notice can get a position that the subscriber has passed.
        for seen in
            node.seen.iter_mut().filter(|it| it.may_restart && self.now < node.unaware_until)
        {
            seen.on_reused_position([]);
            seen.truncated_at = Some(self.now);
        }
    }

    /// Whether a machine can't get a message, because a restored snapshot has used its id twice. The
    /// later one must be published again, unless one of them is no longer there to compare. The new
    /// copy can also be lost with its disk.
    pub(super) fn is_shadowed(&self, machine: usize, number: usize) -> bool {
        let folder = &self.nodes[machine].folder;
        self.published[number].twins.iter().any(|&twin| match twin > number {
            true => folder.has_had(twin) || folder.given_up.contains(&twin),
            false => {
                let it = &self.published[number];
                self.published[twin].is_removed()
                    || it.is_removed()
                    || it.is_orphan
                    || self.compares_a_sample(it.by)
            }
        })
    }

    /// Whether a machine has published too much to compare all of it with a new peer.
    fn compares_a_sample(&self, machine: usize) -> bool {
        let sizes =
            self.published.iter().filter(|it| it.by == machine).map(|it| it.bytes + OVERHEAD);
        let count = sizes.clone().count();
        count > 128 || count > 16 && sizes.sum::<u64>() > 64 << 10
    }

    /// The messages that a machine lacks without an excuse.
    fn lacking(&self, machine: usize) -> impl Iterator<Item = usize> {
        self.missing(machine).filter(move |&number| self.expiry(machine, number).is_none())
    }

    /// The messages that a machine could still get.
    pub(super) fn missing(&self, machine: usize) -> impl Iterator<Item = usize> {
        let folder = &self.nodes[machine].folder;
        (0..self.published.len()).filter(move |&number| {
            !folder.has_had(number)
                && !folder.given_up.contains(&number)
                && !self.published[number].is_void
                && !self.is_shadowed(machine, number)
        })
    }

    pub(super) fn holder(&self, number: usize) -> Option<usize> {
        self.running().find(|(_, node)| node.folder.kept.contains_key(&number)).map(|(at, _)| at)
    }

    /// Whether a message is on its way to a disk or to a connected peer.
    pub(crate) fn is_busy(&self) -> bool {
        self.running().any(|(machine, node)| {
            !node.waiting.is_empty()
                || !node.acting.is_empty()
                || self.lacking(machine).any(|it| self.sources(machine, it).next().is_some())
        })
    }

    /// A message that a machine should have.
    pub(crate) fn undelivered(&self) -> Option<String> {
        for (machine, _) in self.running() {
            for number in self.lacking(machine) {
                if let Some(holder) = self.holder(number) {
                    return Some(format!(
                        "machine {machine} lacks message {number}, which {holder} has"
                    ));
                }
                // Each removal was judged when it happened.
                let it = &self.published[number];
                if it.is_acknowledged && !(it.is_orphan || it.is_removed()) {
                    return Some(format!("no machine has the acknowledged message {number}"));
                }
            }
        }
        None
    }

    /// A call of `publish` that hasn't returned.
    pub(crate) fn unanswered(&self) -> Option<String> {
        let number = self.running().find_map(|(_, node)| node.waiting.keys().next())?;
        Some(format!("the publisher of message {number} gets no answer"))
    }

    /// `reach` has named a holder. It must have synced the message, whether that is visible or not.
    pub(crate) fn on_reached(
        &mut self,
        machine: usize,
        number: usize,
        holder: usize,
        is_on_disk: impl FnOnce() -> bool,
    ) {
        let Some(holders) = self.nodes[machine].questions.get_mut(&number) else { return };
        holders.insert(holder);
        let node = &self.nodes[holder];
        let holds = node.folder.has_had(number) && !node.folder.kept.contains_key(&number)
            || node.replaced_at.is_some_and(|at| at >= self.published[number].at)
            || self.expiry(holder, number).is_some()
            || is_on_disk();
        self.check(Guarantee::Reached, holds, || {
            format!("`reach` lists machine {holder}, which hasn't stored message {number}")
        });
    }

    /// A holder that `reach` doesn't list.
    pub(crate) fn unreached(&self) -> Option<String> {
        self.running().flat_map(|(_, node)| &node.questions).find_map(|(number, holders)| {
            let mut unlisted = self.running().filter(|(machine, _)| !holders.contains(machine));
            let (machine, _) = unlisted.find(|(_, node)| node.folder.kept.contains_key(number))?;
            Some(format!("`reach` doesn't list machine {machine}, which has message {number}"))
        })
    }
}
