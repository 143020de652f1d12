//! The events of a run.

use gossiper_member::node::Limits;
use serde::{Deserialize, Serialize};

use super::about::About;
use super::acts::{Act, Does};
use super::bounds::Bounds;

pub(crate) const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// The store's files always have room for a payload of this size.
pub(crate) const SMALL_WRITE_MAX: usize = 8_000;

/// A cluster, and what it goes through. Its times don't include [skipped](What::Skip) hours.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The purpose of the scenario, if it is kept as a test.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<About>,
    /// Fixes everything that is left to chance.
    pub seed: u64,
    /// The machines. Each joins the one before it.
    pub machines: Vec<Kind>,
    /// Whether each machine joins all machines before it instead.
    #[serde(default)]
    pub joins_all: bool,
    /// Whether each machine also joins the next one, or all after it, among those that run from the beginning. Then
    /// no node founds the cluster by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joins_later: bool,
    /// Whether nodes have limits that a short run can reach.
    #[serde(default)]
    pub near_limits: bool,
    /// How many messages and bytes the reorder buffer holds, if that is less than usual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reorder_limit: Option<(usize, usize)>,
    /// Whether nodes send direct copies of lone messages, as real ones do. Copies can hide a broken tree.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sends_copies: bool,
    /// Whether keys, requests, and bulk writes go to topic 0, among its messages. Otherwise, each kind has a small
    /// topic of its own.
    #[serde(default)]
    pub shares_topic: bool,
    /// The least size of a value or a request.
    #[serde(default)]
    pub value_bytes: usize,
    /// The longest latency between two machines in ms. The shortest is a third of it.
    pub latency_ms: u32,
    /// How many kbit/s each machine can send. All its connections wait in one queue, and it receives at any rate.
    pub bandwidth_kbit: Option<u64>,
    /// The link of each machine, instead of `bandwidth_kbit`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// How long a write to a disk takes.
    pub disk_ms: u64,
    /// By how many parts per million the clock of each machine runs fast. That only adds up in
    /// [skipped](What::Skip) hours. Machines beyond the list have exact clocks.
    #[serde(default)]
    pub clock_ppm: Vec<i32>,
    /// The site of each machine. Machines beyond the list stand in site 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<u8>,
    /// The zones that each machine's node is given, one for each start. The last one stays. Machines
    /// beyond the list have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<Vec<Option<u8>>>,
    /// How many bytes of memory the index of each machine's node may take, for each start. The last limit stays. Machines
    /// beyond the list have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub memory: Vec<Vec<u64>>,
    /// The retention of each topic.
    pub topics: Vec<Keep>,
    /// The published messages.
    pub publishes: Vec<Publish>,
    /// The other operations of clients.
    #[serde(default)]
    pub acts: Vec<Act>,
    /// The incidents that happen to machines.
    pub incidents: Vec<Incident>,
    /// The time at which all faults end.
    pub calm_at_ms: u64,
    /// The steps that follow when the cluster has healed, in this order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sequels: Vec<Sequel>,
    /// How close delays and traffic must come to the physical minimum.
    #[serde(default, skip_serializing_if = "Bounds::is_empty")]
    pub bounds: Bounds,
}

/// The link between a machine and the network. The machine's connections share its rates fairly.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Link {
    /// How many kbit/s the machine can send.
    pub up_kbit: u64,
    /// How many kbit/s it can receive.
    pub down_kbit: u64,
    /// How many ms the link adds to the latency in each direction. Two machines with 20 ms have a round trip of 80 ms.
    #[serde(default)]
    pub delay_ms: u32,
}

/// An event in the healed cluster, with nothing else going on.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sequel {
    /// The machine. For a [`Join`](What::Join) or an [`Intrude`](What::Intrude), it hasn't run before.
    pub machine: usize,
    /// One of those two, a [`HangingDisk`](What::HangingDisk), or a [`Kill`](What::Kill).
    pub what: What,
}

/// How a machine differs from the others.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// It doesn't.
    #[default]
    Plain,
    /// Its node has no data folder.
    InMemory,
    /// Each write takes half a second.
    SlowDisk,
    /// Its volume has room for eight files.
    SmallVolume,
    /// Its node keeps messages for at most this many ms.
    ShortRetention(u64),
    /// Its node keeps at most this many bytes in all topics together.
    Total(u64),
}

impl Kind {
    /// How long a write takes on a [slow disk](Self::SlowDisk).
    pub(crate) const SLOW_DISK_MS: u64 = 500;
}

/// The retention of a topic.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Keep {
    /// Messages never expire.
    #[default]
    Forever,
    /// They expire after this many ms.
    Age(u64),
    /// This many messages stay.
    Count(usize),
    /// This many bytes stay.
    Bytes(u64),
}

/// Messages that are published at once.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Publish {
    /// When.
    pub at_ms: u64,
    /// On which machine. If its node is down or paused, nothing is published.
    pub machine: usize,
    /// The topics, which take turns.
    pub topics: Vec<usize>,
    /// The number of messages.
    pub count: usize,
    /// The size of each payload.
    pub bytes: usize,
    /// Whether the publisher asks which nodes have the first message.
    #[serde(default)]
    pub asks: bool,
}

/// Something that happens to a machine.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Incident {
    /// When.
    pub at_ms: u64,
    /// How long it lasts, or how long the node is down.
    pub for_ms: u64,
    /// To which machine.
    pub machine: usize,
    /// What.
    pub what: What,
}

/// An event that can happen to a machine.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum What {
    /// Its user restarts the node.
    Restart,
    /// The node is killed, and restarted.
    Kill,
    /// The power fails. Data that the disk hasn't synced is lost.
    PowerLoss,
    /// The node is restarted without its data.
    DataLoss,
    /// The data folder is copied.
    Backup,
    /// The node is restarted with its last backup.
    Restore,
    /// The machine is saved with its memory.
    Snapshot,
    /// It continues from its last snapshot. Its clock is set when the incident ends.
    Rollback,
    /// The node is restarted with its data, under another name.
    Rename,
    /// The node is restarted at another address.
    Move,
    /// The same, but the others aren't notified. This happens only while all members are connected.
    Drift,
    /// The machine starts for the first time.
    Join,
    /// It starts for the first time, with a copy of this machine's folder.
    CopyOf(usize),
    /// The node leaves the cluster for good.
    Leave,
    /// No other machine can reach it, and it can't reach any.
    CutOff,
    /// The machines up to this one are cut off from the rest.
    Split,
    /// Nothing gets between the machine's site and this one.
    CutLink(u8),
    /// All traffic between the machine's site and this one shares this many kbit/s in each direction.
    NarrowLink(u8, u32),
    /// This percentage of all datagrams is lost.
    Loss(u8),
    /// The process is paused.
    Pause,
    /// Its subscribers stop reading, and then resume at their positions.
    SlowReader,
    /// The disk takes no more.
    FullDisk,
    /// One in ten writes and syncs fails.
    FailingDisk,
    /// The disk doesn't answer.
    HangingDisk,
    /// The clock jumps by this many ms.
    Clock(i64),
    /// The machine reboots with its clock in 1970. The clock is set when the incident ends.
    NoBattery,
    /// If the cluster is quiet, this many ms pass at once on all machines.
    Skip(u64),
    /// One bit of a [filled](super::Does::Fill) value flips on the disk. This happens only if nothing else
    /// happens to any machine from then on, because a start cuts its last segment at the damage.
    BitFlip,
    /// The machine is no member. It runs with the cluster's secret and the folder of another cluster.
    Intrude,
}

impl What {
    /// Its name, for summaries.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Restart => "restart",
            Self::Kill => "kill",
            Self::PowerLoss => "power loss",
            Self::DataLoss => "data loss",
            Self::Backup => "backup",
            Self::Restore => "restore",
            Self::Snapshot => "snapshot",
            Self::Rollback => "rollback",
            Self::Rename => "rename",
            Self::Move => "new address",
            Self::Drift => "unannounced address",
            Self::Join => "late join",
            Self::CopyOf(_) => "copy",
            Self::Leave => "leave",
            Self::CutOff => "cut off",
            Self::Split => "split",
            Self::CutLink(_) => "cut between zones",
            Self::NarrowLink(..) => "narrow between zones",
            Self::Loss(_) => "loss",
            Self::Pause => "pause",
            Self::SlowReader => "slow reader",
            Self::FullDisk => "full disk",
            Self::FailingDisk => "failing disk",
            Self::HangingDisk => "hanging disk",
            Self::Clock(_) => "clock jump",
            Self::NoBattery => "clock in 1970",
            Self::Skip(_) => "quiet hours",
            Self::BitFlip => "bit flip",
            Self::Intrude => "foreign folder",
        }
    }
}

impl Scenario {
    /// The limits of its nodes.
    pub(crate) fn limits(&self) -> Limits {
        let near = Limits {
            spent_streams: 4,
            retired_streams: 64,
            stream_messages: 20,
            earlier_messages: (usize::MAX as u64 >> 32).saturating_sub(10) as usize,
            ..Limits::default()
        };
        let limits = if self.near_limits { near } else { Limits::default() };
        let limits = Limits { sends_copies: self.sends_copies, ..limits };
        let Some((hidden_messages, hidden_bytes)) = self.reorder_limit else { return limits };
        Limits { hidden_messages, hidden_bytes, ..limits }
    }

    pub(crate) fn has_incident(&self, is_it: fn(What) -> bool) -> bool {
        self.incidents.iter().any(|incident| is_it(incident.what))
    }

    pub(crate) fn has_act(&self, is_it: fn(Does) -> bool) -> bool {
        self.acts.iter().any(|act| is_it(act.does))
    }

    /// The topic that an act removes, if it is one of [`topics`](Self::topics).
    pub(crate) fn removed_topic(&self, does: Does) -> Option<usize> {
        match does {
            Does::RemoveTopic(topic) => Some(topic),
            Does::RemoveKeys if self.shares_topic => Some(0),
            _ => None,
        }
    }

    /// How many bytes the messages of an act have at most, in a cluster that has had this many publishers.
    pub(crate) fn bytes_of(&self, does: Does, publishers: u64) -> u64 {
        let padded = if does.uses_own_topic() { does.messages() } else { 0 };
        // After a removal of the shared topic, a request names a message of each publisher.
        let names = matches!(does, Does::Request(_) | Does::Orders(..)) && self.shares_topic;
        let named = if names { 25 * self.machines.len() } else { 0 };
        does.bytes(publishers) + padded * (self.value_bytes + named) as u64
    }

    /// Whether some clock is ever wrong.
    pub(crate) fn has_wrong_clock(&self) -> bool {
        self.clock_ppm.iter().any(|&ppm| ppm != 0)
            || self
                .has_incident(|it| matches!(it, What::Clock(_) | What::NoBattery | What::Rollback))
    }

    /// How many ms the clock of a machine gains in this many.
    pub(crate) fn drift_ms(&self, machine: usize, ms: u64) -> i64 {
        ms as i64 * i64::from(self.clock_ppm.get(machine).copied().unwrap_or(0)) / 1_000_000
    }

    pub(crate) fn site_of(&self, machine: usize) -> u8 {
        self.sites.get(machine).copied().unwrap_or(0)
    }

    /// The zone of a machine's node after this many earlier starts.
    pub(crate) fn zone_of(&self, machine: usize, starts: usize) -> Option<u8> {
        let zones = self.zones.get(machine)?;
        *zones.get(starts).or(zones.last())?
    }

    /// The limits on the memory of a machine's index, in the order of its starts.
    pub(crate) fn rooms_of(&self, machine: usize) -> &[u64] {
        self.memory.get(machine).map_or(&[], Vec::as_slice)
    }

    /// Whether requests go to a topic whose count is `forever`.
    pub(crate) fn keeps_all_requests(&self) -> bool {
        !self.shares_topic && !self.near_limits
    }

    pub(crate) fn limits_memory(&self) -> bool {
        self.memory.iter().any(|rooms| !rooms.is_empty())
    }

    /// Whether something happens to all machines of a site at once, while there are other sites.
    fn loses_site(&self) -> bool {
        self.incidents.iter().any(|first| {
            let is_hit = |machine| self.incidents.contains(&Incident { machine, ..*first });
            let is_there = |machine| self.site_of(machine) == self.site_of(first.machine);
            let hit = (0..self.machines.len()).filter(|&machine| is_hit(machine)).count();
            (2..self.machines.len()).contains(&hit)
                && (0..self.machines.len()).all(|machine| is_hit(machine) == is_there(machine))
        })
    }

    /// The size of the largest payload, apart from the small ones of acts.
    pub(crate) fn largest(&self) -> usize {
        let large_values = self.acts.iter().filter_map(|act| match act.does {
            Does::Fill(_, bytes) if bytes > SMALL_WRITE_MAX => Some(bytes),
            _ => None,
        });
        self.publishes.iter().map(|publish| publish.bytes).chain(large_values).max().unwrap_or(0)
    }

    /// The size of the store's files. Small ones are full sooner.
    pub(crate) fn segment_bytes(&self) -> usize {
        self.largest() + (16 << 10)
    }

    /// The maximum age of a topic's messages on a machine, in ms.
    pub(crate) fn age_ms(&self, machine: usize, topic: usize) -> Option<u64> {
        match (self.machines[machine], self.topics[topic]) {
            (Kind::ShortRetention(own), Keep::Age(age)) => Some(own.min(age)),
            (Kind::ShortRetention(age), _) | (_, Keep::Age(age)) => Some(age),
            _ => None,
        }
    }

    /// The names of its unusual settings, for summaries.
    pub(crate) fn features(&self) -> impl Iterator<Item = &'static str> {
        let has = |is_it: fn(&Kind) -> bool| self.machines.iter().any(is_it);
        let is_odd = |(zones, &site): (&Vec<Option<u8>>, &u8)| *zones != [Some(site)];
        let largest = self.largest() as u64;
        let features = [
            ("exotic faults", self.is_exotic()),
            ("several leaves", self.acts.iter().filter(|it| it.does == Does::HandOver).count() > 1),
            ("zones", !self.zones.is_empty()),
            ("wrong or changed zones", self.zones.iter().zip(&self.sites).any(is_odd)),
            ("lost zone", !self.sites.is_empty() && self.loses_site()),
            ("no single founder", self.joins_later),
            ("in memory", has(|kind| *kind == Kind::InMemory)),
            ("slow disk", has(|kind| *kind == Kind::SlowDisk)),
            ("small volume", has(|kind| *kind == Kind::SmallVolume)),
            ("memory limit", self.limits_memory()),
            ("shorter retention", has(|kind| matches!(kind, Kind::ShortRetention(_)))),
            ("total limit", has(|kind| matches!(kind, Kind::Total(_)))),
            ("near limits", self.near_limits),
            ("small reorder buffer", self.reorder_limit.is_some()),
            ("direct copies", self.sends_copies),
            ("shared topic", self.shares_topic),
            ("drifting clocks", self.clock_ppm.iter().any(|&ppm| ppm != 0)),
            ("narrow bandwidth", self.limits_rates()),
            ("unequal links", self.links.iter().any(|link| *link != self.links[0])),
            ("large values on slow links", self.worst_path().transfer_ms(largest) >= 300),
            ("no incidents", self.is_uneventful()),
            ("large messages", self.largest() > 10_000),
            ("many topics", self.topics.len() >= 100),
            ("large cluster", self.machines.len() > 8),
            ("no full mesh", self.machines.len() > 80),
        ];
        features.into_iter().filter_map(|(name, is_there)| is_there.then_some(name))
    }
}
