//! The answers about members. Their states are strings, which readers only show, and to which a release can add.

use serde::{Deserialize, Serialize};

use crate::{Unknown, is_default};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Members {
    pub me: String,
    pub members: Vec<Member>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Member {
    pub addresses: Vec<String>,
    /// In a stream: `joined`, `up`, `down`, `left`, `moved`, or `changed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    pub connected: bool,
    /// Version 0.1 doesn't say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub direct: Option<bool>,
    pub name: String,
    pub since_s: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    #[serde(flatten)]
    pub health: Health,
    #[serde(flatten)]
    pub unknown: Unknown,
}

/// A member's troubles, as the answering node sees them. Version 0.7 says none of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Health {
    /// The `reason` as a sentence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// For an unreachable member, unless it last worked before the answering node started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_worked_s: Option<u64>,
    /// How often the answering node has lost the member in the last ten minutes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub outages: u64,
    /// A word for what is wrong, or was at the last of the `outages`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// For the answering node: the seeds that it waits for, as they are written in `--join`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent_seeds: Vec<String>,
    /// For the answering node: the word in its header `Gossiper-Status`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// For a peer of the answering node: its release, if that differs from the header `Gossiper-Version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// A member has left, or was forgotten.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FormerMember {
    pub name: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CaughtUp {
    /// The members whose messages the node has.
    pub with: Vec<String>,
}

/// The result of a survey of all members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Cluster {
    pub age_ms: u64,
    pub me: String,
    pub members: Vec<MemberReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_error: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MemberReport {
    /// The first address that the member advertises.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delivered_per_s: Option<f64>,
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published_per_s: Option<f64>,
    pub state: String,
    /// The member's parent in the tree.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uplink: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    #[serde(flatten)]
    pub health: Health,
}

/// A page of a message's delivery trace.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Way {
    pub id: String,
    pub members: Vec<Arrival>,
    pub more: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    pub publisher: String,
}

/// When and how a message has reached a member. Only the state `arrived` comes with the details.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Arrival {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_us: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_us: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hops: Option<u64>,
    pub name: String,
    pub state: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_us: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}
