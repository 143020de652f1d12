//! Plays hundreds of whole scenarios: generated ones, and all that once broke a guarantee.

use std::fs;

use gossiper_sim::{Hunt, Scenario, hunt, play};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cases/network");

#[test]
fn drawn_runs_keep_all_guarantees_and_meet_every_fault() {
    let Hunt { failures, tally } = hunt(1, 200, 2, &|_, _| ());
    assert_eq!(failures, []);
    assert_eq!((tally.faults.0.len(), tally.checked.len()), (29, 54), "{tally:?}");
    // Each check runs in a fifth of all seeds. So few seeds can have less by chance.
    let rare = Vec::from_iter(tally.checked.iter().filter(|(_, seeds)| **seeds < 30));
    assert_eq!(rare, []);
    for limit in
        ["2^32 messages", "full stream", "old streams", "member expires", "full volume", "given up"]
    {
        assert!(tally.limits.0.get(limit) > Some(&0), "no run reaches the limit {limit:?}");
    }
}

#[test]
fn saved_runs_keep_all_guarantees() {
    let folder = fs::read_dir(CASES).unwrap();
    let paths = folder.map(|entry| entry.unwrap().path());
    let mut failures = Vec::new();
    for path in paths.filter(|path| path.extension().is_some_and(|it| it == "json")) {
        let scenario = Scenario::from_json(&fs::read_to_string(&path).unwrap()).unwrap();
        if let Some(breach) = play(&scenario).breaches.first() {
            failures.push(format!(
                "{breach}\n  gossiper sim --swarm --network --replay {}",
                path.display()
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
