//! An agent applies a changed `--mode` to the files that it has written.

use std::os::unix::fs::MetadataExt as _;

use serde_json::Value;

use super::*;
use crate::commands::scripts::stderr;

fn mode(cluster: &Cluster) -> u32 {
    mode_of(cluster, "key")
}

pub(super) fn mode_of(cluster: &Cluster, key: &str) -> u32 {
    fs::metadata(cluster.path(&format!("web/{key}"))).unwrap().mode() & 0o777
}

/// Runs `sync --once` with a reload that gives two files their own modes. Returns the modes of all three files, and the log.
pub(super) fn sync_with_chmod(
    program: &str,
    cluster: &Cluster,
    node: &Node,
    flag: &str,
) -> ([u32; 3], String) {
    const KEYS: [&str; 3] = ["key", "script", "site"];
    if fs::create_dir(cluster.path("web")).is_ok() {
        KEYS.iter().for_each(|key| set(node, key, "1"));
    }
    let mut command = Command::new(program);
    command.args(["sync", "t", "web", "--once", "--timeout=2m", "--url", &node.api.url(), flag]);
    command.arg("--reload=chmod 600 web/key; chmod 755 web/script").current_dir(cluster.path(""));
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    (KEYS.map(|key| mode_of(cluster, key)), stderr(&output).into())
}

/// Releases up to 0.12.0 drop the stored flag.
pub(super) fn forget_flag(cluster: &Cluster) {
    let path = cluster.path("web/.gossiper-sync/state");
    let mut state: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    state.as_object_mut().unwrap().remove("modes");
    fs::write(path, state.to_string()).unwrap();
}

#[test]
fn a_start_keeps_the_chmod_of_a_reload_and_a_changed_flag_only_narrows_it() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let sync = |flag| sync_with_chmod(GOSSIPERD, &cluster, &node, flag);
    assert_eq!(sync("--mode=644").0, [0o600, 0o755, 0o644]);
    assert_eq!(sync("--mode=644"), ([0o600, 0o755, 0o644], String::new()));
    let log = "--mode has changed the permissions of 2 files\n";
    assert_eq!(sync("--mode=640"), ([0o600, 0o751, 0o640], log.into()));
    assert_eq!(sync("--mode=664").0, [0o600, 0o751, 0o664]);
}

#[test]
fn an_agent_that_does_not_know_the_last_flag_only_removes_read_and_write_permissions() {
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    let sync = |flag| sync_with_chmod(GOSSIPERD, &cluster, &node, flag).0;
    sync("--mode=644");
    forget_flag(&cluster);
    for _ in 0..2 {
        assert_eq!(sync("--mode=660"), [0o600, 0o751, 0o640]);
    }
}

#[test]
fn each_kind_of_start_applies_the_mode_without_a_hook() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    set(&node, "key", "secret");
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("web"));
    fs::create_dir(&folder).unwrap();
    stdout(&["sync", "t", &folder, "--once", "--mode=644", &url], "");
    let hooks = ["--check=false", "--reload=false"];
    stdout(&[&["sync", "t", &folder, "--once", "--mode=600", &url], &hooks[..]].concat(), "");
    assert_eq!(mode(&cluster), 0o600);

    node.kill();
    let flag_sets = [
        &[][..],
        &["--take-over"],
        &["--stage=canary"],
        &["--health=true"],
        &["--state-dir=state"],
    ];
    for (flags, wanted) in flag_sets.into_iter().zip([0o640, 0o400, 0o664, 0o600, 0o644]) {
        let flag = format!("--mode={wanted:o}");
        let _agent = Agent::new(&cluster, "web", &[&node], &[flags, &hooks, &[&flag]].concat());
        wait_until(&flag, || mode(&cluster) == wanted);
    }
}

#[test]
fn a_mode_that_cannot_be_applied_is_a_failure_until_it_can() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "key", "secret");
    let Some(mut once) = unprivileged(&cluster) else { return };
    once.args(["sync", "t", &cluster.path("web"), "--once", "--mode=644", &url]);
    assert!(once.status().unwrap().success());
    let owner = fs::metadata(cluster.path("web/key")).unwrap().uid();
    chown(cluster.path("web/key"), Some(0), None).unwrap();

    let command = unprivileged(&cluster).unwrap();
    let _agent = Agent::of(command, &cluster, "web", &[&node], &["--mode=600"]);
    wait_for_agents(&node, "t", 1);
    let lines = agent_lines(1, &["set", "t", "key", "secret", WAIT, &url]);
    assert!(
        lines.starts_with("web  failed: can't apply --mode: Operation not permitted"),
        "{lines}"
    );
    chown(cluster.path("web/key"), Some(owner), None).unwrap();
    stdout(&["set", "t", "key", "secret", WAIT, &url], "");
    assert_eq!(mode(&cluster), 0o600);
}

#[test]
fn a_mode_that_cannot_be_applied_hides_no_failed_reload() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "key", "secret");
    let Some(mut once) = unprivileged(&cluster) else { return };
    once.args(["sync", "t", &cluster.path("web"), "--once", "--mode=644", "--reload=false", &url]);
    assert!(!once.status().unwrap().success());
    chown(cluster.path("web/key"), Some(0), None).unwrap();

    let flags = ["--mode=600", "--reload=false", "--start-grace=1ms"];
    let agent = Agent::of(unprivileged(&cluster).unwrap(), &cluster, "web", &[&node], &flags);
    agent.wait_for_log(r#""key" isn't applied: reload:"#);
}

#[test]
fn a_newly_written_file_is_applied_although_it_does_not_keep_its_mode() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let _agent =
        Agent::new(&cluster, "web", &[&node], &["--mode=600", "--reload=chmod 644 web/key"]);
    wait_for_agents(&node, "t", 1);
    stdout(&["set", "t", "key", "secret", WAIT, &format!("--url={}", node.api.url())], "");
    assert_eq!(mode(&cluster), 0o644);
}
