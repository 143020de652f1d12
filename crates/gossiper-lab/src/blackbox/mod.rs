//! `gossiper test`: a cluster under load and faults, which is judged by its messages alone.

mod advice;
pub(crate) mod bag;
pub mod challenge;
pub mod compare;
pub mod figures;
pub mod history;
pub mod in_memory;
pub mod load;
pub mod process;
pub mod propagation;
pub mod report;
pub mod run;
pub mod verdict;
