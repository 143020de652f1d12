//! Budgets for time, traffic, and memory.
//!
//! Each formula says what a cost may depend on. The factors are measured, with room to spare: the
//! summary shows how much of each budget the worst seed has used.

use std::collections::BTreeSet;

use super::{Effect, Guarantee, Judge, OVERHEAD};
use crate::acts::Does;
use crate::host::Traffic;
use crate::scenario::SMALL_WRITE_MAX;

/// The log marks a publisher's progress only every 256 messages, so a request may look at that many messages of each.
const STEPS_PER_PUBLISHER: u64 = 270;
/// How many topics and messages a request may look at for each item that it returns.
const STEPS_PER_ITEM: u64 = 6;
/// How many topics a pattern may look at for each batch of its answer, however many there are.
const STEPS_PER_BATCH: u64 = 2_500;

/// The guarantees name no figures, so a cost fails its seed only beyond this many budgets.
const BUDGETS_MAX: u64 = 4;

impl Judge<'_> {
    pub(super) fn spend(
        &mut self,
        guarantee: Guarantee,
        name: &'static str,
        used: u64,
        budget: u64,
    ) {
        let what = || format!("{used} {name}, but the budget is {budget}");
        self.spend_on(guarantee, name, used, budget, what);
    }

    /// The same with a description of its own.
    pub(super) fn spend_on(
        &mut self,
        guarantee: Guarantee,
        name: &'static str,
        used: u64,
        budget: u64,
        what: impl Fn() -> String,
    ) {
        let share = self.outcome.budgets.0.entry(name).or_default();
        *share = (used * 100 / budget.max(1)).max(*share);
        let limit = match guarantee {
            // Evicted messages are lost, which is more than a cost.
            Guarantee::Frugal => budget,
            // That is four copies. While a cluster forms, three peers can answer a node's digests with the same message.
            Guarantee::Lean => budget + budget / 3,
            _ => BUDGETS_MAX * budget,
        };
        self.check(guarantee, used <= limit, &what);
        self.count(guarantee, Effect::OverBudget, used <= budget, what);
    }

    pub(super) fn total(&self, name: &str) -> u64 {
        self.outcome.totals.0.get(name).copied().unwrap_or(0)
    }

    /// Checks the traffic of a run that has played this many seconds.
    pub(crate) fn check_traffic(&mut self, traffic: Traffic, seconds: u64) {
        let machines = self.nodes.len() as u64;
        let incidents = (self.scenario.incidents.len() + 2 * self.scenario.sequels.len()) as u64;
        // Each change reaches each member a few times, and now and then, two compare their lists.
        let names = machines + self.outcome.faults.0.get("rename").unwrap_or(&0);
        // Without a full mesh, each connection can carry the list, and then what changes meanwhile.
        let lists = if machines > 80 { 3 * self.total("connections") } else { 0 };
        let records = names * (machines * (34 + seconds / 10) + 20 * incidents + lists);
        self.spend(Guarantee::Quiet, "member records sent", traffic.member_records, records);
        let packets = machines * (6 * machines + 10 * incidents + seconds + 20) + 2 * lists;
        self.spend(Guarantee::Quiet, "member packets sent", traffic.member_packets, packets);

        // Each fault can make a node need messages again. Slow links and disks cause retransmissions.
        let published: u64 = self.published.iter().map(|message| message.bytes + OVERHEAD).sum();
        let bytes =
            (published + self.act_bytes() + 10_000) * machines * (8 + 2 * incidents.min(20));
        self.spend(Guarantee::Quiet, "bytes of messages sent", traffic.message_bytes, bytes);

        let messages = self.total("messages") + self.act_messages();
        let steps = machines * (seconds + messages) + 4 * self.total("connections");
        let bytes = steps * (500 + 40 * self.streams(|_| true).min(300)) + 40 * names * lists;
        // While messages cross a slow link, both ends report their progress several times per second.
        let bytes =
            bytes + if self.scenario.limits_rates() { traffic.message_bytes / 20 } else { 0 };
        self.spend(
            Guarantee::Quiet,
            "other bytes sent",
            traffic.bytes.saturating_sub(traffic.message_bytes),
            bytes,
        );
    }

    /// How many streams have a message for which `counts` holds, a change, or a request.
    fn streams(&self, counts: impl Fn(usize) -> bool) -> u64 {
        let ids = self.ids.iter().filter(|(_, numbers)| numbers.iter().any(|&it| counts(it)));
        let ids = ids.map(|(id, _)| id).chain(&self.act_ids);
        BTreeSet::from_iter(ids.map(|id| (id.origin, id.incarnation))).len() as u64
    }

    /// How many streams a node may remember: those with messages and the one before each, the last
    /// and the present one of each member, and the newest of the others.
    pub(crate) fn stream_budget(&self) -> u64 {
        let kept = self.streams(|it| self.holder(it).is_some() || self.published[it].is_evicted);
        2 * kept + (2 * self.nodes.len() + self.scenario.limits().spent_streams) as u64
    }

    /// Whether nodes should have forgotten some streams.
    pub(crate) fn has_old_streams(&self) -> bool {
        self.streams(|_| true) > self.stream_budget()
    }

    /// Whether nodes may have forgotten some streams.
    pub(super) fn has_retired_streams(&self) -> bool {
        let spent_max = self.scenario.limits().spent_streams as u64;
        self.streams(|_| true) > spent_max
    }

    /// Whether digests may leave out a message's stream: its publisher is no longer a member, and enough later streams exist.
    pub(super) fn may_have_retired(&self, number: usize) -> bool {
        let message = &self.published[number];
        let is_member = self.running().any(|(at, it)| (at, it.era) == (message.by, message.era));
        let Some((own, _)) = self.ids.iter().find(|(_, numbers)| numbers.contains(&number)) else {
            return false;
        };
        let streams = self.ids.keys().chain(&self.act_ids).map(|id| (id.incarnation, id.origin));
        let later = BTreeSet::from_iter(streams.filter(|&it| it > (own.incarnation, own.origin)));
        !is_member && later.len() >= self.scenario.limits().spent_streams
    }

    /// Whether a node has stopped waiting for a message. A peer may offer that one much later.
    pub(crate) fn has_overtaken(&self) -> bool {
        self.running().any(|(_, node)| !node.folder.overtaken.is_empty())
    }

    pub(crate) fn check_digests(&mut self, streams: u64, budget: u64) {
        self.outcome.limits.add("old streams", 1);
        self.spend(Guarantee::Small, "streams in a digest", streams, budget);
    }

    pub(crate) fn check_notes(&mut self, machine: usize, bytes: u64) {
        let streams = self.stream_budget().min(self.streams(|_| true));
        let kept = self.nodes[machine].folder.kept.len() + self.act_messages() as usize;
        let rest =
            300 * self.nodes.len() + (50 + 32 * self.publishers()) * self.topics.len() + 16 * kept;
        // A node remembers a fixed number of retired streams, and of the starts of its log.
        let retired = self.streams(|_| true).min(self.scenario.limits().retired_streams as u64);
        let starts = self.total("connections").min(1_024);
        let budget = 1_000 + 100 * streams + 40 * retired + 12 * starts + rest as u64;
        self.spend(Guarantee::Small, "bytes of notes", bytes, budget);
    }

    /// A request has taken this many steps, and its answer is about this many items, in this many batches.
    pub(crate) fn check_steps(&mut self, name: &'static str, steps: u64, items: u64, batches: u64) {
        let fixed = STEPS_PER_PUBLISHER * (self.publishers() as u64 + 1);
        let per_batch = STEPS_PER_BATCH.min(4 * self.topics.len() as u64);
        let budget = fixed + STEPS_PER_ITEM * items + per_batch * batches;
        self.spend(Guarantee::Cheap, name, steps, budget);
    }

    /// A new member has joined a healthy cluster at this time, and has everything now.
    pub(crate) fn check_catch_up(&mut self, machine: usize, since: u64) {
        let kept = &self.nodes[machine].folder.kept;
        let history = kept.iter().filter(|&(&number, _)| self.published[number].at < since);
        let Some(done) = history.map(|(_, &at)| at).max() else { return };
        let removed = &self.nodes[machine].folder.removed;
        let bytes: u64 =
            kept.keys().chain(removed.keys()).map(|&it| self.published[it].bytes + OVERHEAD).sum();
        // A large value comes twice: among the values, and in the history.
        let is_large = |does| matches!(does, Does::Fill(_, bytes) if bytes > SMALL_WRITE_MAX);
        let bytes = bytes + 2 * self.bytes_of_acts(is_large);
        let trip = self.scenario.worst_path().round_trip_ms() + self.scenario.disk_ms;
        // It takes some round trips to connect, and to open the window.
        let budget = 6_000 + 12 * trip + 2 * self.transfer_ms(bytes);
        self.spend(Guarantee::CatchesUp, "ms to catch up", done - since, budget);
    }

    /// How long the worst connection needs for so many bytes: by its rate, or with one window per round trip and write.
    pub(super) fn transfer_ms(&self, bytes: u64) -> u64 {
        let path = self.scenario.worst_path();
        let trip = path.round_trip_ms() + self.scenario.disk_ms;
        path.transfer_ms(bytes).max(bytes * trip / path.window() as u64)
    }
}
