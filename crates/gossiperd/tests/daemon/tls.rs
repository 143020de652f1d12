//! The API over TLS, with certificates that openssl makes.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use reqwest::{Certificate, Client, ClientBuilder, Version};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::once::abandoned::while_frozen;
use crate::skip;
use crate::support::{Cluster, Node, PATIENCE, TOKEN, error_of, wait_until};

const DAY: u64 = 24 * 3_600;

/// Writes `NAME.crt`, which signs itself, and `NAME.key`.
pub(crate) fn certify(cluster: &Cluster, name: &str, key: &str, days: u64) {
    let arguments = format!(
        "req -x509 -nodes -subj /CN={name} -days {days} -newkey {key} -keyout {name}.key \
         -out {name}.crt -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    );
    let mut openssl = Command::new("openssl");
    let output = openssl.args(arguments.split(' ')).current_dir(cluster.path("")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn install(cluster: &Cluster, certificate: &str, key: &str) {
    for (from, to) in [(format!("{certificate}.crt"), "tls.crt"), (format!("{key}.key"), "tls.key")]
    {
        cluster.write(to, &fs::read_to_string(cluster.path(&from)).unwrap());
    }
}

pub(crate) fn node(cluster: &Cluster, flags: &[&str]) -> Node {
    let [certificate, key] = ["tls.crt", "tls.key"].map(|name| cluster.path(name));
    cluster.node("a", &[&["--tls-cert", &certificate, "--tls-key", &key], flags].concat())
}

#[expect(deprecated, reason = "the daemon uses it as well")]
pub(crate) fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn trusting(cluster: &Cluster, name: &str) -> ClientBuilder {
    _ = provider().install_default();
    let root = Certificate::from_pem(&fs::read(cluster.path(&format!("{name}.crt"))).unwrap());
    Client::builder().tls_certs_only([root.unwrap()]).no_proxy().timeout(PATIENCE)
}

async fn metric(client: &Client, url: &str, series: &str) -> u64 {
    let response = client.get(format!("{url}/metrics")).bearer_auth(TOKEN).send().await.unwrap();
    let text = response.text().await.unwrap();
    text.lines().find_map(|line| line.strip_prefix(series)).unwrap().trim().parse().unwrap()
}

#[tokio::test]
async fn one_connection_carries_many_streams_through_a_new_certificate() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    certify(&cluster, "old", "rsa:2048", 10);
    // Dates after 2049 have another format.
    certify(&cluster, "new", "ec -pkeyopt ec_paramgen_curve:P-256", 20_000);
    install(&cluster, "old", "old");
    let node = node(&cluster, &["--token-file", &cluster.path("token")]);
    let (url, old) =
        (format!("https://{}", node.api.0), trusting(&cluster, "old").build().unwrap());
    let mut streams = Vec::new();
    for _ in 0..10 {
        let request = old.get(format!("{url}/v1/topics/t/events")).bearer_auth(TOKEN);
        streams.push(request.send().await.unwrap());
    }
    assert_eq!(streams[0].version(), Version::HTTP_2);
    assert_eq!(metric(&old, &url, "gossiper_http_connections").await, 1);

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    for (key, is_loaded, days) in [("old", 0, 10), ("new", 1, 20_000)] {
        install(&cluster, "new", key);
        node.reload();
        let series = r#"gossiper_last_reload_successful{file="certificate"}"#;
        assert_eq!(metric(&old, &url, series).await, is_loaded);
        let expiry = metric(&old, &url, "gossiper_tls_certificate_expiry_timestamp_seconds").await;
        assert!(expiry.abs_diff(now + days * DAY) < DAY, "{expiry}");
    }
    assert!(node.logged().contains("keeping the old certificate"));

    let (payload, publish) = ("x".repeat(1 << 20), format!("{url}/v1/topics/t/messages"));
    let new = trusting(&cluster, "new").http1_only().build().unwrap();
    for (client, payload) in [(&old, payload), (&new, "the end".into())] {
        let response = client.post(&publish).bearer_auth(TOKEN).body(payload).send().await.unwrap();
        assert_eq!(response.status(), 201);
    }
    let ends = streams.into_iter().map(|mut stream| async move {
        let mut text = Vec::new();
        while !text[text.len().saturating_sub(200)..].windows(7).any(|it| it == b"the end") {
            text.extend(stream.chunk().await.unwrap().unwrap());
        }
        assert!(text.len() > 1 << 20);
    });
    futures_util::future::join_all(ends).await;
    assert!(trusting(&cluster, "old").build().unwrap().get(&url).send().await.is_err());
}

#[tokio::test]
async fn without_tokens_only_local_names_get_in_and_plain_http_gets_a_hint() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    certify(&cluster, "tls", "ed25519", 1);
    let mut node = node(&cluster, &["--http-idle-timeout", "1s"]);
    let address: std::net::SocketAddr = node.api.0.parse().unwrap();
    let client = trusting(&cluster, "tls").tls_danger_accept_invalid_hostnames(true);
    let client = client.resolve("other.example", address).build().unwrap();
    for (host, status) in [("127.0.0.1", 200), ("other.example", 403)] {
        let url = format!("https://{host}:{}/v1/members", address.port());
        let response = client.get(url).send().await.unwrap();
        assert_eq!((response.version(), response.status().as_u16()), (Version::HTTP_2, status));
    }
    let url = format!("https://{address}");
    let closed = async { while metric(&client, &url, "gossiper_http_connections").await > 1 {} };
    tokio::time::timeout(PATIENCE, closed).await.expect("the idle connection is closed");
    let error = node.api.expect(400, "GET /v1/members", "");
    assert!(error["error"].as_str().unwrap().contains("https://"));
    node.stop();
}

#[test]
fn a_wrong_file_is_named() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    ["a", "b"].into_iter().for_each(|name| certify(&cluster, name, "ed25519", 1));
    let text = fs::read_to_string(cluster.path("a.crt")).unwrap();
    cluster.write("half.crt", &text[..text.len() / 2]);
    cluster.write("locked.key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\n");
    for (certificate, key, says) in [
        ("none.crt", "a.key", "none.crt: No such file"),
        ("a.key", "a.crt", "a.key: it has no line `-----BEGIN CERTIFICATE"),
        ("a.crt", "b.crt", "b.crt: it has no line `-----BEGIN PRIVATE KEY"),
        ("half.crt", "a.key", "half.crt: a certificate in it is damaged"),
        ("a.crt", "locked.key", "locked.key: the key has a passphrase"),
        ("a.crt", "b.key", "b.key isn't the key of the first certificate"),
    ] {
        let [secret, certificate, key] =
            ["cluster.key", certificate, key].map(|it| cluster.path(it));
        let serve = ["serve", "--in-memory", "--secret-file", &secret];
        let error =
            error_of(&[&serve[..], &["--tls-cert", &certificate, "--tls-key", &key]].concat());
        assert!(error.contains(says), "{error}");
    }
}

#[tokio::test]
async fn a_stream_that_stalls_while_it_waits_for_memory_holds_up_nobody() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    certify(&cluster, "tls", "ed25519", 1);
    let node = node(&cluster, &["--http-memory", "120000000"]);
    let (url, client) =
        (format!("https://{}", node.api.0), trusting(&cluster, "tls").build().unwrap());
    // In JSON, this has 6 MiB. While two streams hold it, others get no memory.
    let large =
        client.post(format!("{url}/v1/topics/other/messages")).body("\u{1}".repeat(1 << 20));
    assert_eq!(large.send().await.unwrap().status(), 201);
    let holding = trusting(&cluster, "tls").http2_initial_stream_window_size(0);
    // Its pings keep it from being evicted.
    let holding = holding.http2_keep_alive_interval(Duration::from_millis(200)).build().unwrap();
    let mut holders = Vec::new();
    for _ in 0..2 {
        let request = holding.get(format!("{url}/v1/topics/other/events?from=start"));
        holders.push(request.send().await.unwrap());
    }
    let series = r#"gossiper_http_memory_bytes{pool="responses"}"#;
    let held = async { while metric(&client, &url, series).await >> 20 != 12 {} };
    tokio::time::timeout(PATIENCE, held).await.expect("the streams have their memory");

    let events = format!("{url}/v1/topics/t/events");
    let stalling = trusting(&cluster, "tls").http2_initial_stream_window_size(0).build().unwrap();
    let _stalled = stalling.get(&events).timeout(10 * PATIENCE).send().await.unwrap();
    let mut stream = client.get(&events).timeout(2 * PATIENCE).send().await.unwrap();
    // This is a heartbeat, unless the machine is so slow that the holders were evicted.
    let mut chunk = stream.chunk().await.unwrap().unwrap();
    drop(holders);
    while chunk == ":\n\n" {
        chunk = stream.chunk().await.unwrap().unwrap();
    }
    assert!(chunk.starts_with(b"id: "), "{chunk:?}");
}

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// The head of a request, in HPACK.
fn head(stream: u32, method: &str, path: &str, flags: u8) -> Vec<u8> {
    let (method, path) = (method.as_bytes(), path.as_bytes());
    let fields = [&[2, method.len() as u8], method, &[0x87, 4, path.len() as u8], path].concat();
    frame(HEADERS, END_HEADERS | flags, stream, &fields)
}

fn connect(
    cluster: &Cluster,
    node: &Node,
    protocol: &[u8],
) -> StreamOwned<ClientConnection, TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(cluster.path("tls.crt")).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(provider().into())
        .with_safe_default_protocol_versions();
    let mut config = config.unwrap().with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    let session = ClientConnection::new(config.into(), "127.0.0.1".try_into().unwrap());
    let stream = StreamOwned::new(session.unwrap(), TcpStream::connect(&node.api.0).unwrap());
    stream.sock.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.sock.set_write_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// A client that writes its own frames.
struct Http2(StreamOwned<ClientConnection, TcpStream>);

impl Http2 {
    fn connect(cluster: &Cluster, node: &Node) -> Self {
        let mut stream = connect(cluster, node, b"h2");
        let preface = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])];
        stream.write_all(&preface.concat()).unwrap();
        Self(stream)
    }

    /// Sends the frames at once, and returns the head of a stream's response, unless the node ends the
    /// connection.
    fn exchange(&mut self, frames: &[u8], stream: u32) -> Option<Vec<u8>> {
        self.0.write_all(frames).unwrap();
        loop {
            let mut head = [0; 9];
            self.0.read_exact(&mut head).unwrap();
            let mut payload = vec![0; u16::from_be_bytes([head[1], head[2]]).into()];
            self.0.read_exact(&mut payload).unwrap();
            match head[3] {
                HEADERS if head[5..] == stream.to_be_bytes() => return Some(payload),
                GOAWAY => return None,
                _ => {}
            }
        }
    }
}

/// Cancels `count` requests in the write that sends them, and says whether one more gets a response.
fn survives_cancelling(cluster: &Cluster, node: &Node, count: u32) -> bool {
    let request = |stream| head(stream, "GET", "/healthz", END_STREAM);
    let (mut frames, last) = (Vec::new(), 2 * count + 1);
    for stream in (1..last).step_by(2) {
        frames.extend([request(stream), frame(RST_STREAM, 0, stream, &[0, 0, 0, 8])].concat());
    }
    frames.extend(request(last));
    Http2::connect(cluster, node).exchange(&frames, last).is_some()
}

#[test]
fn a_client_may_cancel_all_its_requests_but_not_flood_the_node() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    certify(&cluster, "tls", "ed25519", 1);
    let node = node(&cluster, &[]);
    assert!(survives_cancelling(&cluster, &node, 250));
    // These fit into one TLS record, so the node reads them at once.
    assert!(!survives_cancelling(&cluster, &node, 400));
    assert!(!node.logged().contains("h2::"), "{}", node.logged());
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn small_frames_do_not_pile_up_whether_or_not_the_route_reads_them() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    certify(&cluster, "tls", "ed25519", 1);
    let node = node(&cluster, &[]);
    // The uploads block the runtime, so the client wouldn't notice that the node has closed an idle connection.
    let client = trusting(&cluster, "tls").pool_max_idle_per_host(0).build().unwrap();
    let url = format!("https://{}", node.api.0);
    let resident = || metric(&client, &url, "process_resident_memory_bytes");
    let before = resident().await;
    // h2 would keep 200 bytes for each of the first frames, and a buffer for each of the others.
    let byte = frame(DATA, 0, 1, b"x");
    let spaced = [byte.clone(), frame(99, 0, 0, &[0; 16_000])].concat();
    let body = [byte.repeat(60_000), spaced.repeat(1_500)].concat();
    let mut connections = Vec::new();
    for method in ["DELETE", "PUT"] {
        let request = head(1, method, "/v1/topics/t/keys/k?reach=2&timeout=1h", 0);
        let frames = [request, body.clone(), head(3, "GET", "/healthz", END_STREAM)].concat();
        let mut connection = Http2::connect(&cluster, &node);
        assert!(connection.exchange(&frames, 3).is_some());
        connections.push(connection);
    }
    let after = resident().await;
    assert!(after < before + (16 << 20), "from {before} to {after} bytes");
}

#[tokio::test]
async fn an_upload_without_memory_is_refused_and_its_connection_goes_on() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    certify(&cluster, "tls", "ed25519", 1);
    let node = node(&cluster, &["--http-memory", "120000000"]);
    // Without a length, a batch takes 16 MiB, so only one fits.
    let begin = |stream| {
        let part = frame(DATA, 0, stream, &[b'x'; 10_000]);
        [head(stream, "POST", "/v1/topics/t/batch", 0), part.repeat(2)].concat()
    };
    let mut connection = Http2::connect(&cluster, &node);
    connection.0.write_all(&begin(1)).unwrap();
    let (url, client) =
        (format!("https://{}", node.api.0), trusting(&cluster, "tls").build().unwrap());
    let series = r#"gossiper_http_memory_bytes{pool="uploads"}"#;
    let reserved = async { while metric(&client, &url, series).await == 0 {} };
    tokio::time::timeout(PATIENCE, reserved).await.expect("the batch has its memory");
    let end = |stream| frame(DATA, END_STREAM, stream, b"\n");
    // If the second one waited, it would get the memory of the first.
    let frames = [begin(3), frame(99, 0, 0, &[0; 16_000]).repeat(5), end(1)].concat();
    assert!(connection.exchange(&frames, 1).is_some());
    assert!(connection.exchange(&end(3), 3).is_some());
    assert_eq!(metric(&client, &url, "gossiper_http_memory_refusals_total").await, 1);
    let page = client.get(format!("{url}/v1/topics/t/messages")).send().await.unwrap();
    assert_eq!(page.text().await.unwrap().matches(r#""payload""#).count(), 1);
}

#[test]
fn a_change_that_its_client_has_abandoned_is_dropped() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    certify(&cluster, "tls", "ed25519", 1);
    let node = node(&cluster, &[]);
    let mut connection = Http2::connect(&cluster, &node);
    // In HPACK, 0x88 is the status 200, and 0x8d is 404.
    assert_eq!(connection.exchange(&head(1, "GET", "/v1/topics", END_STREAM), 1).unwrap()[0], 0x88);
    while_frozen(&node, || {
        let fields =
            [&head(3, "PUT", "/v1/topics/t/keys/k", 0)[9..], b"\0\x0fidempotency-key\x011"];
        let put = frame(HEADERS, END_HEADERS, 3, &fields.concat());
        connection.0.write_all(&[put, frame(DATA, END_STREAM, 3, b"on")].concat()).unwrap();
        connection.0.sock.shutdown(std::net::Shutdown::Write).unwrap();
    });
    let mut rest = Vec::new();
    wait_until("the node has closed the connection", || {
        connection.0.sock.read_to_end(&mut rest).is_ok()
    });

    let mut http1 = connect(&cluster, &node, b"http/1.1");
    http1.conn.complete_io(&mut http1.sock).unwrap();
    while_frozen(&node, || {
        let put =
            "PUT /v1/topics/t/keys/k HTTP/1.1\r\nIdempotency-Key: 2\r\nContent-Length: 2\r\n\r\non";
        http1.write_all(put.as_bytes()).unwrap();
        http1.conn.send_close_notify();
        http1.flush().unwrap();
        http1.sock.shutdown(std::net::Shutdown::Write).unwrap();
    });
    let mut status = [0; 12];
    http1.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 408");

    let mut connection = Http2::connect(&cluster, &node);
    // This write is stored after the abandoned one would have been.
    let later = head(1, "PUT", "/v1/topics/t/keys/later", END_STREAM);
    assert_eq!(connection.exchange(&later, 1).unwrap()[0], 0x88);
    let read = head(3, "GET", "/v1/topics/t/keys/k", END_STREAM);
    assert_eq!(connection.exchange(&read, 3).unwrap()[0], 0x8d);
}

#[tokio::test]
async fn a_certificate_may_be_utf16_or_follow_other_bytes_but_not_be_der() {
    if !skip::has_programs(&["openssl"]) {
        return;
    }
    let cluster = Cluster::new();
    certify(&cluster, "new", "ed25519", 1);
    install(&cluster, "new", "new");
    let read = |name| fs::read_to_string(cluster.path(name)).unwrap();
    let key = format!("\u{feff}{}", read("new.key").replace('\n', "\r\n"));
    let key = Vec::from_iter(key.encode_utf16().flat_map(u16::to_le_bytes));
    fs::write(cluster.path("tls.key"), key).unwrap();
    let chain = [b"friendlyName: B\xfcro\n", read("new.crt").as_bytes()].concat();
    fs::write(cluster.path("tls.crt"), chain).unwrap();
    let node = node(&cluster, &["--token-file", &cluster.path("token")]);
    let client = trusting(&cluster, "new").build().unwrap();
    let answer = client.get(format!("https://{}/v1/topics", node.api.0)).bearer_auth(TOKEN);
    assert_eq!(answer.send().await.unwrap().status(), 200);

    let der = CertificateDer::from_pem_file(cluster.path("new.crt")).unwrap();
    fs::write(cluster.path("tls.crt"), der).unwrap();
    node.reload();
    assert!(node.logged().contains("convert DER or PKCS #12 with openssl"));
}
