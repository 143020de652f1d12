//! For how long nodes remember a closed hold.

use std::time::Duration;

use super::cluster::Cluster;
use crate::format::meaning::{Draft, HOUR_MS};
use crate::model::retention::{Retention, Retentions};

const HOUR: u64 = HOUR_MS as u64;

/// Two nodes that aren't connected, and keep no history.
fn cluster() -> Cluster {
    let default = Retention { count: 0, ..Retention::default() };
    Cluster::retaining(2, Retentions { default, ..Retentions::default() })
}

fn closing(ttl_ms: u64) -> Draft {
    Draft::value("k", Some(0)).ending_hold(ttl_ms)
}

/// Lets hours pass, and returns whether the first node still has a tombstone.
fn remembers_after(cluster: &mut Cluster, hours: u64) -> bool {
    cluster.run_for(Duration::from_secs(3));
    cluster.advance(Duration::from_millis(hours * HOUR));
    cluster.run_for(Duration::from_secs(3));
    cluster.hosts[0].log.pinned().tombstones > 0
}

#[test]
fn a_closed_hold_is_forgotten_with_an_expired_one_and_other_removals_stay() {
    for (ttl_ms, end, stays) in [
        (Some(15_000), None, false),
        (Some(15_000), Some(closing(15_000)), false),
        (Some(15_000), Some(Draft::value("k", Some(0))), true),
        (Some(9 * HOUR), Some(closing(15_000)), true),
        (None, Some(closing(15_000)), true),
    ] {
        let mut cluster = cluster();
        cluster.change(0, "online", Draft::value("k", ttl_ms), "here");
        if let Some(end) = end.clone() {
            cluster.change(0, "online", end, "");
            assert_eq!(cluster.get(0, "online", "k"), None);
        }
        assert!(remembers_after(&mut cluster, 1), "{ttl_ms:?}, {end:?}");
        cluster.crash(0);
        assert_eq!(remembers_after(&mut cluster, 1), stays, "{ttl_ms:?}, {end:?}");
    }
}

#[test]
fn a_closed_hold_outlasts_a_renewal_that_its_node_has_not_seen() {
    let mut cluster = cluster();
    cluster.change(1, "online", Draft::value("k", Some(9 * HOUR)), "here");
    cluster.change(0, "online", closing(9 * HOUR), "");
    assert!(remembers_after(&mut cluster, 8));
    assert!(cluster.get(1, "online", "k").is_some());
    cluster.connect(0, 1);
    cluster.run_until(|it| it.get(1, "online", "k").is_none());
    assert_eq!(cluster.get(0, "online", "k"), None);
    assert!(!remembers_after(&mut cluster, 3));
}
