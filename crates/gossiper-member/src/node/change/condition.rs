//! The conditions of writes.

use gossiper_core::RumorId;

/// A set of values of a key, each named by the id of its write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OneOf {
    /// All values. A key without one is never in a set.
    Any,
    /// These values.
    Of(Vec<RumorId>),
}

impl OneOf {
    /// Whether a key's value is in the set.
    #[must_use]
    pub fn contains(&self, value: Option<RumorId>) -> bool {
        value.is_some_and(|id| match self {
            Self::Any => true,
            Self::Of(ids) => ids.contains(&id),
        })
    }
}

/// The state that a key must have for a write to happen, as in section 13.1 of RFC 9110.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Condition {
    /// Its value must be one of these.
    pub if_match: Option<OneOf>,
    /// Its value must not be one of these.
    pub if_none_match: Option<OneOf>,
}

impl Condition {
    /// Whether it holds for a key with this value.
    #[must_use]
    pub fn holds(&self, value: Option<RumorId>) -> bool {
        self.if_match.as_ref().is_none_or(|values| values.contains(value))
            && !self.if_none_match.as_ref().is_some_and(|values| values.contains(value))
    }
}

/// The condition of a write doesn't hold, so nothing was published.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the condition doesn't hold")]
pub struct Unmet {
    /// The key's value.
    pub value: Option<RumorId>,
    /// The message of this node that has caused this state, if the log doesn't show it yet.
    pub unstored: Option<RumorId>,
}
