//! Each layer of the crate uses only those before it.

use std::fs;
use std::path::{Path, PathBuf};

const LAYERS: [&str; 6] = ["model", "format", "store", "log", "cluster", "node"];

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The lines of a file that name a layer after its own. `depth` is how many `super`s lead to the crate.
fn violations(text: &str, layer: usize, depth: usize) -> Vec<&str> {
    let roots = ["crate::".to_owned(), "super::".repeat(depth)];
    let later = || LAYERS[layer + 1..].iter().chain(&["{", "*"]);
    let is_wrong = |line: &&str| {
        roots.iter().any(|root| later().any(|name| line.contains(&format!("{root}{name}"))))
    };
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    code.lines().filter(|line| !line.trim_start().starts_with("//")).filter(is_wrong).collect()
}

#[test]
fn no_layer_imports_a_later_one() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for path in files(&src) {
        let name = path.strip_prefix(&src).unwrap().with_extension("");
        let parts = Vec::from_iter(name.iter().map(|it| it.to_str().unwrap()));
        if parts == ["lib"] || parts.contains(&"tests") {
            continue;
        }
        let layer = LAYERS.iter().position(|it| *it == parts[0]);
        let layer = layer.unwrap_or_else(|| panic!("{} is in no layer", name.display()));
        let depth = parts.iter().filter(|it| **it != "mod").count();
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(violations(&text, layer, depth), [""; 0], "in {}", name.display());
    }
}

#[test]
fn an_import_in_the_wrong_direction_is_found() {
    for line in ["use crate::log::Log;", "use super::super::node::Node;", "use crate::{log, node};"]
    {
        assert_eq!(violations(line, 1, 2), [line]);
    }
    assert!(
        violations("use crate::model::time::Now;\n/// [`Log`](crate::log::Log)", 1, 2).is_empty()
    );
}

#[test]
fn the_files_that_the_guide_names_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let guide = fs::read_to_string(root.join("src/lib.rs")).unwrap();
    let names = Vec::from_iter(guide.split('`').filter(|it| it.ends_with(".rs")));
    assert!(names.len() > 10);
    for name in names {
        assert!(root.join("src").join(name).exists() || root.join(name).exists(), "{name}");
    }
}
