//! The bytes that an application broadcasts.

use alloc::boxed::Box;
use core::fmt;

use smallvec::SmallVec;

/// Bytes that the application broadcasts. Two payloads with equal keys are the same.
///
/// The core interprets neither bytes nor key. Usually, the bytes are the key. If the same value can
/// be written in several ways, the host adds a canonical form as the key.
///
/// A host can also keep the bytes itself, for example on disk. The core then knows only the
/// [size](Self::kept) of each payload.
#[derive(Clone, PartialEq, Eq)]
pub struct Payload(Content);

#[derive(Clone, PartialEq, Eq)]
enum Content {
    Here {
        // Most values are small. Up to 24 bytes inline save two allocations per message.
        bytes: SmallVec<u8, 24>,
        key: Option<Box<[u8]>>,
    },
    Kept {
        place: u64,
        len: u32,
    },
}

impl Payload {
    /// Creates a payload that is its own key.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Self {
        Self(Content::Here { bytes: bytes.into(), key: None })
    }

    /// Creates a payload that is the same as every other one with this `key`.
    #[must_use]
    pub fn with_key(bytes: &[u8], key: &[u8]) -> Self {
        let key = (bytes != key).then(|| key.into());
        Self(Content::Here { bytes: bytes.into(), key })
    }

    /// Creates a payload of `len` bytes that the host keeps.
    ///
    /// Such payloads have no keys. Each broadcast is a rumor of its own, even if the bytes are
    /// equal. All nodes of a cluster must do the same, and they must all understand frames, because
    /// only the rumor's name identifies such a payload. So set
    /// [`Config::only_frames`](crate::Config::only_frames). If a peer's payload comes without a name,
    /// the node drops it, and counts it in [`Stats::names_refused`](crate::Stats::names_refused).
    #[must_use]
    pub fn kept(len: usize) -> Self {
        Self::kept_at(0, u32::try_from(len).unwrap_or(u32::MAX))
    }

    pub(crate) fn kept_at(place: u64, len: u32) -> Self {
        Self(Content::Kept { place, len })
    }

    /// The bytes, as the application gave them. There are none if the host keeps them.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match &self.0 {
            Content::Here { bytes, .. } => bytes,
            Content::Kept { .. } => &[],
        }
    }

    /// The key.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        match &self.0 {
            Content::Here { key: Some(key), .. } => key,
            _ => self.bytes(),
        }
    }

    /// How many bytes the payload has.
    #[must_use]
    pub fn size(&self) -> usize {
        match &self.0 {
            Content::Here { bytes, .. } => bytes.len(),
            Content::Kept { len, .. } => *len as usize,
        }
    }

    /// If the host keeps the bytes, returns the payload's place in the order of arrival. It is valid
    /// in the [outputs](crate::Output) of a node.
    #[must_use]
    pub fn place(&self) -> Option<usize> {
        match &self.0 {
            Content::Here { .. } => None,
            Content::Kept { place, .. } => Some(*place as usize),
        }
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Content::Here { bytes, .. } => write!(f, "{}", bytes.escape_ascii()),
            Content::Kept { len, .. } => write!(f, "<{len} bytes>"),
        }
    }
}

#[cfg(feature = "serde")]
mod encoding {
    use alloc::borrow::Cow;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Content, Payload};

    /// The place of a kept payload is left out, because it means nothing to another node.
    #[derive(Serialize, Deserialize)]
    #[serde(rename = "Payload")]
    enum Encoded<'a> {
        Here { bytes: Cow<'a, [u8]>, key: Option<Cow<'a, [u8]>> },
        Kept { len: u32 },
    }

    impl Serialize for Payload {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let encoded = match &self.0 {
                Content::Here { bytes, key } => Encoded::Here {
                    bytes: Cow::Borrowed(bytes),
                    key: key.as_deref().map(Cow::Borrowed),
                },
                &Content::Kept { len, .. } => Encoded::Kept { len },
            };
            encoded.serialize(serializer)
        }
    }

    impl<'de> Deserialize<'de> for Payload {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            Ok(match Encoded::deserialize(deserializer)? {
                Encoded::Here { bytes, key } => {
                    Self::with_key(&bytes, key.as_ref().unwrap_or(&bytes))
                }
                Encoded::Kept { len } => Self::kept_at(0, len),
            })
        }
    }
}

/// The reason why a node can't keep a payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The payload is larger than [`Config::payload_bytes_max`](crate::Config::payload_bytes_max).
    TooLarge {
        /// Its size in bytes.
        len: usize,
        /// The largest size allowed.
        max: usize,
    },
    /// The node is full. It never removes a payload.
    Full,
}

impl core::error::Error for Refusal {}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { len, max } => {
                write!(f, "the value is too large: {len} bytes, and {max} is the most")
            }
            Self::Full => {
                f.write_str("the node is full: it keeps all values, and has no room left")
            }
        }
    }
}
