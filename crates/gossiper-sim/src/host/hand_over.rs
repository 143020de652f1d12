//! The check before `leave`: mirrors `hand_over.rs` of `gossiper-net`.

use std::time::Instant;

use gossiper_member::node::{Audited, Departure, HandOver, HandOverStep, Input};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::Report;
use super::process::Process;
use crate::guarantee::Guarantee;

/// A hand-over that hasn't ended.
pub(super) struct Leaving {
    number: usize,
    check: HandOver,
    /// The answer that it waits for. Without one, it pauses between two rounds.
    answer: Option<oneshot::Receiver<Audited>>,
    waits_until: Instant,
}

impl Leaving {
    pub(super) fn next_wakeup(&self) -> Instant {
        self.waits_until
    }
}

impl Process {
    pub(super) fn hand_over(&mut self, number: usize) {
        if self.setup.breaks(Guarantee::HandedOver) {
            return self.reports.push(Report::HandedOver { number, may_leave: true });
        }
        let departure = self.departure.insert(Departure::refusing_writes()).clone();
        self.pass(Input::Depart(departure.clone()));
        self.leaving = Some(Leaving {
            number,
            check: HandOver::new(
                self.storage.log.clone(),
                departure,
                HandOver::PATIENCE,
                self.now.at,
            ),
            answer: None,
            waits_until: self.now.at,
        });
    }

    pub(super) fn go_on_leaving(&mut self) {
        let Some(mut leaving) = self.leaving.take() else { return };
        let (now, number) = (self.now.at, leaving.number);
        let result = leaving.answer.as_mut().map(oneshot::Receiver::try_recv);
        let result = result.filter(|it| !matches!(it, Err(TryRecvError::Empty)));
        if result.is_some() || now >= leaving.waits_until {
            let step = if leaving.answer.take().is_some() {
                leaving.check.on_answer(result.and_then(Result::ok), now)
            } else {
                let peers = self.members().filter(|it| it.is_connected);
                leaving.check.begin(peers.map(|it| it.member.number).collect(), now)
            };
            match step {
                HandOverStep::Ask { peer, ids, topics } => {
                    let (answer, audited) = oneshot::channel();
                    self.pass(Input::Audit { peer, ids, topics, answer });
                    leaving.answer = Some(audited);
                    leaving.waits_until = now + leaving.check.answers_in();
                }
                HandOverStep::Retry(pause) | HandOverStep::Recheck(pause) => {
                    leaving.waits_until = now + pause;
                }
                HandOverStep::Done | HandOverStep::Stuck => {
                    let may_leave = step == HandOverStep::Done;
                    return self.reports.push(Report::HandedOver { number, may_leave });
                }
            }
        }
        self.leaving = Some(leaving);
    }
}
