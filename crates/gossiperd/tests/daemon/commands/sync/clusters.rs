//! Folders of another cluster, and clusters that were restored from a backup.

use super::*;

impl Agent {
    fn wait_until_it_knows_its_cluster(&self) {
        let state = || self.file(".gossiper-sync/state").unwrap_or_default();
        wait_until("the folder has its cluster", || state().contains("\"cluster\":[\""));
    }
}

/// Until then, an agent can't tell whether the node is foreign.
fn wait_until_caught_up(node: &Node) {
    wait_until("it has caught up", || {
        node.api.metric("gossiper_status{status=\"caught_up\"}") > 0.0
    });
}

#[test]
fn the_folder_of_another_cluster_needs_take_over() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let (production, staging) = (cluster.node("a", &[]), other.node("a", &[]));
    let url = format!("--url={}", production.api.url());
    set(&production, "site", "production");
    set(&staging, "site", "staging");
    set(&staging, "debug", "on");
    let agent = Agent::new(&cluster, "web", &[&staging], &[]);
    wait_for_state(&staging, "", "applied", 1);
    agent.wait_until_it_knows_its_cluster();
    wait_until_caught_up(&production);
    drop(agent);
    cluster.write("web/by-hand", "mine");

    let agent = Agent::new(&cluster, "web", &[&production], &[]);
    wait_for_state(&production, "", "failed", 1);
    let lines = agent_lines(1, &["set", "t", "new", "1", WAIT, &url]);
    assert!(lines.contains("failed: the folder is from another cluster"), "{lines}");
    assert_eq!((agent.file("site").unwrap(), agent.file("new")), ("staging".into(), None));
    drop(agent);

    let agent = Agent::new(&cluster, "web", &[&production], &["--take-over"]);
    wait_for_state(&production, "", "applied", 1);
    let files = ["site", "debug", "new", "by-hand"].map(|key| agent.file(key).unwrap_or_default());
    assert_eq!(files, ["production", "", "1", "mine"]);
    drop(agent);
    let _agent = Agent::new(&cluster, "web", &[&production], &[]);
    agent_lines(0, &["set", "t", "new", "2", WAIT, &url]);
}

#[test]
fn a_running_agent_that_fails_over_to_another_cluster_waits_for_its_own() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let (mut own, mut foreign) = (cluster.node("a", &[]), other.node("a", &[]));
    set(&own, "site", "own");
    let agent = Agent::new(&cluster, "web", &[&own], &[]);
    wait_for_state(&own, "", "applied", 1);
    agent.wait_until_it_knows_its_cluster();
    set(&foreign, "site", "foreign");
    agent.signal(Signal::STOP);
    own.kill();
    foreign.set_flag("--http", Some(&own.api.0));
    foreign.start();
    wait_until_caught_up(&foreign);
    agent.signal(Signal::CONT);
    wait_for_state(&foreign, "", "failed", 1);
    assert_eq!(agent.file("site").unwrap(), "own");
    foreign.kill();
    own.start();
    set(&own, "site", "newer");
    agent.wait_for_file("site", Some("newer"));
}

#[test]
fn agents_name_the_changes_that_a_restored_cluster_lacks_and_follow_new_writes() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let mut agents = ["running", "restarted"].map(|name| Agent::new(&cluster, name, &[&node], &[]));
    wait_for_agents(&node, "t", 2);
    for key in ["changed", "removed", "same"] {
        agent_lines(0, &["set", "t", key, "1", WAIT, &url]);
    }
    stdout(&["backup", "--data", &cluster.path("a"), &cluster.path("backup")], "");
    set(&node, "changed", "2");
    set(&node, "added", "2");
    agent_lines(0, &["remove", "t", "removed", WAIT, &url]);
    agents[1].kill();
    node.kill();
    fs::remove_dir_all(&node.data).unwrap();
    fs::rename(cluster.path("backup"), &node.data).unwrap();
    node.start();
    agents[1].start();

    let files = |agent: &Agent| {
        ["changed", "removed", "added"].map(|key| agent.file(key).unwrap_or_default())
    };
    for agent in &agents {
        for key in ["changed", "removed"] {
            agent.wait_for_log(&format!(
                "{key:?} isn't applied: the agent has a later change than the cluster"
            ));
        }
        agent.wait_for_log("To keep that change, first copy the agent's folder");
        agent.wait_for_log("`gossiperd republish t` discards the change");
        agent.wait_for_log("\"added\" isn't applied");
        assert_eq!(files(agent), ["2", "", "2"]);
    }
    wait_for_state(&node, "", "failed", 2);
    stdout(&["republish", "t", &url], "");
    agents.iter().for_each(|agent| agent.wait_for_log("added stays"));
    agents.iter().for_each(|agent| agent.wait_for_log("To keep the value, set the key"));
    stdout(&["remove", "t", "added", &url], "");
    wait_for_state(&node, "", "applied", 2);
    assert!(agents.iter().all(|agent| files(agent) == ["1", "1", ""]));
}
