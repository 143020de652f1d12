//! The node as a process: its pipes, its end, and readers that don't read.

use std::io::{BufRead as _, BufReader, Write as _};

use crate::Node;

const INIT: &str = r#"{"src":"c0","dest":"n1","body":{"type":"init","msg_id":1,"node_id":"n1","node_ids":["n1"]}}"#;
const READ: &str = r#"{"src":"c1","dest":"n1","body":{"type":"read","msg_id":2}}"#;

#[test]
fn everything_written_before_anybody_reads_is_answered() {
    let (node, mut stdin) = Node::start(&[]);
    let count = 100_000;
    writeln!(stdin, "{INIT}").unwrap();
    let mut lines = String::new();
    for value in 0..count {
        lines += &format!(
            r#"{{"src":"c1","dest":"n1","body":{{"type":"broadcast","msg_id":{value},"message":{value}}}}}"#
        );
        lines.push('\n');
    }
    // This is far more than the pipes hold in either direction.
    stdin.write_all(lines.as_bytes()).unwrap();
    // The last line has no line feed.
    write!(stdin, "{READ}").unwrap();
    drop(stdin);
    let (stdout, _, status) = node.finish();
    assert!(status.success());
    assert_eq!(stdout.lines().count(), count + 2);
    let last = stdout.lines().last().unwrap();
    assert!(last.contains(r#""type": "read_ok", "messages": [0, 1, 2, "#), "{:.200}", last);
    assert!(last.contains(r#", 99998, 99999], "in_reply_to": 2, "#));
}

#[test]
fn garbage_does_not_stop_a_node_whose_log_is_not_read() {
    let (mut node, mut stdin) = Node::start(&[]);
    let garbage = "no JSON at all, and long enough to fill a pipe of 64 KiB soon\n".repeat(50_000);
    stdin.write_all(garbage.as_bytes()).unwrap();
    writeln!(stdin, "{INIT}\n{READ}").unwrap();
    let mut stdout = BufReader::new(node.0.stdout.take().unwrap()).lines();
    assert!(stdout.next().unwrap().unwrap().contains("init_ok"));
    assert!(stdout.next().unwrap().unwrap().contains("read_ok"));
    // By now, most of the log is lost. The node logs that as soon as this test reads stderr again.
    // A node whose stdin has ended would not wait long for it.
    let mut stderr = BufReader::new(node.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(stderr.any(|line| line.contains("input line 1 is skipped: not JSON")));
    assert!(stderr.any(|line| line.contains("log lines did not fit and are lost")));
    drop(stdin);
    // Read everything, so that the node can end.
    stderr.for_each(drop);
    assert!(node.0.wait().unwrap().success());
}

#[test]
fn a_node_whose_stdout_is_closed_ends_and_says_why() {
    let (mut node, mut stdin) = Node::start(&[]);
    drop(node.0.stdout.take());
    // The node may be gone before the last of these lines.
    for _ in 0..1_000 {
        if writeln!(stdin, "{INIT}").is_err() {
            break;
        }
        std::thread::yield_now();
    }
    drop(stdin);
    let (_, stderr, status) = node.finish();
    assert_eq!(status.code(), Some(255));
    assert!(stderr.contains("cannot write to stdout"), "{stderr}");
}

#[test]
fn the_log_level_decides_which_lines_are_logged() {
    // A node waits only briefly for its log at its end, so stdin stays open until the expected lines have come.
    let stderr_at = |level: &str, expected: usize| {
        let (mut node, mut stdin) = Node::start(&["--log-level", level, "--seed", "5"]);
        writeln!(stdin, "garbage").unwrap();
        let mut log = BufReader::new(node.0.stderr.take().unwrap()).lines().map(Result::unwrap);
        let first = Vec::from_iter(log.by_ref().take(expected));
        drop(stdin);
        Vec::from_iter(first.into_iter().chain(log))
    };
    assert_eq!(stderr_at("off", 0), [""; 0]);
    assert_eq!(stderr_at("error", 0), [""; 0]);
    assert_eq!(stderr_at("warn", 1).len(), 1);
    assert!(stderr_at("info", 2).concat().contains("seed 5"));
}

#[test]
fn the_log_names_the_nodes_that_get_a_value_around_a_silent_neighbor() {
    let (mut node, mut stdin) = Node::start(&[]);
    for line in [
        r#"{"src":"c1","dest":"n1","body":{"type":"init","msg_id":1,"node_id":"n1","node_ids":["n1","n2","n3"]}}"#,
        r#"{"src":"c1","dest":"n1","body":{"type":"topology","msg_id":2,"topology":{"n1":["n2"],"n2":["n1","n3"],"n3":["n2"]}}}"#,
        r#"{"src":"c1","dest":"n1","body":{"type":"broadcast","msg_id":3,"message":42}}"#,
    ] {
        writeln!(stdin, "{line}").unwrap();
    }
    let mut log = BufReader::new(node.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    let says = "n2 has not acknowledged 42 within 500 ms: sent directly to n3 behind it";
    // The log ends if the node does.
    let warning = log.find(|line| line.contains("WARN")).unwrap();
    assert!(warning.contains(says), "{warning}");
}

#[test]
fn a_byte_order_mark_before_the_first_line_is_skipped() {
    let (node, mut stdin) = Node::start(&[]);
    // Some editors put a byte order mark in front of a file.
    writeln!(stdin, "\u{feff}{INIT}").unwrap();
    drop(stdin);
    let (stdout, stderr, status) = node.finish();
    assert!(stdout.contains("init_ok") && status.success(), "{stdout}{stderr}");
}
