//! The files of this folder form layers: a file imports only from its own layer and from earlier ones,
//! and no imports form a circle.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The modules of each layer, from the bottom up.
const LAYERS: [&[&str]; 5] = [
    // The record of a run.
    &[
        "task",
        "message",
        "scenario",
        "observed",
        "trace",
        "violation",
        "progress",
        "dialect",
        "flood",
    ],
    // The nodes and their network.
    &["subject", "capacity", "run", "network"],
    &["rules"],
    // The search for a run that breaks a rule.
    &["generate", "shrink", "player", "schedule", "replay", "search", "rerun", "save"],
    // The report.
    &["explain", "settings", "verdicts", "judge", "basic", "agreement", "layers"],
];

/// The path of a module, from `check` on.
type Module = Vec<String>;

fn read(folder: &Path, module: &Module, sources: &mut BTreeMap<Module, String>) {
    for path in fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()) {
        let name = path.file_stem().unwrap().to_str().unwrap();
        let mut inner = module.clone();
        inner.extend((name != "mod").then(|| name.to_owned()));
        match path.is_dir() {
            true => read(&path, &inner, sources),
            false => drop(sources.insert(inner, fs::read_to_string(&path).unwrap())),
        }
    }
}

/// The modules that the code of a file names, without its comments and its tests.
fn imports(module: &Module, sources: &BTreeMap<Module, String>) -> BTreeSet<Module> {
    let code = sources[module].split("#[cfg(test)]\nmod tests").next().unwrap();
    let lines = code.lines().filter(|it| !it.trim_start().starts_with("//"));
    let code = lines.collect::<String>().replace("(in crate::check", "(");
    let is_in_path = |it: char| it.is_alphanumeric() || "_:".contains(it);
    let mut found = BTreeSet::new();
    for (root, skipped) in
        [("super::", 0), ("self::", 0), ("crate::check::", "crate::check::".len())]
    {
        for (at, _) in code.match_indices(root).filter(|(at, _)| !code[..*at].ends_with(is_in_path))
        {
            let rest = &code[at + skipped..];
            let (path, rest) = rest.split_at(rest.find(|it| !is_in_path(it)).unwrap());
            let group = rest.strip_prefix('{').and_then(|it| it.split('}').next());
            for item in group.unwrap_or_default().split(',') {
                let mut target = if skipped == 0 { module.clone() } else { Module::new() };
                for name in format!("{path}{}", item.trim()).split("::") {
                    match name {
                        "super" => drop(target.pop()),
                        "self" => {}
                        name => target.push(name.to_owned()),
                    }
                }
                while !sources.contains_key(&target) {
                    target.pop();
                }
                found.insert(target);
            }
        }
    }
    // `check` itself defines the options, and otherwise only exports names to other crates.
    found.retain(|it| it != module && !it.is_empty());
    found
}

fn graph() -> BTreeMap<Module, BTreeSet<Module>> {
    let mut sources = BTreeMap::new();
    read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/check"), &Module::new(), &mut sources);
    sources.keys().map(|it| (it.clone(), imports(it, &sources))).collect()
}

#[test]
fn no_file_imports_from_a_later_layer() {
    let layer = |module: &Module| {
        let name = module.get(1).filter(|_| module[0] == "tasks")?;
        Some(LAYERS.iter().position(|it| it.contains(&&**name)).expect(name))
    };
    for (module, imports) in graph().into_iter().filter(|it| layer(&it.0).is_some()) {
        for import in imports {
            assert!(layer(&import) <= layer(&module), "{module:?} imports {import:?}");
        }
    }
}

#[test]
fn no_imports_lead_from_a_file_back_to_that_file() {
    let graph = graph();
    let trace = ["tasks", "trace"].map(String::from).to_vec();
    assert!(graph.values().filter(|it| it.contains(&trace)).count() > 10, "imports are found");
    for module in graph.keys().filter(|it| it.first().is_some_and(|it| it == "tasks")) {
        let (mut reached, mut open) = (BTreeSet::new(), vec![module]);
        while let Some(next) = open.pop() {
            assert!(!graph[next].contains(module), "{module:?} and {next:?} are in a circle");
            open.extend(graph[next].iter().filter(|&it| reached.insert(it)));
        }
    }
}
