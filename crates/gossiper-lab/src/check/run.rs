//! Plays cases.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::case::{Case, Expected, Outgoing, Step};
use super::compare::{Problem, cut};
use super::dialogue::{Dialogue, EXIT_GRACE, Printed};
use super::difference::Pairing;
use super::language::Language;
use super::pattern::Variables;
use super::record::{Entry, Record};
use super::report::{Complaint, Failure, Outcome};
use super::request::Request;
use super::unknown::{self, Inquiry, Optional};
use super::{Options, Program, strict, twin};
use crate::diagnostic::{Diagnostic, Severity};
use crate::lines::flaw;
use crate::testbed::Error;

/// Only this many further printed lines are shown after a failure.
const UNREAD_LINES_SHOWN: usize = 3;
/// How long to wait for further lines after a failure.
const UNREAD_GRACE: Duration = Duration::from_millis(20);
/// In a built-in case, a node that prints this many lines before an answer floods its output.
const SKIPPED_MAX: usize = 20_000;

/// Plays a case to a fresh process, which has ended when this returns. Fails if the program can't
/// be started.
pub fn run(case: &Case, program: &Program, options: &Options) -> Result<Outcome, Error> {
    let optional = Optional { requests: &BTreeSet::new(), deafness: &OnceCell::new() };
    play(case, program, options, optional, false)
}

/// Plays a case. If it fails at one of the `optional` requests, this also finds out whether the node
/// knows that. In a case that `is_built_in`, further fields in an answer only cause a warning.
pub(super) fn play(
    case: &Case,
    program: &Program,
    options: &Options,
    optional: Optional<'_>,
    is_built_in: bool,
) -> Result<Outcome, Error> {
    if !case.args.is_empty() && !program.takes_flags {
        return Ok(Outcome::Skip(format!(
            "it needs the flags {}, which only gossiper node is known to take",
            case.args.join(" ")
        )));
    }
    let started = Instant::now();
    let process = Dialogue::start(&program.command, &case.args)?;
    let limit = case.time_limit.unwrap_or(options.time_limit);
    let mut session = Session {
        case,
        program,
        options,
        optional,
        process,
        limit,
        deadline: started + limit,
        withheld: Duration::ZERO,
        starved: Duration::ZERO,
        variables: Variables::new(),
        sent: Vec::new(),
        has_printed: false,
        complaint: None,
        is_built_in,
        warning: None,
        transcript: Vec::new(),
    };
    let was_probed = optional.deafness.get().is_some();
    for (index, step) in case.steps.iter().enumerate() {
        // The node's timers have run during the probe for deafness, so the case begins again.
        if !was_probed && optional.deafness.get().is_some() {
            drop(session);
            return play(case, program, options, optional, is_built_in);
        }
        if let Err(problem) = session.play(step) {
            let place = format!("step {} of {}, {}", index + 1, case.steps.len(), step.describe());
            return Ok(Outcome::Fail(Box::new(session.fail(place, problem))));
        }
    }
    if case.exact
        && let Err(problem) = session.finish()
    {
        let step = "after the last step (the case is exact)".to_owned();
        return Ok(Outcome::Fail(Box::new(session.fail(step, problem))));
    }
    Ok(session.warning.map_or(Outcome::Pass { took: started.elapsed() }, Outcome::from))
}

fn unexpected(expected: &str, line: &[u8]) -> Problem {
    let printed = format!("printed   {}", cut(&String::from_utf8_lossy(line)));
    Problem::new(vec![format!("expected  {expected}"), printed], Vec::new())
}

struct Session<'a> {
    case: &'a Case,
    program: &'a Program,
    options: &'a Options,
    optional: Optional<'a>,
    process: Dialogue,
    limit: Duration,
    /// The time limit of the case.
    deadline: Instant,
    /// The time by which the deadline is earlier for the last request.
    withheld: Duration,
    /// The time that the node has waited for a CPU, and that has moved the deadline.
    starved: Duration,
    variables: Variables,
    /// All lines sent.
    sent: Vec<Vec<u8>>,
    has_printed: bool,
    /// The error in the answer to a request.
    complaint: Option<Complaint>,
    is_built_in: bool,
    warning: Option<Diagnostic>,
    /// All lines sent and printed, for the report.
    transcript: Vec<Entry>,
}

impl Session<'_> {
    fn play(&mut self, step: &Step) -> Result<(), Problem> {
        match step {
            Step::Send(outgoing) => {
                let line = self.outgoing(outgoing);
                self.prepare_for(&line);
                self.transcript.push(Entry::Sent(line.clone()));
                self.sent.push(line.clone());
                self.process.send(line);
                Ok(())
            }
            Step::Expect(expected) => {
                let line = self.line(&[expected])?;
                self.check(expected, &line, false)
            }
            Step::ExpectAnyOrder(expected) => self.expect_any_order(expected),
            Step::SkipUntil(expected) => self.skip_until(expected),
            Step::Silence(time) => self.silence(*time),
            Step::Wait(time) => {
                self.process.sleep(*time);
                self.deadline += *time;
                self.transcript.push(Entry::Step(format!("waited {} ms", time.as_millis())));
                Ok(())
            }
            Step::Close => {
                self.close();
                Ok(())
            }
            Step::Exit(code) => self.exit(*code),
            Step::ExpectStderr(text) => match self.process.wait_for_stderr(text, self.deadline) {
                true => Ok(()),
                false => Err(format!("no line of stderr has {text:?} in it").into()),
            },
        }
    }

    /// Shortens the wait for a request that may make the node deaf.
    fn prepare_for(&mut self, line: &[u8]) {
        self.deadline += std::mem::take(&mut self.withheld);
        let is_optional =
            || Request::parse(line).is_some_and(|it| self.optional.requests.contains(&it.kind));
        let init =
            self.sent.first().filter(|_| self.options.quick && self.has_printed && is_optional());
        let Some(init) = init else { return };
        let left = self.deadline.saturating_duration_since(Instant::now());
        let start = || Dialogue::start(&self.program.command, &self.case.args);
        let patience =
            self.optional.deafness.get_or_init(|| unknown::deafness(start, init, self.limit));
        self.withheld = left.saturating_sub(patience.unwrap_or(left));
        self.deadline = Instant::now() + (left - self.withheld);
    }

    /// Checks that an exact case ends without further output, and that the node ends properly.
    fn finish(&mut self) -> Result<(), Problem> {
        if self.process.is_open() {
            self.close();
        }
        self.exit(0)?;
        match self.process.next_line(Instant::now() + EXIT_GRACE) {
            Printed::Nothing | Printed::Closed | Printed::TooLong => Ok(()),
            Printed::Line(line) => {
                self.on_printed(&line);
                Err(unexpected("nothing more", &line))
            }
        }
    }

    fn outgoing(&self, outgoing: &Outgoing) -> Vec<u8> {
        match outgoing {
            Outgoing::Bytes(bytes) => bytes.clone(),
            Outgoing::Template(pattern) => {
                let value = pattern.value(&self.variables).expect("checked at loading");
                // `gossiper test` sends no spaces.
                let line = if self.case.strict { format!("{value:#}") } else { value.to_string() };
                line.into_bytes()
            }
            Outgoing::Repeat { prefix, text, times, suffix } => {
                [prefix, text.repeat(*times).as_str(), suffix].concat().into_bytes()
            }
        }
    }

    /// Compares `line` with what is expected. If an answer to a request is expected, any other line
    /// is a wrong answer, unless others `may_precede` it.
    fn check(
        &mut self,
        expected: &Expected,
        line: &[u8],
        may_precede: bool,
    ) -> Result<(), Problem> {
        let request = Request::answered_by(expected, &self.sent);
        let mut flaw = if self.case.strict { strict::flaw(request.as_ref(), line) } else { None };
        if let Some(text) =
            flaw.take_if(|_| self.is_built_in && strict::is_only_surplus(request.as_ref(), line))
        {
            let printed = format!("printed   {}", cut(&String::from_utf8_lossy(line)));
            self.warning.get_or_insert(Diagnostic {
                severity: Severity::Warning,
                comparison: vec![printed],
                details: vec!["Maelstrom and `gossiper test` refuse this answer.".to_owned()],
                ..Diagnostic::new(&self.case.name, &text)
            });
        }
        let is_flawed = flaw.is_some();
        let result = match flaw {
            Some(flaw) => {
                let rows = vec![format!("printed   {}", cut(&String::from_utf8_lossy(line)))];
                let compared = expected.check(line, false, &mut self.variables.clone());
                let field = compared.err().and_then(|it| it.field);
                Err(Problem { field, ..Problem::new(rows, vec![flaw]) })
            }
            None if self.case.strict => {
                let line = strict::with_list(line);
                expected.check(&line, self.options.bytes, &mut self.variables)
            }
            None => expected.check(line, self.options.bytes, &mut self.variables),
        };
        if result.is_err()
            && let Some(request) = request
            && (!may_precede || is_flawed || request.is_answered_by(line))
        {
            self.complain(&request, request.complaint(line), Some(line));
        }
        result
    }

    fn complain(
        &mut self,
        request: &Request,
        (text, is_vague): (String, bool),
        line: Option<&[u8]>,
    ) {
        let answer = line.map(strict::answer);
        let is_addressed = line.is_some_and(|line| request.is_answered_by(line));
        self.complaint =
            Some(Complaint { request: request.kind.clone(), text, is_vague, answer, is_addressed });
    }

    /// The next printed line. The expected lines decide how long to wait, and what to report if
    /// there is none.
    fn line(&mut self, expected: &[&Expected]) -> Result<Vec<u8>, Problem> {
        let request = |sent: &[Vec<u8>]| match expected {
            [reply] => Request::answered_by(reply, sent),
            _ => None,
        };
        let printed = loop {
            let printed = if self.options.quick && request(&self.sent).is_some() {
                let start = || Dialogue::start(&self.program.command, &self.case.args);
                // The report of a built-in case says that `--time-limit` raises this wait.
                let grace = if self.is_built_in { self.limit / 10 } else { Duration::ZERO };
                twin::await_reply(&mut self.process, &self.sent, start, self.deadline, grace)
            } else {
                Ok(self.process.next_line(self.deadline))
            };
            if !matches!(printed, Ok(Printed::Nothing)) || Instant::now() < self.deadline {
                break printed;
            }
            // On a busy machine, the time in which the node couldn't run doesn't count.
            let starved = self.process.starved().saturating_sub(self.starved);
            if starved < self.limit / 10 {
                break printed;
            }
            (self.starved, self.deadline) = (self.starved + starved, self.deadline + starved);
        };
        let lacks_line_break = self.process.lacks_line_break();
        let (problem, complaint) = match printed {
            Ok(Printed::Line(line)) => {
                self.has_printed = true;
                self.on_printed(&line);
                return Ok(line);
            }
            Ok(Printed::Nothing) | Err(_) if lacks_line_break => {
                (format!("it {}", flaw::NO_LINE_BREAK), "the node doesn't end its answer to")
            }
            Ok(Printed::Nothing) if self.withheld.is_zero() => (
                format!("nothing came within the time limit of {:?}", self.limit),
                "the node doesn't answer",
            ),
            Ok(Printed::Closed) => (
                "nothing more will come: the node has closed its stdout".into(),
                "the node ends instead of answering",
            ),
            Ok(Printed::TooLong) => {
                ("the node printed a line without end".into(), "the node doesn't end its answer to")
            }
            // The process only waits for the end of its input.
            Err(silence) if silence.has_twin_printed && !self.has_printed => {
                let language = Language::of(&self.program.command);
                match silence.is_buffered(&mut self.process, &self.sent) {
                    true => (language.on_missing_flush(), "the node doesn't flush its answer to"),
                    false => (
                        language.on_reading_all(),
                        "the node reads all of its input before it answers",
                    ),
                }
            }
            Ok(Printed::Nothing) | Err(_) => ("nothing came".into(), "the node doesn't answer"),
        };
        if let Some(request) = request(&self.sent) {
            let text = format!("{complaint} `{}`", request.kind);
            self.complain(&request, (text, false), None);
        }
        let rows = expected.iter().map(|e| format!("expected  {}", cut(&e.shown()))).collect();
        // Only a node that is still running, and hasn't crashed, may be slow.
        let may_be_slow =
            complaint == "the node doesn't answer" && self.process.stderr().traceback().is_none();
        Err(Problem { rows, findings: vec![problem], field: None, may_be_slow })
    }

    /// Whether the case has failed at one of the optional requests, which the node doesn't know.
    fn has_failed_at_unknown(&mut self) -> bool {
        let complaint =
            self.complaint.as_ref().filter(|it| self.optional.requests.contains(&it.request));
        let Some(complaint) = complaint else { return false };
        let start = || Dialogue::start(&self.program.command, &self.case.args);
        let (process, sent) = (&mut self.process, &mut self.sent);
        let deafness = self.optional.deafness.get().copied().flatten();
        let (limit, goes_deaf) = (deafness.unwrap_or(self.limit), deafness.is_some());
        let mut inquiry = Inquiry { process, sent, start, limit, goes_deaf, is_late: false };
        inquiry.is_unknown(complaint.answer.as_ref())
    }

    fn expect_any_order(&mut self, expected: &[Expected]) -> Result<(), Problem> {
        let mut lines: Vec<Vec<u8>> = Vec::new();
        let mut pairing = Pairing::search(0, expected.len(), &self.variables, &|_, _, _| true);
        while let Some(found) = &pairing
            && lines.len() < expected.len()
        {
            let is_left = |(e, is_taken): (_, &bool)| (!is_taken).then_some(e);
            let left: Vec<&Expected> =
                expected.iter().zip(&found.is_taken).filter_map(is_left).collect();
            lines.push(self.line(&left)?);
            // Pairs all lines again, because an earlier line may have taken the only pattern that
            // this one matches.
            pairing = Pairing::search(
                lines.len(),
                expected.len(),
                &self.variables,
                &|line, pattern, variables| {
                    expected[pattern].check(&lines[line], self.options.bytes, variables).is_ok()
                },
            );
            if pairing.is_none() {
                return Err(self.nearest(&left, &lines[lines.len() - 1]));
            }
        }
        if let Some(found) = pairing {
            self.variables = found.variables;
        }
        Ok(())
    }

    /// Explains how `line` differs from the most similar expected line.
    fn nearest(&self, left: &[&Expected], line: &[u8]) -> Problem {
        let intro = match left.len() {
            1 => "it is not the one line still expected:".to_owned(),
            count => format!("it is none of the {count} lines still expected; the nearest:"),
        };
        let mut report = Problem::default();
        if let Some(nearest) = left.iter().min_by_key(|e| e.distance(line, &self.variables)) {
            let difference = nearest.check(line, self.options.bytes, &mut self.variables.clone());
            report = difference.err().unwrap_or_default();
        }
        report.rows.insert(0, intro);
        report
    }

    fn skip_until(&mut self, expected: &Expected) -> Result<(), Problem> {
        let mut skipped = 0;
        loop {
            let line = self.line(&[expected]).map_err(|mut report| {
                if skipped > 0 {
                    report.findings.push(format!("{skipped} other lines came"));
                }
                report
            })?;
            let result = self.check(expected, &line, true);
            // A request is answered only once, so no correct answer will follow.
            if result.is_ok() || self.complaint.is_some() {
                return result;
            }
            skipped += 1;
            if self.is_built_in
                && (skipped >= SKIPPED_MAX || Instant::now() >= self.deadline + self.limit)
            {
                if let Some(request) = Request::answered_by(expected, &self.sent) {
                    let text =
                        format!("the node floods stdout instead of answering `{}`", request.kind);
                    self.complain(&request, (text, false), None);
                }
                return Err(format!("{skipped} other lines came").into());
            }
        }
    }

    fn silence(&mut self, time: Duration) -> Result<(), Problem> {
        match self.process.next_line(Instant::now() + time) {
            Printed::Nothing => {}
            Printed::Closed if self.process.is_open() => {
                return Err("the node has closed its stdout while its stdin is open"
                    .to_owned()
                    .into());
            }
            Printed::Closed => {}
            Printed::TooLong => {
                return Err("the node printed a line without end".to_owned().into());
            }
            Printed::Line(line) => {
                self.on_printed(&line);
                return Err(unexpected(&format!("nothing for {} ms", time.as_millis()), &line));
            }
        }
        self.deadline += time;
        self.transcript.push(Entry::Step(format!("silence for {} ms", time.as_millis())));
        Ok(())
    }

    fn close(&mut self) {
        self.process.close();
        self.transcript.push(Entry::Closed);
    }

    fn exit(&mut self, code: i32) -> Result<(), Problem> {
        match self.process.wait_for_exit(self.deadline) {
            Some(status) if status.code() == Some(code) => {
                self.transcript.push(Entry::Step(format!("exited with {code}")));
                Ok(())
            }
            Some(status) => {
                Err(format!("expected an exit with {code}, but it ended with {status}").into())
            }
            None if self.process.is_open() => Err(format!(
                "it did not exit within the time limit of {:?}; its stdin is still open",
                self.limit
            )
            .into()),
            None => Err(format!(
                "it did not exit within the time limit of {:?} though its stdin was closed",
                self.limit
            )
            .into()),
        }
    }

    fn on_printed(&mut self, line: &[u8]) {
        self.transcript.push(Entry::Printed(line.to_vec()));
    }

    fn fail(mut self, step: String, problem: Problem) -> Failure {
        // The record comes first, because the questions for an unknown request are no part of the failure.
        self.process.sleep(UNREAD_GRACE);
        let mut record = Record { sent: self.sent.clone(), ..Record::of(&mut self.process) };
        let is_unknown = self.has_failed_at_unknown();
        let deadline =
            Instant::now() + if record.ended.is_some() { EXIT_GRACE } else { Duration::ZERO };
        while record.unread.len() < UNREAD_LINES_SHOWN
            && self.sent == record.sent
            && let Printed::Line(line) = self.process.next_line(deadline)
        {
            record.unread.push(cut(&String::from_utf8_lossy(&line)));
        }
        let has_answer = self.complaint.as_ref().is_some_and(|it| it.answer.is_some());
        if let Some(Entry::Printed(line)) = self.transcript.last().filter(|_| has_answer) {
            record.wrong = Some(line.clone());
        }
        let summary = match (&self.complaint, problem.findings.last()) {
            (Some(complaint), _) => complaint.text.clone(),
            (None, Some(finding)) => format!("{step}: {finding}"),
            (None, None) => format!("{step}: the node prints another line"),
        };
        let record = Record { step: Some(step), problem, transcript: self.transcript, ..record };
        Failure {
            complaint: self.complaint,
            is_unknown,
            ..Failure::of_case(&self.case.name, summary, record)
        }
    }
}
