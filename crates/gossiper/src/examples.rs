//! `gossiper examples`: writes out the nodes in Python and in Rust, for people who have no checkout.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _, stdout};
use std::path::{Path, PathBuf};

use clap::Args;
use gossiper_lab::testbed::os;

use crate::exit::{self, Failure};

/// A file of the folder `examples`.
struct Example {
    /// Its path in that folder.
    name: &'static str,
    purpose: &'static str,
    text: &'static str,
}

/// `build.rs` says in an environment variable where the file, or its folder, is.
macro_rules! example {
    ($name:literal, $purpose:literal) => {
        example!($name, $purpose, "GOSSIPER_EXAMPLES", concat!("/", $name))
    };
    (rust $name:literal, $purpose:literal) => {
        example!(concat!("rust/src/", $name), $purpose, "GOSSIPER_RUST_SRC", concat!("/", $name))
    };
    ($name:expr, $purpose:literal, $variable:literal, $rest:expr) => {
        Example {
            name: $name,
            purpose: $purpose,
            text: include_str!(concat!("../", env!($variable), $rest)),
        }
    };
}

const PYTHON_STARTER: [Example; 1] = [example!("starter.py", "the node that you begin with")];

const PYTHON_SOLUTIONS: [Example; 7] = [
    example!("fanout.py", "a solution of task 1"),
    example!("rounds.py", "a solution of task 2"),
    example!("failure.py", "a solution of task 3"),
    example!("hybrid.py", "a solution of task 4"),
    example!("everyone.py", "a node that tells everyone, without gossip"),
    example!("push_pull.py", "a solution of task 2 that also pulls"),
    example!("node.py", "a node for Gossip Glomers"),
];

const RUST_STARTER: [Example; 6] = [
    example!("rust/Cargo.toml", "a package for nodes in Rust", "GOSSIPER_RUST_MANIFEST", ""),
    example!("rust/Cargo.lock", "the versions of its dependencies", "GOSSIPER_RUST_LOCK", ""),
    example!(rust "lib.rs", "the loop for stdin and a timer"),
    example!(rust "network.rs", "writes messages to stdout"),
    example!(rust "values.rs", "a set of values"),
    example!(rust "bin/starter.rs", "the node that you begin with"),
];

const RUST_SOLUTIONS: [Example; 4] = [
    example!(rust "bin/fanout.rs", "a solution of task 1"),
    example!(rust "bin/rounds.rs", "a solution of task 2"),
    example!(rust "bin/failure.rs", "a solution of task 3"),
    example!(rust "bin/hybrid.rs", "a solution of task 4"),
];

/// Write the starters and the solutions, in Python and in Rust, into a folder
///
/// A file that exists already is left as it is, so your own work is safe.
#[derive(Args, Debug)]
pub(crate) struct ExamplesArgs {
    /// The folder, which is created if necessary
    #[arg(default_value = "examples")]
    folder: PathBuf,

    /// Write only the starter, without the solutions; it is in Python, unless you add --rust
    #[arg(long)]
    starter: bool,

    /// Write only the Cargo package, which gets the subfolder `rust`
    #[arg(long)]
    rust: bool,
}

pub(crate) fn run(ExamplesArgs { folder, starter, rust }: &ExamplesArgs) -> Result<u8, Failure> {
    let groups: &[&[Example]] = match (starter, rust) {
        (false, false) => &[&PYTHON_STARTER, &PYTHON_SOLUTIONS, &RUST_STARTER, &RUST_SOLUTIONS],
        (false, true) => &[&RUST_STARTER, &RUST_SOLUTIONS],
        (true, false) => &[&PYTHON_STARTER],
        (true, true) => &[&RUST_STARTER],
    };
    let examples = || groups.iter().copied().flatten();
    let path_of = |it: &Example| it.name.split('/').fold(folder.clone(), |path, it| path.join(it));
    let width = examples().map(|it| it.name.len() + 2).max().unwrap_or_default();
    let mut report = String::new();
    for example in examples() {
        let path = path_of(example);
        let failed = |path: &Path, error| {
            exit::crash(format!("can't write {}: {error}; name another folder", path.display()))
        };
        let parent = path.parent().unwrap_or(folder);
        fs::create_dir_all(parent).map_err(|error| failed(parent, error))?;
        let outcome = match create(&path, example.text) {
            Ok(()) => example.purpose,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => "exists, and is unchanged",
            Err(error) => return Err(failed(&path, error)),
        };
        let padding = " ".repeat(width - example.name.len());
        report += &format!("{}{padding}{outcome}\n", path.display());
    }
    let mut lead = "\nEdit the starter, and then run:";
    for starter in examples().filter(|it| it.name.contains("starter")) {
        let starter = os::quote(&path_of(starter).display().to_string());
        report += &format!("{lead} gossiper check {starter} --task fanout\n");
        lead = "Or, in Rust:";
    }
    stdout().write_all(report.as_bytes()).map_err(exit::crash)?;
    Ok(0)
}

/// Creates a file, which is executable if it is a script. If the disk is full, no part of it stays,
/// which a retry would keep.
fn create(path: &Path, text: &str) -> io::Result<()> {
    let is_script = text.starts_with("#!");
    let mut file = if is_script { os::create_script(path) } else { File::create_new(path) }?;
    file.write_all(text.as_bytes()).inspect_err(|_| _ = fs::remove_file(path))
}
