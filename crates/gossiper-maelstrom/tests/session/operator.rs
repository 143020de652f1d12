//! A node's reports to its operator: its log, its counts of lines, and its losses.

use std::cell::RefCell;
use std::time::Duration;

use gossiper_maelstrom::{Config, LineCounts, Settings, Strategy};
use log::{LevelFilter, Log, Metadata, Record};

use crate::host::Host;

thread_local! {
    /// The log of the test that runs on this thread, while it records one.
    static LINES: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

struct Recorder;

impl Log for Recorder {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        LINES.with_borrow_mut(|lines| {
            if let Some(lines) = lines {
                lines.push(format!("{} {}", record.level(), record.args()));
            }
        });
    }

    fn flush(&self) {}
}

/// Returns the lines that are logged during an action.
fn log_of(action: impl FnOnce()) -> Vec<String> {
    // Another test may have installed the recorder already.
    let _ = log::set_logger(&Recorder);
    log::set_max_level(LevelFilter::Debug);
    LINES.set(Some(Vec::new()));
    action();
    LINES.take().unwrap()
}

#[test]
fn the_log_explains_each_line_that_is_skipped_or_refused() {
    let mut host = Host::new(Settings::default());
    let log = log_of(|| {
        host.ask(r#""type":"read""#);
        host.ask(r#""type":"init","node_id":"n1","node_ids":["n1","n2"]"#);
        host.session.on_line(host.now, b"garbage", &mut Vec::new());
        host.session.on_oversized_line();
        host.ask(r#""type":"broadcast""#);
        host.ask(r#""type":"delivery_info","value":1"#);
        host.give(&"c".repeat(1_000), r#""type":"broadcast""#);
        host.give("n2", r#""type":"gossip_sync_ok","new_count":0"#);
    });
    let beginnings = [
        "DEBUG input line 1 is refused: init has not come",
        "INFO n1 starts in a cluster of 2",
        "WARN input line 3 is skipped: not JSON",
        "WARN input line 4 is skipped: ",
        "DEBUG a request of c1 is refused: ",
        "DEBUG a request of c1 is refused: this node does not know the value",
        &format!("WARN a message of {}... is skipped: ", "c".repeat(80)),
        "DEBUG n2 sends a stray answer",
    ];
    assert_eq!(log.len(), beginnings.len(), "{log:#?}");
    for (line, beginning) in log.iter().zip(beginnings) {
        assert!(line.starts_with(beginning), "{line:?} doesn't begin with {beginning:?}");
    }
    assert_eq!(host.session.line_counts(), LineCounts { read: 8, rejected: 2 });
}

#[test]
fn a_bare_body_is_shown_a_line_that_works_and_an_empty_line_is_ignored() {
    let mut host = Host::new(Settings::default());
    host.ask(r#""type":"init","node_id":"n1","node_ids":["n1"]"#);
    let mut out = Vec::new();
    let log = log_of(|| {
        for line in ["", " \t\r", r#"{"type":"failure_stats","msg_id":2}"#] {
            host.session.on_line(host.now, line.as_bytes(), &mut out);
        }
    });
    let [warning] = &log[..] else { panic!("{log:#?}") };
    assert!(warning.starts_with("WARN input line 4 is skipped"), "{warning}");
    assert_eq!(host.session.line_counts(), LineCounts { read: 4, rejected: 1 });

    let (_, example) = warning.split_once("A whole line looks like ").unwrap();
    host.session.on_line(host.now, example.as_bytes(), &mut out);
    assert!(String::from_utf8(out).unwrap().contains("read_ok"));
}

#[test]
fn the_log_says_where_a_value_goes_when_a_neighbor_is_silent() {
    for (behind, ending) in [
        (0, "no other node needs it"),
        (2, "sent directly to n3, n4 behind it"),
        (7, "sent directly to n3, n4, n5, n6, n7 and 2 more behind it"),
    ] {
        let config = Config { strategy: Strategy::Tree, ..Config::default() };
        let mut host = Host::before_a_hub(behind, config);
        host.ask(r#""type":"broadcast","message":42"#);
        let log = log_of(|| host.wait(Duration::from_secs(1)));
        assert_eq!(log, [format!("WARN n2 has not acknowledged 42 within 500 ms: {ending}")]);
    }
}

#[test]
fn the_log_also_names_the_nodes_that_get_a_value_later_in_a_frame() {
    let mut host = Host::among(5, Config { strategy: Strategy::Tree, ..Config::default() });
    host.ask(r#""type":"topology","topology":{"n1":["n2","n3"],"n2":["n4"],"n3":["n5"]}"#);
    host.give("n5", r#""type":"gossip_sync","messages":[],"gossiper":2"#);
    host.ask(r#""type":"broadcast","message":42"#);
    let log = log_of(|| host.wait(Duration::from_millis(600)));
    let expected = [
        "WARN n2 has not acknowledged 42 within 500 ms: sent directly to n4 behind it",
        "WARN n3 has not acknowledged 42 within 500 ms: sent directly to n5 behind it",
    ];
    assert_eq!(log, expected);
}

#[test]
fn a_node_that_knows_only_its_own_neighbors_calls_no_node_behind_another() {
    let mut host = Host::among(4, Config { strategy: Strategy::Tree, ..Config::default() });
    host.ask(r#""type":"topology","topology":{"n1":["n2"]}"#);
    host.ask(r#""type":"broadcast","message":42"#);
    let expected = "WARN n2 has not acknowledged 42 within 500 ms: sent directly to n3, n4, \
                    because the topology doesn't show which nodes depend on it";
    assert_eq!(log_of(|| host.wait(Duration::from_millis(600))), [expected]);
}

#[test]
fn the_log_says_when_a_topology_is_replaced_or_ignored() {
    let (line, ring) = (r#""n1":["n2"],"n2":["n3"]"#, r#""n1":["n2"],"n2":["n3"],"n3":["n1"]"#);
    for (strategy, links, says) in [
        (Strategy::Hybrid, line, None),
        (Strategy::Flood, ring, None),
        (
            Strategy::Hybrid,
            ring,
            Some(
                "INFO the topology has cycles, so n1 computes a tree instead, with the neighbors [n2, n3]",
            ),
        ),
        (
            Strategy::Tree,
            r#""N1":["N2"]"#,
            Some("WARN n1 ignores the topology, because it doesn't name n1"),
        ),
        (
            Strategy::Tree,
            r#""n1":["N2"]"#,
            Some("WARN the topology names nodes that node_ids doesn't list: N2"),
        ),
        (
            Strategy::Gossip,
            line,
            Some(
                "INFO n1 ignores the topology, because the strategy gossip pushes to random peers",
            ),
        ),
    ] {
        let mut host = Host::among(3, Config { strategy, ..Config::default() });
        let log =
            log_of(|| drop(host.ask(&format!(r#""type":"topology","topology":{{{links}}}"#))));
        assert_eq!(log, Vec::from_iter(says), "{strategy:?} on {links}");
    }
}

#[test]
fn a_node_lists_only_the_losses_that_it_has_had() {
    let mut host = Host::among(2, Config { payload_bytes_max: 8, ..Config::default() });
    assert_eq!(host.session.losses(), None);
    host.give("n2", r#""type":"gossip_sync","messages":[1,1234567890,1234567891]"#);
    host.give("n2", r#""type":"error","code":10,"text":"","in_reply_to":1"#);
    assert_eq!(
        host.session.losses().unwrap(),
        "2 values of peers refused: too large, or no room, 1 messages that a peer did not know"
    );
}
