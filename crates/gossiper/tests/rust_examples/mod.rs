//! Builds the package `examples/rust`. The tests of two suites share this file, and the build.

use std::env::consts::EXE_SUFFIX;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Once;

/// Lets the Cargo that a command starts reuse the dependencies of an earlier test.
pub(crate) fn share_dependencies(command: &mut Command) -> &mut Command {
    command.env("CARGO_TARGET_DIR", target()).env("CARGO_PROFILE_DEV_DEBUG", "false")
}

fn target() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("rust-examples")
}

/// The path of a built program, such as `fanout`.
pub(crate) fn program(name: &str) -> PathBuf {
    static BUILD: Once = Once::new();
    BUILD.call_once(|| {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["build", "--locked"]);
        cargo.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/rust"));
        let output = share_dependencies(&mut cargo).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    });
    target().join(format!("debug/{name}{EXE_SUFFIX}"))
}
