//! Reads each byte of a body once, and reports what stands where. It builds no tree, and decides nothing.

use std::borrow::Cow;

use super::names::{MESSAGE, MESSAGES, VALUE};
use super::values::{ValueId, Values, is_distinct};

/// A longer list is no tuple such as `[value, hops]`.
const TUPLE_MAX: u32 = 4;
/// The position of the value in a frame's rumor, as PROTOCOL.md defines it.
const RUMOR_VALUE: u32 = 4;
/// The scan ends at this depth. Values that aren't numbers are only looked for down to the lesser
/// depth, because each level compares the whole text below it.
const DEPTH_MAX: usize = 128;
const COMPARED_DEPTH_MAX: usize = 8;

/// The hash of a path in a body, such as `.payload.v` or `.messages.*`, or of any other text.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(crate) struct Key(u64);

impl Key {
    /// The key of a field. This is FNV-1a.
    fn field(self, name: &[u8]) -> Self {
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        Self(name.iter().fold(mix(self.0, &b'.'), mix))
    }

    /// The key of all items of a list.
    fn items(self) -> Self {
        self.field(b"*")
    }

    /// The key of one position in a tuple.
    pub(super) fn position(self, index: u32) -> Self {
        self.field(&index.to_le_bytes())
    }

    /// The key of a JSON text, such as a `msg_id`.
    pub(super) fn of(text: &[u8]) -> Self {
        Self::default().field(text)
    }

    /// Adds a member to the key of a set. The order of the members doesn't matter.
    fn add(&mut self, member: Self) {
        self.0 =
            self.0.wrapping_add(member.field(b"+").0.rotate_left(29).wrapping_mul(member.0 | 1));
    }
}

/// A part of a body. It includes everything that is nested in it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Zone {
    #[default]
    Plain,
    /// Maelstrom's fields, whose content is never a value.
    Type,
    Serial,
    /// A frame's list of rumors, one rumor, and that rumor's value.
    Rumors,
    Rumor,
    RumorValue,
}

/// Where something stands in a body.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Spot<'a> {
    pub(super) path: Key,
    /// The name of the field that has it as its content, or as an item of its list. Otherwise, this is empty.
    pub(super) name: &'a [u8],
    /// The position in a list, or else 0.
    pub(super) index: u32,
    pub(super) zone: Zone,
    /// Whether it is an item of a list, a key, or a part of a text, and not the whole content of a field.
    pub(super) is_item: bool,
    /// Whether it is a key, or stands in a list at any depth.
    pub(super) is_listed: bool,
    /// Whether it is an item of a list that is short enough to be a tuple.
    pub(super) may_be_in_tuple: bool,
}

/// A whole number in a body, or an issued value of another type.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hit<'a> {
    pub(super) number: Option<i64>,
    /// `None` for a number that no client has broadcast.
    pub(super) value: Option<ValueId>,
    pub(super) spot: Spot<'a>,
}

impl Hit<'_> {
    /// Whether it is a value that no counter equals by coincidence.
    pub(super) fn is_distinct(&self) -> bool {
        self.value.is_some() && self.number.is_some_and(is_distinct)
    }

    pub(super) fn is_zero(&self) -> bool {
        self.number == Some(0)
    }

    /// Whether it stands where the course keeps values: in `message`, or in the list `messages`.
    pub(super) fn is_prescribed(&self) -> bool {
        self.spot.name == if self.spot.is_listed { MESSAGES } else { MESSAGE }
    }
}

/// The result of a scan. Texts are as they were written, without their quotes.
#[derive(Debug, Default)]
pub(super) struct Scan<'a> {
    /// In the order of the body.
    pub(super) hits: Vec<Hit<'a>>,
    pub(super) kind: &'a [u8],
    /// The two ids at the top level, with any quotes. `null` counts as missing.
    pub(super) msg_id: Option<&'a [u8]>,
    pub(super) in_reply_to: Option<&'a [u8]>,
    /// The words in fields, and the names of the flags that are set, outside of lists.
    pub(super) tags: Vec<&'a [u8]>,
    /// This key tells a program's kinds of messages apart: the type, the words and flags in fields, and the
    /// names of nested objects. So `{"body":{"kind":"got"}}` and `{"body":{"kind":"push"}}` have two formats.
    pub(super) format: Key,
    /// The type, together with the nested objects and the words in them, which may serve as the real type.
    pub(super) nested_kind: Key,
    /// The set of all fields outside of lists, apart from the two ids.
    pub(super) fields: Key,
    pub(super) has_list: bool,
    /// The number of objects that are items of a list.
    pub(super) records: usize,
    /// Whether the top level has a frame's fields `number` and `acked`.
    pub(super) has_number: bool,
    pub(super) has_acked: bool,
}

/// A list or an object that is still open.
struct Level<'a> {
    spot: Spot<'a>,
    is_list: bool,
    start: usize,
    first_hit: usize,
    commas: u32,
}

impl<'a> Level<'a> {
    fn item(&self) -> Spot<'a> {
        let zone = match self.spot.zone {
            Zone::Rumors => Zone::Rumor,
            Zone::Rumor if self.commas == RUMOR_VALUE => Zone::RumorValue,
            Zone::Rumor => Zone::Plain,
            zone => zone,
        };
        Spot {
            path: self.spot.path.items(),
            name: if self.spot.is_item { &[] } else { self.spot.name },
            index: self.commas,
            zone,
            is_item: true,
            is_listed: true,
            may_be_in_tuple: false,
        }
    }
}

struct Scanner<'a, 'v> {
    values: &'v Values,
    levels: Vec<Level<'a>>,
    found: Scan<'a>,
}

/// Scans a body, which may be cut off anywhere.
pub(super) fn scan<'a>(body: &'a str, values: &Values) -> Scan<'a> {
    let json = body.as_bytes();
    let mut scanner = Scanner { values, levels: Vec::new(), found: Scan::default() };
    let (mut end, mut spot, mut is_key) = (0, Spot::default(), false);
    while end < json.len() && scanner.levels.len() < DEPTH_MAX {
        let start = end;
        end += 1;
        match json[start] {
            first @ (b'[' | b'{') => {
                let (is_list, first_hit) = (first == b'[', scanner.found.hits.len());
                let level = Level { spot, is_list, start, first_hit, commas: 0 };
                (spot, is_key) = (level.item(), !is_list);
                scanner.open(level);
            }
            b']' | b'}' => scanner.close(&json[..end]),
            b',' => {
                let Some(level) = scanner.levels.last_mut() else { break };
                level.commas += 1;
                (spot, is_key) = (level.item(), !level.is_list);
            }
            b'"' => {
                while end < json.len() && json[end] != b'"' {
                    end += 1 + usize::from(json[end] == b'\\');
                }
                end += 1;
                let Some(quoted) = json.get(start..end) else { break };
                match std::mem::take(&mut is_key) {
                    true => spot = scanner.key(&quoted[1..quoted.len() - 1]),
                    false => scanner.text(quoted, spot),
                }
            }
            b':' | b' ' | b'\t' | b'\r' | b'\n' => {}
            _ => {
                let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b".+-".contains(byte);
                end += json[end..].iter().take_while(is_part).count();
                scanner.scalar(&json[start..end], spot);
            }
        }
    }
    scanner.found
}

impl<'a> Scanner<'a, '_> {
    fn open(&mut self, level: Level<'a>) {
        self.found.has_list |= level.is_list;
        self.found.records += usize::from(!level.is_list && level.spot.is_item);
        if !level.is_list && may_be_tag(&level.spot) {
            self.found.format.add(level.spot.path);
            self.found.nested_kind.add(level.spot.path);
        }
        self.levels.push(level);
    }

    /// Ends the list or the object whose last byte is the last of `json`.
    fn close(&mut self, json: &[u8]) {
        let Some(level) = self.levels.pop() else { return };
        if level.is_list && (1..TUPLE_MAX).contains(&level.commas) {
            let (items, hits) = (level.spot.path.items(), &mut self.found.hits[level.first_hit..]);
            hits.iter_mut().for_each(|hit| hit.spot.may_be_in_tuple |= hit.spot.path == items);
        }
        self.other(&json[level.start..], level.spot, level.first_hit);
    }

    /// Returns the spot of the key's content.
    fn key(&mut self, name: &'a [u8]) -> Spot<'a> {
        let Spot { path, zone, is_listed, .. } =
            self.levels.last().map(|level| level.spot).unwrap_or_default();
        // A key with digits is data, such as a value or a node's name. All such keys share one path.
        if name.iter().any(u8::is_ascii_digit) && (integer(name).is_some() || self.levels.len() > 1)
        {
            let spot = Spot { zone, is_listed: true, ..Spot::default() };
            self.numbers_in(name, Spot { path: path.field(b"key"), ..spot });
            return Spot { path: path.items(), ..spot };
        }
        let zone = match name {
            _ if zone != Zone::Plain => zone,
            b"type" => Zone::Type,
            b"msg_id" | b"in_reply_to" => Zone::Serial,
            b"rumors" => Zone::Rumors,
            _ => zone,
        };
        if self.levels.len() == 1 {
            self.found.has_number |= name == b"number";
            self.found.has_acked |= name == b"acked";
        }
        let path = path.field(name);
        if !is_listed && zone != Zone::Serial {
            self.found.fields.add(path);
        }
        Spot { path, name, zone, is_listed, ..Spot::default() }
    }

    fn text(&mut self, quoted: &'a [u8], spot: Spot<'a>) {
        let inner = &quoted[1..quoted.len() - 1];
        if spot.zone == Zone::Serial {
            return self.serial(quoted, spot);
        }
        if self.other(quoted, spot, self.found.hits.len()) {
            return;
        }
        let is_type = spot.zone == Zone::Type;
        if is_type && self.levels.len() == 1 {
            self.found.kind = inner;
            self.found.format.add(spot.path.field(inner));
            self.found.nested_kind.add(spot.path.field(inner));
        } else if is_type || !inner.iter().any(u8::is_ascii_digit) {
            self.tag(spot, inner, Some(inner));
            if self.levels.len() > 1 && may_be_tag(&spot) {
                self.found.nested_kind.add(spot.path.field(inner));
            }
        } else {
            let text: Cow<'_, [u8]> = match inner.contains(&b'\\') {
                true => {
                    serde_json::from_slice(quoted).map_or(Vec::new(), String::into_bytes).into()
                }
                false => inner.into(),
            };
            self.numbers_in(&text, spot);
        }
    }

    /// Finds the numbers in a text. Digits in a word, as in `n1`, count only if they are a distinct value.
    fn numbers_in(&mut self, text: &[u8], spot: Spot<'a>) {
        let spot = Spot { is_item: true, ..spot };
        if let Some(number) = integer(text) {
            return self.number(number, spot);
        }
        for word in text.split(|byte| !byte.is_ascii_alphanumeric() && !b"._".contains(byte)) {
            for digits in word.split(|byte| !byte.is_ascii_digit()) {
                let is_whole = |&number: &i64| digits.len() == word.len() || is_distinct(number);
                integer(digits).filter(is_whole).into_iter().for_each(|it| self.number(it, spot));
            }
        }
    }

    fn scalar(&mut self, text: &'a [u8], spot: Spot<'a>) {
        if spot.zone == Zone::Serial {
            self.serial(text, spot);
        } else if let Some(number) = integer(text) {
            self.number(number, spot);
        } else if !self.other(text, spot, self.found.hits.len()) {
            match text {
                b"true" => self.tag(spot, text, Some(spot.name)),
                b"false" => self.tag(spot, text, None),
                _ => {}
            }
        }
    }

    fn serial(&mut self, text: &'a [u8], spot: Spot<'a>) {
        let text = Some(text).filter(|&text| text != b"null");
        match spot.name {
            _ if self.levels.len() != 1 => {}
            b"msg_id" => self.found.msg_id = text,
            _ => self.found.in_reply_to = text,
        }
    }

    /// Makes a field's content a part of the format. `word` is what that content says.
    fn tag(&mut self, spot: Spot<'a>, content: &[u8], word: Option<&'a [u8]>) {
        if may_be_tag(&spot) {
            self.found.format.add(spot.path.field(content));
            self.found.tags.extend(word);
        }
    }

    fn number(&mut self, number: i64, spot: Spot<'a>) {
        if !is_header(&spot) {
            let value = self.values.id_of_number(number);
            self.found.hits.push(Hit { number: Some(number), value, spot });
        }
    }

    /// Returns whether the JSON text is an issued value. Then it replaces its parts, the hits from `first_hit` on.
    fn other(&mut self, text: &[u8], spot: Spot<'a>, first_hit: usize) -> bool {
        if !self.values.has_others() || self.levels.len() > COMPARED_DEPTH_MAX || is_header(&spot) {
            return false;
        }
        let json = str::from_utf8(text).ok().and_then(|it| gossiper_wire::Value::parse(it).ok());
        let Some(value) = json.and_then(|json| self.values.id_of_other(json.key())) else {
            return false;
        };
        self.found.hits.truncate(first_hit);
        self.found.hits.push(Hit { number: None, value: Some(value), spot });
        true
    }
}

fn is_header(spot: &Spot<'_>) -> bool {
    matches!(spot.zone, Zone::Type | Zone::Serial)
}

/// Lists have data, and a client may broadcast the word "gossip" in `message` or `value`.
fn may_be_tag(spot: &Spot<'_>) -> bool {
    !spot.is_listed && ![MESSAGE, VALUE].contains(&spot.name)
}

fn integer(text: &[u8]) -> Option<i64> {
    let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |digits| (-1, digits));
    let next = |number: i64, digit: &u8| {
        let digit = char::from(*digit).to_digit(10)?;
        number.checked_mul(10)?.checked_add(sign * i64::from(digit))
    };
    digits.iter().try_fold(0, next).filter(|_| !digits.is_empty())
}

/// Whether any field besides `msg_id` and `in_reply_to` has the number, also as a key or inside a text.
pub(crate) fn mentions(body: &str, number: i64) -> bool {
    scan(body, &Values::default()).hits.iter().any(|hit| hit.number == Some(number))
}

/// Whether an issued value stands anywhere in a JSON text.
pub(crate) fn has_issued_part(json: &str, values: &Values) -> bool {
    scan(json, values).hits.iter().any(|hit| hit.value.is_some())
}
