//! Finds the submissions among files and folders.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use gossiper_lab::text::cut;

use crate::program::source::Language;

/// Folders that tools create, and that have source files of their own.
const IGNORED: [&str; 5] = ["__MACOSX", "__pycache__", "node_modules", "store", "venv"];
/// A folder's name has at most this many characters of its submission's path. Each may take four bytes.
const NAME_CHARS_MAX: usize = 60;

pub(super) struct Submission {
    pub(super) file: PathBuf,
    /// The name of the folder for its results. It depends only on the path, so a later run for one
    /// student never replaces the report of another.
    pub(super) name: String,
    /// Whether the file is named `main`, and is the only submission in its folder. Then it may import the
    /// files beside it. Any other file runs from a copy, so that one student's `random.py` doesn't replace
    /// that module for the whole class.
    pub(super) runs_in_place: bool,
}

pub(super) fn find(paths: &[PathBuf]) -> Result<Vec<Submission>, String> {
    let mut files = Vec::new();
    for path in paths {
        let before = files.len();
        match fs::symlink_metadata(path) {
            Ok(_) if path.is_dir() => {
                // In `gossiper grade class/*/`, the shell names the folders of the students.
                let is_students = paths.len() > 1 && entries(path).iter().any(|it| is_main(it));
                search(path, is_students, &mut files);
            }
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
    let mut per_folder = BTreeMap::new();
    for file in &files {
        *per_folder.entry(file.parent()).or_insert(0) += 1;
    }
    let submission = |file: &PathBuf| Submission {
        file: file.clone(),
        name: folder_name(file),
        runs_in_place: is_main(file) && per_folder[&file.parent()] == 1,
    };
    Ok(files.iter().map(submission).collect())
}

/// Adds the submissions in a folder, which belongs to one student or to the class. A student's folder
/// without any is added itself, so that the student gets a row. Links to folders aren't followed.
fn search(folder: &Path, is_students: bool, files: &mut Vec<PathBuf>) {
    let note = |text: String| crate::cli::note(&cut(&text, usize::MAX));
    let is_source = |path: &PathBuf| Language::of(path).is_some() && !path.is_dir();
    let mut paths = entries(folder);
    if let Some(main) = paths.iter().find(|it| is_students && is_main(it)) {
        for part in paths.iter().filter(|it| !is_main(it) && (is_source(it) || it.is_dir())) {
            let (part, main) = (part.display(), main.display());
            note(format!("{part} counts as a part of {main}, and gets no row"));
        }
        paths.retain(|it| is_main(it));
    } else if is_students && paths.iter().filter(|it| is_source(it)).count() > 1 {
        note(format!(
            "each file in {} runs alone; if they are one program, name its first file main",
            folder.display()
        ));
    }
    for path in paths {
        let before = files.len();
        if path.is_dir() && !path.is_symlink() {
            search(&path, true, files);
        }
        if is_source(&path) || path.is_dir() && !is_students && files.len() == before {
            files.push(path);
        } else if !is_students && !path.is_dir() {
            note(format!(
                "{} gets no row, because it isn't a source file in a known language; to judge it, name it",
                path.display()
            ));
        }
    }
}

/// The sorted contents of a folder, without what tools have put there.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let is_ignored = |name: &str| name.starts_with('.') || IGNORED.contains(&name);
    let mut paths: Vec<_> = entries
        .filter(|it| !is_ignored(&it.file_name().to_string_lossy()))
        .map(|it| it.path())
        .filter(|it| !it.join("pyvenv.cfg").exists() && !it.join("conda-meta").exists())
        .collect();
    paths.sort();
    paths
}

fn is_main(file: &Path) -> bool {
    Language::of(file).is_some()
        && file.file_stem().is_some_and(|it| it.eq_ignore_ascii_case("main"))
}

/// The end of a path as one plain name, and a hash that tells similar paths apart. For example,
/// `class/Ann Lee/main.py` becomes `class-Ann-Lee-main.py-` and eight hexadecimal digits.
fn folder_name(file: &Path) -> String {
    let plain = |it: char| if it.is_alphanumeric() || "._".contains(it) { it } else { '-' };
    let chars: Vec<char> = file.to_string_lossy().chars().map(plain).collect();
    let name = String::from_iter(&chars[chars.len().saturating_sub(NAME_CHARS_MAX)..]);
    let mut hasher = DefaultHasher::new();
    file.hash(&mut hasher);
    let name = format!("{}-{:08x}", name.trim_end_matches(['-', '.']), hasher.finish() as u32);
    name.trim_start_matches(['-', '.']).to_owned()
}
