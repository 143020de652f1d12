//! The holds that outlast pipelines and replacements, and the files that outlast a failed return.

use super::autoscaling::{CANARY, FLEET, mortal, rollout};
use super::revisions::{paste, staged, wait_until_good};
use super::*;
use crate::upgrade::{LATEST, daemon_of};

/// Boots the machine of a dead agent again, with a blank disk.
fn replace(agent: &mut Agent) {
    agent.kill();
    fs::remove_dir_all(&agent.folder).unwrap();
    fs::create_dir(&agent.folder).unwrap();
    agent.start();
}

fn remedies(node: &Node) -> Vec<String> {
    let overview = node.api.get("/v1/topics/t/rollout");
    let remedies = overview["remedies"].as_array().unwrap().iter();
    remedies.map(|it| it["arguments"][0].as_str().unwrap().into()).collect()
}

#[test]
fn a_pipeline_repeats_neither_a_value_nor_a_removal_and_says_how_a_person_can() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
    let agent = Agent::new(&cluster, "web", &[&node], &["--check=[ ! -e outage ]"]);
    wait_for_agents(&node, "t", 1);
    fs::create_dir(&folder).unwrap();
    cluster.write("source/a", "1");
    cluster.write("source/b", "1");
    let upload = ["upload", "t", &folder, "--prune", &url, WAIT];
    agent_lines(0, &upload);

    for (key, cure) in [("a", "gossiperd restore t a"), ("b", "gossiperd remove t b")] {
        match key {
            "a" => cluster.write("source/a", "2"),
            _ => fs::remove_file(cluster.path("source/b")).unwrap(),
        }
        cluster.write("outage", "");
        assert!(error_of(&upload).contains(cure));
        fs::remove_file(cluster.path("outage")).unwrap();
        let (count, error) = (node.api.payloads("t").len(), error_of(&upload));
        assert!(error.contains(&format!("not repeating {key} (held by web)")), "{error}");
        let file = stdout(&["export", "t", &url], "").join("\n");
        let import = run(&["import", "t", "--prune", &url, WAIT], file);
        assert_eq!(import.status.code(), Some(1));
        let by_person =
            run(&["upload", "t", &folder, "--prune", "--repeat", "--dry-run", &url], "").stderr;
        let by_person = String::from_utf8(by_person).unwrap();
        assert!(by_person.contains(&format!("{key} (held by web)\nThat releases")), "{by_person}");
        assert_eq!((node.api.payloads("t").len(), agent.file(key).unwrap()), (count, "1".into()));
        paste(&error, cure);
        agent_lines(0, &upload);
    }
    assert_eq!([agent.file("a"), agent.file("b")], [Some("2".into()), None]);
}

#[test]
fn a_correction_does_not_offer_to_repeat_the_change_that_it_replaces() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
    let mut agent = Agent::new(&cluster, "web", &[&node], &["--check=! grep -qs harmful web/*"]);
    wait_for_agents(&node, "t", 1);
    fs::create_dir(&folder).unwrap();
    ["corrected", "pruned"].iter().for_each(|it| cluster.write(&format!("source/{it}"), "harmful"));
    let upload = ["upload", "t", &folder, "--prune", &url];
    let notes =
        |flags: &[&str]| String::from_utf8(run(&[&upload, flags].concat(), "").stderr).unwrap();
    let both = "not repeating corrected (held by web)";
    assert!(notes(&[WAIT]).contains(both));
    // From now on, the agent's report keeps naming the rejected changes.
    agent.kill();
    assert!(notes(&["--dry-run"]).contains(both));

    cluster.write("source/corrected", "good");
    fs::remove_file(cluster.path("source/pruned")).unwrap();
    assert_eq!(notes(&["--dry-run"]), "dry run: 0 to add, 1 to change, 1 to remove, 0 unchanged\n");
    assert_eq!(notes(&[]), "0 added, 1 changed, 1 removed, 0 unchanged\n");
}

#[test]
fn a_change_that_kills_a_canary_and_its_replacement_waits_for_a_person() {
    kill_twice(GOSSIPERD);
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn released_agents_see_the_hold_of_a_replaced_canary() {
    kill_twice(&daemon_of(LATEST));
}

/// All agents but the mortal one run this program.
fn kill_twice(program: &str) {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
    set(&node, "site", "1");
    let other = |name, flags| Agent::of(Command::new(program), &cluster, name, &[&node], flags);
    let (mut victim, _canary) = (mortal(&cluster, &node), other("c", &CANARY[..]));
    let fleet = other("f", &FLEET);
    wait_for_state(&node, "canary", "applied", 2);
    wait_for_state(&node, "fleet", "applied", 1);
    wait_until_good(&node);
    fs::create_dir(&folder).unwrap();
    cluster.write("source/site", "deadly");
    let pipeline = ["upload", "t", &folder, WAIT, &url];
    assert!(error_of(&pipeline).contains("not repeating site (held by mortal)"));
    wait_until("the stage has the revision", || {
        let overview = node.api.get("/v1/topics/t/rollout");
        overview["stages"][0]["good"][0] == overview["revision"]
    });
    replace(&mut victim);
    victim.wait_for_file("site", Some("deadly"));
    wait_for_state(&node, "canary", "dead", 1);
    let error = error_of(&pipeline);
    assert_eq!(remedies(&node), ["rollback", "restore", "remove"]);
    assert_eq!(fleet.file("site").unwrap(), "1");
    paste(&error, "gossiperd restore");
    fleet.wait_for_file("site", Some("deadly"));
}

#[test]
fn a_replacement_ends_the_hold_of_its_name_with_a_soak_and_not_with_a_shutdown() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "site", "1");
    let (victim, _canary) = (mortal(&cluster, &node), staged(&cluster, &node, "c", &CANARY));
    let fleet = staged(&cluster, &node, "f", &FLEET);
    wait_for_state(&node, "canary", "applied", 2);
    wait_for_state(&node, "fleet", "applied", 1);
    set(&node, "site", "deadly");
    fleet.wait_for_log("has lost mortal");
    drop(victim);
    fs::remove_dir_all(cluster.path("mortal")).unwrap();

    cluster.write("mortal.down", "");
    let mut heir =
        staged(&cluster, &node, "mortal", &[&CANARY[..], &["--start-grace=1h"]].concat());
    heir.wait_for_file("site", Some("deadly"));
    heir.signal(Signal::TERM);
    heir.wait_for_log("leaves its report");
    heir.kill();
    wait_for_state(&node, "canary", "dead", 1);
    assert_eq!(fleet.file("site").unwrap(), "1");

    fs::remove_file(cluster.path("mortal.down")).unwrap();
    replace(&mut heir);
    fleet.wait_for_file("site", Some("deadly"));
}

#[test]
fn a_machine_that_shuts_down_during_its_first_check_withdraws_its_announcement() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "site", "1");
    let check = "--check=while echo; do sleep 0.1; done";
    let canary = staged(&cluster, &node, "c", &[&CANARY[..], &[check]].concat());
    canary.wait_for_file("site", Some("1"));
    wait_for_agents(&node, "t", 1);
    canary.signal(Signal::TERM);
    wait_for_agents(&node, "t", 0);
}

#[test]
fn a_machine_that_dies_at_the_gate_is_gone() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "site", "1");
    let check = "--check=while [ -e slow ]; do sleep 0.1; done";
    let _canary = staged(&cluster, &node, "c", &[&CANARY[..], &[check]].concat());
    let _fleet = staged(&cluster, &node, "f", &FLEET);
    let mut spot = staged(&cluster, &node, "spot", &[&FLEET[..], &["--dead-after=5s"]].concat());
    wait_for_state(&node, "fleet", "applied", 2);
    cluster.write("slow", "");
    set(&node, "site", "2");
    wait_for_state(&node, "fleet", "held", 2);
    spot.kill();
    fs::remove_file(cluster.path("slow")).unwrap();
    let file = stdout(&["export", "t", &url], "").join("\n");
    let lines = stdout(&["import", "t", WAIT, &url], file).join("\n");
    assert!(lines.contains("spot  fleet   gone"), "{lines}");
}

#[test]
fn after_a_failed_return_new_machines_and_a_rollback_get_the_files_that_work() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let start = |name: &str, flags: &[&str]| {
        let health = format!("--health=[ ! -e $(cat {name}/site).gone ]");
        Agent::new(&cluster, name, &[&node], &[&[&*health, "--health-every=150ms"], flags].concat())
    };
    set(&node, "site", "old");
    let old = [start("c", &CANARY), start("f", &FLEET)];
    wait_for_agents(&node, "t", 2);
    wait_until_good(&node);
    agent_lines(0, &["set", "t", "site", "new", WAIT, &url]);
    wait_until_good(&node);
    cluster.write("old.gone", "");
    agent_lines(1, &["set", "t", "site", "old", WAIT, &url]);
    old.iter().for_each(|it| it.wait_for_file("site", Some("new")));

    let new = [start("c2", &CANARY), start("f2", &FLEET)];
    new.iter().for_each(|it| it.wait_for_file("site", Some("new")));
    let text = rollout(&node);
    assert!(text.contains("good at canary, fleet  (target of rollback)"), "{text}");
    assert_eq!(remedies(&node)[0], "rollback");
    agent_lines(0, &["rollback", "t", "--yes", WAIT, &url]);
    assert_eq!(stdout(&["get", "t", "site", &url], ""), ["new"]);
    wait_until_good(&node);
}

#[test]
fn a_bad_first_upload_is_offered_no_way_back_that_fails_or_drops_a_good_file() {
    for (files, way) in [(&["b"][..], "remove"), (&["a", "b", "c"], "upload")] {
        let cluster = Cluster::new();
        let node = cluster.node("a", &[]);
        let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
        let flags = [&CANARY[..], &["--check=[ ! -e outage ]"]].concat();
        let _agents = [staged(&cluster, &node, "c", &flags), staged(&cluster, &node, "f", &FLEET)];
        wait_for_agents(&node, "t", 2);
        fs::create_dir(&folder).unwrap();
        files.iter().for_each(|name| cluster.write(&format!("source/{name}"), "1"));
        cluster.write("outage", "");
        error_of(&["upload", "t", &folder, WAIT, &url]);
        assert_eq!(remedies(&node)[0], way, "{}", rollout(&node));
    }
}

#[test]
fn the_overview_and_the_metric_agree_about_an_agent_that_has_missed_a_change() {
    let (removal, expiring) =
        (&["remove", "t", "old"][..], &["set", "t", "new", "1", "--ttl=1h"][..]);
    for (flags, change) in [(&[][..], removal), (&CANARY, removal), (&CANARY, expiring)] {
        let cluster = Cluster::new();
        let node = cluster.node("a", &[]);
        let url = format!("--url={}", node.api.url());
        set(&node, "old", "1");
        set(&node, "site", "1");
        let mut agent =
            Agent::new(&cluster, "web", &[&node], &[flags, &["--dead-after=1h"]].concat());
        let stage = if flags.is_empty() { "" } else { "canary" };
        wait_for_state(&node, stage, "applied", 1);
        agent.kill();
        stdout(&[change, &[&url]].concat(), "");
        wait_for_state(&node, stage, "lagging", 1);
        assert!(rollout(&node).contains("lagging  web"));
    }
}
