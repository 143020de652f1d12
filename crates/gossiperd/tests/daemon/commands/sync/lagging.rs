//! Agents and `override` don't take the ignorance of a node for an answer.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::revisions::prove;
use super::*;

/// Forwards requests to a node, but answers one route as a node that is catching up. A real node gives such an answer
/// only for a moment, which a test can't extend.
struct Proxy {
    url: String,
    is_lagging: Arc<AtomicBool>,
}

impl Proxy {
    fn new(node: &Node, route: &'static str, status: &str, body: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("--url=http://{}", listener.local_addr().unwrap());
        let answer = format!(
            "HTTP/1.1 {status}\r\nGossiper-Status: catching_up\r\nContent-Type: application/json\r\n\
             Gossiper-Features: all\r\nConnection: close\r\n\r\n{body}"
        );
        let is_lagging = Arc::new(AtomicBool::new(true));
        let (node, lags) = (node.api.0.clone(), is_lagging.clone());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let answer = lags.load(Ordering::Relaxed).then(|| answer.clone());
                let node = node.clone();
                thread::spawn(move || serve(client, &node, route, answer));
            }
        });
        Self { url, is_lagging }
    }
}

/// Each connection carries one request, so that the proxy sees the route of each.
fn serve(mut client: TcpStream, node: &str, route: &str, answer: Option<String>) -> io::Result<()> {
    let (mut request, mut line) = (BufReader::new(client.try_clone()?), String::new());
    request.read_line(&mut line)?;
    if let Some(answer) = answer.filter(|_| line.starts_with(route)) {
        while request.read_line(&mut line)? > 2 {}
        return client.write_all(answer.as_bytes());
    }
    let mut node = TcpStream::connect(node)?;
    node.write_all(format!("{line}Connection: close\r\n").as_bytes())?;
    let mut to_node = node.try_clone()?;
    thread::spawn(move || io::copy(&mut request, &mut to_node));
    io::copy(&mut node, &mut client)?;
    client.shutdown(Shutdown::Both)
}

#[test]
fn a_new_machine_does_not_believe_the_empty_ledger_of_a_node_that_is_catching_up() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "site", "good");
    prove(&node);
    set(&node, "site", "sick");
    let proxy = Proxy::new(&node, "GET /v1/topics/t/revisions", "200 OK", r#"{"revisions":[]}"#);
    let flags = [&*proxy.url, "--stage=fleet", "--health=! grep -qs sick web/*"];
    let flags = [&flags[..], &["--health-every=150ms", "--start-grace=1ms"]].concat();
    let agent = Agent::new(&cluster, "web", &[], &flags);
    agent.wait_for_log("is catching up");
    assert_eq!(agent.file("site"), None);

    // It begins with the good revision, so it has one to go back to.
    proxy.is_lagging.store(false, Ordering::Relaxed);
    agent.wait_for_log("rolled back site");
    assert_eq!(agent.file("site").unwrap(), "good");
}

#[test]
fn an_override_needs_force_if_the_node_cannot_say_what_agents_have_rejected() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "site", "1");
    let refusal = r#"{"error":"this node is new"}"#;
    let proxy = Proxy::new(&node, "GET /v1/topics/t/rollout", "503 Service Unavailable", refusal);
    wait_until("the override is refused for that reason", || {
        let error = error_of(&["override", "t", "--timeout=1s", &proxy.url]);
        error.contains("reports can't be read") && error.contains("t --force")
    });
    assert_eq!(node.api.payloads("t").len(), 1);
    stdout(&["override", "t", "--force", &proxy.url], "");
    assert_eq!(node.api.payloads("t").len(), 2);
}

#[test]
fn an_override_gives_up_on_a_new_node_that_lacks_the_values() {
    let cluster = Cluster::new();
    let mut first = cluster.node("a", &[]);
    set(&first, "site", "1");
    first.kill();
    let new = cluster.node("b", &["--join", &first.address]);
    let url = format!("--url={}", new.api.url());
    wait_until("the override is refused for that reason", || {
        error_of(&["override", "t", "--timeout=1s", &url])
            .contains("hasn't sent the topic's values")
    });
    assert_eq!(new.api.payloads("t"), [""; 0]);
}
