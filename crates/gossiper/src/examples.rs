//! `gossiper examples`: writes out the Python nodes, for people who have no checkout.

use std::fs;
use std::io::{self, ErrorKind, Write as _, stdout};
use std::path::{Path, PathBuf};

use clap::Args;
use gossiper_lab::testbed::os;

use crate::exit::{self, Failure};

/// `build.rs` finds the folder with the files.
macro_rules! example {
    ($name:literal, $purpose:literal) => {
        ($name, $purpose, include_str!(concat!("../", env!("GOSSIPER_EXAMPLES"), "/", $name)))
    };
}

/// The name, the purpose, and the text of each file.
const EXAMPLES: [(&str, &str, &str); 6] = [
    example!("starter.py", "the node that you begin with"),
    example!("fanout.py", "a solution of task 1"),
    example!("rounds.py", "a solution of task 2"),
    example!("failure.py", "a solution of task 3"),
    example!("hybrid.py", "a solution of task 4"),
    example!("node.py", "a node for Gossip Glomers"),
];

/// Write the starter and the example nodes, in Python, into a folder
///
/// A file that exists already is left as it is, so your own work is safe.
#[derive(Args, Debug)]
pub(crate) struct ExamplesArgs {
    /// The folder, which is created if necessary
    #[arg(default_value = "examples")]
    folder: PathBuf,

    /// Write only the starter, without the solutions
    #[arg(long)]
    starter: bool,
}

pub(crate) fn run(ExamplesArgs { folder, starter }: &ExamplesArgs) -> Result<u8, Failure> {
    let failed = |path: &Path, error| {
        exit::crash(format!("can't write {}: {error}; name another folder", path.display()))
    };
    fs::create_dir_all(folder).map_err(|error| failed(folder, error))?;
    let mut report = String::new();
    for (name, purpose, text) in EXAMPLES.into_iter().filter(|it| !starter || it.0 == "starter.py")
    {
        let path = folder.join(name);
        let outcome = match create(&path, text) {
            Ok(()) => purpose,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => "exists, and is unchanged",
            Err(error) => return Err(failed(&path, error)),
        };
        let padding = " ".repeat(12 - name.len());
        report += &format!("{}{padding}{outcome}\n", path.display());
    }
    let starter = folder.join("starter.py").display().to_string();
    let starter = os::quote(&starter);
    report +=
        &format!("\nEdit the starter, and then run: gossiper check {starter} --task fanout\n");
    stdout().write_all(report.as_bytes()).map_err(exit::crash)?;
    Ok(0)
}

/// Creates an executable file. If the disk is full, no part of it stays, which a retry would keep.
fn create(path: &Path, text: &str) -> io::Result<()> {
    let mut file = os::create_script(path)?;
    file.write_all(text.as_bytes()).inspect_err(|_| _ = fs::remove_file(path))
}
