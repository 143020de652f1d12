//! Reads the messages between nodes, for `check`, `test`, `compare`, and `play`.
//!
//! A program chooses the types and fields of its messages itself, so the lab has to infer what they mean. One `Dialect`
//! reads each message of a run once, in the order of sending, and learns as it goes. The commands keep its `Reading` with
//! the message, and never look at the body again to answer one of these questions:
//!
//! | question | answered in |
//! | --- | --- |
//! | Is the message a reply? | `replies.rs` |
//! | Which values does it carry, and which numbers are counters? | `places.rs` |
//! | Has it left out the value 0? | `zero.rs` |
//! | Is a request a push, or gossip? | `roles.rs` |
//! | What does a name such as `ack` or `seq` mean? | `names.rs` |
//!
//! Which request a reply answers is another question. Each command pairs them itself, as exactly as its verdicts need.
//!
//! **Where behavior shows what a message is, its spelling changes nothing.** The behavior is in `evidence.rs`: which values
//! a node has, and which requests it has got. A new spelling needs no code, unless its behavior is ambiguous. Its name then
//! goes into `names.rs`. The test `spellings` of the crate `gossiper` generates programs to look for a violation of this rule.

mod course;
mod evidence;
mod names;
mod places;
mod replies;
mod roles;
mod scan;
#[cfg(test)]
mod tests;
mod values;
mod zero;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use gossiper_world::role::{Purpose, Role};

pub use self::course::listed;
pub(crate) use self::course::{declared, likely_values, prescribed, wrapped};
use self::evidence::Evidence;
pub(crate) use self::evidence::{Link, TIMEOUT};
use self::names::Hints;
use self::places::{Body, Carried, Places};
use self::replies::{Habit, Sent};
pub(crate) use self::replies::{Ids, REACTION};
use self::roles::Roles;
pub(crate) use self::roles::Shape;
pub(crate) use self::scan::{Key, has_issued_part, mentions};
use self::scan::{Zone, scan};
pub(crate) use self::values::{Value, ValueId, Values};
use self::zero::Room;
use crate::task::Task;

/// A program that invents ever new formats can't make a dialect remember more than this many.
const FORMATS_MAX: usize = 1000;

/// The meaning of a message between nodes. The default stands for a message of a client.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reading {
    pub(crate) is_reply: bool,
    pub(crate) ids: Ids,
    /// The values in the message, each once, in the order of the body. An acknowledgement may repeat values.
    pub(crate) values: Arc<[ValueId]>,
    /// Whether 0 is among those values, although the body has no field for it.
    pub(crate) omits_zero: bool,
    /// Whether the receiver lacked one of those values when the message was sent.
    pub(crate) has_news: bool,
    /// Whether all values are in one list, or are the keys of one map. A message with values in two
    /// fields may be a batch together with a digest.
    pub(crate) is_one_list: bool,
    pub(crate) shape: Shape,
    pub(crate) hints: Hints,
    /// Whether the body has a list at any depth, even an empty one.
    has_list: bool,
    is_numbered_frame: bool,
}

impl Reading {
    /// A message that no node has written, and that has these values.
    pub(crate) fn of_values(mut values: Vec<ValueId>) -> Self {
        values.sort_unstable();
        values.dedup();
        Self { values: values.into(), ..Self::default() }
    }

    /// Whether it is a mere acknowledgement: a reply that brings its receiver nothing new.
    pub(crate) fn is_ack(&self) -> bool {
        self.is_reply && !self.has_news
    }

    /// Whether its values stand in a list or as keys, or it has only an empty list.
    pub(crate) fn is_list(&self) -> bool {
        self.shape.is_listed || self.values.is_empty() && self.has_list
    }

    /// Whether it has one value in a field of its own.
    fn is_single(&self) -> bool {
        self.values.len() == 1 && !self.shape.is_listed
    }
}

/// The learner's state for one kind of message.
#[derive(Debug)]
struct Format {
    hints: Hints,
    places: Places,
    habit: Habit,
    room: Room,
}

/// The learner of one run.
///
/// Its owner [issues](Values::issue) each value, tells the [`Evidence`] what clients give and see, has each message
/// [read](Self::read) when a node sends it, and reports [its delivery](Self::on_delivered).
#[derive(Debug)]
pub(crate) struct Dialect {
    pub(crate) values: Values,
    pub(crate) evidence: Evidence,
    formats: BTreeMap<Key, Format>,
    carried: Carried,
    roles: Roles,
    /// The values of each node's last message. A node often sends the same long list to several peers.
    last_lists: Vec<Arc<[ValueId]>>,
    /// When each node first left out the value 0 in a request.
    omissions: BTreeMap<usize, Duration>,
}

impl Dialect {
    /// A dialect of programs whose task isn't known. The caller may [point out](Self::on_first_pass) their forwards.
    pub(crate) fn new(nodes: usize) -> Self {
        Self {
            values: Values::default(),
            evidence: Evidence::new(nodes),
            formats: BTreeMap::new(),
            carried: Carried::default(),
            roles: Roles::new(None, Vec::new()),
            last_lists: vec![Arc::default(); nodes],
            omissions: BTreeMap::new(),
        }
    }

    /// A dialect of programs that solve a task. A run of their own has found their `forwards`.
    pub(crate) fn for_task(nodes: usize, task: Task, forwards: Vec<Shape>) -> Self {
        Self { roles: Roles::new(Some(task), forwards), ..Self::new(nodes) }
    }

    /// Reads a body that a node sends just now, and learns from it.
    pub(crate) fn read(&mut self, at: Duration, link: Link, body: &str) -> Reading {
        let (scan, evidence) = (scan(body, &self.values), &self.evidence);
        let forward = self.roles.forward_with(scan.format);
        let new = || Format {
            hints: Hints::of(scan.kind, &scan.tags),
            places: Places::default(),
            habit: Habit::default(),
            room: forward.map_or(Room::Unknown, Room::Like),
        };
        let has_room = self.formats.len() < FORMATS_MAX || self.formats.contains_key(&scan.format);
        let Format { hints, places, habit, room } =
            if has_room { self.formats.entry(scan.format).or_insert_with(new) } else { &mut new() };

        let (hints, ids) = (*hints, Ids::of(&scan, link, evidence));
        let seems_reply = ids.request.is_some()
            || habit.expects_reply(hints) && evidence.heard(link).messages > 0;
        let hits = match hints.is_frame {
            true => scan.hits.iter().filter(|hit| hit.spot.zone == Zone::RumorValue).collect(),
            false => places
                .read(&Body { hits: &scan.hits, link, seems_reply, evidence }, &mut self.carried),
        };
        let mut values = self.carried.distinct(hits.iter().filter_map(|hit| hit.value));
        let is_listed = hits.iter().any(|hit| hit.spot.is_listed);
        // An unused field with a 0 is no second place.
        let mut paths = hits.iter().filter(|hit| !hit.is_zero()).map(|hit| hit.spot.path);
        let is_one_list =
            is_listed && paths.next().is_some_and(|first| paths.all(|path| path == first));
        let (kind, format, fields) = (scan.nested_kind, scan.format, scan.fields);
        let mut shape = Shape { kind, format, fields, is_listed };

        // Only the rules of a task make sure that the receiver has read a missing field as 0.
        let task = self.roles.task().filter(|_| !hints.is_frame && !hints.is_round);
        let zero = task.and_then(|_| self.values.id_of_number(0)).filter(|zero| {
            let is_meant = !seems_reply || evidence.holds(link.1, *zero);
            evidence.holds(link.0, *zero) && is_meant && !values.contains(zero)
        });
        let (records, may_omit) = (scan.records, zero.is_some());
        let sent =
            zero::Sent { at, link, hints, seems_reply, values: values.len(), records, may_omit };
        let full = room.with_zero(&sent, shape);
        let may_be_direct = may_omit
            && matches!(room, Room::Unknown)
            && (task == Some(Task::Failure) || hints.says_direct);
        let omission = self.omissions.get(&link.0).filter(|_| may_be_direct);
        let omits_zero =
            full.is_some() || omission.is_some_and(|&since| sent.is_direct_zero(since, evidence));
        if omits_zero {
            values.extend(zero);
            shape = full.unwrap_or(shape);
        }

        let has_news = values.iter().any(|&value| !evidence.holds(link.1, value));
        let may_be_forward = has_news
            && (forward.is_some() || habit.is_unknown() && evidence.has_learned_since_heard(link));
        let sent =
            Sent { at, link, hints, values: &values, has_news, may_be_forward, hits: &scan.hits };
        let is_reply = match hints.is_frame {
            true => scan.has_acked && !scan.has_number,
            false => ids.request.is_some() || habit.is_reply(&sent, evidence),
        };

        if is_reply {
            self.evidence.on_reply(at, link);
        } else if omits_zero {
            self.omissions.entry(link.0).or_insert(at);
        }
        let last = &mut self.last_lists[link.0];
        if **last != *values {
            *last = values.into();
        }
        Reading {
            is_reply,
            ids,
            values: Arc::clone(last),
            omits_zero,
            has_news,
            is_one_list,
            shape,
            hints,
            has_list: scan.has_list,
            is_numbered_frame: scan.has_number,
        }
    }

    /// A node passes on a new value for the first time in this message.
    pub(crate) fn on_first_pass(&mut self, message: &Reading) {
        self.roles.on_first_pass(message);
    }

    /// The purpose of a message that has just been read. A sender `may_bypass` once one of its forwards may have timed out.
    pub(crate) fn role(&mut self, sender: usize, message: &Reading, may_bypass: bool) -> Role {
        let role = self.roles.of(message, may_bypass);
        if role == Role::Push {
            self.evidence.on_shown(sender, &message.values);
        }
        role
    }

    /// A message has reached a node. A caller that doesn't ask for [roles](Self::role) takes every request for a push.
    pub(crate) fn on_delivered(
        &mut self,
        at: Duration,
        link: Link,
        message: &Reading,
        is_push: bool,
    ) {
        self.evidence.on_offer(at, link, &message.values, is_push);
        if !message.is_ack() {
            let id = message.ids.own.filter(|_| !message.is_reply);
            self.evidence.on_heard(at, link, id, message.values.len());
        }
    }
}
