//! Stores the member list, and retires the streams that the cluster no longer needs.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::Limits;
use super::context::Context;
use super::past::MEMBERS;
use crate::cluster::members::Members;
use crate::format::source::Source;
use crate::log::write::commit::Task;

/// How often a node looks for streams that can retire.
const SWEEP: Duration = Duration::from_secs(10);

/// The node's work that needs the member list. The list belongs to the links, so the host lends it
/// whenever this part [asks for it](Self::needs_members).
pub(super) struct Roster {
    limits: Limits,
    needs_members: bool,
    /// The list for the disk. Encoding a large one at each tick would take too long.
    encoded: Bytes,
    /// After how many changes of the list it was encoded.
    encoded_changes: u64,
    swept: Option<Instant>,
}

impl Roster {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, needs_members: true, encoded: Bytes::new(), encoded_changes: 0, swept: None }
    }

    pub(super) fn needs_members(&self) -> bool {
        self.needs_members
    }

    /// The list may have changed.
    pub(super) fn invalidate(&mut self) {
        self.needs_members = true;
    }

    pub(super) fn store(&mut self, cx: &mut Context, members: &Members) {
        self.needs_members = false;
        let is_due = self.swept.is_none_or(|at| cx.now.at - at >= SWEEP);
        if is_due || self.encoded_changes != members.changes() {
            self.encoded = members.encode(cx.now.at);
            self.encoded_changes = members.changes();
        }
        cx.batch.notes.push((MEMBERS, self.encoded.clone()));
        if is_due {
            self.swept = Some(cx.now.at);
            self.retire_streams(cx, members);
            name_streams(cx, members);
        }
    }

    fn retire_streams(&self, cx: &mut Context, members: &Members) {
        let spent_max = self.limits.spent_streams;
        let is_member = |number| members.contains(number);
        let mut done = cx.core.retire_among(spent_max, usize::MAX, is_member);
        // Peers list the newly retired streams until their own sweeps. If the node dropped those streams now, it would take
        // them for new ones, report them as lost, and list them to the peers in turn.
        let retired_max = self.limits.retired_streams.max(done.retired.len());
        done.dropped.extend(cx.core.retire_among(spent_max, retired_max, is_member).dropped);
        cx.batch.tasks.extend(done.dropped.into_iter().map(Task::Drop));
        let mut sources = cx.log.sources();
        for stream in done.retired {
            sources.remove(stream);
        }
    }
}

/// The streams that early versions have stored lack an introduction, so they get their names from the member list.
fn name_streams(cx: &mut Context, members: &Members) {
    let mut sources = cx.log.sources();
    for held in cx.core.held() {
        let stream = (held.origin, held.incarnation);
        if sources.name(stream).is_none()
            && cx.core.offers_any(&held)
            && let Some(name) = members.name_of(held.origin)
        {
            let source = Source { stream, name: name.into(), clock_ms: None, previous: None };
            sources.learn(source, cx.now.at);
        }
    }
}
