//! Restore and Remove act on what the operator has seen, and their results appear in view.

use super::{open, set, value};
use crate::browser::Browser;
use crate::support::{Cluster, Node};

/// Opens a history that is much longer than the window, and scrolls to its eighth change.
fn open_long_history(cluster: &Cluster, node: &Node) -> Option<Browser> {
    for number in 0..10 {
        set(node, &format!("{number}\n").repeat(8));
    }
    let mut page = open(cluster, node)?;
    page.resize(1366, 650);
    page.eval("confirm = () => true");
    page.press("#values [aria-label^=History]");
    page.wait_for("#key-changes li:nth-child(10)", "");
    page.eval(
        "window.eighth = document.querySelector('#key-changes li:nth-child(8)');
        eighth.scrollIntoView({ block: 'center', behavior: 'instant' })",
    );
    Some(page)
}

fn restore_eighth(page: &mut Browser) {
    let id = page.eval("eighth.dataset.key");
    page.press(&format!("#key-changes [data-key={id}] [aria-label^=Restore]"));
}

#[test]
fn restore_refuses_after_a_change_that_was_loaded_out_of_view() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let Some(mut page) = open_long_history(&cluster, &node) else { return };
    set(&node, "the fix");
    page.wait_for("#key-changes li:first-child", "the fix");
    restore_eighth(&mut page);
    page.wait_for("#key-history", "Nothing is restored");
    assert_eq!(value(&node), "the fix");

    page.wait_in_view("#key-news", "the key was changed via node a");
    page.press("#key-show-news");
    page.wait_in_view("#key-changes li:first-child .badge", "Current");
    restore_eighth(&mut page);
    page.wait_for("#key-result", "Restored");
    assert_eq!(value(&node), "2\n".repeat(8));
}

#[test]
fn the_results_of_restore_appear_in_a_scrolled_history() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let Some(mut page) = open_long_history(&cluster, &node) else { return };
    restore_eighth(&mut page);
    page.wait_in_view("#key-history p", "Restored");
    page.wait_for("#key-changes li:first-child ins", "2");

    // The key changes while the question is open.
    page.eval(
        "confirm = () => {
            const request = new XMLHttpRequest();
            request.open('PUT', '/v1/topics/t/keys/site', false);
            request.send('the fix');
            return true;
        }",
    );
    restore_eighth(&mut page);
    page.wait_in_view("#key-history p", "Nothing is restored");
    assert_eq!(value(&node), "the fix");
}

#[test]
fn a_refused_removal_appears_on_a_phone() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    set(&node, "old");
    for number in 0..9 {
        node.api.expect(200, &format!("PUT /v1/topics/t/keys/z{number}"), &"line\n".repeat(8));
    }
    let Some(mut page) = open(&cluster, &node) else { return };
    page.resize(390, 700);
    page.eval(
        "confirm = (question) => {
            const request = new XMLHttpRequest();
            request.open('PUT', '/v1/topics/t/keys/site', false);
            request.send('the fix');
            return window.asked = question;
        }",
    );
    page.press("#values [aria-label='Remove: site']");
    page.wait_in_view("main p", "has just changed, so it stays");
    assert_eq!(page.eval("asked"), "Remove the key “site” at every node? Its value is:\n\nold");
    assert_eq!(value(&node), "the fix");
}
