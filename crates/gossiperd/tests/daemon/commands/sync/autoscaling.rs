//! Machines that boot and die during rollouts. The agents' simulation covers the orders in which that can happen.

use super::revisions::{paste, staged, wait_until_good};
use super::*;
use crate::upgrade::{LATEST, daemon_of};

pub(super) const CANARY: [&str; 3] = ["--stage=canary", "--soak=300ms", "--deregister"];
pub(super) const FLEET: [&str; 4] =
    ["--stage=fleet", "--after=canary", "--soak=300ms", "--deregister"];

/// A canary whose death shows soon. A file that says `deadly` kills it before it can report again.
pub(super) fn mortal(cluster: &Cluster, node: &Node) -> Agent {
    let reload = "--reload=if grep -qs deadly mortal/*; then kill -9 $PPID; fi";
    staged(cluster, node, "mortal", &[&CANARY[..], &["--dead-after=5s", reload]].concat())
}

pub(super) fn rollout(node: &Node) -> String {
    stdout(&["rollout", "t", "--url", &node.api.url()], "").join("\n")
}

#[test]
fn a_machine_that_is_killed_with_proven_files_is_named_and_holds_nothing() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "site", "1");
    let (mut victim, _canary) = (mortal(&cluster, &node), staged(&cluster, &node, "c", &CANARY));
    let fleet = staged(&cluster, &node, "f", &FLEET);
    wait_for_agents(&node, "t", 3);
    wait_for_state(&node, "canary", "applied", 2);
    victim.kill();
    let lines = agent_lines(0, &["set", "t", "site", "2", WAIT, &url]);
    assert!(lines.contains("mortal  canary  gone:"), "{lines}");
    assert_eq!(fleet.file("site").unwrap(), "2");
    wait_for_state(&node, "canary", "gone", 1);
    assert!(rollout(&node).contains("gone     mortal"));
    assert_eq!(
        node.api.get("/v1/topics/t.applied/keys?prefix=mortal")["keys"][0]["lifetime_ms"],
        300_000
    );
}

#[test]
fn a_file_that_kills_a_canary_is_held_in_each_revision_until_the_upload_is_repeated() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("source"));
    set(&node, "site", "1");
    let _canaries = [mortal(&cluster, &node), staged(&cluster, &node, "c", &CANARY)];
    let fleet = staged(&cluster, &node, "f", &FLEET);
    wait_for_state(&node, "canary", "applied", 2);
    wait_for_state(&node, "fleet", "applied", 1);
    fs::create_dir(&folder).unwrap();
    let upload = ["upload", "t", &folder, WAIT, &url];
    for (file, text) in [("source/site", "deadly"), ("source/other", "fine")] {
        cluster.write(file, text);
        let lines = agent_lines(1, &upload);
        assert!(lines.contains("mortal  canary  dead: it hadn't proven"), "{lines}");
    }
    fleet.wait_for_log("has lost mortal, which died before it had proven site");
    wait_for_state(&node, "canary", "dead", 1);
    let overview = node.api.get("/v1/topics/t/rollout");
    assert_eq!(overview["stages"][0]["revision"], overview["revision"]);
    assert_eq!(overview["stages"][0]["different_files"], 0);
    let lines = agent_lines(1, &["set", "t", "third", "1", "--wait-applied=500ms", &url]);
    assert!(lines.contains("mortal  canary  dead: it died before it had proven site"), "{lines}");
    assert!(rollout(&node).contains("repeat it:\n  gossiperd restore t site"));
    assert_eq!(fleet.file("site").unwrap(), "1");
    agent_lines(1, &upload);
    assert_eq!(fleet.file("site").unwrap(), "1");
    agent_lines(0, &[&upload[..], &["--repeat"]].concat());
    assert_eq!(fleet.file("site").unwrap(), "deadly");
    wait_for_state(&node, "canary", "gone", 1);
}

#[test]
fn a_rollback_reaches_a_stage_of_new_machines_and_the_undone_revision_needs_its_soaks() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let old = [staged(&cluster, &node, "c", &CANARY), staged(&cluster, &node, "f", &FLEET)];
    wait_for_agents(&node, "t", 2);
    for value in ["good", "harmful"] {
        set(&node, "site", value);
        wait_until_good(&node);
    }
    let text = rollout(&node);
    assert!(
        text.contains("good at canary, fleet  (current)") && text.contains("(target of rollback)"),
        "{text}"
    );
    drop(old);
    let new = staged(&cluster, &node, "new", &FLEET);
    new.wait_for_file("site", Some("harmful"));
    stdout(&["rollback", "t", "--yes", &url], "");
    new.wait_for_file("site", Some("good"));
    set(&node, "site", "harmful");
    new.wait_for_log("held: the stage canary");
    assert_eq!(new.file("site").unwrap(), "good");
}

#[test]
fn broken_machines_that_were_killed_before_a_deploy_do_not_hold_its_rollback() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "site", "good");
    set(&node, "unchanged", "1");
    let (mut sick, mut canary) = (mortal(&cluster, &node), staged(&cluster, &node, "c", &CANARY));
    let fleet = staged(&cluster, &node, "f", &FLEET);
    wait_for_state(&node, "canary", "applied", 2);
    wait_for_state(&node, "fleet", "applied", 1);
    wait_until_good(&node);
    cluster.write("mortal.down", "");
    let flags = [&CANARY[..], &["--dead-after=5s", "--check=false"]].concat();
    let mut empty = staged(&cluster, &node, "empty", &flags);
    wait_for_state(&node, "canary", "failed", 2);
    sick.kill();
    empty.kill();
    agent_lines(0, &["set", "t", "site", "harmful", WAIT, &url]);
    canary.kill();
    stdout(&["rollback", "t", "--yes", &url], "");
    fleet.wait_for_file("site", Some("good"));
}

#[test]
fn a_change_that_has_failed_on_a_replaced_machine_becomes_good_when_it_is_repeated() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "site", "1");
    let flags = ["--health=! grep -q 2 old/site", "--health-every=150ms", "--dead-after=5s"];
    let mut old = Agent::new(&cluster, "old", &[&node], &[CANARY, flags].concat());
    wait_for_agents(&node, "t", 1);
    wait_until_good(&node);
    agent_lines(1, &["set", "t", "site", "2", WAIT, &url]);
    old.wait_for_file("site", Some("1"));
    old.kill();
    let _new = staged(&cluster, &node, "new", &CANARY);
    wait_until("the replacement stays away", || rollout(&node).contains("at another machine"));
    let text = rollout(&node);
    assert!(text.contains("Only old has failed"), "{text}");
    paste(&text, "gossiperd restore");
    wait_until_good(&node);
}

#[test]
fn a_dead_agent_without_a_stage_does_not_outvote_its_replacement() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "site", "1");
    let flags = ["--deregister", "--dead-after=3s", "--check=false"];
    let mut old = staged(&cluster, &node, "old", &flags);
    wait_for_state(&node, "", "failed", 1);
    old.kill();
    wait_until("it is dead", || rollout(&node).contains("dead     old"));
    let _new = staged(&cluster, &node, "new", &["--soak=300ms"]);
    wait_until_good(&node);
}

#[test]
fn a_new_machine_outlasts_a_failing_check_and_a_service_that_starts_late() {
    for stage in [&[][..], &CANARY] {
        let cluster = Cluster::new();
        let node = cluster.node("a", &[]);
        let url = format!("--url={}", node.api.url());
        set(&node, "site", "1");
        let flags = ["--check=[ -e dns ]", "--reload=[ -e up ]", "--start-grace=1h"];
        let agent = Agent::new(&cluster, "web", &[&node], &[stage, &flags].concat());
        wait_until("the check has failed", || rollout(&node).contains("failed   web"));
        cluster.write("dns", "");
        agent.wait_for_log("may still be starting");
        wait_until("the change is pending", || rollout(&node).contains("lagging  web"));
        let impatient = ["set", "t", "site", "2", "--wait-applied=500ms", &url];
        assert!(agent_lines(1, &impatient).contains("still starting"));
        assert!(error_of(&impatient).contains("can still spread"));
        cluster.write("up", "");
        agent_lines(0, &["set", "t", "site", "3", WAIT, &url]);
        fs::remove_file(cluster.path("up")).unwrap();
        assert!(agent_lines(1, &["set", "t", "site", "4", WAIT, &url]).contains("failed: reload"));
    }
}

#[test]
fn the_failure_of_one_machine_stops_a_change_until_the_offered_command_repeats_it() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "site", "1");
    let _canary = staged(&cluster, &node, "c", &[&CANARY[..], &["--check=[ ! -e blip ]"]].concat());
    let fleet = staged(&cluster, &node, "f", &FLEET);
    wait_for_agents(&node, "t", 2);
    wait_until_good(&node);
    cluster.write("blip", "");
    wait_until("the fleet confirms in time", || {
        error_of(&["set", "t", "site", "2", WAIT, &url]).contains("won't spread")
    });
    fs::remove_file(cluster.path("blip")).unwrap();
    paste(&rollout(&node), "gossiperd restore");
    fleet.wait_for_file("site", Some("2"));
}

#[test]
fn an_override_says_what_it_does_to_unhealthy_agents() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let warning = || String::from_utf8(run(&["override", "t", &url], "").stderr).unwrap();
    set(&node, "site", "1");
    warning();
    let fleet = staged(&cluster, &node, "f", &FLEET);
    wait_for_state(&node, "fleet", "applied", 1);
    cluster.write("f.down", "");
    wait_for_state(&node, "fleet", "failed", 1);
    assert!(warning().contains("unhealthy with the very files"));
    set(&node, "site", "2");
    assert!(warning().contains("they take the new files, but won't roll them back"));
    fleet.wait_for_file("site", Some("2"));
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn released_agents_and_nodes_share_stages_with_machines_that_come_and_go() {
    let cluster = Cluster::new();
    let node = cluster.node_of(&daemon_of(LATEST), "a", &[]);
    let url = format!("--url={}", node.api.url());
    let old =
        |name, flags| Agent::of(Command::new(daemon_of(LATEST)), &cluster, name, &[&node], flags);
    let (_old_canary, old_fleet) = (old("oc", &CANARY[..]), old("of", &FLEET));
    let (mut victim, fleet) = (mortal(&cluster, &node), staged(&cluster, &node, "f", &FLEET));
    wait_for_agents(&node, "t", 4);
    agent_lines(0, &["set", "t", "site", "1", WAIT, &url]);
    victim.kill();
    set(&node, "site", "2");
    fleet.wait_for_file("site", Some("2"));
    old_fleet.wait_for_file("site", Some("2"));
}
