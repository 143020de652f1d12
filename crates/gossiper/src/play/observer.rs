//! Says what each recorded message is for, and which values it carries.
//!
//! A program doesn't label its messages, so the role is inferred from its words and its route. The
//! terminal's `trace` and the page show the same roles, for a live session and for a saved one.

use std::collections::{BTreeMap, BTreeSet};

use gossiper_lab::recording::{Entry, Event, Head, Links};
use gossiper_lab::{dialect, text};
use gossiper_wire::{Body, Envelope};
use serde::Serialize;
use serde_json::Value as Json;
use serde_json::value::RawValue;

use super::story::carried;

/// The program in a recording of gossiper's own nodes. The strategy follows.
pub(super) const OWN_PROGRAM: &str = "gossiper node --strategy ";
/// Further values are not followed. Nobody could tell them apart.
pub(super) const VALUES_MAX: usize = 1000;
/// A longer value is cut.
const VALUE_CHARS_MAX: usize = 200;
/// The summary of a message is cut after this many characters.
const SUMMARY_CHARS_MAX: usize = 120;
/// The unacknowledged pushes that are remembered for each node.
const PUSHES_MAX: usize = 1000;

/// The purpose of a message.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Role {
    /// It goes along a link of the topology.
    Tree,
    /// Its body says so, or it goes to a node that is no neighbor.
    Gossip,
    /// It goes to a node that is no neighbor, after a neighbor didn't acknowledge its value.
    Bypass,
    /// It answers another message, and carries no value.
    Ack,
    /// It comes from a client, or goes to one.
    Client,
}

/// A message, as far as the observer understands it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Meaning {
    pub(super) role: Role,
    /// The body's `type`.
    pub(super) kind: String,
    pub(super) values: Vec<String>,
    #[serde(skip)]
    pub(super) form: Form,
    /// Whether the receiver has had all these values before. That is final when it is delivered.
    pub(super) duplicate: bool,
    #[serde(skip)]
    to: String,
    /// The sender, the receiver, and the beginning of the body.
    #[serde(skip)]
    pub(super) summary: String,
}

/// The form of a body.
#[derive(Clone, Debug)]
pub(super) struct Form {
    /// Its `msg_id` and its `in_reply_to`, as JSON.
    pub(super) msg_id: Option<String>,
    pub(super) answers: Option<String>,
    pub(super) has_list: bool,
    /// Whether the recording has only its beginning.
    pub(super) is_cut: bool,
}

/// Whether a recording is of gossiper's own nodes.
pub(super) fn is_own(head: &Head) -> bool {
    let rest = head.program.strip_prefix("gossiper node");
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', ',']))
}

/// An entry of the recording, with the meaning of its message.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Seen {
    #[serde(flatten)]
    pub(super) entry: Entry,
    #[serde(flatten)]
    pub(super) meaning: Option<Meaning>,
}

/// The observations about a node since its last start.
#[derive(Debug, Default)]
struct Node {
    listed: BTreeSet<String>,
    received: BTreeSet<String>,
    /// The values of unacknowledged pushes, by neighbor and `msg_id`.
    pushes: BTreeMap<(String, String), Vec<String>>,
    ignores_topology: bool,
    has_repeated: bool,
}

#[derive(Debug)]
pub(super) struct Observer {
    nodes: BTreeMap<String, Node>,
    links: Links,
    is_own: bool,
    /// Whether they are gossiper's own nodes, and send every value to random peers.
    only_gossips: bool,
    /// Whether the topology is a tree. If it isn't, gossiper's own nodes compute their own.
    has_tree: bool,
    known: BTreeSet<String>,
    /// The messages in flight, each with the `msg_id` that it answers.
    flights: BTreeMap<u64, (Meaning, Option<(String, String)>)>,
}

impl Observer {
    pub(super) fn new(head: &Head) -> Self {
        let strategy = head.program.strip_prefix(OWN_PROGRAM);
        let links = head.topology.clone().unwrap_or_default();
        let ends: usize = links.values().map(Vec::len).sum();
        Self {
            nodes: head.nodes.iter().map(|name| (name.clone(), Node::default())).collect(),
            has_tree: ends + 2 == 2 * head.nodes.len(),
            is_own: is_own(head),
            only_gossips: strategy
                .is_some_and(|it| it.starts_with("gossip") || head.topology.is_none()),
            links,
            known: head.value.iter().cloned().collect(),
            flights: BTreeMap::new(),
        }
    }

    pub(super) fn see(&mut self, entry: Entry) -> Seen {
        let meaning = match &entry.event {
            Event::Sent { id, from, to, body, .. } => Some(self.on_sent(*id, from, to, body)),
            Event::Delivered { id } => self.on_delivered(*id),
            Event::Dropped { id, .. } => self.flights.remove(id).map(|(meaning, _)| meaning),
            Event::Held { id } => self.flights.get(id).map(|(meaning, _)| meaning.clone()),
            event => {
                self.on_node(event);
                None
            }
        };
        Seen { entry, meaning }
    }

    fn on_node(&mut self, event: &Event) {
        match event {
            Event::Started { node } | Event::Killed { node } | Event::Ended { node, .. } => {
                self.nodes.entry(node.clone()).and_modify(|node| *node = Node::default());
            }
            Event::Topology { node, accepted } => {
                self.nodes.entry(node.clone()).and_modify(|it| it.ignores_topology = !accepted);
            }
            Event::Values { node, gained, lost } => {
                let gained = self.follow(gained.iter().map(String::as_str));
                if let Some(node) = self.nodes.get_mut(node) {
                    node.listed.extend(gained);
                    node.listed.retain(|value| !lost.contains(value));
                }
            }
            _ => {}
        }
    }

    /// Those of the values that are followed.
    fn follow<'a>(&mut self, values: impl Iterator<Item = &'a str>) -> Vec<String> {
        let mut followed = BTreeSet::new();
        // A known value has been cut already.
        let cut = |value: &str| {
            self.known.get(value).cloned().unwrap_or_else(|| text::cut(value, VALUE_CHARS_MAX))
        };
        let values: Vec<String> = values.map(cut).collect();
        let is_followed = |value: &String| {
            if self.known.len() < VALUES_MAX {
                self.known.insert(value.clone());
            }
            self.known.contains(value) && followed.insert(value.clone())
        };
        values.into_iter().filter(is_followed).collect()
    }

    fn on_sent(&mut self, id: u64, from: &str, to: &str, body: &str) -> Meaning {
        let whole: Option<Json> = serde_json::from_str(body).ok();
        let is_cut = whole.is_none();
        // The first field of a long body is usually its type.
        let first_field = || serde_json::from_str(&format!("{}}}", body.split(',').next()?)).ok();
        let json = whole.or_else(first_field).unwrap_or_default();
        let is_between_nodes = self.nodes.contains_key(from) && self.nodes.contains_key(to);
        let values = carried(wrapped(body).as_bytes(), &self.known, self.is_own);
        let values = values.map(|(_, values)| values).unwrap_or_default();
        let mut values = self.follow(values.iter().map(String::as_str));
        // An acknowledgement may repeat its value. Only a list in a reply passes values on.
        let has_list = json.as_object().is_some_and(|body| body.values().any(Json::is_array));
        let kind = json["type"].as_str().unwrap_or_default();
        let is_ack = dialect::is_reply(&json);
        if is_ack && !has_list {
            values.clear();
        }
        let role = match is_between_nodes {
            false => Role::Client,
            true if is_ack && values.is_empty() => Role::Ack,
            true => self.role(from, to, &json, &values),
        };
        if let Some(node) = self.nodes.get_mut(from)
            && role == Role::Tree
            && !json["msg_id"].is_null()
        {
            if node.pushes.len() == PUSHES_MAX {
                node.pushes.pop_first();
            }
            node.pushes.insert((to.into(), json["msg_id"].to_string()), values.clone());
        }
        let summary = format!("{from} → {to}  {}", text::cut(&notation(body), SUMMARY_CHARS_MAX));
        let (kind, duplicate) = (text::cut(kind, SUMMARY_CHARS_MAX), self.has_had(to, &values));
        let number = |name| json.get(name).filter(|it| !it.is_null()).map(Json::to_string);
        let form =
            Form { msg_id: number("msg_id"), answers: number("in_reply_to"), has_list, is_cut };
        let answers = form.answers.clone().map(|msg_id| (from.to_owned(), msg_id));
        let meaning = Meaning { role, kind, values, form, duplicate, to: to.into(), summary };
        self.flights.insert(id, (meaning.clone(), answers));
        meaning
    }

    fn role(&self, from: &str, to: &str, body: &Json, values: &[String]) -> Role {
        let (sender, is_frame) = (&self.nodes[from], dialect::is_frame(body));
        let near = self.links.get(from).filter(|_| !sender.ignores_topology);
        let is_overdue = |pushed: &Vec<String>| pushed.iter().any(|value| values.contains(value));
        if dialect::is_gossip(body) {
            Role::Gossip
        } else if is_frame && values.is_empty() {
            Role::Ack
        } else if self.only_gossips {
            Role::Gossip
        } else if near.is_some_and(|near| near.iter().any(|near| near == to)) {
            Role::Tree
        } else if self.is_own || is_frame {
            if self.has_tree { Role::Bypass } else { Role::Tree }
        } else if sender.pushes.values().any(is_overdue)
            || dialect::says(body, &["direct", "bypass"])
        {
            Role::Bypass
        } else {
            Role::Gossip
        }
    }

    fn has_had(&self, node: &str, values: &[String]) -> bool {
        let Some(Node { listed, received, .. }) = self.nodes.get(node) else { return false };
        !values.is_empty() && values.iter().all(|it| listed.contains(it) || received.contains(it))
    }

    fn on_delivered(&mut self, id: u64) -> Option<Meaning> {
        let (mut meaning, answers) = self.flights.remove(&id)?;
        meaning.duplicate = self.has_had(&meaning.to, &meaning.values);
        if let Some(node) = self.nodes.get_mut(&meaning.to) {
            node.received.extend(meaning.values.iter().cloned());
            if let Some(push) = answers {
                node.pushes.remove(&push);
            }
        }
        Some(meaning)
    }

    /// The events that follow from a node's list of values. The caller has to [see](Self::see) them.
    pub(super) fn compare(&mut self, name: &str, list: &[String]) -> Vec<Event> {
        let followed = self.follow(list.iter().map(String::as_str));
        let Some(node) = self.nodes.get_mut(name) else { return Vec::new() };
        let now: BTreeSet<&String> = followed.iter().collect();
        let lost: Vec<String> =
            node.listed.iter().filter(|it| !now.contains(it)).cloned().collect();
        let gained: Vec<String> =
            followed.iter().filter(|it| !node.listed.contains(*it)).cloned().collect();
        let mut events = Vec::new();
        if !gained.is_empty() || !lost.is_empty() {
            node.listed = followed.into_iter().collect();
            events.push(Event::Values { node: name.into(), gained, lost });
        }
        let mut distinct = BTreeSet::new();
        if let Some(value) = list.iter().find(|&value| !distinct.insert(value))
            && !std::mem::replace(&mut node.has_repeated, true)
        {
            let value = text::cut(value, VALUE_CHARS_MAX);
            events.push(Event::Mistake { text: format!("{name} lists {value} more than once") });
        }
        events
    }
}

/// A body as a whole message.
pub(super) fn wrapped(body: &str) -> String {
    format!(r#"{{"src":"a","dest":"b","body":{body}}}"#)
}

/// The values in a `read_ok`, as canonical texts.
pub(super) fn listed(line: &[u8]) -> Option<Vec<String>> {
    let envelope = Envelope::decode(line).ok()?;
    let Ok(Body::ReadOk { messages }) = envelope.body() else { return None };
    Some(messages.iter().flatten().map(|value| value.key().to_owned()).collect())
}

/// A body in the notation of requests: its type, then its fields, without the numbers of requests.
pub(super) fn notation(body: &str) -> String {
    let Ok(fields) = serde_json::from_str::<BTreeMap<&str, &RawValue>>(body) else {
        return body.into();
    };
    let kind = fields.get("type").map_or("", |kind| kind.get().trim_matches('"'));
    let fields =
        fields.iter().filter(|(name, _)| !["type", "msg_id", "in_reply_to"].contains(name));
    fields.fold(kind.to_owned(), |text, (name, value)| format!("{text} {name}={}", value.get()))
}

#[cfg(test)]
mod tests {
    use gossiper_lab::recording::{Recording, named};

    use super::*;

    #[test]
    fn the_role_follows_from_the_type_the_route_and_what_came_before() {
        let names = ["n1", "n2", "n3"].map(String::from);
        let line = named(&names, &[vec![1], vec![0, 2], vec![1]]);
        let mut observer = Observer::new(&Recording::new("", names.into(), Some(line)).head);
        let push = r#"{"type":"broadcast","message":1,"msg_id":7}"#;
        let messages = [
            ("c1", "n1", push, Role::Client, false),
            ("n1", "n2", push, Role::Tree, false),
            ("n1", "n3", push, Role::Bypass, false),
            ("n2", "n1", r#"{"type":"got","message":1,"in_reply_to":7}"#, Role::Ack, false),
            ("n1", "n3", push, Role::Gossip, true),
            ("n1", "n2", r#"{"type":"gossip_sync","messages":[1,2]}"#, Role::Gossip, false),
            ("n2", "n1", r#"{"type":"share","new":[1]}"#, Role::Tree, true),
            ("n2", "n1", r#"{"type":"share","new":{"1":3},"via":"gossip"}"#, Role::Gossip, true),
            ("n2", "n1", r#"{"type":"ping","hops":1}"#, Role::Tree, false),
        ];
        for (id, (from, to, body, role, duplicate)) in (0..).zip(messages) {
            let event = Event::Sent {
                id,
                from: from.into(),
                to: to.into(),
                body: body.into(),
                copy: false,
            };
            observer.see(Entry { at: 0, event });
            let meaning = observer.see(Entry { at: 0, event: Event::Delivered { id } }).meaning;
            let meaning = meaning.unwrap();
            assert_eq!((meaning.role, meaning.duplicate), (role, duplicate), "message {id}");
        }
    }

    #[test]
    fn a_long_value_stays_one_value() {
        let mut observer = Observer::new(&Recording::new("", vec!["n1".into()], None).head);
        let list = [format!("\"{}\"", "x".repeat(2 * VALUE_CHARS_MAX))];
        for event in observer.compare("n1", &list) {
            observer.see(Entry { at: 0, event });
        }
        assert_eq!((observer.known.len(), observer.compare("n1", &list)), (1, Vec::new()));
    }
}
