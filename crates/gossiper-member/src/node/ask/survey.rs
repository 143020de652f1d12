//! Asks members how they are, and how they got a message. Nodes only ask when an application wants to know.

use std::collections::BTreeMap;
use std::time::{Instant, UNIX_EPOCH};

use gossiper_core::NodeId;
use tokio::sync::mpsc;

use crate::format::packet::Packet;
use crate::format::survey::{Question, Report};
use crate::model::time::Now;
use crate::node::context::Context;
use crate::node::trace::Traces;

/// A member's answer to a survey.
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    /// The member.
    pub from: NodeId,
    /// Its report.
    pub report: Report,
    /// When this node asked for it.
    pub asked: Now,
    /// When it arrived.
    pub received: Instant,
}

/// This node's own surveys, by number.
#[derive(Default)]
pub(in crate::node) struct Surveys(BTreeMap<u64, Survey>);

struct Survey {
    asked: Now,
    answers: mpsc::UnboundedSender<Answer>,
}

impl Surveys {
    /// Numbers the question, and asks all members, this one included.
    pub(in crate::node) fn ask(
        &mut self,
        cx: &mut Context,
        traces: &Traces,
        mut question: Question,
        answers: mpsc::UnboundedSender<Answer>,
    ) {
        question.query = cx.next_query();
        self.0.retain(|_, survey| !survey.answers.is_closed());
        self.0.insert(question.query, Survey { asked: cx.now, answers });
        if let Some(report) = report(cx, traces, &question) {
            self.on_report(cx, cx.me, report);
        }
        cx.ask_members(Packet::Survey(question));
    }

    pub(in crate::node) fn on_report(&self, cx: &Context, from: NodeId, report: Report) {
        if let Some(Survey { asked, answers }) = self.0.get(&report.query) {
            // The application may have stopped waiting.
            _ = answers.send(Answer { from, report, asked: *asked, received: cx.now.at });
        }
    }
}

/// This node's report, unless the question is for other members.
pub(in crate::node) fn report(
    cx: &mut Context,
    traces: &Traces,
    question: &Question,
) -> Option<Report> {
    if !question.members.is_empty() && !question.members.contains(&cx.me) {
        return None;
    }
    let (count, stats) = (cx.core.rumor_count(), cx.core.stats());
    Some(Report {
        query: question.query,
        time_us: cx.now.time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64,
        count,
        delivered: stats.tree_deliveries + stats.gossip_deliveries,
        published: stats.broadcasts_received,
        uplink: cx.core.uplink(),
        holds: question.message.is_some_and(|id| cx.core.holds(id)),
        step: question.message.and_then(|id| traces.step(id, cx.now.at)),
    })
}
