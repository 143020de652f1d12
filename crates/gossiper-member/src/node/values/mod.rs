//! Says how current the node's values are.

mod history;
pub(super) mod status;

use std::time::{Duration, Instant};

use self::history::History;
use self::status::{Comparison, STALL, Standing, Status};
use super::ask::catch_up::CatchUps;
use super::context::Context;
use super::past::Past;
use crate::cluster::members::Members;

/// How often the node looks at the log while it waits for it.
const POLL: Duration = Duration::from_millis(25);

/// Keeps the node's values current, and knows whether they are.
pub(super) struct Values {
    standing: Standing,
    history: History,
    /// When the node last had an input.
    ran: Instant,
    /// When [`resume`](Self::resume) has work next. Most inputs don't concern this part.
    due: Option<Instant>,
}

impl Values {
    pub(super) fn new(cx: &Context, past: &Past) -> Self {
        let others = past.members.iter().filter(|it| !it.has_left && it.number != cx.me).count();
        let standing = Standing::new(past.is_new, others + 1, cx.now.at);
        Self { standing, history: History::default(), ran: cx.now.at, due: Some(cx.now.at) }
    }

    pub(super) fn status(&self) -> Status {
        self.standing.status()
    }

    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        self.due
    }

    /// Call this before each input.
    pub(super) fn watch_stalls(&mut self, cx: &Context) {
        if cx.now.at - std::mem::replace(&mut self.ran, cx.now.at) >= STALL {
            self.standing.doubt();
            self.on_connected(cx);
        }
    }

    pub(super) fn on_joins(&mut self, cx: &Context, joins: usize) {
        self.standing.set_joins(joins, cx.now.at);
        self.wake(cx);
    }

    pub(super) fn on_members(&mut self, cx: &Context, members: &Members) {
        if self.standing.count(members) {
            self.wake(cx);
        }
    }

    pub(super) fn on_connected(&mut self, cx: &Context) {
        self.history = History::Wanted;
        self.wake(cx);
    }

    pub(super) fn on_published(&mut self, cx: &mut Context) {
        self.standing.on_published(cx);
    }

    /// Something has happened that [`resume`](Self::resume) must look at.
    pub(super) fn wake(&mut self, cx: &Context) {
        self.due = Some(cx.now.at);
    }

    /// Call this after each input.
    pub(super) fn resume(&mut self, cx: &mut Context, catch_ups: &mut CatchUps) {
        let now = cx.now.at;
        if self.due.is_none_or(|due| now < due) {
            return;
        }
        if cx.peers.connected().next().is_none() {
            self.history = History::Complete;
        }
        self.history.resume(cx, catch_ups);
        let is_open = !self.history.is_complete();
        let comparison = Comparison { is_behind: false, is_open, has_witness: true, members: 0 };
        self.standing.update(cx, comparison);
        self.due = if is_open { Some(now + POLL) } else { self.standing.next_wakeup() };
    }
}
