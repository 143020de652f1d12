//! Gives a Maelstrom node JSON lines. The node must keep running, and print only messages.
//!
//! The first byte chooses the strategy. A tenth of a second passes after each line, so that timers fire.

#![no_main]

use std::collections::BTreeMap;
use std::time::Duration;

use gossiper_maelstrom::{Config, Instant, Session, Settings, Strategy};
use libfuzzer_sys::fuzz_target;
use serde_json::value::RawValue;

const STRATEGIES: [Strategy; 4] =
    [Strategy::Flood, Strategy::Tree, Strategy::Gossip, Strategy::Hybrid];

fuzz_target!(|input: &[u8]| {
    let Some((&choice, lines)) = input.split_first() else { return };
    let strategy = STRATEGIES[usize::from(choice) % STRATEGIES.len()];
    let config = Config { strategy, ..Config::default() };
    let mut session = Session::new(Settings { config, ..Settings::default() });
    let (mut now, mut out) = (Instant::START, Vec::new());
    for line in lines.split(|&byte| byte == b'\n') {
        session.on_line(now, line, &mut out);
        now = now + Duration::from_millis(100);
        if session.next_wakeup().is_some_and(|due| due <= now) {
            session.on_wakeup(now, &mut out);
        }
    }
    session.flush(now, &mut out);
    for line in str::from_utf8(&out).expect("the node prints text").lines() {
        let message: BTreeMap<&str, &RawValue> = serde_json::from_str(line).expect(line);
        assert!(message.keys().eq(&["body", "dest", "src"]), "{line}");
    }
});
