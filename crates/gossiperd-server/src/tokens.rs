//! The token file, and what each token may do.
//!
//! A file with one line is a token that may do everything, unless that line is a comment, or is left over from a list. In a
//! list, an *entry* is a `token` line and the permissions below it. Removing a `token` line must give those permissions to no
//! other token, so a blank line or a commented `token` line ends an entry.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use axum::http::StatusCode;
use gossiper_member::model::selection::Token as Part;
use gossiper_net::Author;
use gossiperd_api::access::{Text, check_sendable};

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
    /// Lines that are valid, but probably mistakes.
    warnings: Vec<String>,
}

impl Tokens {
    /// Reads a token file, which may be invalid.
    pub(crate) fn read(path: &Path) -> Result<Text, Failure> {
        Ok(Text::read(path).map_err(|error| format!("{}: {error}", path.display()))?)
    }

    /// Parses the text of the file at `path`.
    pub(crate) fn of(text: &Text, path: &Path) -> Result<Self, Failure> {
        let path = path.display();
        let text = text.exact().map_err(|why| format!("{path}: {why}"))?;
        if text.trim().is_empty() {
            return Err(format!("{path}: the token is empty").into());
        }
        Ok(Self::parse(text).map_err(|why| format!("{path}, {why}"))?)
    }

    /// Errors end up in logs, so they never quote a line that could be a token.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (mut tokens, text) = (Self::default(), normalize(text));
        let line = text.trim();
        let entries = if line.contains('\n') || is_part_of_list(line) {
            entries(&text, &mut tokens.warnings)?
        } else {
            check_plain(line).map_err(|why| format!("line 1: {why}"))?;
            vec![(1, line, Rights::all())]
        };
        let by_line = entries.iter().map(|&(at, token, _)| (at, token)).collect();
        if line.contains('\n') {
            tokens.names = names::parse(&text, &by_line, &mut tokens.warnings);
        }
        for (at, token, rights) in entries {
            if rights.0.is_empty() {
                tokens.warnings.push(format!(
                    "line {at}: this token is refused: add a permission right below it, such as `read >`"
                ));
            } else if tokens.rights.insert(Self::hash(token), rights.into()).is_some() {
                return Err(format!("line {at}: this token is already in the list"));
            }
        }
        if tokens.rights.is_empty() {
            let warning = "line 1: the file grants no permission, so every token is refused";
            tokens.warnings.push(warning.into());
        }
        Ok(tokens)
    }

    /// Revokes the tokens that have no line in an invalid file, and returns their number. The others keep their permissions.
    pub(crate) fn revoke_missing(&mut self, text: &str) -> usize {
        let (text, before) = (normalize(text), self.count());
        let hash =
            |line| Self::hash(after_token(line).and_then(|it| token(it).ok()).unwrap_or(line));
        let present: HashSet<_> = text.lines().map(str::trim).map(hash).collect();
        self.rights.retain(|hash, _| present.contains(hash));
        before - self.count()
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

/// Gives all lines the same end. Joined files can also have a byte order mark in the middle.
fn normalize(text: &str) -> String {
    text.replace('\u{feff}', "").replace("\r\n", "\n").replace('\r', "\n")
}

/// The first word of a trimmed line, and the rest.
fn split(line: &str) -> (&str, &str) {
    let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    (word, rest.trim_start())
}

/// The rest of a line that begins with the word `token`.
fn after_token(line: &str) -> Option<&str> {
    let (word, rest) = split(line);
    word.eq_ignore_ascii_case("token").then_some(rest)
}

/// The same for a comment.
fn after_commented_token(line: &str) -> Option<&str> {
    after_token(
        line.strip_prefix('#')?.trim_start_matches(|it: char| it == '#' || it.is_whitespace()),
    )
}

/// Whether the only line of a file is one of a list. As a token, `read orders` would be easy to guess, and get all
/// permissions. So would the word `token`, which is all that `echo "token $UNSET"` writes.
fn is_part_of_list(line: &str) -> bool {
    line.starts_with('#') || after_token(line).is_some() || Right::parse(split(line).0).is_some()
}

/// Checks the token of a file that has only one line.
fn check_plain(line: &str) -> Result<(), &'static str> {
    let (word, rest) = split(line);
    // Anyone could guess these, and would get all permissions.
    if line.is_empty() || matches!(word, "//" | ";" | "--") && !rest.is_empty() {
        return Err("begin a comment with #");
    }
    check_sendable(line)
}

/// Whether a trimmed line ends the entry above it. Before the entry's first permission, a comment such as `# token of the shop`
/// describes the entry. Later, it may be a revoked token with a remark.
fn ends_entry(line: &str, has_permissions: bool) -> bool {
    line.is_empty()
        || after_commented_token(line).is_some_and(|rest| has_permissions || token(rest).is_ok())
}

fn token(text: &str) -> Result<&str, &'static str> {
    let (token, rest) = split(text);
    let is_alone = rest.is_empty() || rest.starts_with('#');
    // In `token # later`, the token is missing.
    let is_comment = token.starts_with('#') && !rest.is_empty();
    if token.is_empty() || !is_alone || is_comment || check_sendable(token).is_err() {
        return Err(
            "write one word of ASCII characters after `token`, and each permission on a line below it",
        );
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
    // Whether the last entry takes further permissions.
    let mut is_open = false;
    for (at, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            let has_permissions = entries.last().is_some_and(|(.., rights)| !rights.0.is_empty());
            is_open &= !ends_entry(line, has_permissions);
            continue;
        }
        let invalid = |why: &str| format!("line {at}: {why}");
        if let Some(rest) = after_token(line) {
            let token = token(rest).map_err(invalid)?;
            if token.starts_with(['"', '\'']) && token.ends_with(['"', '\'']) {
                warnings.push(invalid("the quotes count as part of the token"));
            }
            entries.push((at, token, Rights::default()));
            is_open = true;
            continue;
        }
        let (word, rest) = split(line);
        let right = Right::parse(word).ok_or_else(|| {
            invalid("expected `token`, `read`, `write`, `admin`, or `monitor`; a plain token must be a single line")
        })?;
        let Some((.., rights)) = entries.last_mut().filter(|_| is_open) else {
            warnings.push(invalid(
                "this permission has no token, and is ignored: a blank line or a commented `token` line ends an entry",
            ));
            continue;
        };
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

    const LIST: &str =
        "token a\nread x\n\ntoken b\n# name: bob\nwrite x\nread y\n\ntoken c\nadmin z";

    #[test]
    fn removing_a_token_line_changes_no_other_token() {
        for token in ["a", "b", "c"] {
            let mut expected = Tokens::parse(LIST).unwrap();
            expected.rights.remove(&Tokens::hash(token));
            expected.names.remove(&Tokens::hash(token));
            let (line, dense) = (format!("token {token}\n"), LIST.replace("\n\n", "\n"));
            let comments = ["# token X\n", "#token X # left\n", "## Token\tX is revoked\n", "\n"];
            let commented = comments.map(|it| dense.replace(&line, &it.replace('X', token)));
            for text in commented.into_iter().chain([LIST.replace(&line, "")]) {
                let found = Tokens::parse(&text).unwrap();
                assert_eq!((&found.rights, &found.names), (&expected.rights, &expected.names));
                assert!(found.warnings[0].contains("this permission has no token"), "{text:?}");
            }
        }
    }

    #[test]
    fn other_comments_end_no_entry() {
        let text = "token a\n# token of the shop\nread x\n# write y\n# tokens may\nread z";
        assert_eq!(Tokens::parse(text), Tokens::parse("token a\nread x z"));
    }

    #[test]
    fn half_an_entry_grants_nothing_and_gets_a_warning_with_its_line() {
        for (text, warning) in [
            ("read orders", "line 1: this permission has no token"),
            ("admin", "line 1: this permission has no token"),
            ("\nadmin >\n", "line 2: this permission has no token"),
            ("token a", "line 1: this token is refused"),
            ("# the shop\ntoken a\n# read x", "line 2: this token is refused"),
            ("token a\n# token b\nread x", "line 3: this permission has no token"),
            ("token a\n \t\nread x", "line 3: this permission has no token"),
        ] {
            let tokens = Tokens::parse(text).unwrap();
            assert!(
                tokens.rights.is_empty() && tokens.warnings[0].starts_with(warning),
                "{text:?}"
            );
        }
    }

    #[test]
    fn an_invalid_file_keeps_only_the_tokens_whose_lines_remain() {
        let (old, mut tokens) = (Tokens::parse(LIST).unwrap(), Tokens::parse(LIST).unwrap());
        assert_eq!(
            tokens.revoke_missing("Token a # stays\r\nwirte >\r\n# token b\r\n// token c"),
            2
        );
        let a = Tokens::hash("a");
        assert_eq!((tokens.count(), tokens.rights(&a)), (1, old.rights(&a)));
        assert_eq!(Tokens::parse("plain one").unwrap().revoke_missing("plain one\nplain two"), 0);
    }

    #[test]
    fn a_likely_mistake_gets_an_error_or_a_warning() {
        for (text, error) in [
            ("grüne-wiese", "ASCII"),
            ("a\0b\0", "ASCII"),
            ("token a read orders.>", "each permission on a line"),
            ("// revoked", "with #"),
            ("token \n", "one word"),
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
