//! The commands, as they are typed in a terminal.

mod consumers;
mod costs;
mod distance;
mod editing;
mod failover;
pub(crate) mod manual;
mod readers;
pub(crate) mod scripts;
pub(crate) mod sync;
mod terminal;
mod tls;
mod views;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::{
    Api, Cluster, GOSSIPERD, error_of, free_address, free_addresses, run, start, stdout, wait_until,
};

#[test]
fn messages_go_from_terminal_to_terminal() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    let [a, b] = [&nodes[0], &nodes[1]].map(|node| format!("http://{}", node.api.0));
    let id = stdout(&["publish", "t", "one", "--reach", "2", "--url", &a], "");
    let (_process, mut subscriber) = start(&["subscribe", "t", "--from-start", "--url", &b]);
    assert_eq!(subscriber.next().unwrap(), "one");
    let ids = stdout(&["publish", "t", "--url", &a], "two\nthree, with an ä\n");
    assert_eq!(ids.len(), 2);
    assert_eq!(subscriber.next().unwrap(), "two");
    assert_eq!(subscriber.next().unwrap(), "three, with an ä");

    let (_process, mut lines) = start(&["subscribe", "t", "--json", "--from-start", "--url", &b]);
    let message: Value = serde_json::from_str(&lines.next().unwrap()).unwrap();
    assert_eq!((&message["id"], &message["publisher"]), (&id[0].as_str().into(), &"a".into()));
}

#[test]
fn a_subscriber_goes_on_after_a_restart_of_its_node() {
    let cluster = Cluster::new();
    let free = free_address();
    let arguments = ["--listen", "127.0.0.1:0", "--http", &free];
    let mut node = cluster.node_with(&[GOSSIPERD], "a", &arguments);
    let url = format!("http://{free}");
    let (_process, mut subscriber) = start(&["subscribe", "t", "--from-start", "--url", &url]);
    for payload in ["one", "two", "three"] {
        node.api.publish("t", payload);
        assert_eq!(subscriber.next().unwrap(), payload);
        node.kill();
        node.start();
    }
}

#[test]
fn a_command_whose_reader_has_gone_ends_in_silence() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    (1..=2).for_each(|_| _ = node.api.publish("t", "x"));
    let url = format!("http://{}", node.api.0);
    let mut command = Command::new(GOSSIPERD);
    let command = command.args(["subscribe", "t", "--from-start", "--url", &url]);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = command.stdout(writer).stderr(Stdio::piped()).output().unwrap();
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
}

#[test]
fn members_shows_who_is_here() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    nodes[1].kill();
    nodes[0].api.wait_for_members(2);
    let lines = stdout(&["members", "--url", &format!("http://{}", nodes[0].api.0)], "");
    let words = |line: &String| line.split_whitespace().take(2).collect::<Vec<_>>().join(" ");
    let words: Vec<_> = lines.iter().map(words).collect();
    assert_eq!(words, ["a this", "b unreachable", "c connected"]);
}

#[test]
fn an_error_says_what_to_do() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (key, data) = (cluster.path("cluster.key"), node.data.to_str().unwrap());
    let [free, serve] = ["127.0.0.1:0", "serve"];
    let serve = [serve, "--name", "b", "--listen", free, "--secret-file"];
    let url = format!("http://{}", node.api.0);
    let udp = node.address.replace("a@", "");
    let taken = ["serve", "--secret-file", &key, "--in-memory", "--http", free, "--listen", &udp];
    for (arguments, reason) in [
        (&["members", "--url", "http://127.0.0.1:1"][..], "Connection refused"),
        (&["members", "--url", "127.0.0.1:1"], "--url 127.0.0.1:1: write it like http://"),
        (&["members", "--url", "localhost:1"], "--url localhost:1: write it like http://"),
        (&["publish", &"t".repeat(256), "x", "--url", &url], "more than 255 bytes"),
        (&["publish", "t", "x", "--reach", "2", "--url", &url], "not on 2 nodes yet, only on a"),
        (&[&serve[..], &["/nowhere", "--in-memory"]].concat(), "/nowhere: No such file"),
        (
            &[&serve[..], &[&key, "--data", data, "--http", free]].concat(),
            "another process uses the data folder",
        ),
        (&[&serve[..], &[&key, "--data", &key, "--http", free]].concat(), "a file is in its place"),
        (&[&serve[..], &[&key]].concat(), "--data <DIR>|--in-memory"),
        (&taken, "choose another --listen"),
        (&taken, "already in use"),
        (&[&serve[..], &[&key, "--in-memory", "--http", "0.0.0.0:0"]].concat(), "--token-file"),
        (&[&serve[..], &[&key, "--in-memory", "--http", &node.api.0]].concat(), "can't listen on"),
        (&[&serve[..], &[&key, "--in-memory", "--join", "host"]].concat(), "needs a port"),
    ] {
        let error = error_of(arguments);
        assert!(error.contains(reason), "{arguments:?}: {error}");
        assert!(error.starts_with("error: "), "{arguments:?}: {error}");
    }
}

#[test]
fn dev_runs_a_cluster_to_try() {
    // Another test can take one of the ports first.
    let (_process, lines, first) = (0..20)
        .find_map(|_| {
            let (process, mut lines) = start(&["dev", "--http", &free_addresses(3)]);
            lines.next().map(|first| (process, lines, first))
        })
        .expect("three free ports");
    assert!(first.starts_with("3 nodes are running: http://127.0.0.1:"), "{first}");
    let urls = first.split_whitespace().filter_map(|word| word.strip_prefix("http://"));
    let apis: Vec<Api> = urls.map(|url| Api(url.into())).collect();
    let commands = lines.take_while(|line| !line.starts_with("Ctrl+C"));
    assert_eq!(commands.filter(|line| line.starts_with("  curl ")).count(), 3);
    apis[0].wait_for_members(3);
    apis[0].publish("t", "hello");
    wait_until("the others have it", || apis.iter().all(|api| api.payloads("t") == ["hello"]));
}

#[test]
fn dev_ends_at_the_first_signal_whenever_it_comes() {
    for (moment, signal) in [("n1", Signal::INT), ("n5", Signal::TERM), ("n20", Signal::INT)] {
        let is_tried = (0..20).any(|_| {
            let cluster = Cluster::new();
            let data = cluster.path("data");
            let dev = ["dev", "--nodes", "20", "--data", &data, "--http", &free_addresses(20)];
            let (mut process, _lines) = start(&dev);
            let process = &mut process.0;
            let mut has_ended = false;
            wait_until("this node starts", || {
                has_ended = process.try_wait().unwrap().is_some();
                has_ended || fs::exists(format!("{data}/{moment}")).unwrap()
            });
            // Another test can take one of the ports first.
            if !has_ended {
                kill_process(Pid::from_child(process), signal).unwrap();
                wait_until("all nodes have ended", || process.try_wait().unwrap().is_some());
            }
            !has_ended
        });
        assert!(is_tried, "no free ports");
    }
}

#[test]
fn only_its_owner_can_read_a_secret() {
    let cluster = Cluster::new();
    let file = cluster.path("new.key");
    assert!(stdout(&["secret", &file], "").is_empty());
    let secret = fs::read_to_string(&file).unwrap();
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(error_of(&["secret", &file]).contains("new.key exists already"));
    assert_eq!(fs::read_to_string(&file).unwrap(), secret);
    assert_eq!(stdout(&["secret"], "")[0].len(), secret.trim_end().len());

    let data = cluster.path("data");
    let (_process, mut lines) =
        start(&["dev", "--nodes", "1", "--data", &data, "--http", &free_address()]);
    assert!(lines.next().unwrap().starts_with("1 nodes"));
    let kept = fs::metadata(format!("{data}/cluster.key")).unwrap();
    assert_eq!(kept.permissions().mode() & 0o777, 0o600);
}

#[test]
fn every_line_is_a_message_whatever_its_bytes() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("http://{}", node.api.0);
    let ids = stdout(&["publish", "t", "--url", &url], b"one\r\nM\xfcller\n\nfour");
    let history = node.api.get("/v1/topics/t/messages");
    let messages = history["messages"].as_array().unwrap();
    let payloads = messages.iter().map(|message| {
        let payload = message.get("payload").or(message.get("payload_base64"));
        payload.unwrap().as_str().unwrap()
    });
    assert!(payloads.eq(["one", "TfxsbGVy", "", "four"]), "{history}");
    assert!(messages.iter().map(|message| message["id"].as_str().unwrap()).eq(ids));
}

#[test]
fn publish_says_at_which_line_it_has_stopped() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let publish = ["publish", "t", "--url", &format!("http://{}", node.api.0)];
    let error = |arguments: &[&str], input: &str| {
        let output = run(&[&publish, arguments].concat(), input);
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };
    let too_large = "x".repeat((1 << 20) + 1);
    let stopped = error(&[], &format!("one\n{too_large}"));
    assert!(stopped.starts_with("error: stopped at line 2: the payload has"), "{stopped}");
    assert_eq!(node.api.payloads("t"), ["one"]);
    let stopped = error(&["--reach", "2"], "two\nthree\n");
    assert!(stopped.starts_with("error: stopped after line 1: stored, but not on 2"), "{stopped}");
    assert_eq!(node.api.payloads("t"), ["one", "two"]);
}

#[test]
fn a_proxy_for_the_web_is_not_asked_for_a_node_on_this_machine() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let mut command = Command::new(GOSSIPERD);
    let command = command.args(["members", "--url", &format!("http://{}", node.api.0)]);
    let command = command.env("http_proxy", format!("http://{}", free_address()));
    assert!(command.env_remove("no_proxy").env_remove("NO_PROXY").status().unwrap().success());
}
