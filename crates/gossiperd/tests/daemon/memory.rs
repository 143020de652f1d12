//! The memory that clients can make a node hold. One token leaves room for the others.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use crate::support::{Api, Cluster, GOSSIPERD, Node, PATIENCE, TOKEN, wait_until};

const MIB: usize = 1 << 20;
/// One token gets 54 MB of this for connections, and 18 MB each for uploads and responses.
const LEAST: &[&str] = &["--http-memory", "120000000"];

fn write_tokens(cluster: &Cluster) {
    cluster.write("token", &format!("token {TOKEN}\nadmin >\ntoken bad\nread >\nwrite mine"));
}

fn node(cluster: &Cluster, flags: &[&str]) -> Node {
    write_tokens(cluster);
    cluster.node("a", &[&["--token-file", &cluster.path("token")], flags].concat())
}

/// Sends the head of a request with the token `bad`.
fn open(api: &Api, request: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(&api.0).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("{request} HTTP/1.1\r\nAuthorization: Bearer bad\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    stream
}

fn status(stream: &TcpStream) -> String {
    let mut line = String::new();
    BufReader::with_capacity(64, stream).read_line(&mut line).unwrap();
    line[9..12].into()
}

fn held(api: &Api, pool: &str) -> usize {
    api.metric(&format!("gossiper_http_memory_bytes{{pool=\"{pool}\"}}")) as usize
}

fn wait_until_all_is_freed(api: &Api) {
    wait_until("only the scrape is left", || {
        api.metric("gossiper_http_connections") == 1.0
            && held(api, "uploads") + held(api, "responses") == 0
            && held(api, "connections") < 100_000
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_doomed_upload_holds_nothing() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let resident = || node.api.metric("process_resident_memory_bytes") as usize;
    let (before, body) = (resident(), vec![b'x'; 16 * MIB - 1]);
    let length = format!("Content-Length: {}\r\n", 16 * MIB);
    for (request, expected) in
        [("POST /v1/topics/other/batch", "403"), ("POST /v1/topics/mine/messages", "413")]
    {
        let mut uploads = [(); 8].map(|()| open(&node.api, request, &length));
        uploads.iter_mut().for_each(|upload| upload.write_all(&body).unwrap());
        assert!(resident() < before + 48 * MIB, "from {before} to {} bytes", resident());
        uploads[0].write_all(b"x").unwrap();
        assert_eq!(status(&uploads[0]), expected);
        let asking = open(&node.api, request, &format!("{length}Expect: 100-continue\r\n"));
        assert_eq!(status(&asking), expected);
    }
}

#[test]
fn unfinished_uploads_leave_room_for_other_tokens_and_for_small_requests() {
    let cluster = Cluster::new();
    let node = node(&cluster, LEAST);
    let uploads = [(); 30].map(|()| {
        let mut upload =
            open(&node.api, "POST /v1/topics/mine/messages", &format!("Content-Length: {MIB}\r\n"));
        upload.write_all(&[b'x'; 20_000]).unwrap();
        upload
    });
    wait_until("the token has its share", || held(&node.api, "uploads") == 17 * MIB);
    node.api.publish("t", &"x".repeat(MIB));
    let mut small = open(&node.api, "POST /v1/topics/mine/messages", "Content-Length: 1\r\n");
    small.write_all(b"x").unwrap();
    assert_eq!(status(&small), "201");
    assert!(held(&node.api, "uploads") <= 18_000_000);
    drop((uploads, small));
    wait_until_all_is_freed(&node.api);
}

#[test]
fn streams_and_long_urls_leave_room_for_other_tokens() {
    let cluster = Cluster::new();
    let node = node(&cluster, LEAST);
    let request = format!("GET /v1/events?{}", format!("topic={}a&", "a.".repeat(100)).repeat(200));
    let opened = (0..100).map(|_| open(&node.api, &request, ""));
    let streams = Vec::from_iter(opened.take_while(|stream| status(stream) == "200"));
    assert!((10..50).contains(&streams.len()), "{}", streams.len());
    assert_eq!(node.api.metric("gossiper_http_memory_refusals_total"), 1.0);
    assert!(node.logged().contains("raise --http-memory"));
    let mut events = node.api.events("t", None).unwrap();
    node.api.publish("t", "still works");
    assert_eq!(events.next().unwrap().payload(), "still works");
    drop((streams, events));
    wait_until_all_is_freed(&node.api);
}

#[test]
fn an_upload_without_room_for_its_buffer_may_try_again() {
    let cluster = Cluster::new();
    let node = node(&cluster, LEAST);
    let request = format!("GET /v1/events?{}", format!("topic={}a&", "a.".repeat(100)).repeat(200));
    let opened = (0..100).map(|_| open(&node.api, &request, ""));
    let mut kept = Vec::from_iter(opened.take_while(|stream| status(stream) == "200"));
    let refusal = (0..100).find_map(|_| {
        let mut upload =
            open(&node.api, "POST /v1/topics/mine/messages", "Content-Length: 140000\r\n");
        upload.write_all(&vec![b'x'; 140_000]).unwrap();
        let status = status(&upload);
        kept.push(upload);
        (status != "201").then_some(status)
    });
    assert_eq!(refusal.as_deref(), Some("503"));
}

fn node_with_descriptors(cluster: &Cluster, limit: u32) -> Node {
    write_tokens(cluster);
    let limited = ["sh", "-c", &format!(r#"ulimit -n {limit}; exec "$0" "$@""#), GOSSIPERD];
    let addresses = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let flags = ["--token-file", &cluster.path("token"), "--http-idle-timeout", "1h"];
    cluster.node_with(&limited, "a", &[addresses, flags].concat())
}

#[test]
fn clients_without_a_token_lose_their_file_descriptors_to_those_with_one() {
    let cluster = Cluster::new();
    let node = node_with_descriptors(&cluster, 100);
    let mut events = node.api.events("t", None).unwrap();
    let _silent = [(); 70].map(|()| TcpStream::connect(&node.api.0).unwrap());
    let mut streams = Vec::new();
    wait_until("clients with a token get in", || {
        let opened = (streams.len()..20).map(|_| open(&node.api, "GET /v1/topics/t/events", ""));
        streams.extend(opened.take_while(|stream| status(stream) == "200"));
        streams.len() == 20
    });
    wait_until("a client publishes", || {
        matches!(node.api.call("POST /v1/topics/t/messages", "still works"), Ok((201, _)))
    });
    assert_eq!(events.next().unwrap().payload(), "still works");
}

#[test]
fn one_token_does_not_get_all_file_descriptors() {
    let cluster = Cluster::new();
    let node = node_with_descriptors(&cluster, 300);
    let opened = (0..300).map(|_| open(&node.api, "GET /v1/topics/t/events", ""));
    let streams = Vec::from_iter(opened.take_while(|stream| status(stream) == "200"));
    assert!((150..200).contains(&streams.len()), "{}", streams.len());
    node.api.publish("t", "still works");
}

#[test]
fn clients_that_read_nothing_lose_their_memory_to_those_that_do() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    // In JSON, each of these has 6 MiB, which is more than the kernel buffers.
    for _ in 0..3 {
        node.api.publish("t", &"\u{1}".repeat(MIB));
    }
    let mut slow = node.api.events("t", None).unwrap();
    let requests = ["GET /v1/topics/t/messages", "GET /v1/topics/t/events?from=start"];
    let stalled = Vec::from_iter(requests.repeat(10).iter().map(|it| open(&node.api, it, "")));
    wait_until("a client is evicted", || {
        assert!(held(&node.api, "responses") <= 120_000_000);
        node.api.metric("gossiper_http_evictions_total") > 0.0
    });
    assert_eq!(node.api.payloads("t").len(), 1, "a page counts the bytes of its JSON");
    drop(stalled);
    // This one has read nothing either, but its token isn't the one that holds the memory.
    assert_eq!(slow.by_ref().take(3).count(), 3);
    drop(slow);
    wait_until_all_is_freed(&node.api);
}

#[test]
fn an_abandoned_request_frees_what_it_holds() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let request = open(&node.api, "POST /v1/topics/mine/messages?reach=2&timeout=1h", "");
    wait_until("the request waits for another node", || node.api.payloads("mine").len() == 1);
    drop(request);
    wait_until_all_is_freed(&node.api);
}

#[test]
fn batches_that_wait_for_other_nodes_leave_their_memory_to_streams() {
    let cluster = Cluster::new();
    let node = cluster.node("a", LEAST);
    // Only four of their responses fit at a time.
    let waiting = [(); 5].map(|()| {
        let request = "POST /v1/topics/t/batch?reach=2&timeout=1h";
        let mut batch = open(&node.api, request, "Content-Length: 10000\r\n");
        batch.write_all(&[b'\n'; 10_000]).unwrap();
        wait_until("it waits", || held(&node.api, "responses") == 0);
        batch
    });
    assert_eq!(node.api.events("t", None).unwrap().take(50_000).count(), 50_000);
    let request = "POST /v1/topics/t/batch?reach=2&timeout=10ms";
    let answer = node.api.expect(202, request, &"\n".repeat(10_000));
    assert_eq!(answer["ids"].as_array().unwrap().len(), 10_000);
    drop(waiting);
    wait_until_all_is_freed(&node.api);
}

/// The bytes that the node's sockets hold for its clients.
#[cfg(target_os = "linux")]
fn in_sockets(api: &Api) -> usize {
    let port: u16 = api.0.rsplit(':').next().unwrap().parse().unwrap();
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let own = rows.filter(|row| row[1].ends_with(&format!(":{port:04X}")));
    own.map(|row| usize::from_str_radix(&row[4][..8], 16).unwrap()).sum()
}

/// Opens streams that read nothing, and waits until the node has stopped encoding events for them.
fn pause(api: &Api, request: &str, count: usize) -> Vec<TcpStream> {
    let streams = Vec::from_iter((0..count).map(|_| open(api, request, "")));
    streams.iter().for_each(|stream| assert_eq!(status(stream), "200"));
    let mut encoded = Vec::new();
    wait_until("the streams have stalled", || {
        encoded.push(api.metric("gossiper_http_encoded_bytes_total"));
        encoded.last_chunk::<10>().is_some_and(|it| it[0] > 0.0 && it[0] == it[9])
    });
    streams
}

#[test]
#[cfg(target_os = "linux")]
fn a_paused_subscriber_holds_little_in_the_node_and_in_its_socket_and_loses_nothing() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let api = &node.api;
    api.expect(201, "POST /v1/topics/t/batch", &format!("{}\n", "x".repeat(2_000)).repeat(3_000));
    let streams = pause(api, "GET /v1/topics/t/events?from=start", 60);
    let [kernel, own] = [in_sockets(api), held(api, "responses")].map(|it| it / streams.len());
    assert!(kernel < 200_000 && own < 200_000, "{kernel} bytes in the socket, {own} in the node");
    let lines = BufReader::new(&streams[0]).lines().map(Result::unwrap);
    assert_eq!(lines.filter(|line| line.starts_with("data: ")).take(3_000).count(), 3_000);
    drop(streams);
    wait_until_all_is_freed(api);
}

#[test]
fn a_watch_counts_with_the_topics_that_it_has_yet_to_list() {
    let cluster = Cluster::new();
    let node = node(&cluster, &[]);
    let (api, value) = (&node.api, "x".repeat(5_000));
    for topic in 0..500 {
        api.expect(200, &format!("PUT /v1/topics/user.{topic}/keys/k"), &value);
    }
    let cost = |request| {
        let streams = pause(api, request, 10);
        let bytes = held(api, "connections") / streams.len();
        drop(streams);
        wait_until_all_is_freed(api);
        bytes
    };
    let one = cost("GET /v1/events?topic=user.1&from=latest");
    let all = cost("GET /v1/events?topic=user.*&from=latest");
    assert!(all > one + 500 * 16, "{all} bytes for all topics, {one} for one");
}

#[test]
#[cfg(target_os = "linux")]
fn large_values_that_are_read_from_disk_do_not_pile_up_in_the_allocator() {
    let cluster = Cluster::new();
    let flags = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let node = cluster.node_with(&["env", "TOKIO_WORKER_THREADS=1", GOSSIPERD], "a", &flags);
    let resident = || node.api.metric("process_resident_memory_bytes") as usize;
    let (paths, value) = ((0..100).map(|key| format!("/v1/topics/t/keys/{key}")), "x".repeat(MIB));
    paths.clone().for_each(|path| _ = node.api.expect(200, &format!("PUT {path}"), &value));
    let before = resident();
    for path in paths {
        assert_eq!(node.api.call(&format!("GET {path}"), "").unwrap().0, 200);
        assert!(resident() < before + 20 * MIB, "from {before} to {} bytes", resident());
    }
}

#[test]
#[cfg(target_os = "linux")]
fn an_invalid_body_takes_about_as_much_memory_as_a_valid_one() {
    let cluster = Cluster::new();
    let peak_after = |name, status, request: &str, body: &str| {
        let node = cluster.node(name, &[]);
        assert!(node.api.expect(status, request, body).to_string().len() < 2_000);
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
        peak.unwrap().trim().parse::<usize>().unwrap() << 10
    };
    let keys = "POST /v1/topics/t/keys";
    let line = |key| format!("{{\"key\":\"{key}\",\"payload\":\"{}\"}}\n", "x".repeat(MIB));
    let valid = peak_after("a", 200, keys, &String::from_iter((0..15).map(line)));
    // An error message would take six bytes for each of these.
    let with_long = |json: &str, bytes| json.replace("LONG", &"\x7f".repeat(bytes));
    for (name, request, json, bytes) in [
        ("b", keys, r#""LONG""#, 15 * MIB),
        ("c", keys, r#"{"key":"k","removed":"LONG"}"#, 15 * MIB),
        ("d", &format!("{keys}?verify=true&reach=1"), r#"{"version":"LONG"}"#, 15 * MIB),
        ("e", "POST /v1/readers/r", r#""LONG""#, MIB / 2),
        ("f", "POST /v1/readers/r", r#"{"position":"LONG"}"#, MIB / 2),
    ] {
        let invalid = peak_after(name, 400, request, &with_long(json, bytes));
        assert!(invalid < valid + 16 * MIB, "{json}: {invalid} bytes instead of {valid}");
    }
}
