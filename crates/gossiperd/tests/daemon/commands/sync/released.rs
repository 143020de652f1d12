//! Agents, their folders, and `--wait-applied`, beside those of the latest release.

use super::*;
use crate::upgrade::{LATEST, daemon_of};

/// An agent of version 0.4.1 has written this for the file `site` with the text `1`, and for a removed key.
const STATE: &str = include_str!("state-0.4.1.json");

#[test]
fn the_folder_of_version_0_4_1_opens_and_its_files_are_still_owned() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    fs::create_dir_all(cluster.path("web/.gossiper-sync")).unwrap();
    cluster.write("web/.gossiper-sync/state", STATE);
    cluster.write("web/site", "1");
    set(&node, "site", "2");
    Agent::new(&cluster, "web", &[&node], &[]).wait_for_file("site", Some("2"));
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn the_released_agent_and_this_one_take_turns_in_one_folder() {
    let old = || Command::new(daemon_of(LATEST));
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    for round in 0..4 {
        let flags = ["--stage=canary", "--health=true", "--soak=100ms", "--health-every=100ms"];
        let agent = match round % 2 {
            0 => Agent::of(old(), &cluster, "web", &[&node], &[]),
            _ => Agent::new(&cluster, "web", &[&node], &flags),
        };
        wait_for_agents(&node, "t", 1);
        agent_lines(0, &["set", "t", "site", &round.to_string(), WAIT, &url]);
        agent_lines(0, &["set", "t", &format!("d/{round}"), "1", WAIT, &url]);
        agent_lines(0, &["remove", "t", &format!("d/{}", round - 1), WAIT, &url]);
        assert_eq!(agent.file("site").unwrap(), round.to_string());
        assert_eq!(fs::read_dir(agent.folder.join("d")).unwrap().count(), 1);
    }
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn released_agents_commands_and_nodes_work_beside_stages() {
    let old = || Command::new(daemon_of(LATEST));
    let cluster = Cluster::new();
    let node = cluster.node_of(&daemon_of(LATEST), "a", &[]);
    let url = format!("--url={}", node.api.url());
    let health = ["--stage=canary", "--health=! grep -qs sick canary/*", "--health-every=100ms"];
    let mut canary = Agent::new(&cluster, "canary", &[&node], &health);
    let fleet = Agent::new(
        &cluster,
        "fleet",
        &[&node],
        &["--stage=fleet", "--after=canary", "--soak=500ms"],
    );
    let unstaged = Agent::of(old(), &cluster, "old", &[&node], &[]);
    wait_for_agents(&node, "t", 3);
    let old_set = |value: &str, wait: &str| {
        let output = old().args(["set", "t", "k", value, wait, &url]).output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    };
    let (is_applied, lines) = old_set("1", WAIT);
    assert!(is_applied && lines.matches("applied after").count() == 3, "{lines}");
    assert_eq!(fleet.file("k").unwrap(), "1");

    let (is_applied, lines) = old_set("sick", "--wait-applied=2s");
    assert!(!is_applied && !lines.contains("fleet   applied"), "{lines}");
    unstaged.wait_for_file("k", Some("sick"));
    fleet.wait_for_log("has failed at canary");

    canary.kill();
    stdout(&["remove", "t.applied", "canary", &url], "");
    set(&node, "k", "2");
    agent_lines(0, &["override", "t", WAIT, &url]);
    assert_eq!([fleet.file("k").unwrap(), unstaged.file("k").unwrap()], ["2", "2"]);
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn the_released_agent_takes_over_a_large_folder_after_a_crash() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let lines = (0..520).map(|key| format!("{{\"key\":\"{key}\",\"payload\":\"0\"}}\n"));
    stdout(&["import", "t", &url], String::from_iter(lines));
    for (round, program) in [GOSSIPERD, &daemon_of(LATEST), GOSSIPERD].into_iter().enumerate() {
        let _agent = Agent::of(Command::new(program), &cluster, "web", &[&node], &[]);
        wait_for_agents(&node, "t", 1);
        // An agent refuses to replace a file unless it has the newest record of that file.
        for key in ["7", "new/file"] {
            agent_lines(0, &["set", "t", key, &format!("round {round}"), WAIT, &url]);
        }
    }
}
