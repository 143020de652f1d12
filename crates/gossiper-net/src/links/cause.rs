//! Why a node can't reach a member, in words for operators. `docs/daemon/troubleshooting.md` quotes them.
//!
//! Scripts search the lines of `gossiperd members` for "connected", "unreachable", and "this node", so the
//! sentences avoid those words.

use std::sync::Arc;
use std::{fmt, io};

use gossiper_member::cluster::links::Reason;
use gossiper_text::escape;
use iroh::endpoint::{ConnectingError, ConnectionError, TransportErrorCode};

/// How many characters of a peer's or the system's own words are kept.
const DETAIL_MAX: usize = 300;
/// The codes with which a peer ends a handshake that has no fault of its own.
const ABORTS: [TransportErrorCode; 3] = [
    TransportErrorCode::NO_ERROR,
    TransportErrorCode::CONNECTION_REFUSED,
    TransportErrorCode::APPLICATION_ERROR,
];

/// The cause of a failure, as far as a node has seen it. "It" is the member.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Cause {
    /// A connection or a handshake has timed out.
    NoAnswer,
    /// The same, although the member's own handshakes arrive.
    OneWay,
    /// A seed doesn't answer a discovery probe, or this node can't tell `NoAnswer` from `OneWay`: the member's packets
    /// have arrived too briefly, or another member has the same address.
    Silent,
    /// It has ended its stream, as a node does when it shuts down.
    Stopped,
    /// It has closed the connection without a reason.
    Closed,
    /// It can't store messages.
    NotStoring(Option<Arc<str>>),
    /// This node can't store messages.
    LocalNotStoring,
    /// This node didn't run for so long that the connection timed out.
    LocalFrozen,
    /// The node at its address has another key.
    Stranger,
    /// The member with this name is up, and has its address.
    AddressTaken(Arc<str>),
    /// It doesn't admit this node.
    Refused,
    /// Its data and this node's belong to different clusters.
    OtherCluster,
    /// Its version is too old for the cluster.
    Outdated,
    /// This node's version is too old for the cluster.
    LocalOutdated,
    /// Two running nodes have its name, at these addresses. This node talks to the first.
    SameName([Arc<str>; 2]),
    /// It talks to another node with this node's name.
    LocalSameName,
    /// The same, said of this node itself.
    Displaced,
    /// It prefers another connection with this node's key.
    Replaced,
    /// Its host name has no usable address, for this reason.
    Unresolved(Arc<str>),
    /// In a large cluster, other members say that it is down.
    Reported,
    /// Any other error.
    Other(Arc<str>),
}

impl Cause {
    /// A word for programs.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::NoAnswer | Self::Silent => "no_answer",
            Self::OneWay => "one_way",
            Self::Stopped => "stopped",
            Self::Closed | Self::Replaced => "closed",
            Self::NotStoring(_) => "not_storing",
            Self::LocalNotStoring => "local_not_storing",
            Self::LocalFrozen => "local_frozen",
            Self::Stranger | Self::AddressTaken(_) | Self::Refused => "refused",
            Self::OtherCluster => "other_cluster",
            Self::Outdated | Self::LocalOutdated => "outdated",
            Self::SameName(_) | Self::Displaced => "same_name",
            Self::LocalSameName => "local_same_name",
            Self::Unresolved(_) => "unresolved",
            Self::Reported => "reported",
            Self::Other(_) => "other",
        }
    }

    /// Whether one end has turned the other away.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::NotStoring(_)
                | Self::Refused
                | Self::OtherCluster
                | Self::LocalOutdated
                | Self::LocalSameName
                | Self::Replaced
        )
    }

    /// Why this node has refused a member. A connection that lost against another one is no failure.
    pub(super) fn of_own_refusal(reason: Reason) -> Option<Self> {
        match reason {
            Reason::Closed | Reason::Replaced | Reason::SameName => None,
            Reason::Refused => Some(Self::Other(
                "it has another secret or a copy of another member's data, or the member list is full"
                    .into(),
            )),
            Reason::Outdated => Some(Self::Outdated),
            Reason::NotStoring => Some(Self::LocalNotStoring),
            Reason::Foreign => Some(Self::OtherCluster),
        }
    }

    /// Why a connection has ended, unless this node has closed it.
    pub(super) fn of_close(error: &ConnectionError) -> Option<Self> {
        let close = match error {
            ConnectionError::LocallyClosed => return None,
            ConnectionError::TimedOut => return Some(Self::NoAnswer),
            ConnectionError::ApplicationClosed(close) => close,
            // A node that shuts down aborts or refuses handshakes.
            ConnectionError::ConnectionClosed(close) if ABORTS.contains(&close.error_code) => {
                return Some(Self::Closed);
            }
            error => return Some(Self::Other(detail(&error.to_string()))),
        };
        let is = |reason: Reason| close.error_code.into_inner() == reason as u64;
        Some(match () {
            () if is(Reason::Closed) => Self::Closed,
            () if is(Reason::Refused) => Self::Refused,
            () if is(Reason::Replaced) => Self::Replaced,
            () if is(Reason::SameName) => Self::LocalSameName,
            () if is(Reason::Outdated) => Self::LocalOutdated,
            () if is(Reason::Foreign) => Self::OtherCluster,
            () if is(Reason::NotStoring) => {
                let words = String::from_utf8_lossy(&close.reason);
                Self::NotStoring(words.split_once(": ").map(|(_, error)| detail(error)))
            }
            () => Self::Other(detail(&error.to_string())),
        })
    }

    /// Why a handshake or the greetings have failed.
    pub(super) fn of_error(error: &io::Error) -> Option<Self> {
        let inner = error.get_ref();
        let close = match inner.and_then(|inner| inner.downcast_ref()) {
            Some(ConnectingError::ConnectionError { source, .. }) => Some(source),
            _ => inner.and_then(|inner| inner.downcast_ref()),
        };
        match close {
            Some(close) => Self::of_close(close),
            None if error.kind() == io::ErrorKind::TimedOut => Some(Self::NoAnswer),
            None => Some(Self::Other(detail(&error.to_string()))),
        }
    }
}

/// Makes foreign words fit into one line.
pub(super) fn detail(text: &str) -> Arc<str> {
    let printable = text.chars().map(|char| if escape::is_active(char) { ' ' } else { char });
    String::from_iter(printable.take(DETAIL_MAX)).into()
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoAnswer => "no answer, and nothing arrives from its address",
            Self::OneWay => "no answer, although its own packets arrive",
            Self::Silent => "no answer",
            Self::Stopped => "it has shut down",
            Self::Closed => "it has closed the connection",
            Self::NotStoring(None) => "it can't store messages",
            Self::NotStoring(Some(error)) => return write!(f, "it can't store messages: {error}"),
            Self::LocalNotStoring => "the local node can't store messages, so it takes no connections",
            Self::LocalFrozen => "the local node was frozen",
            Self::Stranger => "the node at its address has another secret or another name",
            Self::AddressTaken(name) => return write!(f, "the member {name} has the same address"),
            Self::Refused => "it refuses the local node, which probably has another secret",
            Self::OtherCluster => "its data and the local node's belong to different clusters",
            Self::Outdated => "its version is too old for this cluster: upgrade it",
            Self::LocalOutdated => "the local node's version is too old for this cluster: upgrade the local node",
            Self::SameName([winner, loser]) => {
                return write!(f, "two nodes have this name: one at {winner}, and one at {loser}, which is left out");
            }
            Self::LocalSameName => "two nodes have the local node's name, and it talks to the other one",
            Self::Displaced => "two nodes have this name, and the members talk to the other one",
            Self::Replaced => "it prefers another connection, so two nodes may have the local node's name",
            Self::Reported => "other members report that it is down",
            Self::Unresolved(error) | Self::Other(error) => error,
        })
    }
}
