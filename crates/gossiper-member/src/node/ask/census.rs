//! Asks members about the subscribers of channels. Nodes only ask when an application wants to know, so a
//! subscription costs the cluster nothing, and no count outlives its member.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use gossiper_core::NodeId;
use tokio::sync::mpsc;

use crate::format::census::{Census, Kind, NAMES_MAX, Tally, Wanted, fit};
use crate::format::packet::Packet;
use crate::node::context::Context;

/// The subscriptions at one node. The node calls it between its inputs, so it must answer at once.
pub trait Subscribers: Send + Sync {
    /// How many subscriptions of a kind have this name.
    fn count(&self, kind: Kind, name: &[u8]) -> u64;

    /// Up to `max` names that have a subscription of a kind, and match the glob if there is one.
    fn names(&self, kind: Kind, glob: Option<&[u8]>, max: usize) -> Vec<Bytes>;
}

impl fmt::Debug for dyn Subscribers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscribers").finish_non_exhaustive()
    }
}

/// Gets each member's answer to a census.
pub type Tallies = mpsc::UnboundedSender<(NodeId, Tally)>;

/// Both sides of the query. The host knows which members are up, so it decides when a census is complete.
#[derive(Default)]
pub(in crate::node) struct Censuses {
    /// `None` if the application has no channels.
    subscribers: Option<Arc<dyn Subscribers>>,
    /// This node's own censuses, by number, until the tick after the application has stopped waiting.
    open: BTreeMap<u64, Tallies>,
}

impl Censuses {
    pub(in crate::node) fn set_subscribers(&mut self, subscribers: Arc<dyn Subscribers>) {
        self.subscribers = Some(subscribers);
    }

    /// Asks all members, this one included.
    pub(in crate::node) fn ask(&mut self, cx: &mut Context, census: Census, tallies: Tallies) {
        let query = cx.next_query();
        self.open.insert(query, tallies);
        self.on_answer(cx.me, query, self.tally(&census));
        cx.ask_members(Packet::Census { query, census });
    }

    pub(in crate::node) fn on_answer(&self, from: NodeId, query: u64, tally: Tally) {
        if let Some(tallies) = self.open.get(&query) {
            // The application may have stopped waiting.
            _ = tallies.send((from, tally));
        }
    }

    /// This node's answer.
    pub(in crate::node) fn tally(&self, census: &Census) -> Tally {
        let (subscribers, kind) = (self.subscribers.as_deref(), census.kind);
        match &census.wanted {
            Wanted::Counts(names) => {
                let count = |name: &Bytes| subscribers.map_or(0, |it| it.count(kind, name));
                Tally::Counts(names.iter().map(count).collect())
            }
            Wanted::Names { glob } => {
                let names = subscribers.map(|it| it.names(kind, glob.as_deref(), NAMES_MAX + 1));
                let names = names.unwrap_or_default();
                if fit(names.iter()) { Tally::Names(names) } else { Tally::TooMany }
            }
        }
    }

    pub(in crate::node) fn tick(&mut self) {
        self.open.retain(|_, tallies| !tallies.is_closed());
    }
}
