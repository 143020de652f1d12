//! Nodes behind nginx, with its defaults, and a web page that follows a topic.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use crate::browser::Browser;
use crate::skip::find_program;
use crate::support::{
    Api, Cluster, GOSSIPERD, Node, Process, TOKEN, error_of, free_address, start, stdout,
    wait_until,
};

/// A proxy that adds the token, and serves the files in `www`.
struct Nginx {
    api: Api,
    folder: PathBuf,
    _process: Process,
}

impl Nginx {
    /// Returns `None` if the machine has no nginx.
    fn start(cluster: &Cluster, node: &Node) -> Option<Self> {
        let program = find_program(&["nginx"])?;
        let folder = PathBuf::from(cluster.path("nginx"));
        fs::create_dir_all(folder.join("www")).unwrap();
        let (address, node) = (free_address(), &node.api.0);
        let redirects = [301, 302, 303, 307, 308].map(|code| {
            format!("location ~ ^/{code}(/.*) {{ return {code} http://{address}$1$is_args$args; }}")
        });
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let configuration = format!(
            "daemon off;
            master_process off;
            pid nginx.pid;
            error_log error.log;
            events {{}}
            http {{
                {}
                log_format short '$connection $status $uri';
                access_log access.log short;
                server {{
                    listen {address};
                    root www;
                    location /v1/ {{
                        proxy_pass http://{node};
                        proxy_set_header Authorization 'Bearer {TOKEN}';
                    }}
                    location /gossiper/ {{
                        if ($request_uri ~ ^/gossiper(/.*)) {{ proxy_pass http://{node}$1; }}
                    }}
                    location /login/ {{ return 200 '<h1>Who are you?</h1>'; }}
                    {}
                }}
            }}",
            temporary.map(|name| format!("{name}_temp_path temporary;")).concat(),
            redirects.concat(),
        );
        fs::write(folder.join("nginx.conf"), configuration).unwrap();
        let mut nginx = Command::new(program);
        let nginx = nginx.arg("-p").arg(&folder).args(["-c", "nginx.conf", "-e", "error.log"]);
        let process = Process(nginx.spawn().unwrap());
        wait_until("nginx runs", || TcpStream::connect(&address).is_ok());
        Some(Self { api: Api(address), folder, _process: process })
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.api.0)
    }

    /// The connection, the status, and the path of each request.
    fn requests(&self) -> Vec<(String, u16, String)> {
        let log = fs::read_to_string(self.folder.join("access.log")).unwrap();
        let request = |line: &str| {
            let mut words = line.split(' ').map(str::to_owned);
            let mut next = || words.next().unwrap();
            (next(), next().parse().unwrap(), next())
        };
        log.lines().map(request).collect()
    }

    /// Restarts the node, and makes sure that the subscriber has met an error in the meantime.
    fn restart(&self, node: &mut Node) {
        let errors = || {
            let requests = self.requests().into_iter();
            requests.filter(|(_, status, path)| *status == 502 && path.ends_with("/events")).count()
        };
        let before = errors();
        node.kill();
        wait_until("the subscriber gets an error", || errors() > before);
        node.start();
    }
}

/// A node that keeps its addresses when it restarts.
fn node(cluster: &Cluster) -> Node {
    let (http, token) = (free_address(), cluster.path("token"));
    let arguments = ["--listen", "127.0.0.1:0", "--http", &http, "--token-file", &token];
    cluster.node_with(&[GOSSIPERD], "a", &arguments)
}

#[test]
fn a_subscriber_behind_nginx_gets_each_message_when_it_is_published() {
    let cluster = Cluster::new();
    let mut node = node(&cluster);
    let Some(nginx) = Nginx::start(&cluster, &node) else { return };
    let mut events = nginx.api.events("news", None).unwrap();
    let url = nginx.url("");
    let (_process, mut subscriber) = start(&["subscribe", "news", "--from-start", "--url", &url]);
    for payload in ["one", "two"] {
        node.api.publish("news", payload);
        assert_eq!(events.next().unwrap().payload(), payload);
        assert_eq!(subscriber.next().unwrap(), payload);
    }
    for payload in ["three", "four"] {
        nginx.restart(&mut node);
        node.api.publish("news", payload);
        assert_eq!(subscriber.next().unwrap(), payload);
    }
}

#[test]
fn the_page_in_the_docs_misses_nothing_when_the_node_restarts() {
    let (_, page) =
        include_str!("../../../../docs/daemon/tokens.md").split_once("```html\n").unwrap();
    let (page, _) = page.split_once("```").unwrap();
    let cluster = Cluster::new();
    let mut node = node(&cluster);
    let Some(nginx) = Nginx::start(&cluster, &node) else { return };
    fs::write(nginx.folder.join("www/index.html"), page).unwrap();
    let Some(browser) = Browser::open(&cluster, &nginx.url("/")) else { return };
    let mut published = Vec::new();
    for _ in 0..3 {
        // The page may get the last message before or after the restart.
        for _ in 0..3 {
            wait_until("the page shows all messages", || {
                browser.printed().len() >= published.len()
            });
            published.push(format!("message {}", published.len()));
            node.api.publish("news", published.last().unwrap());
        }
        nginx.restart(&mut node);
        published.push("after a restart".into());
        node.api.publish("news", published.last().unwrap());
    }
    wait_until("the page shows all messages", || browser.printed().len() >= published.len());
    assert_eq!(browser.printed(), published);
}

#[test]
fn a_redirect_loses_no_message() {
    let cluster = Cluster::new();
    let node = node(&cluster);
    let Some(nginx) = Nginx::start(&cluster, &node) else { return };
    for code in [301, 302, 303] {
        let url = nginx.url(&format!("/{code}"));
        let error = error_of(&["publish", "t", "lost", "--url", &url]);
        let target = format!("redirects to {}", nginx.url("/v1/topics/t/messages"));
        assert!(error.contains(&target) && error.contains("--url"), "{error}");
    }
    assert!(node.api.payloads("t").is_empty());
    for code in [307, 308] {
        let url = nginx.url(&format!("/{code}"));
        stdout(&["publish", "t", &code.to_string(), "--url", &url], "");
    }
    assert_eq!(node.api.payloads("t"), ["307", "308"]);
    for code in [301, 302, 303, 307, 308] {
        let url = nginx.url(&format!("/{code}"));
        assert_eq!(stdout(&["members", "--url", &url], "").len(), 1);
        let (_process, mut lines) = start(&["subscribe", "t", "--from-start", "--url", &url]);
        assert_eq!(lines.next().unwrap(), "307");
    }
}

#[test]
fn a_success_from_another_server_is_an_error() {
    let cluster = Cluster::new();
    let Some(nginx) = Nginx::start(&cluster, &node(&cluster)) else { return };
    let url = nginx.url("/login");
    for command in [
        &["publish", "t", "x"][..],
        &["subscribe", "t"],
        &["members"],
        &["get", "t", "k"],
        &["set", "t", "k", "v"],
        &["topics"],
        &["watch", "t"],
    ] {
        let error = error_of(&[command, &["--url", &url]].concat());
        assert!(error.contains("doesn't answer like a node"), "{command:?}: {error}");
    }
}

#[test]
fn lines_share_a_connection() {
    let cluster = Cluster::new();
    let node = node(&cluster);
    let Some(nginx) = Nginx::start(&cluster, &node) else { return };
    let lines: String = (0..50).map(|number| format!("{number}\n")).collect();
    assert_eq!(stdout(&["publish", "t", "--url", &nginx.url("")], &lines).len(), 50);
    assert_eq!(node.api.payloads("t").concat(), lines.replace('\n', ""));
    let requests = nginx.requests().into_iter().filter(|(_, status, _)| *status == 201);
    let connections: BTreeSet<_> = requests.map(|(connection, ..)| connection).collect();
    // On a machine that stalls, there can be a few.
    assert!(connections.len() < 25, "{connections:?}");
}

#[test]
fn keys_batches_and_readers_work_behind_nginx() {
    let cluster = Cluster::new();
    let mut node = node(&cluster);
    let Some(nginx) = Nginx::start(&cluster, &node) else { return };
    let url = nginx.url("");
    stdout(&["set", "c.a/b", "x/y z", "on", "--url", &url], "");
    let (_process, mut changes) = start(&["watch", "c.*", "--url", &url]);
    assert_eq!(changes.next().unwrap(), "c.a/b x/y z=on");
    nginx.restart(&mut node);
    stdout(&["remove", "c.a/b", "x/y z", "--url", &url], "");
    assert!(changes.take(2).any(|line| line == "c.a/b x/y z removed"));

    // Together, these lines are more than nginx takes in one request.
    let lines = ("x".repeat(10_000) + "\n").repeat(200);
    assert_eq!(stdout(&["publish", "t", "--url", &url], lines).len(), 200);
    let event = nginx.api.events_from("/v1/events?topic=t&reader=r", "").unwrap().nth(149).unwrap();
    nginx.api.expect(204, "POST /v1/readers/r", &format!(r#"{{"position":"{}"}}"#, event.id));
    assert_eq!(nginx.api.get("/v1/readers")["readers"][0]["behind"], 50);
    assert!(
        nginx.api.raw("GET /v1/members/events HTTP/1.0\r\n\r\n").any(|it| it.contains("joined"))
    );
}

#[test]
fn the_page_works_under_a_prefix() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let Some(nginx) = Nginx::start(&cluster, &node) else { return };
    let Some(mut page) = Browser::open(&cluster, &nginx.url("/gossiper/")) else { return };
    page.wait_for("#headline", "a is the only node");
    page.submit("#publish-topic", "a/b?");
    page.wait_for("#story", "a published “hello” in a/b?");
    assert_eq!(node.api.payloads("a%2Fb%3F"), ["hello"]);
}
