//! Conditions, history, restore, prefixes, export, and import.

use std::process::{Command, Output};

use serde_json::Value;

use super::scripts::stderr;
use crate::skip;
use crate::support::{Cluster, GOSSIPERD, Node, run};

/// A node, and commands for it.
pub(super) struct Shell {
    pub(super) node: Node,
    pub(super) cluster: Cluster,
}

impl Shell {
    pub(super) fn new() -> Self {
        let cluster = Cluster::new();
        Self { node: cluster.node("a", &[]), cluster }
    }

    pub(super) fn run(&self, command: &str, input: impl AsRef<[u8]>) -> Output {
        run(&Vec::from_iter(command.split(' ').chain(["--url", &self.node.api.url()])), input)
    }

    pub(super) fn with(&self, command: &str, input: impl AsRef<[u8]>) -> String {
        let output = self.run(command, input);
        assert!(output.status.success(), "{command}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim_end().into()
    }

    pub(super) fn ok(&self, command: &str) -> String {
        self.with(command, "")
    }

    pub(super) fn code(&self, command: &str) -> i32 {
        self.run(command, "").status.code().unwrap()
    }
}

#[test]
fn a_write_whose_condition_is_false_exits_with_4_and_changes_nothing() {
    let shell = Shell::new();
    let first = shell.ok("set t k one --if-absent");
    let read: Value = shell.ok("get t k --json").parse().unwrap();
    assert_eq!((&read["id"], &read["payload"]), (&first.as_str().into(), &"one".into()));
    let second = shell.ok(&format!("set t k two --if-match {}", read["id"]));
    assert_eq!(shell.code("set t k three --if-absent"), 4);
    assert_eq!(shell.code(&format!("set t k three --if-match {first}")), 4);
    assert_eq!(shell.code(&format!("remove t k --if-match {first}")), 4);
    assert_eq!(shell.code("set t k three --if-match nonsense"), 2);
    assert_eq!(shell.ok("get t k"), "two");
    shell.ok(&format!("remove t k --if-match {second}"));
    assert_eq!(shell.code("get t k"), 1);
}

#[test]
fn a_repeated_command_does_not_undo_a_later_change() {
    let shell = Shell::new();
    for command in ["set t k first --idempotency-key a", "remove t k --idempotency-key b"] {
        let id = shell.ok(command);
        shell.ok("set t k later");
        assert_eq!((shell.ok(command), shell.ok("get t k")), (id, "later".into()));
    }
}

#[test]
fn variables_for_other_commands_do_not_change_these() {
    let shell = Shell::new();
    let script = r#""$0" set t k one && "$0" set t k two && "$0" keys t && "$0" get t k"#;
    let mut command = Command::new("sh");
    command.args(["-c", script, GOSSIPERD]).env("GOSSIPERD_URL", shell.node.api.url());
    let variables = ["GOSSIPERD_IDEMPOTENCY_KEY", "GOSSIPERD_PREFIX", "GOSSIPERD_JSON"];
    let output = command.envs(variables.map(|name| (name, "1"))).output().unwrap();
    assert!(output.status.success() && output.stdout.ends_with(b"}\ntwo"), "{output:?}");
}

#[test]
fn restore_brings_back_a_value_from_the_history() {
    let shell = Shell::new();
    let first = shell.ok("set t a/b one");
    assert_eq!(shell.code("restore t a/b"), 1);
    shell.with("set t a/b --ttl 1h", b"two\n\xff");
    shell.ok("set t a/b three");
    shell.ok("set t a/b three");
    let history = shell.ok("history t a/b");
    let values = history.lines().filter_map(|line| line.strip_prefix("    "));
    assert!(values.eq(["three", "three", r#""two\n\xff"  (TTL 1h)"#, "one"]), "{history}");
    assert!(history.lines().next().unwrap().ends_with("at a  (current)"), "{history}");

    let restored = shell.ok("restore t a/b");
    let newest: Value = shell.ok("history t a/b --count 1 --json").parse().unwrap();
    assert_eq!((&newest["id"], &newest["lifetime_ms"]), (&restored.into(), &3_600_000.into()));
    assert_eq!(shell.run("get t a/b", "").stdout, b"two\n\xff");
    shell.ok(&format!("restore t a/b {first}"));
    let removal = shell.ok("remove t a/b");
    assert_eq!(shell.code(&format!("restore t a/b {removal}")), 1);
    shell.ok("restore t a/b");
    assert_eq!(shell.ok("get t a/b"), "one");
}

#[test]
fn keys_are_listed_and_removed_by_prefix() {
    let shell = Shell::new();
    for key in ["a", "a/", "a/1", "b/1", "b/2", "c"] {
        shell.ok(&format!("set t {key} v"));
    }
    assert_eq!(shell.ok("keys t --prefix a/"), "a/=v\na/1=v");
    assert_eq!([shell.code("remove t --prefix="), shell.code("remove t")], [2, 2]);
    assert_eq!(shell.ok("remove t --prefix a/"), "2");
    assert_eq!(shell.ok("remove t --prefix b/ --reach 1"), "2");
    assert_eq!(shell.ok("keys t"), "a=v\nc=v");
}

#[test]
fn an_import_makes_a_topic_match_an_export() {
    let shell = Shell::new();
    shell.with("set from logo", b"\xff\0");
    for command in ["set from mode on", "set from same v", "set from ttl v --ttl 1h"] {
        shell.ok(command);
    }
    for command in ["set to mode off", "set to same v", "set to extra v"] {
        shell.ok(command);
    }
    let (file, before) = (shell.ok("export from"), shell.ok("keys to --json"));
    let plan = "+ logo: \"\\xff\\u{0}\"\n~ mode: off -> on\n+ ttl: v (TTL 1h)";
    assert_eq!(shell.with("import to --dry-run --prune", &file), format!("{plan}\n- extra: v"));
    assert_eq!(shell.ok("keys to --json"), before);

    let windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    let path = shell.cluster.path("keys.jsonl");
    std::fs::write(&path, Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes)))
        .unwrap();
    assert_eq!(
        shell.ok(&format!("import to {path}")),
        "+ logo: (2 bytes)\n~ mode: (3 bytes) -> (2 bytes)\n+ ttl: (1 byte) (TTL 1h)"
    );
    assert_eq!(shell.ok("get to extra"), "v");
    shell.with("import to --prune", shell.ok("keys from --json"));
    assert_eq!(shell.ok("export to"), file);
}

#[test]
fn an_import_with_a_flaw_anywhere_writes_nothing() {
    let shell = Shell::new();
    shell.ok("set t kept v");
    let large = format!(r#"{{"key":"k","payload":"{}"}}"#, "x".repeat((1 << 20) + 1));
    for (last, reason) in
        [(r#"{"key":"k","payload":5}"#, "stdin: line 2"), (&large, "more than 1048576 bytes")]
    {
        let output =
            shell.run("import t --prune", format!("{{\"key\":\"a\",\"value\":\"v\"}}\n{last}"));
        assert!(
            !output.status.success() && stderr(&output).contains(reason),
            "{}",
            stderr(&output)
        );
    }
    assert_eq!(shell.code("import t --prune"), 1);
    assert_eq!(shell.ok("keys t"), "kept=v");
}

#[test]
fn an_import_accepts_and_refuses_the_same_files_as_the_clients() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/import-cases.json");
    let cases: Value = std::fs::read_to_string(path).unwrap().parse().unwrap();
    let shell = Shell::new();
    for text in cases["valid"].as_array().unwrap().iter().map(|it| it.as_str().unwrap()) {
        let utf16 = |order: fn(u16) -> [u8; 2]| {
            format!("\u{feff}{text}").encode_utf16().flat_map(order).collect()
        };
        for file in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(shell.with("import t --dry-run", file), "+ a: ü}\n+ b: \"\\xff\" (TTL 5ms)");
        }
    }
    for (line, problem) in cases["invalid"].as_object().unwrap() {
        let output =
            shell.run("import t", format!("{{\"key\":\"a\",\"payload\":\"1\"}}\r\n{line}"));
        let error = stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{line}");
        // The command has words of its own for some problems.
        let words = match problem.as_str().unwrap() {
            "twice" => &["already in line 1", "duplicate field"][..],
            "unknown field" => &["unknown field", "no value, but the field"],
            "either" => &["either", "duplicate field"],
            "1024" => &["1,024"],
            "surrogate" => &["surrogate", "hex escape"],
            problem => &[problem],
        };
        let has_problem = words.iter().any(|words| error.contains(words));
        assert!(error.contains("line 2") && has_problem, "{line}: {error}");
    }
    assert_eq!(shell.ok("keys t"), "");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs strace")]
fn a_file_that_fails_when_it_is_closed_fails_the_command() {
    let Some(strace) = skip::find_program(&["strace"]) else { return };
    let shell = Shell::new();
    shell.ok("set t k v");
    let path = shell.cluster.path("output");
    for (arguments, code) in [("export t", 1), ("get t k", 3), ("get t k --json", 3)] {
        let mut command = Command::new(&strace);
        command.args(["-fo/dev/null", "-P", &path, "-einject=close:error=EIO", GOSSIPERD]);
        command.args(arguments.split(' ')).env("GOSSIPERD_URL", shell.node.api.url());
        let output = command.stdout(std::fs::File::create(&path).unwrap()).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(stderr(&output).contains("can't write to stdout: Input/output"), "{output:?}");
    }
}

#[test]
fn an_import_with_a_base_changes_only_what_was_edited() {
    let shell = Shell::new();
    for key in ["kill", "edited", "dropped", "removed", "held --ttl 1h"] {
        shell.with(&format!("set t {key}"), "on");
    }
    let (base, path) = (shell.ok("export t"), shell.cluster.path("base.jsonl"));
    shell.cluster.write("base.jsonl", &base);
    let lines = base.lines().filter(|line| !line.contains("dropped"));
    let lines = lines
        .map(|line| if line.contains("edited") { line.replace("on", "new") } else { line.into() });
    let file = lines.collect::<String>() + r#"{"key":"added","payload":"new"}"#;
    for command in ["set t kill off", "set t other on", "remove t removed"] {
        shell.ok(command);
    }
    let command = format!("import t --base {path} --prune");
    assert_eq!(
        shell.with(&command, &file),
        "~ edited: (2 bytes) -> (3 bytes)\n+ added: (3 bytes)\n- dropped: (2 bytes)"
    );
    assert_eq!(shell.ok("keys t"), "added=new\nedited=new\nheld=on\nkill=off\nother=on");
    let again = shell.run(&command, &file);
    assert!(again.status.success() && again.stdout.is_empty(), "{again:?}");
    assert!(stderr(&again).contains("so they stay: \"kill\", \"removed\"\n"), "{again:?}");
    assert!(stderr(&again).contains("0 removed, 3 unchanged"), "{again:?}");

    for (change, key) in [
        ("set t edited theirs", "edited"),
        ("remove t edited", "edited"),
        ("set t added theirs", "added"),
        ("set t dropped theirs", "dropped"),
    ] {
        shell.with("import t --prune", &base);
        shell.ok(change);
        let (before, output) = (shell.ok("keys t --json"), shell.run(&command, &file));
        assert_eq!(output.status.code(), Some(4), "{change}: {output:?}");
        assert!(stderr(&output).contains(&format!("since the export: {key:?}.")), "{output:?}");
        let ids = |keys: &str| {
            Vec::from_iter(keys.lines().map(|it| it.parse::<Value>().unwrap()["id"].take()))
        };
        assert_eq!(ids(&shell.ok("keys t --json")), ids(&before));
    }
}

#[test]
fn diffs_tell_apart_values_that_begin_alike() {
    let shell = Shell::new();
    let version = |port: u16| format!("# {}\nlisten {port};\n", "header ".repeat(20));
    let changed = |text: String| {
        let lines = text.lines().filter_map(|line| line.strip_prefix("    "));
        Vec::from_iter(lines.filter(|line| line.starts_with(['+', '-']))).join(" ")
    };
    for port in 1..=3 {
        shell.with("set t k", version(port));
    }
    let history = shell.ok("history t k --diff");
    assert_eq!(history.lines().filter(|line| !line.starts_with(' ')).count(), 3);
    assert_eq!(changed(history), "-listen 2; +listen 3; -listen 1; +listen 2;");
    assert_eq!(changed(shell.ok("history t k --diff --count 1")), "-listen 2; +listen 3;");
    let file = serde_json::json!({ "key": "k", "payload": version(4) }).to_string();
    assert_eq!(changed(shell.with("import t --dry-run --diff", file)), "-listen 3; +listen 4;");
}

#[test]
fn files_of_other_tools_get_advice_that_leads_to_the_right_values() {
    let shell = Shell::new();
    for (file, advice) in [
        (r#"[{"key":"k","flags":0,"value":"b2Zm"}]"#, "payload_base64: .value"),
        ("# flags\nMODE=on\n", "write one object per key"),
        ("# flags\n{\"key\":\"k\",\"value\":\"v\"}", "remove this line"),
    ] {
        assert!(stderr(&shell.run("import t", file)).contains(advice), "{file}");
    }
}

#[test]
fn the_advice_for_an_export_of_consul_leaves_out_its_folders() {
    let Some(jq) = skip::find_program(&["jq"]) else { return };
    let shell = Shell::new();
    let export =
        r#"[{"key":"app/","flags":0,"value":""},{"key":"app/k","flags":0,"value":"b2Zm"}]"#;
    shell.cluster.write("consul.json", export);
    let refusal = shell.run("import t", export);
    let filter = stderr(&refusal).split('\'').nth(1).unwrap();
    let converted = Command::new(jq).args([filter, &shell.cluster.path("consul.json")]).output();
    shell.with("import t", converted.unwrap().stdout);
    assert_eq!(shell.ok("keys t"), "app/k=off");
}

#[test]
fn set_refuses_a_pipe_that_is_likely_an_accident() {
    let shell = Shell::new();
    shell.ok("set t k on");
    for (input, advice) in
        [("", "pass ''"), ("off\n", "printf %s"), ("off\r\n", "printf %s"), ("\n", "printf %s")]
    {
        let output = shell.run("set t k", input);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(stderr(&output).contains(advice), "{output:?}");
        assert_eq!(shell.ok("get t k"), "on");
    }
    for (command, input) in [("set t k", "off"), ("set t k", "listen 80;\n"), ("set t k ", "")] {
        let output = shell.run(command, input);
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        assert_eq!(shell.run("get t k", "").stdout, input.as_bytes());
    }
}

#[test]
fn a_redirected_file_keeps_its_bytes_unless_it_is_empty() {
    let shell = Shell::new();
    for (text, code) in [("7\n", 0), ("", 1)] {
        shell.cluster.write("file", text);
        let mut command = Command::new(GOSSIPERD);
        command.args(["set", "t", "k", "--url", &shell.node.api.url()]);
        let output =
            command.stdin(std::fs::File::open(shell.cluster.path("file")).unwrap()).output();
        assert_eq!(output.unwrap().status.code(), Some(code));
        assert_eq!(shell.run("get t k", "").stdout, b"7\n");
    }
}

#[test]
fn an_import_without_keys_fails_but_its_base_may_be_empty() {
    let shell = Shell::new();
    shell.cluster.write("empty", "");
    let empty = shell.cluster.path("empty");
    for (command, input) in
        [("import t", ""), ("import t", "\n"), (&format!("import t {empty}"), "")]
    {
        let output = shell.run(command, input);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(stderr(&output).contains("the input has no keys"), "{output:?}");
    }
    shell.with(&format!("import t --base {empty}"), r#"{"key":"k","payload":"v"}"#);
    assert_eq!(shell.ok("keys t"), "k=v");
}
