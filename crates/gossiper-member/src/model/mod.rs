//! Plain values: no locks, no disk, and no encoding.

pub mod bugs;
#[cfg(test)]
pub(crate) mod guard;
pub mod id_set;
pub mod memory_limit;
pub mod message_id;
pub mod numbers;
pub mod progress;
pub mod random;
pub mod ranges;
pub mod retention;
#[cfg(test)]
pub(crate) mod seeds;
pub mod selection;
#[cfg(test)]
pub(crate) mod sleep;
pub mod time;
#[cfg(test)]
pub(crate) mod watchdog;
