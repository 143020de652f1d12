//! The numbers that order messages and values.
//!
//! Each log has one counter. A message takes a number from it when it arrives, its [`Offset`]. It takes its
//! [`Position`] from the same counter when subscribers may see it. Most messages are visible at once, and
//! have one number for both. Neither means anything at another node.

use std::fmt;

/// Names a message in this log, from its arrival until its removal. Offsets begin at 1, and are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Offset(pub u64);

/// A point in the order in which this node's subscribers get messages.
///
/// It is never below the offset of its message. Some positions have no message: a notice of loss has one, too.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Position(pub u64);

/// Orders the changes of a key, the same way at every node. The highest one wins, and ids break ties.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Version(pub u64);

impl Offset {
    /// Comes before every message.
    pub const START: Self = Self(0);

    /// The position of a message that was visible at once.
    #[must_use]
    pub fn position(self) -> Position {
        Position(self.0)
    }
}

impl Position {
    /// Comes before every message.
    pub const START: Self = Self(0);
    /// Comes after every message. It only serves as a bound.
    pub const END: Self = Self(u64::MAX);

    /// The offset of a message that was visible at once.
    #[must_use]
    pub fn offset(self) -> Offset {
        Offset(self.0)
    }

    /// The position after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The position before this one.
    #[must_use]
    pub fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl Version {
    /// The lowest version that beats this one, whatever the ids are.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
