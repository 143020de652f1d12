//! Membership, and the connections between members.

pub mod distances;
pub mod links;
pub mod members;
