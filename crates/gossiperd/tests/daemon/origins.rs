//! Which web pages may use the API.

use crate::support::{Cluster, Node, TOKEN, error_of};

const APP: &str = "Origin: https://app.example";
const ALLOWED: &str = "access-control-allow-origin: https://app.example\n";

fn head(node: &Node, request: &str, headers: &str) -> String {
    let lines =
        node.api.raw(&format!("{request} HTTP/1.0\r\nContent-Length: 0\r\n{headers}\r\n\r\n"));
    lines.take_while(|line| !line.is_empty()).map(|line| line + "\n").collect()
}

#[test]
fn only_named_origins_get_in_and_the_host_still_counts() {
    let cluster = Cluster::new();
    let node =
        cluster.node("a", &["--allow-origin=HTTPS://App.example:443/", "--allow-origin=http://b"]);
    for (request, headers, status, is_readable) in [
        ("POST /v1/topics/t/messages", APP, "201", true),
        ("GET /v1/topics/t/events", APP, "200", true),
        ("GET /healthz", APP, "200", true),
        ("GET /nothing", APP, "404", true),
        ("GET /v1/members", &format!("{APP}\r\nHost: app.example"), "403", true),
        ("GET /v1/members", "Origin: https://app.example.org", "403", false),
        ("OPTIONS /v1/members", "Origin: http://app.example", "403", false),
    ] {
        let head = head(&node, request, headers);
        assert_eq!(
            (&head[9..12], head.contains("access-control")),
            (status, is_readable),
            "{head}"
        );
        assert!(head.contains("vary: Origin"), "{head}");
    }
}

#[test]
fn only_the_preflight_needs_no_token() {
    let cluster = Cluster::new();
    let node = cluster
        .node("a", &["--allow-origin=https://app.example", "--token-file", &cluster.path("token")]);
    let preflight = head(&node, "OPTIONS /v1/topics/t/keys/k", APP);
    for part in [" 204 ", ALLOWED, "PUT", "Authorization", "Idempotency-Key", "Last-Event-ID"] {
        assert!(preflight.contains(part), "{preflight}");
    }
    for (token, status) in [("wrong", " 401 "), (TOKEN, " 200 ")] {
        let head =
            head(&node, "GET /v1/members", &format!("{APP}\r\nAuthorization: Bearer {token}"));
        assert!(head.contains(status) && head.contains(ALLOWED), "{head}");
    }
}

#[test]
fn an_invalid_origin_gets_a_reason() {
    for (origin, reason) in [
        ("*", "wildcards"),
        ("null", "such as"),
        ("localhost:5173", "such as"),
        ("https://app.example/shop", "only a scheme"),
        ("https://me@app.example", "only a scheme"),
    ] {
        assert!(error_of(&["dev", "--allow-origin", origin]).contains(reason), "{origin}");
    }
}

#[test]
fn another_site_can_link_to_the_page_but_not_load_the_api_as_an_image() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    for (path, status) in [("/", "200"), ("/v1/events?topic=t&reader=billing", "403")] {
        let request = format!("GET {path} HTTP/1.0\r\nSec-Fetch-Site: cross-site\r\n\r\n");
        assert!(node.api.raw(&request).next().unwrap().contains(status), "{path}");
    }
}
