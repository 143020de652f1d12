//! The flags with which a write waits for replication. The comments are the help texts.

use std::num::NonZeroUsize;

use clap::Args;
use gossiperd_api::Reach;
use gossiperd_server::cli::values;

#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct ReachArgs {
    /// Wait until this many nodes have each write
    #[arg(long = "reach", value_name = "N", value_parser = values::count::<usize>)]
    pub(crate) nodes: Option<usize>,

    /// Wait until nodes in this many zones have each write; nodes without a zone don't count
    #[arg(long, value_name = "N", value_parser = values::non_zero)]
    pub(crate) zones: Option<NonZeroUsize>,
}

impl ReachArgs {
    /// Whether a write waits for other nodes.
    pub(crate) fn waits(self) -> bool {
        self.nodes.is_some() || self.zones.is_some()
    }

    /// Whether it is too little that one node lists a change.
    pub(crate) fn needs_proof(self) -> bool {
        self.nodes.is_some_and(|nodes| nodes > 1) || self.zones.is_some()
    }

    /// The flags, for a command that this one advises.
    pub(crate) fn flags(self) -> Vec<String> {
        let nodes = self.nodes.map(|nodes| format!("--reach={nodes}"));
        nodes.into_iter().chain(self.zones.map(|zones| format!("--zones={zones}"))).collect()
    }
}

impl From<ReachArgs> for Reach {
    fn from(ReachArgs { nodes, zones }: ReachArgs) -> Self {
        Self { nodes, zones }
    }
}
