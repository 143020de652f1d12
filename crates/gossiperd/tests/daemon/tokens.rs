//! Tokens with topics and rights.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use crate::support::{Api, Cluster, TOKEN, wait_until};

fn answer(api: &Api, token: &str, request: &str, body: &str) -> impl Iterator<Item = String> {
    let headers = format!("Authorization: Bearer {token}\r\nContent-Length: {}", body.len());
    api.raw(&format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}"))
}

pub(crate) fn status(api: &Api, token: &str, request: &str, body: &str) -> u16 {
    answer(api, token, request, body).next().unwrap()[9..12].parse().unwrap()
}

#[test]
fn a_token_only_reaches_its_topics() {
    let cluster = Cluster::new();
    let shop = "# The shop\r\ntoken shop\r\n read a.* 'x y' '\\*'\r\nwrite\tb.>\r\nadmin c";
    cluster.write("token", &format!("\u{feff}token {TOKEN}\nadmin >\n{shop}\ntoken m\nmonitor >"));
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    let api = &node.api;
    for (topic, expected) in [("a.1", 204), ("hidden", 403)] {
        api.publish(topic, "x");
        let page = api.get(&format!("/v1/topics/{topic}/messages?reader={topic}"));
        let body = format!(r#"{{"position":{}}}"#, page["next"]);
        assert_eq!(status(api, "shop", &format!("POST /v1/readers/{topic}"), &body), expected);
    }
    for (expected, request) in [
        (200, "GET /v1/topics/x%20y/keys"),
        (200, "GET /v1/topics/*/keys"),
        (200, "GET /v1/events?topic=a.*&topic=c"),
        (403, "GET /v1/events?topic=a.%3E"),
        (403, "GET /v1/events?topic=c&topic=*"),
        (403, "GET /v1/events?topic=c&reader=hidden"),
        (403, "GET /v1/topics/a.1.2/events"),
        (200, "GET /v1/topics/a.1/newest"),
        (403, "GET /v1/topics/b.1/newest"),
        (403, "GET /v1/topics/b.1/messages"),
        (201, "POST /v1/topics/b.1.2/messages"),
        (403, "POST /v1/topics/b/batch"),
        (403, "PUT /v1/topics/a.1/keys/k"),
        (200, "DELETE /v1/topics/b.1/keys/k"),
        (403, "DELETE /v1/topics/b.1"),
        (200, "DELETE /v1/topics/c"),
        (403, "DELETE /v1/readers/a.1"),
        (403, "POST /v1/leave"),
        (403, "POST /v1/members/b/forget"),
    ] {
        assert_eq!(status(api, "shop", request, ""), expected, "{request}");
        assert_eq!(status(api, "m", request, ""), 403, "{request}");
    }
    for request in ["GET /v1/topics", "GET /v1/readers", "GET /metrics"] {
        let [shop, all] = ["shop", "m"].map(|it| String::from_iter(answer(api, it, request, "")));
        assert!(shop.contains("a.1") && !shop.contains("hidden") && all.contains("hidden"));
    }
}

#[test]
fn sighup_replaces_tokens_unless_the_file_is_bad() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    let mut events = node.api.events("t", None).unwrap();
    cluster.write("cluster.key", "half a secret");
    for (text, reason) in [
        ("private\nother", "line 1: expected `token`"),
        ("token private\nread a*", "whole part"),
        ("token private\nread a, b", "with spaces between"),
        ("token private\nread \\>", "single quotes"),
        ("token private\nread a\ntoken private\nread b", "line 3: this token is already"),
        ("", "reloaded the tokens"),
    ] {
        cluster.write("token", &format!("{text}\ntoken {TOKEN}\nadmin >"));
        node.reload();
        assert!(node.logged().contains(reason), "{reason}");
        node.api.publish("t", reason);
        assert_eq!(events.next().unwrap().payload(), reason);
    }
    assert!(node.logged().contains("keeping the old secrets"));
    assert!(!node.logged().contains("private"));
    cluster.write("token", "\n one read line \n\n");
    node.reload();
    assert!(events.next().is_none());
    node.api.expect(401, "GET /v1/members", "");
    assert_eq!(status(&node.api, "one read line", "DELETE /v1/topics/t", ""), 200);
}

#[test]
fn a_file_with_only_comments_refuses_every_token() {
    const COMMENT: &str = "# all tokens revoked";
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    cluster.write("token", COMMENT);
    node.reload();
    for _ in 0..2 {
        for token in [TOKEN, COMMENT] {
            assert_eq!(status(&node.api, token, "GET /v1/members", ""), 401);
        }
        node.start();
    }
    assert!(node.logged().contains("every token is refused"));
}

#[test]
fn removing_a_token_ends_its_requests() {
    let cluster = Cluster::new();
    let admin = format!("token {TOKEN}\nadmin >\n");
    cluster.write("token", &format!("{admin}token old\nwrite t"));
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    let mut waiting =
        answer(&node.api, "old", "POST /v1/topics/t/messages?reach=2&timeout=1h", "x");
    wait_until("the message is stored", || node.api.payloads("t") == ["x"]);
    let mut upload = TcpStream::connect(&node.api.0).unwrap();
    let head = "PUT /v1/topics/t/keys/k HTTP/1.1\r\nAuthorization: Bearer old\r\n\
                Expect: 100-continue\r\nContent-Length: 4\r\n\r\n";
    upload.write_all(head.as_bytes()).unwrap();
    let mut lines = BufReader::new(upload.try_clone().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "HTTP/1.1 100 Continue");

    cluster.write("token", &admin);
    node.reload();
    upload.write_all(b"late").unwrap();
    assert_eq!(lines.nth(1).unwrap(), "HTTP/1.1 401 Unauthorized");
    node.api.expect(404, "GET /v1/topics/t/keys/k", "");
    // This one has taken effect, which a 401 would deny.
    assert!(waiting.next().unwrap().contains("503"));
}

#[test]
fn failed_reloads_and_wrong_tokens_show_in_the_metrics() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    let is_loaded =
        |file| node.api.metric(&format!("gossiper_last_reload_successful{{file=\"{file}\"}}"));
    assert_eq!(["secrets", "tokens"].map(is_loaded), [1.0, 1.0]);
    for (text, expected) in [(&*format!("token {TOKEN}\nwirte >"), 0.0), (TOKEN, 1.0)] {
        cluster.write("token", text);
        node.reload();
        assert_eq!(["secrets", "tokens"].map(is_loaded), [1.0, expected]);
    }
    let refused = || node.api.metric(r#"gossiper_http_errors_total{status="401"}"#);
    assert_eq!(refused(), 0.0);
    for _ in 0..3 {
        assert_eq!(status(&node.api, "guess", "GET /v1/members", ""), 401);
    }
    assert_eq!(refused(), 3.0);
    assert_eq!(node.logged().matches("wrong token").count(), 1);
    assert!(!node.logged().contains("guess"));
}

const LIST: &str = "token agents\nread site\n\ntoken alice\n# name: alice\nwrite site\nread site\n";

/// The statuses of a read and of a write.
fn attempts(api: &Api, token: &str) -> [u16; 2] {
    ["GET /v1/topics/site/keys", "PUT /v1/topics/site/keys/k"].map(|it| status(api, token, it, ""))
}

#[test]
fn a_token_without_its_line_is_revoked_and_passes_nothing_on() {
    let cluster = Cluster::new();
    cluster.write("token", LIST);
    let mut node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    for (text, agents, alice, line) in [
        (LIST.replace("\ntoken alice", "# token alice"), [200, 403], [401, 401], 5),
        (LIST.replace("token alice\n", ""), [200, 403], [401, 401], 5),
        (LIST.replace("token agents\n", ""), [401, 401], [200, 200], 1),
        ("read site\n".into(), [401, 401], [401, 401], 1),
    ] {
        cluster.write("token", LIST);
        node.reload();
        assert_eq!(attempts(&node.api, "alice"), [200, 200]);
        cluster.write("token", &text);
        let before = node.logged().len();
        node.reload();
        let warning = format!("line {line}: this permission has no token");
        assert!(node.logged()[before..].contains(&warning), "{text:?}");
        for _ in 0..2 {
            let found = ["agents", "alice", "read site"].map(|token| attempts(&node.api, token));
            assert_eq!(found, [agents, alice, [401, 401]], "{text:?}");
            node.start();
            node.api.wait_until_ready();
        }
    }
}

#[test]
fn an_invalid_file_revokes_the_tokens_that_it_lacks_and_an_unreadable_one_none() {
    let cluster = Cluster::new();
    let path = cluster.path("token");
    let utf16 = format!("\u{feff}{LIST}");
    fs::write(&path, Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    let node = cluster.node("a", &["--token-file", &path]);
    node.api.wait_until_ready();
    let both = || ["agents", "alice"].map(|token| attempts(&node.api, token));
    fs::remove_file(&path).unwrap();
    node.reload();
    assert_eq!(both(), [[200, 403], [200, 200]]);

    for (bytes, reason, agents) in [
        (
            &b"token agents\nadmin >\nwirte x\ntoken new\nadmin >"[..],
            "line 3: expected",
            [200, 403],
        ),
        (b"# B\xfcro\ntoken agents\nadmin >", "save it as UTF-8", [200, 403]),
        (b"", "the token is empty", [401, 401]),
    ] {
        cluster.write("token", LIST);
        node.reload();
        fs::write(&path, bytes).unwrap();
        node.reload();
        let log = node.logged();
        let error = log.lines().rfind(|line| line.contains("old tokens")).unwrap();
        assert!(error.contains(reason) && error.contains("are revoked"), "{error}");
        assert_eq!((both(), attempts(&node.api, "new")), ([agents, [401, 401]], [401, 401]));
    }
}

#[test]
fn a_redirected_secret_is_hidden_from_other_users() {
    use std::os::unix::fs::PermissionsExt as _;

    let cluster = Cluster::new();
    for (before, after) in [(0o644, 0o640), (0o666, 0o660), (0o600, 0o600)] {
        let file = fs::File::create(cluster.path("new.key")).unwrap();
        file.set_permissions(fs::Permissions::from_mode(before)).unwrap();
        let mut command = std::process::Command::new(crate::support::GOSSIPERD);
        assert!(command.arg("secret").stdout(file).status().unwrap().success());
        let file = fs::metadata(cluster.path("new.key")).unwrap();
        assert_eq!((file.permissions().mode() & 0o777, file.len()), (after, 65));
    }
}

#[test]
fn a_secret_that_is_commented_out_is_revoked_although_that_makes_the_file_invalid() {
    let (cluster, other) = (Cluster::new(), Cluster::new());
    let [new, old] =
        [&cluster, &other].map(|it| fs::read_to_string(it.path("cluster.key")).unwrap());
    cluster.write("cluster.key", &format!("{new}{old}"));
    let a = cluster.node("a", &["--token-file", &cluster.path("token")]);
    let _b = other.node("b", &["--join", a.address.trim_start_matches("a@")]);
    a.api.wait_for_members(2);
    cluster.write("cluster.key", &format!("{new}# {old}"));
    a.reload();
    assert!(a.logged().contains("whose lines are gone are revoked (1)"));
    a.api.wait_for_members(1);
}
