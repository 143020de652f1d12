//! Headers that change what a request means, and responses as standard software reads them.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use flate2::Compression;
use flate2::write::GzEncoder;
use proptest::proptest;
use proptest::sample::{select, subsequence};
use serde_json::{Value, json};

use crate::support::{Api, Cluster, PATIENCE, TOKEN};

const GZIP: &str = "Content-Encoding: gzip\r\n";

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Returns the whole response, with its head.
fn exchange(api: &Api, request: &str, headers: &str, body: &[u8]) -> String {
    let mut stream = TcpStream::connect(&api.0).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let length = body.len();
    let head = format!("{request} HTTP/1.1\r\nConnection: close\r\nContent-Length: {length}\r\n");
    stream.write_all(&[head.as_bytes(), headers.as_bytes(), b"\r\n", body].concat()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn gzip_is_decompressed_within_the_limits() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (batch, single) = ("POST /v1/topics/t/batch", "POST /v1/topics/t/messages");
    let whole = gzip(b"never\nstored\n");
    for (status, request, body) in [
        ("201", batch, [gzip(b"one\ntw"), gzip(b"o\n")].concat()),
        ("201", single, gzip(b"three")),
        ("200", "PUT /v1/topics/big/keys/k", gzip(&vec![b'x'; 1 << 20])),
        ("413", single, gzip(&vec![b'x'; (1 << 20) + 1])),
        ("413", batch, gzip(&[&[b'x'; 4_095][..], b"\n"].concat().repeat(256)).repeat(17)),
        ("400", batch, b"not compressed".to_vec()),
        ("400", batch, whole[..whole.len() - 4].to_vec()),
        ("400", batch, whole[..5].to_vec()),
        ("400", batch, [&whole[..], b"trailing"].concat()),
    ] {
        let response = exchange(&node.api, request, GZIP, &body);
        assert_eq!(&response[9..12], status, "{request}: {response}");
    }
    assert_eq!(node.api.payloads("t"), ["one", "two", "three"]);
    assert_eq!(node.api.call("GET /v1/topics/big/keys/k", "").unwrap().1.len(), 1 << 20);
}

#[test]
fn gzip_that_takes_work_without_yielding_bytes_is_refused() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (empty, batch) = (gzip(b""), "POST /v1/topics/t/batch");
    // A member has a header of 10 bytes. This block is stored, empty, and not the last one.
    let empty_blocks =
        [&empty[..10], &[0, 0, 0, 0xff, 0xff].repeat(200_000), &empty[10..]].concat();
    for (expected, request, body) in [
        ("more than 10000 gzip members", batch, empty.repeat(100_000)),
        ("more than 10000 gzip members", batch, gzip(&[b'x'; 50]).repeat(10_001)),
        ("mostly padding", batch, empty_blocks),
        ("201 Created", batch, gzip(b"a member for each line\n").repeat(10_000)),
        ("200 OK", "PUT /v1/topics/t/keys/empty", empty.clone()),
    ] {
        let response = exchange(&node.api, request, GZIP, &body);
        assert!(response.contains(expected), "{expected}: {response:.300}");
    }
}

#[test]
fn a_header_that_cannot_be_honored_is_refused() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let [put, delete, get] = ["PUT", "DELETE", "GET"].map(|it| format!("{it} /v1/topics/t/keys/k"));
    let (batch, single) = ("POST /v1/topics/t/batch", "POST /v1/topics/t/messages");
    node.api.expect(200, &put, "first");
    for (status, request, header, says) in [
        ("412", &*put, "If-None-Match: *", "condition"),
        ("400", &put, "If-None-Match: \"*\"", "without quotes"),
        ("400", single, "If-Match: *", "ETag"),
        ("412", &delete, "If-Match: \"a\"", "condition"),
        (
            "400",
            "DELETE /v1/topics/t",
            "If-Unmodified-Since: Sat, 01 Jan 2000 00:00:00 GMT",
            "If-Unm",
        ),
        ("412", &get, "If-Match: \"a\"", "etag"),
        ("412", "GET /v1/topics/t/keys", "If-Match: \"a\"", "ETag"),
        ("400", &put, "Content-Range: bytes 0-1/9", "whole body"),
        ("400", single, "X-HTTP-Method-Override: GET", "method itself"),
        ("415", &put, "Content-Encoding: br", "accept-encoding: gzip"),
        ("415", single, "Content-Encoding: gzip\r\nContent-Encoding: gzip", "gzip, gzip"),
        ("415", batch, "Content-Type: multipart/form-data; boundary=x", "--data-binary"),
        ("415", batch, "Content-Type: text/plain; charset=\"UTF-16\"", "UTF-8"),
        ("417", single, "Expect: 202-accepted", "100-continue"),
        ("400", single, "Idempotency-Key: a\r\nIdempotency-Key: b", "only one"),
        ("400", single, "Idempotency-Key: a\r\nIdempotency-Offset: 1", "only a batch"),
        ("400", "GET /v1/topics/t/events", "Last-Event-ID: ü", "isn't a position"),
        ("400", "GET /v1/topics/t/messages?reader=%ff", "Accept: */*", "UTF-8"),
    ] {
        let response = exchange(&node.api, request, &format!("{header}\r\n"), b"xy");
        assert!(&response[9..12] == status && response.contains(says), "{header}: {response}");
    }
    let coded = format!("{single} HTTP/1.1\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n");
    assert!(node.api.raw(&coded).next().unwrap().contains("501"));
    assert_eq!(node.api.payloads("t"), ["first"]);
}

#[test]
fn head_creates_no_reader_and_nothing_is_cached() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    for path in [
        "/v1/topics/t/messages?reader=r",
        "/v1/topics/t/events?reader=r",
        "/v1/events?topic=t&reader=r&from=now",
        "/v1/topics/t/keys/missing",
        "/readyz",
        "/",
    ] {
        let head = exchange(&node.api, &format!("HEAD {path}"), "", b"");
        assert!(head.contains("no-store"), "{path}: {head}");
        let is_stream = head.contains("text/event-stream; charset=utf-8");
        assert_eq!(
            [is_stream, head.contains("no-transform")],
            [path.contains("events"); 2],
            "{head}"
        );
    }
    assert_eq!(node.api.get("/v1/readers")["readers"], json!([]));
}

#[test]
fn a_stream_suits_libraries_and_scripts() {
    const TEXT: &str = "ü\u{85}\u{2028}\u{2029}";
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    node.api.publish("t", TEXT);
    for (path, accept, after_id) in [
        ("/v1/topics/t/events?from=start", "*/*", &[][..]),
        ("/v1/topics/t/events?from=start", "text/event-stream", &["event: position"]),
        ("/v1/events?topic=t&from=start", "text/event-stream", &["event: position", "data: {}"]),
    ] {
        let mut lines = node.api.raw(&format!("GET {path} HTTP/1.0\r\nAccept: {accept}\r\n\r\n"));
        let mut block = || Vec::from_iter(lines.by_ref().take_while(|line| !line.is_empty()));
        let (_head, first, message) = (block(), block(), block());
        assert!(first[0].starts_with("id: ") && first[1..] == *after_id, "{first:?}");
        assert!(message[1].contains(r"ü\u0085\u2028\u2029"), "{message:?}");
        assert_eq!(message[1][6..].parse::<Value>().unwrap()["payload"], TEXT);
    }
}

#[test]
fn a_client_that_has_closed_its_sending_side_gets_its_response() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let mut stream = TcpStream::connect(&node.api.0).unwrap();
    let request =
        "POST /v1/topics/t/messages?reach=2&timeout=50ms HTTP/1.1\r\nContent-Length: 1\r\n\r\nx";
    stream.write_all(request.as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    assert!(response.starts_with("HTTP/1.1 202") && response.ends_with('}'), "{response}");
}

/// A small publish or put without parameters passes the router by. With `?timeout=`, which changes nothing, it doesn't.
#[test]
fn a_write_gets_the_same_answer_with_and_without_the_router() {
    let long_name = "n".repeat(256);
    let topics = ["t", "b.1", "b.%2F", "b.*", "%3E", "b.%5C", "%00x", "%FF", "", "a/b", &long_name];
    let long_key = format!("PUT keys/{}", "k".repeat(1_025));
    let routes = [
        "POST messages",
        "POST messages",
        "PUT messages",
        "PUT keys/k",
        "PUT keys/k",
        "POST keys/k",
        "PUT keys/",
        "PUT keys//a/b/",
        "PUT keys/%2F%0A+%25",
        "PUT keys/%FF",
        "PUT keys/%00",
        &long_key,
    ];
    let headers = [
        "Host: localhost",
        "Host: app.example",
        "Origin: https://app.example",
        "Origin: https://other.example",
        "Sec-Fetch-Site: cross-site",
        "Authorization: Bearer wrong",
        "Idempotency-Key: one",
        "Idempotency-Key: ",
        "Idempotency-Offset: 1",
        "Content-Encoding: br",
        "Content-Type: text/plain",
        "If-Match: *",
        "X-HTTP-Method-Override: DELETE",
        "Expect: nothing",
    ];
    let (cluster, origin) = (Cluster::new(), "--allow-origin=https://app.example");
    cluster.write("token", &format!("token {TOKEN}\nadmin >\ntoken shop\nwrite b.*\nread >\n"));
    let guarded = cluster.node("a", &[origin, "--token-file", &cluster.path("token")]);
    let nodes = [guarded, cluster.node("b", &[origin])];
    nodes.iter().for_each(|node| _ = node.api.publish("t", "first"));
    let requests = (
        (0..nodes.len(), select(vec![TOKEN, "shop"])),
        (select(topics.map(str::to_owned).to_vec()), select(routes.map(str::to_owned).to_vec())),
        subsequence(headers.to_vec(), 0..3),
        select(vec![0, 100, 16 << 10]),
    );
    proptest!(|(((node, token), (topic, route), headers, length) in requests)| {
        let headers = String::from_iter(headers.iter().flat_map(|it| [it, "\r\n"]));
        let headers = format!("Authorization: Bearer {token}\r\n{headers}");
        let [direct, routed] = ["", "?timeout=5s"].map(|query| {
            let (method, rest) = route.split_once(' ').unwrap();
            let request = format!("{method} /v1/topics/{topic}/{rest}{query}");
            let response = exchange(&nodes[node].api, &request, &headers, &vec![b'x'; length]);
            let varying = ["date:", "content-length:", "gossiper-status:", "etag:", r#"{"id":"#];
            let steady = |line| varying.into_iter().find(|it| str::starts_with(line, it)).unwrap_or(line);
            BTreeSet::from_iter(response.lines().map(steady).map(str::to_owned))
        });
        assert_eq!(direct, routed);
    });
    for key in ["k", "/a/b/", "%2F%0A+%25", "%C3%A4"] {
        let path = format!("/v1/topics/t/keys/{key}");
        assert_eq!(nodes[1].api.call(&format!("PUT {path}"), key).unwrap().0, 200);
        assert_eq!(nodes[1].api.call(&format!("GET {path}"), "").unwrap(), (200, key.into()));
    }
}
