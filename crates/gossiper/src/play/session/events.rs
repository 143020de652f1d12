//! Lets the cluster run, and reports what happens in it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::ValueEnum as _;
use gossiper_core::Instant;
use gossiper_lab::dialect::listed;
use gossiper_lab::live::Event;
use gossiper_lab::network::DropReason;
use gossiper_lab::recording::Event as Recorded;
use gossiper_lab::recording::notation;
use gossiper_lab::recording::{Route, Seen};
use gossiper_lab::testbed::Error;
use gossiper_lab::verdict::What;
use serde_json::value::RawValue;

use super::goal::Goal;
use super::{Lane, Session, Shared, Status};
use crate::exit;

/// The time between two checks of a node that may have new values.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// For the page, a node is checked after every line that it gets, because the line may carry values
/// in a form that only the program knows. These checks are this far apart, and end this long after
/// the line. Later ones would hide a typical mistake: a timer that runs only when a line arrives.
const PAGE_INTERVAL: Duration = Duration::from_millis(100);
/// No runtime marks the end of a traceback, so it is printed this long after its first line.
const TRACEBACK_TIME: Duration = Duration::from_millis(100);
/// How often the prompt looks for new findings.
const FINDINGS_INTERVAL: Duration = Duration::from_secs(1);
/// The different errors that are printed for each start of a node.
const ERRORS_MAX: usize = 3;
/// So many held messages are listed.
pub(super) const HELD_SHOWN_MAX: usize = 20;
/// At most this many lost values are reported per turn. A user couldn't read more.
const LOSSES_MAX: usize = 1000;

/// Maelstrom's error code for requests that a node doesn't support.
const NOT_SUPPORTED: i64 = 10;

/// The notices printed since the cluster started, so that they aren't repeated.
#[derive(Debug, Default)]
pub(super) struct Told {
    nodes: BTreeMap<usize, Tracebacks>,
    /// The errors whose whole traceback has been printed, by any node.
    errors: BTreeSet<String>,
    pub(super) has_no_topology: bool,
    /// The keys of the findings, and when to look for further ones.
    findings: BTreeSet<String>,
    next_findings: Instant,
}

/// The tracebacks of a node since its last start.
#[derive(Debug, Default)]
struct Tracebacks {
    count: usize,
    /// When the latest one is complete.
    due: Option<Instant>,
    errors: BTreeSet<String>,
}

impl Told {
    pub(super) fn forget(&mut self, node: usize) {
        self.nodes.remove(&node);
    }
}

impl Session<'_> {
    /// Lets the cluster run for a moment. The inner error is for the user, and ends a script.
    pub(super) fn turn(&mut self) -> Result<Result<(), String>, Error> {
        let events = self.cluster.turn()?;
        self.publish();
        let mut failures = Vec::new();
        for event in events {
            failures.extend(self.on_event(event).err());
        }
        self.tell_tracebacks(false);
        for mistake in self.cluster.take_mistakes() {
            let mut text = mistake.to_string();
            if matches!(mistake.what(), What::ToNobody { dest } if dest == "n0") {
                let nodes = self.names.range().with_n0();
                text += &format!(
                    " For Maelstrom's names, type `nodes {nodes}`, or give --nodes {nodes}."
                );
            }
            (self.print)(&text);
            self.cluster.record(Recorded::Mistake { text });
        }
        self.story.take_detours().iter().for_each(|detour| self.say(detour));
        self.look();
        if let Some(file) = self.watch.look().filter(|_| !self.is_script) {
            (self.print)(&format!("{file} has changed. Start all nodes with it: restart"));
        }
        failures.extend(self.pursue_set_up().err().map(|why| (Lane::Console, why)));
        failures.extend(self.pursue());
        self.announce_findings();
        self.publish();
        let (own, others): (Vec<_>, _) = failures.into_iter().partition(|it| self.is_console(it.0));
        others.iter().for_each(|(_, why)| self.fail(why));
        let own: Vec<String> = own.into_iter().map(|(_, why)| why).collect();
        Ok(if own.is_empty() { Ok(()) } else { Err(own.join("\n")) })
    }

    /// Passes the cluster's new events on to `trace`, to the story, and to the page.
    pub(super) fn publish(&mut self) {
        let (seen, now) = self.cluster.take_entries();
        seen.iter().filter(|seen| !seen.is_skipped).for_each(|seen| self.trace(seen));
        let mut losses = Vec::new();
        for Seen { entry, meaning, .. } in &seen {
            let Some(message) = meaning else { continue };
            match entry.event {
                Recorded::Sent { copy: false, .. } => {
                    self.story.on_sent(self.cluster.now(), message)
                }
                Recorded::Delivered { .. } => {
                    self.heard
                        .extend(message.from.and(message.to).map(|it| (it, self.cluster.now())));
                    self.story.on_arrived(self.cluster.now(), message);
                }
                Recorded::Dropped { cause, .. } if losses.len() < LOSSES_MAX => {
                    losses.extend(self.story.on_dropped(message, cause));
                }
                _ => {}
            }
        }
        losses.iter().for_each(|loss| self.say(loss));
        let strategy = self.strategy.and_then(|strategy| strategy.to_possible_value());
        let mut shared = Shared::lock(&self.shared);
        shared.journal.extend(seen, now);
        shared.status = Status {
            strategy: strategy.map(|strategy| strategy.get_name().into()),
            topology: self.shape.to_string(),
            changed: self.watch.changed(),
            starting: self.ready_by.is_some(),
            why_real: self.why_real.clone(),
            no_replay: self.replay.as_ref().err().cloned(),
        };
    }

    /// Prints all findings.
    pub(super) fn tell_findings(&mut self) {
        self.publish();
        let findings = Shared::lock(&self.shared).journal.latest_findings();
        if findings.is_empty() {
            self.say("nothing stands out");
        }
        findings.iter().for_each(|finding| self.say(&finding.text));
    }

    /// Prints likely bugs at the prompt, each once. A script prints only what it asks for.
    fn announce_findings(&mut self) {
        if self.is_script || self.cluster.now() < self.told.next_findings {
            return;
        }
        let findings = Shared::lock(&self.shared).journal.latest_findings();
        for finding in findings.into_iter().filter(|finding| finding.is_announced) {
            if self.told.findings.insert(finding.key) {
                (self.print)(&finding.text);
            }
        }
        self.told.next_findings = self.cluster.now() + FINDINGS_INTERVAL;
    }

    fn trace(&mut self, Seen { entry, meaning, .. }: &Seen) {
        let Some(meaning) = meaning.as_ref().filter(|it| it.route != Route::Client) else { return };
        let (id, fate) = match entry.event {
            Recorded::Held { id } => (id, ", held"),
            Recorded::Delivered { id } => (id, if meaning.duplicate { ", duplicate" } else { "" }),
            Recorded::Dropped { id, cause: DropReason::Cut } => (id, ", lost: the link is cut"),
            Recorded::Dropped { id, cause: DropReason::Loss } => (id, ", lost"),
            Recorded::Dropped { id, cause: DropReason::Down } => {
                (id, ", lost: the receiver is down")
            }
            Recorded::Dropped { id, cause: DropReason::Overflow } => {
                (id, ", lost: too many in flight")
            }
            Recorded::Dropped { id, cause: DropReason::Choice } => (id, ", dropped"),
            _ => return,
        };
        let is_wanted = match entry.event {
            Recorded::Held { .. } => {
                self.cluster.held().take(HELD_SHOWN_MAX).any(|it| it.number == id)
            }
            _ => self.followed.remove(&id),
        };
        if is_wanted || self.is_tracing {
            let role = match meaning.route {
                Route::Tree => "tree",
                Route::Gossip | Route::Client => "gossip",
                Route::Bypass => "bypass",
                Route::Ack => "acknowledgement",
            };
            let seconds = Duration::from_micros(entry.at).as_secs_f64();
            self.say(&format!("{seconds:8.3} s  #{id} {}  ({role}{fate})", meaning.summary));
        }
    }

    /// Prints new tracebacks once they are complete, or at once with `is_urgent`.
    pub(super) fn tell_tracebacks(&mut self, is_urgent: bool) {
        for node in 0..self.nodes() {
            if is_urgent {
                // This reads what is still in the pipe.
                self.cluster.last_lines(node);
            }
            self.tell_traceback(node, is_urgent, "");
        }
    }

    /// `follows` is a text that is printed next. An error that it contains isn't printed twice.
    fn tell_traceback(&mut self, node: usize, is_urgent: bool, follows: &str) {
        let (now, detector) = (self.cluster.now(), self.cluster.tracebacks(node));
        let told = self.told.nodes.entry(node).or_default();
        if detector.count() == told.count
            || now < *told.due.get_or_insert(now + TRACEBACK_TIME) && !is_urgent
        {
            return;
        }
        (told.count, told.due) = (detector.count(), None);
        let name = self.names.of(node);
        let mut new = Vec::new();
        for traceback in detector.first().into_iter().chain(detector.last()) {
            if told.errors.len() < ERRORS_MAX && told.errors.insert(traceback.error.clone()) {
                new.push(traceback.clone());
            }
        }
        for traceback in new {
            let (error, text) = (&traceback.error, traceback.lines.join("\n"));
            let is_first = self.told.errors.insert(error.clone());
            if !follows.contains(error.as_str()) {
                (self.print)(&match is_first {
                    true => format!("{name} wrote a traceback to stderr:{}", indented(&text)),
                    false => format!("{name} wrote a traceback with the same error: {error}"),
                });
            }
            self.cluster.record(Recorded::Crash { node: name.clone(), text });
        }
    }

    /// Asks nodes that may have new values for them.
    fn look(&mut self) {
        let now = self.cluster.now();
        let spreading = self.waits.iter().filter(|wait| matches!(wait.goal, Goal::Spread(_)));
        let awaited: BTreeSet<usize> =
            spreading.flat_map(|wait| self.awaited(&wait.goal)).collect();
        for node in 0..self.nodes() {
            let pause = self.looked.get(&node).map_or(Duration::MAX, |&looked| now - looked);
            if !self.cluster.is_running(node)
                || self.looks.contains_key(&node)
                || pause < LOOK_INTERVAL
            {
                continue;
            }
            let is_watched = self.args.web && self.cluster.set_up_request(node).is_none();
            let is_due = || match (self.looked.get(&node), self.heard.get(&node)) {
                (None, _) => true,
                (Some(_), None) => false,
                (Some(&looked), Some(&heard)) => {
                    pause >= PAGE_INTERVAL && looked < heard + PAGE_INTERVAL
                }
            };
            if awaited.contains(&node)
                || self.story.is_unsure_of(now, node)
                || is_watched && is_due()
            {
                self.looks.insert(node, self.cluster.look(node));
                self.looked.insert(node, now);
            }
        }
    }

    /// Reports an event. Fails if a node has ended by itself, or doesn't know a misspelled request.
    fn on_event(&mut self, event: Event) -> Result<(), (Lane, String)> {
        match event {
            Event::Answered { node, request, line } => return self.on_answer(node, request, &line),
            // The recording has the messages, and the cluster reports a stray line as a mistake.
            Event::Sent { .. }
            | Event::Arrived { .. }
            | Event::Dropped { .. }
            | Event::Stray { .. } => {}
            Event::Ended { node, status, last_lines } => {
                self.forget(node);
                // A replay should end the node, too.
                for wait in &self.waits {
                    if matches!(wait.goal, Goal::Answer { node: asked, .. } if asked == node) {
                        Shared::lock(&self.shared).transcript.confirm(wait.line);
                    }
                }
                self.tell_traceback(node, true, &last_lines);
                let (name, last_lines) = (self.names.of(node), indented(&last_lines));
                if !self.cluster.ended_at_topology(node) {
                    self.failure_code = exit::CRASHED;
                    return Err((
                        Lane::Console,
                        format!("{name} ended by itself: {status}{last_lines}"),
                    ));
                }
                self.say(&format!(
                    "{name} ended at `topology`, and starts again without that request: \
                     {status}{last_lines}"
                ));
                self.start_node(node, false).map_err(|why| (Lane::Console, why))?;
            }
        }
        Ok(())
    }

    fn on_answer(&mut self, node: usize, request: u64, line: &[u8]) -> Result<(), (Lane, String)> {
        let list = listed(line);
        let news = self.story.on_read(node, list.as_deref().unwrap_or_default());
        news.iter().for_each(|news| self.say(news));
        if self.looks.get(&node) == Some(&request) {
            self.looks.remove(&node);
        }
        // The node may have ended since it answered.
        if let Some(list) = list.as_ref().filter(|_| self.cluster.is_up(node)) {
            self.cluster.record_list(node, list);
        }
        if self.asked.remove(&request) {
            self.say(&format!("{}: {}", self.names.of(node), answer(line)));
        }
        for wait in &mut self.waits {
            match &mut wait.goal {
                Goal::Lists { open, lists, .. } if open.contains(&(node, request)) => {
                    open.retain(|(asked, _)| *asked != node);
                    lists.extend(list.clone().map(|list| (node, list)));
                }
                Goal::Answer { request: awaited, typo: Some(typo), .. }
                    if *awaited == request && is_not_supported(line) =>
                {
                    self.failure_code = exit::BAD_ARGUMENTS;
                    return Err((wait.lane, typo.clone()));
                }
                Goal::Answer { request: awaited, .. } if *awaited == request => {
                    Shared::lock(&self.shared).transcript.confirm(wait.line);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Lines to append to a heading.
pub(super) fn indented(lines: &str) -> String {
    lines.lines().map(|line| format!("\n  {line}")).collect()
}

/// Whether an answer says that the node doesn't know the request.
fn is_not_supported(line: &[u8]) -> bool {
    let answer: serde_json::Value = serde_json::from_slice(line).unwrap_or_default();
    answer["body"]["type"] == "error" && answer["body"]["code"] == NOT_SUPPORTED
}

/// An answer in the notation of requests.
fn answer(line: &[u8]) -> String {
    #[derive(serde::Deserialize)]
    struct Answer<'a> {
        #[serde(borrow)]
        body: &'a RawValue,
    }
    match serde_json::from_slice(line) {
        Ok(Answer { body }) => notation(body.get()),
        Err(_) => String::from_utf8_lossy(line).into_owned(),
    }
}
