//! The story of a value that no node sent toward the nodes that lack it.

use std::collections::BTreeSet;
use std::convert::identity;

use super::diagnoses;
use super::lost::Gap;
use super::rows::{REACTION_LOG_MS, Teller};
use super::statistics::{is_rule, tally};
use super::story::{Need, span};
use super::traffic::{REACTION_MS, Sent, Traffic, node};
use crate::text::counted;

const RELAY: &str = "Forward the values from nodes too, to all neighbors except the sender.";
const ADD_ROUNDS: &str =
    "Add periodic rounds, in which a node sends all its values to random peers.";
const FLUSH: &str = "Send waiting values from a timer too, so that the last batch leaves.";
/// The clients have long been silent by the final reads. So a link that still carries a value for the first time
/// this shortly before, which allows for a timer of a second, has a backlog.
const BACKLOG_MS: u64 = 1500;
/// The messages that show where the holder sent the value instead.
const ELSEWHERE_MAX: usize = 3;
/// Besides the holder, so many nodes show which peers they use. That is all nodes in challenges 3b and 3c.
const OTHER_NODES_MAX: usize = 4;

impl Teller<'_> {
    pub(super) fn unsent(&mut self, gap @ Gap { value, .. }: Gap, alike: &[Gap]) {
        let traffic = self.traffic;
        let [from, to] = traffic.names_of(gap);
        let since = traffic.arrival(value, gap.from).unwrap_or_default();
        self.story.headline = format!(
            "{from} had value {value} from {} on, and didn't send it to {to}.",
            span(since.ms)
        );
        self.path(value, gap.from);
        let elsewhere =
            traffic.carriers(value).filter(|message| node(message.from) == Some(gap.from));
        for (place, message) in elsewhere.take(ELSEWHERE_MAX).enumerate() {
            self.message(if place == 0 { Need::Helpful } else { Need::Context }, message, "");
        }
        self.faults(gap.link(), since.ms, since.ms);
        self.log(gap.from, since, REACTION_LOG_MS);
        if !self.diagnose(diagnoses::UNSENT, gap, alike) {
            self.show_link(gap, alike);
        }
        let to_self = traffic.between_nodes().filter(|message| message.from == message.to).count();
        if to_self > 0 {
            self.fact(format!("Your nodes sent {} to themselves.", counted(to_self, "message")));
        }
    }

    /// Shows the link's last message with values before the value reached the sender, and its next one.
    fn show_link(&mut self, gap @ Gap { value, .. }: Gap, alike: &[Gap]) {
        let traffic = self.traffic;
        let offers = || traffic.on(gap.link()).filter(|message| !message.values.is_empty());
        // A node may send its earlier values just as this value arrives. The link is silent if nothing follows that.
        let receipt = traffic.receipt(value, gap.from);
        let is_reaction = |last| receipt.is_some_and(|receipt| traffic.may_react(last, receipt));
        let goes_on = !offers().next_back().is_some_and(is_reaction);
        let is_later = |message: &&Sent<'_>| goes_on && traffic.had(value, gap.from, message.at);
        let (before, after) =
            (offers().rfind(|message| !is_later(message)), offers().find(is_later));
        if let Some(before) = before {
            let remark = if after.is_none() { "the last on this link" } else { "" };
            self.message(Need::Decisive, before, remark);
            if before.dropped.is_some() {
                self.faults(gap.link(), before.at.ms, before.at.ms);
            }
        }
        match after {
            Some(after) => self.passed_over(gap, alike, after),
            None => self.fell_silent(gap, alike, before),
        }
    }

    /// The link carried no value after its `last` message with values, if there was one. Perhaps the last batch never left.
    fn fell_silent(&mut self, gap: Gap, alike: &[Gap], last: Option<&Sent<'_>>) {
        let traffic = self.traffic;
        let [from, to] = traffic.names_of(gap);
        let is_earlier = |value, last: &Sent<'_>| {
            traffic
                .receipt(value, gap.from)
                .is_some_and(|receipt| !traffic.may_react(last, receipt))
        };
        let is_waiting = |&value: &u32| {
            traffic.holds(value, gap.from)
                && !last.is_some_and(|last| last.values.contains(&value) || is_earlier(value, last))
                && !traffic.holds(value, gap.to)
        };
        let waiting = counted(traffic.values().filter(is_waiting).count(), "value");
        self.fact(match last {
            Some(last) => format!(
                "{from} sent {to} no value after {}, although from then on it got {waiting} that {to} lacks.",
                span(last.at.ms)
            ),
            None => format!("{from} never sent {to} a value, although it got {waiting} that {to} lacks."),
        });
        if !self.diagnose(diagnoses::SILENT_LINK, gap, alike) {
            let messages = counted(traffic.on(gap.link()).count(), "message");
            self.fact(format!("In the whole run, {from} sent {to} {messages}."));
        }
    }

    /// The link went on with other values, beginning with the message `after`.
    fn passed_over(&mut self, gap: Gap, alike: &[Gap], after: &Sent<'_>) {
        let traffic = self.traffic;
        let [from, to] = traffic.names_of(gap);
        self.message(Need::Decisive, after, &format!("the next, without {}", gap.value));
        self.diagnose(diagnoses::BUSY_LINK, gap, alike);
        let others: usize = traffic.on(gap.link()).map(Sent::new_on_link).sum();
        self.fact(format!("{from} did send {to} {}.", counted(others, "other value")));
    }
}

/// Finds nodes whose last batch never left, because a batch leaves only when it is full, or when a request arrives.
pub(super) fn keeps_the_last_batch(teller: &mut Teller<'_>, gap: Gap, _: &[Gap]) -> bool {
    let traffic = teller.traffic;
    // After a lost message, the rows show that the link was given up, which no timer would cure.
    if traffic.on(gap.link()).next_back().is_some_and(|last| last.dropped.is_some()) {
        return false;
    }
    let (smallest, largest) = traffic.batch_sizes();
    let is_triggered = |batch: &Sent<'_>| traffic.trigger(batch).is_some();
    let on_link = || traffic.on(gap.link()).map(is_triggered);
    let on_all_links = || traffic.links.keys().flat_map(|&link| traffic.on(link)).map(is_triggered);
    // The link may have too few batches for a rule, but all nodes run the same program.
    let follow_requests =
        || is_rule(on_link()) || on_link().all(identity) && is_rule(on_all_links());
    if smallest > 1 {
        teller.fact(format!("No batch of any node left with fewer than {smallest} values."));
    } else if largest > 1 && follow_requests() {
        let from = traffic.name(gap.from);
        teller.fact(format!("{from}'s batches left only at moments when a request arrived."));
    } else {
        return false;
    }
    teller.story.advice.push(FLUSH);
    true
}

/// Finds nodes that send their values more slowly than those arrive.
pub(super) fn has_a_backlog(teller: &mut Teller<'_>, gap: Gap, _: &[Gap]) -> bool {
    let traffic = teller.traffic;
    let last_new = traffic.on(gap.link()).rfind(|message| message.new_on_link() > 0);
    let Some(last) = last_new.filter(|last| last.at.ms + BACKLOG_MS > traffic.final_reads().ms)
    else {
        return false;
    };
    teller.message(Need::Decisive, last, "sent for the first time");
    let (from, (_, largest)) = (traffic.name(gap.from), traffic.batch_sizes());
    teller.fact(format!(
        "At the final reads, {from} was still working off earlier values, with at most {largest} in a message."
    ));
    teller.links();
    true
}

/// Finds a loop over the peers that sends every copy to the same one, as a closure does that shares the loop's variable.
pub(super) fn copies_go_to_one_peer(
    teller: &mut Teller<'_>,
    Gap { value, .. }: Gap,
    alike: &[Gap],
) -> bool {
    let traffic = teller.traffic;
    let burst = traffic.burst(value);
    let is_common = is_rule(alike.iter().map(|gap| traffic.burst(gap.value).len() > 1));
    let Some((sender, receiver)) = burst.get(1).and_then(|copy| copy.link()).filter(|_| is_common)
    else {
        return false;
    };
    burst.iter().take(ELSEWHERE_MAX).for_each(|copy| teller.message(Need::Decisive, copy, ""));
    teller.fact(format!(
        "{} sent {} copies of value {value} to {} at once. The other lost values also went to one peer several times.",
        traffic.name(sender),
        burst.len(),
        traffic.name(receiver)
    ));
    true
}

/// Finds nodes that send their clients' values to their neighbors, and nothing further.
pub(super) fn never_relays(teller: &mut Teller<'_>, gap: Gap, _: &[Gap]) -> bool {
    let traffic = teller.traffic;
    let is_relay = |message: &Sent<'_>| {
        message.values.iter().any(|&value| traffic.origin(value) != node(message.from))
    };
    if traffic.hop_count(gap.value, gap.from) == 0 || traffic.between_nodes().any(is_relay) {
        return false;
    }
    teller.fact("Your nodes send only their own clients' values: no node sends on what it gets from a node.");
    teller.story.advice.push(RELAY);
    true
}

/// Finds nodes that solve the fanout task, which misses some nodes.
pub(super) fn pushes_to_random_peers(teller: &mut Teller<'_>, _: Gap, _: &[Gap]) -> bool {
    let Some(fanout) = teller.traffic.random_fanout() else { return false };
    teller.fact(format!(
        "A node sends each value to {} of its choice and then stops, so chance leaves some nodes out.",
        counted(fanout, "peer")
    ));
    teller.story.advice.push(ADD_ROUNDS);
    true
}

/// Finds a tree of the nodes' own that lacks a link. Says which peers the nodes do send to.
pub(super) fn leaves_the_link_unused(teller: &mut Teller<'_>, gap: Gap, _: &[Gap]) -> bool {
    let traffic = teller.traffic;
    let is_used = |link| traffic.on(link).next().is_some();
    if is_used(gap.link()) {
        return false;
    }
    let has_messages = !traffic.links.is_empty();
    let others =
        traffic.nodes().filter(|&node| has_messages && node != gap.from).take(OTHER_NODES_MAX);
    for from in [gap.from].into_iter().chain(others) {
        teller.fact(format!(
            "In the whole run, {} sent to {}; `topology` gave it {}.",
            traffic.name(from),
            teller.names(traffic.nodes().filter(|&to| is_used((from, to)))),
            teller.names(traffic.neighbors(from))
        ));
    }
    if has_messages && !traffic.nodes().any(|from| from != gap.to && is_used((from, gap.to))) {
        let other = if is_used((gap.to, gap.to)) { "other " } else { "" };
        teller
            .story
            .facts
            .insert(0, format!("No {other}node ever sent {} a value.", traffic.name(gap.to)));
    }
    true
}

/// Finds a time to live that is shorter than the longest path. [`never_relays`] covers a single hop.
pub(super) fn limits_the_hops(teller: &mut Teller<'_>, gap: Gap, alike: &[Gap]) -> bool {
    let traffic = teller.traffic;
    let limit = traffic.hop_count(gap.value, gap.from);
    let stays_within = |value| traffic.nodes().all(|node| traffic.hop_count(value, node) <= limit);
    let is_limit = limit > 1
        && is_rule(alike.iter().map(|gap| traffic.hop_count(gap.value, gap.from) == limit))
        && traffic.values().all(stays_within);
    if is_limit {
        let hops = counted(limit, "hop");
        teller.fact(format!(
            "No value traveled more than {hops}, and the lost values stopped there."
        ));
    }
    is_limit
}

impl<'a> Traffic<'a> {
    /// The messages between nodes on the path that first brought a value to a node.
    fn hop_count(&self, value: u32, node: usize) -> usize {
        self.path(value, node).len().saturating_sub(1)
    }

    /// The fewest and the most values in a message that has any.
    fn batch_sizes(&self) -> (usize, usize) {
        let sizes =
            || self.between_nodes().map(|message| message.values.len()).filter(|&size| size > 0);
        (sizes().min().unwrap_or(0), sizes().max().unwrap_or(0))
    }

    /// Of a value's first messages, which left together, those on the only link that has several.
    fn burst(&self, value: u32) -> Vec<&Sent<'a>> {
        let Some(first) = self.carriers(value).next() else { return Vec::new() };
        // One loop sends its copies faster than any node reacts to an answer.
        let early = self
            .carriers(value)
            .take_while(|message| message.at.ms < first.at.ms + REACTION_MS / 2);
        let mut together: Vec<_> = early
            .filter(|message| message.from == first.from && message.values == first.values)
            .collect();
        let links = tally(together.iter().map(|message| message.link()));
        // A node that repeats itself to several peers does that on purpose.
        let is_only_link = links.get(1).is_none_or(|second| second.times == 1);
        together.retain(|message| is_only_link && message.link() == links[0].item);
        together
    }

    /// The number of peers that a node sends its clients' values to, if that number is fixed, and most nodes
    /// change those peers from value to value.
    fn random_fanout(&self) -> Option<usize> {
        let mut peers = vec![BTreeSet::new(); self.nodes().len()];
        let mut fanouts = Vec::new();
        for value in self.values() {
            let Some(origin) = self.origin(value) else { continue };
            let links = self.carriers(value).filter_map(Sent::link);
            let chosen: Vec<usize> =
                links.filter_map(|(from, to)| (from == origin).then_some(to)).collect();
            fanouts.push(chosen.len());
            peers[origin].extend(chosen);
        }
        let fanout = fanouts.iter().copied().max()?;
        let choosing = peers.iter().filter(|all| all.len() > fanout).count();
        let is_fixed = is_rule(fanouts.iter().map(|&own| own == fanout));
        (choosing * 2 > peers.len() && is_fixed).then_some(fanout)
    }
}
