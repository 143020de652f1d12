//! Finding topics and keys by name.

use serde_json::json;

use super::{open, save};
use crate::support::Cluster;

#[test]
fn enter_opens_the_only_match_and_a_new_topic_says_that_it_is_new() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    for topic in ["app.tenant-1.settings", "app.tenant-1777.settings", "settings"] {
        node.api.publish(topic, &format!("in {topic}"));
    }
    let Some(mut page) = open(&cluster, &node) else { return };
    page.wait_for("#messages", "in app.tenant-1.settings");
    page.submit("#topic-search", "tenant-1777");
    page.wait_for("#messages", "in app.tenant-1777.settings");
    page.submit("#topic-search", "settings ");
    page.wait_for("#messages", "in settings");
    page.wait_for("#topic-list li:first-child[data-key=settings]", "");

    // Among several matches, the operator chooses.
    page.submit("#topic-search", "tenant");
    page.wait_for("#topic-list :focus", "app.tenant-1.settings");
    assert_eq!(page.eval("location.search"), "?topic=settings");
    page.press("#new-topic");
    page.wait_for("#topic-name", "tenant");
    page.wait_for("#topic-note", "This topic is new");

    page.submit("#topic-search", "other");
    page.wait_for("#topic-name", "other");
    page.press("#add-key");
    page.wait_for("#editor-title", "in the new topic other");
    page.fill("#key", "flag");
    save(&mut page);
    page.wait_for("#topic:has(#topic-note:empty) #values", "flag");
    assert_eq!(page.printed(), [""; 0]);
}

#[test]
fn a_search_puts_the_exact_key_first() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let keys = (0..200).map(|it| format!("service{it}")).chain(["timeout".into()]);
    let lines = keys.map(|key| format!("{}\n", json!({ "key": key, "payload": "timeout: 5" })));
    node.api.expect(200, "POST /v1/topics/t/keys", &String::from_iter(lines));
    let Some(mut page) = open(&cluster, &node) else { return };
    page.wait_for("#values", "service0");
    page.fill("#search", "timeout ");
    page.wait_for("#values li:first-child[data-key=timeout] + [data-key=service0]", "");
    page.fill("#search", "service199");
    page.wait_for("#values li:only-child", "service199");
}
