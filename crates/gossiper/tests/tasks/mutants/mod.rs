//! A sample of the mutants. `measure.py` in this folder checks all of them.

use std::process::Command;

use super::{GOSSIPER, Permit, commands_max, python, root};

#[test]
#[ignore = ".ci/slow runs it"]
fn long_run_a_mutant_passes_if_and_only_if_it_is_listed_as_sound() {
    let Some(python) = python() else { return };
    let measure = root().join("crates/gossiper/tests/tasks/mutants/measure.py");
    let _permit = Permit::wait_for(commands_max());
    let output = Command::new(python)
        .arg(measure)
        .args([GOSSIPER, "--each", "2", "--jobs", &commands_max().to_string()])
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() && text.contains("16 mutants: "), "{text}");
}
