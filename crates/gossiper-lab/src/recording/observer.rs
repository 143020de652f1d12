//! Gives each message in a stream of events its meaning.
//!
//! A live cluster and a saved recording have the same stream. So the faults, the terminal, the page,
//! and the findings of `gossiper play` all use the same meaning of a message.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::{Entry, Event, Form, Head, Meaning, Route, Seen, notation};
use crate::dialect::{
    Dialect, Key, Link, Reading, Role, TIMEOUT, Value, ValueId, declared, has_issued_part, listed,
    wrapped,
};
use crate::lines::outline;
use crate::testbed::Content;
use crate::text;

/// The page and the findings follow no further values. Nobody could tell them apart.
pub(super) const VALUES_MAX: usize = 1000;
/// They cut a longer value.
const VALUE_CHARS_MAX: usize = 200;
/// The memory for values that no client has sent. A node that invents values can't take more.
const INVENTED_BYTES_MAX: usize = 1 << 20;
/// The summary of a message is cut after this many characters.
const SUMMARY_CHARS_MAX: usize = 120;
/// The unacknowledged pushes that are remembered for each node.
const PUSHES_MAX: usize = 1000;

/// The observations about a node since its last start.
#[derive(Debug, Default)]
struct Node {
    /// The followed values that it lists.
    listed: BTreeSet<String>,
    /// The values that are new from a client or from a push, and that it hasn't sent yet.
    unpassed: BTreeSet<ValueId>,
    /// When it first sent each value along the tree.
    forwarded: BTreeMap<ValueId, Duration>,
    /// The values of unacknowledged pushes, by neighbor and `msg_id`.
    pushes: BTreeMap<(usize, Key), Arc<[ValueId]>>,
    ignores_topology: bool,
    has_repeated: bool,
}

/// Follows the events of one cluster, from its start.
#[derive(Debug)]
pub struct Observer {
    dialect: Dialect,
    names: Vec<String>,
    nodes: Vec<Node>,
    neighbors: Vec<Vec<usize>>,
    is_own: bool,
    /// Whether they are gossiper's own nodes, and send every value to random peers.
    only_gossips: bool,
    /// Whether the topology is a tree. If it isn't, gossiper's own nodes compute their own.
    has_tree: bool,
    followed: BTreeSet<String>,
    /// Whether the head names the followed values, and the trace has an entry for each change of them.
    is_run: bool,
    invented_bytes: usize,
    flights: BTreeMap<u64, Meaning>,
    /// The last message that a node or a client has sent. The network may duplicate it.
    last: Option<Meaning>,
    now: Duration,
}

impl Observer {
    /// An observer for this cluster.
    pub fn new(head: &Head) -> Self {
        let place = |name: &String| head.nodes.iter().position(|it| it == name);
        let near = |name| {
            let near = head.topology.iter().filter_map(|links| links.get(name)).flatten();
            near.filter_map(place).collect()
        };
        let neighbors: Vec<Vec<usize>> = head.nodes.iter().map(near).collect();
        let strategy = head.program.strip_prefix(Head::OWN_PROGRAM);
        let mut observer = Self {
            dialect: Dialect::new(head.nodes.len()),
            names: head.nodes.clone(),
            nodes: head.nodes.iter().map(|_| Node::default()).collect(),
            has_tree: neighbors.iter().map(Vec::len).sum::<usize>() + 2 == 2 * head.nodes.len(),
            neighbors,
            is_own: head.is_own(),
            only_gossips: strategy
                .is_some_and(|it| it.starts_with("gossip") || head.topology.is_none()),
            followed: head.value.iter().chain(head.followed.iter().flatten()).cloned().collect(),
            is_run: head.followed.is_some(),
            invented_bytes: 0,
            flights: BTreeMap::new(),
            last: None,
            now: Duration::ZERO,
        };
        head.value.iter().for_each(|value| _ = observer.issue(value, true));
        observer
    }

    /// Takes the next entry.
    pub fn see(&mut self, entry: Entry) -> Seen {
        self.now = Duration::from_micros(entry.at);
        let meaning = match &entry.event {
            Event::Sent { id, from, to, body, purpose, copy, .. } => {
                let link = (self.place(from), self.place(to));
                // A duplicate is no behavior of its sender, so the dialect mustn't learn from it.
                let original =
                    self.last.take().filter(|last| *copy && (last.from, last.to) == link);
                let meaning = original.unwrap_or_else(|| self.on_sent(from, to, body, *purpose));
                self.last = Some(meaning.clone());
                self.flights.insert(*id, meaning.clone());
                Some(meaning)
            }
            Event::Delivered { id } => self.flights.remove(id).map(|it| self.on_delivered(it)),
            Event::Dropped { id, .. } => self.flights.remove(id),
            Event::Held { id } => self.flights.get(id).cloned(),
            event => {
                self.on_node(event);
                None
            }
        };
        Seen { entry, meaning, is_skipped: false }
    }

    /// Takes the next entry of a file. An answer to `read` is followed by the changes that it shows.
    pub fn see_saved(&mut self, entry: Entry) -> Vec<Seen> {
        let list = match &entry.event {
            Event::Sent { from, body, .. } => {
                self.place(from).and_then(|node| Some((node, listed(wrapped(body).as_bytes())?)))
            }
            _ => None,
        };
        let (at, mut seen) = (entry.at, vec![self.see(entry)]);
        for event in list.map(|(node, list)| self.compare(node, &list)).unwrap_or_default() {
            if !(self.is_run && matches!(event, Event::Values { .. })) {
                seen.push(self.see(Entry { at, event }));
            }
        }
        seen
    }

    fn place(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|it| it == name)
    }

    fn on_node(&mut self, event: &Event) {
        let (Event::Started { node }
        | Event::Killed { node }
        | Event::Ended { node, .. }
        | Event::Topology { node, .. }
        | Event::Values { node, .. }) = event
        else {
            return;
        };
        let Some(node) = self.place(node) else { return };
        match event {
            Event::Topology { accepted, .. } => self.nodes[node].ignores_topology = !accepted,
            Event::Values { gained, lost, .. } => {
                let ids: Vec<_> =
                    gained.iter().filter_map(|value| self.issue(value, false)).collect();
                self.dialect.evidence.on_shown(node, &ids);
                let gained = self.follow(gained);
                self.nodes[node].listed.extend(gained);
                self.nodes[node].listed.retain(|value| !lost.contains(value));
            }
            _ => {
                self.nodes[node] = Node::default();
                self.dialect.evidence.forget(node);
            }
        }
    }

    /// From now on, messages may carry this value, if there is memory for it.
    fn issue(&mut self, text: &str, is_from_client: bool) -> Option<ValueId> {
        let value = Value::of(text);
        if !is_from_client && self.dialect.values.id(&value).is_none() {
            if self.invented_bytes > INVENTED_BYTES_MAX {
                return None;
            }
            // Each entry of a set takes some memory besides its text.
            self.invented_bytes += text.len() + 100;
        }
        Some(self.dialect.values.issue(value))
    }

    /// Those of the values that are followed, each once.
    fn follow(&mut self, values: &[String]) -> Vec<String> {
        let mut distinct = BTreeSet::new();
        let followed = values.iter().filter_map(|value| {
            // A followed value has been cut already.
            let known = self.followed.get(value).cloned();
            let value = known.unwrap_or_else(|| text::cut(value, VALUE_CHARS_MAX));
            if self.followed.len() < VALUES_MAX && !self.is_run {
                self.followed.insert(value.clone());
            }
            (self.followed.contains(&value) && distinct.insert(value.clone())).then_some(value)
        });
        followed.collect()
    }

    /// The user may paste a message with new values in the name of a node. `[42, 1]` is rather a value with its hops.
    fn issue_pasted(&mut self, sender: usize, body: &str) {
        for text in declared(body) {
            let values = &self.dialect.values;
            if values.id(&Value::of(&text)).is_none() && !has_issued_part(&text, values) {
                let id = self.issue(&text, false);
                self.dialect.evidence.on_shown(sender, id.as_slice());
            }
        }
    }

    fn on_sent(&mut self, src: &str, dest: &str, body: &str, purpose: Option<Role>) -> Meaning {
        let whole = outline(body);
        let is_cut = whole.is_none();
        // The first field of a long body is usually its type.
        let first_field =
            is_cut.then(|| format!("{}}}", body.split(',').next().unwrap_or_default()));
        let known = first_field.as_deref().unwrap_or(body);
        let fields = whole.or_else(|| outline(known)).unwrap_or_default();
        let id = |name| fields.get(name).filter(|it| !it.is_null()).map(ToString::to_string);
        let (mut msg_id, mut answers) = (id("msg_id"), id("in_reply_to"));
        let (from, to) = (self.place(src), self.place(dest));
        let (reading, role, route, carried) = if let Some(link) = from.zip(to) {
            self.issue_pasted(link.0, known);
            let reading = self.dialect.read(self.now, link, known);
            msg_id.take_if(|_| reading.ids.own.is_none());
            answers.take_if(|_| reading.ids.request.is_none());
            let role = self.role(link, &reading);
            let role = purpose.unwrap_or(role);
            let route = match role {
                Role::Reply if !reading.has_news => Route::Ack,
                Role::Reply | Role::Gossip => Route::Gossip,
                // Only the task tells a forward that is called gossip from a push to a random peer.
                _ if reading.hints.says_gossip && purpose.is_none() => Route::Gossip,
                _ => self.route(link, &reading),
            };
            // An acknowledgement may repeat the values of its message, but passes none on.
            let passed = reading.values.iter().filter(|_| route != Route::Ack);
            let carried = passed.map(|&id| self.dialect.values.get(id).to_string()).collect();
            (reading, role, route, carried)
        } else {
            let carried = declared(body);
            let ids =
                carried.iter().filter_map(|value| self.issue(value, from.is_none())).collect();
            (Reading::of_values(ids), Role::Client, Route::Client, carried)
        };
        let form = Form {
            wants_reply: msg_id.is_some()
                && answers.is_none()
                && role != Role::Reply
                && !reading.hints.is_frame,
            msg_id,
            answers,
            is_list: reading.is_list(),
            says_gossip: reading.hints.says_gossip,
            is_cut,
        };
        let mut meaning = Meaning {
            role,
            route,
            kind: text::cut(fields["type"].as_str().unwrap_or_default(), SUMMARY_CHARS_MAX),
            duplicate: false,
            values: self.follow(&carried),
            carried: carried.into(),
            from,
            to,
            form,
            summary: format!("{src} → {dest}  {}", text::cut(&notation(body), SUMMARY_CHARS_MAX)),
            reading,
        };
        meaning.duplicate = self.is_duplicate(&meaning);
        self.note_sent(&meaning);
        meaning
    }

    fn role(&mut self, (from, to): Link, message: &Reading) -> Role {
        let evidence = &self.dialect.evidence;
        // A leaf has no neighbor to forward to, so its first message with a value may well be gossip.
        let is_onward = |value| {
            !evidence.has_source(from, value)
                || self.neighbors[from].contains(&to) && !evidence.came_from(from, to, &[value])
        };
        let is_new =
            |value: &ValueId| self.nodes[from].unpassed.contains(value) && is_onward(*value);
        if !message.values.is_empty() && message.values.iter().all(is_new) {
            self.dialect.on_first_pass(message);
        }
        // Only the failure task, which the observer doesn't know, lets a direct delivery be called gossip.
        self.dialect.role(from, message, false)
    }

    /// The route of a message that is neither gossip nor a reply.
    fn route(&self, (from, to): Link, Reading { values, hints, .. }: &Reading) -> Route {
        let sender = &self.nodes[from];
        let is_overdue = |pushed: &Arc<[ValueId]>| pushed.iter().any(|it| values.contains(it));
        // A forward without a `msg_id` has no acknowledgement that could be matched with it.
        let mut forwarded = values.iter().filter_map(|it| sender.forwarded.get(it).copied());
        if hints.is_frame && values.is_empty() {
            Route::Ack
        } else if self.only_gossips {
            Route::Gossip
        } else if !sender.ignores_topology && self.neighbors[from].contains(&to) {
            Route::Tree
        } else if self.is_own || hints.is_frame {
            if self.has_tree { Route::Bypass } else { Route::Tree }
        } else if sender.pushes.values().any(is_overdue)
            || forwarded.any(|at| self.now.saturating_sub(at) >= TIMEOUT)
            || hints.says_direct
        {
            Route::Bypass
        } else {
            Route::Gossip
        }
    }

    fn note_sent(&mut self, message: &Meaning) {
        let Some((from, to)) = message.from.zip(message.to) else { return };
        let (node, Reading { values, ids, .. }) = (&mut self.nodes[from], &message.reading);
        for value in values.iter().filter(|_| message.route != Route::Ack) {
            node.unpassed.remove(value);
            if message.route == Route::Tree {
                node.forwarded.entry(*value).or_insert(self.now);
            }
        }
        if let (Route::Tree, Some(msg_id)) = (message.route, ids.own) {
            if node.pushes.len() == PUSHES_MAX {
                node.pushes.pop_first();
            }
            node.pushes.insert((to, msg_id), Arc::clone(values));
        }
    }

    /// The facts that the rules of the network need about a message that has just been sent to a node.
    pub(crate) fn content<'a>(&self, kind: &'a str, to: usize, message: &Meaning) -> Content<'a> {
        Content::of(kind, message.role, to, &message.reading.values, &self.dialect)
    }

    /// Whether a message passes on only values that its receiver has had before.
    fn is_duplicate(&self, message: &Meaning) -> bool {
        let has_all =
            |to| message.reading.values.iter().all(|&it| self.dialect.evidence.holds(to, it));
        !message.carried.is_empty() && message.to.is_some_and(has_all)
    }

    fn on_delivered(&mut self, mut message: Meaning) -> Meaning {
        let Some(to) = message.to else { return message };
        message.duplicate = self.is_duplicate(&message);
        let (node, reading) = (&mut self.nodes[to], &message.reading);
        let is_push = matches!(message.role, Role::Client | Role::Push);
        if is_push {
            node.unpassed
                .extend(reading.values.iter().filter(|&&it| !self.dialect.evidence.holds(to, it)));
        }
        match message.from {
            Some(from) => self.dialect.on_delivered(self.now, (from, to), reading, is_push),
            None => self.dialect.evidence.on_broadcast(to, &reading.values),
        }
        if let Some(push) = message.from.zip(reading.ids.request) {
            node.pushes.remove(&push);
        }
        message
    }

    /// The events that follow from a node's list of values. The caller has to [see](Self::see) them.
    pub(crate) fn compare(&mut self, place: usize, list: &[String]) -> Vec<Event> {
        let followed = self.follow(list);
        let (node, name) = (&mut self.nodes[place], &self.names[place]);
        let now: BTreeSet<&String> = followed.iter().collect();
        let lost: Vec<String> =
            node.listed.iter().filter(|it| !now.contains(it)).cloned().collect();
        let gained: Vec<String> =
            followed.iter().filter(|it| !node.listed.contains(*it)).cloned().collect();
        let mut events = Vec::new();
        if !gained.is_empty() || !lost.is_empty() {
            node.listed = followed.into_iter().collect();
            events.push(Event::Values { node: name.clone(), gained, lost });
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::{Recording, named};

    /// Delivers messages in a line of three nodes, and compares their routes and their values.
    fn expect(messages: &[(&str, &str, Route, &str)]) {
        let names = ["n1", "n2", "n3"].map(String::from);
        let line = named(&names, &[vec![1], vec![0, 2], vec![1]]);
        let mut observer = Observer::new(&Recording::new("", names.into(), Some(line)).head);
        for (id, &(link, body, route, values)) in (0..).zip(messages) {
            let ((from, to), at) = (link.split_once(' ').unwrap(), id * 30_000);
            observer.see(Entry { at, event: Event::sent(id, from, to, body.into()) });
            let meaning =
                observer.see(Entry { at, event: Event::Delivered { id } }).meaning.unwrap();
            let found = meaning.values.join(" ") + if meaning.duplicate { " again" } else { "" };
            assert_eq!((meaning.route, &*found), (route, values), "message {id}");
        }
    }

    #[test]
    fn the_route_follows_from_the_type_the_link_and_what_came_before() {
        let push = r#"{"type":"broadcast","message":1,"msg_id":7}"#;
        expect(&[
            ("c1 n1", push, Route::Client, "1"),
            ("n1 n2", push, Route::Tree, "1"),
            ("n1 n3", push, Route::Bypass, "1"),
            ("n2 n1", r#"{"type":"got","message":1,"in_reply_to":7}"#, Route::Ack, ""),
            ("n1 n3", push, Route::Gossip, "1 again"),
            ("n1 n2", r#"{"type":"gossip_sync","messages":[1,2]}"#, Route::Gossip, "1 2"),
            ("n2 n3", r#"{"type":"share","new":{"1":3},"via":"gossip"}"#, Route::Gossip, "1 again"),
            ("n2 n3", r#"{"type":"pull_ok","new":{"2":1},"in_reply_to":1}"#, Route::Gossip, "2"),
        ]);
    }

    #[test]
    fn behavior_shows_the_route_of_a_message_without_a_telling_name() {
        expect(&[
            ("n3 n2", r#"{"type":"have","ids":[]}"#, Route::Gossip, ""),
            ("c1 n1", r#"{"type":"broadcast","message":7}"#, Route::Client, "7"),
            ("n1 n2", r#"{"type":"up","v":7}"#, Route::Tree, "7"),
            ("n2 n1", r#"{"type":"got","v":7}"#, Route::Ack, ""),
            ("n2 n3", r#"{"type":"down","batch":[7]}"#, Route::Tree, "7"),
            ("n1 n2", r#"{"type":"have","ids":[7]}"#, Route::Gossip, "7 again"),
            ("n3 n2", r#"{"type":"have","ids":[7]}"#, Route::Gossip, "7 again"),
        ]);
    }

    #[test]
    fn a_long_value_stays_one_value() {
        let mut observer = Observer::new(&Recording::new("", vec!["n1".into()], None).head);
        let list = [format!("\"{}\"", "x".repeat(2 * VALUE_CHARS_MAX))];
        for event in observer.compare(0, &list) {
            observer.see(Entry { at: 0, event });
        }
        assert_eq!(observer.compare(0, &list), []);
    }
}
