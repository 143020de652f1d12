//! Three machines with TLS and tokens are lost, and "Restore the whole cluster" keeps the changes since their backup.
//!
//! A value is `old` if it is in the backup, and has changed or was removed since. No view or agent may go back to such a value.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::process::Command;

use serde_json::{Value, json};

use super::application::Application;
use super::{ALL, BACK_UP, Machines, RESTORE, api, blocks_for_whole_cluster};
use crate::network::in_own_thread;
use crate::skip;
use crate::support::{GOSSIPERD, Process, TOKEN, wait_until};

type Values = BTreeMap<String, String>;

const USUAL_PORT: &str = "export GOSSIPERD_URL=https://127.0.0.1:8080";
const PRIVATE_PORT: &str = "export GOSSIPERD_URL=https://127.0.0.1:8098";
const FROM_CACHE: &str = "cache=flags.json";
const FROM_FOLDER: &str = "folder=web1";
/// Each of these topics gets eight changes after the backup, among the keys with the prefix.
const TOPICS: [(&str, &str); 3] = [("flags", ""), ("site", "web/"), ("nginx", "sites/a ")];

fn values(prefix: &str, keys: &[(&str, &str)]) -> Values {
    let each = keys.iter().flat_map(|(keys, value)| keys.split(' ').map(move |key| (key, value)));
    each.map(|(key, value)| (format!("{prefix}{key}"), value.to_string())).collect()
}

fn in_backup(prefix: &str) -> Values {
    values(prefix, &[("same", "same"), ("changed1 changed2 changed3 removed1 removed2", "old")])
}

fn after_backup(prefix: &str, value: &str) -> Values {
    values(prefix, &[("same", "same"), ("changed1 changed2 changed3 set1 set2 set3", value)])
}

/// An agent of the topic `nginx`. Its check records all files that the agent has ever put in place together.
struct Agent {
    folder: String,
    _process: Process,
}

impl Agent {
    fn start(machines: &Machines, name: &str, stage: &str) -> Self {
        let path = |name: &str| machines.cluster.path(name);
        let folder = path(name);
        fs::create_dir_all(&folder).unwrap();
        let urls = Vec::from_iter(ALL.iter().map(|&number| format!("https://{}", api(number).0)));
        let check = format!("grep -r '' '{folder}/sites' >>'{folder}.served'");
        let mut command = Command::new(GOSSIPERD);
        command.args(["sync", "nginx", &folder, "--name", name, "--check", &check]);
        command.args(["--url", &urls.join(","), "--ca-file", &path("ca.crt")]);
        command.args(["--token-file", &path("token")]).args(stage.split(' '));
        command.stderr(File::create(format!("{folder}.log")).unwrap());
        Self { folder, _process: Process(command.spawn().unwrap()) }
    }

    fn read(&self, extension: &str) -> String {
        fs::read_to_string(format!("{}.{extension}", self.folder)).unwrap()
    }

    fn files(&self) -> Values {
        let entries =
            fs::read_dir(format!("{}/sites", self.folder)).into_iter().flatten().flatten();
        let files = entries.filter_map(|entry| {
            Some((
                format!("sites/{}", entry.file_name().display()),
                fs::read_to_string(entry.path()).ok()?,
            ))
        });
        files.collect()
    }
}

impl Machines {
    /// Runs commands at the first machine, with the variables of one of the manual's blocks.
    fn operate(&self, variables: &str, commands: &str) -> bool {
        let variables = self.take(variables).replace("gossiperd members", "");
        let script = format!(
            "{variables}export GOSSIPERD_TIMEOUT=100s\nmkdir -p copies\ncd copies\n{commands}"
        );
        self.paste(&[1], &script) == [true]
    }

    /// Makes the keys with this prefix equal to `values`.
    fn write(&self, topic: &str, prefix: &str, values: &Values) {
        let lines = values.iter().map(|(key, value)| json!({ "key": key, "payload": value }));
        let lines = Value::from_iter(lines);
        let import = format!("gossiperd import {topic} --prefix '{prefix}' --prune <<<'{lines}'");
        assert!(self.operate(USUAL_PORT, &import));
        // With `--reach`, the import would rightly fail if a busy machine froze a node until that counts as down.
        for url in [2, 3].map(|number| format!("https://{}", api(number).0)) {
            let export = format!("gossiperd export {topic}");
            let compare =
                format!("here=$({export}) && [ \"$here\" = \"$({export} --url {url})\" ]");
            wait_until(&format!("{url} has the values"), || self.operate(USUAL_PORT, &compare));
        }
    }

    fn output(&self, variables: &str, commands: &str) -> String {
        assert!(self.operate(variables, &format!("exec >../output\n{commands}")), "{commands}");
        self.read(1, "output")
    }

    fn exported(&self, variables: &str, topic: &str) -> Values {
        let export = self.output(variables, &format!("gossiperd export {topic}"));
        let entries = export.lines().map(|line| line.parse::<Value>().unwrap());
        let text = |entry: &Value, field: &str| entry[field].as_str().map(str::to_owned);
        let value = |entry: &Value| text(entry, "payload").or(text(entry, "payload_base64"));
        entries.map(|entry| (text(&entry, "key").unwrap(), value(&entry).unwrap())).collect()
    }

    /// Pastes one of the two blocks that bring values back, with another name in its first line, and answers its question.
    fn bring_back(&self, block: &str, copy: &str, answer: &str) -> bool {
        let (variable, _) = block.split_once('=').unwrap();
        let block = self.take(block).replace(block, &format!("{variable}={copy}"));
        self.operate(PRIVATE_PORT, &format!("exec <<<{answer} >../output 2>&1\n{block}"))
    }

    /// Copies a client's file or folder to where no failure of a machine reaches it. A temporary file can vanish meanwhile.
    fn copy(&self, from: &str, name: &str) {
        self.run(
            &[1],
            &format!(
                "mkdir -p ../copies; until cp -rT ../{from} ../copies/{name}; do sleep 0.2; done"
            ),
        );
    }

    /// Sets the machines up with TLS. No backup succeeds before the first node has reached its cluster.
    fn install_with_tls(&self) {
        self.follow(ALL, "useradd");
        self.follow(&[1], "cat > /etc/gossiper/tokens");
        self.run(&[1], &format!("printf 'token {TOKEN}\nadmin >' >> /etc/gossiper/tokens"));
        let addresses = "IP:127.0.0.1,IP:10.0.0.1,IP:10.0.0.2,IP:10.0.0.3";
        self.run(&[1], &self.take("openssl req").replace("IP:127.0.0.1", addresses));
        self.run(&[1], "cp /etc/gossiper/ca.crt ..");
        self.run(&[2, 3], "cp ../n1/etc/gossiper/* /etc/gossiper");

        self.run(&[1], &format!("({}) &", self.take("enable --now")));
        wait_until("the empty node answers", || self.operate(USUAL_PORT, "gossiperd members"));
        self.fail_to_back_up();
        self.follow(&[2, 3], "enable --now");
    }

    fn fail_to_back_up(&self) {
        let before = self.output(USUAL_PORT, "ls -A /mnt/backups");
        for recipe in [self.take(BACK_UP), self.install_nightly_job(1)] {
            let recipe = recipe.replace("monday", "tuesday");
            assert!(!self.operate(USUAL_PORT, &format!("exec 2>../errors\n{recipe}")), "{recipe}");
            assert!(self.read(1, "errors").contains("No backup"), "{recipe}");
        }
        assert_eq!(self.output(USUAL_PORT, "ls -A /mnt/backups"), before);
    }

    /// Steps 1 and 2, for machines with the old addresses and new names.
    fn restore_on_private_port(&self) {
        self.start_over();
        self.run(&[1], "cp -r ../copies .");
        self.run(ALL, "echo GOSSIPERD_NAME=new-$(hostname) >>/etc/gossiper/environment");
        self.follow(ALL, "$a GOSSIPERD_HTTP");
        self.follow(ALL, RESTORE);
        self.follow(&[1], PRIVATE_PORT);
        let forget = "gossiperd members | grep -o '^n[0-9]' | xargs -n 1 gossiperd forget";
        assert!(self.operate(PRIVATE_PORT, forget));
        wait_until("the new nodes are a cluster", || {
            let members = self.output(PRIVATE_PORT, "gossiperd members");
            members.matches(" connected ").count() == 2 && members.contains("status caught_up")
        });
    }

    /// Step 3, with each copy that would do harm.
    fn bring_all_back(&self) {
        let caches = self.output(PRIVATE_PORT, self.take("*.json | sort"));
        let folders = self.output(PRIVATE_PORT, self.take("state | sort"));
        let names = caches.lines().chain(folders.lines()).map(|it| it.rsplit(' ').next().unwrap());
        assert_eq!(
            Vec::from_iter(names.map(|name| name.trim_end_matches("/.gossiper-sync/state"))),
            ["stale.json", "flags.json", "site.json", "switches.json", "stale", "web2", "web1"],
            "the newest copy of each topic is the last, and the held agent's isn't"
        );

        for (block, copy) in [(FROM_CACHE, "stale.json"), (FROM_FOLDER, "stale")] {
            assert!(!self.bring_back(block, copy, "y"));
            assert!(self.read(1, "output").contains("This copy is older than the key"));
        }
        for (block, copy) in [(FROM_CACHE, "flags.json"), (FROM_FOLDER, "web1")] {
            assert!(!self.bring_back(block, "mistyped", "y"));
            assert!(!self.bring_back(block, copy, "n"));
            let dry_run = self.read(1, "output");
            assert!(dry_run.contains("3 to add, 3 to change, 2 to remove"), "{dry_run}");
        }
        assert_eq!(self.exported(PRIVATE_PORT, "flags"), in_backup(""));
        assert_eq!(self.exported(PRIVATE_PORT, "nginx"), in_backup("sites/a "));

        for cache in ["flags.json", "site.json", "switches.json"] {
            assert!(self.bring_back(FROM_CACHE, cache, "y"), "{}", self.read(1, "output"));
        }
        assert!(self.bring_back(FROM_FOLDER, "web1", "y"), "{}", self.read(1, "output"));
    }
}

/// Waits until a view's cache file has these values.
fn wait_for_cache(path: &str, expected: &Values) {
    wait_until(&format!("{path} is saved"), || {
        let cache = fs::read_to_string(path).ok().and_then(|text| text.parse::<Value>().ok());
        let cache = cache.unwrap_or_default();
        let keys = cache["view"]["keys"].as_array().into_iter().flatten();
        let values = keys
            .filter_map(|it| Some((it["key"].as_str()?.into(), it["payload"].as_str()?.into())));
        Values::from_iter(values) == *expected
    });
}

#[test]
fn a_restore_of_three_lost_machines_keeps_the_changes_since_the_backup() {
    in_own_thread(|| {
        let Some(machines) = Machines::start(3) else { return };
        if !skip::has_programs(&["node", "jq", "openssl"]) {
            return;
        }
        let _backups = machines.mount_backups();
        machines.install_with_tls();
        let path = |name: &str| machines.cluster.path(name);
        let operate =
            |commands: &str| assert!(machines.operate(USUAL_PORT, commands), "{commands}");
        let wait_for_files = |agent: &Agent, expected: &Values| {
            wait_until(&format!("{} has {expected:?}", agent.folder), || {
                agent.files() == *expected
            });
        };
        let [_, (_, web), (_, sites)] = TOPICS;

        // The stale copies are from before the last changes that the backup has.
        let early = |prefix| values(prefix, &[("same", "same")]);
        TOPICS.iter().for_each(|(topic, prefix)| machines.write(topic, prefix, &early(prefix)));
        let other_prefix = values("db/", &[("host port", "same")]);
        machines.write("site", "db/", &other_prefix);
        let mut views = [("flags", ""), ("site", web), ("switches", "")].map(|(topic, prefix)| {
            let (cache, ca) = (path(&format!("{topic}.json")), path("ca.crt"));
            Application::start(
                &json!({ "topic": topic, "prefix": prefix, "cache": cache, "caFile": ca }),
            )
        });
        // Nobody copies the values of this view, and the backup lacks its topic.
        let mut forgotten =
            Application::start(&json!({ "topic": "beta", "caFile": path("ca.crt") }));
        let canary = Agent::start(&machines, "web1", "--stage canary --soak 100ms");
        fs::write(path("web1/local.conf"), "this file has no key").unwrap();
        let fleet = Agent::start(&machines, "web2", "--stage fleet --after canary --soak 100ms");
        wait_for_files(&fleet, &early(sites));
        operate("gossiperd import nginx <(gossiperd export nginx) --wait-applied=100s");
        wait_for_cache(&path("flags.json"), &early(""));
        machines.copy("flags.json", "stale.json");
        machines.copy("web2", "stale");

        TOPICS.iter().for_each(|(topic, prefix)| machines.write(topic, prefix, &in_backup(prefix)));
        wait_for_files(&fleet, &in_backup(sites));
        machines.back_up(&[1], machines.install_nightly_job(1));
        operate("mv /mnt/backups/* /mnt/backups/monday");

        // The fleet gets one round of changes, and is held before the next.
        machines.write("nginx", sites, &after_backup(sites, "held"));
        wait_for_files(&fleet, &after_backup(sites, "held"));
        operate("gossiperd import nginx <(gossiperd export nginx) --wait-applied=100s");
        drop(fleet);
        let fleet = Agent::start(&machines, "web2", "--stage fleet --after canary --soak 1h");
        TOPICS.iter().for_each(|(topic, prefix)| {
            machines.write(topic, prefix, &after_backup(prefix, "new"))
        });
        // The backup lacks this topic altogether, and one value isn't text.
        operate(
            r"printf '\377' | gossiperd set switches binary && gossiperd set switches checkout off",
        );
        operate("gossiperd set beta banner on && gossiperd set beta search off");
        forgotten.wait_for("flags", &json!({ "banner": "on", "search": "off" }));
        wait_for_files(&canary, &after_backup(sites, "new"));
        wait_until("the fleet is held", || fleet.read("log").contains("held: "));
        wait_until("the canary has stored its state", || {
            machines.output(USUAL_PORT, "gossiperd rollout nginx").lines().any(|line| {
                line.contains("web1") && (line.contains("applied ") || line.contains("soaking "))
            })
        });
        wait_for_cache(&path("flags.json"), &after_backup("", "new"));
        wait_for_cache(&path("site.json"), &after_backup(web, "new"));
        wait_for_cache(&path("switches.json"), &values("", &[("checkout", "off")]));
        let changes = views.each_mut().map(|view| view.ask()["changes"].clone());
        for agent in [&canary, &fleet] {
            fs::write(format!("{}.served", agent.folder), "").unwrap();
        }

        machines.run(ALL, "signal=KILL systemctl stop gossiperd");
        machines.fail_to_back_up();
        for name in ["flags.json", "site.json", "switches.json", "web1", "web2"] {
            machines.copy(name, name);
        }
        machines.restore_on_private_port();
        machines.bring_all_back();
        assert!(machines.operate(PRIVATE_PORT, machines.take("republish --all")));
        assert!(views.iter_mut().all(|view| view.ask()["current"] == false), "no view has a node");
        ALL.iter().for_each(|&number| machines.follow(&[number], ":8098$/d"));

        let site = Values::from_iter(after_backup(web, "new").into_iter().chain(other_prefix));
        assert_eq!(machines.exported(USUAL_PORT, "flags"), after_backup("", "new"));
        assert_eq!(machines.exported(USUAL_PORT, "site"), site);
        assert_eq!(machines.exported(USUAL_PORT, "nginx"), after_backup(sites, "new"));
        assert_eq!(
            machines.exported(USUAL_PORT, "switches"),
            values("", &[("binary", "/w=="), ("checkout", "off")])
        );

        // A consumer that has this last change has also had all values of the restored cluster.
        for ((view, topic), before) in
            views.iter_mut().zip(["flags", "site", "switches"]).zip(changes)
        {
            operate(&format!("gossiperd set {topic} web/last 1"));
            let expected = before.as_array().unwrap().iter().cloned().chain(["web/last=1".into()]);
            view.wait_for("changes", &Value::from_iter(expected));
            view.wait_for("current", &json!(true));
        }
        forgotten.wait_for("lost", &json!(["banner", "search"]));
        assert_eq!(forgotten.ask()["flags"], json!({ "banner": "on", "search": "off" }));
        operate(machines.take("gossiperd remove beta"));
        forgotten.wait_for("flags", &json!({ "search": "off" }));
        forgotten.wait_for("current", &json!(true));
        assert_eq!(fleet.files(), after_backup(sites, "held"), "the restore has opened no gate");
        operate("gossiperd override nginx --wait-applied=100s");
        for agent in [&canary, &fleet] {
            wait_for_files(agent, &after_backup(sites, "new"));
            assert!(!agent.read("served").contains(":old"), "{}", agent.read("served"));
            assert!(!agent.read("log").contains("isn't applied"), "{}", agent.read("log"));
        }
        assert!(machines.unused.lock().unwrap().is_disjoint(&blocks_for_whole_cluster()));
    });
}
