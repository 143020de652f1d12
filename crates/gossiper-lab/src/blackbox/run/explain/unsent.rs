//! The story of a value that no node sent toward the nodes that lack it.

use std::collections::BTreeSet;

use super::lost::Gap;
use super::rows::Teller;
use super::story::{Need, span};
use super::traffic::{REACTION_MS, Sent, Traffic, is_rule, node, tally};
use super::unstored::LOG_MS;
use crate::text::counted;

const RELAY: &str = "Forward the values from nodes too, to all neighbors except the sender.";
const ADD_ROUNDS: &str =
    "Add periodic rounds, in which a node sends all its values to random peers.";
const FLUSH: &str = "Send waiting values from a timer too, so that the last batch leaves.";
/// A link that carries a value for the first time this shortly before the final reads has a backlog.
const BACKLOG_MS: u64 = 1500;
/// The messages that show where the holder sent the value instead.
const ELSEWHERE_MAX: usize = 3;

impl Teller<'_> {
    pub(super) fn unsent(&mut self, gap: Gap, alike: &[Gap]) {
        let (traffic, Gap { value, link }) = (self.traffic, gap);
        let [from, to] = [link.0, link.1].map(|it| traffic.name(it));
        let since = traffic.receipt(value, link.0).and_then(|it| it.arrived).unwrap_or_default();
        self.story.headline = format!(
            "{from} had value {value} from {} on, and didn't send it to {to}.",
            span(since.ms)
        );
        self.path(value, link.0, |_| String::new());
        let elsewhere = traffic.carriers(value).filter(|it| node(it.from) == Some(link.0));
        for (place, message) in elsewhere.take(ELSEWHERE_MAX).enumerate() {
            self.message(if place == 0 { Need::Helpful } else { Need::Context }, message, "");
        }
        self.faults(link, since.ms, since.ms);
        self.log(link.0, since, LOG_MS);
        let hops =
            |value| traffic.nodes().map(|it| traffic.path(value, it).len()).max().unwrap_or(0);
        let is_relay = |it: &Sent<'_>| {
            let origin = |&value| traffic.run.propagation.origin(value).map(|it| it as usize);
            it.values.iter().any(|value| origin(value) != node(it.from))
        };
        let length = traffic.path(value, link.0).len();
        if is_rule(alike.iter().map(|it| traffic.burst(it.value).len() > 1))
            && let burst @ [first, _, ..] = &traffic.burst(value)[..]
            && let Some((sender, receiver)) = first.link()
        {
            burst.iter().take(ELSEWHERE_MAX).for_each(|it| self.message(Need::Decisive, it, ""));
            self.fact(format!(
                "{} sent {} copies of value {value} to {} at once. The other lost values also went to one peer several times.",
                traffic.name(sender),
                burst.len(),
                traffic.name(receiver)
            ));
        } else if length > 1 && !traffic.between_nodes().any(is_relay) {
            self.fact("Your nodes send only their own clients' values: no node sends on what it gets from a node.");
            self.story.advice.push(RELAY);
        } else if let Some(fanout) = traffic.random_fanout() {
            self.fact(format!(
                "A node sends each value to {} of its choice and then stops, so chance leaves some nodes out.",
                counted(fanout, "peer")
            ));
            self.story.advice.push(ADD_ROUNDS);
        } else if traffic.on(link).next().is_none() {
            self.unused_link(gap);
        } else if length > 2
            && is_rule(alike.iter().map(|it| traffic.path(it.value, it.link.0).len() == length))
            && traffic.values().all(|it| hops(it) <= length)
        {
            self.fact(format!(
                "No value traveled more than {}, and the lost values stopped there.",
                counted(length - 1, "hop")
            ));
        } else {
            self.skipped(gap, alike);
        }
        let to_self = traffic.between_nodes().filter(|it| it.from == it.to).count();
        if to_self > 0 {
            self.fact(format!("Your nodes sent {} to themselves.", counted(to_self, "message")));
        }
    }

    /// Says which peers the nodes do send to.
    fn unused_link(&mut self, Gap { link, .. }: Gap) {
        let traffic = self.traffic;
        let is_used = |link| traffic.on(link).next().is_some();
        let others = traffic.nodes().filter(|&it| it != link.0).take(4);
        for from in [link.0].into_iter().chain(others.filter(|_| !traffic.links.is_empty())) {
            self.fact(format!(
                "In the whole run, {} sent to {}; `topology` gave it {}.",
                traffic.name(from),
                self.names(traffic.nodes().filter(|&to| is_used((from, to)))),
                self.names(traffic.neighbors(from))
            ));
        }
        if !traffic.links.is_empty() && !traffic.nodes().any(|from| is_used((from, link.1))) {
            self.story
                .facts
                .insert(0, format!("No node ever sent {} a value.", traffic.name(link.1)));
        }
    }

    /// Shows the link's messages before and after the value reached the sender.
    fn skipped(&mut self, gap: Gap, alike: &[Gap]) {
        let (traffic, Gap { value, link }) = (self.traffic, gap);
        let [from, to] = [link.0, link.1].map(|it| traffic.name(it));
        let (before, after) = traffic.around(gap);
        let sizes = || traffic.between_nodes().map(|it| it.values.len()).filter(|&it| it > 0);
        let (min, max) = (sizes().min().unwrap_or(0), sizes().max().unwrap_or(0));
        if let Some(before) = before {
            let remark = if after.is_none() { "the last on this link" } else { "" };
            self.message(Need::Decisive, before, remark);
            if before.dropped.is_some() {
                self.faults(link, before.at.ms, before.at.ms);
            }
        }
        let Some(after) = after else {
            let last = before.map(|it| it.at).unwrap_or_default();
            let waiting = traffic.values().filter(|&it| {
                traffic.holds(it, link.0)
                    && !traffic.had(it, link.0, last)
                    && !traffic.holds(it, link.1)
            });
            self.fact(format!(
                "{from} sent {to} no value after {}, although it then got {} that {to} lacks.",
                span(last.ms),
                counted(waiting.count(), "value")
            ));
            let lost = traffic.on(link).rev().take_while(|it| it.dropped.is_some()).count();
            if lost > 0 {
                self.fact(format!(
                    "{from} stopped using this link after {} in a row.",
                    counted(lost, "lost message")
                ));
                self.log(link.0, last, 10 * LOG_MS);
            } else if let Some(stuck) = traffic
                .last_offer(link.0)
                .filter(|it| it.dropped.is_some() && !traffic.had(value, link.0, it.at))
            {
                self.message(Need::Decisive, stuck, "the last to any node");
                self.fact(format!(
                    "After a lost message at {}, {from} never sent any node a value again.",
                    span(stuck.at.ms)
                ));
            } else if min > 1 {
                self.fact(format!("No batch of any node left with fewer than {min} values."));
                self.story.advice.push(FLUSH);
            } else if max > 1 && is_rule(traffic.on(link).map(|it| traffic.trigger(it).is_some())) {
                self.fact(format!("{from}'s batches left only at moments when a request arrived."));
                self.story.advice.push(FLUSH);
            } else {
                self.fact(format!(
                    "Until then, the link had carried {}.",
                    counted(traffic.on(link).count(), "message")
                ));
            }
            return;
        };
        self.message(Need::Decisive, after, &format!("the next, without {value}"));
        let is_full = |it: &Gap| traffic.around(*it).1.is_some_and(|it| it.values.len() == max);
        let is_cut = |it: &Gap| traffic.around(*it).0.is_some_and(|it| it.dropped.is_some());
        let is_overtaken = |it: &Gap| {
            traffic.around(*it).0.is_some_and(|before| before.values.iter().any(|&v| v > it.value))
        };
        let is_backlog = |it: &&Sent<'_>| it.at.ms + BACKLOG_MS > traffic.final_reads().ms;
        if let Some(last) =
            traffic.on(link).rfind(|it| it.repeated < it.values.len()).filter(is_backlog)
        {
            self.message(Need::Decisive, last, "sent for the first time");
            self.fact(format!("At the final reads, {from} was still working off earlier values, with at most {max} in a message."));
            self.links();
        } else if max > 1 && is_rule(alike.iter().map(is_full)) {
            self.fact(format!("No message had more than {max} values, and the lost values were left out of such full messages."));
        } else if is_rule(alike.iter().map(|&it| traffic.crossing_reply(it).is_some()))
            && let Some(reply) = traffic.crossing_reply(gap)
        {
            let at = reply.arrived.unwrap_or_default().ms;
            self.message(Need::Decisive, reply, &format!("arrives at {at} ms"));
            self.fact("The lost values reached their senders while an earlier message awaited its acknowledgement. After that acknowledgement, they were never sent.");
        } else if is_rule(alike.iter().map(is_cut)) {
            self.fact("The lost values reached their senders while earlier messages on the link were being lost.");
            let waiting = traffic.on(link).filter(|it| it.at <= after.at).rev().skip(1);
            let waiting = waiting.take_while(|it| it.dropped.is_some()).flat_map(|it| &it.values);
            self.fact(format!(
                "Here, those messages had {}.",
                counted(waiting.collect::<BTreeSet<_>>().len(), "different value")
            ));
        } else if is_rule(alike.iter().map(is_overtaken)) {
            self.fact("The lost values reached their senders after those had sent a higher value on the link.");
        }
        let sent: usize = traffic.on(link).map(|it| it.values.len() - it.repeated).sum();
        self.fact(format!("{from} did send {to} {}.", counted(sent, "other value")));
        if let Some(receipt) = traffic.receipt(value, link.0) {
            let is_alike = |it: &Sent<'_>| {
                (it.kind, it.link().is_some()) == (receipt.kind, receipt.link().is_some())
            };
            let mut sent = traffic.on(link).flat_map(|it| &it.values);
            if !sent.any(|&it| traffic.receipt(it, link.0).is_some_and(is_alike)) {
                let sender = if receipt.link().is_some() { "node" } else { "client" };
                self.fact(format!(
                    "None of those had come like value {value}, in a {sender}'s `{}`.",
                    crate::text::cut(receipt.kind, 20)
                ));
            }
        }
    }
}

impl<'a> Traffic<'a> {
    /// Of a value's first messages, which left together, those on the only link that has several.
    fn burst(&self, value: u32) -> Vec<&Sent<'a>> {
        let Some(first) = self.carriers(value).next() else { return Vec::new() };
        let together = || {
            let early =
                self.carriers(value).take_while(|it| it.at.ms < first.at.ms + REACTION_MS / 2);
            early.filter(|it| it.from == first.from && it.values == first.values)
        };
        match tally(together().map(Sent::link))[..] {
            [(link, _)] | [(link, _), (_, 1), ..] => {
                together().filter(|it| it.link() == link).collect()
            }
            // A node that repeats itself to several peers does that on purpose.
            _ => Vec::new(),
        }
    }

    fn last_offer(&self, from: usize) -> Option<&Sent<'a>> {
        self.messages.iter().rfind(|it| node(it.from) == Some(from) && !it.values.is_empty())
    }

    /// The link's last message with values before the value reached the sender, and its next one.
    fn around(&self, Gap { value, link }: Gap) -> (Option<&Sent<'a>>, Option<&Sent<'a>>) {
        let offers = || self.on(link).filter(|it| !it.values.is_empty());
        let is_later = |it: &&Sent<'_>| self.had(value, link.0, it.at);
        (offers().rfind(|it| !is_later(it)), offers().find(is_later))
    }

    /// The reply to an earlier message that arrived while the value waited for the next message.
    fn crossing_reply(&self, gap: Gap) -> Option<&Sent<'a>> {
        let has_value = |at| self.had(gap.value, gap.link.0, at);
        let next = self.around(gap).1;
        let mut replies =
            self.on(gap.link).filter(|it| !has_value(it.at)).filter_map(|it| self.answer(it));
        replies.find(|it| {
            it.arrived.is_some_and(|at| has_value(at) && next.is_none_or(|it| at < it.at))
        })
    }

    /// The number of peers that a node sends its clients' values to, if that number is fixed and
    /// the peers change from value to value.
    fn random_fanout(&self) -> Option<usize> {
        let mut peers = vec![BTreeSet::new(); self.nodes().len()];
        let mut counts = Vec::new();
        for value in self.values() {
            let Some(origin) = self.run.propagation.origin(value) else { continue };
            let links =
                self.carriers(value).filter_map(Sent::link).filter(|it| it.0 == origin as usize);
            let links: Vec<_> = links.collect();
            counts.push(links.len());
            peers[origin as usize].extend(links);
        }
        let fanout = counts.iter().copied().max()?;
        let choosing = peers.iter().filter(|it| it.len() > fanout).count();
        (choosing * 2 > peers.len() && is_rule(counts.iter().map(|&it| it == fanout)))
            .then_some(fanout)
    }
}
