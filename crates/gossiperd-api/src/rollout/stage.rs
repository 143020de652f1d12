//! Revisions, and what agents say about them: proofs, heartbeats, and rejections.

mod presence;
mod rejection;
mod returns;
mod roster;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Not;
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::presence::{Arrival, Unproven};
pub use self::rejection::{Departure, RejectedFile, Rejection};
pub use self::returns::Returns;
pub use self::roster::{Order, Peers, Roster, Witnesses};

/// The soak time if neither `--soak` nor a later stage gives one.
pub const SOAK: Duration = Duration::from_secs(60);
/// Agents and nodes remember this many undone revisions.
pub const UNDONE_MAX: usize = 16;

/// The revisions that writers have undone, each with the topic's version at its last undo.
pub type Undone = BTreeMap<SetId, u64>;

/// The key that lets one change pass every gate. It is in the configuration's own topic, so writing it
/// needs the permission to write the configuration. No file can have this name.
pub const OVERRIDE_KEY: &str = ".gossiper-sync/override";

/// The first 96 bits of the hash of a sorted list of pairs, such as keys with the hashes of their files.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct SetId(String);

impl SetId {
    pub fn of(pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Self {
        let mut hasher = blake3::Hasher::new();
        for (first, second) in pairs {
            for text in [first.as_ref(), second.as_ref()] {
                hasher.update(&(text.len() as u64).to_le_bytes()).update(text.as_bytes());
            }
        }
        Self::finish(&hasher)
    }

    pub fn finish(hasher: &blake3::Hasher) -> Self {
        Self(hasher.finalize().to_hex()[..24].into())
    }

    pub fn parse(text: &str) -> Option<Self> {
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        (text.len() == 24 && text.bytes().all(is_digit)).then(|| Self(text.into()))
    }

    /// Enough digits for a person.
    pub fn short(&self) -> &str {
        self.0.get(..8).unwrap_or(&self.0)
    }

    pub fn is_empty(&self) -> bool {
        static EMPTY: LazyLock<SetId> = LazyLock::new(SetId::default);
        *self == *EMPTY
    }
}

/// The set without files.
impl Default for SetId {
    fn default() -> Self {
        Self::of([("", ""); 0])
    }
}

impl fmt::Display for SetId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An agent has run this set, and has found it healthy for this long without a break.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proof {
    pub set: SetId,
    pub healthy_ms: u64,
    /// The time counts from after this [undo](Undone) of the set, or 0. Version 0.5.0 doesn't say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_undo: Option<u64>,
}

/// The status that a running agent publishes periodically.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    /// `host:path`, as in the report.
    pub folder: String,
    /// Only an agent with `--stage` has this field and the following ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs: Option<Proof>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Proof>,
    /// One of the agent's errors, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The agent has `--deregister`, so it counts until this heartbeat ends, even if its report is gone.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub deregisters: bool,
    /// The agent's arrival, while the topic has the same revision as then, and the agent doesn't fail with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newcomer: Option<Arrival>,
}

pub fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

/// A part of a rule that tests take out, to prove that the simulation notices. Only a debug build can do that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    AllEarlierStages,
    ReturnSkipsGate,
    FailureHoldsReturn,
    ReturnSoaks,
    UndoErasesProofs,
    ReturnUndoesAll,
    FailedProbeRollsBack,
    FailingReloadRollsBack,
    ServiceMayStart,
    ReturnBecomesBase,
    MissingFileStaysGood,
    RollbackIsWhole,
    NewMachineInherits,
    NewMachineAwaitsRecord,
    FailureOutlastsAgent,
    FailureBarsRevision,
    RepeatLiftsBar,
    PastBelongsToStage,
    NewcomerHoldsNothing,
    RestartMakesNoNewcomer,
    ProvenDeathHoldsNothing,
    UnprovenDeathHolds,
    TrialIsAnnounced,
    RepeatEndsDeath,
    ReloadAtStartIsPending,
    SearchRepeats,
    OnlyPersonRepeats,
    InheritedIsUnproven,
    NameKeepsHold,
    OnlyAnnouncedCounts,
    WorkingRevisionStays,
    StageVouchesForDeparted,
    VouchingNeedsMajority,
    HoldStaysVisible,
    LastStageOutlivesDeath,
}

thread_local! {
    pub static TAKEN_OUT: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

impl Rule {
    pub fn holds(self) -> bool {
        !(cfg!(debug_assertions) && TAKEN_OUT.get() == Some(self))
    }
}
