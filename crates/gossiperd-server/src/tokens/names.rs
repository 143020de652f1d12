//! The names of tokens.
//!
//! A name is a comment below the token's line, `# name: alice`. A
//! comment never makes a file invalid, so each mistake is a warning, and leaves the token without a name.

use std::collections::HashMap;

use gossiper_net::Author;

use super::{CURLY_QUOTES, Tokens, ends_entry};

/// A shorter token can be part of a name by chance.
const UNMISTAKABLE_BYTES: usize = 12;

/// The name in a comment, without the quotes that people put around it.
fn name_in(comment: &str) -> Option<&str> {
    let (word, name) = comment.strip_prefix('#')?.split_once(':')?;
    let is_around =
        |it: char| it.is_whitespace() || "\"'".contains(it) || CURLY_QUOTES.contains(&it);
    word.trim().eq_ignore_ascii_case("name").then(|| name.trim_matches(is_around))
}

/// Finds the names in a valid list. `tokens` has each token by the number of its line.
pub(super) fn parse(
    text: &str,
    tokens: &HashMap<u32, &str>,
    warnings: &mut Vec<String>,
) -> HashMap<blake3::Hash, Author> {
    let (mut names, mut above) = (HashMap::new(), None);
    let reveals_token = |name: &str| {
        let mut tokens = tokens.values();
        tokens.any(|&it| it == name || it.len() >= UNMISTAKABLE_BYTES && name.contains(it))
    };
    for (at, line) in (1..).zip(text.lines().map(str::trim)) {
        let mut warn = |why: &str| warnings.push(format!("line {at}: this name is ignored: {why}"));
        if ends_entry(line, false) || !line.starts_with('#') {
            above = tokens.get(&at).map(|token| Tokens::hash(token));
            if line.find(" #").is_some_and(|start| name_in(&line[start + 1..]).is_some()) {
                warn("put `# name: …` on a line of its own, right below `token …`");
            }
            continue;
        }
        let Some(name) = name_in(line) else { continue };
        match (above, name.parse::<Author>()) {
            (None, _) => warn("put it right below `token …`, before the permissions"),
            (Some(token), _) if names.contains_key(&token) => warn("the token has one already"),
            (_, Err(why)) => warn(&why.to_string()),
            _ if reveals_token(name) => warn("it contains a token, and subscribers see names"),
            (Some(token), Ok(author)) => _ = names.insert(token, author),
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name_of_a(text: &str) -> (Option<String>, Vec<String>) {
        let tokens = Tokens::parse(text).unwrap();
        (tokens.name(&Tokens::hash("a")).map(Author::to_string), tokens.warnings)
    }

    #[test]
    fn a_name_means_the_same_however_it_is_typed() {
        for comment in
            ["# name: Zoë B", "#Name:Zoë B ", "\t# NAME : “Zoë B”\r", "# ops\n# name:\u{a0}'Zoë B'"]
        {
            let text = format!("token b\nread x\ntoken a\n{comment}\nread x\n# the name: of it");
            assert_eq!(name_of_a(&text), (Some("Zoë B".into()), Vec::new()), "{comment:?}");
        }
    }

    #[test]
    fn a_doubtful_name_is_ignored_with_a_warning() {
        for (text, warning) in [
            ("# name: bob\ntoken a\nread x", "right below"),
            ("token a\nread x\n# name: bob", "right below"),
            ("token a # name: bob\nread x", "a line of its own"),
            ("token a\n# name:\nread x", "1 to 64 bytes"),
            ("token a\n# name: a\nread x", "contains a token"),
            (
                "token a\n# name: ci 0123456789ab\nread x\ntoken 0123456789ab\nread x",
                "contains a token",
            ),
        ] {
            let (name, warnings) = name_of_a(text);
            assert!(name.is_none() && warnings[0].contains(warning), "{text:?}: {warnings:?}");
        }
    }
}
