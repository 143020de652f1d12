//! The page in a browser, against real nodes.

mod agents;
mod editing;
mod results;
mod search;
mod values;

use serde_json::json;

use crate::browser::Browser;
use crate::support::{Cluster, Node, TOKEN, wait_until};

fn open(cluster: &Cluster, node: &Node) -> Option<Browser> {
    Browser::open(cluster, &format!("{}/", node.api.url()))
}

/// The key that most tests edit.
const KEY: &str = "/v1/topics/t/keys/site";

fn value(node: &Node) -> String {
    node.api.call(&format!("GET {KEY}"), "").unwrap().1
}

fn set(node: &Node, text: &str) {
    node.api.expect(200, &format!("PUT {KEY}"), text);
}

/// Presses Save, and waits until the editor has closed.
fn save(page: &mut Browser) {
    page.press("#send");
    page.wait_for("main:not(:has(dialog[open])) #result", "Saved");
}

#[test]
fn the_page_follows_a_message_past_a_killed_root() {
    let cluster = Cluster::new();
    let mut nodes = cluster.nodes(3, &[]);
    let Some(mut page) = open(&cluster, &nodes[2]) else { return };
    page.wait_for("#headline", "All 3 nodes are up to date");
    page.submit("#publish-payload", "first");
    page.wait_for("#story", "Every node has received it");

    nodes[0].kill();
    page.wait_for("#cluster-tree .discs.down", "");
    page.wait_for("#about", "b has taken over from a");
    page.submit("#publish-payload", "second");
    page.wait_for("#story", "c published “second” in greetings. It reached b by");
    page.wait_for("#story", "a is down");
    page.wait_for("#members [data-key=a]", "about");
    page.wait_for("#members [data-key=a]", &nodes[0].address["a@".len()..]);
    page.wait_for(
        "#troubles [data-key=a]",
        "no answer, and nothing arrives from its address last worked",
    );

    nodes[0].start();
    page.wait_for("#story", "Every node has received it");
    page.wait_for("#headline", "All 3 nodes are up to date");
    assert_eq!(page.printed(), [""; 0]);

    nodes[2].kill();
    page.wait_for("#offline", "The node doesn't answer");
    nodes[2].start();
    nodes[1].api.publish("greetings", "third");
    page.wait_for("#messages", "third");
    wait_until("the notice is gone", || page.eval("offline.textContent") == "");
}

/// On a busy machine, real members can take over early, or go down together. So this test dictates what the page hears.
#[test]
fn the_log_names_a_takeover_after_its_cause() {
    let cluster = Cluster::new();
    let node = cluster.node("c", &[]);
    let Some(mut page) = open(&cluster, &node) else { return };
    page.wait_for("#headline", "c is the only node");
    page.eval(
        "const ask = fetch;
        window.fetch = async (url, options) =>
            window.answer && url.pathname.endsWith('/cluster') ? Response.json(answer) : ask(url, options)",
    );
    for (state_of_a, root, part, text) in [
        ("up", "a", "#changes", "a and b joined"),
        ("silent", "b", "#headline", "a doesn't answer"),
        ("down", "b", "#changes", "b took over from a"),
    ] {
        let members = json!([
            { "name": "a", "state": state_of_a },
            { "name": "b", "state": "up", "uplink": (root != "b").then_some(root) },
            { "name": "c", "state": "up", "uplink": root },
        ]);
        page.eval(&format!("window.answer = {}", json!({ "me": "c", "members": members })));
        page.wait_for(part, text);
    }
    let log = page.eval("changes.textContent").to_string();
    assert!(log.split("took over").next().unwrap().contains("a went down"), "{log}");
}

#[test]
fn the_page_groups_nodes_by_zone_and_names_a_lost_one() {
    let cluster = Cluster::new();
    let mut nodes = crate::zones::nodes_in(&cluster, &["eu", "us", "eu", ""]);
    let Some(mut page) = open(&cluster, &nodes[2]) else { return };
    page.wait_for("#headline", "All 4 nodes are up to date");
    page.wait_for("[data-zone=eu]", "2 of 2 up");
    let rows = "[...members.querySelectorAll('tbody th')].map((it) => it.textContent).join()";
    assert_eq!(page.eval(rows), "Zone eu,a,c,Zone us,b,Without a zone,d");
    page.submit("#publish-payload", "first");
    page.wait_for("#story", "It crossed between zones");
    page.wait_for("#arrivals", "Zone us");

    nodes[1].kill();
    page.wait_for("#headline", "Zone us is down");
    page.wait_for(".lost[data-zone=us]", "0 of 1 up");
    assert_eq!(page.printed(), [""; 0]);
}

#[test]
fn values_can_be_browsed_and_changed_and_stay_text() {
    const MARKUP: &str = "<u>x";
    let cluster = Cluster::new();
    let node = cluster.node(MARKUP, &[]);
    let keys = "/v1/topics/%3Cu%3Ex/keys";
    node.api.expect(200, &format!("PUT {keys}/%3Cu%3Ex"), MARKUP);
    let Some(mut page) = open(&cluster, &node) else { return };
    page.press("#values [aria-label^=Trace]");
    for part in ["#headline", "#story", "#way-tree", "#topic-list", "#values .key", "#messages"] {
        page.wait_for(part, MARKUP);
    }
    assert_eq!(page.eval("document.querySelectorAll('u').length"), 0);

    page.press("#add-key");
    page.fill("#key", "x/y");
    page.fill("#payload", r#"{"a,":[12345678901234567890]}"#);
    save(&mut page);
    page.wait_for("#values", "x/y = {");
    for (format, text) in [("json", "\"a,\": [\n    12345678901234567890\n"), ("bytes", "7b 22 61")]
    {
        page.eval(&format!("format.value = '{format}'; format.onchange()"));
        page.wait_for("#values", text);
    }
    page.fill("#search", "X/Y");
    page.wait_for("#values li:only-child", "x/y");
    page.eval("confirm = () => true");
    page.press("#values [aria-label^=Remove]");
    page.wait_for("#messages", "x/y was removed");
    node.api.expect(404, &format!("GET {keys}/x/y"), "");
    page.press("#add-key");
    page.fill("#key", "..");
    page.press("#send");
    page.wait_for("#editor-note", "URLs can't carry");
    page.press("#cancel");
    page.press("#remove-topic");
    page.wait_for("#topic-list", "No topics yet");
    assert_eq!(page.printed(), [""; 0]);
}

#[test]
fn the_page_shows_only_the_buttons_that_its_token_may_use() {
    let cluster = Cluster::new();
    cluster.write("token", &format!("token {TOKEN}\nadmin >\ntoken guest\nread flags"));
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    for value in ["off", "on"] {
        node.api.expect(200, "PUT /v1/topics/flags/keys/dark_mode", value);
    }
    node.api.publish("hidden", "x");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.submit("#token", "wrong");
    page.wait_for("#token-error", "token");
    // At a slow node, two requests can be under way with the same token.
    page.eval(
        "performance.clearResourceTimings();
        for (const _ of [1, 2]) {
            document.querySelector('#token').value = 'wrong';
            document.querySelector('#sign-in').requestSubmit();
        }",
    );
    let refusals = "performance.getEntriesByType('resource').length >= 2";
    wait_until("both requests are refused", || page.eval(refusals) == true);
    page.wait_for("#token-error", "token");
    page.submit("#token", "guest");
    page.wait_for("#values", "dark_mode = on");
    page.wait_for("#topic-list li:only-child", "flags");
    page.wait_for("#publish-note", "can't publish to “greetings”");
    page.press("#values [aria-label^=History]");
    page.wait_for("#key-changes", "off");
    let buttons = "[...new Set([...document.querySelectorAll('main button')]
        .filter((it) => it.checkVisibility() && !it.closest('#topic-list'))
        .map((it) => it.textContent))].join()";
    assert_eq!(page.eval(buttons), "Trace,History,Key's history,Close,Show value");
    page.go(&format!("{}/?topic=flags&key=dark_mode", node.api.url()));
    page.wait_in_view("#result", "This token can't write to “flags”");
    page.press("#sign-out");
    page.wait_for("main:not(:has(.item)) #sign-in", "needs a token");

    page.submit("#token", "guest");
    page.wait_for("#values", "dark_mode = on");
    cluster.write("token", &format!("token {TOKEN}\nadmin >"));
    node.reload();
    page.wait_for("main:not(:has(.item)) #token-error", "doesn't accept this token");
}

#[test]
fn other_origins_and_foreign_names_stay_out() {
    let cluster = Cluster::new();
    let other = cluster.node("other", &[]);
    let closed = cluster.node("closed", &[]);
    let open = cluster.node("open", &["--allow-origin", &other.api.url()]);
    let answer = String::from_iter(closed.api.raw("GET / HTTP/1.0\r\n\r\n"));
    assert!(answer.contains("default-src 'none'") && answer.contains("frame-ancestors 'none'"));

    let Some(mut page) = Browser::open(&cluster, &(other.api.url() + "/healthz")) else { return };
    let send = |method: &str, url: &str, path: &str| {
        format!(
            "fetch('{url}/v1/topics/t/{path}', {{ method: '{method}' }}).then(it => it.status, () => 0)"
        )
    };
    assert_eq!(page.eval(&send("PUT", &open.api.url(), "keys/k")), 200);
    assert_eq!(page.eval(&send("POST", &closed.api.url(), "messages")), 0);
    page.go(&(closed.api.url().replace("127.0.0.1", "foreign.test") + "/"));
    page.wait_for("body", "only programs on this machine");
    for method in ["GET", "POST"] {
        assert_eq!(page.eval(&send(method, "", "messages")), 403);
    }
    assert!(closed.api.payloads("t").is_empty());
}
