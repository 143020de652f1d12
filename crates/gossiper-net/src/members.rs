//! The member list, as applications see it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use futures_core::Stream;
use gossiper_core::NodeId;
use gossiper_member::cluster::members::Status;
use gossiper_member::node::Input;
use tokio::sync::oneshot;

use crate::links::Links;
use crate::run::Command;
use crate::waiting::Waiting;
use crate::{Closed, Gossiper};

/// A member, as this node sees it.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The member's name.
    pub name: String,
    pub(crate) number: NodeId,
    /// Its [zone](crate::Builder::zone), if it has one.
    pub zone: Option<String>,
    /// Where others find it.
    pub addresses: Vec<String>,
    /// Whether it is up: this node has a connection to it, or, in a large cluster, other members have.
    pub is_connected: bool,
    /// Whether this node itself has a connection to it, or is this member.
    pub is_direct: bool,
    /// Since when it has been up or down, as far as this node knows.
    pub since: Instant,
}

impl From<Status<'_>> for MemberStatus {
    fn from(
        Status { member, is_connected: is_direct, is_up: is_connected, since }: Status<'_>,
    ) -> Self {
        let (name, number) = (member.name.clone(), member.number);
        let (zone, addresses) = (member.zone().map(ToString::to_string), member.addresses.clone());
        Self { name, number, zone, addresses, is_connected, is_direct, since }
    }
}

/// A change in a member's state, as this node sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MemberChange {
    /// It is new in the list.
    Joined,
    /// This node can reach it now.
    Up,
    /// This node can't reach it any more.
    Down,
    /// It has left the list.
    Left,
    /// It has another zone, or this node has only now learned its zone.
    Moved,
}

/// Yields who comes and goes. A slow subscriber misses changes that are over by the time it looks.
///
/// It is also a [`Stream`].
pub struct MemberEvents {
    links: Links,
    known: BTreeMap<String, MemberStatus>,
    ready: VecDeque<(MemberChange, MemberStatus)>,
    change: Waiting,
}

impl fmt::Debug for MemberEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberEvents").finish_non_exhaustive()
    }
}

/// The reason why a member can't be forgotten.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ForgetError {
    /// No member has this name.
    #[error("no member has this name")]
    Unknown,
    /// The member is connected, or is this node.
    #[error("this member is running: let it leave, or stop it first and wait a few seconds")]
    Running,
}

impl Gossiper {
    /// Removes a dead machine from the member list of all nodes. It rejoins if it comes back.
    ///
    /// # Errors
    ///
    /// If there is no such member, or this node can reach it.
    pub fn forget(&self, name: &str) -> Result<(), ForgetError> {
        let member = self.members().into_iter().find(|member| member.name == name);
        if member.ok_or(ForgetError::Unknown)?.is_connected {
            return Err(ForgetError::Running);
        }
        self.0.links.change(|links, now| links.forget(name, now));
        Ok(())
    }

    /// Estimates each member's lag, by asking how many of this node's messages the member lacks. If a
    /// member doesn't answer within two seconds, its lag includes all messages that this node has received
    /// since the member's last answer, or else since this node's start. In a large cluster, the result leaves out the members without a
    /// [direct](MemberStatus::is_direct) connection.
    ///
    /// # Errors
    ///
    /// If the node has shut down.
    pub async fn members_behind(&self) -> Result<Vec<(String, u64)>, Closed> {
        let (answer, lags) = oneshot::channel();
        self.command(Command::Input(Input::Lags(answer), None))?;
        let lags = lags.await.map_err(|_| Closed)?.into_iter();
        Ok(lags.map(|(member, lag)| (self.0.links.name_of(member).to_string(), lag)).collect())
    }

    /// Subscribes to the member list. The present members come first, as if they had just joined.
    #[must_use]
    pub fn watch_members(&self) -> MemberEvents {
        let (known, ready, change) = Default::default();
        MemberEvents { links: self.0.links.clone(), known, ready, change }
    }
}

impl MemberEvents {
    /// Waits for the next change, until the node shuts down. This method is cancel safe.
    pub async fn next(&mut self) -> Option<(MemberChange, MemberStatus)> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Queues the differences between the member list and the members that the subscriber knows.
    fn compare(&mut self) {
        let mut gone = std::mem::take(&mut self.known);
        for member in self.links.members() {
            let change = match gone.remove(&member.name) {
                None => Some(MemberChange::Joined),
                Some(old) if old.is_connected == member.is_connected => {
                    (old.zone != member.zone).then_some(MemberChange::Moved)
                }
                Some(_) if member.is_connected => Some(MemberChange::Up),
                Some(_) => Some(MemberChange::Down),
            };
            self.ready.extend(change.map(|change| (change, member.clone())));
            self.known.insert(member.name.clone(), member);
        }
        let left = gone.into_values().map(|it| MemberStatus {
            is_connected: false,
            is_direct: false,
            ..it
        });
        self.ready.extend(left.map(|member| (MemberChange::Left, member)));
    }
}

impl Stream for MemberEvents {
    type Item = (MemberChange, MemberStatus);

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let events = self.get_mut();
        while events.ready.is_empty() {
            let (mut has_changed, end) = events.links.watch();
            let has_ended = end.is_cancelled();
            events.compare();
            if has_ended || !events.ready.is_empty() {
                break;
            }
            ready!(events.change.poll(context, || async move {
                end.run_until_cancelled(has_changed.changed()).await;
            }));
        }
        Poll::Ready(events.ready.pop_front())
    }
}
