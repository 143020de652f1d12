//! Membership, and the connections between members.

pub mod links;
pub mod members;
