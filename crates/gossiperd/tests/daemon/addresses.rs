//! Nodes find any address that works, and say what has failed if none does.
//!
//! Each test runs in a network namespace that has only loopback. This takes Linux, root, and `ip`.

use std::fs::{self, File};
use std::io::Read as _;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsFd as _;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::skip;
use crate::support::{Cluster, GOSSIPERD, Node, Process, error_of, run, wait_until};

/// Moves this thread to a new namespace. Returns `None` if the system doesn't allow that.
pub(crate) fn isolated() -> Option<Cluster> {
    if !skip::has_programs(&["unshare", "ip"]) {
        return None;
    }
    let script = "exec unshare --net sh -ec 'ip link set lo up; echo; exec sleep 600'";
    let mut holder =
        Process(Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap());
    if holder.0.stdout.take().unwrap().read_exact(&mut [0]).is_err() {
        skip::for_lack_of("root and network namespaces");
        return None;
    }
    let namespace = File::open(format!("/proc/{}/ns/net", holder.0.id())).unwrap();
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
    Some(Cluster::new())
}

pub(crate) fn shell(script: &str) {
    assert!(Command::new("sh").args(["-ec", script]).status().unwrap().success(), "{script}");
}

fn node(cluster: &Cluster, name: &str, arguments: &str) -> Node {
    let arguments: Vec<_> = arguments.split(' ').chain(["--http", "127.0.0.1:0"]).collect();
    cluster.node_with(&[GOSSIPERD], name, &arguments)
}

fn log(cluster: &Cluster, name: &str) -> String {
    fs::read_to_string(cluster.path(&format!("{name}.log"))).unwrap()
}

/// The addresses of the first member.
fn addresses(node: &Node) -> Vec<String> {
    serde_json::from_value(node.api.get("/v1/members")["members"][0]["addresses"].take()).unwrap()
}

/// Passes packets between a server and its client, with a delay.
fn relay(listen: &str, server: &str) {
    let (socket, server) = (UdpSocket::bind(listen).unwrap(), server.parse().unwrap());
    thread::spawn(move || {
        let mut client: SocketAddr = server;
        let mut packet = [0; 2_000];
        while let Ok((len, from)) = socket.recv_from(&mut packet) {
            if from != server {
                client = from;
            }
            thread::sleep(Duration::from_millis(50));
            _ = socket.send_to(&packet[..len], if from == server { client } else { server });
        }
    });
}

#[test]
fn a_nearer_node_at_a_wrong_address_does_not_hide_the_right_one() {
    let Some(cluster) = isolated() else { return };
    let _a = node(&cluster, "a", "--listen 127.0.0.1:7001");
    let _c = node(&cluster, "c", "--listen 127.0.0.1:7003");
    relay("127.0.0.1:7011", "127.0.0.1:7001");
    let wrong = "--join a@127.0.0.1:7003 --join a@a.invalid:7001 --join a@[::1]:7001";
    let b =
        node(&cluster, "b", &format!("--listen 127.0.0.1:7002 --join a@127.0.0.1:7011 {wrong}"));
    // The node at the wrong address joins, too.
    wait_until("b reaches a", || b.api.connected().iter().any(|name| name == "a"));
    assert!(!log(&cluster, "b").contains("WARN"));
}

#[test]
fn a_node_on_all_addresses_reaches_ipv4_and_ipv6() {
    let Some(cluster) = isolated() else { return };
    let a = node(&cluster, "a", "--listen [::]:7001 --join d@[::1]:7004");
    let _b = node(&cluster, "b", "--listen 127.0.0.1:7002 --join a@127.0.0.1:7001");
    let _c = node(&cluster, "c", "--listen [::1]:7003 --join a@[::1]:7001");
    let _d = node(&cluster, "d", "--listen [::1]:7004");
    a.api.wait_for_members(4);
}

#[test]
fn the_unspecified_address_stands_for_the_machine() {
    let Some(cluster) = isolated() else { return };
    let _a = node(&cluster, "a", "--listen 0.0.0.0:7001 --advertise 0.0.0.0:7011");
    let b = node(&cluster, "b", "--listen 0.0.0.0:7002 --join a@0.0.0.0:7001");
    b.api.wait_for_members(2);
    assert_eq!(addresses(&b), ["127.0.0.1:7011"]);
}

#[test]
fn the_addresses_of_containers_do_not_crowd_out_the_real_ones() {
    let Some(cluster) = isolated() else { return };
    shell("for i in $(seq 17 36); do ip addr add 172.$i.0.1/32 dev lo; done");
    shell("for i in $(seq 2 21); do ip addr add 10.96.0.$i/32 dev lo; done");
    shell("ip addr add 172.40.0.5/32 dev lo; ip addr add 203.0.113.5/32 dev lo");
    let _a = node(&cluster, "a", "--listen 0.0.0.0:7001");
    let b = node(&cluster, "b", "--listen 0.0.0.0:7002 --join a@203.0.113.5:7001");
    b.api.wait_for_members(2);
    let told = addresses(&b);
    assert_eq!(told.len(), 16);
    for real in ["172.40.0.5:7001", "203.0.113.5:7001"] {
        assert!(told.contains(&real.to_owned()), "{told:?}");
    }
}

#[test]
fn nodes_that_move_one_after_the_other_find_each_other() {
    let Some(cluster) = isolated() else { return };
    let mut a = node(&cluster, "a", "--listen 127.0.0.1:7001");
    let mut b = node(&cluster, "b", "--listen 127.0.0.1:7002 --join a@127.0.0.1:7001");
    b.api.wait_for_members(2);
    b.stop();
    let b = node(&cluster, "b", "--listen 127.0.0.1:7012 --join a@127.0.0.1:7001");
    b.api.wait_for_members(2);
    a.stop();
    node(&cluster, "a", "--listen 127.0.0.1:7011").api.wait_for_members(2);
}

#[test]
fn the_log_says_once_why_no_address_works() {
    let Some(cluster) = isolated() else { return };
    let _c = node(&cluster, "c", "--listen 127.0.0.1:7003");
    let joins = "--join a@a.invalid:7001 --join a@[::1]:7001 --join d@127.0.0.1:7003";
    let _b = node(&cluster, "b", &format!("--listen 127.0.0.1:7002 {joins} --join e@127.0.0.1:9"));
    let reasons = [
        "DNS has no address for a.invalid:7001",
        "listen on [::] to reach [::1]:7001",
        "the node at 127.0.0.1:7003 has another name or another secret",
        // This takes so long that the others fail several times.
        "can't connect to 127.0.0.1:9, trying again: timed out",
    ];
    wait_until("all have failed", || reasons.iter().all(|why| log(&cluster, "b").contains(why)));
    assert_eq!(log(&cluster, "b").matches("WARN").count(), 3);
}

#[test]
fn the_log_names_the_cause_once_a_silent_seed_answers() {
    let Some(cluster) = isolated() else { return };
    let _b = node(&cluster, "b", "--listen 127.0.0.1:7002 --join 127.0.0.1:7001");
    let warnings = |why: &str| {
        log(&cluster, "b")
            .matches(&format!("can't join 127.0.0.1:7001, trying again: {why}"))
            .count()
    };
    wait_until("b reports the silence", || warnings("no answer") > 0);
    let other_secret = Cluster::new();
    let _a = node(&other_secret, "a", "--listen 127.0.0.1:7001");
    wait_until("b reports the answer", || {
        warnings("the node at its address has another secret") > 0
    });
    assert_eq!(warnings(""), 2);
}

#[test]
fn the_log_says_if_udp_buffers_are_small() {
    let Some(cluster) = isolated() else { return };
    let Ok(limit) = fs::read_to_string("/proc/sys/net/core/rmem_max") else {
        return skip::for_lack_of("a kernel that shows rmem_max in a network namespace");
    };
    let _a = node(&cluster, "a", "--listen 127.0.0.1:7001");
    let is_small = limit.trim().parse::<u64>().unwrap() < 7 << 20;
    assert_eq!(log(&cluster, "a").contains("net.core.rmem_max"), is_small);
}

#[test]
fn a_replacement_is_not_taken_for_the_dead_member_at_its_address() {
    let Some(cluster) = isolated() else { return };
    let a = node(&cluster, "a", "--listen 127.0.0.1:7001");
    let flags = "--listen 127.0.0.1:7002 --join 127.0.0.1:7001";
    let mut b = node(&cluster, "b", flags);
    a.api.wait_for_members(2);
    b.stop();
    let c = node(&cluster, "c", flags);
    let error = |node: &Node| node.api.get("/v1/members")["members"][1]["error"].take();
    let taken = "the member c has the same address";
    wait_until("a names the replacement", || error(&a) == taken);
    wait_until("c has dialed its own address", || error(&c) == "no answer" || error(&c) == taken);
}

#[test]
#[ignore = "watches three dials time out; .ci/slow runs it"]
fn slow_a_replacements_packets_do_not_count_for_a_dead_member_with_several_addresses() {
    let Some(cluster) = isolated() else { return };
    // No member advertises the seed's address, so the replacement keeps knocking there.
    let a = node(&cluster, "a", "--listen 0.0.0.0:7001 --advertise 127.0.0.1:7001");
    let flags = "--listen 127.0.0.1:7002 --join 127.0.0.5:7001 --advertise";
    let mut b = node(&cluster, "b", &format!("{flags} 127.0.0.1:7002 --advertise 127.0.0.9:7002"));
    a.api.wait_for_members(2);
    b.stop();
    let c = node(&cluster, "c", &format!("{flags} localhost:7002"));
    wait_until("b has long been down", || {
        thread::sleep(Duration::from_secs(1));
        let lists = [&a, &c].map(|node| node.api.get("/v1/members"));
        assert!(lists.iter().all(|it| !it.to_string().contains("one_way")), "{lists:?}");
        lists[0]["members"][1]["since_s"].as_u64() > Some(45)
    });
}

#[test]
fn the_advice_of_dev_starts_a_node_that_other_machines_reach_with_a_token() {
    let Some(cluster) = isolated() else { return };
    shell("ip address add 10.0.0.1/32 dev lo");
    assert!(error_of(&["dev", "--redis", "0.0.0.0:6379"]).contains("8080 --redis 0.0.0.0:6379"));
    let advice = error_of(&["dev", "--http", "0.0.0.0:8080"]);
    let script = advice.split_once("\n\n").expect(&advice).1;
    let script =
        script.replace("gossiperd serve", "exec gossiperd serve").replace("gossiperd", "\"$0\"");
    fs::create_dir(cluster.path("container")).unwrap();
    let mut command = Command::new("sh");
    command.args(["-ec", &script, GOSSIPERD]).current_dir(cluster.path("container"));
    // The image sets these variables.
    command.env("GOSSIPERD_DATA", "data").env("GOSSIPERD_SECRET_FILE", "missing.key");
    let _node = Process(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    let token = cluster.path("container/api.token");
    let set = ["set", "t", "k", "v", "--url", "http://10.0.0.1:8080", "--token-file", &token];
    wait_until("the node takes a write", || run(&set, "").status.success());
    assert!(error_of(&set[..6]).contains("token"));
}
