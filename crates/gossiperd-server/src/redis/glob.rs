//! Redis's globs, and an index that finds those which match a channel.
//!
//! `*` stands for any bytes, `?` for one, and `[a-c]` or `[^a-c]` for one of a class. A backslash makes
//! the next byte an ordinary one. Every pattern is valid: a class may lack its bracket.

use std::collections::BTreeMap;
use std::iter;
use std::ops::Bound;

use crate::memory::Account;

/// How many patterns of one token may have the same [`Ends`]. A message is compared with each of them.
pub(super) const ALIKE_MAX: usize = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part<'a> {
    Byte(u8),
    Any,
    Star,
    /// The pattern after the opening bracket.
    Class(&'a [u8]),
}

/// Returns the first part of a pattern, and the rest.
fn split(pattern: &[u8]) -> Option<(Part<'_>, &[u8])> {
    Some(match pattern {
        [] => return None,
        [b'*', rest @ ..] => (Part::Star, rest),
        [b'?', rest @ ..] => (Part::Any, rest),
        [b'[', rest @ ..] => (Part::Class(rest), class(rest, 0).1),
        [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (Part::Byte(*byte), rest),
    })
}

/// Returns whether a class has a byte, and the pattern after the class.
fn class(pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    let negated = pattern.strip_prefix(b"^");
    let (mut pattern, mut is_listed) = (negated.unwrap_or(pattern), false);
    loop {
        let (from, to, rest) = match pattern {
            [b'\\', only, rest @ ..] => (only, only, rest),
            [b']', rest @ ..] | rest @ [] => return (is_listed != negated.is_some(), rest),
            [from, b'-', to, rest @ ..] => (from.min(to), from.max(to), rest),
            [only, rest @ ..] => (only, only, rest),
        };
        is_listed |= (*from..=*to).contains(&byte);
        pattern = rest;
    }
}

/// Takes time in proportion to the product of the lengths at worst, because only the last star is retried.
///
/// It asks `spend` for each step, which is a byte of the pattern, and returns `None` if that refuses.
pub(super) fn matches(
    mut pattern: &[u8],
    mut channel: &[u8],
    mut spend: impl FnMut(usize) -> bool,
) -> Option<bool> {
    // In Redis, not even a star matches the empty name.
    if channel.is_empty() {
        return Some(pattern.is_empty());
    }
    // The pattern after the last star, and the part of the channel that the star hasn't taken.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        let next = split(pattern);
        if !spend(next.map_or(1, |(_, rest)| pattern.len() - rest.len())) {
            return None;
        }
        match (next, channel) {
            (None, []) | (Some((Part::Star, [])), _) => return Some(true),
            (Some((Part::Star, rest)), _) => {
                (pattern, retry) = (rest, Some((rest, channel)));
            }
            (Some((part, rest)), [byte, others @ ..]) if part.has(*byte) => {
                (pattern, channel) = (rest, others);
            }
            _ => {
                let Some((rest, [_, others @ ..])) = retry else { return Some(false) };
                (pattern, channel, retry) = (rest, others, Some((rest, others)));
            }
        }
    }
}

impl Part<'_> {
    fn has(self, byte: u8) -> bool {
        match self {
            Self::Byte(only) => only == byte,
            Self::Any | Self::Star => true,
            Self::Class(pattern) => class(pattern, byte).0,
        }
    }

    fn byte(&self) -> Option<u8> {
        if let Self::Byte(byte) = self { Some(*byte) } else { None }
    }
}

/// The bytes before a pattern's first wildcard, and those after its last one, backwards.
struct Ends {
    prefix: Box<[u8]>,
    suffix: Box<[u8]>,
}

impl Ends {
    fn of(pattern: &[u8]) -> Self {
        let parts = iter::successors(split(pattern), |(_, rest)| split(rest));
        let parts = Vec::from_iter(parts.map(|(part, _)| part));
        Self {
            prefix: parts.iter().map_while(Part::byte).collect(),
            suffix: parts.iter().rev().map_while(Part::byte).collect(),
        }
    }
}

/// Each channel that matches the pattern begins with these bytes.
pub(super) fn prefix(pattern: &[u8]) -> Box<[u8]> {
    Ends::of(pattern).prefix
}

type ByBytes<T> = BTreeMap<Box<[u8]>, T>;

/// The patterns that have the same [`Ends`], by token.
type Alike<T> = BTreeMap<Account, ByBytes<T>>;

/// A map from the patterns of each token to values. A channel is compared only with the patterns whose [`Ends`]
/// it has, so the patterns of other applications, users, or rooms cost it nothing. None of the inner maps is empty.
pub(super) struct Globs<T> {
    /// By prefix, and by suffix.
    patterns: ByBytes<ByBytes<Alike<T>>>,
}

impl<T> Default for Globs<T> {
    fn default() -> Self {
        Self { patterns: BTreeMap::new() }
    }
}

impl<T> Globs<T> {
    /// The values of a pattern, one for each token that has it.
    pub(super) fn get(&self, pattern: &[u8]) -> impl Iterator<Item = &T> {
        let Ends { prefix, suffix } = Ends::of(pattern);
        let alike = self.patterns.get(&prefix).and_then(|by_suffix| by_suffix.get(&suffix));
        alike.into_iter().flat_map(BTreeMap::values).filter_map(move |own| own.get(pattern))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        let alike = self.patterns.values().flat_map(BTreeMap::values);
        alike.flat_map(BTreeMap::values).flat_map(BTreeMap::values)
    }

    /// Returns `None` if the pattern is new, and too many others of the token are like it.
    pub(super) fn get_or_insert(
        &mut self,
        account: Account,
        pattern: &[u8],
        new: impl Fn() -> T,
    ) -> Option<&mut T> {
        let Ends { prefix, suffix } = Ends::of(pattern);
        let alike = self.patterns.entry(prefix).or_default().entry(suffix).or_default();
        let own = alike.entry(account).or_default();
        if own.len() >= ALIKE_MAX && !own.contains_key(pattern) {
            return None;
        }
        Some(own.entry(pattern.into()).or_insert_with(new))
    }

    /// Changes the value of a pattern, and removes the pattern if `change` returns true.
    pub(super) fn remove_if(
        &mut self,
        account: Account,
        pattern: &[u8],
        change: impl FnOnce(&mut T) -> bool,
    ) {
        let Ends { prefix, suffix } = Ends::of(pattern);
        let Some(by_suffix) = self.patterns.get_mut(&prefix) else { return };
        let Some(alike) = by_suffix.get_mut(&suffix) else { return };
        let Some(own) = alike.get_mut(&account) else { return };
        if own.get_mut(pattern).is_some_and(change) {
            own.remove(pattern);
        }
        if own.is_empty() {
            alike.remove(&account);
        }
        if alike.is_empty() {
            by_suffix.remove(&suffix);
        }
        if by_suffix.is_empty() {
            self.patterns.remove(&prefix);
        }
    }

    /// Calls `found` with the patterns that may match a channel, in groups of one token.
    pub(super) fn candidates<'a>(
        &'a self,
        channel: &[u8],
        mut found: impl FnMut(Account, &'a ByBytes<T>),
    ) {
        let mut backwards = None;
        for by_suffix in prefixes(&self.patterns, channel) {
            let backwards =
                backwards.get_or_insert_with(|| Vec::from_iter(channel.iter().rev().copied()));
            for (&account, own) in prefixes(by_suffix, backwards).flatten() {
                found(account, own);
            }
        }
    }
}

/// The values whose keys are prefixes of `text`. Each lookup shortens the text.
fn prefixes<'a, T>(map: &'a ByBytes<T>, text: &[u8]) -> impl Iterator<Item = &'a T> {
    let mut rest = Some(text);
    iter::from_fn(move || {
        loop {
            let text = rest?;
            let (key, value) =
                map.range::<[u8], _>((Bound::Unbounded, Bound::Included(text))).next_back()?;
            let common = iter::zip(key, text).take_while(|(one, other)| one == other).count();
            if common == key.len() {
                rest = common.checked_sub(1).map(|shorter| &text[..shorter]);
                return Some(value);
            }
            rest = Some(&text[..common]);
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: Account = Account::Token([1; 8]);

    fn matches(pattern: &[u8], channel: &[u8]) -> bool {
        super::matches(pattern, channel, |_| true).unwrap()
    }

    #[test]
    fn patterns_mean_what_they_do_in_redis() {
        for (pattern, channel, expected) in [
            ("socket.io#/#*", "socket.io#/#", true),
            ("socket.io#/#*", "socket.io#/admin#", false),
            ("a*b*c", "abcbc", true),
            ("*", "", false),
            ("h?llo", "hllo", false),
            ("h[^e]llo", "hallo", true),
            ("h[c-a]llo", "hbllo", true),
            (r"\*", "a", false),
            (r"a\", r"a\", true),
            (r"[\]]", "]", true),
            ("[]a", "a", false),
            ("[ab", "b", true),
            ("[a-]", "^", true),
        ] {
            let found = matches(pattern.as_bytes(), channel.as_bytes());
            assert_eq!(found, expected, "{pattern} {channel}");
        }
    }

    #[test]
    fn many_stars_take_no_exponential_time() {
        assert!(!matches(&[b"a*".repeat(200), b"b".to_vec()].concat(), &[b'a'; 1_000]));
    }

    /// All texts of up to `len` of these bytes.
    fn texts(alphabet: &[u8], len: usize) -> Vec<Vec<u8>> {
        let longer = |texts: &Vec<Vec<u8>>| {
            let grow = |byte| texts.iter().map(move |text| [&text[..], &[byte]].concat());
            Some(alphabet.iter().copied().flat_map(grow).collect())
        };
        iter::successors(Some(vec![Vec::new()]), longer).take(len + 1).flatten().collect()
    }

    fn matches_by_definition(pattern: &[u8], channel: &[u8]) -> bool {
        match (split(pattern), channel) {
            (None, _) => channel.is_empty(),
            (Some((Part::Star, rest)), _) => {
                (0..=channel.len()).any(|taken| matches_by_definition(rest, &channel[taken..]))
            }
            (Some(_), []) => false,
            (Some((part, rest)), [byte, others @ ..]) => {
                part.has(*byte) && matches_by_definition(rest, others)
            }
        }
    }

    #[test]
    fn the_index_finds_exactly_the_matching_patterns() {
        let (patterns, mut globs) = (texts(br"ab*?[]\", 3), Globs::default());
        for (number, pattern) in patterns.iter().enumerate() {
            globs.get_or_insert(TOKEN, pattern, || number).unwrap();
        }
        for channel in texts(b"ab*", 4).into_iter().skip(1) {
            let mut found = Vec::new();
            globs.candidates(&channel, |_, own| {
                found.extend(own.iter().filter(|it| matches(it.0, &channel)).map(|it| *it.1));
            });
            found.sort_unstable();
            let expected =
                (0..patterns.len()).filter(|&it| matches_by_definition(&patterns[it], &channel));
            assert_eq!(found, Vec::from_iter(expected), "{}", channel.escape_ascii());
        }
        for pattern in &patterns {
            globs.remove_if(TOKEN, pattern, |_| true);
        }
        assert!(globs.patterns.is_empty());
    }

    #[test]
    fn a_channel_is_not_compared_with_unrelated_patterns() {
        let mut globs = Globs::default();
        for user in 0..2_000 {
            for pattern in [format!("user:{user}:*"), format!("*:{user}"), format!("user:*:{user}")]
            {
                globs.get_or_insert(TOKEN, pattern.as_bytes(), || ()).unwrap();
            }
        }
        let mut compared = 0;
        globs.candidates(b"user:17:inbox:170", |_, own| compared += own.len());
        assert_eq!(compared, 3);

        let mut add =
            |it: usize| globs.get_or_insert(TOKEN, format!("*{it}*").as_bytes(), || ()).is_some();
        assert!((0..ALIKE_MAX).all(&mut add) && !add(ALIKE_MAX) && add(0));
    }
}
