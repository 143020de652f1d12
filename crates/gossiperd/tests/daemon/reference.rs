//! The reference page lists every metric and alert.

use crate::support::Cluster;

const METRICS: &str = include_str!("../../../../docs/daemon/metrics.md");

/// Whether a row of a table has this name in one of its first two columns.
fn has_row(page: &str, name: &str) -> bool {
    let cells =
        page.lines().filter(|line| line.starts_with('|')).flat_map(|row| row.split('|').take(3));
    cells.flat_map(|cell| cell.split(['`', ' ', '{'])).any(|word| word == name)
}

#[test]
fn each_metric_and_alert_has_a_row() {
    let cluster = Cluster::new();
    let (_, metrics) = cluster.node("a", &[]).api.call("GET /metrics", "").unwrap();
    let metrics =
        metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let rules = include_str!("../../../../deploy/alerts.yml").lines();
    let alerts = rules.filter_map(|line| line.trim().strip_prefix("- alert: "));
    let names = Vec::from_iter(metrics.chain(alerts));
    assert!(names.len() > 40, "{names:?}");
    for name in names.into_iter().chain(["gossiper_tls_certificate_expiry_timestamp_seconds"]) {
        assert!(has_row(METRICS, name), "add {name} to docs/daemon/metrics.md");
    }
}
