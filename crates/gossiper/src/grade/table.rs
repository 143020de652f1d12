//! The results of a class as a table, as JSON, and as CSV.

use std::path::Path;

use gossiper_lab::check::Task;
use gossiper_lab::check::results::{Criterion, Source, Status};
use gossiper_lab::text::{counted, cut};
use serde::Serialize;

use super::row::{Grade, Row};

const FILE_CHARS_MAX: usize = 200;

/// The name of a verdict or a status, as the JSON has it.
fn word(value: impl Serialize) -> String {
    serde_json::to_value(value).unwrap_or_default().as_str().unwrap_or_default().to_owned()
}

/// How many of the samples and the task's rules a submission meets, and how many there are.
fn score(row: &Row) -> (usize, usize) {
    let required = || row.rules.iter().filter(|it| it.criterion.source != Source::Advice);
    (
        required().filter(|it| matches!(it.status, Status::Pass | Status::Warning)).count(),
        required().count(),
    )
}

/// The file comes last in each row, so that the columns line up whatever its name is.
pub(super) fn text(criteria: &[Criterion], rows: &[Row], receipts: usize, out: &Path) -> String {
    let letters = || ('a'..='z').take(criteria.len());
    let file = |row: &Row| cut(&row.file, FILE_CHARS_MAX);
    let mut text = String::new();
    for (letter, criterion) in letters().zip(criteria) {
        text += &format!("{letter}  {:<6}  {}\n", word(criterion.source), criterion.name);
    }
    text += "\n. passes   F fails   W warning   n advice not followed   - not reached\n\n";
    text.extend(letters().flat_map(|letter| [letter, ' ']));
    text += " passed  verdict      clock    file\n";
    for row in rows {
        text.extend(row.rules.iter().map(|ruling| match ruling.status {
            Status::Pass => ". ",
            Status::Fail => "F ",
            Status::Warning => "W ",
            Status::Note => "n ",
            Status::NotReached => "- ",
        }));
        let (passed, all) = score(row);
        text += &format!(
            " {:>6}  {:<11}  {:<7}  {}\n",
            format!("{passed}/{all}"),
            word(row.verdict).replace('_', " "),
            row.clock.name(),
            file(row)
        );
    }
    let reasons = rows.iter().filter(|row| row.verdict != Grade::Pass);
    let reasons: String = reasons.map(|row| format!("{}: {}\n", file(row), row.reason)).collect();
    if !reasons.is_empty() {
        text += &format!("\n{reasons}");
    }
    if receipts > 0 {
        text += &format!("\n{} of a learning platform got no row.", counted(receipts, "receipt"));
    }
    let passed =
        rows.iter().filter(|row| matches!(row.verdict, Grade::Pass | Grade::Warning)).count();
    text + &format!(
        "\n{passed} of {} passed. The reports and the saved failures are in {}\n",
        counted(rows.len(), "submission"),
        out.display()
    )
}

pub(super) fn json(task: Task, rows: &[Row]) -> String {
    #[derive(Serialize)]
    struct Class<'a> {
        task: &'a str,
        submissions: &'a [Row],
    }
    let class = Class { task: task.name(), submissions: rows };
    serde_json::to_string_pretty(&class).expect("its paths were read from JSON") + "\n"
}

pub(super) fn csv(criteria: &[Criterion], rows: &[Row]) -> String {
    let ids: Vec<&str> = criteria.iter().map(|it| it.id.as_str()).collect();
    // Without the byte order mark, Excel misreads names that aren't ASCII.
    let mut csv =
        format!("\u{feff}file,verdict,passed,required,{},clock,reason,report\r\n", ids.join(","));
    for row in rows {
        let (passed, all) = score(row);
        let statuses: Vec<String> = row.rules.iter().map(|it| word(it.status)).collect();
        let [file, reason, report] = [&row.file, &row.reason, &row.report].map(|it| text_cell(it));
        csv += &format!(
            "{file},{},{passed},{all},{},{},{reason},{report}\r\n",
            word(row.verdict),
            statuses.join(","),
            row.clock.name()
        );
    }
    csv
}

/// A cell that a spreadsheet takes for text. An apostrophe stands before anything that may begin a formula,
/// a number, or a date. A formula may also begin after a semicolon, which separates cells in many locales.
fn text_cell(text: &str) -> String {
    let text = cut(text, usize::MAX);
    let guarded = text.split(';').enumerate().map(|(place, part)| {
        let is_formula = part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@']);
        let is_number = place == 0 && part.trim_start().starts_with(|it: char| it.is_ascii_digit());
        format!("{}{part}", if is_formula || is_number { "'" } else { "" })
    });
    format!("\"{}\"", guarded.collect::<Vec<_>>().join(";").replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn no_text_leaves_its_cell_or_begins_a_formula(text in "[-=+@;,\"' \t\r\na1]{0,8}") {
            let cell = text_cell(&text);
            let inner = cell[1..cell.len() - 1].replace("\"\"", "");
            assert!(!inner.contains(['"', '\r', '\n', '\t']), "{cell}");
            assert!(inner.split(';').all(|it| !it.trim_start().starts_with(['=', '+', '-', '@'])), "{cell}");
        }
    }
}
