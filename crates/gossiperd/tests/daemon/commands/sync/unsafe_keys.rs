//! Keys that a node stores, but that can't be files.

use serde_json::json;

use super::*;

const UNSAFE: [&str; 9] = [
    "..",
    ".",
    "../outside",
    "a/../b",
    "a\nb",
    "a\tb",
    "a\r/b",
    ".gossiper-sync/a",
    ".gossiper-sync-new",
];

/// Sets all those keys with one request, or removes them.
fn write_unsafe_keys(node: &Node, payload: Option<&str>) {
    let line = |key| match payload {
        Some(payload) => format!("{}\n", json!({"key": key, "payload": payload})),
        None => format!("{}\n", json!({"key": key, "removed": true})),
    };
    node.api.expect(200, "POST /v1/topics/t/keys", &UNSAFE.map(line).concat());
}

fn names_in(folder: impl AsRef<Path>) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let mut names =
        Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

#[test]
fn an_agent_refuses_unsafe_keys_in_one_line_each_and_applies_the_others() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let agent = Agent::new(&cluster, "web", &[&node], &[]);
    write_unsafe_keys(&node, Some("1"));
    set(&node, "site", "good");
    agent.wait_for_file("site", Some("good"));
    for key in UNSAFE {
        agent.wait_for_log(&format!("{key:?} isn't applied: the key {key:?} can't be a file"));
    }
    wait_for_state(&node, "", "failed", 1);
    assert_eq!(names_in(&agent.folder), [".gossiper-sync", "site"]);
    assert!(!names_in(agent.folder.join(".gossiper-sync")).contains(&"a".into()));
    assert!(!names_in(cluster.path("")).contains(&"outside".into()));

    write_unsafe_keys(&node, None);
    wait_for_state(&node, "", "failed", 0);
}

#[test]
fn unsafe_keys_do_not_keep_a_new_machine_from_the_earlier_files() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "site", "good");
    // Changes that are further apart than --gather belong to different revisions.
    std::thread::sleep(Duration::from_millis(20));
    write_unsafe_keys(&node, Some("1"));
    let agent = Agent::new(&cluster, "web", &[&node], &["--stage=canary", "--gather=1ms"]);
    agent.wait_for_file("site", Some("good"));
    assert_eq!(names_in(&agent.folder), [".gossiper-sync", "site"]);
}
