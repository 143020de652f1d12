//! The record of a member, in packets and on disk.

use std::collections::BTreeMap;

use bytes::Bytes;
use gossiper_core::NodeId;

use crate::format::fields::{self, Field, Malformed, Reader, put_with};
use crate::format::zone::{Claim, Placement, Zone};

/// The most bytes in a node's name.
pub const NAME_MAX: usize = 64;

/// The most bytes in `host:port`: a DNS name has up to 253.
pub const HOST_MAX: usize = 260;

/// The most addresses that a member tells others. A machine rarely has more networks.
pub const ADDRESSES_MAX: usize = 16;

/// How many of its earlier numbers a member has. It gets another one when it loses its data.
pub(crate) const FORMER_MAX: usize = 16;

/// The public key of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Key(pub [u8; 32]);

/// Whether a node can have this name.
#[must_use]
pub fn is_name(name: &str) -> bool {
    let is_fine = |char: char| !char.is_whitespace() && !char.is_control() && char != '@';
    (1..=NAME_MAX).contains(&name.len()) && name.chars().all(is_fine)
}

/// The record of a member. The order decides between two of them: versions come first, and the rest
/// makes sure that all nodes choose alike.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Member {
    /// Rises with each change of the record.
    pub version: u64,
    /// The name that its operator has given it. The list has one record per name.
    pub name: String,
    /// Its number in the ids of messages. It changes when the node loses its data.
    pub number: NodeId,
    /// The key that its connections must prove.
    pub key: Key,
    /// `host:port`, or the address of a relay.
    pub addresses: Vec<String>,
    /// Whether it has left the cluster, or was removed.
    pub has_left: bool,
    /// Its earlier numbers. Some messages still have them.
    pub former: Vec<NodeId>,
    /// In a large cluster: another member has failed to reach it. At the same version, this wins, until
    /// the member refutes it, as in SWIM (Das et al., 2002).
    pub is_down: bool,
    /// In a packet: for how many seconds it has been down. The list's own records have 0.
    pub down_s: u32,
    /// Its zone. This has a revision of its own, and is merged apart from the other fields.
    pub placement: Placement,
}

impl Member {
    /// The first record of a member.
    pub fn new(name: String, number: NodeId, key: Key, addresses: Vec<String>) -> Self {
        Self {
            version: 1,
            name,
            number,
            key,
            addresses,
            has_left: false,
            former: Vec::new(),
            is_down: false,
            down_s: 0,
            placement: Placement::default(),
        }
    }

    /// The same first record, for a member that knows zones, and has this one or none.
    #[must_use]
    pub fn in_zone(self, zone: Option<Zone>) -> Self {
        Self { placement: Placement::first(zone), ..self }
    }

    /// Its zone, if it has one.
    pub fn zone(&self) -> Option<&Zone> {
        match &self.placement.claim {
            Claim::In(zone) => Some(zone),
            Claim::Unaware | Claim::NoZone => None,
        }
    }

    /// Appends its fields.
    pub fn put(&self, out: &mut Vec<u8>) {
        fields::put(out, 1, self.version);
        put_with(out, 2, |out| out.extend_from_slice(self.name.as_bytes()));
        fields::put(out, 3, self.number.0);
        put_with(out, 4, |out| out.extend_from_slice(&self.key.0));
        for address in &self.addresses {
            put_with(out, 5, |out| out.extend_from_slice(address.as_bytes()));
        }
        if self.has_left {
            fields::put(out, 6, 1);
        }
        for number in &self.former {
            fields::put(out, 7, number.0);
        }
        if self.is_down {
            fields::put(out, 8, self.down_s.into());
        }
        if self.placement.revision > 0 {
            fields::put(out, 9, self.placement.revision);
        }
        if self.placement.claim != Claim::Unaware {
            let name = self.zone().map_or("", Zone::as_str);
            put_with(out, 10, |out| out.extend_from_slice(name.as_bytes()));
        }
    }

    /// Reads the fields that [`put`](Self::put) writes.
    pub fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let (mut version, mut number, mut has_left) = (0, NodeId::GUEST, false);
        let (mut name, mut key) = (String::new(), None);
        let (mut addresses, mut former, mut down) = (Vec::new(), Vec::new(), None);
        let mut placement = Placement::default();
        while !reader.is_empty() {
            match reader.field()? {
                Field::Number(1, value) => version = value,
                Field::Bytes(2, text) => name = text.text()?,
                Field::Number(3, value) => number = NodeId(value),
                Field::Bytes(4, mut bytes) => key = Some(Key(bytes.array()?)),
                Field::Bytes(5, text) => addresses.push(text.text()?),
                Field::Number(6, value) => has_left = value != 0,
                Field::Number(7, value) => former.push(NodeId(value)),
                Field::Number(8, value) => down = Some(value as u32),
                Field::Number(9, value) => placement.revision = value,
                // An empty name means no zone, and so does one that only a later release allows.
                Field::Bytes(10, text) => {
                    placement.claim = text.text()?.parse().map_or(Claim::NoZone, Claim::In);
                }
                _ => {}
            }
        }
        let key = key.ok_or(Malformed)?;
        let is_valid = is_name(&name)
            && number != NodeId::GUEST
            && (placement.revision > 0 || placement.claim == Claim::Unaware)
            && addresses.len() <= ADDRESSES_MAX
            && former.len() <= FORMER_MAX
            && addresses.iter().all(|address| address.len() <= HOST_MAX);
        let (is_down, down_s) = (down.is_some(), down.unwrap_or(0));
        let member = Self {
            version,
            name,
            number,
            key,
            addresses,
            has_left,
            former,
            is_down,
            down_s,
            placement,
        };
        if is_valid { Ok(member) } else { Err(Malformed) }
    }
}

/// Writes records, one field for each.
pub fn put(out: &mut Vec<u8>, members: &[Member]) {
    for member in members {
        put_with(out, 1, |out| member.put(out));
    }
}

/// The member list as it is on disk.
pub fn encode(members: &[Member]) -> Vec<u8> {
    let mut out = Vec::new();
    put(&mut out, members);
    out
}

/// For how many hours members have been unreachable or gone. Restarts must not reset that.
pub type Absences = BTreeMap<String, u32>;

/// Reads records. On disk, each one can be followed by the member's absence.
pub fn decode(bytes: Bytes) -> Result<(Vec<Member>, Absences), Malformed> {
    let (mut reader, mut members, mut absences) = (Reader(bytes), Vec::new(), Absences::new());
    while !reader.is_empty() {
        match (reader.field()?, members.last()) {
            (Field::Bytes(1, member), _) => members.push(Member::take(member)?),
            (Field::Number(2, hours), Some(last)) => {
                _ = absences.insert(last.name.clone(), hours as u32)
            }
            _ => {}
        }
    }
    Ok((members, absences))
}

/// This node has another name and number now. Its old name leaves the list. If a node of that name
/// still runs, it corrects that like any wrong record.
pub fn rename(stored: &mut Vec<Member>, old: NodeId, name: &str, number: NodeId) {
    let Some(own) = stored.iter_mut().find(|member| member.number == old) else { return };
    tracing::info!("this node was called {}, and is now called {name}", own.name);
    // Others may know later versions than this folder, even from a renamed copy. The new number grows
    // with the time.
    own.version = own.version.saturating_add(1 << 20).max(number.0 >> 12);
    let former = [&own.former[own.former.len().saturating_sub(FORMER_MAX - 1)..], &[old]].concat();
    let new = Member { name: name.to_owned(), number, former, ..own.clone() };
    own.has_left = true;
    stored.retain(|member| member.name != name);
    stored.push(new);
}
