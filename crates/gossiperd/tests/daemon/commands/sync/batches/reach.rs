//! With `--reach` or `--zones`, success means that enough members have each requested change, or a newer one of its key.

use super::*;
use crate::commands::scripts::signal;
use crate::support::TOKEN;
use crate::tokens::status;

/// The command lines, each with whether it leaves a key alone that is as requested.
const CASES: [(&str, bool); 14] = [
    ("publish TOPIC message --idempotency-key once", true),
    ("set TOPIC a 2", false),
    ("set TOPIC a 2 --idempotency-key once", true),
    ("remove TOPIC a", false),
    ("remove TOPIC --prefix a", true),
    ("restore TOPIC a", false),
    ("import TOPIC ./edited", true),
    ("import TOPIC ./edited --base ./same", true),
    ("import TOPIC ./fewer --prune", true),
    ("import TOPIC ./fewer --prune --base ./same", true),
    ("upload TOPIC ./folder --prune", true),
    ("republish TOPIC", false),
    ("override TOPIC --force", false),
    ("rollback t --yes --to GOOD", true),
];

fn two_zones(cluster: &Cluster, flags: &[&str]) -> [Node; 2] {
    let a = cluster.node("a", &[flags, &["--zone", "eu"]].concat());
    let b = cluster.node("b", &[flags, &["--zone", "us", "--join", &a.address]].concat());
    for node in [&a, &b] {
        node.api.wait_for_members(2);
        node.api.wait_until_ready();
    }
    [a, b]
}

fn messages(node: &Api, topic: &str) -> Value {
    node.get(&format!("/v1/topics/{topic}/messages?limit=1000"))["messages"].take()
}

/// The parameter of a request that releases up to 0.11.0 refuse.
fn new_parameter(post: &Post) -> Option<&'static str> {
    ["verify", "tombstones"].into_iter().find(|name| post.head.contains(&format!("{name}=")))
}

/// Runs each case twice while the only peer is `lost`, and then until it succeeds while the peer is `back`.
fn check_all_commands(flag: &str, lose: fn(&mut Node), bring_back: fn(&mut Node)) {
    assert_covers(flag, CASES.iter().map(|(line, _)| *line));
    let cluster = Cluster::new();
    let [a, mut b] = two_zones(&cluster, &[]);
    let url = a.api.url();
    ok("set t a good", &url, "");
    let good = prove(&a);
    let cases = CASES.iter().enumerate().map(|(number, &(line, skips))| {
        let topic = if line.contains("TOPIC") { format!("t{number}") } else { "t".into() };
        let line = prepare(&cluster, &a, &topic)(line).replace("GOOD", &good);
        (format!("{line} {flag} 2"), topic, skips)
    });
    let cases = Vec::from_iter(cases);
    lose(&mut b);
    thread::scope(|scope| {
        for (line, ..) in &cases {
            scope.spawn(|| {
                for turn in ["first", "second"] {
                    // Some commands first wait this long for a current node.
                    let words = line.split(' ').chain(["--timeout=15s", "--url", &url]);
                    let output = run(&Vec::from_iter(words), "");
                    let is_missed = ["stored, but not", "the rest may have newer values"]
                        .iter()
                        .any(|words| stderr(&output).contains(words));
                    assert!(is_missed, "the {turn} run of {}: {output:?}", line.as_str());
                    assert_eq!(output.status.code(), Some(1));
                }
            });
        }
    });
    bring_back(&mut b);
    for (line, topic, skips) in &cases {
        let before = messages(&a.api, topic);
        wait_until(&format!("{line} succeeds"), || attempt(line, &url, "").status.success());
        assert!(!skips || messages(&a.api, topic) == before, "{line} has written again");
    }
}

#[test]
fn no_run_meets_its_reach_while_the_only_peer_is_frozen() {
    check_all_commands("--reach", |b| signal(b, Signal::STOP), |b| signal(b, Signal::CONT));
}

#[test]
fn no_run_meets_its_zones_while_the_only_peer_is_down() {
    check_all_commands("--zones", Node::stop, Node::start);
}

#[test]
fn a_newer_change_stands_in_for_one_that_retention_has_removed() {
    let cluster = Cluster::new();
    let [a, _b] = two_zones(&cluster, &["--retain-topic", "t:count=2"]);
    let (batch, once) = (file(&numbered("", 2), "old"), "Idempotency-Key: once\r\n");
    let writes = [("PUT", "/put", "old"), ("DELETE", "/delete", ""), ("POST", "", &*batch)];
    let write_all = |query: &str| {
        for (method, key, body) in writes {
            a.api.expect_with(200, &format!("{method} /v1/topics/t/keys{key}{query}"), once, body);
        }
    };
    write_all("");
    let listed = a.api.get("/v1/topics/t/keys?tombstones=true");
    for value in ["new", "newer", "newest"] {
        for key in ["put", "delete", "000", "001"] {
            a.api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), value);
        }
    }
    wait_until("the first changes are gone", || !messages(&a.api, "t").to_string().contains("old"));
    write_all("?reach=2&zones=2&timeout=1m");
    let verify = "POST /v1/topics/t/keys?verify=true&reach=2";
    let lines = format!("{}\n{}", listed["keys"][0], listed["tombstones"][0]);
    a.api.expect(200, &format!("{verify}&timeout=1m"), &lines);
    // An older change stands in for nothing.
    let unknown = json!({ "key": "put", "id": "1-1-1", "version": u64::MAX });
    a.api.expect(202, &format!("{verify}&timeout=1s"), &unknown.to_string());
    a.api.expect(400, verify, &batch);
    a.api.expect(400, "POST /v1/topics/t/keys?verify=true", &lines);
}

#[test]
fn an_id_proves_nothing_about_another_key_or_topic() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    // The node asks about a large batch in another way.
    for count in [1, 300] {
        let lines = file(&numbered("", count), "1");
        ok(&format!("import t{count}"), &node.api.url(), &lines);
        let mut listed =
            node.api.get(&format!("/v1/topics/t{count}/keys?limit=1000"))["keys"].take();
        let verify = |status, topic: &str, listed: &Value| {
            let lines = Vec::from_iter(listed.as_array().unwrap().iter().map(Value::to_string));
            let time = if status == 200 { "1m" } else { "1s" };
            let request =
                format!("POST /v1/topics/{topic}/keys?verify=true&reach=1&timeout={time}");
            node.api.expect(status, &request, &lines.join("\n"))["missed_key"].take()
        };
        assert_eq!(verify(200, &format!("t{count}"), &listed), Value::Null);
        assert_eq!(verify(202, "other", &listed), "000");
        // If the time ends before the node has come to the last key, the answer names an earlier one.
        listed[count - 1]["key"] = "never-set".into();
        assert!(verify(202, &format!("t{count}"), &listed).is_string());
        listed.as_array_mut().unwrap().reverse();
        assert_eq!(verify(202, &format!("t{count}"), &listed), "never-set");
    }
}

#[test]
fn a_token_that_only_reads_verifies_unchanged_keys() {
    let cluster = Cluster::new();
    let token = |name: &str| format!("{name}-0123456789abcdef0123456789abcdef");
    let rights = [("reader", "read t"), ("writer", "write t"), ("other", "read u")];
    let tokens = rights.map(|(name, right)| format!("token {}\n{right}\n", token(name)));
    cluster.write("tokens", &format!("token {TOKEN}\nadmin >\n{}", tokens.concat()));
    let a = cluster.node("a", &[]);
    let b = cluster.node("b", &["--join", &a.address, "--token-file", &cluster.path("tokens")]);
    a.api.wait_for_members(2);
    let lines = file(&numbered("", 2), "1");
    wait_until("both nodes have the keys", || {
        attempt("import t --reach 2", &a.api.url(), &lines).status.success()
    });
    cluster.write("token", &token("reader"));
    let import = format!("import t --prune --reach 2 --token-file {}", cluster.path("token"));
    assert!(!ok(&import, &b.api.url(), &lines).1.contains("too old"));

    let stored = a.api.get("/v1/topics/t/keys")["keys"][0].to_string();
    let post = |name, verify: bool, body: &str| {
        let request = format!("POST /v1/topics/t/keys?reach=2&timeout=1m&verify={verify}");
        status(&b.api, &token(name), &request, body)
    };
    assert_eq!(post("writer", true, &stored), 200);
    assert_eq!(post("other", true, &stored), 403);
    assert_eq!(post("reader", false, &lines), 403);
}

#[test]
fn an_error_names_the_first_key_that_has_missed_its_reach() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let (url, lines) = (node.api.url(), file(&numbered("", 3), "1"));
    ok("import u", &url, &lines);
    let error = stderr(&attempt("import u --reach 2", &url, &lines)).to_owned();
    assert!(error.contains(r#"the change of "000" is stored, but not on 2 nodes"#), "{error}");
}

#[test]
fn a_rollback_and_a_removal_write_before_they_list_tombstones() {
    let cluster = Cluster::new();
    let [a, _b] = two_zones(&cluster, &[]);
    set(&a, "a", "good");
    let good = prove(&a);
    set(&a, "a", "bad");
    let url = proxy_for_all(&a.api, |post| {
        new_parameter(post).map_or(Reaction::Forward, |_| Reaction::Refuse(403))
    });
    let rollback = format!("rollback t --yes --to {good} --reach 2");
    assert!(!attempt(&rollback, &url, "").status.success());
    assert_eq!(export(&a), file(&["a".into()], "good"));
    assert!(!attempt("remove t --prefix a --reach 2", &url, "").status.success());
    assert!(ids(&a).is_empty());
}

#[test]
fn a_job_stops_waiting_once_its_peers_count_as_down() {
    let cluster = Cluster::new();
    let [a, mut b] = two_zones(&cluster, &[]);
    // A batch of this size may wait for ten minutes.
    let lines = file(&numbered("", 8), &"x".repeat(512 << 10));
    b.kill();
    let (start, url) = (Instant::now(), a.api.url());
    thread::scope(|scope| {
        for line in ["import nodes --reach 2", "import zones --zones 2"] {
            let (url, lines) = (&url, &lines);
            scope.spawn(move || {
                assert!(stderr(&attempt(line, url, lines)).contains("stored, but not"))
            });
        }
    });
    assert!(start.elapsed() < PATIENCE);
}

#[test]
fn unchanged_keys_pass_a_size_limit_and_an_older_node_is_named() {
    let cluster = Cluster::new();
    let [a, _b] = two_zones(&cluster, &[]);
    let lines = file(&numbered("", 100), "1");
    ok("import t", &a.api.url(), &lines);
    let limited = at_second_batch(&a.api, |_| Reaction::Forward);
    wait_until("the peer has the keys", || {
        let output = attempt("import t --reach 2", &limited, &lines);
        output.status.success() && !stderr(&output).contains("warning")
    });

    let older = proxy_for_all(&a.api, |post| {
        new_parameter(post).map_or(Reaction::Forward, Reaction::RefuseParameter)
    });
    let commands = ["import t --reach 2", "import t --prune --zones 2"];
    for status in [400, 405] {
        let gateway = proxy_for_all(&a.api, move |post| {
            new_parameter(post).map_or(Reaction::Forward, |_| Reaction::Refuse(status))
        });
        for command in commands {
            let output = attempt(command, &gateway, &lines);
            assert!(stderr(&output).contains(&format!("answered {status}")), "{output:?}");
            assert!(!stderr(&output).contains("upgrade"), "{output:?}");
            assert_eq!(output.status.code(), Some(1));
        }
    }
    for command in commands {
        let output = attempt(command, &older, &lines);
        assert!(stderr(&output).contains("0.13.0 or later: upgrade the node"), "{output:?}");
        assert_eq!(output.status.code(), Some(1));
    }
}

#[test]
fn pages_of_any_size_list_each_value_and_each_removal_once() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    // Each letter is a key with a value, a removed key, or an expired key.
    let kinds = "rrrvvvrveeeervvrrerr";
    for (key, kind) in numbered("p", kinds.len()).iter().zip(kinds.chars()) {
        let (method, query) = match kind {
            'r' => ("DELETE", ""),
            'e' => ("PUT", "?lifetime=1ms"),
            _ => ("PUT", ""),
        };
        node.api.expect(200, &format!("{method} /v1/topics/t/keys/{key}{query}"), "");
    }
    for key in ["o", "q"] {
        node.api.expect(200, &format!("DELETE /v1/topics/t/keys/{key}"), "");
    }
    wait_until("the keys have expired", || ids(&node).len() == kinds.matches('v').count());
    for limit in [1, 2, 3, 5, 100] {
        let (mut listed, mut after) = (vec!['e'; kinds.len()], String::new());
        loop {
            let query = format!("tombstones=true&prefix=p&limit={limit}&after={after}");
            let page = node.api.get(&format!("/v1/topics/t/keys?{query}"));
            for (field, kind) in [("keys", 'v'), ("tombstones", 'r')] {
                for item in page[field].as_array().into_iter().flatten() {
                    let number: usize = item["key"].as_str().unwrap()[1..].parse().unwrap();
                    assert_eq!(std::mem::replace(&mut listed[number], kind), 'e');
                }
            }
            if page["more"] == false {
                break;
            }
            after = page["next"].as_str().unwrap().into();
        }
        assert_eq!(String::from_iter(listed), kinds, "{limit}");
    }
}
