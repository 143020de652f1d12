//! The commands that write many keys, when their changes need several requests.
//!
//! A proxy with a small size limit lets a few hundred keys take as many batches as 100,000 keys would.

mod doubt;
mod reach;
mod repeat;

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use serde_json::{Value, json};

use super::revisions::prove;
use super::*;
use crate::commands::scripts::stderr;
use crate::skip;
use crate::support::{Api, PATIENCE};

const SIZE_LIMIT: usize = 2_000;
const ODD_KEYS: [&str; 5] = [".", "..", "line\n", "a\tb", "cr\r"];

/// A request, which usually changes several keys.
struct Post {
    head: String,
    /// It has its line break, or is empty.
    idempotency_header: String,
    body: String,
}

enum Reaction {
    Forward,
    Refuse(u16),
    /// The answer of a node that doesn't know this parameter.
    RefuseParameter(&'static str),
    HangUp,
    /// The node gets the request, and then the proxy hangs up.
    LoseAnswer,
    /// The node gets the request twice, as from nginx after a lost answer.
    Repeat,
}

/// Starts a proxy that asks `react` about each batch, and returns its URL.
fn proxy(node: &Api, react: impl Fn(&Post) -> Reaction + Send + Sync + 'static) -> String {
    proxy_for_all(node, move |post| match post.head.starts_with("POST") {
        true => react(post),
        false => Reaction::Forward,
    })
}

/// Like [`proxy`], for requests of all methods.
fn proxy_for_all(node: &Api, react: impl Fn(&Post) -> Reaction + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (node, react) = (node.0.clone(), Arc::new(react));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (node, react) = (node.clone(), react.clone());
            thread::spawn(move || serve(client, &node, &*react));
        }
    });
    url
}

fn serve(mut client: TcpStream, node: &str, react: &dyn Fn(&Post) -> Reaction) -> io::Result<()> {
    let (mut request, mut head) = (BufReader::new(client.try_clone()?), String::new());
    while request.read_line(&mut head)? > 2 {}
    let header = |name| head.split_inclusive('\n').find(|line| line.starts_with(name));
    let length = header("content-length:").map_or(0, |line| line[15..].trim().parse().unwrap());
    let body = io::read_to_string(request.take(length))?;
    let idempotency_header = header("idempotency-key:").unwrap_or("").into();
    let post = Post { head, idempotency_header, body };
    let forward = |answer: &mut dyn io::Write| {
        let mut node = TcpStream::connect(node)?;
        let head = post.head.replacen("\r\n", "\r\nConnection: close\r\n", 1);
        node.write_all((head + &post.body).as_bytes())?;
        io::copy(&mut node, answer).map(drop)
    };
    match react(&post) {
        Reaction::Forward => forward(&mut client)?,
        Reaction::LoseAnswer => forward(&mut io::sink())?,
        Reaction::Repeat => {
            forward(&mut io::sink())?;
            forward(&mut client)?;
        }
        Reaction::Refuse(status) => {
            write!(
                client,
                "HTTP/1.1 {status} No\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
            )?;
        }
        Reaction::RefuseParameter(name) => {
            let error = format!("{name}: unknown field `{name}`, expected one of `a`, `b`");
            let head = "HTTP/1.1 400 No\r\nConnection: close\r\nContent-Type: application/json";
            write!(client, "{head}\r\n\r\n{}", json!({ "error": error }))?;
        }
        Reaction::HangUp => {}
    }
    client.shutdown(Shutdown::Both)
}

/// A proxy with a size limit. `react` decides about the second batch that is small enough.
fn at_second_batch(
    node: &Api,
    react: impl Fn(&Post) -> Reaction + Send + Sync + 'static,
) -> String {
    let passed = AtomicUsize::new(0);
    proxy(node, move |post| {
        if post.body.len() > SIZE_LIMIT {
            Reaction::Refuse(413)
        } else if passed.fetch_add(1, Ordering::Relaxed) == 1 {
            react(post)
        } else {
            Reaction::Forward
        }
    })
}

fn numbered(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number:03}")).collect()
}

/// The lines of an export.
fn file(keys: &[String], value: &str) -> String {
    let mut keys = keys.to_vec();
    keys.sort();
    keys.iter().map(|key| format!("{}\n", json!({ "key": key, "payload": value }))).collect()
}

fn attempt(command: &str, url: &str, input: &str) -> Output {
    run(&Vec::from_iter(command.split(' ').chain(["--timeout=2m", "--url", url])), input)
}

fn ok(command: &str, url: &str, input: &str) -> (String, String) {
    let output = attempt(command, url, input);
    assert!(output.status.success(), "{command}: {}", stderr(&output));
    (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

fn export(node: &Node) -> String {
    ok("export t", &node.api.url(), "").0
}

fn ids(node: &Node) -> Vec<Value> {
    let page = node.api.get("/v1/topics/t/keys?limit=1000");
    page["keys"].as_array().unwrap().iter().map(|it| it["id"].clone()).collect()
}

fn are_all_new(before: &[Value], after: &[Value]) -> bool {
    before.len() == after.len() && before.iter().zip(after).all(|(old, new)| old != new)
}

/// Fails unless these command lines include each command that has the flag.
fn assert_covers<'a>(flag: &str, lines: impl Iterator<Item = &'a str>) {
    let tested = Vec::from_iter(lines.filter_map(|line| line.split(' ').next()));
    for page in include_str!("../../../../help.txt").split("$ gossiperd ").skip(2) {
        let name = page.split(' ').next().unwrap();
        let has_flag = page.lines().any(|line| line.trim_start().starts_with(flag));
        assert!(!has_flag || tested.contains(&name), "add a case for `{name} {flag}`");
    }
}

/// Gives a topic the keys `a`, `b`, and `c`, each with two changes, and writes files with edits.
/// The result fills in a command line's `TOPIC`, and the folder of those files.
fn prepare(cluster: &Cluster, node: &Node, topic: &str) -> impl Fn(&str) -> String + use<> {
    let keys = |names: &[&str]| Vec::from_iter(names.iter().map(|&name| name.to_owned()));
    let (all, fewer) = (keys(&["a", "b", "c"]), keys(&["a", "b"]));
    for value in ["0", "1"] {
        ok(&format!("import {topic}"), &node.api.url(), &file(&all, value));
    }
    cluster.write("same", &file(&all, "1"));
    cluster.write("edited", &file(&all, "2"));
    cluster.write("fewer", &file(&fewer, "1"));
    fs::create_dir_all(cluster.path("folder")).unwrap();
    fewer.iter().for_each(|name| cluster.write(&format!("folder/{name}"), "2"));
    let (folder, topic) = (cluster.path(""), topic.to_owned());
    move |line| line.replace("TOPIC", &topic).replace("./", &folder)
}

#[test]
fn each_job_passes_a_size_limit_and_a_slow_link_with_any_key() {
    let cluster = Cluster::new();
    for (status, limit) in [(413, SIZE_LIMIT), (408, SIZE_LIMIT), (413, 10)] {
        let node = cluster.node_in_memory("a", &[]);
        let (mut old, mut new) = (numbered("old/", 40), numbered("new/", 80));
        // Only the route for batches can name `..`, and a tiny limit closes that route, too.
        if limit == SIZE_LIMIT {
            new.extend(ODD_KEYS.map(String::from));
            old.push("old/\n".into());
        }
        ok("import t", &node.api.url(), &file(&old, "1"));
        let good = prove(&node);
        let url = proxy(&node.api, move |post| match post.body.len() > limit {
            true => Reaction::Refuse(status),
            false => Reaction::Forward,
        });

        let (plan, _) = ok("import t --prune --diff --dry-run", &url, &file(&new, "2"));
        let (printed, notes) = ok("import t --prune --diff", &url, &file(&new, "2"));
        assert_eq!((printed, export(&node)), (plan, file(&new, "2")));
        assert_eq!(notes.matches("agents can apply a part").count(), 1, "{notes}");
        let log = node.api.get("/v1/topics/t/messages?limit=1000");
        assert!(log["messages"].as_array().unwrap().is_sorted_by_key(|it| it["removed"] == true));

        let before = ids(&node);
        assert_eq!(ok("republish --all", &url, "").1, "");
        assert!(are_all_new(&before, &ids(&node)));
        assert_eq!(export(&node), file(&new, "2"));

        let (_, notes) = ok(&format!("rollback t --yes --to {good}"), &url, "");
        assert!(notes.contains("To finish: gossiperd rollback t --to"), "{notes}");
        assert_eq!(export(&node), file(&old, "1"));

        let printed = ok("remove t --prefix old/ --reach 1", &url, "");
        assert_eq!(printed, (format!("{}\n", old.len()), String::new()));
        assert_eq!(export(&node), "");
    }
}

#[test]
fn long_jobs_pass_proxies_that_hang_up_or_time_out_on_large_bodies() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let limited = |reaction: fn() -> Reaction| {
        proxy(&node.api, move |post| match post.body.len() > SIZE_LIMIT {
            true => reaction(),
            false => Reaction::Forward,
        })
    };
    let slow = || limited(|| Reaction::Refuse(408));
    for url in [limited(|| Reaction::HangUp), format!("{},{}", slow(), slow())] {
        ok("import t", &node.api.url(), &file(&numbered("k", 200), "1"));
        let before = ids(&node);
        assert_eq!(ok("republish t", &url, "").1, "");
        assert!(are_all_new(&before, &ids(&node)));
        assert_eq!(ok("remove t --prefix k --reach 1", &url, "").0, "200\n");
        assert_eq!(export(&node), "");
    }
}

#[test]
fn a_reach_that_the_cluster_lacks_costs_one_removal() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    ok("import t", &node.api.url(), &file(&numbered("k", 100), "1"));
    for (flag, left) in [("--reach 2", 99), ("--zones 2", 98)] {
        let output = attempt(&format!("remove t --prefix k {flag}"), &node.api.url(), "");
        assert!(stderr(&output).contains("stored, but not"), "{output:?}");
        assert_eq!(ids(&node).len(), left);
    }
}

#[test]
fn a_lone_key_that_no_url_can_carry_stops_no_job() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let url = node.api.url();
    for key in ODD_KEYS {
        let file = file(&[key.into()], "1");
        ok("import t", &url, &file);
        ok("republish t", &url, "");
        assert_eq!(export(&node), file);
        assert_eq!(ok(&format!("remove t --prefix {key} --reach 1"), &url, "").0, "1\n");
    }
}

#[test]
fn republish_skips_only_the_keys_that_others_have_changed() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    ok("import t", &node.api.url(), &file(&numbered("", 300), "old"));
    ok("remove t 299", &node.api.url(), "");
    let (api, before, posts) = (node.api.clone(), ids(&node), AtomicUsize::new(0));
    let url = proxy(&node.api, move |post| {
        if posts.fetch_add(1, Ordering::Relaxed) == 0 {
            // The node stores a part of the batch before the other writer comes, so its answer is 409.
            let part = String::from_iter(post.body.split_inclusive('\n').take(100));
            api.expect_with(200, "POST /v1/topics/t/keys", &post.idempotency_header, &part);
            api.expect(200, "PUT /v1/topics/t/keys/150", "newer");
            api.expect(200, "DELETE /v1/topics/t/keys/200", "");
            api.expect(200, "PUT /v1/topics/t/keys/299", "newer");
        }
        Reaction::Forward
    });
    let (_, notes) = ok("republish t", &url, "");
    assert!(notes.starts_with("3 of them have changed"), "{notes}");
    let keys = stdout(&["keys", "t", "--url", &node.api.url()], "");
    assert!(keys.iter().filter(|it| !it.ends_with("=old")).eq(["150=newer", "299=newer"]));
    assert_eq!(keys.len(), 299);
    assert!(ids(&node).iter().all(|id| !before.contains(id)));
}

#[test]
fn republish_keeps_the_end_of_each_ttl_after_a_conflict() {
    const PAUSE_MS: u64 = 1_000;
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let lines = file(&numbered("", 300), "old").replace('}', r#","lifetime_ms":3600000}"#);
    // With several URLs, the batches have idempotency keys.
    for url_count in [1, 2] {
        ok("import t", &node.api.url(), &lines);
        let (api, ttls) = (node.api.clone(), Arc::new(Mutex::new(Vec::new())));
        let sent_ttls = ttls.clone();
        let url = proxy(&node.api, move |post| {
            let last: Value = post.body.lines().last().unwrap().parse().unwrap();
            let mut ttls = sent_ttls.lock().unwrap();
            ttls.push((last["key"].clone(), last["lifetime_ms"].as_u64().unwrap()));
            if ttls.len() == 1 {
                let part = String::from_iter(post.body.split_inclusive('\n').take(100));
                api.expect_with(200, "POST /v1/topics/t/keys", &post.idempotency_header, &part);
                for key in (100..299).step_by(20) {
                    api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), "newer");
                }
                thread::sleep(Duration::from_millis(PAUSE_MS));
            }
            Reaction::Forward
        });
        let (_, notes) = ok("republish t", &vec![url; url_count].join(","), "");
        assert!(notes.starts_with("10 of them have changed"), "{notes}");
        let ttls = ttls.lock().unwrap();
        let [(first_key, first_ttl), (second_key, second_ttl)] = &ttls[..] else {
            panic!("the conflicts cost more than one batch: {ttls:?}");
        };
        assert!(first_key == second_key && second_ttl + PAUSE_MS <= *first_ttl, "{ttls:?}");
    }
}

#[test]
fn an_import_stops_at_a_conflict_in_a_later_batch_and_removes_nothing() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    set(&node, "old", "1");
    cluster.write("base", &export(&node));
    let api = node.api.clone();
    let url = at_second_batch(&node.api, move |_| {
        api.expect(200, "PUT /v1/topics/t/keys/150", "theirs");
        Reaction::Forward
    });
    let command = format!("import t --prune --base {}", cluster.path("base"));
    let output = attempt(&command, &url, &file(&numbered("", 200), "ours"));
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let keys = stdout(&["keys", "t", "--url", &node.api.url()], "");
    let (ours, others) = keys.split_at(keys.len() - 2);
    assert_eq!(others, ["150=theirs", "old=1"]);
    assert_eq!(output.stdout.lines().count(), ours.len());
    let extent = format!("after at least {} of 201 changes", ours.len());
    assert!(stderr(&output).contains(&extent), "{output:?}");
}

#[test]
fn each_job_loses_nothing_when_its_node_is_killed() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let victim = Arc::new(Mutex::new(nodes.remove(0)));
    let api = victim.lock().unwrap().api.clone();
    let keys = numbered("k", 150);
    let has_warned = std::cell::Cell::new(false);
    let pairs = Vec::from_iter(keys.iter().map(|key| format!("{key}=1")));
    let survive = |command: &str, input: &str, expected: &[String]| {
        wait_until("the first node is current, so that commands prefer it", || {
            let head = String::from_iter(api.raw("HEAD /v1/members HTTP/1.0\r\n\r\n"));
            head.contains("gossiper-status: caught_up") && head.contains("gossiper-members-up: 3")
        });
        let dying = victim.clone();
        let first = at_second_batch(&api, move |post| {
            // The node dies after it has stored a part of the batch.
            let (mut node, mut lines) = (dying.lock().unwrap(), post.body.split_inclusive('\n'));
            let (route, header) = ("POST /v1/topics/t/keys", &post.idempotency_header);
            node.api.expect_with(200, route, header, lines.next().unwrap());
            node.kill();
            Reaction::HangUp
        });
        // On a busy machine, a second node can miss the five seconds of `--reach 2`.
        let urls = format!("{first},{}", at_second_batch(&nodes[0].api, |_| Reaction::Forward));
        let (_, notes) = ok(&format!("{command} --reach 1"), &urls, input);
        // A busy machine can make the command leave the node before its first batch is stored.
        has_warned.set(has_warned.get() || notes.contains(&format!("has left {first},")));
        let mut victim = victim.lock().unwrap();
        victim.start();
        nodes.iter().for_each(|node| node.api.wait_for_members(3));
        victim.api.wait_for_members(3);
        wait_until("all agree", || {
            ids(&victim) == ids(&nodes[0]) && ids(&victim) == ids(&nodes[1])
        });
        // A node is catching up for a moment whenever a member connects, and then `export` refuses an empty topic.
        assert_eq!(stdout(&["keys", "t", "--url", &nodes[0].api.url()], ""), expected);
    };
    survive("import t", &file(&keys, "1"), &pairs);
    let before = ids(&nodes[0]);
    survive("republish t", "", &pairs);
    assert!(are_all_new(&before, &ids(&nodes[0])));
    survive("remove t --prefix k", "", &[]);
    // The proxies' threads never end, so nothing would drop the node.
    victim.lock().unwrap().kill();
    assert!(has_warned.get());
}

/// A proxy that never answers the second batch, and the news that this batch has arrived.
fn stalling(node: &Node) -> (String, mpsc::Receiver<()>) {
    let (sender, has_stalled) = mpsc::channel();
    let url = at_second_batch(&node.api, move |_| {
        _ = sender.send(());
        thread::sleep(PATIENCE);
        Reaction::HangUp
    });
    (url, has_stalled)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the env of GNU")]
fn a_job_that_is_cut_short_says_how_far_it_has_come_and_can_run_again() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    cluster.write("file", &file(&numbered("", 200), "1"));
    let import = ["import", "t", &cluster.path("file"), "--timeout=2m", "--url"];
    let check = |notes: &str, start: &str, known: usize| {
        let (done, total) = (ids(&node).len() - known, 200 - known);
        let extent = format!("{start} in the topic \"t\" after at least {done} of {total} changes");
        assert!(done > 0 && notes.contains(&extent), "{done}: {notes}");
        assert!(notes.contains("safe to run the command again"), "{notes}");
    };
    for signal in [Signal::INT, Signal::TERM] {
        let (known, (url, has_stalled)) = (ids(&node).len(), stalling(&node));
        // The test may have inherited the order to ignore SIGINT.
        let mut command = Command::new("env");
        command.args(["--default-signal", GOSSIPERD]).args(import).arg(url);
        let process = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        has_stalled.recv_timeout(PATIENCE).unwrap();
        signal_process(process.id(), signal);
        let output = process.wait_with_output().unwrap();
        assert_eq!(output.status.signal(), Some(signal.as_raw()), "{output:?}");
        check(stderr(&output), "interrupted", known);
    }
    let (known, url) = (ids(&node).len(), at_second_batch(&node.api, |_| Reaction::HangUp));
    check(&error_of(&[&import[..], &[&url]].concat()), "error: stopped", known);
    stdout(&[&import[..], &[&node.api.url()]].concat(), "");
    assert_eq!(ids(&node).len(), 200);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs util-linux")]
fn a_terminal_shows_the_progress_of_long_work() {
    let Some(script) = skip::find_program(&["script"]) else { return };
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    ok("import t", &node.api.url(), &file(&numbered("", 200), "1"));
    let mut command = Command::new(script);
    let line = format!("stty cols 80 rows 24; exec '{GOSSIPERD}' republish t --timeout=2m");
    command.args(["-qc", &line, "/dev/null"]).env("GOSSIPERD_URL", stalling(&node).0);
    command.env("TERM", "xterm").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = Process(command.spawn().unwrap());
    let frames = BufReader::new(process.0.stdout.take().unwrap()).split(b'\r');
    let mut frames = frames.map(|frame| String::from_utf8_lossy(&frame.unwrap()).into_owned());
    let text = " of 200 changes in the topic \"t\" (1 of 1)";
    let frame = frames.find(|frame| frame.contains(text)).unwrap();
    // After an echo of Ctrl-C that wraps, the command would clear the wrong line.
    let mut parts = frame.split('\x1b');
    let plain = parts.next().unwrap().chars().count();
    let after_sequence =
        |part: &str| part.chars().skip_while(|it| !it.is_alphabetic()).skip(1).count();
    let columns = plain + parts.map(after_sequence).sum::<usize>();
    assert!(columns + "^C".len() < 80, "{columns} columns: {frame:?}");
}
