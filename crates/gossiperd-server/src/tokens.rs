//! The token file, and what each token may do.
//!
//! A file with one line is a token that may do everything, unless that line is a comment. An entry of
//! a list takes at least two lines, so a list is never mistaken for that.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use axum::http::StatusCode;
use gossiper_member::model::selection::Token as Part;
use gossiper_net::Author;
use gossiperd_api::access::{check_sendable, read_text};

use crate::Failure;
use crate::patterns::{covers, parts};
use crate::refusal::Refusal;

mod names;

/// The pattern for all topics.
pub(crate) const ALL: &str = ">";
/// Word processors and chats put these in place of quotes.
const CURLY_QUOTES: [char; 6] = ['‘', '’', '‚', '“', '”', '„'];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Right {
    /// To see names and counts. Every other right includes it.
    Monitor,
    Read,
    Write,
    /// Includes every other right.
    Admin,
}

impl Right {
    pub(crate) const ALL: [Self; 4] = [Self::Monitor, Self::Read, Self::Write, Self::Admin];

    fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|right| right.word().eq_ignore_ascii_case(word))
    }

    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Read => "read",
            Self::Write => "write",
            Self::Admin => "admin",
        }
    }

    fn includes(self, other: Self) -> bool {
        self == other || self == Self::Admin || other == Self::Monitor
    }
}

/// The rights of one token, each with a pattern.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Rights(Vec<(Right, Vec<Part>)>);

impl Rights {
    pub(crate) fn all() -> Self {
        Self(vec![(Right::Admin, vec![Part::Rest])])
    }

    /// Whether one rule grants the right for all topics that the pattern can ever match.
    pub(crate) fn allow(&self, right: Right, pattern: &str) -> bool {
        self.0.iter().filter(|(granted, _)| granted.includes(right)).any(|(_, granted)| {
            *granted == [Part::Rest] || parts(pattern).is_ok_and(|wanted| covers(granted, &wanted))
        })
    }

    /// The same for one topic, without parsing it.
    pub(crate) fn allow_topic(&self, right: Right, topic: &str) -> bool {
        self.0.iter().any(|(granted, pattern)| granted.includes(right) && selects(pattern, topic))
    }

    /// Whether any rule grants the right.
    pub(crate) fn allow_somewhere(&self, right: Right) -> bool {
        self.0.iter().any(|(granted, _)| granted.includes(right))
    }

    pub(crate) fn allow_all(&self, right: Right, patterns: &[String]) -> bool {
        patterns.iter().all(|pattern| self.allow(right, pattern))
    }

    pub(crate) fn require(&self, right: Right, pattern: &str) -> Result<(), Refusal> {
        if self.allow(right, pattern) {
            return Ok(());
        }
        parts(pattern).map_err(|why| Refusal::new(StatusCode::BAD_REQUEST, why))?;
        let reason = format!("this token lacks the right `{} {pattern}`", right.word());
        Err(Refusal::new(StatusCode::FORBIDDEN, reason))
    }
}

fn selects(pattern: &[Part], topic: &str) -> bool {
    if *pattern == [Part::Rest] {
        return true;
    }
    let mut parts = topic.split('.');
    for granted in pattern {
        match (granted, parts.next()) {
            (Part::Rest, Some(_)) => return true,
            (Part::Any, Some(_)) => {}
            (Part::Text(text), Some(part)) if text == part => {}
            _ => return false,
        }
    }
    parts.next().is_none()
}

/// The tokens by their hashes, so the time of a lookup reveals nothing about them.
#[derive(PartialEq, Eq, Debug, Default)]
pub(crate) struct Tokens {
    rights: HashMap<blake3::Hash, Arc<Rights>>,
    names: HashMap<blake3::Hash, Author>,
    /// The file has one line, which looks as if it was left over from a list.
    pub(crate) is_fragment: bool,
    /// Lines that are valid, but probably mistakes.
    warnings: Vec<String>,
}

impl Tokens {
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        Ok(Self::parse(&read_text(path)?).map_err(|why| format!("{}, {why}", path.display()))?)
    }

    /// Errors end up in logs, so they never quote a line that could be a token.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut tokens = Self::default();
        // Joined files can have a byte order mark in the middle.
        let text = text.replace('\u{feff}', "").replace("\r\n", "\n").replace('\r', "\n");
        let line = text.trim();
        let entries = if line.contains('\n') || line.starts_with('#') {
            entries(&text, &mut tokens.warnings)?
        } else {
            tokens.is_fragment = is_fragment(line).map_err(|why| format!("line 1: {why}"))?;
            vec![(1, line, Rights::all())]
        };
        if entries.is_empty() {
            let warning = "line 1: the file has only comments, so every token is refused";
            tokens.warnings.push(warning.into());
        }
        let by_line = entries.iter().map(|&(at, token, _)| (at, token)).collect();
        if line.contains('\n') {
            tokens.names = names::parse(&text, &by_line, &mut tokens.warnings);
        }
        for (at, token, rights) in entries {
            if rights.0.is_empty() {
                return Err(format!(
                    "line {at}: add a permission below the token, such as `read >`"
                ));
            }
            if tokens.rights.insert(Self::hash(token), rights.into()).is_some() {
                return Err(format!("line {at}: this token is already in the list"));
            }
        }
        Ok(tokens)
    }

    pub(crate) fn warn(&self, path: &Path) {
        self.warnings.iter().for_each(|warning| tracing::warn!("{}, {warning}", path.display()));
    }

    pub(crate) fn count(&self) -> usize {
        self.rights.len()
    }

    pub(crate) fn hash(token: &str) -> blake3::Hash {
        blake3::hash(token.as_bytes())
    }

    pub(crate) fn name(&self, hash: &blake3::Hash) -> Option<&Author> {
        self.names.get(hash)
    }

    pub(crate) fn rights(&self, hash: &blake3::Hash) -> Option<&Arc<Rights>> {
        self.rights.get(hash)
    }
}

/// Checks the only line of a file, and says whether it begins like a line of a list.
fn is_fragment(line: &str) -> Result<bool, &'static str> {
    check_sendable(line)?;
    let (first, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let is_fragment = first.eq_ignore_ascii_case("token") || Right::parse(first).is_some();
    // Anyone could guess these, and would get all permissions.
    if matches!(first, "//" | ";" | "--") && !rest.is_empty() {
        return Err("begin a comment with #");
    }
    if is_fragment && rest.split_whitespace().any(|word| word == ALL || word.ends_with(".>")) {
        return Err("write `token SECRET` on one line, and each permission on a line below it");
    }
    Ok(is_fragment)
}

fn token(text: &str) -> Result<&str, &'static str> {
    let (token, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    let is_alone = rest.is_empty() || rest.trim_start().starts_with('#');
    // In `token # later`, the token is missing.
    let is_comment = token.starts_with('#') && !rest.is_empty();
    if token.is_empty() || !is_alone || is_comment || check_sendable(token).is_err() {
        return Err("write one word of ASCII characters after `token`");
    }
    Ok(token)
}

/// Topics may have any characters, so these can't be errors.
fn doubt(pattern: &str, line: &str) -> Option<&'static str> {
    let is_quoted = line.contains(['\'', '"']);
    let is_invisible = |it: char| it.is_whitespace() && it != ' ' || it == '\u{200b}';
    if pattern.contains(CURLY_QUOTES) && !is_quoted {
        Some("curly quotes count as part of a topic's name: use straight ones")
    } else if pattern.contains([',', ';']) && !is_quoted {
        Some("a comma or semicolon counts as part of a topic's name: put spaces between topics")
    } else if pattern.contains(is_invisible) && !is_quoted {
        Some("an unusual space counts as part of a topic's name: type it again")
    } else {
        None
    }
}

/// The tokens of a list, with their line numbers.
fn entries<'a>(
    text: &'a str,
    warnings: &mut Vec<String>,
) -> Result<Vec<(u32, &'a str, Rights)>, String> {
    let mut entries: Vec<(u32, &str, Rights)> = Vec::new();
    let lines = (1..).zip(text.lines().map(str::trim));
    for (at, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let invalid = |why: &str| format!("line {at}: {why}");
        let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let rest = rest.trim_start();
        if word.eq_ignore_ascii_case("token") {
            let token = token(rest).map_err(invalid)?;
            if token.starts_with(['"', '\'']) && token.ends_with(['"', '\'']) {
                warnings.push(invalid("the quotes count as part of the token"));
            }
            entries.push((at, token, Rights::default()));
            continue;
        }
        let right = Right::parse(word).ok_or_else(|| {
            invalid("expected `token`, `read`, `write`, `admin`, or `monitor`; a plain token must be a single line")
        })?;
        let (.., rights) = entries.last_mut().ok_or_else(|| invalid("begin with `token …`"))?;
        // Without quotes, `\*` would lose its backslash, and grant far more than was meant.
        let patterns = shlex::split(rest).ok_or_else(|| invalid("a quote isn't closed"))?;
        if patterns.concat().matches('\\').count() != rest.matches('\\').count() {
            return Err(invalid("put a pattern with a backslash in single quotes"));
        }
        if patterns.is_empty() || rest.contains(", ") && !rest.contains(['\'', '"', '#']) {
            return Err(invalid("name topics with spaces between them, or > for all"));
        }
        warnings.extend(patterns.iter().find_map(|pattern| doubt(pattern, rest)).map(invalid));
        for pattern in patterns {
            rights.0.push((right, parts(&pattern).map_err(|why| invalid(&why))?));
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_allowed_exactly_if_its_literal_pattern_is() {
        for pattern in [">", "a", "a.>", "*", "*.b", "a.*.>", r"\*", "a."] {
            let rights = Rights(vec![(Right::Read, parts(pattern).unwrap())]);
            for topic in ["a", "b", "a.", "a.b", "a.b.c", ".b", "*", "a.>", "ab"] {
                let expected = rights.allow(Right::Read, &gossiper_net::literal(topic));
                assert_eq!(rights.allow_topic(Right::Read, topic), expected, "{pattern} {topic}");
                assert!(!rights.allow_topic(Right::Write, topic));
            }
        }
    }

    #[test]
    fn comments_are_never_tokens() {
        for text in ["# all tokens revoked\n", "#revoked", "# token a\r\n# admin >\r\n"] {
            let tokens = Tokens::parse(text).unwrap();
            assert!(tokens.rights.is_empty() && tokens.warnings.len() == 1, "{text:?}");
        }
    }

    #[test]
    fn a_list_means_the_same_however_it_is_typed() {
        let plain = Tokens::parse("token a\nread x y\ntoken b\nadmin >").unwrap();
        for text in [
            "token a\rread x y\rtoken b\radmin >\r",
            "\u{feff}token a\r\nread x y\r\n\u{feff}token b\r\nadmin >",
            "Token  a  # the shop\n\tREAD\tx y # its topics\n\nTOKEN b\nAdmin '>'",
        ] {
            assert_eq!(Tokens::parse(text).unwrap(), plain, "{text:?}");
        }
    }

    #[test]
    fn a_likely_mistake_gets_an_error_or_a_warning() {
        for (text, error) in [
            ("grüne-wiese", "ASCII"),
            ("a\0b\0", "ASCII"),
            ("admin >", "each permission on a line"),
            ("token a read orders.>", "each permission on a line"),
            ("// revoked", "with #"),
            ("token # later\nadmin >", "one word"),
        ] {
            assert!(Tokens::parse(text).unwrap_err().contains(error), "{text:?}");
        }
        for (text, warning) in [
            ("token a\nread x,y", "line 2: a comma"),
            ("token a\nread ‘x y’", "line 2: curly quotes"),
            ("token a\nread x\u{a0}y", "line 2: an unusual space"),
            ("token \"a\"\nread x", "line 1: the quotes"),
        ] {
            assert!(Tokens::parse(text).unwrap().warnings[0].starts_with(warning), "{text:?}");
        }
        assert!(Tokens::parse("token a\nread 'x,y'").unwrap().warnings.is_empty());
    }
}
