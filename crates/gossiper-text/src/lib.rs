//! Escapes, aligns, and wraps text for terminals, in the workbench and in the daemon's commands.
//!
//! This crate is internal to gossiper. Its interface can change in any version.

pub mod escape;
pub mod layout;
