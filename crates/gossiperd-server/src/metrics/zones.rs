//! Figures about zones.

use std::collections::BTreeMap;

use gossiper_net::MemberStatus;

use super::Metrics;

impl Metrics {
    pub(super) fn zones(&mut self, own: Option<String>, members: &[MemberStatus]) {
        let own = own.map(|zone| (zone, 1));
        self.gauges("gossiper_zone_info", "The zone of this node.", "zone", own);
        let (mut all, mut connected) = (BTreeMap::new(), BTreeMap::new());
        for member in members {
            let Some(zone) = &member.zone else { continue };
            *all.entry(zone.clone()).or_default() += 1;
            *connected.entry(zone.clone()).or_default() += u64::from(member.is_connected);
        }
        self.gauges("gossiper_zone_members", "Members in a zone.", "zone", all);
        let help = "Members in a zone that this node can reach, with itself.";
        self.gauges("gossiper_zone_members_connected", help, "zone", connected);
    }
}
