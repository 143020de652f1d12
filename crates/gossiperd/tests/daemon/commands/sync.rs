//! `gossiperd sync` and `--wait-applied`, against real nodes. The rules for single files have unit tests.

mod autoscaling;
mod batches;
mod clusters;
mod durability;
mod holds;
mod lagging;
mod modes;
mod new_machines;
mod nginx;
mod processes;
mod released;
mod revisions;
mod stages;
mod stale;
mod together;
mod unsafe_keys;
mod upload;

use std::fs::{self, File};
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::commands::scripts::signal_process;
use crate::skip;
use crate::support::{Cluster, GOSSIPERD, Node, Process, error_of, run, stdout, wait_until};

/// A busy machine must not make an agent or a hook late.
const WAIT: &str = "--wait-applied=2m";

/// An agent for the topic `t`. It is killed at the end.
pub(crate) struct Agent {
    folder: PathBuf,
    log: PathBuf,
    command: Command,
    process: Option<Process>,
}

impl Agent {
    /// Its hooks run in the cluster's folder, where `name` is the agent's folder.
    pub(crate) fn new(cluster: &Cluster, name: &str, nodes: &[&Node], flags: &[&str]) -> Self {
        Self::of(Command::new(GOSSIPERD), cluster, name, nodes, flags)
    }

    /// The same with another program, or with variables. The folder may be that of an earlier agent.
    fn of(
        mut command: Command,
        cluster: &Cluster,
        name: &str,
        nodes: &[&Node],
        flags: &[&str],
    ) -> Self {
        let (folder, log) = (cluster.path(name), cluster.path(&format!("{name}.log")));
        fs::create_dir_all(&folder).unwrap();
        command.args(["sync", "t", &folder, "--name", name]).args(flags);
        command.args(nodes.iter().map(|node| format!("--url={}", node.api.url())));
        command.env("GOSSIPERD_HOOK_TIMEOUT", "2m").current_dir(cluster.path(""));
        command.stderr(File::create(&log).unwrap());
        let mut agent = Self { folder: folder.into(), log: log.into(), command, process: None };
        agent.start();
        agent
    }

    fn start(&mut self) {
        self.process = Some(Process(self.command.spawn().unwrap()));
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    fn signal(&self, signal: Signal) {
        signal_process(self.process.as_ref().unwrap().0.id(), signal);
    }

    fn file(&self, key: &str) -> Option<String> {
        fs::read_to_string(self.folder.join(key)).ok()
    }

    fn wait_for_file(&self, key: &str, text: Option<&str>) {
        wait_until(&format!("{key} has {text:?}"), || self.file(key).as_deref() == text);
    }

    fn wait_for_log(&self, text: &str) {
        wait_until(text, || fs::read_to_string(&self.log).unwrap().contains(text));
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the agent logged:\n{}", fs::read_to_string(&self.log).unwrap());
        }
    }
}

/// A command that runs `gossiperd` as a user who owns the cluster's folder and its subfolder `web`. Like `sudo`, that user's
/// hooks can become another user. Returns `None` if the test has to be skipped.
fn unprivileged(cluster: &Cluster) -> Option<Command> {
    const USER: u32 = 47_114;
    fs::create_dir_all(cluster.path("web")).unwrap();
    let give = |name| chown(cluster.path(name), Some(USER), Some(USER)).is_ok();
    if !cfg!(target_os = "linux") || !["", "web"].into_iter().all(give) {
        skip::for_lack_of("Linux and root");
        return None;
    }
    if !skip::has_programs(&["setpriv"]) {
        return None;
    }
    // That user may not be able to reach the build folder.
    let program = cluster.path("gossiperd");
    assert!(Command::new("cp").args([GOSSIPERD, &program]).status().unwrap().success());
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={USER}"), format!("--regid={USER}")]);
    command.args(["--clear-groups", "--inh-caps=+setuid", "--ambient-caps=+setuid", &program]);
    Some(command)
}

fn wait_for_agents(node: &Node, topic: &str, count: usize) {
    let keys = || node.api.get(&format!("/v1/topics/{topic}.applied/keys"))["keys"].take();
    wait_until("all agents have reported", || keys().as_array().unwrap().len() == count);
}

/// The lines that a command prints for agents, sorted, if it exits with this code.
#[track_caller]
fn agent_lines(code: i32, arguments: &[&str]) -> String {
    let output = run(arguments, "");
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(
        output.status.code(),
        Some(code),
        "{text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let mut lines = Vec::from_iter(text.lines().filter(|line| line.contains("  ")));
    lines.sort_unstable();
    lines.join("\n")
}

fn wait_for_state(node: &Node, stage: &str, state: &str, count: u32) {
    let series =
        format!("gossiper_agents{{topic=\"t\",stage=\"{stage}\",state=\"{state}\"}} {count}\n");
    wait_until(&series, || node.api.call("GET /metrics", "").unwrap().1.contains(&series));
}

fn set(node: &Node, key: &str, value: &str) {
    node.api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), value);
}

#[test]
fn an_agent_that_is_stopped_or_killed_during_its_check_rolls_back() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    set(&node, "site", "good");
    // A check that has lost its agent ends at its next output.
    let check = "while [ ! -e hurry ] && grep slow web/site; do touch checking; sleep 0.1; done";
    let mut agent = Agent::new(&cluster, "web", &[&node], &["--check", check]);
    wait_for_agents(&node, "t", 1);
    let checking = cluster.path("checking");
    let wait_for_check = || wait_until("the check runs", || Path::new(&checking).exists());

    set(&node, "site", "slow");
    wait_for_check();
    let process = &mut agent.process.as_mut().unwrap().0;
    kill_process(Pid::from_child(process), Signal::TERM).unwrap();
    assert!(process.wait().unwrap().success());
    assert_eq!(agent.file("site").unwrap(), "good");

    fs::remove_file(&checking).unwrap();
    agent.start();
    wait_for_check();
    let second = error_of(&["sync", "t", &cluster.path("web"), "--url", &node.api.url()]);
    assert!(second.contains("another `gossiperd sync` uses it"), "{second}");
    agent.kill();
    node.kill();
    assert_eq!(agent.file("site").unwrap(), "slow");
    agent.start();
    agent.wait_for_file("site", Some("good"));

    // It has been waiting for its node.
    cluster.write("hurry", "");
    node.start();
    set(&node, "site", "better");
    agent.wait_for_file("site", Some("better"));
}

/// `nginx -s reload` ends before nginx has read the files.
#[test]
fn no_unchecked_file_follows_a_reload_at_once() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let check = "! grep -rq --exclude-dir='.gossiper-sync' bad web && sleep 0.5";
    let _agent = Agent::new(&cluster, "web", &[&node], &["--check", check, "--reload", "true"]);
    wait_for_agents(&node, "t", 1);
    let start = Instant::now();
    stdout(&["set", "t", "site", "good", WAIT, &url], "");
    assert_eq!(run(&["set", "t", "other", "bad", WAIT, &url], "").status.code(), Some(1));
    // The first check, and twice its time for the service.
    assert!(start.elapsed() >= Duration::from_millis(1_500), "{:?}", start.elapsed());
}

#[test]
fn only_a_removal_deletes_a_file() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let mut agent = Agent::new(&cluster, "web", &[&node], &[]);
    wait_for_agents(&node, "t", 1);
    for key in ["kept", "dir/removed", "missed"] {
        stdout(&["set", "t", key, "1", WAIT, &url], "");
    }
    stdout(&["remove", "t", "dir/removed", WAIT, &url], "");
    assert!(!agent.folder.join("dir").exists());
    stdout(&["remove", "t", "unknown", WAIT, &url], "");
    agent.kill();
    stdout(&["remove", "t", "missed", &url], "");
    agent.start();
    agent.wait_for_file("missed", None);

    node.kill();
    fs::remove_dir_all(&node.data).unwrap();
    node.start();
    agent.wait_for_log("kept stays");
    agent.kill();
    agent.start();
    wait_for_agents(&node, "t", 1);
    stdout(&["set", "t", "new", "1", WAIT, &url], "");
    assert_eq!(agent.file("kept").unwrap(), "1");
    stdout(&["remove", "t", "kept", WAIT, &url], "");
    assert_eq!(agent.file("kept"), None);
    stdout(&["remove-topic", "t", &url], "");
    agent.wait_for_file("new", None);
}

#[test]
fn waiting_fails_without_agents_and_for_a_change_that_was_replaced() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let error = error_of(&["set", "t", "k", "1", WAIT, &url]);
    assert!(error.contains("is stored, but \"t\" has no agent"), "{error}");

    let mut agent = Agent::new(&cluster, "web", &[&node], &[]);
    wait_for_agents(&node, "t", 1);
    agent.kill();
    let output = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| run(&["set", "t", "k", "2", WAIT, &url], ""));
        wait_until("it is stored", || {
            node.api.call("GET /v1/topics/t/keys/k", "").unwrap().1 == "2"
        });
        set(&node, "k", "3");
        agent.start();
        waiting.join().unwrap()
    });
    let lines = String::from_utf8(output.stdout).unwrap();
    assert!(lines.ends_with("web  replaced: it has a later change of k\n"), "{lines}");
    assert_eq!((output.status.code(), agent.file("k").unwrap()), (Some(1), "3".into()));
}

#[test]
fn a_rejected_import_fails_again_if_it_is_repeated() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let agent = Agent::new(&cluster, "web", &[&node], &["--check", "! grep -h bad web/d/*"]);
    wait_for_agents(&node, "t", 1);
    let file = |a: &str| {
        format!(r#"{{"key":"d/a","payload":"{a}"}} {{"key":"d/b","payload":"1"}}"#)
            .replace(' ', "\n")
    };
    for _ in 0..2 {
        let output = run(&["import", "t", WAIT, &url], file("bad"));
        let lines = String::from_utf8(output.stdout).unwrap();
        assert!(
            lines.ends_with("web  failed: check: bad (it keeps the previous files)\n"),
            "{lines}"
        );
        assert_eq!(output.status.code(), Some(1));
        // If the keys arrive one by one, the files are in place again during the second check.
        wait_until("the agent has removed the files", || agent.file("d/a").is_none());
    }
    stdout(&["import", "t", WAIT, &url], file("good"));
    assert_eq!([agent.file("d/a").unwrap(), agent.file("d/b").unwrap()], ["good", "1"]);
    stdout(&["remove", "t", "--prefix=d/", WAIT, &url], "");
    assert!(!agent.folder.join("d").exists());
}

#[test]
fn waiting_for_too_many_keys_is_refused_before_the_first_write() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let lines = (0..=25_000).map(|key| format!("{{\"key\":\"{key}\",\"payload\":\"\"}}\n"));
    let output = run(&["import", "t", WAIT, "--url", &node.api.url()], String::from_iter(lines));
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains("at most 25000 keys, and these are 25001"), "{error}");
    assert!(node.api.payloads("t").is_empty());
}
