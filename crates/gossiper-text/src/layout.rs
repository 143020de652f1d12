//! Aligns and wraps text by the columns that a terminal gives it, so that a character such as `東` counts twice.

use std::io::Write as _;

use tabwriter::TabWriter;
pub use textwrap::core::display_width as width;
use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};

/// The lines of a table, with two spaces between its columns. All rows must have the same number of cells, and no cell may have
/// a tab or a line break.
pub fn aligned(rows: impl IntoIterator<Item = Vec<String>>) -> Vec<String> {
    let mut table = TabWriter::new(Vec::new()).minwidth(0);
    for row in rows {
        writeln!(table, "{}", row.join("\t")).expect("a vector takes all bytes");
    }
    let table = table.into_inner().expect("a vector takes all bytes");
    String::from_utf8_lossy(&table).lines().map(|line| line.trim_end().into()).collect()
}

/// Breaks a line between words, and begins the further lines with `indent`. A word that fits into no line stays whole.
pub fn wrap(text: &str, width: usize, indent: &str) -> Vec<String> {
    let options = Options::new(width)
        .subsequent_indent(indent)
        .break_words(false)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation)
        .wrap_algorithm(WrapAlgorithm::FirstFit);
    textwrap::wrap(text, options).into_iter().map(String::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_character_takes_two_columns() {
        let rows = [["東京", "1"], ["a", ""], ["", "3"]].map(|row| row.map(String::from).into());
        assert_eq!(aligned(rows), ["東京  1", "a", "      3"]);
        assert_eq!(wrap("東京 大阪 well-known", 8, " "), ["東京", " 大阪", " well-known"]);
    }
}
