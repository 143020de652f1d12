//! The file of an export, without a node.

use gossiper_net::ImportStep;
use serde_json::Value;

use super::*;

const FILE: &str = r#"{"key":"city","payload":"Köln\r\n"}
{"key":"logo","payload_base64":"//4="}
{"key":"w7","payload":"","lifetime_ms":30000}
"#;

fn sample() -> Export {
    Export::from_iter([
        ExportEntry::new("city", "Köln\r\n", None),
        ExportEntry::new("logo", &b"\xff\xfe"[..], None),
        ExportEntry::new("w7", "", Some(Duration::from_secs(30))),
    ])
}

#[test]
fn a_file_means_the_same_however_it_was_saved() {
    assert_eq!(sample().to_string(), FILE);
    let objects = Value::from_iter(FILE.lines().map(|line| line.parse::<Value>().unwrap()));
    let texts = [
        FILE.into(),
        FILE.trim_end().into(),
        FILE.replace('\n', "\r\n\r\n") + "\u{1a}",
        FILE.replace('\n', "\r"),
        format!("\u{feff}{}", FILE.replace('\n', "\n\u{feff}")),
        FILE.replace(",\"", ",\n  \""),
        format!("{objects:#}"),
        FILE.replace("\"payload\"", r#""id":"1-1-1","version":7,"value""#),
        FILE.replace("//4=", r"__\n4").replace("30000", "30000.0"),
    ];
    for text in texts {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| {
            format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
        };
        for file in [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(Export::parse(&file), Ok(sample()), "{text}");
        }
    }
}

#[test]
fn a_flaw_is_named_with_its_line() {
    for (line, reason) in [
        (&br#"{"key":"city","payload":"Bonn"}"#[..], r#""city" is already in line 1"#),
        (br#"{"key":"k","payload":"v","lifetime":5}"#, r#"unknown field "lifetime""#),
        (br#"{"key":"k","payload":1.10}"#, "put it in quotes"),
        (br#"{"key":"k","payload":"a","payload":"b"}"#, "duplicate field"),
        (br#"{"key":"k"}"#, "needs either"),
        (br#"{"key":"","payload":"v"}"#, "1 to 1,024 bytes"),
        (br#"{"key":"k","payload":"v","lifetime_ms":-1}"#, "whole number above 0"),
        (br#"{"key":"k","damaged":true,"payload_base64":"damaged!"}"#, "has no value"),
        (br#"{"mode":"on"}"#, "one object per key"),
        (br#"{"key":"k","payload":"v", }"#, "remove the comma"),
        (b"# The shop", "no comments"),
        (br#"{"key":"k","pay"#, "cut off"),
        (b"{\"key\":\"k\",\"payload\":\"K\xf6ln\"}", "save the file as UTF-8"),
        (b"{\0\"\0k\0e\0y\0", "UTF-16 without a byte order mark"),
        ("{“key”:“k”}".as_bytes(), "straight quotes"),
    ] {
        let error = Export::parse(&[FILE.as_bytes(), line].concat()).unwrap_err();
        assert!(error.line == 4 && error.reason.contains(reason), "{error}");
    }
}

#[test]
fn a_plan_removes_keys_only_when_asked_and_only_under_the_prefix() {
    let entry = |key: &str, value: &'static str| ExportEntry::new(key, value, None);
    let file = Export::from_iter([entry("a/1", "same"), entry("a/2", "new"), entry("a/3", "new")]);
    let present =
        [entry("a/1", "same"), entry("a/2", "old"), entry("a/4", "extra"), entry("b", "other")];
    let (present, options) = (Export::from_iter(present), ImportOptions::default());
    let plan = |file: &Export, options| file.plan(&present, &[], &options);
    let mut steps =
        vec![ImportStep::Change(entry("a/2", "new")), ImportStep::Add(entry("a/3", "new"))];
    assert_eq!(plan(&file, options.clone()).unwrap().steps, steps);
    steps.push(ImportStep::Remove("a/4".into()));
    let pruned = plan(&file, options.clone().prefix("a/").prune(true));
    assert_eq!(pruned.map(|plan| (plan.steps, plan.unchanged)).unwrap(), (steps, 1));
    assert!(matches!(plan(&file, options.clone().prefix("b")), Err(ImportError::Key { .. })));
    assert!(matches!(plan(&Export::default(), options.prune(true)), Err(ImportError::Empty)));
}
