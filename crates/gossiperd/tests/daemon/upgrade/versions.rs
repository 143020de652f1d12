//! Operators see which release each node runs.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::{LATEST, daemon_of};
use crate::browser::Browser;
use crate::support::{Cluster, stdout, wait_until};

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
fn the_command_and_each_answer_of_the_api_name_the_version() {
    assert_eq!(stdout(&["--version"], ""), [format!("gossiperd {VERSION}")]);
    let cluster = Cluster::new();
    let node = cluster.node_in_memory("a", &[]);
    for request in ["GET /v1/members", "POST /v1/topics/t/messages", "GET /v1/unknown"] {
        let (mut stream, mut response) = (TcpStream::connect(&node.api.0).unwrap(), String::new());
        let headers = "Host: localhost\r\nConnection: close\r\nContent-Length: 0";
        stream.write_all(format!("{request} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes()).unwrap();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.contains(&format!("gossiper-version: {VERSION}\r\n")), "{response}");
    }
}

#[test]
#[ignore = "needs the latest release; .ci/run builds it"]
fn the_api_the_command_and_the_dashboard_show_which_member_runs_the_released_version() {
    let cluster = Cluster::new();
    let nodes = cluster.nodes(2, &[]);
    let _old = cluster.node_of(&daemon_of(LATEST), "c", &["--join", &nodes[0].address]);
    let api = &nodes[0].api;
    api.wait_for_members(3);
    let has_version = |member: &serde_json::Value| member["version"].is_string();
    for path in ["/v1/members", "/v1/cluster"] {
        wait_until("the answer lists all members", || api.get(path)["members"][2].is_object());
        for member in api.get(path)["members"].as_array().unwrap() {
            let is_released = member["version"].as_str().is_some_and(|it| it.starts_with(LATEST));
            assert_eq!([has_version(member), is_released], [member["name"] == "c"; 2], "{member}");
        }
    }
    let lines = stdout(&["members", "--url", &api.url()], "");
    let marked = lines.iter().filter(|line| line.contains(&format!("runs version {LATEST}")));
    assert_eq!(Vec::from_iter(marked.map(|line| &line[..2])), ["c "]);
    let Some(mut page) = Browser::open(&cluster, &format!("{}/", api.url())) else { return };
    page.wait_for("#about", &format!("c runs another version: {LATEST}"));
}
