//! The lab, through the crate's public interface.

mod check;
mod orphans;
mod process;
