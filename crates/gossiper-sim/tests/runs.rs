//! Plays hundreds of whole scenarios: generated ones, and all that once broke a guarantee.

use std::fs;

use gossiper_sim::{Faults, Finding, Hunt, Scenario, hunt, hunt_with, play};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cases/network");

#[test]
fn drawn_runs_keep_all_guarantees_and_meet_every_ordinary_fault() {
    let Hunt { failures, tally } = hunt(1, 200, 2, &|_, _| ());
    assert_eq!((failures, tally.too_frequent()), (vec![], vec![]));
    assert_eq!((tally.faults.0.len(), tally.checked.len()), (24, 58), "{tally:?}");
    // Each check runs in a fifth of all seeds. So few seeds can have less by chance.
    let rare = Vec::from_iter(tally.checked.iter().filter(|(_, seeds)| **seeds < 30));
    assert_eq!(rare, []);
    for limit in [
        "2^32 messages",
        "full stream",
        "old streams",
        "member expires",
        "full volume",
        "full memory",
        "given up",
    ] {
        assert!(tally.limits.0.get(limit) > Some(&0), "no run reaches the limit {limit:?}");
    }
}

#[test]
fn the_same_checks_hold_in_the_first_exotic_runs() {
    let Hunt { failures, tally } = hunt_with(Faults::Exotic, 1, 60, 2, &|_, _| ());
    assert_eq!(failures, []);
    for fault in ["clock jump", "clock in 1970", "rollback", "copy"] {
        assert!(tally.faults.0.contains_key(fault), "no run has the fault {fault:?}");
    }
}

#[test]
fn saved_runs_keep_all_guarantees() {
    let folder = fs::read_dir(CASES).unwrap();
    let paths = folder.map(|entry| entry.unwrap().path());
    let mut failures = Vec::new();
    for path in paths.filter(|path| path.extension().is_some_and(|it| it == "json")) {
        let scenario = Scenario::from_json(&fs::read_to_string(&path).unwrap()).unwrap();
        let (outcome, name) = (play(&scenario), path.file_name().unwrap().display());
        let bug = scenario.about.as_ref().filter(|about| about.kind == Finding::RepairedBug);
        let was_broken = |guarantee| bug.is_some_and(|bug| bug.guarantees.contains(&guarantee));
        let relapse = outcome.findings().find(|it| was_broken(it.guarantee));
        if let Some(guarantee) = outcome.suspended.iter().find(|&&it| was_broken(it)) {
            failures.push(format!("{name} can't show its bug, because it suspends {guarantee:?}"));
        }
        if let Some(breach) = outcome.breaches.first().or(relapse) {
            failures.push(format!(
                "{breach}\n  gossiper sim --swarm --network --replay {}",
                path.display()
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
