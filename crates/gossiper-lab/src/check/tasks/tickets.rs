//! Pairs an acknowledgement that has neither `in_reply_to` nor a value with the forward whose *ticket* it repeats.
//!
//! A ticket is any field that tells one open forward from the others, such as `"ticket": 8` or the forward's `msg_id`.
//! Small numbers also agree by coincidence: the ticket 8 may be the `msg_id` of another forward. But only the true
//! pair of fields agrees in every acknowledgement, so the pair that has agreed most often decides.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::message::{Id, Message, Node};
use crate::dialect::Shape;

/// The name of a field of an acknowledgement, and the name of the forward's field that has the same content.
type Naming = (String, String);

/// The pushes that have arrived on one link.
#[derive(Default)]
struct Arrivals {
    /// The pushes that no acknowledgement has had to search yet. Most programs use no tickets.
    unread: Vec<Id>,
    /// The other pushes, by the content and the name of each of their fields.
    by_field: BTreeMap<String, BTreeMap<String, Vec<Id>>>,
}

/// The acknowledgements of one type so far.
#[derive(Default)]
struct Record {
    count: usize,
    agreements: BTreeMap<Naming, usize>,
    /// The shape of the last push that such an acknowledgement has named.
    shape: Option<Shape>,
}

/// The evidence of one run about a program's tickets.
#[derive(Default)]
pub(super) struct Tickets {
    links: BTreeMap<(Node, Node), Arrivals>,
    records: BTreeMap<String, Record>,
}

impl Tickets {
    pub(super) fn on_delivered(&mut self, link: (Node, Node), push: Id) {
        self.links.entry(link).or_default().unread.push(push);
    }

    /// Whether an acknowledgement of this type has been [searched for a ticket](Self::named) before.
    pub(super) fn knows(&self, ack: &Message) -> bool {
        self.records.contains_key(ack.kind())
    }

    /// The pushes on a link that an acknowledgement names. A list of tickets names several.
    pub(super) fn named(
        &mut self,
        messages: &[Message],
        link: (Node, Node),
        ack: &Message,
    ) -> Option<Vec<Id>> {
        let arrivals = self.links.get_mut(&link)?;
        for push in arrivals.unread.drain(..) {
            for (name, content) in fields(&messages[push]) {
                arrivals.by_field.entry(content).or_default().entry(name).or_default().push(push);
            }
        }
        let mut named: BTreeMap<Naming, Vec<&Message>> = BTreeMap::new();
        for (own, content) in fields(ack) {
            for (name, pushes) in arrivals.by_field.get(&content).into_iter().flatten() {
                let pushes = pushes.iter().map(|&push| &messages[push]);
                // A node may acknowledge twice. An unused field or the node's own `msg_id` is no sign of that.
                let may_repeat = own == *name && own != "msg_id" && !["", "0"].contains(&&*content);
                let mut open = pushes.clone().filter(|push| push.answer.is_none()).peekable();
                let push = match open.peek() {
                    Some(_) => only_forward(open),
                    None => only_forward(pushes).filter(|_| may_repeat),
                };
                if let Some(push) = push {
                    named.entry((own.clone(), name.clone())).or_default().push(push);
                }
            }
        }

        let record = self.records.entry(ack.kind().to_owned()).or_default();
        record.count += 1;
        for naming in named.keys() {
            *record.agreements.entry(naming.clone()).or_default() += 1;
        }
        named.retain(|naming @ (own, name), _| {
            let quotes_id = name == "msg_id" && own != name;
            quotes_id || 2 * record.agreements[naming] > record.count
        });
        // Two pairs may be level. The true one explains all of a list. Direct messages seldom get an acknowledgement,
        // and most nodes acknowledge in order.
        let (_, pushes) = named.into_iter().max_by_key(|(naming, pushes)| {
            let push = pushes[0];
            let is_usual = record.shape == Some(push.reading.shape);
            (
                record.agreements[naming],
                pushes.len(),
                push.answer.is_none(),
                is_usual,
                Reverse(push.delivered),
            )
        })?;
        record.shape = Some(pushes[0].reading.shape);
        Some(pushes.iter().map(|push| push.id).collect())
    }
}

/// The first of some pushes, if the others are only copies of it.
fn only_forward<'a>(mut pushes: impl Iterator<Item = &'a Message>) -> Option<&'a Message> {
    let first = pushes.next()?;
    pushes.all(|push| push.values == first.values).then_some(first)
}

/// The name and the content of each number and each text in a body, at any depth.
fn fields(message: &Message) -> Vec<(String, String)> {
    let body: Json = serde_json::from_str(&message.body).unwrap_or_default();
    let (mut open, mut fields) = (vec![("", &body)], Vec::new());
    while let Some((name, json)) = open.pop() {
        match json {
            _ if name == "type" => {}
            Json::Object(inner) => open.extend(inner.iter().map(|(name, json)| (&**name, json))),
            Json::Array(items) => open.extend(items.iter().map(|item| (name, item))),
            Json::Number(number) => fields.push((name.to_owned(), number.to_string())),
            Json::String(text) => fields.push((name.to_owned(), text.clone())),
            Json::Bool(_) | Json::Null => {}
        }
    }
    fields
}
