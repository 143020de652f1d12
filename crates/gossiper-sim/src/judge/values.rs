//! A value is current, or the node says that it isn't: the status, the first values, and watchers.

use gossiper_member::node::{Currency, Status};

use super::acts::Acted;
use super::retention::TOLERANCE_MS;
use super::{Guarantee, Judge, SYNC_MS};
use crate::acts::{Does, KEYS};
use crate::host::Update;
use crate::scenario::{Kind, What};

/// How long a node that joins for the first time waits for any member.
const JOIN_MS: u64 = 30_000;
/// A node that is cut off knows that after this time.
const CUT_OFF_MS: u64 = 10_000;
/// The goals on a fast network: for connecting, and for the values.
const CONNECT_MS: u64 = 500;
const VALUES_MS: u64 = 1_000;
/// How much history a sender may have queued on a narrow link, in front of a new change.
const QUEUED_BYTES: u64 = 512 << 10;

impl Judge<'_> {
    /// A node has its first values, or waits for them. Then its watcher waits, too, and begins again.
    pub(crate) fn allow_reads(&mut self, machine: usize, has_values: bool) {
        let node = &mut self.nodes[machine];
        node.may_read = has_values;
        if !has_values {
            node.watched = Default::default();
        }
    }

    pub(crate) fn on_status(&mut self, machine: usize, status: Status, joins: usize) {
        self.check_founding(machine, status);
        let node = &mut self.nodes[machine];
        let before = node.status.replace(status);
        let begins_to_read = status.has_values && before.is_none_or(|it| !it.has_values);
        let catches_up = status.currency == Currency::CaughtUp
            && before.is_none_or(|it| it.currency != Currency::CaughtUp);
        if begins_to_read {
            node.reads_since = self.now;
        }
        let is_alone = node.peers.is_empty() && node.disconnected_at != Some(self.now);
        let is_stored = node.folder.informed_at.is_some_and(|at| at + SYNC_MS < node.ended_at)
            && node.stalled_until() == 0
            && node.replaced_at.is_none();
        if before.is_none() && status.is_new && !is_stored {
            // The end of its wait hasn't reached the disk, so this folder has never had the values.
            node.folder.informed_at = None;
        }
        let informed_at = node.folder.informed_at;
        if !status.is_new {
            node.folder.informed_at.get_or_insert(self.now);
        }
        let (uptime, is_first) =
            (self.now - node.started_at, begins_to_read && informed_at.is_none());
        self.check(Guarantee::Informed, status.has_values || !is_stored, || {
            format!("machine {machine} has had the values, but waits for them again")
        });
        if is_first && joins > 0 {
            self.check(Guarantee::Informed, !is_alone || uptime >= JOIN_MS, || {
                format!("machine {machine} answers reads after {uptime} ms without any member")
            });
            if let Some(trip) = self.undisturbed(machine) {
                let adds_keys = |does| {
                    matches!(
                        does,
                        Does::Fill(..) | Does::Sessions(..) | Does::Heartbeats(_) | Does::Hold(..)
                    )
                };
                let transfer_ms = self.transfer_ms(self.bytes_of_acts(adds_keys));
                let budget = VALUES_MS + 8 * trip + 2 * transfer_ms;
                self.spend(Guarantee::Prompt, "ms to get the values", uptime, budget);
            }
            self.check_first_values(machine, uptime);
        }
        if is_first || catches_up {
            let stale = self.stale_key(machine);
            self.check(Guarantee::Informed, stale.is_none(), || {
                let key = stale.unwrap_or_default();
                format!(
                    "machine {machine} reports {status:?} without its peers' value of key {key}"
                )
            });
        }
    }

    /// A key that lacks a change which a connected peer had before the connection began.
    fn stale_key(&self, machine: usize) -> Option<usize> {
        let node = &self.nodes[machine];
        let owed = node.peers.iter().flat_map(|(&peer, &connected)| {
            let peer = &self.nodes[peer];
            let changes = peer.folder.changes.iter().filter(move |it| *it.1 < connected);
            let is_same = peer.is_up && peer.started_at < connected;
            changes.filter(move |_| is_same).map(|(&number, _)| &self.acts[number])
        });
        self.first_key_behind(machine, &Vec::from_iter(owed))
    }

    fn first_key_behind(&self, machine: usize, changes: &[&Acted]) -> Option<usize> {
        (0..KEYS).find(|&key| {
            let rivals = Vec::from_iter(changes.iter().copied().filter(|it| it.concerns(key)));
            let value = self.nodes[machine].shown.values[key];
            !self.is_explained(machine, key, value, &rivals)
                && !value.map_or_else(
                    || self.has_forgotten_rival_of_key(key),
                    |it| self.has_forgotten_rival(it),
                )
        })
    }

    /// If only this machine has trouble, and the cluster is at rest, the time of a round trip with a write.
    fn undisturbed(&self, machine: usize) -> Option<u64> {
        let (scenario, since) = (self.scenario, self.nodes[machine].started_at);
        let is_own =
            |what| matches!(what, What::Join | What::DataLoss | What::Kill | What::Restart);
        let bytes: u64 = self.published.iter().map(|it| it.bytes).sum::<u64>() + self.act_bytes();
        let (path, relays) = (scenario.worst_path(), self.nodes.len().saturating_sub(2).max(1));
        let busy_ms = path.transfer_ms(bytes * relays as u64 * 3 / 2);
        let is_alone = since > 5_000
            && scenario.incidents.iter().all(|it| it.machine == machine && is_own(it.what))
            && scenario.machines.iter().all(|kind| *kind == Kind::Plain)
            && scenario.acts.iter().all(|it| it.does.messages() < 10 && it.does != Does::HandOver)
            && self.published.last().is_none_or(|it| it.at + busy_ms < since)
            && self.rehearsal.is_none();
        let is_undisturbed = (is_alone || self.newcomer == Some(machine) && self.is_welcoming())
            && self.nodes.len() <= 8
            && scenario.largest() < 100_000;
        // A narrow link can have a window of history, and a few messages, in front of any answer.
        let queue_ms = path.transfer_ms((path.window() + scenario.largest()) as u64);
        is_undisturbed.then(|| path.round_trip_ms() + scenario.disk_ms + queue_ms)
    }

    /// Whether the members of the healed cluster have fast disks with room, and the addresses that operators know.
    fn is_welcoming(&self) -> bool {
        let is_fast = |kind: &Kind| !matches!(kind, Kind::SlowDisk | Kind::SmallVolume);
        self.scenario.machines.iter().all(is_fast)
            && !self.scenario.has_incident(|what| what == What::Drift)
    }

    /// Whether a new member of the healed cluster has no reason to wait for a message.
    pub(crate) fn may_catch_up_at_once(&self) -> bool {
        self.is_welcoming() && !self.has_unknown_loss
    }

    /// A node has a connection, after it had none.
    pub(super) fn check_connecting(&mut self, machine: usize) {
        let node = &self.nodes[machine];
        let is_first = node.disconnected_at.is_none_or(|at| at < node.started_at);
        // The first machine joins no other, so without its data it must wait until one dials it.
        let knows_a_member = machine > 0 || node.replaced_at.is_none();
        let uptime = self.now - node.started_at;
        if let Some(trip) = self.undisturbed(machine).filter(|_| is_first && knows_a_member) {
            self.spend(Guarantee::Prompt, "ms to connect", uptime, CONNECT_MS + 2 * trip);
        }
    }

    /// A key has got the value of this act. If the node had its first values before, no history may delay it.
    pub(super) fn check_delay(&mut self, machine: usize, number: usize) {
        let (node, at) = (&self.nodes[machine], self.acts[number].at);
        let is_connected = node.peers.get(&self.acts[number].by).is_some_and(|&since| since < at);
        if node.may_read
            && node.reads_since < at
            && is_connected
            && node.absent.is_empty()
            && let Some(trip) = self.undisturbed(machine)
        {
            let queue_ms = self.scenario.worst_path().transfer_ms(QUEUED_BYTES);
            let budget = VALUES_MS + 6 * trip + queue_ms;
            self.spend(Guarantee::Prompt, "ms for a change to arrive", self.now - at, budget);
        }
    }

    /// A node that shows a change must reflect the earlier ones of the same publisher.
    pub(super) fn check_order(&mut self, machine: usize) {
        // A node that has stopped waiting for a missing change passes on what it has.
        if self.has_unknown_loss {
            return;
        }
        let known = &self.nodes[machine].folder.changes;
        let is_owed = |(number, act): &(usize, &Acted)| {
            let follows = |(later, _): (&usize, _)| {
                let later = &self.acts[*later];
                (later.by, later.era) == (act.by, act.era) && act.ended_by() <= later.at
            };
            !known.contains_key(number)
                && act.is_shown
                && self.is_safe(act)
                && known.range(number + 1..).any(follows)
        };
        let owed = Vec::from_iter(self.acts.iter().enumerate().filter(is_owed).map(|it| it.1));
        let stale = self.first_key_behind(machine, &owed);
        self.check(Guarantee::Ordered, stale.is_none(), || {
            let key = stale.unwrap_or_default();
            format!(
                "machine {machine} shows a change without its publisher's earlier one of key {key}"
            )
        });
    }

    /// The watcher of a machine gets an update. Call this before [`on_shown`](Self::on_shown).
    pub(crate) fn on_update(&mut self, machine: usize, update: Update) {
        match update {
            Update::Restarted => self.nodes[machine].watched = Default::default(),
            Update::Set { key, act } => {
                let is_fresh = !self.is_replaced(machine, key, act);
                self.nodes[machine].watched[key] = Some(act);
                self.check(Guarantee::Follows, is_fresh, || {
                    format!("the watcher on machine {machine} gets the replaced value of act {act}")
                });
            }
            Update::Ended { key, has_expired } => {
                self.nodes[machine].watched[key] = None;
                let has_cause = self.acts.iter().any(|act| match act.does {
                    Does::SetFor(it, _) => it == key && has_expired,
                    Does::Remove(it) => it == key && !has_expired,
                    does => does == Does::RemoveKeys && !has_expired,
                });
                self.check(Guarantee::Follows, has_cause, || {
                    format!("the watcher on machine {machine} gets {update:?} without such a cause")
                });
            }
        }
    }

    /// Whether a value was replaced before a machine could get it: there, or at all nodes that it may be from.
    fn is_replaced(&self, machine: usize, key: usize, number: usize) -> bool {
        let node = &self.nodes[machine];
        let replaces =
            |it: usize| self.acts[it].concerns(key) && self.acts[it].seen.contains(&number);
        if node.folder.changes.keys().any(|&it| replaces(it)) {
            return !self.has_forgotten_rival(number);
        }
        let was_replaced_at = |(&peer, &connected): (&usize, &u64)| {
            let peer = &self.nodes[peer];
            peer.started_at < connected
                && peer.folder.changes.iter().any(|(&it, &since)| since < connected && replaces(it))
        };
        // Only a folder that was empty at this start is certain not to have had it among its hidden messages.
        let was_empty = node.folder.informed_at.is_none_or(|at| at >= node.started_at)
            && node.replaced_at.unwrap_or(0) >= node.ended_at;
        was_empty
            && !node.folder.changes.contains_key(&number)
            && self.acts[number].by != machine
            && node.disconnected_at.is_none_or(|at| at < node.started_at)
            && !node.peers.is_empty()
            && node.peers.iter().all(was_replaced_at)
    }

    /// A watcher that has read everything has the values that `get` returns. A TTL ends for it at the next tick.
    pub(super) fn check_watcher(&mut self, machine: usize) {
        let node = &self.nodes[machine];
        if !node.may_read {
            return;
        }
        let is_ending = |number: usize| {
            let end = self.acts[number].ends_at();
            end.is_some_and(|at| at <= self.now + TOLERANCE_MS)
        };
        let differs = |&key: &usize| match (node.watched[key], node.shown.values[key]) {
            (Some(number), None) => !is_ending(number),
            (watched, value) => watched != value,
        };
        let key = (0..KEYS).find(differs);
        self.check(Guarantee::Follows, key.is_none(), || {
            format!("the watcher on machine {machine} is wrong about key {}", key.unwrap_or(0))
        });
    }

    pub(super) fn says_caught_up(&self, machine: usize) -> bool {
        self.nodes[machine].status.is_some_and(|it| it.currency == Currency::CaughtUp)
    }

    /// A machine was cut off for this long.
    pub(crate) fn check_cut_off(&mut self, machine: usize, ms: u64) {
        let node = &self.nodes[machine];
        if ms >= CUT_OFF_MS
            && node.paused_until + CUT_OFF_MS < self.now
            && node.status.is_some_and(|it| it.members > 1)
            && !self.scenario.has_incident(|what| what == What::Rollback)
        {
            self.check(Guarantee::Candid, !self.says_caught_up(machine), || {
                format!("machine {machine} says that it has caught up, after {ms} ms alone")
            });
        }
    }

    /// A machine of a healed cluster whose status is wrong.
    pub(crate) fn not_caught_up(&self) -> Option<String> {
        let running = self.running().count();
        self.running().find_map(|(machine, node)| {
            let is_right = node.status.is_some_and(|status| {
                // Dead members stay in the list, and the last node may still try to join others.
                let may_be_isolated = running == 1 || 2 * running < status.members;
                status.has_values
                    && status.members_up == running
                    && match status.currency {
                        Currency::CaughtUp => 2 * running >= status.members,
                        Currency::CatchingUp => false,
                        Currency::Isolated => may_be_isolated,
                    }
            });
            (!is_right).then(|| format!("machine {machine} reports {:?}", node.status))
        })
    }
}
