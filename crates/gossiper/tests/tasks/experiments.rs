//! Each experiment of `gossiper play` works with the sound solutions of its task.

use super::{Changes, TASKS, each, gossiper, python, with_variant};

/// Plays a task's experiment to a variant of a program.
pub(super) fn expect_success(
    python: &str,
    task: &str,
    file: &str,
    changes: Changes<'_>,
    args: &[&str],
) {
    let (code, text) = with_variant(python, file, changes, |program| {
        gossiper(
            &[&["play", "--nodes", "1", program], args].concat(),
            &format!("experiment {task}\n"),
        )
    });
    assert!(code == Some(0) && text.contains("node  42"), "{file}, {changes:?}: {text}");
}

#[test]
fn each_experiment_works_with_each_program_that_solves_its_task() {
    let Some(python) = python() else { return };
    let here = "crates/gossiper/tests/tasks";
    each(&TASKS, |task| {
        for file in [
            format!("examples/{task}.py"),
            format!("{here}/mutants/{task}.py"),
            format!("{here}/threads.py"),
        ] {
            expect_success(&python, task, &file, &[], &[]);
        }
    });
}
