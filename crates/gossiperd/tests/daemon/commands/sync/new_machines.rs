//! `--once`, `--ready-when-filled`, and checks that fail for a passing reason.

use std::os::unix::net::UnixDatagram;

use super::*;

#[test]
fn once_succeeds_only_if_all_files_are_in_place_and_leaves_no_trace() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let (url, folder) = (format!("--url={}", node.api.url()), cluster.path("web"));
    fs::create_dir(&folder).unwrap();
    let check = format!("--check=! grep -hs bad {folder}/*");
    let once = [
        "sync",
        "t",
        &folder,
        "--once",
        &check,
        "--hook-timeout=2m",
        "--gather=1ms",
        &url,
        "--timeout=2m",
    ];
    let file = || fs::read_to_string(format!("{folder}/k")).unwrap();
    let fails = |code: i32, reason: &str| {
        let output = run(&once, "");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
    };
    fails(1, "\"t\" has no values");
    set(&node, "k", "bad");
    fails(1, "not all files are in place: check: bad");
    set(&node, "k", "good");
    let output = run(&[&once[..], &["--health=false"]].concat(), "");
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("--once doesn't run --health"));
    assert_eq!(file(), "good");

    set(&node, "k", "bad");
    fails(5, "not all files are in place: check: bad (it keeps");
    fs::remove_dir_all(&folder).unwrap();
    fs::create_dir(&folder).unwrap();
    fails(5, "(it has fallen back to earlier files)");
    assert_eq!(file(), "good");
    assert_eq!(node.api.get("/v1/topics")["topics"].as_array().unwrap().len(), 1);
    node.kill();
    error_of(&[&once[..once.len() - 1], &["--timeout=1s"]].concat());
}

#[test]
fn a_new_machine_is_ready_after_its_check_and_before_its_reload() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    let manager = UnixDatagram::bind(cluster.path("notify")).unwrap();
    manager.set_nonblocking(true).unwrap();
    let is_ready = || manager.recv(&mut [0; 100]).is_ok();
    let mut command = Command::new(GOSSIPERD);
    command.env("NOTIFY_SOCKET", cluster.path("notify"));
    // As `systemctl reload` does, the reload waits for a service that waits for the agent.
    let reload = "--reload=until [ -e started ]; do echo; sleep 0.1; done";
    let flags = ["--ready-when-filled", "--check=! grep -qs bad web/*", reload];
    let mut agent = Agent::of(command, &cluster, "web", &[&node], &flags);
    wait_for_agents(&node, "t", 1);
    set(&node, "k", "bad");
    wait_for_state(&node, "", "failed", 1);
    assert!(!is_ready());
    set(&node, "k", "good");
    wait_until("it is ready", is_ready);
    assert_eq!(agent.file("k").unwrap(), "good");

    cluster.write("started", "");
    agent.kill();
    node.kill();
    agent.start();
    wait_until("it is ready without a node", is_ready);
}

#[test]
fn a_new_machine_is_ready_at_an_isolated_node_that_has_been_current_before_its_restart() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    nodes.iter().for_each(|it| it.api.wait_until_ready());
    set(&nodes[0], "k", "good");
    nodes.iter_mut().for_each(|it| it.kill());
    nodes[0].start();
    let manager = UnixDatagram::bind(cluster.path("notify")).unwrap();
    manager.set_nonblocking(true).unwrap();
    let mut command = Command::new(GOSSIPERD);
    command.env("NOTIFY_SOCKET", cluster.path("notify"));
    let flags = ["--ready-when-filled", "--check=true", "--deregister"];
    let agent = Agent::of(command, &cluster, "web", &[&nodes[0]], &flags);
    wait_until("it is ready", || manager.recv(&mut [0; 100]).is_ok());
    assert_eq!(agent.file("k").unwrap(), "good");
    agent.wait_for_log("warning: the first files may be stale");
}

#[test]
fn check_retries_outlast_a_passing_failure_and_then_end() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let url = format!("--url={}", node.api.url());
    let check = "--check=echo >>checks; [ $(wc -l <checks) = 2 ]";
    let _agent = Agent::new(&cluster, "web", &[&node], &[check, "--check-retries=1"]);
    wait_for_agents(&node, "t", 1);
    agent_lines(0, &["set", "t", "k", "1", WAIT, &url]);
    agent_lines(1, &["set", "t", "k", "2", WAIT, &url]);
    assert_eq!(fs::read_to_string(cluster.path("checks")).unwrap().len(), 4);
}

#[test]
fn an_edit_by_hand_is_reported_without_a_change() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "k", "1");
    let agent = Agent::new(&cluster, "web", &[&node], &[]);
    wait_for_state(&node, "", "applied", 1);
    cluster.write("web/k", "mine");
    wait_for_state(&node, "", "failed", 1);
    agent.wait_for_log("k was edited on this machine");
}
