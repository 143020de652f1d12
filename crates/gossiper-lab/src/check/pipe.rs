//! Runs a sample of the course as a pipe: all of its input at once, and then the end of stdin.
//!
//! The expected lines must come first, and more may follow. The course's judge isn't public, so a
//! difference that it may tolerate is a warning.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::case::{Case, Expected, Outgoing, Step};
use super::compare::Problem;
use super::dialogue::{Dialogue, Printed};
use super::pattern::Variables;
use super::record::{Entry, Record};
use super::report::Failure;
use super::request::{Request, is_message};
use super::{Options, Program, concurrency};
use crate::diagnostic::{Diagnostic, Severity};
use crate::testbed::Error;

/// The last lines of stderr that a report shows.
const STDERR_LINES: usize = 6;
/// How often a wait starts again because the node has been waiting for a CPU.
const EXTENSIONS_MAX: usize = 5;
/// How often to look whether the node has exited.
const POLL: Duration = Duration::from_millis(5);

const LOST: &str = "the node exits at the end of stdin before it has printed all replies, although it \
                    prints them while stdin stays open";
const CRASHED: &str = "the node writes a traceback instead of all replies";
const STALLED: &str = "the node stops answering, although it answers the same requests one by one";
const OUT_OF_ORDER: &str = "another line comes in the place of the expected reply; the replies must come \
                            first, and in the order of their requests";
const CONCURRENT: &str = "piped requests overtake each other, as they do in a node that handles requests concurrently; \
                          the sample passes one request at a time";

/// Returns the error or the warning, if the node doesn't print what the sample expects.
pub(super) fn run(
    sample: &Case,
    program: &Program,
    options: &Options,
) -> Result<Option<Failure>, Error> {
    let mut process = Dialogue::start(&program.command, &[])?;
    let (mut expected, mut sent, mut lines) = (Vec::new(), Vec::new(), Vec::new());
    for step in &sample.steps {
        match step {
            Step::Send(Outgoing::Bytes(line)) => {
                process.send_verbatim(line);
                sent.push(line.clone());
            }
            Step::Expect(line) => expected.push(line),
            _ => {}
        }
    }
    process.close();

    let (mut deviations, mut shown) = (BTreeSet::new(), None);
    // Each request of a sample has one reply.
    for (place, wanted) in expected.iter().enumerate() {
        let printed = wait(&mut process, options.time_limit, |process, deadline| {
            Some(process.next_line(deadline)).filter(|it| !matches!(it, Printed::Nothing))
        });
        let missing = || Problem::new(vec![format!("expected  {}", wanted.shown())], Vec::new());
        let (mut cause, mut problem) = match printed {
            Some(Printed::Line(line)) => {
                lines.push(line.clone());
                let Err(problem) = wanted.check(&line, false, &mut Variables::new()) else {
                    continue;
                };
                match tolerate(wanted, &line) {
                    Ok(found) => {
                        deviations.extend(found);
                        shown.get_or_insert(problem);
                        continue;
                    }
                    Err(cause) => (cause, problem),
                }
            }
            Some(Printed::Closed) => (LOST, missing()),
            _ => (STALLED, missing()),
        };
        let (wrong, mut transcript) =
            (lines.get(place).cloned(), Vec::from_iter(sent.iter().cloned().map(Entry::Sent)));
        transcript.push(Entry::Closed);
        transcript.extend(lines.iter().cloned().map(Entry::Printed));
        if wrong.is_some() {
            let limit = options.time_limit;
            let mut replies = sent.iter().take(expected.len());
            if !replies
                .all(|it| concurrency::await_reply(&mut process, it, &mut lines, limit).is_some())
            {
                cause = if process.ended().is_some() { LOST } else { cause };
            } else if process.stderr().traceback().is_none()
                && is_concurrent(program, &sent, &expected, &lines, limit)?
            {
                deviations.insert(CONCURRENT);
                shown = Some(problem);
                break;
            }
        }
        if [LOST, OUT_OF_ORDER].contains(&cause) {
            problem = Problem::new(problem.rows, Vec::new());
        }
        sent.truncate(place + 1);
        let record = Record { problem, transcript, sent, wrong, ..Record::of(&mut process) };
        let cause = if record.traceback.is_some() { CRASHED } else { cause };
        let summary = format!("with the course's sample piped in, {cause}");
        return Ok(Some(Failure::of_case(&sample.name, summary, record)));
    }

    let limit = options.time_limit / 4;
    let status = wait(&mut process, limit, |process, deadline| {
        loop {
            // A node whose output isn't read can't exit.
            let is_quiet = !matches!(process.next_line(Instant::now() + POLL), Printed::Line(_));
            let status = is_quiet.then(|| process.wait_for_exit(Instant::now() + POLL)).flatten();
            if status.is_some() || Instant::now() >= deadline {
                break status;
            }
        }
    });
    let mut deviations: Vec<String> = deviations.into_iter().map(String::from).collect();
    let mut stderr = Vec::new();
    match status {
        None => deviations.push(format!(
            "the node doesn't exit within {limit:?} of the end of stdin (a quarter of --time-limit)"
        )),
        Some(status) if !status.success() => {
            deviations.push(format!("the node exits with an error at the end of stdin ({status})"));
            stderr = process.stderr().tail(STDERR_LINES);
        }
        Some(_) => {}
    }
    let mut warning = Diagnostic::new(&sample.name, &deviations.join("; "));
    (warning.severity, warning.comparison) = (Severity::Warning, shown.unwrap_or_default().rows);
    warning.details.push("The course's judge isn't public, and may refuse this.".to_owned());
    warning.hint("Only --strict makes this a failure.", Some("--strict"));
    warning.quote_stderr(None, &stderr);
    Ok((!deviations.is_empty()).then(|| warning.into()))
}

/// Whether the sample passes one request at a time, and handlers that overtake each other explain each of the
/// `piped` replies.
fn is_concurrent(
    program: &Program,
    sent: &[Vec<u8>],
    expected: &[&Expected],
    piped: &[Vec<u8>],
    limit: Duration,
) -> Result<bool, Error> {
    let Some(paced) = concurrency::one_by_one(&program.command, sent, limit)? else {
        return Ok(false);
    };
    let passes =
        expected.iter().zip(&paced).all(|(expected, line)| tolerate(expected, line).is_ok());
    if !passes || !piped.iter().all(|it| is_message(it)) {
        return Ok(false);
    }
    // A message to a peer can overtake `init_ok`. Elsewhere, it takes no concurrency to get in the way of a reply.
    let requests: Vec<_> = sent.iter().filter_map(|it| Request::parse(it)).collect();
    let is_reply = |line: &&Vec<u8>| requests.iter().any(|it| it.is_answered_by(line));
    let replies: Vec<_> = piped.iter().filter(is_reply).collect();
    let is_orderly = replies
        .iter()
        .zip(paced.iter().filter(is_reply))
        .all(|(one, other)| concurrency::is_alike(one, other));
    if is_orderly && replies.first() == piped.first().as_ref() {
        return Ok(false);
    }
    for (place, request) in sent.iter().take(expected.len()).enumerate() {
        let request = Request::parse(request);
        let Some(reply) = piped
            .iter()
            .find(|it| request.as_ref().is_some_and(|request| request.is_answered_by(it)))
        else {
            return Ok(false);
        };
        if !concurrency::is_alike(reply, &paced[place])
            && !concurrency::explains(&program.command, sent, place, reply, limit)?
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Gives an `attempt` this much time, apart from the time in which the node waits for a CPU.
fn wait<T>(
    process: &mut Dialogue,
    mut time: Duration,
    attempt: impl Fn(&mut Dialogue, Instant) -> Option<T>,
) -> Option<T> {
    (0..EXTENSIONS_MAX).find_map(|_| {
        let starved = process.starved();
        let result = attempt(process, Instant::now() + time);
        time = process.starved().saturating_sub(starved);
        result
    })
}

/// The ways in which a line differs, if the course's judge may tolerate all of them. Otherwise, the cause
/// of the failure.
fn tolerate(expected: &Expected, line: &[u8]) -> Result<Vec<&'static str>, &'static str> {
    let wanted: Value = serde_json::from_str(&expected.shown()).unwrap_or_default();
    let mut printed: Value = serde_json::from_slice(line).unwrap_or_default();
    if !printed["body"].is_object() {
        return Err("the node prints a line that isn't a message");
    }
    if printed["body"]["in_reply_to"] != wanted["body"]["in_reply_to"] {
        return Err(OUT_OF_ORDER);
    }
    let mut deviations = Vec::new();
    let mut adopt = |printed: &mut Value, field: &str, deviation| {
        if printed["body"][field] != wanted["body"][field] {
            printed["body"][field] = wanted["body"][field].clone();
            deviations.push(deviation);
        }
    };
    adopt(
        &mut printed,
        "msg_id",
        "`msg_id` differs from the course's sample (the sample numbers all messages from 0)",
    );
    let sorted = |message: &Value| {
        let mut values: Vec<String> =
            message["body"]["messages"].as_array()?.iter().map(Value::to_string).collect();
        values.sort();
        Some(values)
    };
    if sorted(&wanted).is_some() && sorted(&printed) == sorted(&wanted) {
        adopt(
            &mut printed,
            "messages",
            "`messages` has another order than in the course's sample (there, it is ascending)",
        );
    }
    let whole = printed.clone();
    for part in ["", "/body"] {
        if let Some((Value::Object(fields), wanted)) =
            printed.pointer_mut(part).zip(wanted.pointer(part))
        {
            fields.retain(|name, _| wanted.get(name).is_some());
        }
    }
    if printed != whole {
        deviations.push("a reply has further fields than in the course's sample (leave them out)");
    }
    let rest = expected.check(printed.to_string().as_bytes(), false, &mut Variables::new());
    rest.map(|()| deviations)
        .map_err(|_| "a reply differs, although it passes when the requests come one by one")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_mix_of_tolerable_changes_is_a_warning_and_any_other_change_a_failure() {
        let line = r#"{"src":"n1","dest":"c1","body":{"type":"read_ok","messages":[10,20],"in_reply_to":4,"msg_id":3}}"#;
        let expected = Expected::Line(line.into());
        let tolerable = [(r#","msg_id":3"#, ""), ("10,20", "20,10"), ("{", r#"{"x":1,"#)];
        let wrong = [
            ("10", "11"),
            ("10", "10,10"),
            ("10", r#""10""#),
            (":4", ":5"),
            ("c1", "c2"),
            ("_ok", ""),
            ("messages", "values"),
            ("}}", "}"),
        ];
        for mix in 0..8u32 {
            let changes = tolerable.iter().enumerate().filter(|(place, _)| mix & (1 << place) != 0);
            let line =
                changes.fold(line.to_owned(), |line, (_, (old, new))| line.replace(old, new));
            assert_eq!(
                tolerate(&expected, line.as_bytes()).map(|it| it.len() as u32),
                Ok(mix.count_ones())
            );
            for (old, new) in wrong {
                assert!(
                    tolerate(&expected, line.replace(old, new).as_bytes()).is_err(),
                    "{line}: {new}"
                );
            }
        }
    }
}
