//! Maelstrom's lines, through the crate's public interface.

mod messages;
mod properties;
mod refusals;
