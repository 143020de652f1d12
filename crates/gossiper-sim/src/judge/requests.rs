//! A repeated request is one message.

use gossiper_core::RumorId;
use gossiper_member::format::meaning::HOUR_MS;

use super::delivery::PATIENCE_MS;
use super::{Guarantee, Judge, Node};
use crate::acts::Does;
use crate::host::Shown;
use crate::scenario::{DAY_MS, Keep, Kind};

impl Judge<'_> {
    fn may_evict(&self, machine: usize) -> bool {
        matches!(self.scenario.machines[machine], Kind::Total(_))
            || self.nodes[machine].full_until > 0
    }

    /// Whether a machine may have forgotten a request of this age.
    pub(crate) fn may_forget(&self, machine: usize, age: u64) -> bool {
        age > HOUR_MS as u64 || self.may_evict(machine)
    }

    /// Whether a removal of the shared topic covers a message, and has thus freed its idempotency key.
    pub(crate) fn is_freed(&self, id: RumorId) -> bool {
        self.cleared.covers(id)
    }

    /// A machine shows these requests.
    pub(super) fn check_requests(
        &mut self,
        machine: usize,
        Shown { requests, removed, .. }: &Shown,
    ) {
        self.check(Guarantee::Idempotent, self.cleared.covers_all(removed), || {
            format!("a request on machine {machine} names {removed:?}, which no removal covers")
        });
        // A request that follows a removal can arrive first. The node then shows it beside the removed attempt.
        let is_repeated = |&(request, id): &(usize, RumorId)| {
            removed.covers(id) && requests.iter().any(|it| it.0 == request && it.1 != id)
        };
        let shown = Vec::from_iter(requests.iter().copied().filter(|it| !is_repeated(it)));
        for &(request, id) in &shown {
            let first = self.acts.iter().find(|it| it.does == Does::Request(request as u32));
            let age = self.now - first.expect("a client has sent it").at;
            let folder = &mut self.nodes[machine].folder;
            folder.has_gap |= age >= PATIENCE_MS && !folder.requests.contains_key(&request);
            let known = folder.requests.entry(request).or_insert(id);
            let is_replaced = self.cleared.covers(*known)
                && shown.iter().filter(|it| it.0 == request).count() == 1;
            if is_replaced {
                *known = id;
            }
            let is_once = *known == id;
            let may_forget = self.may_forget(machine, age);
            self.outcome.limits.add("request forgotten", (!is_once).into());
            self.check(Guarantee::Idempotent, is_once || may_forget, || {
                format!("request {request} is two messages on machine {machine}")
            });
        }
    }

    /// Whether no limit removes a request at any node.
    fn keeps_requests(&self) -> bool {
        let keeps_shared = |machine: usize| {
            matches!(self.scenario.topics[0], Keep::Forever | Keep::Age(_))
                && self
                    .scenario
                    .age_ms(machine, 0)
                    .is_none_or(|ms| self.drifts.is_empty() && ms > DAY_MS)
        };
        (0..self.nodes.len()).all(|machine| {
            !self.may_evict(machine)
                && if self.scenario.shares_topic {
                    keeps_shared(machine)
                } else {
                    !self.scenario.near_limits
                }
        })
    }

    /// An acknowledged request that a machine doesn't show, although no node may have removed it.
    pub(super) fn lost_request(&self) -> Option<String> {
        if !self.keeps_requests() {
            return None;
        }
        self.acts.iter().filter(|act| self.is_safe(act)).find_map(|act| {
            let Does::Request(request) = act.does else { return None };
            let id = act.last_id.filter(|&id| !self.is_freed(id))?;
            let has = |node: &Node| node.shown.requests.iter().any(|it| it.0 == request as usize);
            let (machine, _) = self.running().find(|(_, node)| !has(node))?;
            Some(format!("machine {machine} lacks request {request}, which is {id:?}"))
        })
    }
}
