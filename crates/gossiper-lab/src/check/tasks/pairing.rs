//! Finds the pushes that a reply acknowledges.
//!
//! The task doesn't prescribe the fields of an acknowledgement. It names its forward by `in_reply_to`, or else by the value,
//! or else by a [ticket](super::tickets). An acknowledgement that names nothing counts for the oldest open push.

use std::collections::BTreeMap;

use super::message::{Id, Message, Node, Paired, Role};
use super::tickets::Tickets;
use crate::dialect::mentions;

/// The pushes of a run that await their acknowledgement.
#[derive(Default)]
pub(super) struct Pairing {
    /// The pushes that have arrived, but have no acknowledgement yet, by link.
    open: BTreeMap<(Node, Node), Vec<Id>>,
    tickets: Tickets,
}

impl Pairing {
    pub(super) fn on_delivered(&mut self, push: &Message) {
        let link = push.link().expect("a push links nodes");
        self.open.entry(link).or_default().push(push.id);
        self.tickets.on_delivered(link, push.id);
    }

    /// The pushes that a reply acknowledges. If replies `may_repeat`, that may be a push that has an answer already.
    pub(super) fn settle(
        &mut self,
        messages: &[Message],
        ack: &Message,
        may_repeat: bool,
    ) -> Option<(Vec<Id>, Paired)> {
        let link = ack.link().map(|(from, to)| (to, from))?;
        let (open, mut paired) = (self.open.get_mut(&link)?, Paired::ByName);
        let all = |is_meant: &dyn Fn(&Message) -> bool| {
            let meant = Vec::from_iter(open.iter().copied().filter(|&id| is_meant(&messages[id])));
            (!meant.is_empty()).then_some(meant)
        };
        let reply_to = &ack.fields["in_reply_to"];
        let has_no_id = |push: &Message| push.fields["msg_id"].is_null();
        let shares_value = |push: &Message| push.values.iter().any(|&value| ack.has(value));
        let meant = if !reply_to.is_null() {
            // Without a `msg_id` in the forward, `in_reply_to` may hold its ticket.
            let by_ticket = || {
                all(&has_no_id)?;
                let mut named = self.tickets.named(messages, link, ack)?;
                named.retain(|&id| has_no_id(&messages[id]));
                (!named.is_empty()).then_some(named)
            };
            all(&|push| push.fields["msg_id"] == *reply_to)
                .or_else(|| all(&|push| has_no_id(push) && push.values == ack.values))
                .or_else(by_ticket)
        } else if !ack.values.is_empty() {
            all(&shares_value)
        } else {
            // If a forward has left out the value 0, an acknowledgement by value leaves it out too. The first
            // acknowledgement of a run doesn't show whether it is of that kind, or has a ticket.
            let zero = open.iter().find(|&&id| messages[id].reading.omits_zero);
            let may_be_zero = zero.is_some() && zero == open.first() && !self.tickets.knows(ack);
            // A batch may have the forwards' `msg_id`s as the keys of a map, or inside one text.
            let is_mentioned = |push: &Message| {
                push.fields["msg_id"].as_i64().is_some_and(|id| mentions(&ack.body, id))
            };
            let named = self.tickets.named(messages, link, ack).or_else(|| all(&is_mentioned));
            let named = named.filter(|_| !may_be_zero);
            if named.is_none() && zero.is_none() {
                paired = Paired::ByOrder;
            }
            named.or_else(|| zero.or(open.first()).map(|&id| vec![id]))
        };
        // If a forward has arrived twice, its first acknowledgement has answered both copies. The second
        // acknowledgement still counts, because the first may be lost or late.
        let is_original = |push: &&Message| match has_no_id(push) || reply_to.is_null() {
            true => shares_value(push),
            false => push.fields["msg_id"] == *reply_to,
        };
        let again = || {
            let pushes = messages.iter().rev().filter(|message| message.role == Role::Push);
            let mut answered =
                pushes.filter(|push| push.answer.is_some() && push.link() == Some(link));
            answered.find(is_original).map(|push| vec![push.id])
        };
        let meant = meant.or_else(|| may_repeat.then(again)?)?;
        open.retain(|id| !meant.contains(id));
        Some((meant, paired))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{Value as Json, json};

    use super::super::scenario::Cluster;
    use super::super::trace::Trace;
    use super::*;
    use crate::seed::Stream;
    use crate::task::Task;
    use crate::testbed::Transition;

    /// Two nodes, whose messages arrive at once.
    struct Pair(Trace);

    impl Pair {
        fn new() -> Self {
            let cluster = Cluster { size: 2, running: vec![Node(1), Node(2)], tree: None };
            Self(Trace::new(Task::Failure, cluster, Duration::from_secs(10), Vec::new()))
        }

        fn send(&mut self, [from, to]: [usize; 2], body: &Json) -> Id {
            self.0.advance(Duration::ZERO);
            let message = self.0.read_sent(Node(from), Node(to), &body.to_string());
            let id = self.0.add(message);
            self.0.record(Transition::Sent, id);
            self.0.record(Transition::Delivered, id);
            id
        }

        /// n1 pushes a new value with these further fields.
        fn push(&mut self, kind: &str, mut body: Json) -> Id {
            let value = 100_000_000 + self.0.messages.len() as i64;
            self.0.issue(value);
            (body["type"], body["message"]) = (kind.into(), value.into());
            self.send([1, 2], &body)
        }

        fn ack(&mut self, mut body: Json) -> Id {
            body["type"] = "broadcast_ack".into();
            self.send([2, 1], &body)
        }
    }

    /// The fields of a forward and of its acknowledgement, for a ticket.
    const SPELLINGS: [fn(u64) -> [Json; 2]; 7] = [
        |ticket| [json!({"ticket": ticket}), json!({"ticket": ticket})],
        |ticket| {
            [json!({"ticket": format!("n1/{ticket}")}), json!({"ticket": format!("n1/{ticket}")})]
        },
        |ticket| [json!({"data": {"id": ticket}}), json!({"data": {"id": ticket}})],
        |ticket| [json!({"seq": ticket}), json!({"acked": ticket})],
        |ticket| [json!({"seq": ticket}), json!({"seqs": [ticket]})],
        |ticket| [json!({"msg_id": ticket}), json!({"for": ticket})],
        |ticket| [json!({"msg_id": ticket}), json!({"msg_id": ticket})],
    ];

    #[test]
    fn a_ticket_finds_its_forward_among_direct_messages_and_other_small_numbers() {
        for seed in 0..140 {
            let (mut pair, mut chance) = (Pair::new(), Stream::new(seed, "tickets"));
            let mut tickets = 1 + chance.below(4)..;
            let mut numbers = [chance.below(4).., chance.below(4)..];
            // Each node also numbers all of its messages, and a struct has unused fields.
            let mut complete = |node: usize, mut body: Json, hops: u64| {
                if body["msg_id"].is_null() {
                    body["msg_id"] = numbers[node].next().into();
                }
                body["hops"] = hops.into();
                body
            };
            for burst in 0..8 {
                let mut owed = Vec::new();
                for ticket in tickets.by_ref().take(1 + chance.below(5) as usize) {
                    let [forward, ack] = SPELLINGS[seed as usize % SPELLINGS.len()](ticket);
                    owed.push((pair.push("forward", complete(0, forward, chance.below(3))), ack));
                }
                if burst > 5 {
                    chance.shuffle(&mut owed);
                }
                for (forward, ack) in owed {
                    let ack = pair.ack(complete(1, ack, 0));
                    assert_eq!(pair.0[forward].answer, Some(ack), "seed {seed}, burst {burst}");
                }
                // n2 answers clients, and n1 sends a direct message, which gets no acknowledgement.
                (0..6).for_each(|_| _ = complete(1, json!({}), 0));
                let mut direct = complete(0, json!({}), 1);
                if !SPELLINGS[seed as usize % SPELLINGS.len()](0)[0]["msg_id"].is_null() {
                    direct["msg_id"] = tickets.next().into();
                }
                pair.push("direct", direct);
            }
        }
    }

    #[test]
    fn a_batch_names_its_forwards_in_a_list_in_a_map_or_in_a_text() {
        for acked in [json!([2, 7, 9]), json!({"2": true, "7": true, "9": true}), json!("2,7,9")] {
            let mut pair = Pair::new();
            let forwards = [(2, 2), (5, 0), (7, 0), (9, 1)]
                .map(|(id, hops)| pair.push("forward", json!({"msg_id": id, "hops": hops})));
            let ack = Some(pair.ack(json!({"acked": acked})));
            assert_eq!(forwards.map(|id| pair.0[id].answer), [ack, None, ack, ack], "{acked}");
        }
    }

    #[test]
    fn an_acknowledgement_with_another_forwards_ticket_leaves_its_own_forward_open() {
        let mut pair = Pair::new();
        let [first, second] = [7, 8].map(|ticket| pair.push("forward", json!({"ticket": ticket})));
        let ack = pair.ack(json!({"ticket": 8}));
        pair.ack(json!({"ticket": 8}));
        assert_eq!([pair.0[first].answer, pair.0[second].answer], [None, Some(ack)]);
    }

    #[test]
    fn in_reply_to_holds_a_ticket_only_if_the_forward_has_no_msg_id() {
        for (forward, is_paired) in
            [(json!({"id": 7}), true), (json!({"id": 7, "msg_id": 3}), false)]
        {
            let mut pair = Pair::new();
            let forward = pair.push("forward", forward);
            pair.ack(json!({"in_reply_to": 7}));
            assert_eq!(pair.0[forward].answer.is_some(), is_paired);
        }
    }
}
