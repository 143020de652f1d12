//! Which topics a subscription reads.

use std::sync::Arc;

/// The names of the node's own topics begin with this. No pattern matches them.
pub const INTERNAL: char = '\0';
/// How many patterns a subscription may have.
const PATTERNS_MAX: usize = 256;
/// How many bytes each may have.
const PATTERN_BYTES_MAX: usize = 512;

/// The topics of a subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Selection {
    /// One topic, whose name is taken literally.
    Topic(Arc<str>),
    /// All topics that match any of these patterns.
    Patterns(Vec<Vec<Token>>),
}

/// A part of a pattern, between dots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Token {
    /// Matches exactly this part.
    Text(String),
    /// `*`
    Any,
    /// `>`
    Rest,
}

/// The part of a pattern before its first wildcard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stem {
    /// The pattern has no wildcard, and matches only this topic.
    Whole(Arc<str>),
    /// The names of all its topics begin with this.
    Prefix(String),
}

impl Stem {
    /// No name of its topics sorts before this.
    pub fn first(&self) -> &str {
        match self {
            Self::Whole(name) => name,
            Self::Prefix(prefix) => prefix,
        }
    }

    /// Whether its pattern may match a topic.
    pub fn admits(&self, topic: &str) -> bool {
        match self {
            Self::Whole(name) => **name == *topic,
            Self::Prefix(prefix) => topic.starts_with(prefix),
        }
    }
}

impl Selection {
    /// Where to look for its topics in a list that is sorted by name.
    pub fn stems(&self) -> Vec<Stem> {
        let stem = |pattern: &Vec<Token>| {
            let texts = Vec::from_iter(pattern.iter().map_while(|token| match token {
                Token::Text(text) => Some(text.as_str()),
                Token::Any | Token::Rest => None,
            }));
            if texts.len() == pattern.len() {
                Stem::Whole(texts.join(".").into())
            } else {
                Stem::Prefix(texts.iter().flat_map(|text| [text, "."]).collect())
            }
        };
        match self {
            Self::Topic(name) => vec![Stem::Whole(name.clone())],
            Self::Patterns(patterns) => patterns.iter().map(stem).collect(),
        }
    }

    /// Reads patterns as NATS writes them. A backslash makes the next character an ordinary one.
    pub fn parse(patterns: &[String]) -> Result<Self, String> {
        if !(1..=PATTERNS_MAX).contains(&patterns.len()) {
            return Err(format!("give 1 to {} topics or patterns", PATTERNS_MAX));
        }
        let parsed =
            patterns.iter().map(|it| parse(it).map_err(|why| format!("{it:.100?}: {why}")));
        let parsed = parsed.collect::<Result<Vec<_>, _>>()?;
        let texts = parsed[0].iter().map(|token| match token {
            Token::Text(text) if parsed.len() == 1 => Some(text.as_str()),
            _ => None,
        });
        Ok(match texts.collect::<Option<Vec<_>>>() {
            Some(texts) => Self::Topic(texts.join(".").into()),
            None => Self::Patterns(parsed),
        })
    }

    /// Whether a topic is selected.
    pub fn has(&self, topic: &str) -> bool {
        let matches = |pattern: &Vec<Token>| {
            let mut parts = topic.split('.');
            let fits = pattern.iter().all(|token| match token {
                Token::Text(text) => parts.next() == Some(text),
                Token::Any => parts.next().is_some(),
                Token::Rest => parts.by_ref().count() > 0,
            });
            fits && parts.next().is_none()
        };
        match self {
            Self::Topic(name) => **name == *topic,
            Self::Patterns(patterns) => {
                !topic.starts_with(INTERNAL) && patterns.iter().any(matches)
            }
        }
    }
}

/// The pattern that matches only this topic.
pub fn escape(topic: &str) -> String {
    topic.replace('\\', r"\\").replace('*', r"\*").replace('>', r"\>")
}

fn parse(pattern: &str) -> Result<Vec<Token>, &'static str> {
    if !(1..=PATTERN_BYTES_MAX).contains(&pattern.len()) {
        return Err("a pattern has 1 to 512 bytes");
    }
    let last = pattern.matches('.').count();
    let token = |(at, part): (usize, &str)| match part {
        "*" => Ok(Token::Any),
        ">" if at == last => Ok(Token::Rest),
        _ => {
            let (mut text, mut chars) = (String::new(), part.chars());
            while let Some(char) = chars.next() {
                text.push(match char {
                    '\\' => chars.next().ok_or(r"write a backslash as \\")?,
                    '*' => {
                        return Err(r"* stands for a whole part between dots; write a star as \*");
                    }
                    '>' => {
                        return Err(r"> stands for all further parts; write the character as \>");
                    }
                    char => char,
                });
            }
            Ok(Token::Text(text))
        }
    };
    pattern.split('.').enumerate().map(token).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_parts_between_dots() {
        let topics = ["a", "a.b", "a.b.c", "a.*", "b.b", "\0readers"];
        for (pattern, expected) in [
            ("a", &["a"][..]),
            ("a.*", &["a.b", "a.*"]),
            (r"a.\*", &["a.*"]),
            ("*.b", &["a.b", "b.b"]),
            ("a.>", &["a.b", "a.b.c", "a.*"]),
            (">", &topics[..5]),
        ] {
            let selection = Selection::parse(&[pattern.into()]).unwrap();
            assert!(topics.iter().filter(|it| selection.has(it)).eq(expected), "{pattern}");
        }
        for pattern in ["", "a*", ">.a", "a\\"] {
            assert!(Selection::parse(&[pattern.into()]).is_err(), "{pattern}");
        }
        let odd = r"*.\.>";
        assert_eq!(Selection::parse(&[escape(odd)]), Ok(Selection::Topic(odd.into())));
    }
}
