//! Three nginx servers, with the commands, the tokens, and the unit of the recipe.

mod reload;
mod stages;

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::{env, thread};

use rustix::process::{Pid, Signal, kill_process_group};

use super::{WAIT, wait_for_agents};
use crate::skip::find_program;
use crate::support::{Api, Cluster, GOSSIPERD, Node, TOKEN, free_address, wait_until};

const RECIPE: &str = include_str!("../../../../../../docs/daemon/recipes/configuration-files.md");
const UNIT: &str = include_str!("../../../../../../deploy/gossiperd-sync@.service");
const RELOAD: &str = include_str!("../../../../../../deploy/reload-nginx");

fn line_of(text: &'static str, start: &str) -> &'static str {
    text.lines().find(|line| line.starts_with(start)).unwrap_or_else(|| panic!("no {start}"))
}

/// A shell in `folder` that finds its programs there, and this `gossiperd`.
fn shell(folder: &Path, script: &str) -> Command {
    let programs = Path::new(GOSSIPERD).parent().unwrap().display();
    let path = format!("{}:{programs}:{}", folder.display(), env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(folder).env("PATH", path);
    shell
}

/// A web server and its agent.
struct Machine {
    folder: PathBuf,
    web: Api,
    agent: Command,
    processes: Vec<Child>,
}

impl Machine {
    fn new(cluster: &Cluster, program: &Path, name: &str, urls: &str, script: &str) -> Self {
        let (folder, address) = (PathBuf::from(cluster.path(name)), free_address());
        fs::create_dir_all(folder.join("conf.d")).unwrap();
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary.map(|name| format!("{name}_temp_path temporary;")).concat();
        let configuration = format!(
            "pid nginx.pid; error_log error.log notice; events {{}}
            http {{ {temporary} access_log off; server {{ listen {address}; include conf.d/*; }} }}"
        );
        fs::write(folder.join("nginx.conf"), configuration).unwrap();
        let (program, prefix) = (program.display(), folder.display());
        let wrapper =
            format!("#!/bin/sh\nexec {program} -p {prefix} -c nginx.conf -e error.log \"$@\"");
        for (name, text) in [("nginx", &*wrapper), ("reload-nginx", RELOAD)] {
            // Another test's fork could keep this process's descriptor of a script open, and make it busy.
            let mut write = shell(&folder, "printf '%s\\n' \"$0\" >\"$1\"");
            assert!(write.args([text, name]).status().unwrap().success());
            fs::set_permissions(folder.join(name), Permissions::from_mode(0o755)).unwrap();
        }

        let script = script.replace("/etc/nginx/", "").replace("localhost", &address);
        let mut agent = shell(&folder, &script);
        agent.envs([
            ("GOSSIPERD_NAME", name),
            ("GOSSIPERD_URL", urls),
            ("GOSSIPERD_HOOK_TIMEOUT", "2m"),
            ("no_proxy", "*"),
            ("NGINX_PID_FILE", "nginx.pid"),
            ("NGINX_ERROR_LOG", "error.log"),
        ]);
        agent.env("GOSSIPERD_TOKEN_FILE", cluster.path("agent.token"));
        agent.stderr(File::create(folder.join("agent.log")).unwrap());
        let mut machine = Self { folder, web: Api(address), agent, processes: Vec::new() };
        machine.boot();
        machine
    }

    fn boot(&mut self) {
        _ = fs::remove_file(self.folder.join("nginx.pid"));
        let mut nginx = shell(&self.folder, "exec nginx -g 'daemon off;'");
        self.processes.push(nginx.process_group(0).spawn().unwrap());
        wait_until("nginx runs", || self.web.call("GET /", "").is_ok());
        self.processes.push(self.agent.process_group(0).spawn().unwrap());
    }

    fn crash(&mut self) {
        for mut process in self.processes.drain(..) {
            _ = kill_process_group(Pid::from_child(&process), Signal::KILL);
            _ = process.wait();
        }
    }

    fn wait_until_it_serves(&self, path: &str, text: &str) {
        let answer = || self.web.call(&format!("GET {path}"), "");
        wait_until(&format!("nginx serves {text}"), || answer().is_ok_and(|it| it.1 == text));
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.join(name)).unwrap()
    }

    fn reloads(&self) -> usize {
        self.read("error.log").matches("signal process started").count()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.crash();
        if thread::panicking() {
            eprintln!("{} logged:\n{}", self.folder.display(), self.read("agent.log"));
        }
    }
}

/// Runs a command as a person. Returns whether it has succeeded, and its lines about agents.
fn operate(cluster: &Cluster, node: &Node, script: &str) -> (bool, Vec<String>) {
    let script = script.replace("--wait-applied ", &format!("{WAIT} "));
    let mut command = shell(Path::new(&cluster.path("")), &script);
    command
        .env("GOSSIPERD_URL", node.api.url())
        .env("GOSSIPERD_TOKEN_FILE", cluster.path("alice.token"));
    let output = command.output().unwrap();
    eprint!("{script}\n{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    let mut lines = Vec::from_iter(text.lines().filter(|it| it.starts_with("web")).map(Into::into));
    lines.sort();
    (output.status.success(), lines)
}

#[track_caller]
fn assert_lines((has_succeeded, lines): (bool, Vec<String>), expected: &[&str]) {
    assert_eq!(lines.len(), expected.len(), "{lines:?}");
    for (number, (line, expected)) in (1..).zip(lines.iter().zip(expected)) {
        assert!(
            line.starts_with(&format!("web{number}  ")) && line.contains(expected),
            "{lines:?}"
        );
    }
    assert_eq!(has_succeeded, expected.iter().all(|it| *it == APPLIED), "{lines:?}");
}

const APPLIED: &str = "  applied after ";

fn site(path: &str, text: &str) -> String {
    format!("location = {path} {{ return 200 '{text}'; }}\n")
}

/// The script that systemd would run, without the settings that differ in a test.
fn unit_script() -> String {
    let settings = ["FOLDER=", "GOSSIPERD_CHECK=", "GOSSIPERD_RELOAD="];
    let settings = settings.map(|name| format!("export '{}'; ", line_of(RECIPE, name))).concat();
    let start = line_of(UNIT, "ExecStart=").replace("ExecStart=/usr/local/bin/", "exec ");
    settings + &start.replace("%i", "nginx")
}

fn write_tokens(cluster: &Cluster) {
    let tokens = &RECIPE[RECIPE.find("token SECRET-OF-AGENTS").unwrap()..];
    let tokens = tokens.split("```").next().unwrap();
    cluster.write("token", &format!("token {TOKEN}\nadmin >\n{tokens}"));
    cluster.write("agent.token", "SECRET-OF-AGENTS");
    cluster.write("alice.token", "SECRET-OF-ALICE");
}

#[test]
fn three_servers_go_through_a_good_change_a_bad_one_an_undo_and_an_outage() {
    let Some(nginx) = find_program(&["nginx"]) else { return };
    let cluster = Cluster::new();
    write_tokens(&cluster);
    let mut nodes = cluster.nodes(3, &["--token-file", &cluster.path("token")]);
    let by_hand = format!("exec {}", line_of(RECIPE, "gossiperd sync"));
    let mut machines = [(0, &by_hand), (1, &by_hand), (2, &unit_script())].map(|(at, script)| {
        let urls = [0, 1, 2].map(|next| nodes[(at + next) % 3].api.url()).join(",");
        Machine::new(&cluster, &nginx, &format!("web{}", at + 1), &urls, script)
    });
    nodes.iter().for_each(|node| wait_for_agents(node, "nginx", 3));
    let set = line_of(RECIPE, "gossiperd set");
    let good = site("/", "one");

    cluster.write("site.conf", &good);
    assert_lines(operate(&cluster, &nodes[0], set), &[APPLIED; 3]);
    machines.iter().for_each(|it| it.wait_until_it_serves("/", "one"));

    cluster.write("site.conf", "lisen 80;\n");
    assert_lines(operate(&cluster, &nodes[0], set), &["unknown directive \"lisen\""; 3]);
    for machine in &machines {
        assert_eq!((machine.read("conf.d/site.conf"), machine.reloads()), (good.clone(), 1));
    }
    // The bad value is still in the topic.
    cluster.write("other.conf", &site("/other", "other"));
    let set_other = set.replace("site.conf", "other.conf");
    assert_lines(operate(&cluster, &nodes[0], &set_other), &[APPLIED; 3]);
    machines.iter().for_each(|it| it.wait_until_it_serves("/other", "other"));

    assert!(operate(&cluster, &nodes[0], line_of(RECIPE, "gossiperd history")).0);
    let restore = format!("{} ", line_of(RECIPE, "gossiperd restore"));
    assert_lines(operate(&cluster, &nodes[0], &restore), &[APPLIED; 3]);
    for machine in &machines {
        assert_eq!((machine.read("conf.d/site.conf"), machine.reloads()), (good.clone(), 2));
    }

    // The third machine is down with its node, and still counts.
    machines[2].crash();
    nodes[2].kill();
    cluster.write("site.conf", &site("/", "two"));
    let hasty = set.replace("--wait-applied", "--wait-applied=1s");
    let (has_succeeded, lines) = operate(&cluster, &nodes[0], &hasty);
    assert_eq!((has_succeeded, &*lines[2]), (false, "web3  no answer after 1s"));
    machines[..2].iter().for_each(|it| it.wait_until_it_serves("/", "two"));
    machines[2].boot();
    machines[2].wait_until_it_serves("/", "two");

    // The agents of the first and the last machine lose their node.
    nodes[2].start();
    nodes[2].api.wait_for_members(3);
    nodes[0].kill();
    let remove = "gossiperd remove nginx other.conf --wait-applied ";
    assert_lines(operate(&cluster, &nodes[1], remove), &[APPLIED; 3]);
    assert!(machines.iter().all(|it| !it.folder.join("conf.d/other.conf").exists()));

    machines[2].crash();
    nodes[1].api.expect(200, "DELETE /v1/topics/nginx.applied/keys/web3", "");
    assert_lines(operate(&cluster, &nodes[1], set), &[APPLIED; 2]);
}
