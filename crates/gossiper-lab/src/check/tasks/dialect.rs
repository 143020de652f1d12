//! Understands the messages of a program that chooses their types and fields itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use super::Task;
use super::message::{End, Message, Role, Value};

/// A list of this many bytes is parsed only once if a node sends it again and again.
const LONG_LIST: usize = 200;
/// The places at which the tasks' own messages have values.
const PLACES: [&str; 3] = [".message", ".messages.*", ".value"];

/// The signature of one kind of message: its type, and the names of its fields.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Shape {
    pub(super) kind: String,
    /// The names, each with its content if that is a word or a flag, as in `via="tree"`.
    fields: Vec<String>,
}

impl Shape {
    pub(super) fn of(message: &Message) -> Self {
        let field = |(name, content): (&String, &Json)| match content {
            Json::String(text) if !text.contains(|it: char| it.is_ascii_digit()) => {
                format!("{name}={text}")
            }
            Json::Bool(flag) => format!("{name}={flag}"),
            _ => name.clone(),
        };
        let fields = message.fields.as_object().into_iter().flatten();
        let fields = fields.filter(|(name, _)| *name != "msg_id").map(field).collect();
        Self { kind: message.kind().to_owned(), fields }
    }

    /// Whether the type, a word in a field, or the name of a flag that is set has one of the words.
    fn says(&self, words: &[&str]) -> bool {
        let marks = self.fields.iter().filter_map(|field| match field.split_once('=')? {
            (name, "true") => Some(name),
            (_, content) => Some(content),
        });
        marks.map(str::to_ascii_lowercase).any(|mark| words.iter().any(|it| mark.contains(it)))
    }
}

/// The message formats of a program, as the checker has learned them during one run.
pub(super) struct Dialect {
    task: Task,
    /// The shapes in which the program passes on a new value. A run of their own finds them.
    forwards: Vec<Shape>,
    /// The types that have brought a value to a node that hadn't sent it.
    offers: BTreeSet<String>,
    /// The types that have acknowledged a value without a word such as `ack`.
    echoes: BTreeSet<String>,
    /// The shapes that are named like gossip, and were sent when no forward can have timed out.
    gossip: BTreeSet<Shape>,
    issued: BTreeSet<Value>,
    /// The places in a body, such as `.payload.v`, at which values were seen. The value 0 counts
    /// only there, because a count of hops may be 0 too.
    places: BTreeSet<String>,
    /// The lists that mix values with other things, such as `[value, hops]`.
    tuples: BTreeSet<String>,
    /// Each sender's last long list, and the values in it.
    long_lists: BTreeMap<End, (String, Arc<[Value]>)>,
}

impl Dialect {
    pub(super) fn new(task: Task, forwards: Vec<Shape>) -> Self {
        Self {
            task,
            forwards,
            offers: BTreeSet::new(),
            echoes: BTreeSet::new(),
            gossip: BTreeSet::new(),
            issued: BTreeSet::new(),
            places: PLACES.map(String::from).into(),
            tuples: BTreeSet::new(),
            long_lists: BTreeMap::new(),
        }
    }

    /// From now on, messages may carry this value.
    pub(super) fn issue(&mut self, value: Value) {
        self.issued.insert(value);
    }

    pub(super) fn is_issued(&self, value: Value) -> bool {
        self.issued.contains(&value)
    }

    /// Finds the fields and the values of a body.
    pub(super) fn read(&mut self, from: End, to: End, body: &str) -> Message {
        let ends = body.find('[').zip(body.rfind(']'));
        if let Some((start, end)) = ends.filter(|&(start, end)| end > start + LONG_LIST)
            && let (fields @ Json::Object(_), others) =
                self.parse(&[&body[..=start], &body[end..]].concat())
            && others.is_empty()
        {
            let list = &body[start..end];
            if self.long_lists.get(&from).is_none_or(|(last, _)| last != list) {
                let values = self.parse(body).1;
                self.long_lists.insert(from, (list.to_owned(), values));
            }
            return Message::new(from, to, body, fields, Arc::clone(&self.long_lists[&from].1));
        }
        let (fields, values) = self.parse(body);
        Message::new(from, to, body, fields, values)
    }

    fn parse(&mut self, body: &str) -> (Json, Arc<[Value]>) {
        let mut json: Json = serde_json::from_str(body).unwrap_or_default();
        let (mut values, mut zeros) = (Vec::new(), Vec::new());
        self.search(&json, "", &mut values, &mut zeros);
        if self.issued.contains(&0) && zeros.iter().any(|place| self.places.contains(place)) {
            values.push(0);
        }
        values.sort_unstable();
        values.dedup();
        let fields = json.as_object_mut().into_iter().flat_map(|fields| fields.values_mut());
        fields.filter(|it| it.is_array() || it.is_object()).for_each(|it| *it = Json::Null);
        (json, values.into())
    }

    /// Collects the values other than 0, and the places of zeros.
    fn search(&mut self, json: &Json, at: &str, values: &mut Vec<Value>, zeros: &mut Vec<String>) {
        match json {
            Json::Number(number) => self.note(number.as_i64(), at, values, zeros),
            Json::String(text) => {
                for digits in text.split(|it: char| !it.is_ascii_digit()) {
                    self.note(digits.parse().ok(), at, values, zeros);
                }
            }
            Json::Array(items) => {
                let is_value =
                    |item: &Json| item.as_i64().is_some_and(|it| self.issued.contains(&it));
                if items.len() <= 4 && items.iter().any(is_value) && !items.iter().all(is_value) {
                    self.tuples.insert(at.to_owned());
                }
                let (is_tuple, any) = (self.tuples.contains(at), format!("{at}.*"));
                for (index, item) in items.iter().enumerate() {
                    match is_tuple {
                        true => self.search(item, &format!("{at}.{index}"), values, zeros),
                        false => self.search(item, &any, values, zeros),
                    }
                }
            }
            Json::Object(fields) => {
                for (name, field) in fields {
                    if let Ok(number) = name.parse() {
                        self.note(Some(number), &format!("{at}.key"), values, zeros);
                        self.search(field, &format!("{at}.*"), values, zeros);
                    } else if !["type", "msg_id", "in_reply_to"].contains(&name.as_str()) {
                        self.search(field, &format!("{at}.{name}"), values, zeros);
                    }
                }
            }
            Json::Null | Json::Bool(_) => {}
        }
    }

    fn note(
        &mut self,
        number: Option<i64>,
        at: &str,
        values: &mut Vec<Value>,
        zeros: &mut Vec<String>,
    ) {
        match number {
            Some(0) => zeros.push(at.to_owned()),
            Some(value) if self.issued.contains(&value) => {
                values.push(value);
                if !self.places.contains(at) {
                    self.places.insert(at.to_owned());
                }
            }
            _ => {}
        }
    }

    /// The purpose of a message between nodes. It `is_echo` if its receiver has just sent all its values to
    /// its sender. A type that only ever does so is an acknowledgement, whatever it is called. `is_echo` learns
    /// whether the type has been one before: load may delay such a message for any time.
    ///
    /// A name decides only where the behavior doesn't: a forward may be called `gossip`, and so may a single
    /// value that the sender `may_bypass` with.
    pub(super) fn role(
        &mut self,
        message: &Message,
        may_bypass: bool,
        is_echo: impl FnOnce(bool) -> bool,
    ) -> Role {
        let kind = message.kind().to_ascii_lowercase();
        let is_reply_word = |word: &str| word == "ok" || word.starts_with("ack");
        if !message.fields["in_reply_to"].is_null() || kind.split(['_', '-']).any(is_reply_word) {
            return Role::Reply;
        }
        let shape = Shape::of(message);
        let is_gossip = match self.task {
            Task::Fanout => kind.contains("sync"),
            Task::Rounds => kind == "gossip_sync",
            Task::Failure | Task::Hybrid => shape.says(&["gossip", "sync"]),
        };
        let is_direct = shape.says(&["direct", "bypass", "retry"]);
        let is_hybrid = self.task == Task::Hybrid && !self.forwards.is_empty();
        // One value in a field of its own may be a direct delivery under any name.
        let mut fields = message.fields.as_object().into_iter().flatten();
        let is_single = message.values.len() == 1 && fields.all(|(_, field)| !field.is_null());
        let is_forward = self.forwards.contains(&shape) && !message.values.is_empty();
        let is_bypass =
            self.task == Task::Failure && may_bypass && is_single && !self.gossip.contains(&shape);
        if is_gossip && !is_forward && !is_bypass {
            self.gossip.insert(shape);
            return Role::Gossip;
        }
        if message.values.is_empty() {
            return if is_hybrid { Role::Gossip } else { Role::Other };
        }
        let has_kind = is_hybrid && self.forwards.iter().any(|forward| forward.kind == shape.kind);
        if !is_direct
            && !has_kind
            && !self.offers.contains(&kind)
            && is_echo(self.echoes.contains(&kind))
        {
            self.echoes.insert(kind);
            return Role::Reply;
        }
        self.offers.insert(kind);
        if !is_hybrid || is_direct || is_forward {
            Role::Push
        } else if has_kind || is_single {
            Role::Unclear
        } else {
            Role::Gossip
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::Node;
    use super::*;

    const VALUE: Value = 123_456_789;

    fn read(dialect: &mut Dialect, body: &str) -> Message {
        dialect.read(End::Node(Node(1)), End::Node(Node(2)), body)
    }

    #[test]
    fn zero_is_a_value_only_where_other_values_were() {
        for format in [
            r#"{"type":"a","message":V,"hops":H}"#,
            r#"{"type":"a","payload":{"v":V,"hops":H}}"#,
            r#"{"type":"a","entries":[[V,H]]}"#,
            r#"{"type":"a","entry":[V,H]}"#,
            r#"{"type":"a","hops":{"V":H}}"#,
            r#"{"type":"a","text":"V","n":H}"#,
        ] {
            let mut dialect = Dialect::new(Task::Hybrid, Vec::new());
            let values = |dialect: &mut Dialect, value: Value, hops: &str| {
                let body = format.replace('V', &value.to_string()).replace('H', hops);
                read(dialect, &body).values.to_vec()
            };
            dialect.issue(VALUE);
            assert_eq!(values(&mut dialect, VALUE, "0"), [VALUE], "{format}");
            dialect.issue(0);
            assert_eq!(values(&mut dialect, VALUE, "0"), [VALUE], "{format}");
            assert_eq!(values(&mut dialect, 0, "1"), [0], "{format}");
        }
    }

    #[test]
    fn gossip_may_have_the_type_of_a_forward() {
        let forward = format!(r#"{{"type":"broadcast","message":{VALUE},"hops":1"#);
        let mut dialect = Dialect::new(Task::Hybrid, Vec::new());
        dialect.issue(VALUE);
        dialect.forwards = vec![Shape::of(&read(&mut dialect, &format!("{forward}}}")))];
        for (more, role) in [
            (r#","msg_id":4"#, Role::Push),
            (r#","direct":true"#, Role::Push),
            (r#","via":"gossip""#, Role::Gossip),
            (r#","g":1"#, Role::Unclear),
            (r#","in_reply_to":4"#, Role::Reply),
        ] {
            let message = read(&mut dialect, &format!("{forward}{more}}}"));
            assert_eq!(dialect.role(&message, false, |_| false), role, "{more}");
        }
    }
}
