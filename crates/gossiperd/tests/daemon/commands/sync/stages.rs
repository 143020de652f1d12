//! Stages, heartbeats, and what the commands and the metrics say about them.

use super::*;
use crate::support::TOKEN;

const CANARY: [&str; 4] = [
    "--stage=canary",
    "--health=! grep -qs sick web1/*",
    "--health-every=100ms",
    "--dead-after=2s",
];
const FLEET: [&str; 3] = ["--stage=fleet", "--after=canary", "--soak=500ms"];

#[test]
fn a_silent_or_empty_stage_holds_changes_removals_and_expiries_but_no_undo() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let mut canary = Agent::new(&cluster, "web1", &[&node], &CANARY);
    let fleet = Agent::new(&cluster, "web2", &[&node], &FLEET);
    wait_for_agents(&node, "t", 2);
    set(&node, "other", "1");
    for value in ["1", "2"] {
        let lines = agent_lines(0, &["set", "t", "k", value, WAIT, &url]);
        assert!(
            lines.starts_with("web1  canary  applied") && lines.contains("web2  fleet   applied")
        );
    }
    wait_for_state(&node, "fleet", "applied", 1);

    canary.kill();
    wait_for_state(&node, "canary", "dead", 1);
    stdout(&["restore", "t", "k", &url], "");
    fleet.wait_for_file("k", Some("1"));
    stdout(&["remove", "t", "other", &url], "");
    fleet.wait_for_log(
        "no heartbeat of web1. If an agent is gone for good: gossiperd remove t.applied web1",
    );
    stdout(&["remove", "t.applied", "web1", &url], "");
    fleet.wait_for_log("the stage canary has no agent");
    wait_for_state(&node, "fleet", "held", 1);
    let lines = agent_lines(1, &["set", "t", "k", "3", "--wait-applied=1s", &url]);
    assert!(lines.starts_with("web2  fleet  held: the stage canary has no agent"), "{lines}");
    assert_eq!([fleet.file("k").unwrap(), fleet.file("other").unwrap()], ["1", "1"]);

    agent_lines(0, &["override", "t", WAIT, &url]);
    assert_eq!((fleet.file("k").unwrap(), fleet.file("other")), ("3".into(), None));
    // The override was for one change. Here, that is the end of a TTL.
    stdout(&["set", "t", "k", "3", "--ttl=1ms", &url], "");
    wait_for_state(&node, "fleet", "held", 1);
    for value in ["4", "5", "6", "7"] {
        let reports = || node.api.payloads("t.applied").len();
        let count = reports();
        set(&node, "new", value);
        wait_until("the agent has seen it", || reports() > count);
    }
    fleet.wait_for_log("New changes have restarted the rollout");
    assert!(node.api.metric("gossiper_rollout_restarts{topic=\"t\",stage=\"fleet\"}") >= 3.0);
    assert_eq!((fleet.file("k").unwrap(), fleet.file("new")), ("3".into(), None));
}

#[test]
fn a_new_machine_gets_what_the_canary_has_gone_back_to() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let _canary =
        Agent::new(&cluster, "web1", &[&node], &[&CANARY[..], &["--soak=500ms"]].concat());
    wait_for_agents(&node, "t", 1);
    agent_lines(0, &["set", "t", "k", "good", WAIT, &url]);
    let folder = cluster.path("once");
    let once = || {
        _ = fs::remove_dir_all(&folder);
        fs::create_dir(&folder).unwrap();
        let output = run(
            &[&["sync", "t", &folder, "--once", "--timeout=2m", &url], &FLEET[..]].concat(),
            "",
        );
        (output.status.success(), fs::read_to_string(format!("{folder}/k")).unwrap_or_default())
    };
    wait_until("a heartbeat has the soak time", || once() == (true, "good".into()));

    let lines = agent_lines(1, &["set", "t", "k", "sick", WAIT, &url]);
    assert!(lines.ends_with("(it has gone back to the previous files)"), "{lines}");
    wait_for_state(&node, "canary", "failed", 1);
    wait_until("it falls back", || {
        let (is_in_place, value) = once();
        assert!(!is_in_place && value != "sick");
        value == "good"
    });
    wait_for_agents(&node, "t", 1);
}

#[test]
fn an_agent_whose_token_is_older_than_heartbeats_works_and_only_lags_when_it_dies() {
    let cluster = Cluster::new();
    cluster.write(
        "token",
        &format!("token {TOKEN}\nadmin >\ntoken old-agents\nread t t.applied\nwrite t.applied"),
    );
    cluster.write("agent.token", "old-agents");
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    let mut agent = Agent::new(&cluster, "web", &[&node], &["--token-file=agent.token"]);
    set(&node, "k", "1");
    agent.wait_for_log("sends no heartbeats");
    agent.wait_for_file("k", Some("1"));
    wait_for_state(&node, "", "applied", 1);
    assert!(node.api.metric("gossiper_http_errors_total{status=\"403\"}") < 1.0);
    agent.kill();
    set(&node, "k", "2");
    wait_for_state(&node, "", "lagging", 1);

    let (folder, token) = (cluster.path("new"), cluster.path("agent.token"));
    fs::create_dir(&folder).unwrap();
    let error = error_of(&[
        "sync",
        "t",
        &folder,
        "--stage=a",
        // An agent that has files would keep trying.
        "--check=false",
        "--token-file",
        &token,
        "--url",
        &node.api.url(),
    ]);
    assert!(
        error.contains("--stage needs to send heartbeats") && error.contains("t.alive"),
        "{error}"
    );
}

#[test]
fn waiting_fails_while_two_running_agents_have_one_name() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let _first = Agent::new(&cluster, "web", &[&node], &["--dead-after=1h"]);
    fs::create_dir(cluster.path("other")).unwrap();
    let (mut second, _) = crate::support::start(&[
        "sync",
        "t",
        &cluster.path("other"),
        "--name=web",
        "--dead-after=1h",
        &url,
    ]);
    let heartbeats = || node.api.get("/v1/topics/t.alive/keys")["keys"].as_array().unwrap().len();
    wait_until("both run", || heartbeats() == 2);
    wait_for_agents(&node, "t", 1);
    let error = error_of(&["set", "t", "k", "1", WAIT, &url]);
    assert!(error.contains("give each its own --name"), "{error}");
    kill_process(Pid::from_child(&second.0), Signal::TERM).unwrap();
    assert!(second.0.wait().unwrap().success());
    wait_until("it has said so", || heartbeats() == 1);
}
