//! All machines are lost, and the manual's blocks bring the cluster back, while an application keeps running.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::application::Application;
use super::{ALL, BACK_UP, Machines, RESTORE, api, are_whole};
use crate::network::in_own_thread;
use crate::skip;
use crate::support::{payloads, wait_until};
use crate::volume::Volume;

const VOLUME_BYTES: u64 = 1 << 30;

/// Publishes at all nodes while `work` runs. Returns the messages that all nodes had stored before `work` began.
fn under_load(work: impl FnOnce()) -> BTreeSet<String> {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    let (stored, is_over) = (Mutex::new(BTreeSet::new()), AtomicBool::new(false));
    let publish = |number: usize| {
        for count in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let message = format!("n{number} {count}");
            let answer = api(number).call("POST /v1/topics/load/messages?reach=3", &message);
            if answer.is_ok_and(|(status, _)| status == 201) {
                stored.lock().unwrap().insert(message);
            }
            thread::sleep(Duration::from_millis(5));
        }
    };
    thread::scope(|scope| {
        let _stop = Stop(&is_over);
        ALL.iter().for_each(|&number| _ = scope.spawn(move || publish(number)));
        wait_until("there are messages", || stored.lock().unwrap().len() >= 100);
        let before = stored.lock().unwrap().clone();
        work();
        before
    })
}

fn load_at(number: usize) -> BTreeSet<String> {
    let (mut messages, mut after) = (BTreeSet::new(), String::new());
    loop {
        let page = api(number).get(&format!("/v1/topics/load/messages?limit=1000{after}"));
        if payloads(&page).is_empty() {
            return messages;
        }
        messages.extend(payloads(&page));
        after = format!("&after={}", page["next"].as_str().unwrap());
    }
}

impl Machines {
    /// Returns a block for the backup with another name.
    fn for_backup(&self, words: &str, name: &str) -> String {
        self.take(words).replace("monday", name)
    }

    /// Lets each command of the restore fail in turn.
    fn fail_to_restore(&self, number: usize) {
        let restore = self.for_backup(RESTORE, "n1");
        let failing = ["mkdir", "mktemp", "cp", "chown", "sync", "find", "mv"];
        let failing = failing.map(|command| format!("{command}() {{ false; }}\n{restore}"));
        for block in [self.for_backup(RESTORE, "mistyped")].into_iter().chain(failing) {
            assert_eq!(self.paste(&[number], &block), [false], "{block}");
            assert_eq!(self.read(number, "pid"), "", "the node runs after {block}");
        }
    }
}

#[test]
fn three_daemons_under_load_are_backed_up_destroyed_and_restored() {
    in_own_thread(|| {
        let Some(machines) = Machines::start(3) else { return };
        if !skip::has_programs(&["node"]) {
            return;
        }
        machines.install();
        let set = |flag: &str| {
            machines.run(&[1], &format!("gossiperd set flags {flag} --reach 3 --timeout 100s"));
        };
        ["checkout off", "search on"].into_iter().for_each(set);
        let mut application = Application::start(&json!({ "topic": "flags" }));
        application.wait_for("flags", &json!({ "checkout": "off", "search": "on" }));

        assert_eq!(machines.paste(&[1], machines.take(BACK_UP)), [false], "nothing is mounted");
        machines.run(&[1], "test -z \"$(ls -A /mnt/backups)\"");
        let _backups = machines.mount_backups();
        let stored = under_load(|| {
            machines.back_up(ALL, &machines.for_backup(BACK_UP, "$(hostname)"));
            set("search off");
            application.wait_for("changes", &json!(["search=off"]));
            machines.start_over();
        });
        let are_restored = || {
            are_whole(ALL);
            for &number in ALL {
                assert!(load_at(number).is_superset(&stored), "n{number}");
                assert_eq!(api(number).expect(200, "GET /v1/topics/flags/keys/search", ""), "on");
            }
        };

        // One node's backup serves all nodes. The new n2 has a volume for its data, and n1 and n3 have no data folder.
        let _data = Volume::new(machines.cluster.path("n2/var/lib/gossiper"), VOLUME_BYTES);
        assert_eq!(machines.paste(ALL, &machines.for_backup(RESTORE, "n1")), [true; 3]);
        are_restored();
        application.wait_for("lost", &json!(["search"]));
        set("search off");
        machines.run(&[1], "gossiperd republish --all --reach 2 --timeout 100s");
        application.wait_for("current", &json!(true));

        // The second restore replaces data, also that of a node that has left, and deletes none of it.
        machines.follow(&[3], "gossiperd leave");
        machines.run(ALL, "systemctl stop gossiperd");
        let list = "find /var/lib/gossiper -name '*.log' -printf '%i %s %T@\\n' | sort";
        machines.run(ALL, &format!("{list} >segments; test -s segments"));
        machines.fail_to_restore(2);
        assert_eq!(machines.paste(ALL, &machines.for_backup(RESTORE, "$(hostname)")), [true; 3]);
        are_restored();
        machines.run(ALL, &format!("test -z \"$({list} | comm -13 - segments)\""));
        application.wait_for("lost", &json!(["checkout", "search"]));

        let seen = application.ask();
        assert_eq!(seen["flags"], json!({ "checkout": "off", "search": "off" }));
        let mut changes = seen["changes"].as_array().unwrap().iter();
        assert!(changes.all(|it| it == "search=off" || it == "checkout=off"), "{seen}");
    });
}
