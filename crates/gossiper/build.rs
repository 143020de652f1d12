//! Finds the files that the program includes, and sets the size of its stack on Windows and in a browser.

use std::path::Path;
use std::{env, io, io::Write as _};

/// The main thread's stack on Linux and macOS. The other systems would give it an eighth of that.
const STACK_BYTES: usize = 8 << 20;
/// The program's memory in the static page, without that of the nodes. Only a flood needs much of it: the checker then
/// holds several runs of up to 200,000 messages.
const PAGE_BYTES_MAX: usize = 2 << 30;

/// The files and folders that the program includes: a variable's name, a link, and the original.
///
/// The published crate has a copy in place of each link. Cargo would leave out a folder that contains
/// a `Cargo.toml`, so the parts of the example package have links of their own. Git for Windows checks
/// a link out as a text file, and then the originals are needed.
const INCLUDED: [(&str, &str, &str); 5] = [
    ("EXAMPLES", "python", "../../examples"),
    ("CASES", "cases", "../../cases"),
    ("RUST_MANIFEST", "rust/manifest.toml", "../../examples/rust/Cargo.toml"),
    ("RUST_LOCK", "rust/lock.toml", "../../examples/rust/Cargo.lock"),
    ("RUST_SRC", "rust/src", "../../examples/rust/src"),
];

fn main() -> io::Result<()> {
    let mut cargo = io::stdout();
    writeln!(cargo, "cargo::rerun-if-changed=build.rs")?;
    let has_links = Path::new("python").is_dir();
    for (variable, link, original) in INCLUDED {
        let path = if has_links { link } else { original };
        writeln!(cargo, "cargo::rustc-env=GOSSIPER_{variable}={path}")?;
    }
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
