//! The identity of a cluster, in packets and on disk.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use gossiper_core::NodeId;

use super::fields::{Field, Malformed, Reader, put, put_list, put_with};

/// How many secrets and members an identity names. It must fit into a greeting.
pub(crate) const SECRETS_MAX: usize = 48;
pub(crate) const ELDERS_MAX: usize = 16;
/// Its tag in the note with the member list. Version 0.4 drops it, so it is never out of date.
const TAG: u64 = 3;

/// Names a secret without giving it away. The host derives it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Fingerprint(pub u64);

/// The history of a cluster, as one node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    pub(crate) secrets: BTreeMap<Fingerprint, Use>,
    /// The oldest members from the time when nodes had no identities, and may have changed their secret.
    pub(crate) elders: BTreeSet<NodeId>,
    /// Whether the node has had messages, or has met a member that had. It never becomes `false` again.
    pub(crate) is_settled: bool,
    /// Whether its operator wants it to merge with foreign clusters.
    pub(crate) merges: bool,
}

/// How a cluster has used a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Use {
    pub(crate) is_founding: bool,
    /// When it began: by the log's clock, and in a packet relative to the present.
    pub(crate) since_ms: i64,
}

impl Identity {
    /// The identity of a folder that has none yet, and knows these members.
    pub fn infer(
        members: impl IntoIterator<Item = NodeId>,
        founding: impl IntoIterator<Item = Fingerprint>,
        now_ms: i64,
    ) -> Self {
        let founding =
            founding.into_iter().map(|it| (it, Use { is_founding: true, since_ms: now_ms }));
        let (secrets, elders) = (founding.collect(), members.into_iter().collect());
        Self { secrets, elders, ..Self::default() }
    }

    /// Finds the identity in the note with the member list.
    pub fn from_note(note: Bytes) -> Option<Self> {
        let mut reader = Reader(note);
        loop {
            if let Field::Bytes(TAG, identity) = reader.field().ok()? {
                return Self::take(identity).ok();
            }
        }
    }

    /// Appends it to the note with the member list.
    pub fn put_in_note(&self, out: &mut Vec<u8>) {
        put_with(out, TAG, |out| self.put(out));
    }

    /// Appends its fields.
    pub fn put(&self, out: &mut Vec<u8>) {
        for (fingerprint, used) in &self.secrets {
            put_list(out, 1, [fingerprint.0, used.since_ms as u64, used.is_founding.into()]);
        }
        self.elders.iter().for_each(|elder| put(out, 2, elder.0));
        put(out, 3, self.is_settled.into());
        put(out, 4, self.merges.into());
    }

    /// Reads the fields that [`put`](Self::put) writes.
    pub fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let mut identity = Self::default();
        while !reader.is_empty() {
            match reader.field()? {
                Field::Bytes(1, mut secret) if identity.secrets.len() < SECRETS_MAX => {
                    let fingerprint = Fingerprint(secret.number()?);
                    let since_ms = (secret.number()? as i64).clamp(-1 << 48, 1 << 48);
                    let is_founding = secret.number()? != 0;
                    identity.secrets.insert(fingerprint, Use { is_founding, since_ms });
                }
                Field::Number(2, elder) if identity.elders.len() < ELDERS_MAX => {
                    identity.elders.insert(NodeId(elder));
                }
                Field::Number(3, is_settled) => identity.is_settled = is_settled != 0,
                Field::Number(4, merges) => identity.merges = merges != 0,
                _ => {}
            }
        }
        Ok(identity)
    }
}
