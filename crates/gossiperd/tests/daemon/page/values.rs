//! Editing values on the page: conflicts, history, and agents.

use serde_json::json;

use super::{KEY, open, save, set, value};
use crate::commands::sync::Agent;
use crate::support::{Cluster, TOKEN, wait_until};

#[test]
fn edit_overwrites_only_a_value_that_it_has_shown() {
    let cluster = Cluster::new();
    cluster.write("token", &format!("token {TOKEN}\n# name: bob\nadmin >"));
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    set(&node, "one\r\ntwo\r\n");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.submit("#token", TOKEN);
    page.wait_for("#values", "by bob via node a");
    page.press("#values [aria-label^=Edit]");
    page.fill("#payload", "one\nmine\n");
    set(&node, "one\n<u>theirs\n");
    page.wait_for("#editor-note", "was changed while you were editing, by bob");
    for (part, text) in
        [("#theirs", "<u>theirs"), ("#yours", "mine"), ("#conflict del", "<u>theirs")]
    {
        page.wait_for(part, text);
    }
    page.press("#overwrite");
    page.wait_for("#result", "Saved “site”");
    assert_eq!(value(&node), "one\r\nmine\r\n");

    // A page that hears no news learns of the change from the node's refusal.
    page.wait_for("#values", "mine");
    page.eval("follow.click()");
    // A refresh that started before the pause still ends. The list of topics goes on, and shows when the next has started.
    for topic in ["u", "v"] {
        node.api.publish(topic, "");
        page.wait_for(&format!("#topic-list [data-key={topic}]"), "");
    }
    page.eval(
        "const ask = fetch;
        window.fetch = (url, options) => url.search == '?limit=1' && url.pathname.endsWith('/newest')
            ? Promise.reject() : ask(url, options)",
    );
    page.press("#values [aria-label^=Edit]");
    set(&node, "unseen");
    page.press("#send");
    page.wait_for("#theirs", "unseen");
    page.press("#discard");
    assert_eq!(page.eval("payload.value"), "unseen");
    page.press("#cancel");
    set(&node, "a\r\nb\n");
    page.eval("confirm = () => true");
    page.press("#values [aria-label^=Remove]");
    page.wait_for("#result", "has just changed, so it stays");
    page.wait_for("#values", "has mixed line ends");

    page.press("#add-key");
    page.fill("#key", "site");
    page.press("#send");
    page.wait_for("#editor-note", "already has a value");
    assert_eq!(value(&node), "a\r\nb\n");
    assert_eq!(page.eval("document.querySelectorAll('u').length"), 0);
}

#[test]
fn a_history_shows_diffs_and_agents_and_restores() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let good = "1\n2\n3\n4\ngood\n5\n";
    set(&node, good);
    let _strict = Agent::new(&cluster, "web1", &[&node], &["--check", "! grep -q bad web1/site"]);
    let mut lax = Agent::new(&cluster, "web2", &[&node], &[]);
    let Some(mut page) = open(&cluster, &node) else { return };
    page.wait_for("#values", "applied by 2 of 2");
    set(&node, &good.replace("good", "bad"));
    page.wait_for("#values", "applied by 1 of 2, 1 failed");
    page.wait_for("#agent-list [data-key=web1]", "site failed: check: exit status: 1");

    page.press("#values [aria-label^=History]");
    page.wait_for("#key-changes li:first-child .diff", "…  3  4- good+ bad  5");
    page.wait_for("#key-agents [data-key=web2]", "applied");
    lax.kill();
    page.eval("confirm = () => true");
    page.press("#key-changes [aria-label^=Restore]");
    page.wait_for("#key-changes li:first-child ins", "good");
    page.wait_for("#key-agents [data-key=web2]", "hasn't applied it yet");
    assert_eq!(value(&node), good);

    page.press("#key-close");
    page.press("#agent-list [data-key=web2] button");
    page.wait_for("#values", "applied by 1 of 1");

    // The agents of a large topic list most changes only by id.
    let id = node.api.get("/v1/topics/t/keys")["keys"][0]["id"].take();
    let (stream, sequence) = id.as_str().unwrap().rsplit_once('-').unwrap();
    let sequence: u64 = sequence.parse().unwrap();
    for (name, first) in [("has", sequence), ("lacks", sequence + 1)] {
        let ids = json!({ stream: [[1, 1], [first, sequence + 9]] });
        let report = json!({ "keys": {}, "others": [{ "ids": ids }], "errors": [] });
        node.api.expect(200, &format!("PUT /v1/topics/t.applied/keys/{name}"), &report.to_string());
    }
    page.wait_for("#values", "applied by 2 of 3");
    assert_eq!(page.printed(), [""; 0]);
}

#[test]
fn an_isolated_node_says_so_and_its_write_shows_as_a_conflict() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(2, &[]);
    let first = nodes[0].api.expect(200, &format!("PUT {KEY}?reach=2&timeout=1m"), "first");
    let condition = format!("If-Match: {}\r\n", first["id"]);
    let Some(mut page) = open(&cluster, &nodes[0]) else { return };
    page.wait_for("#values", "first");
    nodes[1].kill();
    page.wait_for("#status", "This node is isolated");
    nodes[0].api.expect_with(200, &format!("PUT {KEY}"), &condition, "left");
    nodes[0].kill();
    nodes[1].start();
    nodes[1].api.expect_with(200, &format!("PUT {KEY}"), &condition, "right");
    nodes[0].start();

    page.wait_for("#values", "right");
    page.press("#values [aria-label^=History]");
    page.wait_for("#key-changes li:first-child", "Made without knowing of the change via node a");
    page.wait_for("#key-changes li:nth-child(2):has(.badge.trouble)", "left");
    wait_until("the warning is gone", || {
        page.eval("document.querySelector('#status').textContent") == ""
    });
}

#[test]
fn a_link_opens_a_key_and_enter_adds_no_line_break_by_accident() {
    let cluster = Cluster::new();
    cluster.write("token", &format!("token {TOKEN}\nadmin >"));
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    node.api.expect(200, "PUT /v1/topics/first/keys/other", "v");
    set(&node, "on");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.go(&format!("{}/?topic=t&key=site", node.api.url()));
    page.submit("#token", TOKEN);
    page.wait_for("#send", "Save");
    assert_eq!(page.eval("[key.value, payload.value]"), json!(["site", "on"]));
    page.submit("#payload", "off");
    page.wait_for("#line-break", "Store the line break");
    save(&mut page);
    page.wait_for("#values", "site = off");
    assert_eq!(value(&node), "off");

    // The line break is stored on request, and a value that has one keeps it.
    for (text, is_requested) in [("one", true), ("two", false)] {
        page.press("#values [aria-label^=Edit]");
        page.submit("#payload", text);
        if is_requested {
            page.eval("document.querySelector('#keeps-line-break').click()");
        }
        save(&mut page);
        page.wait_for("#values", &format!("site = {text}"));
        assert_eq!(value(&node), format!("{text}\n"));
    }
    page.press("#topic-list [data-key=first] button");
    assert_eq!(page.eval("location.search"), "?topic=first");
    page.press("#values [aria-label='Edit: other']");
    assert_eq!(page.eval("location.search"), "?topic=first&key=other");
}

#[test]
fn lists_and_diffs_hide_private_keys() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    for number in [1, 2] {
        set(
            &node,
            &format!(
                "-----BEGIN PRIVATE KEY-----\nSECRET{number}\n-----END PRIVATE KEY-----\nrest"
            ),
        );
    }
    let binary = b"\xff\x80-----BEGIN PRIVATE KEY-----\nSECRET1\n-----END PRIVATE KEY-----";
    assert_eq!(node.api.call("PUT /v1/topics/t/keys/store", binary).unwrap().0, 200);
    let Some(mut page) = open(&cluster, &node) else { return };
    page.wait_for("#values", "store = ff 80 5b 68 69 64");
    page.wait_for("#messages", "[hidden private key 1]");
    page.wait_for("#values", "rest");
    page.press("#values [aria-label^=History]");
    page.wait_for("#key-changes ins", "[hidden private key 2]");
    assert_eq!(page.eval("/SECRET[12]/.test(document.body.outerHTML)"), false);
}
