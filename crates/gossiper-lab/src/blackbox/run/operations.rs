//! The clients' operations, and the nodes' answers to them.

use gossiper_core::Instant;

use super::clients::{Answered, Asked, Request};
use super::message::{self, Ask};
use super::{CLIENT_TIMEOUT, Cut, Order, Phase, Run, id};
use crate::dialect;
use crate::history::{Call, Outcome, Refusal};
use crate::lines::{Parsed, answer, flaw};
use crate::load::Workload;
use crate::network::Address;
use crate::verdict::What;

impl Run {
    pub(super) fn next_operation(&self) -> Option<Instant> {
        let start = self.phases.main.filter(|_| self.phase == Phase::Main)?;
        if self.busy == self.config.concurrency && self.is_load_told {
            return None;
        }
        self.load.next_due().map(|at| start + (at - Instant::START))
    }

    /// Starts the operation that is due.
    pub(super) fn begin_operation(&mut self) {
        let is_busy = &self.is_busy;
        let at = self.since_start(self.now);
        match self.load.next(at, |worker| !is_busy[worker]) {
            Some((worker, ask)) => self.invoke(worker, ask.into()),
            None => self.is_load_told = true,
        }
    }

    /// The node that a worker talks to.
    pub(super) fn node_of(&self, worker: usize) -> usize {
        let turn = worker % self.config.nodes.len();
        self.experiment.as_ref().map_or(turn, |experiment| experiment.origins[turn])
    }

    pub(super) fn invoke(&mut self, worker: usize, ask: Ask) {
        let node = self.node_of(worker);
        let at = self.since_start(self.now);
        let (history, of) = (&mut self.history, worker as u32);
        let invoked = match ask {
            Ask::Broadcast(value) => history.invoke(at, of, node as u32, Call::Broadcast(value)),
            Ask::Read => history.invoke(at, of, node as u32, Call::Read),
            Ask::Echo(_) => history.invoke(at, of, node as u32, Call::Echo),
            Ask::Generate => history.invoke_generate(at, of, node as u32),
        };
        if let Err(refusal) = invoked {
            self.refuse(refusal);
            return;
        }
        self.is_busy[worker] = true;
        self.is_interrupted[worker] = self.faults.is_down(node) || self.faults.is_paused(node);
        self.busy += 1;
        let (kind, fields) = message::request_of(ask);
        let client = self.clients.of_worker(worker);
        let mut message = self.request(client, node, kind, &fields, Asked::Operation(worker, ask));
        if let Ask::Broadcast(value) = ask {
            // Values are broadcast in ascending order, so each is its own id.
            self.dialect.values.issue(dialect::Value::Number(value.into()));
            message.broadcast = Some(value);
        }
        self.send(Address::Client(client), Address::Node(node), message);
    }

    pub(super) fn on_answer(&mut self, node: usize, client: usize, parsed: &Parsed<'_>) {
        let kind = if parsed.kind.is_empty() { "it" } else { &*parsed.kind };
        let answered = parsed.answers().and_then(|id| {
            self.clients.answer(client, node, id).map_err(|wrong| format!("{kind} {wrong}"))
        });
        let request = match answered {
            Ok(Answered::Open(request)) => request,
            Ok(Answered::Late) => {
                self.silences.forgive(node);
                // The operation has failed, but the node has these values.
                if let Ok(Answer::Values(values)) = answer_of(Ask::Read, parsed) {
                    self.on_values(node, None, &values);
                }
                return;
            }
            Err(cause) => {
                self.silences.forgive(node);
                return self.note(node, What::NotAnAnswer { cause });
            }
        };
        let is_broadcast = matches!(request.asked, Asked::Operation(_, Ask::Broadcast(_)));
        self.silences.on_answer(node, is_broadcast);
        match request.asked {
            Asked::Init | Asked::Topology => self.on_set_up(request, parsed),
            Asked::Probe => self.on_probed(request, parsed),
            Asked::Optional => {}
            Asked::Operation(worker, ask) => self.on_completed(request, worker, ask, parsed),
        }
    }

    fn on_completed(&mut self, request: Request, worker: usize, ask: Ask, parsed: &Parsed<'_>) {
        let node = request.node;
        if parsed.kind == "error" {
            self.errors.note(node, message::request_of(ask).0, parsed.body);
            let is_definite = message::is_definite_error(parsed.body);
            self.complete(worker, if is_definite { Outcome::Fail } else { unanswered(ask) });
            return;
        }
        match answer_of(ask, parsed) {
            Ok(Answer::Values(values)) => {
                self.set_free(worker);
                let at = self.since_start(self.now);
                let read = self.history.complete_read(at, worker as u32, &values);
                self.accept(read);
                self.on_values(node, Some(request), &values);
            }
            Ok(Answer::Id(id)) => {
                self.set_free(worker);
                let at = self.since_start(self.now);
                let generated = self.history.complete_generate(at, worker as u32, &id);
                self.accept(generated);
            }
            Ok(Answer::Done) => {
                if let Ask::Broadcast(value) = ask {
                    self.propagation.acknowledge(value);
                }
                self.complete(worker, Outcome::Ok);
            }
            Err(cause) => {
                self.note(node, What::NotAnAnswer { cause });
                self.complete(worker, Outcome::Info);
            }
        }
    }

    /// Ends an operation, unless it is a successful read.
    fn complete(&mut self, worker: usize, outcome: Outcome) {
        self.set_free(worker);
        // As in Maelstrom, a client that asks for ids stays.
        if outcome == Outcome::Info && self.config.workload != Workload::UniqueIds {
            self.clients.renew(worker);
        }
        let at = self.since_start(self.now);
        let completed = self.history.complete(at, worker as u32, outcome);
        self.accept(completed);
    }

    fn on_probed(&mut self, request: Request, parsed: &Parsed<'_>) {
        let node = request.node;
        // If the answer is invalid, the clients' own reads will show it.
        let mut has_values = false;
        // A value that is newer than the node's final read would seem to be forgotten.
        let is_outdated = self.phase == Phase::Final && node < self.config.concurrency;
        if !is_outdated && let Ok(Answer::Values(values)) = answer_of(Ask::Read, parsed) {
            self.on_values(node, Some(request), &values);
            has_values = !values.is_empty();
        }
        self.probes.on_answered(node, self.now, has_values);
    }

    /// A node has listed its values. `request` is `None` if the request has timed out.
    fn on_values(&mut self, node: usize, request: Option<Request>, values: &[i64]) {
        let is_probe = request.is_some_and(|request| request.asked == Asked::Probe);
        self.transcript.on_read(node, self.now, values, self.history.broadcasts());
        let mut found = Vec::new();
        self.probes.on_values(node, self.now, is_probe, values, &mut found);
        for (value, at) in found {
            let at = self.since_start(at);
            self.propagation.known(node as u32, &[i64::from(value)], at);
        }
        let asked = request.map_or(Instant::START, |request| self.since_start(request.sent()));
        let times = (asked, self.since_start(self.now));
        self.losses.on_answer(node, times, values, &self.propagation);
    }

    pub(super) fn on_expired(&mut self, request: Request) {
        match request.asked {
            Asked::Operation(worker, ask) => {
                self.excused += u64::from(self.is_interrupted[worker]);
                if !self.is_interrupted[worker] {
                    self.machine.timeouts.push(self.wait_of(request.node, CLIENT_TIMEOUT));
                }
                self.on_unanswered(request.node, ask);
                self.complete(worker, unanswered(ask));
            }
            Asked::Probe => self.probes.on_given_up(request.node, self.now),
            Asked::Optional => {}
            Asked::Init | Asked::Topology => self.on_set_up_expired(request),
        }
    }

    fn on_unanswered(&mut self, node: usize, ask: Ask) {
        // After a kill or a pause, it is to be expected.
        if self.kills[node] > 0 || self.pauses[node] > 0 {
            return;
        }
        self.unanswered[node] += 1;
        if self.unanswered[node] == 1 {
            let (name, asked) = (&self.config.nodes[node], message::request_of(ask).0);
            let s = CLIENT_TIMEOUT.as_secs();
            let text = format!("{name} did not answer `{asked}` within {s} s.");
            self.orders.push(Order::Say(text));
            if flaw::lacks_line_break(&self.unfinished[node]) {
                let cause = format!("it {}", flaw::NO_LINE_BREAK);
                self.note(node, What::NotAnAnswer { cause });
            }
        }
    }

    pub(super) fn set_free(&mut self, worker: usize) {
        self.is_busy[worker] = false;
        self.busy -= 1;
        self.is_load_told = false;
    }

    pub(super) fn accept(&mut self, recorded: Result<(), Refusal>) {
        if let Err(refusal) = recorded {
            self.refuse(refusal);
        }
    }

    pub(super) fn refuse(&mut self, refusal: Refusal) {
        self.end(Cut::Stopped(format!("The run cannot be recorded further: {refusal}.").into()));
    }
}

/// How an operation ends without a clear answer.
fn unanswered(ask: Ask) -> Outcome {
    match ask {
        Ask::Read => Outcome::Fail,
        Ask::Broadcast(_) | Ask::Echo(_) | Ask::Generate => Outcome::Info,
    }
}

/// The content of a valid answer.
enum Answer {
    Done,
    Values(Vec<i64>),
    Id(String),
}

/// Reads an answer to a client, or says what is wrong with it.
fn answer_of(ask: Ask, parsed: &Parsed<'_>) -> Result<Answer, String> {
    let value = answer::value(message::request_of(ask).0, parsed)?;
    match ask {
        Ask::Read => answer::values(&value).map(Answer::Values),
        Ask::Generate => Ok(Answer::Id(id::canonical(&value))),
        Ask::Broadcast(_) => Ok(Answer::Done),
        Ask::Echo(number) => {
            let text = message::echo_text(number);
            match serde_json::from_str::<String>(&value) {
                Ok(said) if said == text => Ok(Answer::Done),
                _ => Err("`echo` in echo_ok differs from the request".into()),
            }
        }
    }
}
