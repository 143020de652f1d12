//! The backplane's counters. The HTTP server holds these figures, so that its metrics exist without `--redis`, too.

use std::sync::atomic::AtomicU64;

/// Figures for `/metrics` and `INFO`.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) connections: AtomicU64,
    pub(crate) subscriptions: AtomicU64,
    pub(crate) published: AtomicU64,
    pub(crate) delivered: AtomicU64,
    pub(crate) errors: AtomicU64,
    /// The errors about a token or its permissions.
    pub(crate) denied: AtomicU64,
    /// In the order of [`Cut::ALL`].
    pub(crate) cuts: [AtomicU64; Cut::ALL.len()],
}

/// Why the node has closed a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cut {
    Slow,
    Lagged,
    Outage,
    Token,
    Protocol,
    Foreign,
    Timeout,
    Lost,
    Costly,
}

impl Cut {
    pub(crate) const ALL: [Self; 9] = [
        Self::Slow,
        Self::Lagged,
        Self::Outage,
        Self::Token,
        Self::Protocol,
        Self::Foreign,
        Self::Timeout,
        Self::Lost,
        Self::Costly,
    ];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Slow => "slow",
            Self::Lagged => "lagged",
            Self::Outage => "outage",
            Self::Token => "token",
            Self::Protocol => "protocol",
            Self::Foreign => "foreign",
            Self::Timeout => "timeout",
            Self::Lost => "lost",
            Self::Costly => "costly",
        }
    }

    pub(crate) fn explanation(self) -> &'static str {
        match self {
            Self::Slow => "it reads too slowly, and would miss messages",
            Self::Lagged => "the node delivers too slowly, and has dropped messages",
            Self::Outage => "the node can't store, and misses the messages of other members",
            Self::Token => "its token was removed or changed",
            Self::Protocol => "it has sent something that isn't a command",
            Self::Foreign => "it speaks another protocol, such as HTTP, or TLS without --tls-cert",
            Self::Timeout => {
                "it hasn't sent a token, finished a command, or taken its data in time"
            }
            Self::Lost => {
                "it may have missed messages, which have expired or were removed before this node \
                 could deliver them"
            }
            Self::Costly => {
                "the patterns of its token take too much time: use fewer, or put the part that differs \
                 before the first wildcard or after the last"
            }
        }
    }
}
