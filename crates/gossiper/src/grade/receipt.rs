//! Recognizes the text file that a learning platform exports beside each submission.
//!
//! For example, Blackboard writes `Fanout_ann_attempt_2026-11-02.txt` with the student's name and the
//! date, and `Fanout_ann_attempt_2026-11-02_main.py` with her work. A student must never vanish from
//! the table, so in case of doubt a file is no receipt.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::note;
use super::submission::Submission;

/// A larger file is no receipt.
const BYTES_MAX: u64 = 64 << 10;
/// One of these stands between a receipt's stem and the rest of the submission's path. A hyphen
/// and a space don't, because `ann-marie.py` isn't Ann's.
const SEPARATORS: [char; 4] = ['_', '.', '/', '\\'];

/// Removes each receipt whose stem begins the name of a submission beside it. Returns their number.
pub(super) fn remove(submissions: &mut Vec<Submission>) -> usize {
    let name = |path: &Path| path.to_string_lossy().into_owned();
    let is_text: Vec<bool> = submissions.iter().map(|it| reads_like_a_receipt(&it.file)).collect();
    let works = submissions.iter().zip(&is_text).filter(|(_, is_text)| !**is_text);
    let works: BTreeSet<String> = works.map(|(it, _)| name(&it.file)).collect();
    let has_work = |receipt: &Path| {
        let stem = name(&receipt.with_extension(""));
        let mut similar = works.range(stem.clone()..).map_while(|it| it.strip_prefix(&stem));
        similar.any(|rest| rest.is_empty() || rest.starts_with(SEPARATORS))
    };
    let mut is_text = is_text.into_iter();
    let receipts =
        submissions.extract_if(.., |it| is_text.next() == Some(true) && has_work(&it.file));
    let note =
        |it: &Submission| note(&format!("{} is a receipt, and gets no row", it.file.display()));
    receipts.inspect(note).count()
}

fn reads_like_a_receipt(file: &Path) -> bool {
    let is_small = || file.metadata().is_ok_and(|it| it.is_file() && it.len() <= BYTES_MAX);
    if !file.extension().is_some_and(|it| it.eq_ignore_ascii_case("txt")) || !is_small() {
        return false;
    }
    // Only ASCII matters here, so a name in another encoding does no harm.
    fs::read(file).is_ok_and(|it| is_form(&encoding_rs::UTF_8.decode(&it).0))
}

/// Whether a text has a field such as `Name: Ann`, and no code. A platform also copies into the
/// receipt what a student has pasted into its text box.
fn is_form(text: &str) -> bool {
    let lines = || text.split(['\n', '\r']).map(str::trim);
    lines().any(|line| line.contains(": ")) && !lines().any(is_code)
}

/// Every node has braces somewhere. A fragment without them is recognized by its statements.
fn is_code(line: &str) -> bool {
    let is_statement = |text: &str| {
        // `x = f(1)` is a call, but `Task 1(a)` and `Ann Lee (alee)` aren't.
        let callee = text.split_once('(').and_then(|(before, _)| before.rsplit("= ").next());
        callee.is_some_and(|it| !it.is_empty() && !it.contains(' ')) && text.ends_with([')', ';'])
            || ["#!", "import ", "def ", "require "].iter().any(|word| text.starts_with(word))
    };
    let value = line.split_once(": ").map(|(_, value)| value);
    line.contains(['{', '}']) || is_statement(line) || value.is_some_and(is_statement)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECEIPT: &str = "Name: Ann Lee (alee)\r\nAssignment: Task 1(a)\r\nComments:\r\nK = 2 takes O(log n)\r\n\r\n\
                           Files:\r\n\tOriginal filename: main(1).py\r\n";

    #[test]
    fn a_receipt_has_fields_and_no_line_of_a_program() {
        assert!(is_form(RECEIPT));
        assert!(!is_form("") && !is_form("I was ill, and will hand in tomorrow."));
        for code in ["print('Hi')", "import sys", "fn main() {", "puts({a: 1})", "x = f(1, 2)"] {
            assert!(!is_form(&format!("{RECEIPT}Submission Field:\n  {code}\n")), "{code}");
        }
    }
}
