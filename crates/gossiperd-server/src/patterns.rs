//! Compares topic patterns, for tokens and for `--retain-pattern`.

use gossiper_member::model::selection::{Selection, Token as Part};

/// Splits a pattern at its dots.
pub(crate) fn parts(pattern: &str) -> Result<Vec<Part>, String> {
    Ok(match Selection::parse(&[pattern.into()])? {
        Selection::Topic(name) => name.split('.').map(|part| Part::Text(part.into())).collect(),
        Selection::Patterns(mut patterns) => patterns.swap_remove(0),
    })
}

/// Whether `granted` matches every topic that `wanted` can match.
pub(crate) fn covers(granted: &[Part], wanted: &[Part]) -> bool {
    match (granted, wanted) {
        ([], []) | ([Part::Rest], [_, ..]) => true,
        ([], _) | (_, [] | [Part::Rest]) => false,
        ([one, granted @ ..], [other, wanted @ ..]) => {
            (*one == Part::Any || one == other) && covers(granted, wanted)
        }
    }
}
