//! The traffic of the views of `watch` and `sync`, and the rotation of their credentials.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::{mem, thread};

use crate::skip;
use crate::support::{Cluster, GOSSIPERD, Node, Process, free_address, start, stdout, wait_until};
use crate::upgrade::{LATEST, daemon_of};

/// Forwards connections to a node, and records what the node sends.
#[derive(Clone)]
struct Relay {
    url: String,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    node: String,
    clients: Vec<TcpStream>,
    received: Vec<u8>,
}

impl Relay {
    fn new(node: &Node) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let relay = Self { url, shared: Arc::default() };
        relay.switch_to(node);
        let copy = relay.clone();
        thread::spawn(move || listener.incoming().flatten().for_each(|it| _ = copy.forward(it)));
        relay
    }

    fn forward(&self, mut client: TcpStream) -> io::Result<()> {
        let mut shared = self.shared.lock().unwrap();
        let mut node = TcpStream::connect(&shared.node)?;
        shared.clients.push(client.try_clone()?);
        let (mut from, mut to, shared) =
            (client.try_clone()?, node.try_clone()?, self.shared.clone());
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = node.read(&mut buffer) {
                let mut shared = shared.lock().unwrap();
                if client.write_all(&buffer[..count]).is_ok() {
                    shared.received.extend(&buffer[..count]);
                }
            }
            _ = client.shutdown(Shutdown::Both);
        });
        Ok(())
    }

    /// Cuts all connections, and forgets what they have carried.
    fn switch_to(&self, node: &Node) {
        self.forward_to(&node.api.0);
    }

    /// Cuts all connections, and drops the later ones.
    fn cut(&self) {
        self.forward_to("");
    }

    fn forward_to(&self, address: &str) {
        let next = Shared { node: address.into(), ..Shared::default() };
        let mut shared = self.shared.lock().unwrap();
        mem::replace(&mut *shared, next)
            .clients
            .iter()
            .for_each(|it| _ = it.shutdown(Shutdown::Both));
    }

    /// How often the node has sent this text.
    fn count(&self, text: &str) -> usize {
        String::from_utf8_lossy(&self.shared.lock().unwrap().received).matches(text).count()
    }
}

/// Sends a request such as `PUT k?lifetime=1h&` to a key of the topic `t`, and waits until two nodes have the change.
fn write(node: &Node, request: &str, value: &str) {
    let request = request.replacen(' ', " /v1/topics/t/keys/", 1);
    node.api.expect(200, &format!("{request}reach=2&timeout=100s"), value);
}

#[test]
fn an_agent_fails_over_with_only_what_it_has_missed() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    for request in ["PUT unchanged?", "PUT ancient?", "DELETE ancient?", "PUT gone?", "PUT k?"] {
        write(&nodes[0], request, "1");
    }
    let (relay, folder) = (Relay::new(&nodes[0]), cluster.path("web"));
    fs::create_dir(&folder).unwrap();
    let (_agent, _) = start(&["sync", "t", &folder, "--url", &relay.url]);
    let file = |name: &str| fs::read_to_string(format!("{folder}/{name}")).ok();
    wait_until("it has its files", || file("k").is_some() && file("gone").is_some());
    assert!(relay.count(r#""key":"ancient""#) > 0);

    relay.switch_to(&nodes[1]);
    write(&nodes[1], "DELETE gone?", "");
    write(&nodes[1], "PUT k?", "2");
    wait_until("it has the changes", || file("k").unwrap() == "2" && file("gone").is_none());
    assert!(relay.count("event: resumed") > 0);
    assert_eq!(relay.count(r#""key":"unchanged""#), 0);
    assert_eq!(file("unchanged").unwrap(), "1");
}

/// Returns how often `watch --no-renewals` gets a key that is renewed once, and after a failover, another key.
fn watch_without_renewals(program: &str) -> [usize; 2] {
    let cluster = Cluster::new();
    let nodes = cluster.nodes_of(program, 2, &[]);
    write(&nodes[0], "PUT held?lifetime=1h&", "v");
    write(&nodes[0], "PUT unchanged?", "v");
    let relay = Relay::new(&nodes[0]);
    let (_watch, mut lines) =
        start(&["watch", "t", "--changes", "--no-renewals", "--url", &relay.url]);
    assert!(lines.by_ref().take(2).eq(["t held=v", "t unchanged=v"]));
    wait_until("the view has all values", || relay.count("event: live") > 0);
    write(&nodes[0], "PUT held?lifetime=1h&", "v");
    write(&nodes[0], "PUT k?", "1");
    assert_eq!(lines.next().unwrap(), "t k=1");
    let renewed = relay.count(r#""key":"held""#);

    relay.switch_to(&nodes[1]);
    write(&nodes[1], "PUT k?", "2");
    assert_eq!(lines.next().unwrap(), "t k=2");
    write(&nodes[1], "DELETE held?", "");
    assert_eq!(lines.next().unwrap(), "t held removed");
    [renewed, relay.count(r#""key":"unchanged""#)]
}

#[test]
fn watch_resumes_and_can_do_without_renewals() {
    assert_eq!(watch_without_renewals(GOSSIPERD), [1, 0]);
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn watch_resumes_at_released_nodes() {
    assert_eq!(watch_without_renewals(&daemon_of(LATEST)), [1, 0]);
}

/// `gossiperd watch t --changes --status`. It reaches its node through a relay.
struct Watcher {
    relay: Relay,
    lines: Box<dyn Iterator<Item = String>>,
    _process: Process,
}

impl Watcher {
    fn start(program: &str, node: &Node, log: &str) -> Self {
        let (relay, mut command) = (Relay::new(node), Command::new(program));
        command.args(["watch", "t", "--changes", "--status", "--url", &relay.url]);
        command.stdout(Stdio::piped()).stderr(File::create(log).unwrap());
        let mut process = Process(command.spawn().unwrap());
        let lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
        Self { relay, lines: Box::new(lines.map(Result::unwrap)), _process: process }
    }

    /// The next line that reports a key.
    fn change(&mut self) -> String {
        self.lines.find(|line| line.starts_with("t ")).unwrap()
    }

    fn wait_until_current(&mut self) {
        assert_eq!(
            self.lines.find(|it| it == "current" || it.starts_with("t ")).unwrap(),
            "current"
        );
    }
}

fn has_reported_a_loss(log: &str) -> bool {
    fs::read_to_string(log).unwrap().contains("`gossiperd set` or `gossiperd remove` settles")
}

#[test]
fn watch_keeps_the_keys_of_a_node_that_has_lost_its_data_until_each_is_settled() {
    let cluster = Cluster::new();
    let (mut node, log) = (cluster.node("a", &[]), cluster.path("watch.log"));
    for key in ["kept", "unwanted"] {
        node.api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), "1");
    }
    let mut watcher = Watcher::start(GOSSIPERD, &node, &log);
    assert_eq!([watcher.change(), watcher.change()], ["t kept=1", "t unwanted=1"]);
    watcher.wait_until_current();
    node.kill();
    fs::remove_dir_all(&node.data).unwrap();
    node.start();
    wait_until("it has noticed the loss", || has_reported_a_loss(&log));
    stdout(&["set", "t", "kept", "2", "--url", &node.api.url()], "");
    stdout(&["remove", "t", "unwanted", "--url", &node.api.url()], "");
    assert_eq!([watcher.change(), watcher.change()], ["t kept=2", "t unwanted removed"]);
    watcher.wait_until_current();
}

/// Removes the topic while a watcher that has the key `k` can't reach the node.
fn miss_the_removal_of_a_topic(cluster: &Cluster, node: &Node, program: &str) -> Watcher {
    node.api.expect(200, "PUT /v1/topics/t/keys/k", "1");
    let mut watcher = Watcher::start(program, node, &cluster.path("watch.log"));
    assert_eq!(watcher.change(), "t k=1");
    watcher.wait_until_current();
    watcher.relay.cut();
    node.api.expect(200, "DELETE /v1/topics/t", "");
    watcher.relay.switch_to(node);
    watcher
}

#[test]
fn watch_drops_the_keys_of_a_topic_that_was_removed_while_it_was_away() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let mut watcher = miss_the_removal_of_a_topic(&cluster, &node, GOSSIPERD);
    assert_eq!(watcher.change(), "t k removed");
    watcher.wait_until_current();
    assert!(watcher.relay.count(r#""removed_topic":{"topic":"t""#) > 0);
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn a_released_watch_skips_the_tombstone_of_a_topic() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let mut watcher = miss_the_removal_of_a_topic(&cluster, &node, &daemon_of(LATEST));
    assert_eq!(watcher.change(), "t k removed");
    node.api.expect(200, "PUT /v1/topics/t/keys/k", "2");
    assert_eq!(watcher.change(), "t k=2");
    node.api.expect(200, "DELETE /v1/topics/t", "");
    assert_eq!(watcher.change(), "t k removed");
}

#[test]
#[ignore = "needs version 0.13.0; .ci/run builds it"]
fn watch_keeps_the_keys_of_a_removed_topic_until_its_released_node_is_upgraded() {
    let cluster = Cluster::new();
    let mut node = cluster.node_of(&daemon_of("0.13.0"), "a", &[]);
    let mut watcher = miss_the_removal_of_a_topic(&cluster, &node, GOSSIPERD);
    wait_until("it reports the key", || has_reported_a_loss(&cluster.path("watch.log")));
    node.run(GOSSIPERD);
    assert_eq!(watcher.change(), "t k removed");
    watcher.wait_until_current();
}

#[test]
fn watch_drops_the_values_of_an_earlier_run_of_dev() {
    let address = free_address();
    let url = format!("http://{address}");
    let dev = || {
        let (process, mut lines) = start(&["dev", "--nodes", "1", "--http", &address]);
        lines.next().unwrap();
        (process, lines)
    };
    let first = dev();
    stdout(&["set", "t", "k", "1", "--url", &url], "");
    let (_watch, mut lines) = start(&["watch", "t", "--changes", "--status", "--url", &url]);
    assert_eq!(lines.next().unwrap(), "t k=1");
    assert!(lines.any(|line| line == "current"));
    drop(first);
    let _second = dev();
    assert_eq!(lines.find(|line| line.starts_with("t ")).unwrap(), "t k removed");
    assert_eq!(lines.next().unwrap(), "current");
}

const CERTIFICATES: &str = "
    new() { name=$1; shift; openssl req -x509 -nodes -days 1 -newkey ed25519 -subj /CN=$name \
        -addext subjectAltName=IP:127.0.0.1 -keyout $name.key -out $name.crt \"$@\"; }
    new ca -addext basicConstraints=CA:TRUE
    new node -addext basicConstraints=CA:FALSE -CA ca.crt -CAkey ca.key";

#[test]
fn watch_outlasts_a_rotation_of_its_ca_and_its_token_but_not_a_revocation() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    let rotate = |token: &str| {
        let mut command = Command::new("sh");
        let made = command.args(["-ec", CERTIFICATES]).current_dir(cluster.path("")).output();
        assert!(made.as_ref().unwrap().status.success(), "{made:?}");
        cluster.write("token", token);
    };
    let hand_over =
        |name: &str| fs::copy(cluster.path(name), cluster.path(&format!("own.{name}"))).unwrap();
    rotate("old");
    _ = ["token", "ca.crt"].map(hand_over);
    let [certificate, key, token] = ["node.crt", "node.key", "token"].map(|it| cluster.path(it));
    let node =
        cluster.node("a", &["--tls-cert", &certificate, "--tls-key", &key, "--token-file", &token]);
    let command = |words: &str| {
        let mut command = Command::new(GOSSIPERD);
        command.args(words.split(' ')).arg(format!("--url=https://{}", node.api.0));
        command
            .args(["--token-file=own.token", "--ca-file=own.ca.crt"])
            .current_dir(cluster.path(""));
        command
    };
    let set = |value: &str| {
        assert!(command(&format!("set t k {value}")).output().unwrap().status.success())
    };
    let watch = |words: &str, log: &str| {
        let mut command = command(words);
        command.stdout(Stdio::piped()).stderr(File::create(cluster.path(log)).unwrap());
        let mut process = Process(command.spawn().unwrap());
        let lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
        (process, lines.map(Result::unwrap))
    };
    let logged = |text: &str| fs::read_to_string(cluster.path("watch.log")).unwrap().contains(text);
    set("1");
    let (_process, mut lines) = watch("watch t --changes --timeout=100s", "watch.log");
    assert_eq!(lines.next().unwrap(), "t k=1");

    rotate("new");
    node.reload();
    wait_until("it has refused the certificate", || logged("--ca-file names the authority"));
    hand_over("ca.crt");
    wait_until("the node has refused the token", || logged("this isn't the API's token"));
    hand_over("token");
    set("2");
    assert_eq!(lines.next().unwrap(), "t k=2");

    let (mut impatient, mut lines) = watch("watch t --wait --timeout=1s", "impatient.log");
    assert_eq!(lines.next().unwrap(), "t k=2");
    cluster.write("token", "# revoked");
    node.reload();
    assert!(!impatient.0.wait().unwrap().success());
}
