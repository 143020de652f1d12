//! The course's tasks.

pub(crate) mod failure;
