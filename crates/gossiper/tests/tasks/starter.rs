//! `gossiper play` with nodes that have grown from the starter.

use super::{Changes, gossiper, python, with_variant};

const READ: &str = r#"    elif body["type"] == "read":"#;

fn play(python: &str, changes: Changes<'_>, script: &str) -> (Option<i32>, String) {
    with_variant(python, "examples/starter.py", changes, |program| {
        gossiper(&["play", "--nodes", "1", program], script)
    })
}

#[test]
fn an_exception_in_tick_ends_the_node_with_its_traceback() {
    let Some(python) = python() else { return };
    let tick = "def tick() -> None:\n";
    let broken = format!("{tick}    overdu()\n");
    let changes = [(tick, broken.as_str()), ("INTERVAL = 1.0", "INTERVAL = 0.01")];
    let (code, text) = play(&python, &changes, "sleep 1m\n");
    assert_eq!(code, Some(255), "{text}");
    assert!(text.contains("n1 ended by itself: exit code 1"), "{text}");
    assert!(text.contains("in tick") && text.contains("NameError"), "{text}");
}

#[test]
fn stderr_shows_the_log_of_a_running_or_dead_node() {
    let Some(python) = python() else { return };
    let logs = r#"    elif body["type"] == "note":
        print("noted", body["x"], file=sys.stderr, flush=True)
        reply()
"#;
    let script = "stderr n1\nn1 note x=1\nstderr n1\nn1 note x=2\nkill n1\nstderr n1\n\
                  start n1\nstderr n1\nhelp\n";
    let (code, text) = play(&python, &[(READ, &format!("{logs}{READ}"))], script);
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(text.matches("n1 has written nothing to stderr").count(), 2, "{text}");
    for says in ["stderr:\n  noted 1\n> ", "stderr:\n  noted 1\n  noted 2\n> ", "\nstderr n1  "] {
        assert!(text.contains(says), "{says}: {text}");
    }
}

#[test]
fn the_node_decides_whether_a_request_is_a_typo() {
    let Some(python) = python() else { return };
    let hello = format!("    elif body[\"type\"] == \"hello\":\n        reply()\n{READ}");
    for (script, expected, says) in [
        ("n1 hello\n", 0, "n1: hello_ok"),
        ("n1 broadcast 1 ttl=3\n", 0, "n1: broadcast_ok"),
        ("n1 frobnicate\n", 0, "n1: error code=10"),
        ("n1 raed\n", 254, "Did you mean \"read\"?"),
        ("n1 brodcast 1\n", 254, "Did you mean \"broadcast\"?"),
        ("n1 broadcast mesage=1\n", 254, "no field \"mesage\""),
    ] {
        let (code, text) = play(&python, &[(READ, &hello)], script);
        assert_eq!(code, Some(expected), "{script}: {text}");
        assert!(text.contains(says), "{says}: {text}");
    }
}
