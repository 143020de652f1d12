//! Output on a terminal. `script` of util-linux provides one.

use std::io::Write as _;
use std::net::UdpSocket;
use std::process::{Command, Stdio};

use crate::skip;
use crate::support::{Cluster, GOSSIPERD, Process, wait_until};

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs util-linux")]
fn a_terminal_gets_no_escape_sequences_and_no_ambiguous_lines() {
    let Some(script) = skip::find_program(&["script"]) else { return };
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect(200, "PUT /v1/topics/t/keys/a=b", "c");
    node.api.expect(200, "PUT /v1/topics/t/keys/k", "\x1b]0;title\x07\n\u{9b}2J\n");
    node.api.expect(200, "PUT /v1/topics/%1Bc/keys/k", "");
    node.api.get("/v1/topics/%1Bc/messages?reader=r");
    let screen = |arguments: &str| {
        let mut command = Command::new(&script);
        let command = command.args(["-qc", &format!("'{GOSSIPERD}' {arguments}"), "/dev/null"]);
        let output = command.env("GOSSIPERD_URL", node.api.url()).stdin(Stdio::null()).output();
        let screen = String::from_utf8(output.unwrap().stdout).unwrap().replace("\r\n", "\n");
        assert!(!screen.contains(|char: char| char.is_control() && char != '\n'), "{screen:?}");
        screen
    };
    let value = r#""\u{1b}]0;title\u{7}\n\u{9b}2J\n""#;
    for (arguments, shown) in [
        ("subscribe t --history", &*format!("c\n{value}\n")),
        ("keys t", &format!("\"a=b\"=c\nk={value}\n")),
        ("get t k", "\\u{1b}]0;title\\u{7}\n\\u{9b}2J\nsome bytes are shown as escapes"),
        ("keys t --json", r"\u009b2J"),
        ("subscribe t --history --json", r"\u009b2J"),
        ("topics", r#""\u{1b}c" "#),
        ("topics", " pinned  "),
        ("topics", " in values, 0 in tombstones, 0 in removed topics, "),
        ("subscribe t --reader r", r"error: the reader follows \u{1b}c"),
        ("subscribe t --from-start --count 1", "waiting for messages\nc\n"),
    ] {
        let screen = screen(arguments);
        assert!(screen.contains(shown), "{arguments}: {screen}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs util-linux")]
fn one_ctrl_d_ends_a_publish_without_lines() {
    let Some(script) = skip::find_program(&["script"]) else { return };
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let mut command = Command::new(script);
    command.args(["-qec", &format!("'{GOSSIPERD}' publish t"), "/dev/null"]);
    command.env("GOSSIPERD_URL", node.api.url()).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut process = Process(command.spawn().unwrap());
    process.0.stdin.as_mut().unwrap().write_all(b"\x04").unwrap();
    wait_until("it has ended", || process.0.try_wait().unwrap().is_some());
    assert!(process.0.wait().unwrap().success());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs util-linux")]
fn the_sentences_of_members_fit_the_terminal() {
    let Some(script) = skip::find_program(&["script"]) else { return };
    let (cluster, silent) = (Cluster::new(), UdpSocket::bind("127.0.0.1:0").unwrap());
    let node = cluster.node("a", &["--join", &silent.local_addr().unwrap().to_string()]);
    let mut command = Command::new(script);
    command.args(["-qc", &format!("stty cols 80 rows 24; '{GOSSIPERD}' members"), "/dev/null"]);
    command.env("GOSSIPERD_URL", node.api.url()).stdin(Stdio::null());
    wait_until("the node gives its advice", || {
        let screen = String::from_utf8(command.output().unwrap().stdout).unwrap();
        assert!(screen.lines().all(|line| line.len() <= 80), "{screen}");
        screen.contains("--advertise")
    });
}
