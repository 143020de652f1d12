//! Tests the guarantees that the host gives its caller.

use super::*;

const ECHO: &str = "for line in sys.stdin: say(line.strip())";

pub(crate) fn started(program: Program) -> Host {
    let mut host = Host::new(program, 1, 1).unwrap();
    host.start(0, None).unwrap();
    host
}

/// The output before `last`.
pub(crate) fn until(host: &mut Host, last: &str) -> Vec<String> {
    let (end, mut all) = (host.now() + Duration::from_secs(120), Vec::new());
    while host.now() < end {
        host.wait(end).unwrap();
        while let Some((_, output)) = host.take() {
            match shown(output) {
                text if text == last => return all,
                text => all.extend((text != "Unfinished").then_some(text)),
            }
        }
    }
    panic!("no {last} after {all:?}");
}

#[test]
fn lines_beyond_the_size_of_pipes_and_batches_arrive_in_order_under_every_clock() {
    let script = Script::new(ECHO);
    let lines: Vec<String> =
        (0..1000).map(|it| it.to_string()).chain(["ü".repeat(500_000)]).collect();
    for clock in [Clock::Real, Clock::Virtual, Clock::Paced] {
        let mut host = started(script.programs(clock).remove(0));
        lines.iter().for_each(|line| host.write(0, line.as_bytes()));
        host.close_stdin(0);
        assert!(until(&mut host, "exit code 0") == lines, "{clock:?}");
        assert!(!host.is_up(0));
    }
}

#[test]
fn a_write_of_no_bytes_does_not_end_stdout() {
    let script = Script::new("for line in sys.stdin: os.write(1, b''); say(line.strip())");
    let mut host = started(script.programs(Clock::Real).remove(0));
    for line in ["a", "b"] {
        host.write(0, line.as_bytes());
        assert_eq!(until(&mut host, line), [""; 0]);
    }
    host.close_stdin(0);
    assert_eq!(until(&mut host, "exit code 0"), [""; 0]);
}

#[test]
fn a_paused_node_does_nothing_while_its_clock_goes_on() {
    let script = Script::new(&format!("threading.Timer(2, say, ['timer']).start()\n{ECHO}"));
    let mut host = started(script.programs(Clock::Virtual).remove(0));
    pass(&mut host, Duration::from_secs(1)).unwrap();
    host.pause(0, true);
    host.write(0, b"a");
    assert_eq!(pass(&mut host, Duration::from_secs(8)).unwrap(), []);
    host.pause(0, false);
    assert_eq!(summary(&pass(&mut host, Duration::from_secs(1)).unwrap()), "9 timer, 9 a");
}

#[test]
fn a_frozen_node_answers_and_its_timers_wait() {
    let script = Script::new(&format!("threading.Timer(0.01, say, ['timer']).start()\n{ECHO}"));
    let mut host = started(script.programs(Clock::Paced).remove(0));
    host.freeze(true);
    assert_eq!(pass(&mut host, Duration::from_millis(100)).unwrap(), []);
    host.write(0, b"a");
    assert_eq!(until(&mut host, "a"), [""; 0]);
    host.freeze(false);
    until(&mut host, "timer");
}

#[test]
fn a_line_that_circles_without_latency_does_not_stop_the_clock() {
    let script = Script::new(ECHO);
    let mut host = started(script.programs(Clock::Virtual).remove(0));
    let mut last = Instant::START;
    for _ in 0..10 {
        host.write(0, b"a");
        until(&mut host, "a");
        assert!(std::mem::replace(&mut last, host.now()) < host.now());
    }
}

#[test]
fn each_node_and_each_start_has_its_own_random_choices() {
    let script = Script::new("say(random.random()); input()");
    let mut host = Host::new(script.programs(Clock::Virtual).remove(0), 2, 1).unwrap();
    let numbers = [0, 1, 0].map(|place| {
        host.start(place, None).unwrap();
        pass(&mut host, Duration::from_secs(1)).unwrap().remove(0).1
    });
    assert_eq!(std::collections::BTreeSet::from(numbers).len(), 3);
}

#[test]
fn the_reserve_reaches_a_node_without_a_write() {
    let script = Script::new(ECHO);
    let mut host = started(script.programs(Clock::Real).remove(0));
    host.reserve(0, vec![b"a"[..].into(), b"b"[..].into()]);
    assert_eq!(until(&mut host, "b"), ["a"]);
}

#[test]
fn a_node_is_idle_until_its_timer_unless_it_looks_at_the_clock() {
    let script = Script::new("threading.Timer(60, int).start()\nwhile True: eval(input())");
    let mut host = started(script.programs(Clock::Virtual).remove(0));
    for (line, seconds) in [("'with the start'", None), ("1", Some(60)), ("time.time()", None)] {
        host.write(0, line.as_bytes());
        assert_eq!(host.idle_until(0), None);
        pass(&mut host, Duration::from_secs(1)).unwrap();
        assert_eq!(host.idle_until(0).map(|at| (at - Instant::START).as_secs()), seconds, "{line}");
    }
}
