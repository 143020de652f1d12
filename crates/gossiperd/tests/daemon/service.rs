//! The daemon under a service manager.

use std::fs::{self, File};
use std::net::UdpSocket;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::skip;
use crate::support::{Api, Cluster, GOSSIPERD, Process, free_address, start, stdout, wait_until};

fn terminate(process: &mut Process, pid: Pid) -> Option<i32> {
    kill_process(pid, Signal::TERM).unwrap();
    wait_until("it has ended", || process.0.try_wait().unwrap().is_some());
    process.0.wait().unwrap().code()
}

#[test]
fn a_service_needs_no_flags_and_reports_its_state() {
    let (cluster, api) = (Cluster::new(), Api(free_address()));
    let others = ["a", "b"].map(|name| cluster.node(name, &[]));
    let manager = UnixDatagram::bind(cluster.path("notify")).unwrap();
    manager.set_nonblocking(true).unwrap();
    let expect = |state: &str| {
        wait_until(state, || {
            let mut got = [0; 100];
            manager.recv(&mut got).is_ok_and(|len| got[..len].starts_with(state.as_bytes()))
        })
    };
    let mut command = Command::new(GOSSIPERD);
    command.args(["serve", "--listen", "127.0.0.1:0"]).envs([
        ("GOSSIPERD_LISTEN", "overridden"),
        ("GOSSIPERD_HTTP", &api.0),
        ("GOSSIPERD_SECRET_FILE", &cluster.path("cluster.key")),
        ("GOSSIPERD_DATA", &cluster.path("data")),
        ("GOSSIPERD_IN_MEMORY", "false"),
        ("GOSSIPERD_TOKEN_FILE", ""),
        ("GOSSIPERD_JOIN", &format!("{}, {}", others[0].address, &others[1].address[2..])),
        ("GOSSIPERD_RETAIN_TOPIC", "x:age=1h,count=5 y:forever"),
        ("GOSSIPERD_LOG_FORMAT", "json"),
        ("GOSSIPERD_PORT", "tcp://127.0.0.1:8080"),
        ("NOTIFY_SOCKET", &cluster.path("notify")),
    ]);
    let log = File::create(cluster.path("log")).unwrap();
    let mut process =
        Process(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    expect("READY=1");
    api.expect(200, "GET /readyz", "");
    api.wait_for_members(3);
    assert_eq!(api.get("/v1/members")["me"], rustix::system::uname().nodename().to_str().unwrap());
    let pid = Pid::from_child(&process.0);
    fs::rename(cluster.path("cluster.key"), cluster.path("moved")).unwrap();
    kill_process(pid, Signal::HUP).unwrap();
    expect("STATUS=keeping the old secrets");
    assert_eq!(terminate(&mut process, pid), Some(0));
    expect("STOPPING=1");
    for line in fs::read_to_string(cluster.path("log")).unwrap().lines() {
        assert!(line.parse::<Value>().unwrap()["message"].is_string());
    }
    assert!(stdout(&["serve", "--help"], "").concat().contains("GOSSIPERD_DATA"));
}

#[test]
fn the_journal_gets_warnings_with_their_priority_whatever_rust_log_adds() {
    let cluster = Cluster::new();
    for filter in ["gossiper_net=debug", ""] {
        let log = File::create(cluster.path("log")).unwrap();
        let file = log.metadata().unwrap();
        let mut command = Command::new(GOSSIPERD);
        command.args(["serve", "--in-memory", "--retain-count=0", "--secret-file"]);
        command
            .arg(cluster.path("cluster.key"))
            .args(["--listen=127.0.0.1:0", "--http=127.0.0.1:0"]);
        command
            .env("RUST_LOG", filter)
            .env("JOURNAL_STREAM", format!("{}:{}", file.dev(), file.ino()));
        let _process = Process(command.stdout(Stdio::null()).stderr(log).spawn().unwrap());
        wait_until("the warning is logged", || {
            let log = fs::read_to_string(cluster.path("log")).unwrap();
            log.lines().any(|line| line.starts_with("<4>") && line.contains("--retain limit is 0"))
        });
    }
}

#[test]
fn sigterm_ends_a_node_that_hangs() {
    let cluster = Cluster::new();
    let pipe = cluster.path("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let (mut process, _) = start(&["serve", "--in-memory", "--secret-file", &pipe]);
    // This returns when the node has opened the pipe. It then waits for a secret forever.
    let _writer = File::create(&pipe).unwrap();
    let pid = Pid::from_child(&process.0);
    assert_eq!(terminate(&mut process, pid), Some(0));
}

#[test]
fn sigterm_ends_a_command_that_is_process_1() {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--kill-child"]).stdout(Stdio::null());
        command
    };
    if !skip::has_programs(&["unshare", "pgrep"]) {
        return;
    }
    if !unshare().arg("true").status().is_ok_and(|status| status.success()) {
        return skip::for_lack_of("root and PID namespaces");
    }
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", "x");
    let subscribe = [GOSSIPERD, "subscribe", "t", "--from-start", "--url", &node.api.url()];
    let out = File::create(cluster.path("out")).unwrap();
    let mut process = Process(unshare().args(subscribe).stdout(out).spawn().unwrap());
    wait_until("it has subscribed", || !fs::read(cluster.path("out")).unwrap().is_empty());
    let child = Command::new("pgrep").args(["-P", &process.0.id().to_string()]).output().unwrap();
    let pid = String::from_utf8(child.stdout).unwrap().trim().parse().unwrap();
    assert_eq!(terminate(&mut process, Pid::from_raw(pid).unwrap()), Some(143));
}

#[test]
fn a_node_with_too_many_clients_stays_healthy() {
    let cluster = Cluster::new();
    let limited = ["sh", "-c", r#"ulimit -Sn 40; ulimit -Hn 100; exec "$0" "$@""#, GOSSIPERD];
    let node =
        cluster.node_with(&limited, "a", &["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    let streams = Vec::from_iter((0..120).filter_map(|_| {
        let mut stream = node.api.raw("GET /v1/topics/t/events HTTP/1.0\r\n\r\n");
        stream.next()?.contains("200").then_some(stream)
    }));
    assert!((40..100).contains(&streams.len()), "{}", streams.len());
    node.api.wait_until_ready();
    assert!(node.logged().contains("no file descriptors left"));
    drop(streams);
    wait_until("clients get in again", || {
        matches!(node.api.call("GET /v1/members", ""), Ok((200, _)))
    });
}

#[test]
fn mistakes_in_joining_get_an_answer() {
    let cluster = Cluster::new();
    let other = cluster.node("b", &[]);
    let own = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let (itself, twin) = (format!("c@{own}"), other.address.replace("b@", "a@"));
    let arguments = ["--listen", &own, "--http", "127.0.0.1:0", "--join", &itself, "--join", &twin];
    let log = cluster.node_with(&[GOSSIPERD], "a", &arguments).logged();
    assert!(log.contains("is this node itself") && log.contains("needs its own --name"), "{log}");
}

#[test]
#[cfg(target_os = "linux")]
fn the_alerts_and_the_dashboard_use_metrics_that_exist() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let api = nodes[0].api.clone();
    let metrics = || api.call("GET /metrics", "").unwrap().1;
    wait_until("b has answered", || metrics().contains("behind{member=\"b\"} 0\n"));
    nodes[1].stop();
    api.publish("t", "x");
    let metrics = metrics();
    assert!(metrics.contains("behind{member=\"b\"} 1\n"), "{metrics}");
    assert!(metrics.contains("retained_messages 1\n"), "{metrics}");
    let files = concat!(
        include_str!("../../../../deploy/alerts.yml"),
        include_str!("../../../../deploy/dashboard.json")
    );
    let words = files.split(|it: char| !it.is_alphanumeric() && it != '_');
    for name in words.filter(|it| it.starts_with("gossiper_") || it.starts_with("process_")) {
        // tls.rs has a node with a certificate.
        let is_tls = name == "gossiper_tls_certificate_expiry_timestamp_seconds";
        assert!(is_tls || metrics.contains(&format!("# TYPE {name} ")), "{name}");
    }
}
