//! Follows the manual's procedures for operators on machines that have their own files, host names, and
//! networks. One DNS name stands for all of them.

mod application;
mod disaster;
mod newer_values;

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Mutex;
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};

use super::{Network, in_own_thread};
use crate::support::{Api, Cluster, GOSSIPERD, TOKEN, wait_until};
use crate::volume::Volume;

const ALL: &[usize] = &[1, 2, 3];

const DISASTER_RECOVERY: &str = include_str!("../../../../../docs/daemon/disaster-recovery.md");
const PAGES: [&str; 4] = [
    include_str!("../../../../../docs/daemon/operations.md"),
    include_str!("../../../../../docs/daemon/maintenance.md"),
    include_str!("../../../../../docs/daemon/backups.md"),
    DISASTER_RECOVERY,
];
const BACK_UP: &str = "gossiperd backup";
const RESTORE: &str = "old-XXXXXX";

/// The blocks that only [`newer_values`] follows.
fn blocks_for_whole_cluster() -> BTreeSet<&'static str> {
    blocks_of(DISASTER_RECOVERY).collect()
}

fn blocks() -> impl Iterator<Item = &'static str> {
    PAGES.into_iter().flat_map(blocks_of)
}

fn blocks_of(text: &str) -> impl Iterator<Item = &str> {
    text.split("```sh\n").skip(1).map(|rest| rest.split_once("```").unwrap().0)
}

fn api(number: usize) -> Api {
    Api(format!("10.0.0.{number}:8080"))
}

struct Machines {
    cluster: Cluster,
    network: Network,
    unused: Mutex<BTreeSet<&'static str>>,
}

impl Machines {
    /// Returns `None` if the system doesn't allow namespaces.
    fn start(count: usize) -> Option<Self> {
        let network = Network::start(count)?;
        Some(Self { cluster: Cluster::new(), network, unused: Mutex::new(blocks().collect()) })
    }

    /// Gives all machines one volume at `/mnt/backups`.
    fn mount_backups(&self) -> Volume {
        Volume::new(self.cluster.path("backups"), 1 << 30).unwrap()
    }

    /// Runs commands on several machines at once, and tells at which of them the commands have succeeded.
    fn attempt(&self, numbers: &[usize], commands: &str) -> Vec<bool> {
        let script = [include_str!("machine.sh"), commands].concat();
        let shells = Vec::from_iter(numbers.iter().map(|number| {
            Command::new("ip")
                .args(["netns", "exec", &format!("{}-{number}", self.network.name)])
                .args([
                    "unshare",
                    "--mount",
                    "--uts",
                    "timeout",
                    "--foreground",
                    "120",
                    "bash",
                    "-c",
                    &script,
                ])
                .env("machine", self.cluster.path(&format!("n{number}")))
                .env("repository", concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
                .env("program", GOSSIPERD)
                .spawn()
        }));
        shells.into_iter().map(|shell| shell.unwrap().wait().unwrap().success()).collect()
    }

    /// Runs commands that must all succeed.
    fn run(&self, numbers: &[usize], commands: &str) {
        assert!(!self.attempt(numbers, commands).contains(&false), "{numbers:?}: {commands}");
    }

    /// Runs a block as a person's shell does, which goes on after a failure.
    fn paste(&self, numbers: &[usize], block: &str) -> Vec<bool> {
        self.attempt(numbers, &format!("set +eu\n{block}"))
    }

    /// Returns the pages' first block that has these words, and counts it as used.
    fn take(&self, words: &str) -> &'static str {
        let block = blocks().find(|block| block.contains(words)).expect(words);
        self.unused.lock().unwrap().remove(block);
        block
    }

    fn follow(&self, numbers: &[usize], words: &str) {
        self.run(numbers, self.take(words));
    }

    /// Repeats a backup until it succeeds, because even a healthy node is catching up now and then.
    fn back_up(&self, numbers: &[usize], block: &str) {
        self.run(numbers, &format!("until (\n{block}\n); do sleep 0.5; done"));
    }

    /// Installs the nightly job, and returns the command that runs it as cron does.
    fn install_nightly_job(&self, number: usize) -> &'static str {
        self.follow(&[number], "cron.daily");
        "env -i PATH=/usr/bin:/bin /etc/cron.daily/gossiper-backup"
    }

    /// Leaves nothing of the machines, and sets up new machines as far as the manual says.
    fn start_over(&self) {
        self.run(&[1], "tar -cf ../settings.tar -C /etc gossiper");
        self.run(ALL, "signal=KILL systemctl stop gossiperd");
        for number in ALL {
            fs::remove_dir_all(self.cluster.path(&format!("n{number}"))).unwrap();
        }
        self.follow(ALL, "useradd");
        self.run(ALL, "tar -xf ../settings.tar -C /etc --no-same-owner");
        self.run(ALL, &self.take("enable --now").replace("systemctl enable --now gossiperd", ":"));
    }

    fn read(&self, number: usize, file: &str) -> String {
        fs::read_to_string(self.cluster.path(&format!("n{number}/{file}"))).unwrap_or_default()
    }

    fn install(&self) {
        self.follow(ALL, "useradd");
        self.follow(&[1], "cat > /etc/gossiper/tokens");
        self.run(&[1], &format!("printf 'token {TOKEN}\nadmin >' >> /etc/gossiper/tokens"));
        self.run(&[2, 3], "cp ../n1/etc/gossiper/* /etc/gossiper");
        self.follow(ALL, "enable --now");
        api(1).wait_for_members(3);
        self.follow(&[1], "publish greetings");
        are_whole(ALL);
    }

    fn maintain(&self) {
        ALL.iter().for_each(|&number| self.follow(&[number], "cp /usr/local/bin"));
        self.follow(&[2], "mv /usr/local/bin");
        self.back_up(&[2], self.take(BACK_UP));
        self.follow(&[2], RESTORE);
        self.follow(&[1], "secret /etc/gossiper/new.key");
        self.run(&[2, 3], "cp ../n1/etc/gossiper/new.key /etc/gossiper");
        self.follow(ALL, "new.key >>");
        self.follow(ALL, "rm /etc/gossiper/new.key");
        are_whole(ALL);
        self.run(ALL, "systemctl stop gossiperd");
        self.run(ALL, "systemctl start gossiperd");
        are_whole(ALL);
        // If a node takes long to start, the others rightly report a silent seed. Until they are ready for the first time, they
        // also say which member they wait for.
        let expected = "/trying again: no answer$/d; 0,/ready, and/{/has never been current/d}";
        self.run(ALL, &format!("! sed '{expected}' log | grep 'WARN\\|ERROR'"));
    }

    /// The backup is from before the secret was rotated, so this takes one with the present secret.
    fn restore_topic(&self) {
        self.run(&[2], "gossiperd set switches checkout off --reach 3; rm -r /mnt/backups/monday");
        self.back_up(&[2], self.take(BACK_UP));
        self.run(
            &[1],
            "gossiperd remove-topic switches; gossiperd set switches later on --reach 3",
        );
        thread::scope(|scope| {
            // The first terminal.
            scope.spawn(|| {
                let start = self.take("copy.key");
                let recording =
                    "gossiperd() { sh -c 'echo $$ >copy.pid; exec gossiperd \"$@\"' - \"$@\"; }";
                self.run(&[2], &format!("{recording}\nexec >copy.log 2>&1\n{start}"));
            });
            wait_until("the copy is ready", || self.read(2, "copy.log").contains("ready, and"));
            self.follow(&[2], "gossiperd export");
            self.follow(&[2], "switches.jsonl --reach");
            self.run(&[2], "kill -INT $(cat copy.pid)");
        });
        self.run(&[2], "rm copy.pid; test \"$(ls -A /mnt/backups)\" = monday");
        for (number, (key, value)) in
            ALL.iter().flat_map(|&it| [(it, ("checkout", "off")), (it, ("later", "on"))])
        {
            let get = || api(number).call(&format!("GET /v1/topics/switches/keys/{key}"), "");
            wait_until("the key is back", || get().unwrap() == (200, value.into()));
        }
        are_whole(ALL);
    }

    fn replace(&self) {
        self.run(&[3], "signal=KILL systemctl stop gossiperd");
        self.follow(&[4], "useradd");
        self.run(&[1, 2, 3, 4], "echo 10.0.0.4 gossiper.internal >> /etc/hosts");
        self.run(&[4], "cp ../n1/etc/gossiper/* /etc/gossiper");
        self.follow(&[4], "enable --now");
        for number in [1, 2] {
            wait_until("n3 is missed", || api(number).connected() == ["n1", "n2", "n4"]);
        }
        self.follow(&[1], "gossiperd forget");
        are_whole(&[1, 2, 4]);

        self.follow(&[2], "gossiperd leave");
        self.run(&[2], "systemctl start gossiperd");
        api(2).expect(200, "GET /healthz", "");
        assert!(api(2).expect(503, "GET /readyz", "").to_string().contains("has left"));
        are_whole(&[1, 4]);
        self.follow(&[2], "gossiper/left");
        self.run(&[3], "cp ../n1/etc/gossiper/* /etc/gossiper; systemctl start gossiperd");
        are_whole(&[1, 2, 3, 4]);
    }

    fn start_alone(&self) {
        self.run(&[1, 2, 3, 4], "systemctl stop gossiperd");
        self.run(&[1], ": > /etc/hosts; systemctl start gossiperd; gossiperd publish t alone");
        api(1).expect(200, "GET /readyz", "");
        wait_until("it blames DNS", || self.read(1, "log").contains("DNS has no address"));
    }

    /// The page sets up TLS before the first start. Here it comes last, because [`api`] speaks
    /// plain HTTP.
    fn add_tls(&self) {
        self.run(&[1], "systemctl stop gossiperd");
        self.follow(&[1], "openssl req");
        self.follow(&[1], "enable --now");
        self.follow(&[1], "reload prometheus");
        let variables = self.take("export GOSSIPERD_URL=https");
        let as_prometheus = "gossiperd topics --token-file /etc/prometheus/gossiper.token \
                             --ca-file /etc/prometheus/gossiper-ca.crt";
        self.run(&[1], &format!("{variables}gossiperd publish t secret\n{as_prometheus}"));
        assert_eq!(self.paste(&[1], self.install_nightly_job(1)), [false], "the node is isolated");
        self.run(&[1], "test \"$(ls -A /mnt/backups)\" = monday");
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for number in 1..=self.network.count {
            for file in ["pid", "copy.pid"] {
                if let Some(pid) =
                    self.read(number, file).trim().parse().ok().and_then(Pid::from_raw)
                {
                    _ = kill_process(pid, Signal::KILL);
                }
            }
            if thread::panicking() {
                eprintln!("n{number} logged:\n{}", self.read(number, "log"));
            }
        }
    }
}

/// Waits until exactly these nodes are members, and all have the first message.
fn are_whole(numbers: &[usize]) {
    for api in numbers.iter().copied().map(api) {
        api.wait_for_members(numbers.len());
        let count = || api.get("/v1/members")["members"].as_array().unwrap().len();
        wait_until("there are no other members", || count() == numbers.len());
        wait_until("it has the message", || api.payloads("greetings") == ["hello"]);
    }
}

#[test]
fn every_command_for_operators_works() {
    in_own_thread(|| {
        let Some(machines) = Machines::start(4) else { return };
        let _backups = machines.mount_backups();
        machines.install();
        machines.maintain();
        machines.restore_topic();
        machines.replace();
        machines.start_alone();
        machines.add_tls();
        assert_eq!(*machines.unused.lock().unwrap(), blocks_for_whole_cluster());
    });
}
