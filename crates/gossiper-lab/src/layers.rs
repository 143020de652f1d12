//! The modules of the lab form floors: a file imports only from its own module and from lower floors.
//! The picture in `lib.rs` shows them. The checker's tasks have layers of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The top-level modules on each floor, from the bottom up. The modules of one floor don't know each other.
const FLOORS: [&[&str]; 7] = [
    &["input", "page", "quantiles", "task", "traceback"],
    &["lines"],
    &["dialect"],
    &["testbed"],
    &["recording"],
    &["diagnostic"],
    &["check", "blackbox", "live", "simulator"],
];

/// The modules of `check::tasks` in each layer, from the bottom up. A file may import from its own layer.
const LAYERS: [&[&str]; 5] = [
    // The record of a run.
    &[
        "message",
        "scenario",
        "observed",
        "trace",
        "violation",
        "progress",
        "dialect",
        "flood",
        "pairing",
        "tickets",
    ],
    // The nodes and their network.
    &["subject", "capacity", "run", "network"],
    &["rules"],
    // The search for a run that breaks a rule.
    &["generate", "shrink", "player", "schedule", "replay", "search", "rerun", "save"],
    // The report.
    &["explain", "settings", "verdicts", "judge", "basic", "agreement"],
];

/// The path of a module, from the crate's root on.
type Module = Vec<String>;

/// Reads the sources of the product. Tests may import anything.
fn read(folder: &Path, module: &Module, sources: &mut BTreeMap<Module, String>) {
    for path in fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()) {
        let name = path.file_stem().unwrap().to_str().unwrap();
        let mut inner = module.clone();
        inner.extend((!["mod", "lib"].contains(&name)).then(|| name.to_owned()));
        if ["tests", "layers"].contains(&name) {
            continue;
        } else if path.is_dir() {
            read(&path, &inner, sources);
        } else if path.extension().is_some_and(|it| it == "rs") {
            sources.insert(inner, fs::read_to_string(&path).unwrap());
        }
    }
}

/// The module that defines a path. The root re-exports the modules of two parts, such as `blackbox::run`.
fn resolve(mut path: Module, sources: &BTreeMap<Module, String>) -> Module {
    if let Some(first) = path.first().filter(|&it| !sources.contains_key(&vec![it.clone()])) {
        let has_it = |part: &&str| sources.contains_key(&vec![(*part).to_owned(), first.clone()]);
        let part = ["blackbox", "simulator"].into_iter().find(has_it);
        path.splice(..0, part.map(String::from));
    }
    while !sources.contains_key(&path) {
        path.pop();
    }
    path
}

/// The modules that the code of a file names, without its comments and its tests.
fn imports(module: &Module, sources: &BTreeMap<Module, String>) -> BTreeSet<Module> {
    let code = sources[module].split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().filter(|it| !it.trim_start().starts_with("//"));
    let code = lines.collect::<String>().replace("(in crate::", "(");
    let is_in_path = |it: char| it.is_alphanumeric() || "_:".contains(it);
    let mut found = BTreeSet::new();
    for (root, skipped) in [("super::", 0), ("self::", 0), ("crate::", "crate::".len())] {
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
                found.insert(resolve(target, sources));
            }
        }
    }
    // The root only exports names, among them those of `gossiper-world`.
    found.retain(|it| it != module && !it.is_empty());
    found
}

fn graph() -> BTreeMap<Module, BTreeSet<Module>> {
    let mut sources = BTreeMap::new();
    read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &Module::new(), &mut sources);
    sources.keys().map(|it| (it.clone(), imports(it, &sources))).collect()
}

#[test]
fn a_file_imports_only_from_its_own_module_and_from_lower_floors() {
    let floor = |module: &Module| {
        let name = module[0].as_str();
        FLOORS.iter().position(|it| it.contains(&name)).expect(name)
    };
    let graph = graph();
    let imports = |from: &str, to: &str| {
        let of_module = graph.iter().filter(|(it, _)| it.first().is_some_and(|it| it == from));
        of_module.flat_map(|(_, imports)| imports).any(|it| it[0] == to)
    };
    assert!(imports("blackbox", "diagnostic") && imports("live", "lines"), "imports are found");
    for (module, imports) in graph.iter().filter(|(it, _)| !it.is_empty()) {
        for import in imports.iter().filter(|it| it[0] != module[0]) {
            assert!(floor(import) < floor(module), "{module:?} imports {import:?}");
        }
    }
}

#[test]
fn a_re_exported_module_belongs_to_its_part() {
    let path = |text: &str| text.split("::").map(String::from).collect::<Module>();
    let sources = [Module::new(), path("blackbox"), path("blackbox::verdict")];
    let sources = sources.into_iter().map(|it| (it, String::new())).collect();
    assert_eq!(resolve(path("verdict::What"), &sources), path("blackbox::verdict"));
    assert_eq!(resolve(path("topology::Topology"), &sources), Module::new());
}

fn is_in_tasks(module: &Module) -> bool {
    module.starts_with(&["check".into(), "tasks".into()])
}

#[test]
fn no_file_of_the_tasks_imports_from_a_later_layer() {
    let layer = |module: &Module| {
        let name = module.get(2).filter(|_| is_in_tasks(module))?;
        Some(LAYERS.iter().position(|it| it.contains(&&**name)).expect(name))
    };
    for (module, imports) in graph().into_iter().filter(|it| layer(&it.0).is_some()) {
        for import in imports {
            assert!(layer(&import) <= layer(&module), "{module:?} imports {import:?}");
        }
    }
}

#[test]
fn no_imports_lead_from_a_file_of_the_tasks_back_to_that_file() {
    let mut graph = graph();
    // `check` itself defines the options, and otherwise only exports names to other crates.
    graph.insert(vec!["check".into()], BTreeSet::new());
    let trace = ["check", "tasks", "trace"].map(String::from).to_vec();
    assert!(graph.values().filter(|it| it.contains(&trace)).count() > 10, "imports are found");
    for module in graph.keys().filter(|it| is_in_tasks(it)) {
        let (mut reached, mut open) = (BTreeSet::new(), vec![module]);
        while let Some(next) = open.pop() {
            assert!(!graph[next].contains(module), "{module:?} and {next:?} are in a circle");
            open.extend(graph[next].iter().filter(|&it| reached.insert(it)));
        }
    }
}
