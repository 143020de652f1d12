//! Data folders that version 0.1.0 has written, and folders in each later format.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::support::{Api, Cluster, Events, GOSSIPERD, error_of, payloads, short, wait_until};

/// The folder of a node, and what the API of that version returned for it.
const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../gossiper-net/tests/data/0.1.0");

/// The messages are old, and all of them have to stay.
const RETENTION: [&str; 4] = ["--retain-age", "100years", "--retain-count", "25"];

fn copy_released(cluster: &Cluster, name: &str) {
    fs::create_dir_all(cluster.path(name)).unwrap();
    for file in fs::read_dir(format!("{RELEASED}/folder")).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), Path::new(&cluster.path(name)).join(file.file_name())).unwrap();
    }
}

/// Compares everything that clients can see with what the released version returned.
fn check(api: &Api) {
    let answers = fs::read_to_string(format!("{RELEASED}/answers.json")).unwrap();
    let answers: Value = serde_json::from_str(&answers).unwrap();
    let hidden = answers["hidden"].as_str().unwrap();
    for (topic, expected) in answers["topics"].as_object().unwrap() {
        let path: String = topic.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let page = |query: &str| api.get(&format!("/v1/topics/{path}/messages?limit=100{query}"));
        let all = page("");
        let messages = all["messages"].as_array().unwrap();
        if topic == "late" && !messages.is_empty() {
            // After a minute, the hidden message becomes visible.
            assert_eq!(messages[0]["id"], hidden);
            continue;
        }
        assert_eq!(short(all["next"].as_str().unwrap()), expected["next"], "{topic}");
        let expected = expected["events"].as_array().unwrap();
        let mut events = api.events(&path, None).unwrap();
        for expected in expected {
            let event = events.next().unwrap();
            // An id may also cover the messages of other topics that follow.
            let after = |id| api.get(&format!("/v1/topics/{path}/messages?limit=1&after={id}"));
            let kept = expected["position"].as_str().unwrap();
            assert_eq!(after(event.id.as_str())["messages"], after(kept)["messages"]);
            assert_eq!(event.kind, expected["event"].as_str().unwrap_or_default());
            for (name, value) in event.data.as_object().unwrap() {
                assert_eq!(*value, expected[name], "{topic}: {name}");
            }
        }
        let expected: Vec<_> = expected.iter().filter(|event| event["id"].is_string()).collect();
        assert_eq!(messages.len(), expected.len());
        for (at, event) in expected.iter().enumerate() {
            let rest = page(&format!("&after={}", event["position"].as_str().unwrap()));
            assert_eq!(rest["messages"].as_array().unwrap(), &messages[at + 1..]);
            // Once the hidden message is visible, any topic may lack the message before it.
            assert!(rest["truncated"] == false || !api.payloads("late").is_empty());
        }
    }
    assert_eq!(api.get(&format!("/v1/messages/{hidden}"))["at"][0], "a");
    let members = api.get("/v1/members");
    let members = members["members"].as_array().unwrap();
    for expected in answers["members"].as_array().unwrap() {
        let member = members.iter().find(|member| member["name"] == expected["name"]).unwrap();
        assert_eq!(member["addresses"], expected["addresses"]);
    }
}

fn copy_numbered(cluster: &Cluster, format: u8) {
    let folder = Path::new(RELEASED).with_file_name(format!("format-{format}")).join("folder");
    let data = cluster.path("a");
    fs::create_dir_all(format!("{data}/log")).unwrap();
    for name in ["", "log"] {
        for file in fs::read_dir(folder.join(name)).unwrap().map(Result::unwrap) {
            if file.file_type().unwrap().is_file() {
                fs::copy(file.path(), Path::new(&data).join(name).join(file.file_name())).unwrap();
            }
        }
    }
}

#[test]
fn a_folder_with_numbered_files_keeps_everything() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 2);
    check(&cluster.node("a", &RETENTION).api);
}

#[test]
fn a_folder_with_keys_requests_and_readers_keeps_everything() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 3);
    let node = cluster.node("a", &["--retain-age", "forever"]);
    let api = &node.api;
    assert_eq!(api.expect(200, "GET /v1/topics/flags/keys/color", ""), "blue");
    assert_eq!(api.expect(200, "GET /v1/topics/flags/keys/size", ""), 7);
    api.expect(404, "GET /v1/topics/flags/keys/old", "");
    api.expect(404, "GET /v1/topics/gone/keys/k", "");
    assert!(api.payloads("gone").is_empty());
    let (request, key) = ("POST /v1/topics/orders/messages", "Idempotency-Key: order-1\r\n");
    assert_eq!(
        api.expect_with(201, request, key, "one")["id"],
        "6636b75fea610f4d-18f45bc4eabbf277-6"
    );
    api.expect_with(422, request, key, "other");
    assert_eq!(api.payloads("orders"), ["one", "two", "three"]);
    assert_eq!(payloads(&api.get("/v1/topics/orders/messages?reader=billing")), ["three"]);
}

#[test]
fn a_folder_with_an_identity_keeps_everything_and_its_cluster() {
    let cluster = Cluster::new();
    let foreign = cluster.node("foreign", &[]);
    foreign.api.expect(200, "PUT /v1/topics/flags/keys/color", "red");
    copy_numbered(&cluster, 4);
    let node = cluster.node("a", &["--retain-age", "forever", "--join", &foreign.address]);
    wait_until("it has refused", || node.logged().contains("belong to different clusters"));
    let api = &node.api;
    assert_eq!(api.expect(200, "GET /v1/topics/flags/keys/color", ""), "blue");
    assert_eq!(api.expect(200, "GET /v1/topics/flags/keys/size", ""), 7);
    assert_eq!(api.payloads("orders"), ["one", "two", "three"]);
    let after = "/v1/topics/orders/messages?after=325fb527-4.AOiPgfa7IzhmjzQ5Zrm09BgDDZE";
    assert_eq!(payloads(&api.get(after)), ["three"]);
}

#[test]
fn a_folder_with_previews_and_authors_keeps_everything() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 5);
    let node = cluster.node("a", &["--retain-age", "forever"]);
    let api = &node.api;
    assert_eq!(api.expect(200, "GET /v1/topics/flags/keys/kill", ""), "on");
    assert_eq!(api.payloads("flags"), ["red", "blue", "off"], "the original hasn't arrived");
    let changes = &api.get("/v1/topics/flags/history/color")["changes"];
    assert_eq!([&changes[0]["payload"], &changes[1]["payload"]], ["blue", "red"]);
    assert_eq!(changes[0]["author"], "alice");
    assert_eq!([api.payloads("busy").len(), api.payloads("gone").len()], [200, 0]);
    for query in ["reader=billing", "after=56d23133-406.AND0EE5jWThm-OAOwtLB9BgFI58"] {
        assert_eq!(payloads(&api.get(&format!("/v1/topics/orders/messages?{query}"))), ["three"]);
    }
}

/// The values in this folder have no checksums, by which a node would recognize a repeated value. Retention has passed `red`.
#[test]
fn repeating_a_value_without_a_checksum_keeps_the_last_different_one() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 9);
    let node = cluster.node("a", &["--retain-age=forever", "--retain-count=10"]);
    let set = |value| {
        node.api.expect(200, "PUT /v1/topics/flags/keys/color", value);
        node.api.payloads("flags")
    };
    assert_eq!(set("blue"), ["red", "blue", "blue"]);
    assert_eq!(set("blue"), ["red", "blue", "blue", "blue"]);
    assert_eq!(set("green"), ["blue", "blue", "blue", "green"]);
}

#[test]
fn a_folder_with_zones_and_short_lived_messages_keeps_everything() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 6);
    let node = cluster.node("a", &["--retain-age", "forever", "--zone", "eu"]);
    let api = &node.api;
    assert_eq!(api.expect(200, "GET /v1/topics/flags/keys/kill", ""), "on");
    assert_eq!(api.get("/v1/members")["members"][1]["zone"], "us");
    wait_until("the short-lived messages have expired", || {
        api.get("/v1/topics")["topics"].as_array().unwrap().len() == 2
            && api.payloads("news") == ["one", "two", "three"]
    });
    let page = api.get("/v1/topics/news/messages?after=6b2c0b18-2.ADWJ6ub3gDhmxfc1iHzL9BgC2Rk");
    assert_eq!(payloads(&page), ["two", "three"]);
    assert_eq!(page["truncated"], false);
}

#[test]
fn a_folder_with_a_bare_value_revives_no_older_one() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 7);
    let node = cluster.node("a", &["--retain-age", "forever"]);
    let api = &node.api;
    assert_eq!(api.expect(200, "GET /v1/topics/cache/keys/kill", ""), "on");
    api.expect(404, "GET /v1/topics/cache/keys/session", "");
    assert_eq!(api.payloads("cache"), ["older", "on", "later"]);
}

#[test]
fn a_folder_of_a_killed_node_brings_back_nothing_that_a_limit_has_removed() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 8);
    let node = cluster.node("a", &["--retain-age", "forever"]);
    assert_eq!(node.api.payloads("flags"), ["blue", "two", "three"]);
}

#[test]
fn a_folder_of_a_killed_node_keeps_a_previous_value_that_a_limit_has_passed() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 9);
    let node = cluster.node("a", &["--retain-age", "forever"]);
    assert_eq!(node.api.payloads("flags"), ["red", "blue"]);
}

#[test]
fn a_folder_with_notes_about_its_volume_and_its_retention_opens() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 10);
    let node = cluster.node("a", &["--retain-age", "forever"]);
    assert_eq!(node.api.payloads("flags"), ["blue"]);
    assert_eq!(node.api.payloads("orders"), ["one", "two"]);
}

#[test]
fn a_folder_with_an_allowance_of_memory_keeps_everything() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 11);
    let node = cluster.node("a", &["--retain-age", "forever"]);
    assert_eq!(node.api.payloads("flags"), ["blue"]);
    assert_eq!(node.api.payloads("orders"), ["one", "two"]);
}

#[test]
fn the_folder_of_a_last_member_keeps_everything_and_its_status() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 12);
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let gone = format!("b@{}", silent.local_addr().unwrap());
    let node = cluster.node("a", &["--retain-age", "forever", "--join", &gone]);
    assert_eq!(node.api.payloads("flags"), ["blue"]);
    assert_eq!(node.api.payloads("orders"), ["one", "two"]);
    let (_, stream) = node.api.send("GET /v1/events?topic=t&status=true", "", b"").unwrap();
    assert!(Events::of(stream).any(|event| event.data["status"] == "caught_up"));
}

#[test]
fn a_folder_that_has_evicted_for_memory_keeps_the_other_messages() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 13);
    let node = cluster.node("a", &["--retain-age", "forever"]);
    assert_eq!(node.api.payloads("flags"), ["blue"]);
    assert_eq!(node.api.payloads("orders"), Vec::from_iter((26..=100).map(|it| it.to_string())));
}

#[test]
fn the_folder_of_a_node_that_never_reached_its_seed_keeps_everything_and_gives_no_backup() {
    let cluster = Cluster::new();
    copy_numbered(&cluster, 14);
    let error = error_of(&["backup", "--data", &cluster.path("a"), &cluster.path("copy")]);
    assert!(error.contains("never had its cluster's data"), "{error}");
    let node = cluster.node("a", &["--retain-age", "forever"]);
    assert_eq!(node.api.payloads("orders"), ["one", "two"]);
}

#[test]
fn a_released_folder_keeps_everything() {
    let cluster = Cluster::new();
    copy_released(&cluster, "a");
    let mut node = cluster.node("a", &RETENTION);
    check(&node.api);
    node.stop();
    node.start();
    check(&node.api);
}

#[test]
fn a_released_folder_keeps_everything_if_the_node_is_killed_all_the_time() {
    let cluster = Cluster::new();
    copy_released(&cluster, "a");
    let (key, data) = (cluster.path("cluster.key"), cluster.path("a"));
    let arguments = [
        &["serve", "--name", "a", "--secret-file", &key, "--data", &data][..],
        &["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"],
        &RETENTION,
    ]
    .concat();
    let mut time = Duration::from_millis(5);
    while !Path::new(&data).join("log").exists() || Path::new(&data).join("old.sqlite").exists() {
        let mut command = Command::new(GOSSIPERD);
        let command = command.args(&arguments).stdout(Stdio::null()).stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        thread::sleep(time);
        process.kill().unwrap();
        process.wait().unwrap();
        time = time * 6 / 5;
    }
    check(&cluster.node("a", &RETENTION).api);
}
