//! The first thing that both ends of a connection say.

use bytes::Bytes;

use crate::format::fields::{Field, Malformed, Reader, put, put_with};
use crate::format::identity::Identity;
use crate::format::member::Member;

/// The largest greeting. Its member record may have 16 addresses with 260 bytes each.
pub const GREETING_MAX: usize = 8 << 10;
/// The release of this node.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The lowest [format](crate::format::record::FORMAT) that a peer must read. It stays a constant: if a node stored a higher
/// floor, it could refuse all its peers after a rollback.
const FORMAT_MIN: u64 = 6;

/// A node's description of itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Greeting {
    /// Identifies the sender's start. A restarted node has a higher one.
    pub incarnation: u64,
    /// The sender's own record.
    pub member: Member,
    /// The newest [format](crate::format::record::FORMAT) of messages that the sender reads.
    pub format: u64,
    /// How many members the sender knows.
    pub known: u64,
    /// If the sender doesn't connect to all members: the [hash](crate::cluster::members::Members::hash) of its list.
    pub sparse: Option<u64>,
    /// The [hash](crate::cluster::members::Members::zones_hash) of the zones in its list.
    pub zones: u64,
    /// The cluster that the sender's data belongs to. A node without secrets sends none.
    pub identity: Option<Identity>,
    /// They show which secrets the sender has. The host makes and checks them.
    pub proofs: Vec<[u8; 32]>,
    /// Whether the sender understands [notices](super::packet::Packet::Notice) and
    /// [direct copies](super::packet::Packet::Copies). Versions up to 0.11 don't say.
    pub takes_shortcuts: bool,
    /// The sender's [release](RELEASE). Versions up to 0.13 don't say.
    pub release: Option<String>,
}

impl Greeting {
    /// Whether this node must refuse the sender. A node up to 0.11 would skip direct copies, and then misread the packets
    /// that refer to their streams.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.format < FORMAT_MIN || !self.takes_shortcuts
    }

    /// The greeting as a packet, which begins with its length.
    #[must_use]
    pub fn to_packet(&self) -> Vec<u8> {
        let mut out = vec![0; 3];
        put(&mut out, 1, self.incarnation);
        put_with(&mut out, 2, |out| self.member.put(out));
        put(&mut out, 3, self.format);
        put(&mut out, 5, self.known);
        put_with(&mut out, 6, |out| out.extend(self.proofs.as_flattened()));
        if let Some(hash) = self.sparse {
            put(&mut out, 7, hash);
        }
        if let Some(identity) = &self.identity {
            put_with(&mut out, 8, |out| identity.put(out));
        }
        if self.zones != 0 {
            put(&mut out, 9, self.zones);
        }
        if self.takes_shortcuts {
            put(&mut out, 10, 1);
        }
        if let Some(release) = &self.release {
            put_with(&mut out, 11, |out| out.extend(release.bytes()));
        }
        let len = out.len() - 3;
        out[..3].copy_from_slice(&(len as u32).to_le_bytes()[..3]);
        out
    }

    /// Reads a packet without its length.
    ///
    /// # Errors
    ///
    /// If this isn't a greeting.
    pub fn from_packet(bytes: Bytes) -> Result<Self, Malformed> {
        let (mut reader, mut incarnation, mut member) = (Reader(bytes), 0, None);
        let (mut format, mut known, mut proofs, mut sparse) = (0, 0, Vec::new(), None);
        let (mut identity, mut zones, mut takes_shortcuts, mut release) = (None, 0, false, None);
        while !reader.is_empty() {
            match reader.field()? {
                Field::Number(1, number) => incarnation = number,
                Field::Bytes(2, record) => member = Some(Member::take(record)?),
                Field::Number(3, number) => format = number,
                Field::Number(5, number) => known = number,
                Field::Bytes(6, bytes) => proofs = bytes.0.as_chunks().0.to_vec(),
                Field::Number(7, hash) => sparse = Some(hash),
                Field::Bytes(8, fields) => identity = Some(Identity::take(fields)?),
                Field::Number(9, hash) => zones = hash,
                Field::Number(10, number) => takes_shortcuts = number != 0,
                Field::Bytes(11, text) => release = Some(text.text()?),
                _ => {}
            }
        }
        Ok(Self {
            incarnation,
            member: member.ok_or(Malformed)?,
            format,
            known,
            sparse,
            zones,
            identity,
            proofs,
            takes_shortcuts,
            release,
        })
    }
}
