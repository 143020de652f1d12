//! How the player lets time pass: in ticks, which slow down with the nodes.

use std::time::Duration;

use serde_json::json;

use super::{JUDGE_EVERY, Player};
use crate::check::tasks::generate::fresh_value;
use crate::check::tasks::message::{Id, Node};
use crate::check::tasks::network::Played;
use crate::check::tasks::rules::PROBE_GAP;
use crate::check::tasks::scenario::Traffic;
use crate::check::tasks::trace::{NodeLog, PAUSE_TICKS, TICK, Trace};
use crate::check::tasks::violation::{Lead, Violation};
use crate::task::Task;

/// A wait that has had this many ticks may end by the clock.
const TICKS_MIN: u32 = 30;
/// Each tick is longer by this, so that in virtual time no request coincides with a node's timer. A
/// `check_acks` then comes just after a forward's 500 ms, before most timers can find the timeout.
const SKEW: Duration = Duration::from_micros(13);

impl Player<'_> {
    pub(super) fn wait(&mut self, ticks: u32, rounds: usize, traffic: Traffic) -> Played {
        let ticks =
            if traffic == Traffic::Stream { ticks.max(2 * self.trace().patience()) } else { ticks };
        (self.say)(&format!("{:.1} s to pass", (TICK * ticks).as_secs_f64()));
        // A long wait is about the nodes' clocks, so slow ticks needn't make it longer. A stream
        // must outlast the patience of the rules, which is counted in ticks.
        let end = self.network.now() + TICK * ticks;
        for tick in 0..ticks {
            if traffic != Traffic::Stream && tick >= TICKS_MIN && self.network.now() >= end {
                break;
            }
            self.beat(traffic)?;
        }
        for _ in 0..rounds {
            (self.say)(if self.task == Task::Fanout {
                "pushes"
            } else {
                "a timed round of gossip"
            });
            // The last request may still cause messages, which are no work of a timer.
            (0..3).try_for_each(|_| self.beat(traffic))?;
            let since = self.trace().now;
            let has_round = |trace: &Trace, task| {
                let logs = trace.logs.values();
                let is_new =
                    |log: &NodeLog| log.gossip.last().is_some_and(|&it| trace[it].sent > since);
                match task {
                    Task::Fanout => trace.knowledge().all(|(_, _, it)| !it.pushes.is_empty()),
                    Task::Rounds => logs.filter(|log| !log.listed.is_empty()).all(is_new),
                    _ => logs.into_iter().any(is_new),
                }
            };
            while self.is_worth_waiting()
                && !has_round(self.trace(), self.task)
                && !self.trace().has_timer_fired(since)
            {
                self.beat(traffic)?;
            }
            self.judge()?;
        }
        Ok(())
    }

    fn beat(&mut self, traffic: Traffic) -> Played {
        let beat = self.trace().now.beat;
        let nodes = self.trace().cluster.running.clone();
        match traffic {
            Traffic::Nothing => {
                self.network.run_until(self.network.now() + PAUSE_TICKS * TICK, |_| false)?;
                let length = self.end_tick();
                self.network.trace.beat(length, false);
            }
            Traffic::Values if beat.is_multiple_of(2) => {
                let pairs: Vec<_> =
                    nodes.iter().map(|&it| (it, fresh_value(&mut self.chance))).collect();
                self.broadcast(&pairs)?;
            }
            Traffic::Stream => {
                self.network.fill_pauses(nodes[0]);
                let end = self.tick_began + TICK;
                while self.network.now() < end {
                    let value = fresh_value(&mut self.chance);
                    self.broadcast(&[(nodes[0], value)])?;
                    self.network.run_until(self.network.now() + TICK / 10, |_| false)?;
                }
            }
            Traffic::Syncs => {
                for node in nodes {
                    self.sync(
                        node,
                        json!({"type": "gossip_sync", "messages": self.listed(node, 2)}),
                    );
                }
            }
            Traffic::Reads | Traffic::Values => {}
        }
        if traffic != Traffic::Nothing {
            self.tick()?;
        }
        // Judging interrupts a stream, and that pause would release the values that a node holds back.
        let is_due = match traffic {
            Traffic::Stream => self.is_worth_waiting() && is_holding_back(self.trace()),
            _ => beat.is_multiple_of(JUDGE_EVERY),
        };
        if is_due {
            self.judge()?;
        }
        Ok(())
    }

    /// Lets a tick pass. In the failure task, the nodes are also asked to look for timeouts.
    pub(super) fn tick(&mut self) -> Played {
        self.network.run_until(self.tick_began + TICK + SKEW, |_| false)?;
        let length = self.end_tick();
        let polls = match self.task {
            Task::Failure => self.poll()?,
            _ => self.network.barrier().map(|()| Vec::new())?,
        };
        self.network.trace.beat(length, true);
        let since = self.network.now();
        // Further ticks would send further polls, so barriers alone measure this wait.
        for _ in 0..self.trace().patience() {
            if self.network.run_until(self.network.now() + TICK, |it| {
                unanswered(&it.trace, &polls).is_none()
            })? {
                return self.network.count_wait(since);
            }
            self.network.barrier()?;
        }
        self.expect_answers(&polls)
    }

    /// Lets a forward reach an age without any request. Then sends `failure_stats`, and soon `check_acks`.
    pub(super) fn probe(&mut self, node: Node, age: Duration) -> Played {
        let value = fresh_value(&mut self.chance);
        self.broadcast(&[(node, value)])?;
        self.network.barrier()?;
        let mut requests = Vec::new();
        for (pause, kind) in [(age, "failure_stats"), (PROBE_GAP, "check_acks")] {
            self.network.run_until(self.network.now() + pause, |_| false)?;
            requests.push(self.network.request(1, node, json!({"type": kind})));
        }
        self.network.barrier()?;
        self.end_tick();
        self.await_answers(&requests)
    }

    /// Begins the next tick, and returns the length of the last one.
    fn end_tick(&mut self) -> Duration {
        // Without any message in the tick, the trace's time would stand still.
        let now = self.network.stamp().at;
        now - std::mem::replace(&mut self.tick_began, now)
    }

    /// Waits until `is_done`, for at most this many ticks.
    pub(super) fn wait_for(&mut self, ticks: u32, is_done: impl Fn(&Trace) -> bool) -> Played {
        for _ in 0..ticks {
            if self.network.run_until(self.tick_began + TICK, |it| is_done(&it.trace))? {
                break;
            }
            self.tick()?;
        }
        Ok(())
    }

    pub(super) fn await_answers(&mut self, requests: &[Id]) -> Played {
        // A node that is still working through the requests gets more time.
        while let Some(first) = unanswered(self.trace(), requests) {
            let since = self.network.now();
            self.wait_for(self.trace().patience(), |trace| trace[first].answer.is_some())?;
            self.expect_answers(&[first])?;
            self.network.count_wait(since)?;
        }
        Ok(())
    }

    fn expect_answers(&self, requests: &[Id]) -> Played {
        let Some(request) = unanswered(self.trace(), requests) else { return Ok(()) };
        let request = &self.trace()[request];
        // An answer with a wrong receiver or a wrong `in_reply_to` shows what the node did instead.
        let later = &self.trace().messages[request.id..];
        let stray = later.iter().find(|it| {
            it.from == request.to
                && it.kind().starts_with(request.kind())
                && it.kind() != request.kind()
        });
        // A node may treat a value that it knows differently.
        let first = request.to.node().zip(request.values.first());
        let first =
            first.and_then(|(node, &it)| self.trace().copies(node, it, request.sent).next());
        let first = first.filter(|it| it.id != request.id);
        let known = if first.is_some() { " for a value that it already has" } else { "" };
        let waited = TICK * self.trace().patience();
        let violation = Violation::new(
            format!("{} doesn't answer `{}`{known} within {waited:?}", request.to, request.kind()),
            [request].into_iter().chain(stray).chain(first),
        )
        .unanswered()
        .timed_out();
        Err(violation
            .see([Lead::Handled(request.id)])
            .see(request.to.node().map(Lead::Threads))
            .into())
    }
}

/// Whether the newest value whose time is up hasn't been pushed by the node that gets the stream.
fn is_holding_back(trace: &Trace) -> bool {
    let log = &trace.logs[&trace.cluster.running[0]];
    let overdue = log.listed_while(|it| it.tick + trace.patience() < trace.now.tick);
    log.listed[..overdue].last().is_some_and(|(_, value)| log.values[value].pushes.is_empty())
}

fn unanswered(trace: &Trace, requests: &[Id]) -> Option<Id> {
    requests.iter().copied().find(|&request| trace[request].answer.is_none())
}
