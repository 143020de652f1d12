//! The story of a value whose messages were all lost: when the sender last tried, and what the tries
//! for all such values have in common.
//!
//! The messages can't show whether a node has given up, or is only waiting longer than the run lasts.

use std::collections::{BTreeMap, BTreeSet};

use super::diagnoses;
use super::lost::Gap;
use super::rows::Teller;
use super::statistics::{is_rule, median, sample, tally};
use super::story::{Need, span};
use super::traffic::{REACTION_MS, Sent, Traffic};
use crate::text::counted;

const RETRY: &str = "Send a value again until that receiver has acknowledged that value, and never pause \
                     for more than a few seconds between two tries.";
const USE_A_TIMER: &str = "Resend from a timer, which also runs when no request arrives.";
/// A node that gives up logs that after one more timeout, and few programs wait longer than this for an answer.
const LOG_MS: u64 = 3000;
/// A pause has grown if it is this many times the first one. Jitter of ±50 % alone can triple a pause.
const GROWTH_MIN: u64 = 4;

impl Teller<'_> {
    pub(super) fn abandoned(&mut self, gap @ Gap { value, .. }: Gap, alike: &[Gap]) {
        let traffic = self.traffic;
        let [from, to] = traffic.names_of(gap);
        let tries = traffic.tries(gap);
        let (Some(&first), Some(&last)) = (tries.first(), tries.last()) else { return };
        self.path(value, gap.from);
        self.show_tries(&tries);
        let fault = self.faults(gap.link(), first.at.ms, last.at.ms + traffic.latency_ms() + 1);
        self.log(gap.from, last.at, LOG_MS);
        let when = match fault.filter(|fault| fault.end_ms >= last.at.ms) {
            Some(fault) => {
                format!("{} before the {} ended", span(fault.end_ms - last.at.ms), fault.noun)
            }
            None => format!("at {}", span(last.at.ms)),
        };
        self.story.headline = match tries.len() {
            _ if last.dropped.is_none() => {
                format!("{from} sent value {value} to {to} too late for the final reads.")
            }
            1 => format!("{from} sent value {value} to {to} only once, {when}."),
            _ => format!("{from} last tried to send value {value} to {to} {when}."),
        };
        if last.dropped.is_some() && !self.diagnose(diagnoses::RETRY_TRIGGERS, gap, alike) {
            self.story.advice.push(RETRY);
            self.growing_pauses(&tries);
            self.diagnose(diagnoses::ENDED_TRIES, gap, alike);
        }
        self.show_later_messages(gap, last);
    }

    /// Shows the first tries, whose times give the pauses, and the last one.
    fn show_tries(&mut self, tries: &[&Sent<'_>]) {
        for (message, number) in tries.iter().zip(1..) {
            match number {
                1 if tries.len() == 1 => self.message(Need::Decisive, message, "the only try"),
                1 => self.message(Need::Decisive, message, ""),
                _ if number == tries.len() => {
                    self.message(Need::Decisive, message, &format!("try {number}, the last"));
                }
                2 => self.message(Need::Helpful, message, "try 2"),
                3 => self.message(Need::Context, message, "try 3"),
                _ => {}
            }
        }
    }

    /// Shows whether the link has worked again after the value's `last` try.
    fn show_later_messages(&mut self, gap @ Gap { value, .. }: Gap, last: &Sent<'_>) {
        let [from, to] = self.traffic.names_of(gap);
        let later: Vec<_> =
            self.traffic.on(gap.link()).filter(|message| message.at > last.at).collect();
        let arrived: Vec<_> = later.iter().filter(|message| message.arrived.is_some()).collect();
        if let Some(message) = arrived.first() {
            self.message(Need::Helpful, message, &format!("arrives, without {value}"));
            self.answer(Need::Context, message);
            let count = counted(arrived.len(), "later message");
            self.fact(format!("{to} got {count} from {from}, all without value {value}."));
        } else if last.dropped.is_some() {
            let at = later.last().map_or(last.at, |message| message.at);
            self.fact(format!("{from} sent {to} no value at all after {}.", span(at.ms)));
        }
        if let Some(next) = later.first() {
            self.message(Need::Context, next, &format!("without {value}"));
        }
    }

    fn growing_pauses(&mut self, tries: &[&Sent<'_>]) {
        let mut pauses = tries.windows(2).map(|pair| pair[1].at.ms - pair[0].at.ms);
        if let (Some(first), Some(longest)) = (pauses.next(), pauses.max())
            && longest >= GROWTH_MIN * first.max(REACTION_MS)
        {
            self.fact(format!(
                "The pauses between the tries grew from {} to {}.",
                span(first),
                span(longest)
            ));
        }
    }
}

/// A sort of request. A client's `broadcast` is another sort than a node's.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct Sort {
    is_from_node: bool,
    kind: String,
}

impl Sort {
    fn of(request: &Sent<'_>) -> Self {
        Self { is_from_node: request.link().is_some(), kind: request.short_kind() }
    }
}

/// Finds nodes whose repeats all followed requests, and ended with those requests.
pub(super) fn resends_on_requests(teller: &mut Teller<'_>, gap: Gap, _: &[Gap]) -> bool {
    let traffic = teller.traffic;
    let Some(last) = traffic.tries(gap).pop() else { return false };
    let repeats = || traffic.between_nodes().filter(|message| message.repeated > 0);
    let triggers: Vec<&Sent<'_>> = repeats().filter_map(|repeat| traffic.trigger(repeat)).collect();
    let sorts = tally(triggers.iter().map(|request| Sort::of(request)));
    // A sort of request with less than a tenth of the most frequent one has preceded its repeats by chance.
    let common = sorts.iter().filter(|sort| sort.times * 10 >= sorts[0].times);
    let common: Vec<&Sort> = common.map(|sort| &sort.item).collect();
    let could_trigger = |request: &&Sent<'_>| {
        request.at.ms < traffic.final_reads().ms && common.contains(&&Sort::of(request))
    };
    let Some(request) = traffic.inbox(gap.from).rfind(could_trigger) else { return false };
    let is_later_repeat = |message: &Sent<'_>| {
        message.at > last.at && message.arrived.is_some() && message.repeated > 0
    };
    // Timers of neighbors tick together, so only requests of clients prove a dependence.
    let has_clients = common.iter().any(|sort| !sort.is_from_node);
    if traffic.on(gap.link()).any(is_later_repeat)
        || !has_clients
        || !is_rule(repeats().map(|repeat| traffic.trigger(repeat).is_some()))
    {
        return false;
    }
    teller.message(Need::Decisive, request, "the last such request");
    if let Some(trigger) = traffic.trigger(last) {
        teller.message(Need::Helpful, trigger, "");
    }
    let kinds: BTreeSet<_> = common.iter().map(|sort| format!("`{}`", sort.kind)).collect();
    teller.fact(format!(
            "Your nodes resend only when a request arrives: {} of {} repeats directly followed a {}. {} got its last one at {}.",
            triggers.len(),
            repeats().count(),
            Vec::from_iter(kinds).join(" or "),
            traffic.name(gap.from),
            span(request.at.ms)
        ));
    teller.story.advice.push(USE_A_TIMER);
    true
}

/// Finds nodes that have no retries, or that take any peer's acknowledgement for that of all peers.
pub(super) fn never_repeats(teller: &mut Teller<'_>, gap: Gap, _: &[Gap]) -> bool {
    let traffic = teller.traffic;
    if traffic.between_nodes().any(|message| message.repeated > 0) {
        return false;
    }
    if let Some(other) = traffic.acknowledged_sibling(gap.value, traffic.tries(gap)[0]) {
        teller.message(Need::Helpful, other, "arrives at another peer");
        teller.answer(Need::Helpful, other);
    }
    teller.fact("No node ever sent a value twice to the same node.");
    true
}

/// Finds lost values that had one try, although the nodes repeated others. Says so if those others lacked any acknowledgement.
pub(super) fn tries_once(teller: &mut Teller<'_>, gap: Gap, alike: &[Gap]) -> bool {
    let traffic = teller.traffic;
    let had_one_try = || alike.iter().map(|&gap| traffic.tries(gap).len() == 1);
    if !is_rule(had_one_try()) && !had_one_try().all(|is_so| is_so) {
        return false;
    }
    let retried: Vec<(u32, &Sent<'_>)> = sample(traffic.values())
        .flat_map(|value| {
            traffic.retried_losses(value).into_iter().map(move |first| (value, first))
        })
        .collect();
    let had_no_sibling =
        retried.iter().map(|&(value, first)| traffic.acknowledged_sibling(value, first).is_none());
    if let Some(other) = traffic.acknowledged_sibling(gap.value, traffic.tries(gap)[0])
        && is_rule(had_no_sibling)
    {
        teller.message(Need::Decisive, other, "arrives");
        teller.answer(Need::Decisive, other);
        teller.fact("Your nodes resent a lost value only while no other peer had acknowledged it.");
    }
    true
}

/// Finds nodes that clear everything that a peer is owed when one acknowledgement arrives.
pub(super) fn ends_at_another_acknowledgement(
    teller: &mut Teller<'_>,
    gap: Gap,
    alike: &[Gap],
) -> bool {
    let traffic = teller.traffic;
    let is_common = is_rule(alike.iter().map(|&gap| traffic.ending_reply(gap).is_some()));
    let Some((request, reply)) = traffic.ending_reply(gap).filter(|_| is_common) else {
        return false;
    };
    teller.message(Need::Decisive, request, &format!("arrives, without {}", gap.value));
    teller.message(Need::Decisive, reply, "the tries end here");
    teller.fact(
        "The tries ended as soon as the receiver acknowledged another message, without the value.",
    );
    true
}

/// Finds nodes that count their tries, or that have a deadline.
pub(super) fn tries_equally_often(teller: &mut Teller<'_>, gap: Gap, alike: &[Gap]) -> bool {
    let counts = teller.traffic.counts_of_tries(alike);
    let usual = median(counts.iter().copied()).unwrap_or(1);
    // A deadline lets the count vary with the phase of the timer.
    let is_close = |count: &usize| count.abs_diff(usual) <= usual / 8;
    if usual == 1 || !is_rule(counts.iter().map(is_close)) {
        return false;
    }
    let tries = teller.traffic.tries(gap);
    teller.fact(format!(
        "Of {} examined lost values, {} got exactly {usual} tries. Here, the tries took {}.",
        counts.len(),
        counts.iter().filter(|&&count| count == usual).count(),
        span(tries[tries.len() - 1].at.ms - tries[0].at.ms)
    ));
    true
}

/// Finds nodes that keep only their newest values for a peer.
pub(super) fn keeps_a_window(teller: &mut Teller<'_>, _: Gap, alike: &[Gap]) -> bool {
    let newer: Vec<usize> = alike.iter().map(|&gap| teller.traffic.newer_values(gap)).collect();
    let window = newer.iter().copied().max().unwrap_or(0);
    // A value's last try may come shortly before the newer value that pushes it out, so most counts are only near the window.
    let is_near_window = median(newer).is_some_and(|usual| usual >= window * 3 / 4);
    if alike.len() < 3 || !is_near_window {
        return false;
    }
    teller.fact(format!(
        "No value that got stuck like this was tried again after its sender had sent {}.",
        counted(window + 1, "newer value")
    ));
    true
}

impl<'a> Traffic<'a> {
    fn counts_of_tries(&self, gaps: &[Gap]) -> Vec<usize> {
        gaps.iter().map(|&gap| self.tries(gap).len()).collect()
    }

    /// A value's first message on each link on which that message was lost, and then repeated.
    fn retried_losses(&self, value: u32) -> Vec<&Sent<'a>> {
        let mut links: BTreeMap<_, Vec<_>> = BTreeMap::new();
        self.carriers(value)
            .for_each(|message| links.entry(message.link()).or_default().push(message));
        let retried =
            links.into_values().filter(|tries| tries.len() > 1 && tries[0].dropped.is_some());
        retried.map(|tries| tries[0]).collect()
    }

    /// An acknowledged message with the value that the same node sent no later than its `first` try.
    fn acknowledged_sibling(&self, value: u32, first: &Sent<'_>) -> Option<&Sent<'a>> {
        let mut early =
            self.carriers(value).take_while(|other| other.at.ms <= first.at.ms + REACTION_MS);
        early.find(|other| other.from == first.from && self.answer(other).is_some())
    }

    /// The number of values that the link first carried between a value's first and last try.
    fn newer_values(&self, gap: Gap) -> usize {
        let tries = self.tries(gap);
        let (first, last) = (tries[0].at, tries[tries.len() - 1].at);
        let between =
            self.on(gap.link()).filter(|message| first < message.at && message.at <= last);
        between.map(Sent::new_on_link).sum()
    }

    /// Another message on the link, and its reply, if that reply came before the value's next try was due.
    fn ending_reply(&self, gap: Gap) -> Option<(&Sent<'a>, &Sent<'a>)> {
        let last = *self.tries(gap).last()?;
        let pause_before =
            |repeat: &Sent<'_>| Some(repeat.at.ms - self.messages[repeat.previous?].at.ms);
        let due = last.at.ms + median(self.on(gap.link()).filter_map(pause_before))? + REACTION_MS;
        let mut answered =
            self.on(gap.link()).filter_map(|request| Some((request, self.answer(request)?)));
        answered.find(|(_, reply)| reply.arrived.is_some_and(|at| last.at < at && at.ms <= due))
    }
}
