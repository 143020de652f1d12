//! The node's part in rollouts: it stores revisions in the cluster. `gossiperd_api::rollout` decides which ones.

mod archive;
mod head;

pub(crate) use self::archive::{Archive, File};
pub(crate) use self::head::{look_up, newest_change, values};
