//! The commands in scripts: they end, and their exit codes say what has happened.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};
use std::thread;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::Value;

use crate::support::{Cluster, GOSSIPERD, Node, Process, TOKEN, run, start, stdout, wait_until};

pub(super) fn stderr(output: &Output) -> &str {
    str::from_utf8(&output.stderr).unwrap()
}

pub(crate) fn signal(node: &Node, signal: Signal) {
    signal_process(node.pid(), signal);
}

/// Signals a child of this process. On a busy machine, some of its threads run on after SIGSTOP, so this waits for all.
pub(crate) fn signal_process(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(pid as i32).unwrap();
    kill_process(pid, signal).unwrap();
    if signal == Signal::STOP {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), options).unwrap();
    }
}

#[test]
fn get_exits_with_1_only_if_the_key_has_no_value() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    node.api.expect(200, "PUT /v1/topics/t/keys/empty", "");
    cluster.write("wrong", "wrong");
    let code = |key: &str, url: &str, token: &str| {
        let arguments = ["get", "t", key, "--url", url, "--token-file", &cluster.path(token)];
        run(&arguments, "").status.code().unwrap()
    };
    let url = node.api.url();
    assert_eq!(code("empty", &url, "token"), 0);
    assert_eq!(code("missing", &url, "token"), 1);
    assert_eq!(code("missing", &url, "wrong"), 3);
    assert_eq!(code("missing", &url, "no such file"), 3);
    assert_eq!(code("missing", &format!("{url}/wrong/path"), "token"), 3);
    assert_eq!(code("--no-such-flag", &url, "token"), 2);
    // Its port stays its own.
    signal(&node, Signal::STOP);
    assert_eq!(
        run(&["get", "t", "k", "--url", &url, "--timeout", "1s"], "").status.code(),
        Some(3)
    );
    node.kill();
}

#[test]
fn every_command_gives_up_on_a_frozen_node() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    signal(&node, Signal::STOP);
    let reads = ["keys t", "topics", "members", "subscribe t", "watch t"];
    let writes = ["publish t m", "set t k v", "remove t k", "remove-topic t", "forget b"];
    for command in reads.into_iter().chain(writes) {
        let flags = format!("{command} --timeout 100ms --url {}", node.api.url());
        let output = run(&Vec::from_iter(flags.split(' ')), "");
        assert_eq!(output.status.code(), Some(1), "{command}");
        let error = stderr(&output);
        assert!(error.contains("has sent nothing for 100ms; --timeout"), "{command}: {error}");
        assert_eq!(error.contains("may still take effect"), writes.contains(&command), "{error}");
    }
}

#[test]
fn an_answer_that_stops_in_the_middle_is_an_error() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        _ = stream.read(&mut [0; 1000]).unwrap();
        _ = stream.write_all(b"HTTP/1.1 200 OK\r\nGossiper-Features: status\r\nGossiper-Id: 1\r\nContent-Length: 9\r\n\r\nhalf");
        _ = io::copy(&mut stream, &mut io::sink());
    });
    let output = run(&["get", "t", "k", "--timeout", "1s", "--url", &url], "");
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(3), &b""[..]));
    assert!(stderr(&output).contains("has sent nothing for 1s"), "{output:?}");
}

#[test]
fn a_subscriber_notices_missing_heartbeats_and_resumes() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", "one");
    let mut command = Command::new(GOSSIPERD);
    command.args(["subscribe", "t", "--from-start", "--timeout", "5s", "--url", &node.api.url()]);
    let mut process =
        Process(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(process.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut notes = BufReader::new(process.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "one");
    signal(&node, Signal::STOP);
    assert_eq!(notes.next().unwrap(), "the node has sent no heartbeat for 20s; trying again");
    signal(&node, Signal::CONT);
    node.api.publish("t", "two");
    assert_eq!(lines.next().unwrap(), "two");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems only notice at the next write")]
fn a_subscriber_of_a_quiet_topic_ends_with_its_consumer() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect(200, "PUT /v1/topics/t/keys/k", "v");
    for command in [&["watch", "t"][..], &["subscribe", "t", "--from-start"]] {
        let (mut process, mut lines) = start(&[command, &["--url", &node.api.url()]].concat());
        lines.next().unwrap();
        drop(lines);
        wait_until("it has ended", || process.0.try_wait().unwrap().is_some());
        assert_eq!(process.0.wait().unwrap().code(), Some(1));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn a_full_disk_under_stdout_is_an_error() {
    let output =
        Command::new(GOSSIPERD).arg("secret").stdout(File::create("/dev/full").unwrap()).output();
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).starts_with("error: can't write to stdout: No space"), "{output:?}");
}

#[test]
fn subscribe_ends_after_the_history_or_a_count() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = node.api.url();
    let subscribe =
        |flags: &[&str]| stdout(&[&["subscribe", "t.*", "--url", &url], flags].concat(), "");
    assert!(subscribe(&["--history"]).is_empty());
    node.api.publish("t.other", "the name is no pattern");
    node.api.expect(201, "POST /v1/topics/t.*/batch", "1\n2\n3");
    assert_eq!(subscribe(&["--history"]), ["1", "2", "3"]);
    assert_eq!(subscribe(&["--history", "--count", "5"]), ["1", "2", "3"]);
    assert_eq!(subscribe(&["--from-start", "--count", "2"]), ["1", "2"]);

    let (mut process, mut lines) =
        start(&["subscribe", "t.*", "--from-start", "--count=4", "--url", &url]);
    assert_eq!(lines.nth(2).unwrap(), "3");
    node.api.expect(201, "POST /v1/topics/t.*/batch", "4\n5");
    assert!(lines.eq(["4"]));
    assert!(process.0.wait().unwrap().success());
}

#[test]
fn a_history_that_breaks_off_is_a_failure() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    // This is more than the buffers of a socket and a pipe hold.
    (0..30).for_each(|_| _ = node.api.publish("t", &"x".repeat(1 << 20)));
    let (mut process, mut lines) =
        start(&["subscribe", "t", "--history", "--timeout", "5s", "--url", &node.api.url()]);
    lines.next().unwrap();
    drop(node);
    assert!(lines.count() < 29);
    assert_eq!(process.0.wait().unwrap().code(), Some(1));
}

#[test]
fn a_name_that_looks_like_a_pattern_gets_a_hint() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = node.api.url();
    for command in [
        "set a.* k v",
        "get a.* k",
        "keys a.>",
        "remove a.* k",
        "publish a.* m",
        "subscribe a.* --history",
        "remove-topic a.*",
    ] {
        let output = run(&Vec::from_iter(command.split(' ').chain(["--url", &url])), "");
        assert!(output.status.success(), "{output:?}");
        assert!(stderr(&output).contains("only `watch` takes patterns"), "{output:?}");
    }
    assert_eq!(stderr(&run(&["keys", "a*b", "--url", &url], "")), "");
}

#[test]
fn lines_from_windows_become_text_but_values_keep_their_bytes() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = node.api.url();
    let text = "\u{feff}Köln\r\n-2\r\n";
    let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for input in [text.as_bytes(), &utf16] {
        assert_eq!(stderr(&run(&["publish", "t", "--url", &url], input)), "");
        let set = run(&["set", "values", "k", "--url", &url], input);
        assert!(stderr(&set).contains("byte order mark"), "{set:?}");
        assert_eq!(run(&["get", "values", "k", "--url", &url], "").stdout, input);
    }
    stdout(&["publish", "t", "--raw", "--url", &url], text);
    stdout(&["publish", "t", "-3", "--url", &url], "");
    assert_eq!(node.api.payloads("t"), ["Köln", "-2", "Köln", "-2", "\u{feff}Köln", "-2", "-3"]);

    let latin1 = run(&["publish", "t", "--url", &url], b"ok\nK\xf6ln\nM\xfcller\n");
    assert!(latin1.status.success() && stderr(&latin1).starts_with("line 2 isn't UTF-8"));
    assert_eq!(stderr(&latin1).lines().count(), 1);
}

#[test]
fn a_token_can_come_from_windows_or_from_a_pipe() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    // With an idempotency key, the command makes two requests.
    let publish = ["publish", "t", "m", "--idempotency-key", "k", "--token-file", "/dev/stdin"];
    let publish = [&publish[..], &["--url", &node.api.url()]].concat().join(" ");
    let publish = Vec::from_iter(publish.split(' '));
    stdout(&publish, format!("\u{feff}{TOKEN}\r\n"));
    let without_mark = Vec::from_iter(TOKEN.encode_utf16().flat_map(u16::to_le_bytes));
    let output = run(&publish, without_mark);
    assert!(stderr(&output).starts_with("error: /dev/stdin"), "{output:?}");
}

#[test]
fn members_prints_json() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    let lines = stdout(&["members", "--json", "--url", &nodes[1].api.url()], "");
    let members = lines.iter().map(|line| line.parse::<Value>().unwrap());
    let members = members.map(|it| format!("{} {} {}", it["name"], it["connected"], it["me"]));
    assert!(members.eq([r#""a" true false"#, r#""b" true true"#]), "{lines:?}");
}

#[test]
fn a_damaged_value_never_looks_absent_or_empty() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    node.api.expect(200, "PUT /v1/topics/t/keys/k", "precious");
    node.api.expect(200, "PUT /v1/topics/t/keys/other", "fine");
    node.stop();
    crate::disks::damage(&node, "precious");
    node.start();
    let url = node.api.url();
    assert_eq!(run(&["get", "t", "k", "--url", &url], "").status.code(), Some(3));
    let keys = run(&["keys", "t", "--url", &url], "");
    assert_eq!((keys.status.code(), &keys.stdout[..]), (Some(1), &b"other=fine\n"[..]));
    assert!(stderr(&keys).starts_with(r#"can't read the key "k""#), "{keys:?}");

    let mut command = Command::new(GOSSIPERD);
    let command = command.args(["watch", "t", "--url", &url]).stdout(Stdio::null());
    let mut watch = Process(command.stderr(Stdio::piped()).spawn().unwrap());
    let note = BufReader::new(watch.0.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    assert!(note.starts_with(r#"the key "k" of "t" is damaged"#), "{note}");
}

/// Plays a node that answers every request with the same body, and returns its URL.
fn node_that_answers(kind: &str, body: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answer = format!(
        "HTTP/1.0 200 OK\r\nGossiper-Features: status\r\nContent-Type: {kind}\r\n\r\n{body}"
    );
    thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            _ = BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            _ = stream.write_all(answer.as_bytes());
        }
    });
    url
}

#[test]
fn a_node_that_would_ignore_an_idempotency_key_is_no_success() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        _ = stream.read(&mut [0; 1000]).unwrap();
        // Version 0.4.0 answers like this, without a header of its own.
        _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 14\r\n\r\n{\"id\":\"a-b-1\"}");
        _ = io::copy(&mut stream, &mut io::sink());
    });
    let output = run(&["remove", "t", "k", "--idempotency-key", "once", "--url", &url], "");
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b""[..]));
    assert!(stderr(&output).contains("needs a node of version 0.13.0 or later"), "{output:?}");
}

#[test]
fn json_lists_keep_the_fields_of_a_later_release() {
    let value = r#"{"id":"a-b-1","key":"k","later":[1],"payload":"v","publisher":"a","time_ms":1}"#;
    let topic = r#"{"bytes":1,"keys":1,"later":[1],"messages":1,"name":"t","newest_ms":1}"#;
    let member =
        r#"{"addresses":[],"connected":true,"later":[1],"me":true,"name":"a","since_s":1}"#;
    for (command, list, line) in [
        (&["keys", "t"][..], "keys", value),
        (&["history", "t", "k"], "changes", value),
        (&["topics"], "topics", topic),
        (&["members"], "members", member),
    ] {
        let item = line.replace(r#""me":true,"#, "");
        let page = format!(r#"{{"{list}":[{item}],"me":"a","more":false,"next":""}}"#);
        let url = node_that_answers("application/json", &page);
        assert_eq!(stdout(&[command, &["--json", "--url", &url]].concat(), ""), [line]);
    }
}

#[test]
fn json_watches_keep_the_fields_and_events_of_a_later_release() {
    let value = r#""id":"a-b-1","key":"k","later":1,"payload":"v","publisher":"a","time_ms":1,"topic":"t","version":1"#;
    let removal = r#""id":"a-b-2","key":"k","later":2,"reason":"later","topic":"t","version":2"#;
    let url = node_that_answers(
        "text/event-stream",
        &format!(
            "data: {{{value}}}\n\nevent: live\ndata: {{}}\n\n\
             event: removed\ndata: {{{removal}}}\n\nevent: later\ndata: {{\"x\":3}}\n\n"
        ),
    );
    let expected = [
        format!(r#"{{"event":"message",{value}}}"#),
        r#"{"event":"live"}"#.into(),
        format!(r#"{{"event":"removed",{removal}}}"#),
        r#"{"event":"later","x":3}"#.into(),
    ];
    // A view of the newest values shows only the events that it knows.
    for (from, count) in [("latest", 3), ("start", 4)] {
        let (_process, lines) = start(&["watch", "t", "--from", from, "--json", "--url", &url]);
        assert_eq!(Vec::from_iter(lines.take(count)), expected[..count], "{from}");
    }
}
