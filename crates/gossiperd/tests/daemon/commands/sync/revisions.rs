//! The revisions that the cluster keeps, and the commands for the person on call.

use std::io::Write as _;
use std::process::Stdio;

use serde_json::{Value, json};

use super::*;
use crate::skip::find_program;
use crate::support::TOKEN;
use crate::upgrade::{LATEST, daemon_of};

/// An agent that is unhealthy while a file says `sick`, or while the file `NAME.down` exists.
pub(super) fn staged(cluster: &Cluster, node: &Node, name: &str, flags: &[&str]) -> Agent {
    let health = format!("--health=[ ! -e {name}.down ] && ! grep -qs sick {name}/*");
    Agent::new(cluster, name, &[node], &[&[&*health, "--health-every=150ms"], flags].concat())
}

const CANARY: [&str; 2] = ["--stage=canary", "--soak=300ms"];
const FLEET: [&str; 3] = ["--stage=fleet", "--after=canary", "--soak=300ms"];

fn overview(node: &Node) -> Value {
    node.api.get("/v1/topics/t/rollout")
}

pub(super) fn wait_until_good(node: &Node) {
    wait_until("all stages have recorded the revision", || {
        let it = overview(node);
        it["stages"].as_array().unwrap().iter().all(|stage| stage["good"][0] == it["revision"])
    });
}

/// Says what an agent would say about the topic's revision, and returns its id.
pub(super) fn prove(node: &Node) -> String {
    let keys = node.api.get("/v1/topics/t/keys?limit=1000");
    let version =
        keys["keys"].as_array().unwrap().iter().filter_map(|it| it["version"].as_u64()).max();
    let revision = overview(node)["revision"].take();
    let claim =
        json!({ "stage": "fleet", "runs": [revision, version], "good": [revision, version] });
    assert_eq!(
        node.api.expect(200, "POST /v1/topics/t/revisions", &claim.to_string())["complete"],
        true
    );
    revision.as_str().unwrap().into()
}

/// Runs a command that another one has printed.
pub(super) fn paste(text: &str, start: &str) {
    let line = text
        .lines()
        .find(|it| it.trim_start().starts_with(start))
        .unwrap_or_else(|| panic!("{text}"));
    let words = shlex::split(line).unwrap();
    stdout(&Vec::from_iter(words[1..].iter().map(String::as_str)), "");
}

#[test]
fn the_person_on_call_sees_what_holds_a_change_and_returns_the_topic() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "site", "1");
    let (mut canary, fleet) =
        (staged(&cluster, &node, "c", &CANARY), staged(&cluster, &node, "f", &FLEET));
    wait_for_agents(&node, "t", 2);
    wait_until_good(&node);
    for (key, value) in [("site", "sick"), ("block list", "urgent")] {
        agent_lines(1, &["set", "t", key, value, WAIT, &url]);
    }
    wait_until("the fleet has noticed", || {
        stdout(&["rollout", "t", &url], "")
            .iter()
            .any(|it| it.contains("held     f: the stage canary has failed at c"))
    });
    let text = stdout(&["rollout", "t", &url], "").join("\n");
    for part in [
        "failed   c: health:",
        "site (changed, rejected)",
        "\"block list\" (added)",
        "  gossiperd rollback t --url",
    ] {
        assert!(text.contains(part), "{text}");
    }
    let json: Value = stdout(&["rollout", "t", "--json", &url], "")[0].parse().unwrap();
    assert_eq!(json["rollback"], json["stages"][1]["revision"]);

    let (count, error) = (node.api.payloads("t").len(), error_of(&["override", "t", &url]));
    assert!(
        error.contains("site: at c, health:")
            && error.contains("t --force")
            && !error.contains("block"),
        "{error}"
    );
    assert!(error_of(&["rollback", "t", &url]).contains("add --yes"));
    assert_eq!(node.api.payloads("t").len(), count);
    // The second command can come before the canary has reported on the first.
    canary.signal(Signal::STOP);
    paste(&error, "gossiperd restore");
    paste(&error, "gossiperd override");
    canary.signal(Signal::CONT);
    fleet.wait_for_file("block list", Some("urgent"));
    wait_until_good(&node);

    canary.kill();
    assert_eq!(stdout(&["rollback", "t", "--yes", &url], "")[0], "- \"block list\": (6 bytes)");
    assert!(error_of(&["rollback", "t", "--yes", &url]).contains("keeps no other revision"));
    fleet.wait_for_file("block list", None);
    // The dead canary's heartbeat still vouches for the undone revision.
    wait_for_state(&node, "fleet", "applied", 1);
    set(&node, "block%20list", "urgent");
    wait_for_state(&node, "fleet", "held", 1);
    let new = staged(&cluster, &node, "new", &FLEET);
    new.wait_for_file("site", Some("1"));
    assert_eq!([new.file("block list"), fleet.file("block list")], [None, None]);
}

#[test]
fn nobody_is_told_to_remove_the_report_of_a_dead_agent_that_has_rejected_the_topics_values() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "site", "1");
    let mut canary = staged(&cluster, &node, "c", &[CANARY[0], CANARY[1], "--dead-after=2s"]);
    wait_for_agents(&node, "t", 1);
    wait_until_good(&node);
    set(&node, "site", "sick");
    wait_for_state(&node, "canary", "failed", 1);
    canary.wait_for_file("site", Some("1"));
    wait_until("the value is rejected", || overview(&node)["rejected"][0]["key"] == "site");
    canary.kill();
    wait_for_state(&node, "canary", "dead", 1);
    let text = stdout(&["rollout", "t", &url], "").join("\n");
    assert!(text.contains("c: health:") && text.contains("gossiperd rollback t"), "{text}");
    assert!(!text.contains("gossiperd remove"), "{text}");

    stdout(&["rollback", "t", "--yes", &url], "");
    let text = stdout(&["rollout", "t", &url], "").join("\n");
    assert!(text.contains("gossiperd remove t.applied c"), "{text}");
}

#[test]
fn an_override_at_an_isolated_node_needs_force() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let url = format!("--url={}", nodes[0].api.url());
    set(&nodes[0], "site", "1");
    nodes[1].kill();
    wait_until("the node is isolated", || {
        error_of(&["get", "t", "nothing", &url]).contains("isolated")
    });
    wait_until("the override is refused for that reason", || {
        let error = error_of(&["override", "t", "--timeout=3s", &url]);
        error.contains("hasn't caught up") && error.contains("t --force")
    });
    assert_eq!(nodes[0].api.payloads("t").len(), 1);
    assert!(run(&["override", "t", "--force", &url], "").status.success());
}

#[test]
fn two_good_revisions_outlast_the_retention_and_their_node_but_not_their_topic() {
    let cluster = Cluster::new();
    cluster.write("token", &format!("token {TOKEN}\nadmin >\ntoken reports\nread t.applied\nwrite t.applied\ntoken values\nread t"));
    let token = format!("--token-file={}", cluster.path("token"));
    let mut nodes = cluster.nodes(2, &[&token, "--retain-age=1s"]);
    (0..300).for_each(|it| set(&nodes[0], &format!("k{it}"), "same"));
    let ids = ["1", "2", "3"].map(|value| {
        set(&nodes[0], "site", value);
        prove(&nodes[0])
    });
    set(&nodes[0], "site", "unproven");
    let unproven = overview(&nodes[0])["revision"].take();
    set(&nodes[0], "site", "last");
    let version = &nodes[0].api.get("/v1/topics/t/history/site")["changes"][0]["version"];
    let claim = json!({ "stage": "fleet", "good": [unproven, version] }).to_string();
    assert_eq!(nodes[0].api.expect(200, "POST /v1/topics/t/revisions", &claim)["complete"], false);
    nodes[0].api.expect(400, "POST /v1/topics/t/revisions", r#"{"good":["../x",1]}"#);

    wait_until("only the kept values are left", || {
        let (mut values, mut after) = (Vec::new(), Some(String::new()));
        while let Some(position) = after {
            let page =
                nodes[1].api.get(&format!("/v1/topics/t/history/site?limit=1&after={position}"));
            values.push(page["changes"][0]["payload"].clone());
            after = page["next"].as_str().filter(|_| page["more"] == true).map(Into::into);
        }
        values == ["last", "3", "2"]
    });
    nodes[0].kill();
    let (api, files) = (&nodes[1].api, |id| format!("GET /v1/topics/t/revisions/{id}"));
    let status = |token: &str, request: &str| {
        api.raw(&format!("{request} HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n"))
            .next()
            .unwrap()[9..12]
            .to_owned()
    };
    assert_eq!(["values", "reports"].map(|it| status(it, &files(&ids[1]))), ["200", "403"]);
    assert_eq!(
        ["values", "reports"].map(|it| status(it, "POST /v1/topics/t/revisions")),
        ["403"; 2]
    );
    cluster.write("mine", TOKEN);
    let (url, token) =
        (format!("--url={}", api.url()), format!("--token-file={}", cluster.path("mine")));
    stdout(&["restore", "t", "site", &url, &token], "");
    stdout(&["rollback", "t", "--yes", &url, &token], "");
    assert_eq!(stdout(&["get", "t", "site", &url, &token], ""), ["2"]);
    assert_eq!(api.get("/v1/topics/t/revisions")["revisions"].as_array().unwrap().len(), 2);
    api.expect(200, "DELETE /v1/topics/t", "");
    api.expect(404, &files(&ids[1]), "");
    assert_eq!(api.get("/v1/topics/t/history/site")["changes"], json!([]));
}

#[test]
fn a_rollback_asks_and_refuses_if_the_topic_has_changed_since_the_diff() {
    let Some(script) = find_program(&["script"]) else { return };
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "site", "good");
    prove(&node);
    set(&node, "site", "bad");
    for (answer, code, value) in [("n\n", 1, "bad"), ("y\n", 4, "bad"), ("y\n", 0, "good")] {
        let (mut command, screen) = (Command::new(&script), cluster.path("screen"));
        command
            .args(["-qec", &format!("'{GOSSIPERD}' rollback t"), "/dev/null"])
            .env("GOSSIPERD_URL", node.api.url());
        let mut process = Process(
            command.stdin(Stdio::piped()).stdout(File::create(&screen).unwrap()).spawn().unwrap(),
        );
        wait_until("it asks", || fs::read_to_string(&screen).unwrap().contains("[y/N]"));
        if code == 4 {
            set(&node, "other", "1");
        }
        process.0.stdin.as_mut().unwrap().write_all(answer.as_bytes()).unwrap();
        assert_eq!(process.0.wait().unwrap().code(), Some(code));
        assert_eq!(node.api.call("GET /v1/topics/t/keys/site", "").unwrap().1, value);
    }
}

#[test]
fn an_interrupted_rollback_is_finished_by_naming_its_revision() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let [good, _] = ["good", "bad"].map(|value| {
        ["a", "b"].iter().for_each(|key| set(&node, key, value));
        prove(&node)
    });
    set(&node, "a", "good");
    assert!(error_of(&["rollback", "t", "--to=x", &url]).contains(&good[..8]));
    assert_eq!(
        stdout(&["rollback", "t", "--yes", "--to", &good[..8], &url], "")[0],
        "~ b: (3 bytes) -> (4 bytes)"
    );
}

#[test]
fn one_agent_without_a_stage_cannot_prove_what_the_others_have_rejected() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "site", "bad");
    let revision = overview(&node)["revision"].take();
    let version = &node.api.get("/v1/topics/t/history/site")["changes"][0]["version"];
    let claim = json!({ "good": [revision, version] }).to_string();
    let failed = json!({ "keys": {}, "errors": [], "rollout": { "rejections": [{ "revision": revision }] } });
    node.api.expect(200, "PUT /v1/topics/t.applied/keys/web", &failed.to_string());
    for count in [0, 1] {
        node.api.expect(200, "POST /v1/topics/t/revisions", &claim);
        assert_eq!(
            node.api.get("/v1/topics/t/revisions")["revisions"].as_array().unwrap().len(),
            count
        );
        node.api.expect(200, "DELETE /v1/topics/t.applied/keys/web", "");
    }
}

#[test]
fn a_failure_outlasts_an_agent_that_deregisters_until_the_import_is_repeated() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    set(&node, "site", "1");
    let picky = ["--stage=canary", "--deregister", "--check=! grep -qs 2 picky/*"];
    let mut picky = Agent::new(&cluster, "picky", &[&node], &picky);
    let (_canary, fleet) =
        (staged(&cluster, &node, "c", &CANARY), staged(&cluster, &node, "f", &FLEET));
    wait_for_agents(&node, "t", 3);
    wait_until_good(&node);
    let import = |flag| {
        run(&["import", "t", flag, WAIT, &url], r#"{"key":"site","payload":"2"}"#).status.code()
    };
    assert_eq!(import("--no-repeat"), Some(1));
    let process = &mut picky.process.as_mut().unwrap().0;
    kill_process(Pid::from_child(process), Signal::TERM).unwrap();
    assert!(process.wait().unwrap().success());
    wait_for_agents(&node, "t", 2);
    fleet.wait_for_log("that agent has left");
    assert_eq!(
        (fleet.file("site").unwrap(), &overview(&node)["rejected"][0]["key"]),
        ("1".into(), &json!("site"))
    );
    assert_eq!((import("--repeat"), fleet.file("site").unwrap()), (Some(0), "2".into()));
}

#[test]
fn waiting_notices_a_late_failure_and_names_mistakes_in_the_stages() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let canary = staged(&cluster, &node, "c", &CANARY);
    let check = "--check=until [ -e go ]; do echo; sleep 0.1; done";
    let fleet = staged(&cluster, &node, "f", &[&FLEET[..], &[check]].concat());
    wait_for_agents(&node, "t", 2);
    let lines = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| agent_lines(1, &["set", "t", "site", "1", WAIT, &url]));
        fleet.wait_for_file("site", Some("1"));
        cluster.write("c.down", "");
        wait_for_state(&node, "canary", "failed", 1);
        cluster.write("go", "");
        waiting.join().unwrap()
    });
    assert!(lines.contains("c  canary  failed: health:"), "{lines}");

    let _odd = Agent::new(&cluster, "odd", &[&node], &["--stage=canary", "--after=fleet"]);
    wait_for_agents(&node, "t", 3);
    let error = error_of(&["set", "t", "site", "2", "--wait-applied=1ms", &url]);
    for mistake in
        ["disagree about --after (none at c; --after fleet at odd)", "canary, fleet form a cycle"]
    {
        canary.wait_for_log(mistake);
        assert!(error.contains(mistake), "{error}");
    }
}

#[test]
fn an_agent_with_files_outlasts_a_missing_and_a_refused_token() {
    let cluster = Cluster::new();
    cluster.write("token", TOKEN);
    cluster.write("agent.token", TOKEN);
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    set(&node, "site", "1");
    let token = format!("--token-file={}", cluster.path("agent.token"));
    let mut agent = Agent::new(&cluster, "web", &[&node], &[&token, "--stage=canary"]);
    wait_for_state(&node, "canary", "applied", 1);
    agent.kill();
    cluster.write("agent.token", "revoked");
    let url = format!("--url={}", node.api.url());
    assert!(
        error_of(&["sync", "t", &cluster.path("web"), "--once", &token, &url]).contains("token")
    );
    fs::rename(cluster.path("agent.token"), cluster.path("away")).unwrap();
    agent.start();
    agent.wait_for_log("keeps trying");
    fs::rename(cluster.path("away"), cluster.path("agent.token")).unwrap();
    agent.wait_for_log("this isn't the API's token");
    cluster.write("agent.token", TOKEN);
    agent_lines(0, &["set", "t", "site", "2", WAIT, &token, &url]);
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn released_stages_and_these_wait_for_each_other_and_take_turns_in_their_folders() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let mut programs = [daemon_of(LATEST), GOSSIPERD.into()];
    for round in 0..3 {
        let agents = [(0, "c", &CANARY[..]), (1, "f", &FLEET)].map(|(at, name, flags)| {
            let health = format!("--health=! grep -qs sick {name}/*");
            let flags = [&[&*health, "--health-every=150ms"], flags].concat();
            Agent::of(Command::new(&programs[at]), &cluster, name, &[&node], &flags)
        });
        wait_for_agents(&node, "t", 2);
        if round > 0 {
            agents[0].wait_for_log("has gone back");
            assert!(!fs::read_to_string(&agents[0].log).unwrap().contains("wrote"));
        }
        agent_lines(0, &["set", "t", "site", &round.to_string(), WAIT, &url]);
        agent_lines(1, &["set", "t", "site", "sick", WAIT, &url]);
        assert!(error_of(&["override", "t", &url]).contains("site: at c"));
        assert!(agents.iter().all(|it| it.file("site") == Some(round.to_string())));
        programs.reverse();
    }
}
