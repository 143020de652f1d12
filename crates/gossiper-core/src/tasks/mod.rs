//! The course's four tasks. Each file has its task's steps, in the task's order and in plain messages.
//!
//! What only gossiper's own nodes do is elsewhere, behind a named call: frames are in `tend.rs` and `compare.rs`, and
//! computed trees in `hops.rs` and `tend.rs`.

pub(crate) mod failure;
mod fanout;
mod hybrid;
pub(crate) mod rounds;
