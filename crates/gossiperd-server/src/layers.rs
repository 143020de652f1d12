//! The modules of the server form floors: a file imports only from its own module and from lower floors.
//! The picture in `lib.rs` shows them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The top-level modules on each floor, from the bottom up. The modules of one floor don't know each other.
const FLOORS: [&[&str]; 10] = [
    &[
        "currency",
        "essential",
        "memory",
        "outage",
        "patterns",
        "redis_counters",
        "refusal",
        "secret",
        "turns",
    ],
    &["headers", "lifecycle", "page", "rollout", "tls", "tokens"],
    &["origins", "starting"],
    &["cli"],
    &["system"],
    &["connections"],
    &["metrics", "upload"],
    &["guard"],
    &["api", "redis", "reload"],
    &["serve"],
];

fn floor(module: &str) -> Option<usize> {
    FLOORS.iter().position(|floor| floor.contains(&module))
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The top-level modules that a file names outside its comments and its tests. From that file, `depth` times `super`
/// leads to the crate's root.
fn imports(source: &str, depth: usize) -> BTreeSet<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code = lines.collect::<String>().replace(&"super::".repeat(depth), "crate::");
    let is_in_name = |it: char| it.is_alphanumeric() || it == '_';
    let mut found = BTreeSet::new();
    for rest in code.split("crate::").skip(1) {
        let paths = match rest.strip_prefix('{') {
            Some(group) => Vec::from_iter(group.split(';').next().unwrap().split(',')),
            None => vec![rest],
        };
        let names = paths.iter().filter_map(|path| path.trim().split(|it| !is_in_name(it)).next());
        found.extend(names.filter(|name| floor(name).is_some()).map(String::from));
    }
    found
}

#[test]
fn a_file_imports_only_from_its_own_module_and_from_lower_floors() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut imported = BTreeSet::new();
    for path in files(&src).iter().filter(|path| path.extension().is_some_and(|it| it == "rs")) {
        let file = path.strip_prefix(&src).unwrap().with_extension("");
        let parts = Vec::from_iter(file.iter().map(|part| part.to_str().unwrap()));
        if parts == ["lib"] || parts == ["layers"] || parts.contains(&"tests") {
            continue;
        }
        let own = floor(parts[0]).unwrap_or_else(|| panic!("{file:?} is on no floor"));
        for import in imports(&fs::read_to_string(path).unwrap(), parts.len()) {
            if import != parts[0] {
                assert!(floor(&import) < Some(own), "{file:?} imports {import}");
                imported.insert(import);
            }
        }
    }
    assert_eq!(imported.len(), FLOORS.concat().len() - 1, "all modules but `serve` are imported");
}

#[test]
fn each_spelling_of_an_import_is_found() {
    for (code, expected) in [
        ("use crate::api::Refusal;", &["api"][..]),
        ("use crate::{\n    Failure, api,\n    guard::Guard,\n};", &["api", "guard"]),
        ("use super::super::serve::run;", &["serve"]),
        ("let name = crate::guard::NAME;", &["guard"]),
        ("use super::api;\n/// [`Guard`](crate::guard::Guard)", &[]),
    ] {
        assert_eq!(Vec::from_iter(imports(code, 2)), expected, "{code}");
    }
}

#[test]
fn the_picture_shows_these_floors() {
    let picture = include_str!("lib.rs").split("```").nth(1).unwrap();
    let rows = picture.lines().filter_map(|line| line.strip_prefix("//!  ")?.split("  ").next());
    assert_eq!(Vec::from_iter(rows.rev()), FLOORS.map(|floor| floor.join(", ")));
}
