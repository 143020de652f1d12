//! Finds the files that the program includes, and sets the size of its stack on Windows and in a browser.

use std::path::Path;
use std::{env, io, io::Write as _};

/// The main thread's stack on Linux and macOS. The other systems would give it an eighth of that.
const STACK_BYTES: usize = 8 << 20;
/// The program's memory in the static page, without that of the nodes. Only a flood needs much of it: the checker then
/// holds several runs of up to 200,000 messages.
const PAGE_BYTES_MAX: usize = 2 << 30;

fn main() -> io::Result<()> {
    let mut cargo = io::stdout();
    writeln!(cargo, "cargo::rerun-if-changed=build.rs")?;
    // `python` and the files in `cases` are links to the repository's, so that the published crate has
    // copies. Git for Windows checks a link out as a text file, and then the originals are needed.
    let (examples, cases) = match Path::new("python").is_dir() {
        true => ("python", "cases"),
        false => ("../../examples", "../../cases"),
    };
    writeln!(cargo, "cargo::rustc-env=GOSSIPER_EXAMPLES={examples}")?;
    writeln!(cargo, "cargo::rustc-env=GOSSIPER_CASES={cases}")?;
    if env::var_os("CARGO_CFG_WINDOWS").is_some() {
        let is_msvc = env::var("CARGO_CFG_TARGET_ENV").is_ok_and(|it| it == "msvc");
        let flag = if is_msvc { "/STACK:" } else { "-Wl,--stack," };
        writeln!(cargo, "cargo::rustc-link-arg-bins={flag}{STACK_BYTES}")?;
    }
    if env::var("CARGO_CFG_TARGET_FAMILY").is_ok_and(|it| it == "wasm") {
        writeln!(cargo, "cargo::rustc-link-arg-bins=-zstack-size={STACK_BYTES}")?;
        writeln!(cargo, "cargo::rustc-link-arg-bins=--max-memory={PAGE_BYTES_MAX}")?;
    }
    Ok(())
}
