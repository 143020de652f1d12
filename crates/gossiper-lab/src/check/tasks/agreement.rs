//! `gossiper check` and `gossiper play` agree on every message of the reference solutions.
//!
//! The checker knows the task, and `gossiper play` doesn't. So each solution plays a scenario, and an
//! observer then reads the events without the checker's roles.

#[path = "../../../tests/support/skip.rs"]
mod skip;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::judge::forwards;
use super::message::{Message, Node, Role};
use super::scenario::{Cluster, Faults, Pace, Scenario, Step, Traffic};
use super::subject::Subject;
use super::{generate, player, save};
use crate::check::Options;
use crate::recording::Event;
use crate::recording::{Observer, Route};
use crate::task::Task;
use crate::testbed::Program;

/// Values spread in a sound network, to a node that gets no pushes, and around a silent node.
fn scenario(task: Task) -> Scenario {
    let nodes: Vec<Node> = (1..=4).map(Node).collect();
    let line = nodes.windows(2).map(|pair| (pair[0], pair[1])).collect();
    let tree = matches!(task, Task::Failure | Task::Hybrid).then_some(line);
    let round = |faults, values: &[i64]| {
        [
            Step::Ambush { after: 0, faults },
            Step::Broadcast { origins: nodes.clone(), values: values.into(), pace: Pace::OneByOne },
            Step::Wait { ticks: 22, rounds: 0, traffic: Traffic::Reads },
        ]
    };
    let steps = [
        round(Faults::default(), &[111_111_111, 222_222_222, 0]),
        round(Faults { unpushed: vec![Node(3)], ..Faults::default() }, &[333_333_333]),
        round(Faults { isolated: vec![Node(2)], ..Faults::default() }, &[444_444_444]),
    ];
    Scenario {
        seed: 1,
        cluster: Cluster { size: 4, running: nodes.clone(), tree },
        steps: steps.concat(),
    }
}

/// Compares each message between nodes, and returns the routes that have occurred.
fn compare(task: Task, program: &Program) -> BTreeSet<String> {
    let mut subject = Subject::new(task, program, &Options::default());
    if task != Task::Rounds {
        subject.forwards = forwards(&player::observe(&subject, &generate::probe(task)).trace);
    }
    let run = player::observe(&subject, &scenario(task));
    assert!(subject.take_error().is_ok() && run.is_complete, "{program:?}");
    let all: Vec<&Message> = run.trace.messages.iter().collect();
    let recording = save::recording("", &run.trace, &all, run.trace.now);
    let (mut observer, mut routes) = (Observer::new(&recording.head), BTreeSet::new());
    for mut entry in recording.entries {
        let judged = match &mut entry.event {
            Event::Sent { id, purpose, .. } => purpose.take().map(|_| all[*id as usize]),
            _ => None,
        };
        let meaning = observer.see_saved(entry).swap_remove(0).meaning;
        let Some((judged, meaning)) = judged.zip(meaning) else { continue };
        let mut values: Vec<i64> = meaning.carried.iter().map(|it| it.parse().unwrap()).collect();
        values.sort_unstable();
        assert_eq!(meaning.role, judged.role, "{judged:?} of {program:?}");
        // An acknowledgement may name values, but passes none on.
        assert!(
            values == *judged.values || meaning.route == Route::Ack,
            "{judged:?} of {program:?}"
        );
        assert!(meaning.route != Route::Tree || judged.role == Role::Push, "{judged:?}");
        routes.insert(format!("{:?}", meaning.route));
    }
    routes
}

#[test]
fn check_and_play_agree_on_every_message_of_the_reference_solutions() {
    let Some(python) = skip::find_program(&["python3"]) else { return };
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |file: &str| fs::read_to_string(root.join(file)).unwrap();
    let mut solutions = Vec::new();
    for task in Task::ALL {
        let (name, tests) = (task.name(), "crates/gossiper/tests/tasks");
        let files = [
            format!("examples/{name}.py"),
            format!("{tests}/mutants/{name}.py"),
            format!("{tests}/threads.py"),
        ];
        solutions.extend(files.map(|file| (task, read(&file))));
    }
    // Gossip has the type of a forward, and the values as keys.
    let mut keyed = read("examples/hybrid.py");
    for (old, new) in [
        (
            r#""gossip_sync", "messages": values"#,
            r#""broadcast", "via": "gossip", "new": dict.fromkeys(values, 0)"#,
        ),
        (r#"== "broadcast":"#, r#"== "broadcast" and "via" not in body:"#),
        (r#"body["type"] == "gossip_sync":"#, r#""via" in body:"#),
        (r#"body["messages"]"#, r#"map(int, body["new"])"#),
    ] {
        assert!(keyed.contains(old), "{old}");
        keyed = keyed.replace(old, new);
    }
    solutions.push((Task::Hybrid, keyed));

    // Python imports from a script's folder, so the script must not lie among other programs' files.
    let folder = std::env::temp_dir().join(format!("gossiper-agreement-{}", std::process::id()));
    fs::create_dir_all(&folder).unwrap();
    let file = folder.join("node.py");
    for (task, text) in solutions {
        fs::write(&file, &text).unwrap();
        let command =
            [Path::new(&python), Path::new("-S"), &file].map(|it| it.display().to_string());
        let routes = compare(task, &Program::new(command.into()).rehearsed().unwrap());
        let expected: &[&str] = match task {
            Task::Fanout | Task::Rounds => &["Gossip"],
            Task::Failure => &["Tree", "Ack", "Bypass"],
            Task::Hybrid => &["Tree", "Gossip"],
        };
        assert!(expected.iter().all(|&it| routes.contains(it)), "{routes:?} of\n{text}");
    }
    fs::remove_dir_all(folder).unwrap();
}
