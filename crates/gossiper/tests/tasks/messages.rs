//! A program that can't be observed gets a report of messages and logs, which fits on one screen.

use super::screen::{last_screen, on_terminal};
use super::{Changes, each, python, skip};

/// Virtual time, where this system has it for Node.js.
fn fast_clock() -> &'static str {
    if super::tracing::is_possible() { "--virtual" } else { "--real-time" }
}

/// Blocks the node's only thread for good, without using the CPU.
const BLOCK: &str = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);";
/// The handlers of `gossip_round` and `broadcast` have these statements.
const ROUND: &str = "    round();";
const STORE: &str = "values.add(body.message);";

/// Checks a variant of `rounds.mjs`. Its last screen must have these texts, in this order, apart from
/// the spaces that align columns. Returns all that the terminal has shown.
fn expect(changes: Changes<'_>, flags: &[&str], says: &[&str]) -> Option<String> {
    let (python, _) = (python()?, skip::find_program(&["node"])?);
    let mut program = include_str!("rounds.mjs").to_owned();
    for (old, new) in changes {
        assert_eq!(program.matches(old).count(), 1, "{old}");
        program = program.replace(old, new);
    }
    let args = [&["--task=rounds", "--fail-fast", "--no-shrink"], flags].concat();
    let text = on_terminal(&python, ("main.mjs", &program), &args, false);
    let words: Vec<_> = last_screen(&text).split(' ').filter(|it| !it.is_empty()).collect();
    let mut rest = &*words.join(" ");
    for part in says {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("{part:?} is missing: {text}")).1;
    }
    for foreign in ["Python", "Rust", "threading", "sys.", "json.dumps", "eprintln"] {
        assert!(!text.contains(foreign), "{text}");
    }
    assert!(text.matches("  skip  ").count() <= 1, "{text}");
    Some(text)
}

#[test]
fn a_message_to_an_unknown_node_follows_its_input_and_the_skipped_rules_share_a_line() {
    let sends = format!(
        "{STORE} if (peers.length > 2) send('n99', {{ type: 'tell', value: body.message }});"
    );
    let says = ["broadcast message=", "-> n99 tell value=", "wrong\n", "n99, which doesn't exist"];
    let Some(text) = expect(&[(STORE, &sends)], &[fast_clock()], &says) else { return };
    assert!(text.contains(" rules: not reached; "), "{text}");
}

#[test]
fn a_line_of_stderr_stands_at_its_time_among_the_messages() {
    let counts = "console.error('merged', known); reply({ new_count: values.size - known + (peers.length > 2) });";
    let changes = [("reply({ new_count: values.size - known });", counts)];
    let says =
        ["gossip_sync messages=", "gossip_sync_ok new_count=", "wrong", "its `new_count` is"];
    let Some(text) = expect(&changes, &[fast_clock()], &says) else { return };
    let rows = text.lines().filter_map(|it| it.trim().split_once(" ms  "));
    let (times, rows): (Vec<u32>, Vec<_>) =
        rows.map(|it| (it.0.parse::<u32>().unwrap(), it.1)).unzip();
    assert!(times.is_sorted() && rows.iter().any(|it| it.contains(" logs: merged ")), "{text}");
    // In real time, a line of stderr may arrive after the next input.
    let count = |part| rows.iter().filter(|it| it.contains(part)).count();
    assert!(
        fast_clock() != "--virtual" || count(" logs: ") <= count("sent by the checker"),
        "{text}"
    );
}

#[test]
fn a_hang_shows_the_last_answer_and_the_first_request_without_one_under_both_clocks() {
    let blocks = format!("if (peers.length > 2) {BLOCK} {STORE}");
    each(&[fast_clock(), "--real-time"], |clock| {
        let says = [
            "_ok",
            "broadcast message=",
            "no answer",
            "hangs: it answered the `",
            "but not the `broadcast` at ",
        ];
        let Some(text) = expect(&[(STORE, &blocks)], &[clock, "--time-limit=4s"], &says) else {
            return;
        };
        assert!(!last_screen(&text).contains("read"), "{text}");
    });
}

#[test]
fn a_hang_in_a_timer_shows_when_the_answers_have_stopped() {
    let blocks = format!("setInterval(() => {{ if (peers.length > 2) {BLOCK} }},");
    let says = ["_ok", "hangs: it answered the `", ", but no"];
    expect(&[("setInterval(round,", &blocks)], &[fast_clock(), "--time-limit=4s"], &says);
}

#[test]
fn an_exit_in_a_burst_of_requests_shows_the_request_that_the_node_has_got_to() {
    let exits = "round(); if (replies > 20) process.exit(3);";
    expect(
        &[(ROUND, exits)],
        &[fast_clock()],
        &["gossip_round msg_id=", "no answer", "in_reply_to=", "has ended (exit status: 3)"],
    );
}

#[test]
fn advice_names_only_the_functions_of_the_nodes_language() {
    let logs = format!("{STORE} if (peers.length > 2) console.log('stored');");
    expect(
        &[(STORE, &logs)],
        &[fast_clock()],
        &["broadcast message=", "prints: stored", "`console.error`"],
    );
    expect(
        &[("name = body.node_id;", "console.log({ src });")],
        &["--samples"],
        &["prints: { src", "`JSON.stringify`"],
    );
    let flags = [fast_clock(), "--time-limit=4s"];
    expect(
        &[("setInterval(round, 1000).unref();", "")],
        &flags,
        &["its timer sends no `gossip_sync`"],
    );
}

#[test]
fn a_failed_sample_shows_the_earlier_answers() {
    let says = ["init_ok", "gossip_sync messages=", "gossip_sync_ok new_count=0"];
    expect(&[("values.size - known", "0")], &["--samples"], &says);
}

#[test]
fn a_wrong_message_of_a_timer_stands_under_no_old_request() {
    if !super::tracing::is_possible() {
        return skip::for_lack_of("virtual time for Node.js");
    }
    let sends = "setInterval(() => peers.length > 2 && send('n99', { type: 'tell' }),";
    let changes = [("setInterval(round,", sends)];
    let Some(text) = expect(&changes, &["--virtual"], &["-> n99 tell"]) else { return };
    assert!(!last_screen(&text).contains("c1 ->"), "{text}");
}

#[test]
fn a_hang_after_an_answer_shows_the_whole_round_and_no_read() {
    if !super::tracing::is_possible() {
        return skip::for_lack_of("virtual time for Node.js");
    }
    let blocks = format!("{ROUND} if (peers.length > 2 && values.size > 0) {BLOCK}");
    let says = ["peers_contacted=2", "gossip_sync", "gossip_sync", "answers nothing.", "hangs: "];
    let Some(text) = expect(&[(ROUND, &blocks)], &["--virtual"], &says) else { return };
    assert!(!last_screen(&text).contains("read"), "{text}");
}
