//! The checker as the nodes' clients: its requests, its barriers, and how long it waits for them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value as Json;

use super::{FILLER, Network, Played, Stop, WAITS_FACTOR};
use crate::check::tasks::message::{End, Id, Moment, Node, Role, place};
use crate::check::tasks::progress::Progress;
use crate::check::tasks::trace::Barrier;
use crate::check::tasks::violation::Holdup;
use crate::task::Task;
use crate::testbed::Host;

/// The `read`s that may fill pauses in one tick. A slow node needs a limit, or it never catches up.
const FILLS_MAX: u32 = 16;
/// A copy that doesn't even answer `init` or `read` hangs after this many time limits. It has
/// answered both in the samples, so a slow machine is the likelier cause.
const HANG_FACTOR: u32 = 6;
/// The same for a copy that has spent most of its start waiting for a CPU.
const STARVED_FACTOR: u32 = 30;
/// A wait for an answer is long from this time on. It makes a tick five times as long.
const LONG_WAIT: Duration = Duration::from_millis(250);
/// A shorter delay of a request isn't worth a warning.
const HOLDUP_MIN: Duration = Duration::from_millis(5);
/// The same if the cause is unknown. A node may well sleep for less between two looks at its input.
const UNEXPLAINED_HOLDUP_MIN: Duration = Duration::from_millis(40);

impl Network<'_> {
    /// Notes whether an answer has had to wait for a sleeping thread. `None` is the `read` of a barrier.
    pub(super) fn on_answered(&mut self, node: Node, request: Option<Id>) {
        let now = self.host.now();
        let lines = self.host.observations(place(node)).holdup(now);
        let least = match lines {
            Some(_) => HOLDUP_MIN,
            // Computing takes no virtual time, and a `read` needn't wait for a peer.
            None if request.is_none() && self.subject.program.is_supervised() => {
                UNEXPLAINED_HOLDUP_MIN
            }
            None => return,
        };
        let request = request.map(|it| &self.trace[it]);
        let asked = request.map(|it| it.sent).or(self.asked);
        if let Some(waited) = asked.map(|it| self.now() - it.at).filter(|&it| it >= least) {
            let kind = request.map_or("read", |it| it.kind()).to_owned();
            self.holdup.get_or_insert(Holdup { node, kind, waited, lines });
        }
    }

    /// Counts a wait that has just ended, and ends the run if the nodes have taken too long in all. Ticks slow
    /// down with the nodes, so nothing else limits such a run. Waiting for a CPU doesn't count.
    pub(in crate::check::tasks) fn count_wait(&mut self, since: Duration) -> Played {
        let now = self.now();
        if self.subject.is_virtual() || now < since + LONG_WAIT {
            return Ok(());
        }
        // A wait for a request includes the waits of its barriers.
        self.waited += now - since.max(std::mem::replace(&mut self.counted_until, now));
        let starved: Duration = self.stderr.keys().map(|&it| self.host.starved(place(it))).sum();
        match self.waited > starved + self.subject.time_limit * WAITS_FACTOR {
            true => Err(Stop::Slow),
            false => Ok(()),
        }
    }

    /// Sends a request of a client, without waiting.
    pub(in crate::check::tasks) fn request(
        &mut self,
        client: usize,
        node: Node,
        mut body: Json,
    ) -> Id {
        self.numbers[client - 1] += 1;
        let (from, number) = (End::Client(client), self.numbers[client - 1]);
        body["msg_id"] = number.into();
        let id = self.inject(from, node, &body.to_string(), Role::Client);
        self.open.insert((from, number), Some(id));
        id
    }

    /// Has `read`s sent to a node whenever its input pauses during this beat.
    pub(in crate::check::tasks) fn fill_pauses(&mut self, node: Node) {
        let first = self.trace.now.beat * FILLS_MAX;
        let line = |number| self.line(FILLER, node, &read(u64::from(first + number)));
        let lines = (1..=FILLS_MAX).map(line).collect();
        self.host.reserve(place(node), lines);
    }

    /// A barrier that puts every answer into the trace, even if its list hasn't changed.
    pub(in crate::check::tasks) fn read_again(&mut self) -> Played {
        self.lists.clear();
        self.undisturbed.clear();
        self.barrier()
    }

    /// Sends a `read` to every copy whose answer isn't known, and waits for the answers.
    pub(in crate::check::tasks) fn barrier(&mut self) -> Played {
        // In virtual time, the host may know that a node hasn't run since its last answer.
        self.barrier_unless(|host, node| {
            host.idle_until(place(node)).is_some_and(|it| it > host.now())
        })
    }

    /// A barrier that, in virtual time, only asks the copies that have received or printed a line since
    /// their last answer. A later barrier must show whether a timer has changed the list of another copy.
    pub(in crate::check::tasks) fn barrier_of_changes(&mut self) -> Played {
        let is_virtual = self.subject.is_virtual();
        self.barrier_unless(|_, _| is_virtual)
    }

    /// A barrier without the undisturbed copies whose last answer `is_current`.
    fn barrier_unless(&mut self, is_current: impl Fn(&Host, Node) -> bool) -> Played {
        let began = self.stamp();
        let (client, first) = (End::Client(1), self.numbers[0] + 1);
        for node in self.trace.cluster.running.clone() {
            self.numbers[0] += 1;
            if !self.undisturbed.insert(node) && is_current(&self.host, node) {
                continue;
            }
            let line = self.line(client, node, &read(self.numbers[0]));
            self.host.write(place(node), &line);
            self.open.insert((client, self.numbers[0]), None);
        }
        let reads = (client, first)..(client, u64::MAX);
        self.await_or_hang("read", |it| it.open.range(reads.clone()).next().map(|(&key, _)| key))?;
        let ended = self.stamp();
        let stderr_lines = self.stderr.iter().map(|(&node, it)| (node, it.count())).collect();
        self.trace.barriers.push(Barrier { began, ended, stderr_lines });
        if self.subject.task == Task::Failure {
            self.trace.wordings =
                self.stderr.iter().map(|(&node, it)| (node, it.wordings())).collect();
        }
        self.transit.on_barrier();
        self.count_wait(began.at)
    }

    /// The moment of the barrier whose `read` a node hasn't answered yet.
    pub(super) fn open_read(&self, node: Node) -> Option<Moment> {
        let later = self.stderr.keys().filter(|&&it| it > node).count() as u64;
        let request = self.open.get(&(End::Client(1), self.numbers[0].checked_sub(later)?))?;
        self.asked.filter(|_| request.is_none())
    }

    /// Waits until no request is `missing` its answer. The copies have consecutive numbers.
    pub(super) fn await_or_hang(
        &mut self,
        kind: &str,
        missing: impl Fn(&Self) -> Option<(End, u64)>,
    ) -> Played {
        let limit = self.subject.time_limit;
        let asked = self.moment();
        self.asked = Some(asked);
        if !self.subject.is_virtual() {
            self.gauge.on_asked();
        }
        let (mut waits, mut starved) = (0, BTreeMap::new());
        loop {
            let since = self.trace.messages.len();
            self.run_until(self.now() + limit, |network| missing(network).is_none())?;
            let Some((_, number)) = missing(self) else { break };
            let copy = self.stderr.keys().rev().nth((self.numbers[0] - number) as usize);
            let &node = copy.expect("each copy got one request");
            waits += 1;
            let earlier = starved.insert(node, self.host.starved(place(node))).unwrap_or_default();
            let is_starved = starved[&node] > earlier + limit / 2;
            // A node that works through a backlog doesn't hang. The scenario is too much for the machine.
            let mut sent =
                self.trace.messages[since..].iter().filter(|it| it.from == node && !it.is_injected);
            if kind != "init" && waits > 1 && sent.any(|it| is_starved || it.role == Role::Reply) {
                self.refuse_flood()?;
                return Err(Stop::Full);
            }
            if waits >= if kind == "init" && is_starved { STARVED_FACTOR } else { HANG_FACTOR } {
                let progress = Progress::of(&self.trace, node, asked, self.trace.now);
                return Err(progress.hang(self.open_read(node)).into());
            }
        }
        self.gauge.on_answered();
        self.asked = None;
        Ok(())
    }
}

/// The body of a `read`.
fn read(number: u64) -> String {
    format!(r#"{{"type":"read","msg_id":{number}}}"#)
}
