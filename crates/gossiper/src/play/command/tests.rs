use gossiper_lab::fault::Lose;

use super::*;

fn parse(line: &str) -> Result<Option<Command>, String> {
    Names::new("3".parse().unwrap(), true).parse(line)
}

#[test]
fn requests_take_json_words_and_named_fields() {
    for (line, kind, fields) in [
        ("n1 broadcast 42", "broadcast", r#"{"message":42}"#),
        ("n1 broadcast 1.0", "broadcast", r#"{"message":1.0}"#),
        ("n1 broadcast hello", "broadcast", r#"{"message":"hello"}"#),
        (r#"n1 broadcast {"a": [1, 2]}"#, "broadcast", r#"{"message":{"a": [1, 2]}}"#),
        ("n1 read", "read", "{}"),
        ("n1 configure fanout=3", "configure", r#"{"fanout":3}"#),
        ("n1 calc_fanout 25 rounds=3", "calc_fanout", r#"{"nodes":25,"rounds":3}"#),
        ("n1 calc_fanout nodes=25 0.9", "calc_fanout", r#"{"nodes":25,"target_prob":0.9}"#),
        ("n1 frobnicate x=1", "frobnicate", r#"{"x":1}"#),
    ] {
        assert_eq!(parse(line), Ok(Some(Command::Ask(0, kind.into(), fields.into()))), "{line}");
    }
}

#[test]
fn commands_are_read() {
    for (line, command) in [
        ("kill n2", Command::Kill(1)),
        (" cut n1 n3 ", Command::Impose(Rule::Cut(0, 2))),
        ("loss 20%", Command::Impose(Rule::Loss(0.2))),
        ("wait 42", Command::Wait(Some("42".into()))),
        ("wait", Command::Wait(None)),
        ("heal n1 n2", Command::Heal(Some((0, 1)))),
        ("step #7", Command::Step(Pick::Number(7))),
        ("drop n1 n2 2", Command::Drop(Pick::Link(0, 1, 1))),
        ("nodes 7 none", Command::Nodes("n1..n7".parse().unwrap(), Some(Shape::None))),
        (
            "lose * n2 x",
            Command::Impose(Rule::Lose(Lose {
                to: Some(1),
                kind: Some("x".into()),
                ..Lose::default()
            })),
        ),
        ("sleep 1m 1s", Command::Sleep(Duration::from_secs(61))),
    ] {
        assert_eq!(parse(line), Ok(Some(command)), "{line}");
    }
    assert_eq!((parse("  "), parse("# a comment")), (Ok(None), Ok(None)));
}

#[test]
fn invalid_lines_say_what_to_write() {
    for (line, says) in [
        ("n1 brodcast 42", "Did you mean \"broadcast\"?"),
        ("kil n1", "Did you mean \"kill\"?"),
        ("broadcast 42", "n1 broadcast 42"),
        ("n9 read", "Did you mean \"n1\"?"),
        ("kill n9", "The nodes are n1, n2, n3"),
        ("kill", "kill n2"),
        ("cut n1 n1", "cut n1 n2"),
        ("loss 120%", "such as 20%"),
        ("strategy star", "flood, tree, gossip, hybrid"),
        ("n1", "n1 read"),
        ("step n1", "step n1 n2"),
        ("drop n1 n2 0", "for the second"),
        ("nodes 51", "from 1 to 50"),
        ("nodes n0..n50", "from 1 to 50"),
        ("nodes n2..n4", "such as n0..n4"),
        ("partition n1 n2 n3", "one side only"),
        ("partition n1 | n2", "partition n1 n2"),
        ("one-way n1", "one-way in n1"),
        ("lose * * role=tree", "push, gossip, ack"),
        ("slow NaN", "from 0 to 1000"),
        ("nodes 3 star", "none"),
        ("latency fast", "whole milliseconds"),
        ("save", "save FILE"),
        ("experiment x", "fanout, rounds, failure, hybrid"),
        (r#"n1 {"type": "read""#, "isn't one JSON object"),
        (r#"{"type": "read"}"#, "name a node first"),
        (r#"n1 from n9 {"type": "read"}"#, "there is no node n9"),
        (r#"{"src": "c\"", "dest": "n1", "body": {}}"#, "a client has a name"),
        ("n1 {\n}", "one line"),
        ("n1 configure fan=3", "no field \"fan\""),
        ("n1 broadcast message=5 7", "no further value"),
        ("n1 broadcast hello world", "in quotes"),
        ("n1 broadcast [1, 2", "not complete: [1, 2"),
    ] {
        let error = parse(line).unwrap_err();
        assert!(error.contains(says), "{line}: {error}");
    }
}

#[test]
fn a_pasted_body_stays_as_it_is() {
    let body = r#"{"type": "gossip_round", "msg_id": 1}"#;
    for (line, src) in [
        (format!("n2 {body}"), None),
        (format!("n2 from n3 {body}"), Some("n3")),
        (format!(r#"{{"src": "c0", "dest": "n2", "body": {body}}}"#), Some("c0")),
    ] {
        let pasted = Command::Paste { node: 1, src: src.map(From::from), body: body.into() };
        assert_eq!(parse(&line), Ok(Some(pasted)), "{line}");
    }
}

#[test]
fn the_help_explains_every_command() {
    for command in commands() {
        assert!(help::usage(command).contains(command), "{command}");
    }
}

#[test]
fn the_help_of_the_static_page_offers_only_what_works_there() {
    let help = help::for_static_page();
    assert!(help.contains("\nrestart\nheal, and restart all nodes; Play runs your edits\n"));
    for absent in ["quit", "replay", "FILE", "Tab key", "  "] {
        assert!(!help.contains(absent), "{absent}");
    }
}
