//! Finds the nodes of fixture/.

use std::path::{Path, PathBuf};

/// The program `fixture` of the same build as the tests.
pub(crate) fn fixture_path() -> PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_gossiper"))
        .with_file_name("examples/fixture")
        .with_extension(std::env::consts::EXE_EXTENSION);
    assert!(program.exists(), "{} is missing: cargo build --examples", program.display());
    program
}
