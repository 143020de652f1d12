//! A traceback adds to the evidence. It replaces the advice only if it explains the failure.

use super::evidence::{says, screen};
use super::*;
use crate::challenge::Challenge;

const TRACEBACK: &str =
    "Traceback (most recent call last):\n  File \"node.py\", line 9, in timer\nKeyError: 'n3'";
const UNCAUGHT: &str = "Exception in thread Thread-1 (timer):\n";

/// A run in which n2 and then n1 write a traceback after this introduction, and go on logging.
fn play_with_tracebacks(
    config: RunConfig,
    behavior: Behavior,
    introduction: &str,
) -> (Results, Files) {
    let mut cluster = Cluster::new(config, behavior);
    for node in [2, 1] {
        let lines = introduction.lines().chain(TRACEBACK.lines()).chain(["got a read"; 100]);
        lines.for_each(|line| cluster.run.on_stderr(node, line));
    }
    cluster.play_until(Instant(u64::MAX));
    assert_eq!(cluster.said[0], "n2 wrote a traceback to stderr.");
    let challenge = Some(("3e".parse::<Challenge>().unwrap(), Vec::new()));
    let (results, files) = cluster.run.finish(About { challenge, ..About::default() });
    let told = |reason: &String| {
        reason.starts_with("n1 and n2 wrote a traceback to stderr (KeyError: 'n3').")
            && reason.ends_with(&format!("came from n2:\n{introduction}{TRACEBACK}"))
    };
    assert!(results.reasons.iter().take(2).any(told), "{:#?}", results.reasons);
    (results, files)
}

#[test]
fn a_traceback_replaces_the_advice_only_if_a_thread_has_died() {
    let mute: Behavior = |memory, src, body| {
        straight(memory, src, body).into_iter().filter(|(dest, _)| dest == src).collect()
    };
    let hanging: Behavior = |memory, src, body| match memory.now > Instant(4_000_000_000) {
        true => Vec::new(),
        false => straight(memory, src, body),
    };
    let deaf: Behavior = |_, _, _| Vec::new();
    for (behavior, fact, advice, starts) in [
        (mute, "didn't end up on every node", "Forward each new value", true),
        (hanging, "answered nothing after", "Look for a deadlock", true),
        (deaf, "did not answer `init`", "flush", false),
    ] {
        assert!(play(config(3), behavior).0.reasons.concat().contains(advice), "{advice}");
        for introduction in ["", UNCAUGHT] {
            let (results, _) = play_with_tracebacks(config(3), behavior, introduction);
            let (reasons, is_cause) =
                (results.reasons.join("\n"), introduction == UNCAUGHT || !starts);
            assert!(reasons.contains(fact) && reasons.contains(advice) != is_cause, "{reasons}");
            assert_eq!(results.reasons[0].contains("Fix that error first"), is_cause, "{reasons}");
            assert_eq!(results.figures.valid, Verdict::Invalid);
        }
    }
}

#[test]
fn a_value_that_a_fault_has_swallowed_keeps_its_advice_beside_any_traceback() {
    let cut = r#"[{"at_ms":1000,"start":"partition","shape":"one","side":[0]},{"at_ms":5000,"stop":"all"}]"#;
    for introduction in ["", UNCAUGHT] {
        let config = RunConfig { faults: plan(3, cut), ..config(3) };
        let screen = screen(&play_with_tracebacks(config, straight, introduction));
        assert!(says(&screen, "Send a value again") && says(&screen, "KeyError"), "{screen}");
        assert!(!says(&screen, "Fix that error first"), "{screen}");
    }
}

#[test]
fn the_traceback_of_a_dead_thread_is_preferred_to_a_logged_one() {
    let mut cluster = Cluster::new(config(2), straight);
    TRACEBACK.replace("Key", "Timeout").lines().for_each(|line| cluster.run.on_stderr(0, line));
    UNCAUGHT.lines().chain(TRACEBACK.lines()).for_each(|line| cluster.run.on_stderr(1, line));
    cluster.play_until(Instant(u64::MAX));
    let first = cluster.finish().0.reasons.remove(0);
    assert!(first.ends_with(&format!("came from n1:\n{UNCAUGHT}{TRACEBACK}")), "{first}");
}

#[test]
fn the_traceback_of_a_dead_thread_survives_among_logged_ones() {
    let ruby = "node.rb:3:in `tick': divided by 0 (ZeroDivisionError)";
    let ruby_thread =
        "#<Thread:0x5580 node.rb:2 run> terminated with exception (report_on_exception is true):\n";
    for (introduction, traceback) in [(UNCAUGHT, TRACEBACK), (ruby_thread, ruby)] {
        let mut cluster = Cluster::new(config(1), straight);
        for introduction in ["", "", introduction, "", ""] {
            let text = format!("{introduction}{traceback}");
            text.lines().for_each(|line| cluster.run.on_stderr(0, line));
        }
        cluster.play_until(Instant(u64::MAX));
        let first = cluster.finish().0.reasons.remove(0);
        assert!(first.ends_with(&format!("{introduction}{traceback}")), "{first}");
    }
}

#[test]
fn a_dead_main_thread_explains_why_its_node_hangs() {
    let hanging: Behavior = |memory, src, body| match memory.now > Instant(4_000_000_000) {
        true => Vec::new(),
        false => straight(memory, src, body),
    };
    for (behavior, is_cause) in [(hanging, true), (straight, false)] {
        let mut cluster = Cluster::new(config(3), behavior);
        let traceback = TRACEBACK.replace("timer", "<module>");
        traceback.lines().for_each(|line| cluster.run.on_stderr(1, line));
        cluster.play_until(Instant(u64::MAX));
        let reasons = cluster.finish().0.reasons;
        assert_eq!(reasons[0].contains("Fix that error first"), is_cause, "{reasons:#?}");
    }
}

#[test]
fn the_error_of_one_node_is_not_said_of_another() {
    let mut cluster = Cluster::new(config(2), straight);
    for (node, text) in [TRACEBACK.to_owned(), TRACEBACK.replace("Key", "Name")].iter().enumerate()
    {
        text.lines().for_each(|line| cluster.run.on_stderr(node, line));
    }
    cluster.play_until(Instant(u64::MAX));
    let first = cluster.finish().0.reasons.remove(0);
    assert!(
        first.starts_with("n0 and n1 wrote a traceback to stderr (for example, KeyError"),
        "{first}"
    );
}

#[test]
fn a_traceback_alone_does_not_fail_a_run() {
    assert_eq!(play_with_tracebacks(config(3), straight, UNCAUGHT).0.figures.valid, Verdict::Valid);
}

#[test]
fn the_traceback_of_a_node_that_ends_is_shown_once() {
    let mut cluster = Cluster::new(config(1), straight);
    TRACEBACK.lines().for_each(|line| cluster.run.on_stderr(0, line));
    cluster.run.on_exit(Instant::START, 0, "exit code 1", TRACEBACK);
    let reasons = cluster.finish().0.reasons;
    assert!(reasons[0].ends_with(TRACEBACK), "{reasons:#?}");
    assert_eq!(reasons.concat().matches("KeyError").count(), 1, "{reasons:#?}");
}
