//! `gossiper test`, `check`, and `play` send nodes the same messages, judge them by the same rules,
//! and name their mistakes.
//!
//! The nodes are variants of `examples/node.py`.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;

/// The real interpreter. Some systems have a slow script in front of it.
fn python() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        let print = ["-c", "import sys; print(sys.executable, end='')"];
        String::from_utf8(Command::new("python3").args(print).output().unwrap().stdout).unwrap()
    });
    &PATH
}

/// A variant of the example in a folder of its own.
struct Node(PathBuf);

impl Node {
    /// Replaces parts of the example.
    fn new(changes: &[(&str, &str)]) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/node.py");
        let mut text = std::fs::read_to_string(example).unwrap();
        for (old, new) in changes {
            assert!(text.contains(old), "{old}");
            text = text.replacen(old, new, 1);
        }
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("gossiper-rules-{}-{number}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("node.py"), text).unwrap();
        Self(folder)
    }

    /// Runs a command with this node. Returns the exit code and everything that was printed.
    fn run(&self, command: &str, args: &[&str], script: &str) -> (Option<i32>, String) {
        let mut child = Command::new(env!("CARGO_BIN_EXE_gossiper"))
            .args([command, &format!("'{}' -S node.py", python())])
            .args(args)
            .current_dir(&self.0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // Only `play` reads it.
        let _ = child.stdin.take().unwrap().write_all(script.as_bytes());
        let Output { status, stdout, stderr } = child.wait_with_output().unwrap();
        (status.code(), String::from_utf8([stdout, stderr].concat()).unwrap())
    }

    fn test(&self) -> (Option<i32>, String) {
        self.run(
            "test",
            &["--nodes", "1", "--time-limit", "1", "--quiet", "0", "--seed", "7", "--out", "out"],
            "",
        )
    }

    fn check(&self, args: &[&str]) -> (Option<i32>, String) {
        self.run("check", args, "")
    }

    fn play(&self, args: &[&str], script: &str) -> (Option<i32>, String) {
        self.run("play", args, script)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

const NUMBER: &str = r#""in_reply_to": body.get("msg_id")"#;
const REPLY: &str = r#"{"type": f"{kind}_ok", "in_reply_to": body.get("msg_id")}"#;

#[test]
fn each_command_refuses_a_mistake_and_names_it() {
    // `test` and `play` wait ten seconds for an answer to `init`.
    thread::scope(|scope| {
        for (old, new, says) in [
            ("flush=True", "flush=True, end=''", "printed a message without a line break"),
            ("json.dumps(", r"'\ufeff' + json.dumps(", "starts with a byte order mark"),
            ("flush=True", r"end='\n\n', flush=True", "it is empty"),
            (r#"json.dumps({"src""#, r#"({"src""#, "names must be in double quotes"),
            ("}), flush", "}, indent=1), flush", "the message is not complete"),
            (NUMBER, r#""in_reply_to": str(body.get("msg_id"))"#, "is a string; write"),
            (NUMBER, r#""in_reply_to": float(body.get("msg_id", 0))"#, "such as 1 instead of 1.0"),
            (REPLY, r#"dict(body, type=f"{kind}_ok", in_reply_to=body.get("msg_id"))"#, "remove `"),
        ] {
            let node = &*Box::leak(Box::new(Node::new(&[(old, new)])));
            scope.spawn(move || {
                for (code, text) in
                    [node.test(), node.check(&[]), node.play(&["--nodes", "1"], "n1 broadcast 1\n")]
                {
                    assert!(text.contains(says), "{new}: {says}: {text}");
                    assert!(!text.contains("flush stdout after"), "{new}: {text}");
                    // `play` goes on after an answer with a surplus field.
                    assert!(code != Some(0) || text.contains("broadcast_ok"), "{new}: {text}");
                }
            });
        }
    });
}

#[test]
fn an_empty_list_can_be_null() {
    let node =
        Node::new(&[(r#"reply["messages"] = values"#, r#"reply["messages"] = values or None"#)]);
    let (code, text) = node.check(&["--filter", "any node"]);
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn every_message_has_an_id() {
    let node = Node::new(&[("sender, body =", r#"assert message["id"] >= 0; sender, body ="#)]);
    let script = "n1 broadcast 42\nwait 42\n";
    for (code, text) in [node.test(), node.check(&[]), node.play(&["--nodes", "2"], script)] {
        assert_eq!(code, Some(0), "{text}");
    }
}

#[test]
fn play_says_what_another_program_did() {
    let node = Node::new(&[]);
    let script = "n1 broadcast 42\nwait 42\nkill n2\nstart n2\nn2 read\n";
    let (code, text) = node.play(&["--nodes", "3", "--topology", "line"], script);
    for says in [
        "\n42 reached n2 in a \"broadcast\" message from n1, 1 hop\n",
        "\n42 reached n3 in a \"broadcast\" message from n2, 2 hops\n",
        "\nn2 is back\n",
    ] {
        assert!(text.contains(says), "{says}: {text}");
    }
    assert!(!text.contains("tree") && !text.contains("acknowledge"), "{text}");
    assert_eq!(code, Some(0), "{text}");

    let node =
        Node::new(&[(r#"["messages"] = values"#, r#"["messages"] = list(map(str, values))"#)]);
    let (_, text) = node.play(&["--nodes", "1"], "n1 broadcast 42\nn1 read\n");
    assert!(text.contains("n1 lists \"42\", but the value is 42"), "{text}");
}

#[test]
fn a_task_that_is_not_started_is_skipped() {
    let unknown = r#"print(f"unknown type: {kind}", file=sys.stderr)
        continue"#;
    let ignores = Node::new(&[]);
    let refuses = Node::new(&[(unknown, r#"reply.update(type="error", code=10, text="what?")"#)]);
    let confirms = Node::new(&[(unknown, "pass")]);
    let crashes = Node::new(&[(unknown, "raise KeyError(kind)")]);
    let (code, text) = ignores.check(&[]);
    assert_eq!(code, Some(0), "{text}");
    for says in [
        "rounds: not started; the node doesn't know `gossip_round` and `gossip_sync`\n",
        "failure: not started; the node doesn't know `failure_stats`\n",
        "hybrid: not started; the node doesn't know `delivery_info` and `hybrid_stats`\n",
        "fanout: not started; the node doesn't choose peers",
        "9 passed, 0 failed, 7 skipped",
    ] {
        assert!(text.contains(says), "{says}: {text}");
    }
    for node in [refuses, confirms, crashes] {
        // This selects the tasks "fanout" and "failure".
        let (code, text) = node.check(&["--filter", "fa"]);
        assert_eq!(code, Some(0), "{text}");
        assert!(text.contains("2 passed, 0 failed, 3 skipped"), "{text}");
    }
    // The node has started none of the tasks that are asked for.
    for args in [["--task", "failure"], ["--filter", "rounds"]] {
        let (code, text) = ignores.check(&args);
        assert_eq!(code, Some(2), "{text}");
        assert!(text.contains("0 passed, 0 failed, 2 skipped"), "{text}");
    }
}

#[test]
fn a_node_without_a_topology_handler_fails_nothing() {
    let node = Node::new(&[(r#"kind == "topology""#, "False")]);
    let (code, text) = node.check(&[]);
    assert_eq!(code, Some(0), "{text}");
    for says in [
        "A topology is acknowledged: the node doesn't know `topology`\n",
        "failure: not started; the node doesn't know `topology` and `failure_stats`\n",
        "8 passed, 0 failed, 8 skipped",
    ] {
        assert!(text.contains(says), "{says}: {text}");
    }
}

#[test]
fn a_task_that_is_started_can_fail() {
    let unknown = "        print(f\"unknown type";
    let of = |kind: &str, code: &str| {
        let code = format!("        if kind == \"{kind}\":\n            {code}\n{unknown}");
        Node::new(&[(unknown, &code)])
    };
    for (task, kind, code, says) in [
        (
            "rounds",
            "gossip_round",
            "send(sender, dict(reply, messages_sent=0))",
            "doesn't answer `gossip_sync`",
        ),
        ("rounds", "gossip_round", "send(sender, reply)", "answer to `gossip_round` is wrong"),
        ("failure", "failure_stats", "sys.exit(1)", "ends instead of answering `failure_stats`"),
        (
            "failure",
            "failure_stats",
            "send(sender, dict(reply, type=\"error\", code=13, text=\"KeyError\"))",
            "`failure_stats`",
        ),
        ("hybrid", "hybrid_stats", "sys.stdin.read()", "doesn't answer `hybrid_stats`"),
    ] {
        let (exit, text) = of(kind, code).check(&["--filter", task]);
        assert_eq!(exit, Some(1), "{text}");
        assert!(text.contains(says), "{says}: {text}");
    }
}
