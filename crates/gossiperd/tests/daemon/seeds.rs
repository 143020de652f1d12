//! Empty nodes become current only through a member that has been current, or once all their seeds have answered.

mod never_current;

use std::net::UdpSocket;

use crate::addresses::{isolated, shell};
use crate::skip;
use crate::support::{Cluster, GOSSIPERD, Node, wait_until};
use crate::upgrade::{LATEST, daemon_of};

const FLAG: &str = "/v1/topics/flags/keys/kill";
const WAITS: &str = "this node has never been current, and can't be yet";

fn has_status(node: &Node, status: &str) -> bool {
    node.api.metric(&format!("gossiper_status{{status=\"{status}\"}}")) > 0.0
}

fn wait_until_current<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    for node in nodes {
        wait_until(&format!("{} is current", node.name), || has_status(node, "caught_up"));
    }
}

/// Waits until each node has said why it waits, and checks that none is current. Returns their warnings.
fn warnings_of<const N: usize>(nodes: [&Node; N]) -> [String; N] {
    nodes.map(|node| {
        wait_until("the node says why it waits", || {
            assert!(nodes.iter().all(|it| !has_status(it, "caught_up")));
            node.logged().contains(WAITS)
        });
        node.logged().lines().rfind(|line| line.contains(WAITS)).unwrap().to_owned()
    })
}

fn host(node: &Node) -> &str {
    node.address.split_once('@').unwrap().1
}

/// An address at which nothing answers, for as long as the socket lives.
fn silent_seed() -> (UdpSocket, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (socket, address)
}

#[test]
fn empty_nodes_wait_for_the_seed_with_the_data_and_say_so() {
    let cluster = Cluster::new();
    let mut a = cluster.node("a", &[]);
    a.api.expect(200, &format!("PUT {FLAG}"), "off");
    a.stop();
    let d = cluster.node("d", &["--join", host(&a)]);
    let e = cluster.node("e", &["--join", host(&d)]);
    e.api.wait_for_members(2);
    e.api.expect(200, "PUT /v1/topics/flags/keys/mine", "on");
    let [at_d, at_e] = warnings_of([&d, &e]);
    assert!(at_d.contains(host(&a)) && at_d.contains("replace it with a running member"), "{at_d}");
    assert!(at_e.contains("these members have a silent seed, or are down: d."), "{at_e}");

    a.start();
    wait_until_current([&e, &d]);
    assert_eq!(e.api.call(&format!("GET {FLAG}"), "").unwrap(), (200, "off".into()));
}

#[test]
#[ignore = "waits for 30 seconds; .ci/slow runs it"]
fn slow_only_a_restart_without_the_silent_seed_ends_the_wait() {
    let (cluster, (_socket, silent)) = (Cluster::new(), silent_seed());
    let mut d = cluster.node("d", &["--join", &silent]);
    assert_eq!(d.api.call(&format!("GET {FLAG}"), "").unwrap().0, 503);
    d.api.expect(200, &format!("PUT {FLAG}"), "on");
    d.stop();
    d.start();
    let e = cluster.node("e", &["--join", host(&d)]);
    warnings_of([&e]);
    assert!(has_status(&d, "isolated"));
    d.stop();
    let earlier = d.logged().len();
    d.start();
    wait_until("d has started", || d.logged()[earlier..].contains("started, but /readyz fails"));
    assert!(!d.logged().contains("ready, and"), "{}", d.logged());

    d.stop();
    d.set_flag("--join", Some(host(&e)));
    d.start();
    wait_until_current([&d, &e]);
}

/// Starts a node in this thread's network namespace, with its own `/etc/hosts`.
fn node_with_hosts(cluster: &Cluster, name: &str, arguments: &str) -> Node {
    let script = format!("mount --bind {} /etc/hosts; exec \"$@\"", cluster.path("hosts"));
    let program = ["unshare", "--mount", "sh", "-ec", &script, "sh", GOSSIPERD];
    let arguments = Vec::from_iter(arguments.split(' ').chain(["--http", "127.0.0.1:0"]));
    cluster.node_with(&program, name, &arguments)
}

fn with_hosts(hosts: &str) -> Option<Cluster> {
    let cluster = skip::has_programs(&["mount"]).then(isolated)??;
    cluster.write("hosts", hosts);
    Some(cluster)
}

#[test]
fn a_name_counts_with_each_of_its_nodes_and_as_silent_until_it_resolves() {
    let all = "127.0.0.1 all\n127.0.0.2 all\n127.0.0.3 all\n";
    let Some(cluster) = with_hosts(all) else { return };
    let start = |number: u8| {
        let arguments = format!("--listen 127.0.0.{number}:7000 --join all:7000,pod-3:7000");
        node_with_hosts(&cluster, &format!("n{number}"), &arguments)
    };
    let nodes = [1, 2].map(start);
    for warning in warnings_of(nodes.each_ref()) {
        assert!(warning.contains("all:7000, pod-3:7000"), "{warning}");
    }
    cluster.write("hosts", &format!("{all}127.0.0.3 pod-3\n"));
    let last = start(3);
    wait_until_current(nodes.iter().chain([&last]));
}

#[test]
fn nodes_that_all_run_found_a_cluster_whatever_their_names_also_resolve_to() {
    // No node advertises these addresses, and the IPv6 ones lead nowhere.
    let hosts = "127.0.0.1 one two three\nfd00::1 one\nfd00::2 two\nfd00::3 three\n";
    let Some(cluster) = with_hosts(hosts) else { return };
    let nodes = [1, 2, 3].map(|number| {
        let arguments = format!(
            "--listen [::]:700{number} --advertise 127.0.0.9:700{number} --join one:7001,two:7002,three:7003"
        );
        node_with_hosts(&cluster, &format!("n{number}"), &arguments)
    });
    wait_until_current(&nodes);
}

#[test]
fn replacing_a_lost_seed_with_a_running_member_brings_the_data() {
    let (cluster, (_socket, lost)) = (Cluster::new(), silent_seed());
    let a = cluster.node("a", &[]);
    a.api.expect(200, &format!("PUT {FLAG}"), "off");
    let mut b = cluster.node("b", &["--join", &lost]);
    b.stop();
    b.set_flag("--join", Some(host(&a)));
    b.start();
    wait_until_current([&b]);
    assert_eq!(b.api.call(&format!("GET {FLAG}"), "").unwrap(), (200, "off".into()));
}

#[test]
fn a_single_node_becomes_current_when_its_own_name_resolves_late() {
    let Some(cluster) = with_hosts("127.0.0.1 pod\n") else { return };
    let mut node = node_with_hosts(&cluster, "a", "--listen 127.0.0.1:7000 --join pod:7000");
    wait_until_current([&node]);
    node.api.expect(200, &format!("PUT {FLAG}"), "off");
    for stale in ["127.0.0.9 pod\n", ""] {
        node.stop();
        cluster.write("hosts", stale);
        node.start();
        wait_until("the node has tried its seed", || {
            node.api.get("/v1/members").to_string().contains("at its seeds: pod:7000 (")
        });
        cluster.write("hosts", "127.0.0.1 pod\n");
        wait_until_current([&node]);
    }
}

#[test]
fn machines_whose_own_names_resolve_to_loopback_found_a_cluster() {
    let Some(cluster) = with_hosts("") else { return };
    shell("for i in 1 2 3; do ip address add 10.0.0.$i/32 dev lo; done");
    // A seed can have the name of the node, of the machine, or of both.
    let nodes =
        [(1, "n1", "n1"), (2, "n2", "box"), (3, "third", "n3")].map(|(me, name, machine)| {
            let hosts =
                String::from_iter((1..=3).map(|it| format!("10.0.0.{it} n{it}.lan n{it}\n")));
            let file = format!("hosts-{me}");
            cluster.write(&file, &hosts.replace(&format!("10.0.0.{me}"), "127.0.1.1"));
            let script = format!(
                "hostname {machine}; mount --bind {} /etc/hosts; exec \"$@\"",
                cluster.path(&file)
            );
            let program = ["unshare", "--mount", "--uts", "sh", "-ec", &script, "sh", GOSSIPERD];
            let flags = format!(
                "--listen 10.0.0.{me}:7000 --http 127.0.0.1:0 --join n1:7000,n2:7000,n3.lan:7000"
            );
            cluster.node_with(&program, name, &Vec::from_iter(flags.split(' ')))
        });
    wait_until_current(&nodes);
}

#[test]
fn a_seed_that_may_be_another_node_has_to_answer() {
    let Some(cluster) = with_hosts("127.0.1.1 a cloned\n10.0.0.2 a.lan\n") else { return };
    shell("ip address add 10.0.0.1/32 dev lo");
    let flags = "--listen 10.0.0.1:7000 --join a:7000,a:7001,a.lan:7000,cloned:7000";
    let [warning] = warnings_of([&node_with_hosts(&cluster, "a", flags)]);
    assert!(warning.contains("data: a.lan:7000, a:7001, cloned:7000."), "{warning}");
}

#[test]
fn a_node_behind_a_nat_recognizes_the_seed_that_it_advertises() {
    let Some(cluster) = with_hosts("") else { return };
    let flags = "--listen 127.0.0.1:7000 --join 10.0.0.9:7000 --advertise 10.0.0.9:7000";
    wait_until_current([&node_with_hosts(&cluster, "a", flags)]);
}

#[test]
fn a_machine_that_can_bind_any_address_does_not_take_its_seeds_for_itself() {
    let Some(cluster) = with_hosts("") else { return };
    shell("echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind; ip address add 10.0.0.1/32 dev lo");
    let node =
        node_with_hosts(&cluster, "a", "--listen 0.0.0.0:7000 --join 10.0.0.1:7000,10.0.0.2:7000");
    let [warning] = warnings_of([&node]);
    assert!(warning.contains("data: 10.0.0.2:7000."), "{warning}");
}

#[test]
#[ignore = "needs a released daemon"]
fn a_node_of_the_released_version_is_a_witness_and_founds_a_cluster_with_this_one() {
    let (released, (_socket, silent)) = (daemon_of(LATEST), silent_seed());
    let cluster = Cluster::new();
    let old = cluster.node_of(&released, "a", &[]);
    old.api.expect(200, &format!("PUT {FLAG}"), "off");
    let new = cluster.node("b", &["--join", host(&old), "--join", &silent]);
    wait_until_current([&new]);
    assert_eq!(new.api.call(&format!("GET {FLAG}"), "").unwrap(), (200, "off".into()));

    let cluster = Cluster::new();
    let mut new = cluster.node("b", &["--join", &silent]);
    new.stop();
    let old = cluster.node_of(&released, "a", &["--join", host(&new)]);
    new.set_flag("--join", Some(host(&old)));
    new.start();
    wait_until_current([&old, &new]);
}
