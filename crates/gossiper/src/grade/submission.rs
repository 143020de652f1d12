//! Finds the submissions among files and folders.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use gossiper_lab::text::cut;

use crate::program::source::Language;

/// Folders that tools create, and that have source files of their own.
const IGNORED: [&str; 5] = ["__MACOSX", "__pycache__", "node_modules", "store", "venv"];
/// A folder's name has at most this many characters of its submission's path. Each may take four bytes.
const NAME_CHARS_MAX: usize = 60;

pub(super) struct Submission {
    pub(super) file: PathBuf,
    /// The name of the folder for its results. No other submission has it, even in another case.
    pub(super) name: String,
    /// Whether the file is named `main`, and may import the files beside it. Any other file runs from a
    /// copy, so that one student's `random.py` doesn't replace that module for the whole class.
    pub(super) is_main: bool,
}

pub(super) fn find(paths: &[PathBuf]) -> Result<Vec<Submission>, String> {
    let mut files = Vec::new();
    for path in paths {
        let before = files.len();
        match fs::symlink_metadata(path) {
            Ok(_) if path.is_dir() => search(path, false, &mut files),
            Ok(_) => files.push(path.clone()),
            Err(error) => return Err(format!("can't read {}: {error}", path.display())),
        }
        if files.len() == before {
            files.push(path.clone());
        }
    }
    if files.iter().all(|it| it.is_dir()) {
        return Err(format!(
            "{} has no file in Python, JavaScript, Ruby, Go, or Java; name other programs one by one",
            paths[0].display()
        ));
    }
    let mut seen = BTreeSet::new();
    files.retain(|file| seen.insert(file.clone()));
    let mut names = BTreeSet::new();
    let submission = |file: &PathBuf| {
        let plain = folder_name(file);
        let mut candidates =
            [plain.clone()].into_iter().chain((2..).map(|it| format!("{plain}-{it}")));
        let name = candidates.find(|it| names.insert(it.to_lowercase())).unwrap_or_default();
        Submission { file: file.clone(), name, is_main: is_main(file) }
    };
    Ok(files.iter().map(submission).collect())
}

/// Adds the submissions in a folder, which belongs to one student or to the class. A student's folder
/// without any is added itself, so that the student gets a row. Links to folders aren't followed.
fn search(folder: &Path, is_students: bool, files: &mut Vec<PathBuf>) {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let is_ignored = |name: &str| name.starts_with('.') || IGNORED.contains(&name);
    let mut paths: Vec<_> = entries
        .filter(|it| !is_ignored(&it.file_name().to_string_lossy()))
        .map(|it| it.path())
        .collect();
    paths.sort();
    let is_source = |path: &PathBuf| Language::of(path).is_some() && !path.is_dir();
    paths.retain(|it| !it.join("pyvenv.cfg").exists() && !it.join("conda-meta").exists());
    if let Some(main) = paths.iter().find(|it| is_students && is_main(it)) {
        for part in paths.iter().filter(|it| !is_main(it) && (is_source(it) || it.is_dir())) {
            let text = format!(
                "{} counts as a part of {}, and gets no row",
                part.display(),
                main.display()
            );
            crate::cli::note(&cut(&text, usize::MAX));
        }
        paths.retain(|it| is_main(it));
    }
    for path in paths {
        let before = files.len();
        if path.is_dir() && !path.is_symlink() {
            search(&path, true, files);
        }
        if is_source(&path) || path.is_dir() && !is_students && files.len() == before {
            files.push(path);
        }
    }
}

fn is_main(file: &Path) -> bool {
    Language::of(file).is_some()
        && file.file_stem().is_some_and(|it| it.eq_ignore_ascii_case("main"))
}

/// The end of a path as one plain name: `class/Ann Lee/main.py` becomes `class-Ann-Lee-main.py`.
fn folder_name(file: &Path) -> String {
    let plain = |it: char| if it.is_alphanumeric() || "._".contains(it) { it } else { '-' };
    let chars: Vec<char> = file.to_string_lossy().chars().map(plain).collect();
    let name = String::from_iter(&chars[chars.len().saturating_sub(NAME_CHARS_MAX)..]);
    match name.trim_matches(['-', '.']) {
        "" => "submission".to_owned(),
        name => name.to_owned(),
    }
}
