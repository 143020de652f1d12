//! Adds the members' zones to answers.

use std::collections::HashMap;

use gossiper_net::Gossiper;
use serde_json::Value;

/// Gives each object in a list of members its `zone`, if the member with its `name` has one.
pub(super) fn add_zones(gossiper: &Gossiper, members: &mut Value) {
    let zoned = gossiper.members().into_iter().filter_map(|it| Some((it.name, it.zone?)));
    let mut zones: HashMap<_, _> = zoned.collect();
    for member in members.as_array_mut().into_iter().flatten() {
        if let Some(zone) = member["name"].as_str().and_then(|name| zones.remove(name)) {
            member["zone"] = zone.into();
        }
    }
}
