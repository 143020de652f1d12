//! The latest release runs beside this one: its nodes, its agents, and its commands.
//!
//! A test that needs that release's daemon is ignored, and has `released` in its name, by which `.ci/run` selects it.

mod interface;
mod load;
mod round_trip;
mod versions;

const NODES: usize = 3;

/// The last row of the table in `docs/internals/compatibility.md`.
pub(crate) const LATEST: &str = "0.13.0";

/// The path of a released daemon, from a variable such as `GOSSIPERD_0_13_0`.
pub(crate) fn daemon_of(version: &str) -> String {
    let variable = format!("GOSSIPERD_{}", version.replace('.', "_"));
    std::env::var(&variable)
        .unwrap_or_else(|_| panic!("run `export {variable}=$(.ci/released {version})` first"))
}
