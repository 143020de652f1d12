//! A comparison in the static page. The page has no threads, so one run follows the other. The
//! result goes to the worker in the form that `--json` prints.

use std::env;
use std::path::Path;
use std::sync::atomic::AtomicBool;

use gossiper_lab::testbed::os::worker::call;
use serde_json::json;

use super::CompareArgs;
use super::plan::{Plan, play};
use crate::exit::Failure;

/// The worker discards what is written to the files in this folder.
const NO_LOGS: &str = "/dev/null";

pub(crate) fn run(args: &CompareArgs) -> Result<u8, Failure> {
    let plan = Plan::new(args)?;
    // To stop a comparison, the worker ends the whole program.
    let stop = AtomicBool::new(false);
    let mut outcomes = Vec::new();
    for job in plan.jobs() {
        outcomes.push(play(&plan.design, &job, Path::new(NO_LOGS), args.clock, &stop, || {})?);
    }
    let comparison = plan.comparison(&outcomes, Vec::from_iter(env::args()).join(" "));
    call::<()>(("end", json!({ "kind": "measured", "comparison": comparison })));
    Ok(0)
}
