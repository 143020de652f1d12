//! Writes folders of runs without running anything.

mod browser;
mod cluster;
mod folder;
mod skip;

pub(crate) use self::browser::Browser;
pub(crate) use self::cluster::Cluster;
pub(crate) use self::folder::{empty_folder, nothing_happened, write_folder};
