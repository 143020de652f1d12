//! The reference pages list every flag, variable, metric, and alert.

use crate::support::{Cluster, stdout};

const FLAGS: &str = include_str!("../../../../docs/daemon/flags.md");
const METRICS: &str = include_str!("../../../../docs/daemon/metrics.md");

/// Whether a row of a table has this name in one of its first two columns.
fn has_row(page: &str, name: &str) -> bool {
    let cells =
        page.lines().filter(|line| line.starts_with('|')).flat_map(|row| row.split('|').take(3));
    cells.flat_map(|cell| cell.split(['`', ' ', '{'])).any(|word| word == name)
}

#[test]
fn each_flag_and_variable_has_a_row() {
    let (serve, dev) = FLAGS.split_once("## `gossiperd dev`").unwrap();
    for (command, section) in [("serve", serve), ("dev", dev)] {
        let help = stdout(&[command, "--help"], "");
        // Descriptions are indented further.
        let flags = help.iter().filter(|line| line.starts_with("      --"));
        let flags = flags.filter_map(|line| line.split_whitespace().next());
        let variables =
            help.iter().filter_map(|line| line.split_once("[env: ")?.1.split([']', '=']).next());
        let names = Vec::from_iter(flags.chain(variables));
        assert!(names.len() >= 8, "{help:?}");
        for name in names {
            assert!(has_row(section, name), "add {name} of {command} to docs/daemon/flags.md");
        }
    }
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
