//! The rules of HTTP, and the mistakes that clients make.

mod status;

use crate::support::{Api, Cluster, TOKEN, error_of};

fn answer(api: &Api, request: &str, headers: &str) -> String {
    api.raw(&format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n")).collect()
}

#[test]
fn a_refusal_says_whether_a_token_would_help() {
    let cluster = Cluster::new();
    let (open, closed) =
        (cluster.node("a", &[]), cluster.node("b", &["--token-file", &cluster.path("token")]));
    for (node, header, expected) in [
        (&open, "Host: LOCALHOST:8080", "200 OK"),
        (&open, "Host: other.example", "403 Forbidden"),
        (&open, "Host: localhost:1\r\nOrigin: http://localhost:1", "200 OK"),
        (&open, "Host: localhost:1\r\nOrigin: http://localhost:2", "403 Forbidden"),
        (&open, "Host: other.example\r\nOrigin: http://other.example", "403 Forbidden"),
        (&open, "Origin: null", "403 Forbidden"),
        (&open, "Host: localhost\r\nHost: localhost", "400 Bad"),
        (&closed, "Host: localhost", "www-authenticate: Bearer"),
        (&closed, &format!("Authorization: bearer  {TOKEN}"), "200 OK"),
    ] {
        let answer = answer(&node.api, "GET /v1/members", header);
        assert!(answer.contains(expected), "{header}: {answer}");
    }
}

#[test]
fn a_request_that_never_ends_loses_its_connection() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let head = node.api.raw("GET /v1/members HT");
    let mut events = node.api.events("t", None).unwrap();
    let body = node.api.raw("POST /v1/topics/t/messages HTTP/1.1\r\nContent-Length: 9\r\n\r\nhalf");
    assert!(String::from_iter(body).starts_with("HTTP/1.1 408"));
    assert_eq!(head.count(), 0);
    node.api.publish("t", "streams stay open");
    assert_eq!(events.next().unwrap().payload(), "streams stay open");
}

#[test]
fn a_client_that_is_still_sending_gets_its_refusal() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    // This is more than the sockets' buffers hold.
    let body = "x".repeat(40 << 20);
    for (status, request, headers) in [
        (403, "POST /v1/topics/t/batch", "Host: other.example\r\n"),
        (404, "POST /v1/topics/sensors/kitchen/messages", ""),
        (405, "PUT /v1/members", ""),
        (413, "POST /v1/topics/t/batch", ""),
    ] {
        let answer = node.api.expect_with(status, request, headers, &body);
        assert!(answer["error"].is_string(), "{request}: {answer}");
    }
    // The head is enough for a refusal, which says that the connection ends.
    let head = "POST /v1/topics/t/batch HTTP/1.1\r\nContent-Length: 1000000000\r\n\r\n";
    let answer = String::from_iter(node.api.raw(head));
    assert!(answer.starts_with("HTTP/1.1 413") && answer.contains("connection: close"), "{answer}");
    // Without a length, the node counts the bytes.
    let head = "POST /v1/topics/t/batch HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
    let request = format!("{head}{:x}\r\n{body}\r\n0\r\n\r\n", body.len());
    let answer = String::from_iter(node.api.raw(&request));
    assert!(
        answer.starts_with("HTTP/1.1 413") && answer.contains("more than 16777216"),
        "{answer}"
    );
}

#[test]
fn a_mistake_gets_a_reason() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    for (status, request, reason) in [
        (404, "POST /v1/topics/sensors/kitchen/messages", "%2F"),
        (405, "POST /v1/topics/messages", "the names . and .."),
        (404, "DELETE /v1/topics/t/keys/", "the key has no name"),
        (400, "DELETE /v1/topics/t?key=k", "unknown field"),
        (400, "DELETE /v1/topics/%00readers", "internal"),
        (400, "GET /v1/events?topic=%00readers", "internal"),
        (400, "GET /v1/events?topic=%5C%00readers", "internal"),
        (400, "GET /v1/events", "name the topics"),
        (400, "GET /v1/events?topic=a*", "whole part"),
        (400, "GET /v1/events?topic=a&form=now", "form: expected"),
        (400, "GET /v1/topics/%ff/keys", "UTF-8"),
        (400, "PUT /v1/topics/t/keys/k?lifetime=0s", "can't be 0"),
        (400, "POST /v1/readers/r", "position"),
    ] {
        let error = node.api.expect(status, request, "")["error"].to_string();
        assert!(error.contains(reason), "{request}: {error}");
    }
    let url = node.api.url();
    assert!(error_of(&["members", "--url", &format!("{url}/v1")]).contains("leave the path out"));
    assert!(error_of(&["publish", ".", "x", "--url", &url]).contains("URLs can't carry"));
    assert!(error_of(&["remove", "t", "..", "--url", &url]).contains("URLs can't carry"));
    assert!(answer(&node.api, "PUT /v1/members", "Accept: */*").contains("allow: GET"));
}

#[test]
fn a_value_is_never_a_page() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.expect_with(200, "PUT /v1/topics/t/keys/k", "Content-Type: text/html\r\n", "<html>");
    let answer = answer(&node.api, "GET /v1/topics/t/keys/k", "Accept: text/html");
    assert!(answer.contains("application/octet-stream") && answer.contains("nosniff"), "{answer}");
}
