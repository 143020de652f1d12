//! If a node shuts down unasked, its process exits with an error.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use crate::addresses::{isolated, shell};
use crate::support::{GOSSIPERD, Process, error_of, wait_until};

const FAILURE: &str = "has shut down by itself";

#[test]
fn a_node_that_loses_its_address_exits_and_rejoins_at_a_later_start() {
    let Some(cluster) = isolated() else { return };
    shell("ip addr add 192.0.2.1/32 dev lo; ip addr add 192.0.2.2/32 dev lo");
    let node = |name, flags: &str| {
        let flags = Vec::from_iter(flags.split(' ').chain(["--http", "127.0.0.1:0"]));
        cluster.node_with(&[GOSSIPERD], name, &flags)
    };
    let seed = node("seed", "--listen 192.0.2.2:7000");
    let mut nodes = [
        node("a", "--listen 192.0.2.1:7001 --join seed@192.0.2.2:7000"),
        node(
            "b",
            "--listen 192.0.2.1:7002 --join seed@192.0.2.2:7000 --in-memory --redis 127.0.0.1:0",
        ),
    ];
    seed.api.wait_for_members(3);
    nodes[0].api.publish("t", "before");

    shell("ip addr del 192.0.2.1/32 dev lo");
    for node in &mut nodes {
        assert_eq!(node.wait_for_exit(), Some(1));
        let log = node.logged();
        let last = log.lines().last().unwrap();
        assert!(last.contains(FAILURE) && last.ends_with("192.0.2.1"), "{log}");
    }
    // A start fails until the address is back, so a service manager tries again.
    let (key, data) = (cluster.path("cluster.key"), cluster.path("a"));
    let flags = ["--listen=192.0.2.1:7001", "--http=127.0.0.1:0", "--secret-file", &key];
    let error = error_of(&[&["serve", "--data", &data], &flags[..]].concat());
    assert!(error.contains("can't listen for nodes on 192.0.2.1:7001"), "{error}");

    seed.api.publish("t", "meanwhile");
    shell("ip addr add 192.0.2.1/32 dev lo");
    for node in &mut nodes {
        node.start();
        node.api.wait_until_ready();
    }
    for node in &nodes {
        wait_until("it has both messages", || node.api.payloads("t").len() == 2);
    }
}

#[test]
fn dev_exits_when_its_nodes_lose_their_address() {
    let Some(cluster) = isolated() else { return };
    shell("ip addr add 192.0.2.1/32 dev lo");
    let (mut command, log) = (Command::new(GOSSIPERD), cluster.path("log"));
    command.arg("dev").stdout(Stdio::null()).stderr(File::create(&log).unwrap());
    let Process(dev) = &mut Process(command.spawn().unwrap());
    wait_until("it runs", || fs::read_to_string(&log).unwrap().contains("in your browser"));
    // iroh binds its sockets again only after a change of another address than loopback's.
    shell("ip addr del 127.0.0.1/8 dev lo; ip addr del 192.0.2.1/32 dev lo");
    wait_until("it has ended", || dev.try_wait().unwrap().is_some());
    assert_eq!(dev.wait().unwrap().code(), Some(1));
    assert!(fs::read_to_string(&log).unwrap().contains(FAILURE));
}

#[test]
fn the_unit_restarts_a_node_however_often_it_fails() {
    let unit = include_str!("../../../../deploy/gossiperd.service");
    let (general, service) = unit.split_once("\n[Service]\n").unwrap();
    assert!(general.lines().any(|line| line == "StartLimitIntervalSec=0"));
    assert!(service.lines().any(|line| line == "Restart=always"));
    assert!(!service.contains("RestartPreventExitStatus"));
}
