//! Luck excuses no crash, and concurrent handlers fail no sample.

use super::{Folder, check, each, gossiper_in, python};

#[test]
fn a_rule_that_breaks_after_an_uncaught_exception_needs_no_second_run() {
    let Some(python) = python() else { return };
    // Only the first node that gets here dies, and only with the same seed. So it is as rare as a race.
    let dies = |error: &str| {
        format!(
            "        time.sleep(INTERVAL)
        if peers and max(values, default=0) > 999:
            import os
            luck = globals().setdefault('LUCK', f'died/{{random.random()}}')
            os.path.exists('died') or os.makedirs(luck, exist_ok=True)
            if os.path.exists(luck):
                raise {error}
"
        )
    };
    let errors = [
        ("RuntimeError('Set changed size during iteration')", true),
        ("RuntimeError(\"can't start new thread\")", false),
        ("MemoryError()", false),
    ];
    each(&errors, |&(error, counts)| {
        let folder = Folder::new();
        let program = super::grade::example("rounds");
        folder.write("main.py", &program.replace("        time.sleep(INTERVAL)\n", &dies(error)));
        let node = format!("'{python}' -S main.py");
        let args = ["check", &node, "--task=rounds", "--virtual", "--no-shrink", "--fail-fast"];
        let (code, text) = gossiper_in(&folder.0, &args, "");
        assert!(text.contains("wrote a traceback to stderr"), "{text}");
        // Which scenario has the crash is up to the machine, and a short one may break no rule.
        assert_eq!(code == Some(1) || text.contains("  WARN  "), counts, "{text}");
        assert!(!counts || !text.contains("a busy machine"), "{text}");
    });
}

#[test]
fn concurrent_handlers_are_a_warning_unless_they_lose_or_spoil_a_reply() {
    let Some(python) = python() else { return };
    let call = r#"handle(message["src"], message["body"])"#;
    // Each broadcast is slow, so the `read` overtakes it.
    let start = |daemon: &str| {
        format!(
            "t = threading.Timer(0.3 * (message['body']['type'] == 'broadcast') + 0.1 * (message['body']['type'] != 'init'), \
             lambda it=message: (lock.acquire(), handle(it['src'], it['body']), lock.release())); \
             t.daemon = {daemon}; t.start()"
        )
    };
    let (waits, leaves) = (start("False"), start("True"));
    let spoils = (
        "reply(messages=values)",
        "reply(messages=values if threading.main_thread().is_alive() else [7])",
    );
    let nodes = [
        (vec![(call, waits.as_str())], 0, "handles requests concurrently"),
        (vec![(call, leaves.as_str())], 1, "exits at the end of stdin"),
        (vec![(call, waits.as_str()), spoils], 1, "sample piped in"),
    ];
    each(&nodes, |(changes, status, says)| {
        let args = ["--task", "fanout", "--samples", "--filter", "read"];
        let (code, text) = check(&python, "examples/starter.py", changes, &args);
        assert!(code == Some(*status) && text.contains(says), "{text}");
    });
}
