//! Finds every spot at which a body has a known value, and reads each byte once.
//!
//! The scan builds no tree, so `gossiper test` can afford it. It only reports where each value
//! stands. [`values`](super::values) decides which of these hits are coincidences.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::values::Value;
use super::words::FRAME;

/// Fields whose content is never a value.
const HEADERS: [&[u8]; 3] = [b"type", b"msg_id", b"in_reply_to"];
/// Fields whose number belongs to a protocol, and may happen to equal a value.
const COUNTERS: [&[u8]; 4] = [b"hops", b"ttl", b"round", b"new_count"];
/// A longer list is no tuple such as `[value, hops]`.
pub(super) const TUPLE_MAX: usize = 4;
/// The place of the value in a frame's rumor, as PROTOCOL.md defines it.
const RUMOR_VALUE: usize = 4;
/// The scan ends at this depth. Values that aren't numbers are only looked for down to the lesser
/// depth, because each level compares the whole text below it.
const DEPTH_MAX: usize = 128;
const COMPARED_DEPTH_MAX: usize = 8;

/// A hash of a path in a body, such as `.payload.v` or `.messages.*`.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Place(u64);

impl Place {
    /// The place of a field. This is FNV-1a.
    pub(super) fn field(self, name: &[u8]) -> Self {
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        Self(name.iter().fold(mix(self.0, &b'.'), mix))
    }

    /// The place of all items of a list.
    pub(super) fn items(self) -> Self {
        self.field(b"*")
    }
}

/// A part of a body. It includes everything that is nested in it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Zone {
    #[default]
    Plain,
    Header,
    /// The course's fields for values: `message` and `messages`.
    Message,
    /// A frame's list of rumors, one rumor, and that rumor's value.
    Rumors,
    Rumor,
    RumorValue,
}

/// Where something stands in a body.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Spot {
    pub(super) place: Place,
    /// The position in a list, or else 0.
    pub(super) index: usize,
    pub(super) zone: Zone,
    /// Whether a number here counts something, such as the hops in `{"42": 3}`.
    pub(super) is_counter: bool,
    /// Whether the digits are a part of a word, as in `n1`.
    pub(super) is_in_word: bool,
}

/// A list or an object that is still open.
struct Level {
    spot: Spot,
    is_list: bool,
    start: usize,
    first_hit: usize,
    /// The commas so far, and the items that are known numbers.
    commas: usize,
    numbers: usize,
}

impl Level {
    fn item(&self) -> Spot {
        let zone = match self.spot.zone {
            Zone::Rumors => Zone::Rumor,
            Zone::Rumor if self.commas == RUMOR_VALUE => Zone::RumorValue,
            Zone::Rumor => Zone::Plain,
            zone => zone,
        };
        Spot { place: self.spot.place.items(), index: self.commas, zone, ..Spot::default() }
    }
}

/// The result of a scan.
#[derive(Debug, Default)]
pub(super) struct Scan {
    /// In the order of the body.
    pub(super) hits: Vec<(Value, Spot)>,
    /// The places of the items of short lists that mix values with other things.
    pub(super) tuples: Vec<Place>,
    /// Whether the body follows the course or gossiper in keeping its values in [`Zone::Message`].
    pub(super) is_conventional: bool,
    pub(super) is_frame: bool,
}

struct Scanner<'a, F> {
    is_known: F,
    others: &'a BTreeSet<String>,
    levels: Vec<Level>,
    found: Scan,
}

/// Scans JSON for the numbers that are known, and for `others`, which are canonical texts.
pub(super) fn scan(json: &[u8], is_known: impl Fn(i64) -> bool, others: &BTreeSet<String>) -> Scan {
    let mut scanner = Scanner { is_known, others, levels: Vec::new(), found: Scan::default() };
    let (mut end, mut spot, mut is_key) = (0, Spot::default(), false);
    while end < json.len() && scanner.levels.len() < DEPTH_MAX {
        let start = end;
        end += 1;
        match json[start] {
            first @ (b'[' | b'{') => {
                let (is_list, first_hit) = (first == b'[', scanner.found.hits.len());
                let level = Level { spot, is_list, start, first_hit, commas: 0, numbers: 0 };
                (spot, is_key) = (level.item(), !is_list);
                scanner.levels.push(level);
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

impl<F: Fn(i64) -> bool> Scanner<'_, F> {
    /// Returns the spot of the key's content.
    fn key(&mut self, name: &[u8]) -> Spot {
        let Spot { place, zone, .. } = self.levels.last().map(|it| it.spot).unwrap_or_default();
        let spot = Spot { zone, ..Spot::default() };
        if let Some(number) = integer(name) {
            let is_counter = self.number(number, Spot { place: place.field(b"key"), ..spot });
            return Spot { place: place.items(), is_counter, ..spot };
        }
        let zone = match name {
            _ if zone == Zone::Header || HEADERS.contains(&name) => Zone::Header,
            b"message" | b"messages" if zone != Zone::RumorValue => Zone::Message,
            b"rumors" if zone == Zone::Plain => Zone::Rumors,
            _ => zone,
        };
        self.found.is_conventional |= zone == Zone::Message || name == b"gossiper";
        Spot { place: place.field(name), zone, is_counter: COUNTERS.contains(&name), ..spot }
    }

    fn text(&mut self, quoted: &[u8], spot: Spot) {
        let inner = &quoted[1..quoted.len() - 1];
        if spot.zone == Zone::Header {
            self.found.is_frame |= inner == FRAME.as_bytes();
            return;
        }
        if self.other(quoted, spot, self.found.hits.len()) {
            return;
        }
        let text: Cow<'_, [u8]> = match inner.contains(&b'\\') {
            true => serde_json::from_slice(quoted).map_or(Vec::new(), String::into_bytes).into(),
            false => inner.into(),
        };
        for word in text.split(|byte| !byte.is_ascii_alphanumeric() && !b"._".contains(byte)) {
            for digits in word.split(|byte| !byte.is_ascii_digit()) {
                if let Some(number) = integer(digits) {
                    self.number(number, Spot { is_in_word: digits.len() < word.len(), ..spot });
                }
            }
        }
    }

    fn scalar(&mut self, text: &[u8], spot: Spot) {
        match integer(text) {
            Some(number) => {
                if self.number(number, spot)
                    && let Some(level) = self.levels.last_mut()
                {
                    level.numbers += 1;
                }
            }
            None => _ = self.other(text, spot, self.found.hits.len()),
        }
    }

    /// Ends the list or the object whose last byte is the last of `json`.
    fn close(&mut self, json: &[u8]) {
        let Some(level) = self.levels.pop() else { return };
        if level.is_list && level.commas < TUPLE_MAX && (1..=level.commas).contains(&level.numbers)
        {
            self.found.tuples.push(level.spot.place.items());
        }
        self.other(&json[level.start..], level.spot, level.first_hit);
    }

    /// Returns whether the number is a hit.
    fn number(&mut self, number: i64, spot: Spot) -> bool {
        let is_hit = spot.zone != Zone::Header && (self.is_known)(number);
        if is_hit {
            self.found.hits.push((Value::Number(number), spot));
        }
        is_hit
    }

    /// Returns whether the JSON text is a hit. Then it replaces its parts, the hits from `first_hit` on.
    fn other(&mut self, text: &[u8], spot: Spot, first_hit: usize) -> bool {
        if self.others.is_empty() || self.levels.len() > COMPARED_DEPTH_MAX {
            return false;
        }
        let value = str::from_utf8(text).ok().and_then(|it| gossiper_wire::Value::parse(it).ok());
        let known = value.and_then(|value| self.others.get(value.key()));
        let Some(known) = known.filter(|_| spot.zone != Zone::Header) else { return false };
        self.found.hits.truncate(first_hit);
        self.found.hits.push((Value::Other(known.clone()), spot));
        true
    }
}

fn integer(text: &[u8]) -> Option<i64> {
    text.last().filter(|last| last.is_ascii_digit())?;
    str::from_utf8(text).ok()?.parse().ok()
}
