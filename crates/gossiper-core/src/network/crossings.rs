//! Maintains the links to other zones.

use crate::link::Announced;
use crate::node::Node;
use crate::overlay::Place;

impl Node {
    /// Acts on the changes in the node's links across zones.
    pub(crate) fn refresh_crossings(&mut self, before: &Place) {
        let (now, known) = (self.place.crossings.clone(), &before.crossings);
        // The digest finds what the last route has lost, and its answer measures the long round trip.
        for &entry in now.entries.iter().filter(|entry| !known.entries.contains(entry)) {
            self.link(entry).schedule_digest();
        }
        for detour in now.detours.iter().filter(|detour| !known.detours.contains(detour)) {
            self.link(detour.entry).schedule_digest();
            self.schedule.on_tree_failure(self.now);
        }
        if let Some(partner) = now.partner() {
            self.link(partner).compares = true;
        }
        // Peers act on the last uplink that they have heard of, even if they aren't neighbors.
        for (&peer, link) in &mut self.links {
            let is_due = match link.announced() {
                Announced::Nothing => now.requests.contains_key(&peer),
                Announced::Uplink(uplink) => uplink != self.place.announced_to(peer),
            };
            if is_due && !link.is_suspect() {
                link.answer_soon();
            }
        }
    }
}
