//! Recognizes a Python program, and starts it under the bootstrap that gives it virtual time.
//!
//! The bootstrap runs in the interpreter that the program's command names. Its source travels in the
//! environment, so that no file has to be installed or cleaned up.

use std::path::Path;
use std::process::Command;
use std::sync::{Arc, OnceLock};

use super::{Escape, Script, os};

const LOADER: &str = include_str!("loader.py");
/// The modules that every node needs. Each module imports only earlier ones.
const MODULES: [(&str, &str); 10] = [
    ("scheduler", include_str!("bootstrap/scheduler.py")),
    ("sites", include_str!("bootstrap/sites.py")),
    ("waits", include_str!("bootstrap/waits.py")),
    ("threads", include_str!("bootstrap/threads.py")),
    ("sources", include_str!("bootstrap/sources.py")),
    ("streams", include_str!("bootstrap/streams.py")),
    ("escapes", include_str!("bootstrap/escapes.py")),
    ("forks", include_str!("bootstrap/forks.py")),
    ("proactor", include_str!("bootstrap/proactor.py")),
    ("main", include_str!("bootstrap/main.py")),
];
/// Only the replay of a failure needs these modules. They are half of the source, and Python compiles
/// the source at each start.
const OBSERVER_MODULES: [(&str, &str); 5] = [
    ("census", include_str!("bootstrap/census.py")),
    ("outline", include_str!("bootstrap/outline.py")),
    ("values", include_str!("bootstrap/values.py")),
    ("tracer", include_str!("bootstrap/tracer.py")),
    ("observer", include_str!("bootstrap/observer.py")),
];

/// A Python program.
#[derive(Debug)]
pub(super) struct Python {
    /// The interpreter and its flags.
    interpreter: Vec<String>,
    /// The file and its arguments.
    script: Vec<String>,
    server: Server,
    /// Forks the nodes that are observed.
    observing_server: Server,
}

/// A fork server, which starts for its first node. It is `None` if this system or this interpreter
/// can't fork.
type Server = OnceLock<Option<Arc<os::ForkServer>>>;

impl Python {
    /// Understands `python3 -u node.py 5`, and `./node.py 5` if the file's `#!` line names Python.
    pub(super) fn of(command: &[String], folder: &Path) -> Result<Self, Escape> {
        let foreign = Escape::foreign;
        let program = command.first().ok_or_else(foreign)?;
        let mut words = match is_python(program) {
            true => command.to_vec(),
            false => {
                let interpreter =
                    Script::read(&folder.join(program)).and_then(|it| it.interpreter());
                let python = interpreter.filter(|it| it.first().is_some_and(|it| is_python(it)));
                [&python.ok_or_else(foreign)?, command].concat()
            }
        };
        let mut file = 1;
        while let Some(flag) = words.get(file).and_then(|word| word.strip_prefix('-')) {
            file += match flag {
                "W" | "X" => 2,
                _ if flag.starts_with(['W', 'X']) => 1,
                // The launcher `py` takes a version, such as `-3.12`.
                _ if flag.starts_with('3') => 1,
                // Other flags name no file, or make Python ignore the seed for hashes.
                _ if !flag.is_empty() && flag.chars().all(|it| "bBOPqsSu".contains(it)) => 1,
                _ => return Err(Escape::new(format!("is started with Python's flag -{flag}"))),
            };
        }
        let is_source =
            |name: &&String| ![".pyc", ".pyz", ".zip"].iter().any(|it| name.ends_with(it));
        words
            .get(file)
            .filter(is_source)
            .filter(|it| folder.join(it).is_file())
            .ok_or_else(foreign)?;
        let script = words.split_off(file);
        Ok(Self {
            interpreter: words,
            script,
            server: Server::new(),
            observing_server: Server::new(),
        })
    }

    /// Starts a node that waits for its settings and its first turn.
    pub(super) fn start(
        &self,
        folder: &Path,
        may_fork: bool,
        is_observed: bool,
    ) -> std::io::Result<os::Started> {
        let command = |mode| self.command(mode, folder, is_observed);
        let serve = || os::ForkServer::start(command("serve")).ok().map(Arc::new);
        let server = if is_observed { &self.observing_server } else { &self.server };
        let server = may_fork.then(|| server.get_or_init(serve).as_ref()).flatten();
        match server.map(os::Child::fork) {
            Some(Ok(started)) => Ok(started),
            _ => os::Child::spawn(command("run")),
        }
    }

    fn command(&self, mode: &str, folder: &Path, is_observed: bool) -> Command {
        let mut command = Command::new(&self.interpreter[0]);
        command.args(&self.interpreter[1..]).args(["-c", LOADER, mode]).args(&self.script);
        // The order of a set of strings depends on this seed.
        command.current_dir(folder).env("PYTHONHASHSEED", "1");
        let mut modules = MODULES.to_vec();
        if is_observed || os::KEEPS_IMAGES {
            modules.extend(OBSERVER_MODULES);
        }
        command.env("GOSSIPER_MODULES", Vec::from_iter(modules.iter().map(|it| it.0)).join(" "));
        for (name, source) in modules {
            command.env(format!("GOSSIPER_MODULE_{}", name.to_uppercase()), source);
        }
        command
    }
}

fn is_python(program: &str) -> bool {
    let name = Path::new(program).file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let name = if os::IGNORES_CASE { name.to_lowercase() } else { name.to_owned() };
    let name = name.trim_end_matches(".exe");
    os::PYTHON_NAMES.contains(&name)
        || name
            .strip_prefix("python")
            .is_some_and(|version| version.chars().all(|it| it.is_ascii_digit() || it == '.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_observed_node_gets_the_observer() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
        let command = ["python3", "src/testbed/python/loader.py"].map(String::from);
        let python = Python::of(&command, folder).unwrap();
        for is_observed in [false, true] {
            let command = python.command("run", folder, is_observed);
            let has = |variable| command.get_envs().any(|(name, _)| name == variable);
            assert!(has("GOSSIPER_MODULE_MAIN"));
            assert_eq!(has("GOSSIPER_MODULE_OBSERVER"), is_observed);
        }
    }
}
