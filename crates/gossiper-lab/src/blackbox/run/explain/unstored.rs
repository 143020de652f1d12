//! The stories of a value that reached a node, and that the node's last read lacks.

use super::lost::{EXAMINED_MAX, Gap};
use super::rows::Teller;
use super::story::Need;
use super::traffic::{Sent, is_rule};
use crate::text::{counted, cut};

/// A node logs its complaint about a message within this many ms.
pub(super) const LOG_MS: u64 = 300;

impl Teller<'_> {
    /// The value arrived, and no read ever showed it.
    pub(super) fn unstored(&mut self, Gap { value, link }: Gap, alike: &[Gap]) {
        let traffic = self.traffic;
        let Some(receipt) = traffic.receipt(value, link.1) else { return };
        let (to, kind) = (traffic.name(link.1), cut(receipt.kind, 20));
        // The values that messages of this type brought, each with its receiver.
        let all = traffic.values().flat_map(|value| traffic.nodes().map(move |to| (value, to)));
        let all = all.filter(|&(value, to)| {
            traffic
                .receipt(value, to)
                .is_some_and(|it| it.kind == receipt.kind && it.link().is_some())
        });
        let (stored, ignored): (Vec<_>, Vec<_>) =
            all.partition(|&(value, to)| traffic.holds(value, to));
        let separates = |test: &dyn Fn(u32, usize) -> bool| {
            let step = stored.len().div_ceil(EXAMINED_MAX).max(1);
            let stored = stored.iter().step_by(step).filter(|it| it.0 != 0);
            alike.iter().all(|it| test(it.value, it.link.1))
                && is_rule(stored.map(|&(value, to)| !test(value, to)))
        };
        let earlier = |value, to| {
            traffic.inbox(to).take_while(move |it| {
                it.arrived < traffic.receipt(value, to).and_then(|it| it.arrived)
            })
        };
        let higher =
            |value, to| earlier(value, to).find(|it| it.values.iter().any(|&it| it > value));
        let same_id = |value, to| {
            let receipt = traffic.receipt(value, to).filter(|it| it.msg_id.is_some())?;
            earlier(value, to).find(|it| it.msg_id == receipt.msg_id && it.kind == receipt.kind)
        };
        let has = |value, to, test: fn(&Sent<'_>, u32) -> bool| {
            traffic.receipt(value, to).is_some_and(|it| test(it, value))
        };
        let mut witness = None;
        if separates(&|value, to| same_id(value, to).is_some()) {
            (self.shows_ids, witness) = (true, same_id(value, link.1));
            self.fact("The ignored values came with a `msg_id` that the node had seen in another message.");
        } else if separates(&|value, to| higher(value, to).is_some()) {
            witness = higher(value, link.1);
            self.fact("The ignored values arrived after a higher value. The stored values came in ascending order.");
        } else if separates(&|value, to| {
            has(value, to, |it, value| it.values.first() != Some(&value))
        }) {
            self.fact("Your nodes stored only the first value of a message.");
        } else if separates(&|value, to| {
            has(value, to, |it, value| it.values.last() == Some(&value))
        }) {
            self.fact("The ignored values were the last ones in their messages.");
        } else if separates(&|value, to| has(value, to, |it, _| it.fresh < it.values.len())) {
            self.fact("The ignored values came together with a value that the node already had.");
        }
        if let Some(witness) = witness {
            self.message(Need::Decisive, witness, "arrives earlier");
        }
        self.message(Need::Decisive, receipt, "arrives");
        self.path(value, link.0, |_| String::new());
        self.answer(Need::Decisive, receipt);
        self.faults(
            link,
            traffic.tries(value, link).first().map_or(0, |it| it.at.ms),
            receipt.at.ms,
        );
        self.log(link.1, receipt.arrived.unwrap_or_default(), LOG_MS);
        self.fact(format!(
            "Messages of the type `{kind}` brought nodes {}, and reads show {} of them.",
            counted(stored.len() + ignored.len(), "new value"),
            if stored.is_empty() { "none".to_owned() } else { stored.len().to_string() }
        ));
        if !stored.is_empty() && stored.iter().all(|it| it.0 == 0) {
            self.fact("Only value 0 was stored, and 0 is also what Go reads from a missing field.");
        }
        match traffic.answer(receipt) {
            Some(answer) if answer.kind == "error" => {
                self.fact(format!("{to} answered {}", cut(answer.body, 170)));
            }
            None if self.story.log.1.is_empty() => {
                self.fact(format!("{to} neither answered that message nor logged a complaint."));
            }
            _ => {}
        }
        self.story.headline =
            format!("{to} got value {value} in a `{kind}`, but its reads never return that value.");
    }

    /// The node had the value. Shows the reads between which the value vanished.
    pub(super) fn forgotten(&mut self, value: u32, holder: usize) {
        let traffic = self.traffic;
        let (name, transcript) = (traffic.name(holder), &traffic.run.transcript);
        let reads = &transcript.reads[holder];
        let receipt = traffic.receipt(value, holder);
        let arrived = receipt.and_then(|it| it.arrived).unwrap_or_default();
        let read = |place: usize| reads.get(place).map(|&(at, count)| (traffic.time(at), count));
        let last = transcript.last_read_with(holder, value);
        let next =
            last.map_or(reads.partition_point(|it| traffic.time(it.0) < arrived), |it| it + 1);
        let (with, Some(without)) = (last.and_then(read), read(next)) else { return };
        if let Some(receipt) = receipt {
            self.message(Need::Decisive, receipt, "");
            self.answer(Need::Context, receipt);
        }
        for (read, word) in
            [(with, "with"), (Some(without), "without"), (read(reads.len() - 1), "without")]
        {
            let Some((at, count)) = read else { continue };
            let text = format!(
                "a read from {name} returns {}, {word} value {value}",
                counted(count, "value")
            );
            self.note(Need::Decisive, at, text);
        }
        let since = Some(with.map_or(arrived, |it| it.0));
        let between =
            traffic.inbox(holder).filter(|it| since < it.arrived && it.arrived < Some(without.0));
        for message in between.filter(|it| it.kind != "read").rev().take(3) {
            self.message(Need::Decisive, message, "arrives in between");
        }
        let sent =
            traffic.carriers(value).filter(|it| it.link().is_some_and(|link| link.0 == holder));
        sent.take(2).for_each(|it| self.message(Need::Context, it, ""));
        self.log(holder, arrived, LOG_MS);
        let shown =
            traffic.values().filter(|&it| transcript.last_read_with(holder, it).is_some()).count();
        let sizes = || reads.iter().map(|it| it.1);
        self.fact(match shown {
            0 => format!("No read from {name} ever returned a value."),
            _ if sizes().sum::<usize>() == shown => format!(
                "{name} returned each of {} in exactly one read, and never again.",
                counted(shown, "value")
            ),
            _ => format!(
                "{name} returned {} in all, but at most {} in one read.",
                counted(shown, "different value"),
                sizes().max().unwrap_or(0)
            ),
        });
        self.story.headline = match with {
            Some((at, _)) => {
                format!("{name} returned value {value} for the last time at {} ms.", at.ms)
            }
            None => format!(
                "{name} got value {value} at {} ms, and its next read already lacked that value.",
                arrived.ms
            ),
        };
    }
}
