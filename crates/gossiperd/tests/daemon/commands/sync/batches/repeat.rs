//! If another run of a failed command would do something else, the error has a command that is safe to repeat.

use super::*;

/// It needs every kind of quoting, and begins like a flag.
const ODD: &str = "-it's \"$HOME\" `a` \\ ! *\n\t\r\u{1b}ä\u{202e}";

const AWAIT_NODES: &str = "The stored changes are in effect. Wait until enough nodes are up";

/// A proxy that loses the answer to the first write.
fn loses_one_answer(node: &Node) -> String {
    let writes = AtomicUsize::new(0);
    proxy_for_all(&node.api, move |post| {
        let is_write = !post.head.starts_with("GET") && !post.head.starts_with("HEAD");
        let is_probe = post.head.contains("/batch") && post.body.is_empty();
        match is_write && !is_probe && writes.fetch_add(1, Ordering::Relaxed) == 0 {
            true => Reaction::LoseAnswer,
            false => Reaction::Forward,
        }
    })
}

/// Runs a command that must fail, and returns the command in its error.
#[track_caller]
fn advised_by(arguments: &[&str], input: &str) -> String {
    let output = run(arguments, input);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    advised_in(stderr(&output))
}

/// Runs a command that must fail in a terminal, and returns the screen. It is `None` if the machine lacks `script`.
fn error_in_terminal(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(skip::find_program(&["script"])?);
    let mut line = format!("'{GOSSIPERD}'");
    for (index, argument) in arguments.iter().enumerate() {
        command.env(format!("ARGUMENT_{index}"), argument);
        line += &[" \"$ARGUMENT_", &index.to_string(), "\""].concat();
    }
    let output = command.args(["-qec", &line, "/dev/null"]).stdin(Stdio::null()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    Some(String::from_utf8(output.stdout).unwrap().replace("\r\n", "\n"))
}

#[track_caller]
fn advised_in(error: &str) -> String {
    let (_, rest) = error.split_once(":\n  gossiperd ").unwrap_or_else(|| panic!("{error}"));
    format!("gossiperd {}", rest.trim_end().trim_end_matches("The request may still take effect"))
}

/// Pastes a command into a shell.
fn shell(command: &str, input: &str) -> Output {
    let script =
        format!("program=$1; gossiperd() {{ \"$program\" \"$@\"; }}; printf %s \"$2\" | {command}");
    Command::new("sh").args(["-c", &script, "sh", GOSSIPERD, input]).output().unwrap()
}

#[track_caller]
fn paste_twice(command: &str, input: &str) {
    for _ in 0..2 {
        let output = shell(command, input);
        assert!(output.status.success(), "{command}: {output:?}");
    }
}

fn value(node: &Node, key: &str) -> String {
    String::from_utf8(run(&["get", "--url", &node.api.url(), "--", "t", key], "").stdout).unwrap()
}

#[test]
fn a_restore_in_doubt_is_repeated_with_its_id_whatever_the_key() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    for value in ["good", "bad"] {
        stdout(&["set", "--url", &node.api.url(), "--", "t", ODD, value], "");
    }
    let url = loses_one_answer(&node);
    paste_twice(&advised_by(&["restore", "--timeout=2m", "--url", &url, "--", "t", ODD], ""), "");
    assert_eq!(value(&node, ODD), "good");
}

#[test]
fn a_restore_that_misses_its_reach_or_its_agents_is_repeated_with_the_same_wait() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    for flag in ["--reach=2", "--wait-applied=1ms"] {
        let good = ok("set t a good", &node.api.url(), "").0;
        set(&node, "a", "bad");
        let error = error_of(&["restore", "t", "a", flag, "--url", &node.api.url()]);
        assert_eq!(error.contains(AWAIT_NODES), flag == "--reach=2", "{error}");
        let command = advised_in(&error);
        assert!(command.contains(good.trim()) && command.contains(flag), "{command}");
        assert_eq!(value(&node, "a"), "good");
    }
}

#[test]
fn a_printed_command_has_no_credentials() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    ["good", "bad"].iter().for_each(|value| set(&node, "a", value));
    let (address, token) = (&node.api.0, cluster.path("token"));
    let urls = format!("http://me:secret,1@{address},http://secret@{address}");
    let flags = ["--wait-applied=1ms", "--url", &urls, "--token-file", &token];
    let error = error_of(&[&["restore", "t", "a"], &flags[..]].concat());
    assert!(!error.contains("secret") && !error.contains(crate::support::TOKEN), "{error}");
    assert_eq!(advised_in(&error).matches(&format!("USER:PASSWORD@{address}")).count(), 2);

    let pem = "-----BEGIN PRIVATE KEY-----\nsecret\n-----END PRIVATE KEY-----";
    let url = loses_one_answer(&node);
    let set = ["set", "--if-absent", "--url", &url, "--", "t", "key", pem];
    let Some(error) = error_in_terminal(&set) else { return };
    assert!(error.contains("add --idempotency-key ") && !error.contains("secret"), "{error}");
}

#[test]
fn a_log_gets_the_idempotency_key_but_not_the_value() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    for write in [&["set", "t", "db", "hunter2", "--if-absent"][..], &["publish", "t", "hunter2"]] {
        let error = error_of(&[write, &["--url", &loses_one_answer(&node)]].concat());
        assert!(!error.contains("hunter2"), "{error}");
        let (_, rest) = error.split_once("add --idempotency-key ").unwrap();
        let key = rest.split_whitespace().next().unwrap();
        stdout(&[write, &["--url", &node.api.url(), "--idempotency-key", key]].concat(), "");
    }
    assert_eq!(node.api.payloads("t"), ["hunter2"; 2]);
}

#[test]
fn a_rollback_whose_wait_has_failed_is_repeated_with_its_revision_and_waits_again() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    for value in ["good", "bad"] {
        set(&node, "a", value);
        prove(&node);
    }
    let flags = ["--yes", "--wait-applied=1ms", "--url", &node.api.url()];
    let command = advised_by(&[&["rollback", "t"], &flags[..]].concat(), "");
    let output = shell(&command, "");
    let error = stderr(&output);
    assert!(!output.status.success() && error.contains("there is nothing to write"), "{error}");
    assert!(error.contains("the revision was stored earlier, but"), "{error}");
    assert!(!error.contains("returned") && !error.contains("undo"), "{error}");
    let _agent = Agent::new(&cluster, "web", &[&node], &[]);
    wait_for_agents(&node, "t", 1);
    paste_twice(&command.replace("=1ms", "=2m"), "");
    assert_eq!(value(&node, "a"), "good");
}

#[test]
fn a_rollback_to_the_present_revision_waits_however_many_files_there_are() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let lines = (1..=25_000).map(|key| format!("{{\"key\":\"{key}\",\"payload\":\"\"}}\n"));
    ok("import t", &node.api.url(), &String::from_iter(lines));
    set(&node, "0", "newest");
    let rollback = format!("rollback t --yes --to {} --wait-applied=1ms", prove(&node));
    let output = attempt(&rollback, &node.api.url(), "");
    assert!(stderr(&output).contains("stored earlier, but \"t\" has no agent"), "{output:?}");
}

#[test]
fn an_upload_or_an_import_is_finished_without_releasing_a_rejected_change() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let (url, folder) = (node.api.url(), cluster.path("source"));
    fs::create_dir(&folder).unwrap();
    cluster.write("source/a", "bad");
    let _agent = Agent::new(&cluster, "web", &[&node], &["--check=! grep -r bad web/d"]);
    wait_for_agents(&node, "t", 1);
    let line = r#"{"key":"d/a","payload":"bad"}"#;
    // The upload writes a new value, and the import is meant to repeat it.
    for (start, input, flags, advice) in [
        (&["upload", "t", &folder][..], "", &[][..], "It is safe to run the command again"),
        (&["import", "t"], line, &["--repeat"], "Run the command again without --repeat"),
    ] {
        let command = [start, &["--prefix=d/", "--prune", WAIT, "--url", &url]].concat();
        let output = run(&[&command, flags, &["--reach=2"]].concat(), input);
        let error = stderr(&output);
        assert!(error.contains(AWAIT_NODES) && error.contains(advice), "{error}");
        let stored = ids(&node);
        // The first run waits for the rejection, and the second one begins after it.
        for _ in 0..2 {
            let output = run(&command, input);
            assert!(stderr(&output).contains("not repeating d/a"), "{output:?}");
        }
        assert_eq!(ids(&node), stored);
    }
    let error = error_of(&["upload", "t", &folder, "--prefix=d/", WAIT, "--url", &url]);
    assert!(error.lines().last().unwrap().ends_with("see `gossiperd rollout t`"), "{error}");
}

#[test]
fn a_conditional_write_in_doubt_is_repeated_with_its_idempotency_key() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let url = loses_one_answer(&node);
    let set = ["set", "--if-absent", "--ttl=1h 5m", "--url", &url, "--", "t", "a", ODD];
    let Some(error) = error_in_terminal(&set) else { return };
    paste_twice(&advised_in(&error), "");
    assert_eq!(value(&node, "a"), ODD);

    let (url, id) = (loses_one_answer(&node), ids(&node).remove(0));
    let remove = ["remove", "t", "a", "--if-match", id.as_str().unwrap(), "--url", &url];
    paste_twice(&advised_by(&remove, ""), "");
    assert_eq!(node.api.get("/v1/topics/t/history/a")["changes"].as_array().unwrap().len(), 2);
}

#[test]
fn a_message_in_doubt_is_published_once() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let url = loses_one_answer(&node);
    let Some(error) = error_in_terminal(&["publish", "--url", &url, "--", "t", ODD]) else {
        return;
    };
    paste_twice(&advised_in(&error), "");
    assert_eq!(node.api.payloads("t"), [ODD]);
}

#[test]
fn the_lines_of_a_failed_publish_are_published_once() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let refusing = |refusals: Arc<AtomicUsize>| {
        proxy(&node.api, move |post| {
            match post.body.contains('2') && refusals.fetch_add(1, Ordering::Relaxed) == 0 {
                true => Reaction::RefuseParameter("reach"),
                false => Reaction::Forward,
            }
        })
    };
    // With several URLs, the first run has had an idempotency key.
    let refusals = Arc::<AtomicUsize>::default();
    let urls = format!("{},{}", refusing(refusals.clone()), refusing(refusals));
    paste_twice(&advised_by(&["publish", "t", "--url", &urls], "1\n2\n3\n"), "1\n2\n3\n");
    assert_eq!(node.api.payloads("t"), ["1", "2", "3"]);

    let output = attempt("publish u", &refusing(Arc::default()), "1\n2\n3\n");
    let error = stderr(&output);
    assert!(error.contains("the input from line 2 on:"), "{error}");
    paste_twice(&advised_in(error), "2\n3\n");
    assert_eq!(node.api.payloads("u"), ["1", "2", "3"]);
}
