//! The processes of hooks: those that the agent can't kill, and those that it inherits.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use super::*;

#[test]
fn a_hook_that_the_agent_could_not_kill_blocks_all_hooks_unless_it_is_the_health_command() {
    // With `exec`, the signal reaches no process at all.
    let cases = [("check", ""), ("reload", ""), ("reload", "exec"), ("health", "")];
    std::thread::scope(|scope| {
        for (hook, prefix) in cases {
            scope.spawn(move || outlive_timeout(hook, prefix));
        }
    });
}

/// Lets a hook hang as another user. The agent stops meanwhile if the hook has the prefix `exec`.
fn outlive_timeout(hook: &str, prefix: &str) {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let Some(command) = unprivileged(&cluster) else { return };
    fs::set_permissions(cluster.path(""), Permissions::from_mode(0o777)).unwrap();
    let exists = |name| Path::new(&cluster.path(name)).exists();
    // The slow part ends when the test removes the file `hang`, or the whole folder.
    let slow = format!(
        "if grep -q slow web/key && [ -e hang ]; then {prefix} setpriv --reuid=47115 sh -c \
             'touch running; while [ -e hang ]; do sleep 0.1; done; rm running'; fi; true"
    );
    let hooks = ["check", "reload", "health"].map(|name| {
        let rest = if name == hook { &slow } else { "true" };
        let may_overlap = hook == "health" && name != "health";
        format!("--{name}={may_overlap} || [ ! -e running ] || touch overlap; {rest}")
    });
    let flags = ["--hook-timeout=15s", "--start-grace=1ms", "--health-every=100ms", "--soak=1ms"];
    let flags = Vec::from_iter(hooks.iter().map(String::as_str).chain(flags));
    cluster.write("hang", "");
    let mut agent = Agent::of(command, &cluster, "web", &[&node], &flags);
    wait_for_agents(&node, "t", 1);

    set(&node, "key", "slow");
    agent.wait_for_log(&format!("{hook}: still running after 15s"));
    set(&node, "key", "fast");
    if hook == "health" {
        wait_until("the agent has reloaded the new file", || {
            let log = fs::read_to_string(&agent.log).unwrap();
            assert!(!log.contains("held:"), "{log}");
            let (_, since_hang) = log.split_once("still running").unwrap();
            since_hang.split_once("wrote key").is_some_and(|(_, rest)| rest.contains("reloaded"))
        });
    } else {
        agent.wait_for_log("held: a hook that the agent can't kill is still running");
    }
    assert!(exists("running"));
    if prefix.is_empty() {
        fs::remove_file(cluster.path("hang")).unwrap();
        agent.wait_for_file("key", Some("fast"));
    } else {
        agent.signal(Signal::TERM);
        assert!(agent.process.as_mut().unwrap().0.wait().unwrap().success());
        assert!(exists("running"));
    }
    assert!(!exists("overlap"), "{hook}");
    assert!(!fs::read_to_string(&agent.log).unwrap().contains("killed after"), "{hook}");
}

#[test]
fn a_hook_that_leaves_its_process_group_does_not_count_as_killed() {
    if !skip::has_programs(&["setsid"]) {
        return;
    }
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "key", "1");
    // The process ends when the test removes its folder.
    cluster.write("hang", "");
    let check = "--check=setsid sh -c 'while [ -e hang ]; do sleep 0.1; done'; true";
    let agent = Agent::new(&cluster, "web", &[&node], &[check, "--hook-timeout=2s"]);
    agent.wait_for_log("has left the hook's process group, and may still run");
}

#[test]
fn an_agent_that_is_process_1_reaps_orphans_and_gets_the_status_of_each_hook() {
    if !skip::has_programs(&["unshare", "pgrep"]) {
        return;
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--kill-child"]);
        command
    };
    if !unshare().arg("true").status().is_ok_and(|status| status.success()) {
        return skip::for_lack_of("root and PID namespaces");
    }
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    // The orphans end with another status than the check, at about the same time.
    let check = "--check=for it in 1 2 3 4 5; do (sh -c 'exit 9' &); done; exit $(cat web/status)";
    // Like HAProxy's, this reload replaces a daemon. It waits until the old one is gone, which a zombie never is.
    let reload = "--reload=old=$(cat pid); sleep 600 >/dev/null 2>&1 & echo $! >pid; \
                  [ -z \"$old\" ] || { kill $old; while kill -0 $old; do sleep 0.1; done; }; \
                  sleep 0.5 >/dev/null 2>&1 &";
    let mut command = unshare();
    command.arg(GOSSIPERD);
    let agent = Agent::of(command, &cluster, "web", &[&node], &[check, reload]);
    wait_for_agents(&node, "t", 1);
    for status in ["0", "3", "00", "4", "000"] {
        let number: i32 = status.parse().unwrap();
        let lines = agent_lines(number.min(1), &["set", "t", "status", status, WAIT, &url]);
        assert!(number == 0 || lines.contains(&format!("check: exit status: {number}")), "{lines}");
    }
    let children = |parent: &str| {
        let output = Command::new("pgrep").args(["-P", parent]).output().unwrap();
        Vec::from_iter(String::from_utf8(output.stdout).unwrap().lines().map(String::from))
    };
    let first = children(&agent.process.as_ref().unwrap().0.id().to_string()).remove(0);
    wait_until("only the last daemon is left", || children(&first).len() == 1);
}
