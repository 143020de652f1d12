//! The editor and the form for messages lose no text, and make one write for each action.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{KEY, open, save, set, value};
use crate::browser::Browser;
use crate::commands::scripts::signal_process;
use crate::support::{Cluster, Node, TOKEN, wait_until};

const EDIT: &str = "#values [aria-label='Edit: site']";

/// Puts a faulty network between the page and its node. The page's variable `fault` says what it does.
const NETWORK: &str = "const ask = fetch;
    window.fault = null;
    window.fetch = async (url, options) => {
        const isRead = options.method == 'GET';
        if (fault == 'loses all' || (fault == 'loses reads and answers' && isRead)) throw new TypeError();
        const answer = await ask(url, options);
        if (fault == 'loses reads and answers') throw new TypeError();
        return answer;
    }";

/// Makes the page's questions get this answer, and counts them in `asked`.
fn answer_questions(page: &mut Browser, answer: bool) {
    page.eval(&format!("window.asked = 0; confirm = () => (asked++, {answer})"));
}

fn would_ask_before_reload(page: &mut Browser) -> Value {
    page.eval("!dispatchEvent(new Event('beforeunload', { cancelable: true }))")
}

#[test]
fn a_double_click_makes_one_write() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "old");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.press(EDIT);
    page.fill("#payload", "new");
    // Whatever lies under the pointer after the first click must not be pressed.
    page.eval("window.presses = 0; addEventListener('click', (it) => presses += !!it.target.closest('button'))");
    page.double_click("#send", |page| page.wait_for("#values", "site = new"));
    page.submit("#publish-topic", "t");
    page.wait_for("#story", "a published");
    assert_eq!(node.api.payloads("t"), ["old", "new", "hello"]);

    page.fill("#post-text", "posted");
    page.double_click("#post-button", |page| page.wait_for("#result", "Published"));
    page.wait_for("#messages", "posted");
    page.fill("#publish-payload", "traced");
    page.double_click("#publish-button", |page| page.wait_for("#story", "published “traced”"));
    assert_eq!(page.eval("presses"), 4);
    assert_eq!(node.api.payloads("t"), ["old", "new", "hello", "posted", "traced"]);
}

#[test]
fn a_correction_during_a_pending_save_stays_in_the_editor() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "1");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.press(EDIT);
    page.fill("#payload", "50");
    signal_process(node.pid(), Signal::STOP);
    page.press("#send");
    page.fill("#payload", "5");
    page.press("#send");
    let label = page.eval("send.textContent");
    signal_process(node.pid(), Signal::CONT);
    page.wait_for("#values", "site = 50");
    assert_eq!(page.eval("payload.value"), "5");
    assert_eq!(label, "Saving…");
    page.wait_in_view("#editor-note", "What you have typed since isn't saved yet");
    save(&mut page);
    assert_eq!(node.api.payloads("t"), ["1", "50", "5"]);
    assert_eq!(page.printed(), [""; 0]);
}

#[test]
fn a_change_during_a_conflict_shows_once_the_operator_has_yielded() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "old");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.press(EDIT);
    page.fill("#payload", "mine");
    set(&node, "first");
    page.wait_for("#theirs", "first");
    set(&node, "second");
    page.wait_for("#values", "site = second");
    page.press("#discard");
    page.wait_for("#theirs", "second");
}

#[test]
fn a_return_to_an_earlier_text_is_a_new_write() {
    let cluster = Cluster::new();
    // The writes of a token that can't read the topic have no condition.
    cluster.write("token", &format!("token {TOKEN}\nadmin >\n\ntoken writer\nwrite t"));
    let node = cluster.node("a", &["--token-file", &cluster.path("token")]);
    let Some(mut page) = Browser::open(&cluster, &format!("{}/?topic=t", node.api.url())) else {
        return;
    };
    page.submit("#token", "writer");
    page.press("#add-key");
    page.fill("#key", "site");
    page.eval(NETWORK);
    page.eval("fault = 'loses reads and answers'");
    for text in ["off", "on"] {
        page.fill("#payload", text);
        page.press("#send");
        wait_until("the node has the write", || value(&node) == text);
        page.wait_for("#editor-note", "The write may have taken effect");
    }
    page.eval("fault = null");
    page.fill("#payload", "off");
    save(&mut page);
    assert_eq!(value(&node), "off");
}

#[test]
fn the_page_recognizes_its_own_write_after_a_lost_answer() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "old");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.press(EDIT);
    page.eval(NETWORK);
    page.fill("#payload", "new");
    page.eval("fault = 'loses reads and answers'");
    for _ in 0..2 {
        page.press("#send");
        page.wait_in_view("#editor-note", "The write may have taken effect");
    }
    page.eval("fault = null");
    page.wait_for("main:not(:has(dialog[open])) #result", "Saved “site”");

    page.wait_for("#values", "site = new");
    page.press(EDIT);
    page.fill("#payload", "newer");
    page.eval("fault = 'loses all'");
    page.press("#send");
    page.wait_for("#editor-note", "The write may have taken effect");
    page.eval("fault = null");
    page.wait_for("#editor-note", "The node answers again, and doesn't have your value");
    save(&mut page);

    // A correction replaces the write whose answer is lost.
    page.wait_for("#values", "site = newer");
    page.press(EDIT);
    page.fill("#payload", "50");
    page.eval("fault = 'loses reads and answers'");
    page.press("#send");
    page.wait_for("#editor-note", "The write may have taken effect");
    page.fill("#payload", "5");
    page.eval("fault = null; send.click()");
    page.wait_for("main:not(:has(dialog[open])) #result", "Saved “site”");

    page.fill("#post-text", "message");
    page.eval("fault = 'loses reads and answers'");
    for _ in 0..2 {
        page.press("#post-button");
        page.wait_in_view("#result", "The write may have taken effect");
    }
    page.eval("fault = null");
    page.wait_for("#result", "Published");
    assert_eq!(page.eval("document.querySelector('#post-text').value"), "");
    assert_eq!(node.api.payloads("t"), ["old", "new", "newer", "50", "5", "message"]);
}

#[test]
fn typed_text_is_discarded_only_after_a_question() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "old");
    node.api.publish("u", "other");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.press("#topic-list [data-key=u] button");
    page.wait_for("#messages", "other");
    page.press("#topic-list [data-key=t] button");
    page.press(EDIT);
    assert_eq!(would_ask_before_reload(&mut page), false);
    page.fill("#payload", "a long edit");
    assert_eq!(would_ask_before_reload(&mut page), true);

    // The other rows and the topics are out of reach, and each way out asks.
    assert_eq!(page.eval("editor.matches(':modal')"), true);
    answer_questions(&mut page, false);
    page.press("#cancel");
    page.eval("history.back()");
    wait_until("Cancel and Back have asked", || page.eval("asked") == 2);
    for _ in 0..3 {
        page.press_escape();
        page.wait_for("#editor", "");
    }
    assert_eq!(page.eval("[payload.value, location.search]"), json!(["a long edit", "?topic=t"]));
    answer_questions(&mut page, true);
    page.press("#cancel");
    page.wait_for("main:not(:has(dialog[open]))", "");

    page.fill("#post-text", "a long message");
    assert_eq!(would_ask_before_reload(&mut page), true);
    answer_questions(&mut page, false);
    page.press("#topic-list [data-key=u] button");
    assert_eq!(page.eval("[asked, location.search]"), json!([1, "?topic=t"]));
    answer_questions(&mut page, true);
    page.eval("history.back()");
    page.wait_for("#messages", "other");
    assert_eq!(would_ask_before_reload(&mut page), false);
    assert_eq!(node.api.payloads("t"), ["old"]);
}

#[test]
fn overwrite_replaces_only_the_shown_value_and_keeps_its_ttl() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let set_for_a_day = |text| node.api.expect(200, &format!("PUT {KEY}?lifetime=24h"), text);
    set_for_a_day("first");
    let Some(mut page) = open(&cluster, &node) else { return };
    page.press("#add-key");
    // Enter moves on to the value, and the pasted space makes no twin.
    page.submit("#key", "site ");
    assert_eq!(page.eval("[document.activeElement.id, payload.value]"), json!(["payload", ""]));
    page.fill("#payload", "mine");
    page.press("#send");
    page.wait_for("#theirs", "first");
    page.wait_for("#editor-lifetime", "24.0 h");

    set_for_a_day("second");
    page.wait_for("#values", "second");
    page.press("#overwrite");
    page.wait_for("#theirs", "second");
    assert_eq!(value(&node), "second");

    // A renewal changes nothing that the operator has seen.
    set_for_a_day("second");
    page.press("#overwrite");
    page.wait_for("#result", "Saved “site”");
    let keys = node.api.get("/v1/topics/t/keys")["keys"].take();
    assert_eq!(keys.as_array().unwrap().len(), 1);
    assert_eq!(
        (&keys[0]["payload"], &keys[0]["lifetime_ms"]),
        (&json!("mine"), &json!(86_400_000))
    );
}

/// Replaces the value `first` in the page of a node.
fn save_at(page: &mut Browser, node: &Node, text: &str) {
    page.wait_for("#values", "site = first");
    page.press(EDIT);
    page.fill("#payload", text);
    page.press("#send");
    page.wait_for("#values", &format!("site = {text}"));
    page.wait_for("main:not(:has(dialog[open]))", "");
    assert_eq!(value(node), text);
}

#[test]
fn both_operators_see_a_conflict_once_their_writes_have_met() {
    // Each browser keeps its profile in the folder of a cluster.
    let (cluster, elsewhere) = (Cluster::new(), Cluster::new());
    let mut nodes = cluster.nodes(2, &[]);
    nodes[0].api.expect(200, &format!("PUT {KEY}?reach=2&timeout=1m"), "first");
    let Some(mut left) = open(&cluster, &nodes[0]) else { return };
    let Some(mut right) = open(&elsewhere, &nodes[1]) else { return };
    nodes[1].kill();
    save_at(&mut left, &nodes[0], "left");
    nodes[0].kill();
    nodes[1].start();
    save_at(&mut right, &nodes[1], "right");
    nodes[0].start();

    const ROW: &str = "#values [data-key=site]";
    left.wait_for(ROW, "Conflict");
    left.wait_for(ROW, "Yours isn't in effect");
    left.wait_in_view("#result", "conflicts with a change via node b");
    right.wait_for(ROW, "Yours has won");
    right.wait_for("#messages li:first-child", "leftLost a conflict");

    // The notice outlasts a reload and a search, and ends with the next write.
    left.go(&format!("{}/?topic=t&reloaded", nodes[0].api.url()));
    left.fill("#search", "something else");
    left.wait_for("#conflicts [data-key=site]", "Conflict");
    left.fill("#search", "site");
    left.wait_for(ROW, "site = right");
    left.press(EDIT);
    left.fill("#payload", "both");
    save(&mut left);
    left.wait_for("#values [data-key=site]:not(:has(.notice))", "site = both");
    right.press("#values [aria-label^=Dismiss]");
    right.wait_for("#values [data-key=site]:not(:has(.notice))", "site = both");
}
