//! The conditions that every cluster goes through, whether its nodes are programs or simulated.

pub mod fault;
pub mod network;
pub mod seed;
pub mod topology;
