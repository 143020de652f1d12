//! Empty nodes become current only through a member that has been current, or once all their seeds have answered.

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
    assert!(at_d.contains(host(&a)) && at_d.contains("without it in --join"), "{at_d}");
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
    assert_eq!(d.api.call(&format!("GET {FLAG}"), "").unwrap().0, 404);
    d.api.expect(200, &format!("PUT {FLAG}"), "on");
    d.stop();
    d.start();
    let e = cluster.node("e", &["--join", host(&d)]);
    warnings_of([&e]);
    assert!(has_status(&d, "isolated"));
    d.stop();
    let earlier = d.logged().len();
    d.start();
    wait_until("d is ready", || d.logged()[earlier..].contains("ready, and"));
    assert!(!d.logged().contains("ready, and caught up"), "{}", d.logged());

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
