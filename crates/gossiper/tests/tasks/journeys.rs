//! A missing value shows its journey, and a report has only the sentences that are true of its run.

use super::grade::example;
use super::screen::{last_screen, on_terminal};
use super::{Changes, check, python};

/// Checks a variant of a task's example on a terminal. Its last screen must have these texts, in this order, apart
/// from the spaces that align columns. Returns that screen.
fn expect(task: &str, changes: Changes<'_>, says: &[&str]) -> String {
    let Some(python) = python() else { return String::new() };
    let mut program = example(task);
    for (old, new) in changes {
        assert_eq!(program.matches(old).count(), 1, "{old}");
        program = program.replace(old, new);
    }
    let text = on_terminal(&python, ("main.py", &program), &["--task", task, "--fail-fast"], false);
    let screen =
        Vec::from_iter(last_screen(&text).split(' ').filter(|it| !it.is_empty())).join(" ");
    let mut rest = screen.as_str();
    for part in says {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("{part:?} is missing: {text}")).1;
    }
    screen
}

/// Checks a variant of a task's example, which must fail. Returns the whole report.
fn report(task: &str, changes: Changes<'_>, flags: &[&str]) -> Option<String> {
    let args = [&["--task", task], flags].concat();
    let (code, text) = check(&python()?, &format!("examples/{task}.py"), changes, &args);
    assert_eq!(code, Some(1), "{text}");
    Some(text)
}

#[test]
fn a_value_that_gossip_does_not_pass_on_shows_its_losses_its_receipts_and_the_faults() {
    let gossip = r#"send(peer, {"type": "gossip_sync", "messages": values})"#;
    let only_tree = r#"(own := [v for v, (path, _) in zip(values, arrivals.values()) if path == "tree"]) and send(peer, {"type": "gossip_sync", "messages": own})"#;
    let says = [
        " is cut off.",
        "broadcast message=v1",
        " lost\n",
        "gossip_sync messages=[v1]",
        " is back. ",
        "has it, but sends no gossip after ",
    ];
    let screen = expect("hybrid", &[(gossip, only_tree)], &says);
    assert!(!screen.contains("dead node"), "{screen}");
}

#[test]
fn gossip_that_keeps_to_the_tree_is_folded_and_told_to_leave_it() {
    let draw = ("random.sample(peers, min(K, len(peers)))", "neighbors");
    let says = ["gossip_sync", " messages until ", "can't keep to the tree", "never gossip with"];
    expect("hybrid", &[draw], &says);
}

#[test]
fn a_bypass_to_children_that_do_not_forward_accuses_the_child() {
    let changes = [
        ("return children + [far", "return children or [far"),
        (
            "if neighbor != source:",
            "if neighbor != source and source in [*tree[name], 'c1', 'c2', 'c3']:",
        ),
    ];
    let says =
        ["message=v", " lost\n", "message=v", "sent its peers nothing.", "behind the silent"];
    expect("failure", &changes, &says);
}

#[test]
fn the_time_limit_is_named_only_if_a_longer_one_would_help() {
    for (interval, helps) in [("15", true), ("500", false)] {
        let sleep = format!("time.sleep({interval})");
        let changes = [("time.sleep(INTERVAL)", sleep.as_str())];
        let Some(text) = report("rounds", &changes, &["--fail-fast"]) else { return };
        assert_eq!(text.contains("With --time-limit 30s, "), helps, "{text}");
        assert_eq!(text.contains("--time-limit"), helps, "{text}");
    }
}

#[test]
fn no_rule_passes_if_most_scenarios_have_ended_before_their_end() {
    let to_itself = ("send(peer, {", "send(peer if name == 'n1' else name, {");
    let Some(text) = report("rounds", &[to_itself], &["--no-shrink"]) else { return };
    let (_, rules) = text.split_once("The rules of the tasks").unwrap();
    assert!(rules.contains("skip  rounds: All nodes converge"), "{text}");
    assert!(!rules.contains("  pass  "), "{text}");
}

#[test]
fn a_zero_that_is_left_out_fails_if_its_receiver_ignores_it() {
    let call = r#"learn(body["message"], src, hops=body.get("hops", 0) + 1)"#;
    let changes = [
        (r#""message": value,"#, r#"**({"message": value} if value else {}),"#),
        (call, &format!(r#""message" in body and {call}"#)),
    ];
    expect("fanout", &changes, &["stands for 0", "left out the field", "`read` doesn't list it"]);
}

#[test]
fn a_clients_value_is_not_said_to_come_from_a_peer() {
    let changes =
        [(r#"src, "tree", body"#, r#"src, "tree" if len(peers) < 2 else "gossip", body"#)];
    let Some(text) = report("hybrid", &changes, &["--no-shrink", "--fail-fast"]) else { return };
    assert!(text.contains(r#"must be "tree""#) && !text.contains("came by gossip"), "{text}");
}
