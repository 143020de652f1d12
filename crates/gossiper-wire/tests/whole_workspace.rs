//! Says what a plain `cargo test` has left out. Cargo runs this crate's tests last, so the note stands
//! near the end of the output.

use std::io::{Write as _, stderr};
use std::os::unix::process::parent_id;
use std::path::Path;
use std::process::Command;

fn main() {
    let cargo = Command::new("ps").args(["-o", "args=", "-p", &parent_id().to_string()]).output();
    let cargo =
        String::from_utf8_lossy(&cargo.map(|it| it.stdout).unwrap_or_default()).into_owned();
    let selects = |word: &str| {
        ["--workspace", "--all", "--package", "-p"].iter().any(|it| word.starts_with(it))
    };
    let is_plain = cargo.contains("cargo test")
        && !cargo.split(' ').filter(|it| !it.starts_with("--all-")).any(selects);
    if !Path::new("../gossiperd").exists() {
        return;
    }
    if is_plain {
        let note =
            "SKIPPED the crates gossiper-net and gossiperd: `cargo test --workspace` includes them";
        _ = writeln!(stderr(), "{note}");
    }
    _ = writeln!(
        stderr(),
        "`.ci/slow` runs the slow tests, with browsers and clusters of daemons\n"
    );
}
