//! The work that `gossiper-net` and the operating system do for a node, in virtual time.
//!
//! `access.rs`, `machine.rs`, `sockets.rs`, and `wire.rs` carry packets. The other files drive [`gossiper_member`].

mod access;
mod acts;
mod answers;
mod bulk;
mod chat;
mod hand_over;
mod machine;
mod process;
mod readers;
mod reads;
mod renewals;
mod seeds;
mod sockets;
mod storage;
mod watch;
mod wire;
mod zones;

use std::sync::Arc;

use gossiper_core::RumorId;
use gossiper_member::model::numbers::Version;
use gossiper_member::node::Status;
pub(crate) use gossiper_member::store::faulty::Faulty;

pub(crate) use self::access::Access;
pub(crate) use self::acts::{Page, Shown};
pub(crate) use self::answers::{Answers, History, TopicAnswers};
pub(crate) use self::bulk::{Filled, flip_a_bit};
pub(crate) use self::machine::{Machine, Network, Snapshot};
pub(crate) use self::process::Process;
pub(crate) use self::reads::Write;
pub(crate) use self::renewals::Held;
use self::sockets::Datagram;
pub(crate) use self::storage::{Item, Message, Position, has_synced, note_bytes};
pub(crate) use self::watch::{Update, Visit, Watcher};
use super::acts::Does;
use super::guarantee::Guarantee;
use super::scenario::{Kind, Scenario};

/// When a run begins, in ms since 1970.
pub(crate) const EPOCH_MS: u64 = 1_797_508_800_000;

/// The settings that a node is started with.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) scenario: Arc<Scenario>,
    /// The number of the machine.
    pub(crate) place: usize,
    pub(crate) name: String,
    /// `place:port`.
    pub(crate) address: String,
    /// The number of its zone.
    pub(crate) zone: Option<u8>,
    /// How much memory its index may take.
    pub(crate) memory_room: Option<u64>,
    /// Different for each start.
    pub(crate) seed: u64,
    /// The time of day, in ms since 1970.
    pub(crate) wall_ms: u64,
    /// Stands for the cluster's secret.
    pub(crate) secret: u64,
    /// For canaries: the machine misbehaves in a way that breaks this guarantee.
    pub(crate) sabotage: Option<Guarantee>,
}

impl Setup {
    pub(crate) fn new(scenario: Arc<Scenario>, place: usize) -> Self {
        let (name, address) = (format!("n{place}"), format!("{place}:0"));
        Self {
            scenario,
            place,
            name,
            address,
            zone: None,
            memory_room: None,
            seed: 0,
            wall_ms: EPOCH_MS,
            secret: 1,
            sabotage: None,
        }
    }

    fn kind(&self) -> Kind {
        self.scenario.machines[self.place]
    }

    /// The topic for a kind of act, which has this one unless the scenario shares a topic.
    fn topic(&self, own: &'static str) -> &'static str {
        if self.scenario.shares_topic { "t0" } else { own }
    }

    /// Fills a payload up to the scenario's size of values.
    fn padded(&self, payload: &[u8]) -> Vec<u8> {
        let mut padded = payload.to_vec();
        padded.resize(self.scenario.value_bytes.max(payload.len()), 0);
        padded
    }

    fn breaks(&self, guarantee: Guarantee) -> bool {
        self.sabotage == Some(guarantee)
    }

    /// Puts a disk into this state.
    pub(crate) fn prepare(&self, disk: &Faulty, health: Health) {
        let room = if self.kind() == Kind::SmallVolume {
            8 * self.scenario.segment_bytes()
        } else {
            1 << 30
        };
        if !health.is_full {
            disk.state().room = room;
        } else if disk.state().room >= room {
            disk.fill();
        }
        disk.state().fails_one_in = if health.fails { 10 } else { 0 };
        disk.state().ignores_syncs =
            self.breaks(Guarantee::Stored) || self.breaks(Guarantee::Renewed);
    }
}

/// The faults of a disk.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Health {
    pub(crate) is_full: bool,
    pub(crate) fails: bool,
    pub(crate) hangs: bool,
}

/// Everything that affects a machine. The same inputs lead to the same state.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    Wakeup,
    Received {
        from: usize,
        datagram: Datagram,
    },
    /// It is stored after the next wake-up.
    Publish {
        number: usize,
        topic: usize,
        bytes: usize,
        asks: bool,
    },
    /// A write with a meaning, or a hand-over.
    Act {
        number: usize,
        does: Does,
    },
    /// A client repeats the write of an earlier act.
    Retry {
        number: usize,
        first: usize,
        key: usize,
    },
    /// A named reader acknowledges a bookmark.
    Acknowledge {
        number: usize,
        reader: usize,
        bookmark: String,
    },
    Join {
        name: String,
        address: String,
    },
    /// The node with this name is gone for good, so it is neither a seed nor a member any more.
    GiveUp {
        name: String,
    },
    Disk(Health),
    /// Sets the time of day, in ms since 1970.
    SetClock(u64),
    /// This many ms pass, and connections stay alive.
    Skip(u64),
    /// The machine continues from a snapshot, with this seed for its random numbers.
    Restored(u64),
    /// The node remains a member after its hand-over.
    Stay,
    Stop {
        leaves: bool,
    },
}

/// A machine's report to the run.
#[derive(Clone, Debug)]
pub(crate) enum Report {
    /// `publish` has returned this id, or an error.
    Published { number: usize, id: Option<RumorId> },
    /// The same for an act, with the ids of its messages.
    Acted { number: usize, ids: Vec<RumorId>, ending: Ending },
    /// This act chooses the messages that the removal of its topic covers. The log has these at that moment.
    Removing { act: usize, stored: Vec<usize> },
    /// That removal names these messages as the last ones of their publishers.
    Cleared { act: usize, upto: Vec<RumorId> },
    /// This member has answered for the write of a held key with this version.
    Confirmed { key: usize, version: Version, holder: String },
    /// The node's status has changed. It has this many addresses to join.
    Status { status: Status, joins: usize },
    /// A hand-over has ended, and allows the node to leave or not.
    HandedOver { number: usize, may_leave: bool },
    /// The disk has failed for this many of the node's seconds in a row.
    Failing(u64),
    /// Messages have waited for earlier ones for so long that the node may soon stop waiting.
    Impatient,
    /// `reach` says that a member has a message.
    Reached { number: usize, holder: String },
    /// The members that are connected (`true`), and those that are down.
    Members(Vec<(String, bool)>),
    /// The tail has yielded the message with this index in an act.
    Live { act: usize, index: usize },
    /// The log has new entries.
    Stored,
    /// Messages were removed from the log, this many of them for lack of room.
    Removed { evicted: usize },
    /// The node has stopped asking for some messages.
    GaveUp,
    /// It still asks for some messages, but later ones no longer wait for them.
    Skipped,
    /// It has told all topics of a loss, without a search for removed messages.
    Notice,
    /// The node has reached this limit.
    Limit(&'static str),
}

/// How an act has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ending {
    Succeeded,
    /// Its condition didn't hold.
    Unmet,
    /// One of its messages was refused, or couldn't be stored.
    Failed,
}

/// The traffic that all nodes have sent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    /// The size of all packets, and of the messages in them.
    pub(crate) bytes: u64,
    pub(crate) message_bytes: u64,
    pub(crate) member_packets: u64,
    pub(crate) member_records: u64,
    /// The most streams in a digest.
    pub(crate) digest_streams: u64,
}
