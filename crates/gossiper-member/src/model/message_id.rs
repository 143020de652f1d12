//! The id of a message, as users see it. gossiper-net exports these types, so they must stay compatible.

use std::fmt;
use std::str::FromStr;

use gossiper_core::{NodeId, RumorId};

/// Identifies a message in the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct MessageId(#[doc(hidden)] pub RumorId);

/// The text isn't a message id or position.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this is not in the form that gossiper writes")]
pub struct ParseError;

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RumorId { origin, incarnation, sequence } = self.0;
        write!(f, "{:x}-{incarnation:x}-{sequence}", origin.0)
    }
}

impl FromStr for MessageId {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let mut parts = text.splitn(3, '-');
        let mut part = |radix| {
            let part = parts.next().ok_or(ParseError)?;
            u64::from_str_radix(part, radix).map_err(|_| ParseError)
        };
        let (origin, incarnation, sequence) = (NodeId(part(16)?), part(16)?, part(10)?);
        Ok(Self(RumorId { origin, incarnation, sequence }))
    }
}
