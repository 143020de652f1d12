//! Each publisher's order, when the reorder buffer is full.

use std::time::Duration;

use super::cluster::Cluster;
use crate::model::retention::{Retention, Retentions};

#[test]
fn a_node_that_joins_during_heavy_traffic_keeps_the_order_within_its_limit() {
    const HISTORY: usize = 600;
    const LIMIT: usize = 10;
    let mut cluster = Cluster::new(2);
    cluster.hosts[1].log.limit_hidden(LIMIT, usize::MAX);
    cluster.publish(0, 0..HISTORY);
    cluster.connect(0, 1);
    let (mut published, mut was_full) = (HISTORY, false);
    cluster.run_until(|cluster| {
        if published < 2 * HISTORY {
            cluster.publish(0, published..published + 1);
            published += 1;
        }
        let log = &cluster.hosts[1].log;
        was_full |= log.overflow().is_some();
        // A whole frame can arrive before the writer reports that the buffer is full.
        assert!(log.arrived() - log.retained().0 <= LIMIT + 32);
        log.retained().0 == 2 * HISTORY
    });
    assert!(was_full);
    assert!(cluster.history(1, "logs") == cluster.history(0, "logs"));
}

#[test]
fn a_new_node_asks_for_no_more_history_while_a_search_keeps_its_reorder_buffer_full() {
    const KEPT: usize = 600;
    let default = Retention { count: KEPT, ..Retention::default() };
    let mut cluster = Cluster::retaining(3, Retentions { default, ..Retentions::default() });
    cluster.publish(0, 0..KEPT + 5);
    cluster.run_for(Duration::from_secs(2));
    cluster.hosts[1].log.limit_hidden(10, usize::MAX);
    // The search for the first five messages waits for this member to connect.
    cluster.introduce(1, 2);
    cluster.connect(0, 1);
    let mut hidden_max = 0;
    let time = cluster.run_until(|cluster| {
        let log = &cluster.hosts[1].log;
        hidden_max = hidden_max.max(log.arrived() - log.retained().0);
        log.retained().0 == KEPT
    });
    assert!((10..KEPT / 10).contains(&hidden_max), "{hidden_max}");
    assert!(time < Duration::from_secs(20), "{time:?}");
}
