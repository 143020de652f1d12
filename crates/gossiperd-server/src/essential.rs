//! Ends the process if a task panics without which a port would stay open, but serve nobody.

use std::panic::AssertUnwindSafe;
use std::process;

use futures_util::FutureExt as _;

/// Runs the task, and exits with an error if it panics, so that a service manager restarts the node.
pub(crate) async fn essential(name: &str, task: impl Future<Output = ()>) {
    if AssertUnwindSafe(task).catch_unwind().await.is_err() {
        tracing::error!("{name} has panicked, so the node needs a restart");
        process::exit(1);
    }
}
