//! Looks up the members' zones for answers.

use std::collections::HashMap;

use gossiper_net::Gossiper;

/// The zone of each member that has one, by name.
pub(super) fn zones(gossiper: &Gossiper) -> HashMap<String, String> {
    gossiper.members().into_iter().filter_map(|it| Some((it.name, it.zone?))).collect()
}
