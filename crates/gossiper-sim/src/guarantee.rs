//! The guarantees of nodes, and the outcome of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bounds::Figure;
use crate::effect::Effect;

/// A promise. Most are sentences of `docs/daemon/guarantees.md`, and `docs/internals/exceptions.md` has their rare cases.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Guarantee {
    /// A stored message survives kills and power failures.
    Stored,
    /// `reach` lists exactly the nodes that have stored a message.
    Reached,
    /// Every node gets every message that hasn't expired.
    Delivered,
    /// A subscription yields each message once.
    Once,
    /// Each publisher's messages arrive in order.
    InOrder,
    /// A subscriber gets each message, or learns that it has missed some.
    Noticed,
    /// A position stays valid as long as its node keeps its data.
    Resumes,
    /// Subscribers get only what was published.
    Genuine,
    /// A message keeps the name that its publisher had.
    Named,
    /// No two messages have the same id.
    Unique,
    /// A node removes a message only if its retention says so, and the oldest first.
    Kept,
    /// A node keeps no more than its retention allows.
    Expires,
    /// `publish` returns in time, and fails only if the disk does.
    Answers,
    /// A split cluster reunites: all members are connected.
    Reunited,
    /// Old names, and members that have left, vanish from the member list.
    Listed,
    /// A new member catches up at nearly the speed of its link.
    CatchesUp,
    /// A node starts again with what is on its disk.
    Starts,
    /// A node never panics.
    Runs,
    /// Traffic follows the messages and the members.
    Quiet,
    /// Digests and notes follow what is kept, not what there ever was.
    Small,
    /// A `get` after a `set` returns that value or a newer one.
    Current,
    /// A change that has seen another one wins.
    Wins,
    /// In the end, all nodes have the same value for each key.
    Agreed,
    /// A value is gone when its lifetime has ended.
    Ends,
    /// A client that resumes at another node misses nothing without a notice.
    Continues,
    /// It gets nothing twice, except after a gap.
    Unrepeated,
    /// A repeated request is one message.
    Idempotent,
    /// A limit frees no more than it must, from the largest topics, spares the newest messages, and leaves messages half of the total.
    Frugal,
    /// Only a topic that may have lost messages reports a loss, and only to clients that haven't read those.
    Isolated,
    /// A topic's removal reaches every node.
    Removed,
    /// Of two changes that haven't seen each other, the later one wins.
    Latest,
    /// A named reader only moves forward.
    Forward,
    /// It skips nothing that it hasn't acknowledged, and its removal resets it.
    Complete,
    /// Idempotency keys keep no message beyond the limits of its topic.
    Bounded,
    /// Every node remembers them, also one that has joined since.
    Remembered,
    /// Every node can read every value, also after its disk has damaged one.
    Intact,
    /// A watcher that reconnects gets the keys that have ended since its position, and no others.
    Watched,
    /// A request costs what it returns.
    Cheap,
    /// A node only leaves if others hold its messages, and it can leave a healthy cluster.
    HandedOver,
    /// A node that can't store is down for its peers.
    Down,
    /// A dead member that is listed as down stays down.
    StaysDown,
    /// Members refuse the folder of another cluster.
    Apart,
    /// A node answers reads of keys, and says that it has caught up, only with the values of its peers. An empty node
    /// says so only through a peer that has been current, or once every seed of its group has answered.
    Informed,
    /// A new node gets the values, and later changes, without waiting for the history.
    Prompt,
    /// A publisher's changes appear in its order, or together.
    Ordered,
    /// A watcher follows the node's values, and never gets replaced ones in turn.
    Follows,
    /// The status says when a node is cut off or can't store, and when it has caught up.
    Candid,
    /// Of two writes at one node that expect the same value, only one succeeds.
    Conditional,
    /// A node that has the first attempt of a write ignores its retry.
    Retried,
    /// A tail yields each short-lived message once and in order. When all faults are over, it gets each one.
    Live,
    /// It never yields one that has outlived its lifetime.
    Fresh,
    /// Every node forgets them.
    Traceless,
    /// A restart changes no answer.
    Unchanged,
    /// A value whose TTL has ended pins no payload.
    Released,
    /// A power failure may take a renewal, so a key's id and expiry may go back. Its value never does.
    Renewed,
    /// Every write that a node with a disk has acknowledged is at every remaining node in the end.
    Lossless,
    /// Without incidents, a write reaches each node nearly as soon as the network allows.
    Timely,
    /// Without incidents, a link carries little more than each message once.
    Lean,
}

/// A broken promise.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Breach {
    /// Which one.
    pub guarantee: Guarantee,
    /// When, in ms, including skipped hours.
    pub at_ms: u64,
    /// A description of what happened.
    pub what: String,
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {} ms: {}", self.guarantee, self.at_ms, self.what)
    }
}

/// How often things have happened.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Counts(pub BTreeMap<&'static str, u64>);

impl Counts {
    pub(crate) fn add(&mut self, name: &'static str, count: u64) {
        *self.0.entry(name).or_default() += count;
    }
}

/// The outcome of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The first breach of each guarantee, by time.
    pub breaches: Vec<Breach>,
    /// The first case of each allowed effect under each guarantee.
    pub effects: Vec<(Effect, Breach)>,
    /// The incidents that had an effect.
    pub faults: Counts,
    /// The documented limits that were reached.
    pub limits: Counts,
    /// Messages, restarts, expiries, and the like.
    pub totals: Counts,
    /// How often each guarantee was checked.
    pub checks: BTreeMap<Guarantee, u64>,
    /// The guarantees that the manual doesn't give under the run's exotic faults.
    pub suspended: BTreeSet<Guarantee>,
    /// The percentage of each budget that was used.
    pub budgets: Counts,
    /// Of each kind of delay and traffic, the figure that has come closest to its limit.
    pub figures: BTreeMap<&'static str, Figure>,
    /// How long it took after the calm until all nodes had everything, in ms.
    pub reunited_ms: u64,
}

impl Outcome {
    /// The breaches, and the effects that are rare. A repaired bug must not come back as either.
    pub fn findings(&self) -> impl Iterator<Item = &Breach> {
        let rare = self.effects.iter().filter(|(effect, _)| *effect != Effect::BlanketNotice);
        self.breaches.iter().chain(rare.map(|(_, case)| case))
    }
}
