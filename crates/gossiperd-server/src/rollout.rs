//! The node's part in rollouts: it stores revisions in the cluster. `gossiperd_api::rollout` decides which ones.

mod archive;

pub(crate) use self::archive::{Archive, File};
