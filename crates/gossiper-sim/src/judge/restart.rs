//! A restart changes no answer.
//!
//! A start applies retention at once, and a running node only at its next tick. So the two may differ in a topic
//! that is at a limit, but only by messages whose loss they report.

use std::time::Duration;

use gossiper_core::RumorId;

use super::acts::Acted;
use super::membership::LIMITS_APPLY_MS;
use super::retention::TOLERANCE_MS;
use super::{Effect, Guarantee, Judge};
use crate::acts::{Does, HEARTBEAT_MS};
use crate::host::{Answers, History, TopicAnswers};
use crate::scenario::{DAY_MS, Keep, Kind};

/// Beyond this drift between two clocks, which takes weeks, a start can find other duplicates.
const DRIFT_MAX_MS: u64 = 25 * 60_000;
/// A connection ends if it holds up a packet for five seconds, and a reading usually passes at most two connections.
const HELD_UP_MAX_MS: u64 = 10_000;

impl Judge<'_> {
    /// Compares the answers of a running node with those after a restart.
    pub(crate) fn check_restart(&mut self, machine: usize, (before, after): &(Answers, Answers)) {
        let node = &self.nodes[machine];
        let is_idle = node.stored_at.max(node.stalled_until()) + LIMITS_APPLY_MS < self.now;
        for ((name, number, before), (_, _, after)) in before.topics.iter().zip(&after.topics) {
            let changes_notice = self.is_stable(machine, *number, is_idle)
                && before.history.truncated.is_some() != after.history.truncated.is_some();
            let is_same = !changes_notice && !moves_an_end(before, after);
            self.count(Guarantee::Unchanged, Effect::Redated, is_same, || {
                format!("a restart of machine {machine} changes a TTL or a notice in {name}")
            });
        }
        let mut topics = before.topics.iter().zip(&after.topics);
        let in_topics = topics.find_map(|((name, number, before), (_, _, after))| {
            let has_keys =
                if self.scenario.shares_topic { *number == Some(0) } else { name == "keys" };
            if has_keys && self.has_forgotten_rivals() {
                return None;
            }
            let is_stable = self.is_stable(machine, *number, is_idle);
            Some(format!(
                "in {name}, {}",
                self.topic_difference(*number, before, after, is_stable)?
            ))
        });
        let difference = in_topics.or_else(|| {
            if !before.readers.keys().eq(after.readers.keys()) {
                return Some("the list of readers changes".into());
            }
            if self.has_requests() && before.holds_back || self.may_split_duplicates() {
                return None;
            }
            // Reader 0 follows a pattern, whose notices stand for later messages, too.
            let mut readers = before.readers.iter().zip(after.readers.values());
            readers.find_map(|((name, before), after)| {
                let is_warned = name == "0" && before.truncated.or(after.truncated).is_some();
                let what = history_difference(before, after, false).filter(|_| !is_warned)?;
                Some(format!("for reader {name}, {what}"))
            })
        });
        self.check(Guarantee::Unchanged, difference.is_none(), || {
            format!("if machine {machine} restarts: {}", difference.unwrap_or_default())
        });
    }

    /// Whether no limit is about to remove a message of a topic. `None` is a topic that only acts use.
    fn is_stable(&self, machine: usize, topic: Option<usize>, is_idle: bool) -> bool {
        let has_room = !matches!(self.scenario.machines[machine], Kind::Total(_))
            && self.nodes[machine].full_until == 0;
        let is_young = !self.scenario.has_wrong_clock() && self.drifts.is_empty();
        let age_ms = topic.map_or(Some(7 * DAY_MS), |topic| self.scenario.age_ms(machine, topic));
        let is_limited = topic
            .is_none_or(|it| matches!(self.scenario.topics[it], Keep::Count(_) | Keep::Bytes(_)));
        // A start dates the messages again, so after a wrong clock, a full topic can lose other ones.
        let is_cut = is_idle && !self.scenario.has_wrong_clock();
        has_room && age_ms.is_none_or(|ms| is_young && ms > DAY_MS) && (is_cut || !is_limited)
    }

    fn has_requests(&self) -> bool {
        self.scenario.has_act(|does| matches!(does, Does::Request(_)))
    }

    /// A start dates the messages again, and only requests within an hour of each other are duplicates.
    fn may_split_duplicates(&self) -> bool {
        self.has_requests() && self.tolerance_ms(0) > DRIFT_MAX_MS
    }

    /// A start forgets a short-lived message whose life has ended, and so the notice of its loss. But if compaction has
    /// stored that notice, a start brings the notice back after the running node has forgotten it.
    fn has_chat(&self, topic: usize) -> bool {
        let is_chat = |act: &Acted| matches!(act.does, Does::Chat(it, _) if it == topic);
        self.acts.iter().any(is_chat)
    }

    /// How far a start can move the end of a TTL. It uses the last reading of the publisher's clock, which may have been
    /// held up.
    fn ttl_error_ms(&self) -> u64 {
        let held_up = (0..self.nodes.len()).map(|by| self.held_up_ms(by, self.now));
        TOLERANCE_MS + held_up.max().unwrap_or(0)
    }

    /// Whether the TTL of a value ends about now, or may do so by a wrong clock. This relaxes the comparison of whole
    /// histories, so it allows only for the usual delay of a reading.
    fn is_any_ttl_ending(&self) -> bool {
        let error = self.ttl_error_ms().min(TOLERANCE_MS + HELD_UP_MAX_MS);
        self.acts.iter().any(|act| {
            let ttl_ms = match act.does {
                Does::SetFor(_, ms) | Does::Sessions(_, ms) => ms,
                Does::Heartbeats(_) | Does::Hold(..) => HEARTBEAT_MS,
                _ => return false,
            };
            self.scenario.has_wrong_clock() || (act.at + ttl_ms).abs_diff(self.now) <= error
        })
    }

    fn topic_difference(
        &self,
        topic: Option<usize>,
        before: &TopicAnswers,
        after: &TopicAnswers,
        is_stable: bool,
    ) -> Option<String> {
        let error = Duration::from_millis(self.ttl_error_ms());
        let may_end = |ttl: Duration| ttl <= error || self.scenario.has_wrong_clock();
        let mut values = [(before, after), (after, before)].into_iter().flat_map(|(one, other)| {
            one.values.iter().filter(move |&(key, &(id, ttl))| match other.values.get(key) {
                Some(&(other_id, _)) => id != other_id,
                None => !ttl.is_some_and(may_end),
            })
        });
        if let Some((key, _)) = values.next() {
            let [before, after] = [before, after].map(|it| it.values.get(key));
            return Some(format!("the value of key {key} changes from {before:?} to {after:?}"));
        }
        // In a topic that is at a limit, a value loses its payload at the tick after its TTL has ended.
        let is_stable = is_stable
            && before.values.len() == after.values.len()
            && !(self.is_any_ttl_ending() && after.history.truncated.is_some());
        // So does a preview in any topic. Previews are the changes that subscribers don't get.
        let counts = |id: &&RumorId| {
            !self.is_any_ttl_ending() || before.history.messages.values().any(|it| it == *id)
        };
        let differ = |(one, other): &(&Vec<_>, &Vec<_>)| {
            !one.iter().filter(counts).eq(other.iter().filter(counts))
        };
        let mut revisions = before.revisions.iter().zip(&after.revisions);
        if is_stable && let Some((before, after)) = revisions.find(differ) {
            return Some(format!("the history of a key changes from {before:?} to {after:?}"));
        }
        let may_forget = |topic| {
            let may_be_lost = self.was_removed(topic) || self.may_have_cut_chat(topic);
            self.has_chat(topic) && (after.history.truncated.is_none() || may_be_lost)
        };
        let has_other_notice =
            before.history.truncated.is_some() != after.history.truncated.is_some();
        if is_stable && has_other_notice && !topic.is_some_and(may_forget) {
            let change = if after.history.truncated.is_some() { "appears" } else { "vanishes" };
            return Some(format!("a notice {change}"));
        }
        history_difference(&before.history, &after.history, is_stable)
            .filter(|_| !self.may_split_duplicates())
    }
}

/// A start computes the end of each TTL again, by the last reading of its publisher's clock.
fn moves_an_end(before: &TopicAnswers, after: &TopicAnswers) -> bool {
    [(before, after), (after, before)].into_iter().any(|(one, other)| {
        let mut ended = one.values.iter().filter(|(key, _)| !other.values.contains_key(*key));
        ended.any(|(_, &(_, ttl))| ttl > Some(Duration::from_millis(TOLERANCE_MS)))
    })
}

fn history_difference(before: &History, after: &History, is_stable: bool) -> Option<String> {
    for (one, other, what) in [(before, after, "vanishes"), (after, before, "appears")] {
        let is_reported = |at: u64| !is_stable && other.truncated >= Some(at);
        let mut differing = one.messages.iter().filter(|it| other.messages.get(it.0) != Some(it.1));
        if let Some((at, id)) = differing.find(|it| !is_reported(*it.0)) {
            let notice = other.truncated;
            return Some(format!(
                "{id:?} at position {at} {what}, with the last notice at {notice:?}"
            ));
        }
    }
    None
}
