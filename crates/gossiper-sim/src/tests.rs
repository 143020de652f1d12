mod loads;
mod speed;

use std::fs;

use gossiper_member::model::bugs::Bug;

use super::run::play_sabotaged;
use super::*;

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cases/network");

/// One of two machines publishes, and a third joins later.
fn small(incidents: &[(u64, What)]) -> Scenario {
    let publish = |at_ms, machine| Publish {
        at_ms,
        machine,
        topics: vec![0, 1],
        count: 20,
        bytes: 200,
        asks: true,
    };
    let incident = |&(at_ms, what)| Incident { at_ms, for_ms: 0, machine: 1, what };
    let join = Incident { at_ms: 20_000, for_ms: 0, machine: 2, what: What::Join };
    Scenario {
        machines: vec![Kind::Plain; 3],
        latency_ms: 10,
        disk_ms: 50,
        topics: vec![Keep::Forever, Keep::Count(3)],
        publishes: vec![publish(2_000, 0), publish(3_000, 0)],
        incidents: incidents.iter().map(incident).chain([join]).collect(),
        calm_at_ms: 20_000,
        ..Scenario::default()
    }
}

/// The same with clients that change keys, repeat a request, and move.
fn with_acts() -> Scenario {
    let acts = [
        (4_000, 0, Does::Set(0)),
        (5_000, 1, Does::Set(0)),
        (6_000, 0, Does::SetFor(1, 1_000)),
        (7_000, 0, Does::Request(0)),
        (8_000, 1, Does::Request(0)),
        (9_000, 0, Does::Resume(0, 5)),
    ];
    let acts = acts.map(|(at_ms, machine, does)| Act { at_ms, machine, does }).to_vec();
    Scenario { acts, ..small(&[]) }
}

#[test]
fn a_failing_scenario_shrinks_to_its_cause() {
    let play = |scenario: &Scenario| play_sabotaged(scenario, Some(Guarantee::Starts));
    let scenario =
        small(&[(1_000, What::CutOff), (5_000, What::Kill), (9_000, What::Clock(5_000))]);
    let breach = play(&scenario).breaches.remove(0);
    let (small, breach, _) = shrink::shrink_with(play, scenario, breach, 200);
    assert_eq!((small.machines.len(), small.publishes.len()), (1, 0));
    assert!(matches!(small.incidents[..], [Incident { what: What::Kill, .. }]), "{small:?}");
    assert_eq!(play(&Scenario::from_json(&small.to_json()).unwrap()).breaches[0], breach);
}

/// The scenarios in a folder, each with the name of its file.
fn saved_in(folder: &str) -> impl Iterator<Item = (String, Scenario)> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "json")).map(|path| {
        let name = path.file_name().unwrap().display().to_string();
        let scenario = Scenario::from_json(&fs::read_to_string(path).unwrap())
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        (name, scenario)
    })
}

#[test]
fn each_saved_scenario_says_what_it_guards() {
    let (speed, rare) = (format!("{CASES}/speed"), format!("{CASES}/rare"));
    let folders = [(CASES, false), (&speed, false), (&rare, true)];
    for (folder, is_rare) in folders {
        for (name, scenario) in saved_in(folder) {
            let Some(about) = scenario.about else {
                panic!("{name} lacks the field `about`; see cases/network/README.md");
            };
            assert!(!about.guarantees.is_empty(), "{name} names no guarantee");
            assert!(!about.description.is_empty(), "{name} has no description");
            assert_eq!(
                about.kind == Finding::RareFailure,
                is_rare,
                "{name} is in the wrong folder"
            );
        }
    }
}

#[test]
fn the_rare_failures_break_only_the_guarantees_that_their_files_name() {
    for (name, scenario) in saved_in(&format!("{CASES}/rare")) {
        let breaches = play(&scenario).breaches;
        assert!(scenario.is_exotic(), "no seed may fail under ordinary faults, so repair {name}");
        assert!(!breaches.is_empty(), "{name} passes now, so move it to the other files");
        let named = scenario.about.map(|about| about.guarantees).unwrap_or_default();
        for breach in breaches {
            assert!(named.contains(&breach.guarantee), "{name}: {breach}");
        }
    }
}

#[test]
fn a_scenario_from_version_0_6_opens_and_gains_no_description() {
    let saved = include_str!("../tests/scenario-0.6.0.json");
    let scenario = Scenario::from_json(saved).unwrap();
    assert_eq!((scenario.seed, scenario.incidents.len()), (16, 2));
    assert!(!scenario.to_json().contains("about"), "older versions refuse an unknown field");
}

/// The bugs that need a cluster, each with the check that finds it, and a saved run that shows it. The log's model finds the others.
const BUGS: [(Bug, Guarantee, &str); 7] = [
    (Bug::EmptyNodesVouch, Guarantee::Informed, "empty-nodes-vouch-for-each-other"),
    (Bug::LeaverConfirms, Guarantee::Lossless, "two-leavers-vouch-for-each-other"),
    (Bug::OtherFilesEvict, Guarantee::Lossless, "other-files-evict-the-history"),
    (Bug::FullBufferGivesUp, Guarantee::InOrder, "full-reorder-buffer-breaks-the-order"),
    (Bug::PreviewIsNoCopy, Guarantee::HandedOver, "preview-without-its-original"),
    (Bug::LostHistoryIsSilent, Guarantee::Noticed, "preview-without-its-original"),
    (Bug::UnknownStreamTruncates, Guarantee::Isolated, "client-ahead-of-a-restarted-publisher"),
];

fn breaks(scenario: &Scenario, bug: Bug, guarantee: Guarantee) -> bool {
    bug.put_back(|| play(scenario)).findings().any(|it| it.guarantee == guarantee)
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "only debug builds can put a bug back")]
fn saved_runs_find_each_bug_that_is_put_back() {
    let hidden = BUGS.into_iter().filter(|&(bug, guarantee, name)| {
        let text = fs::read_to_string(format!("{CASES}/{name}.json")).unwrap();
        !breaks(&Scenario::from_json(&text).unwrap(), bug, guarantee)
    });
    assert_eq!(Vec::from_iter(hidden), []);
}

#[test]
#[ignore = "plays hundreds of seeds, and needs a debug build"]
fn drawn_runs_find_each_bug_that_is_put_back() {
    for (bug, guarantee, _) in BUGS {
        let seed = (1..1_000).find(|&seed| breaks(&Scenario::draw(seed), bug, guarantee));
        let seed = seed.unwrap_or_else(|| panic!("no seed finds {bug:?}"));
        assert_eq!(play(&Scenario::draw(seed)).breaches, [], "seed {seed} without {bug:?}");
        println!("seed {seed} finds {bug:?} with the check {guarantee:?}");
    }
}

#[test]
fn a_sabotaged_machine_breaks_each_guarantee() {
    use Guarantee::*;
    let all = [
        Stored, Reached, Delivered, Once, InOrder, Noticed, Resumes, Genuine, Named, Unique, Kept,
        Expires, Answers, Reunited, Listed, CatchesUp, Starts, Runs, Quiet, Small, Unchanged,
    ];
    for guarantee in all {
        let scenario = small(match guarantee {
            Stored => &[(8_000, What::PowerLoss)],
            Starts | Small => &[(5_000, What::Kill)],
            Listed => &[(5_000, What::Leave)],
            _ => &[],
        });
        assert_eq!(play(&scenario).findings().next(), None, "without sabotage of {guarantee:?}");
        let breaches =
            Vec::from_iter(play_sabotaged(&scenario, Some(guarantee)).findings().cloned());
        assert!(breaches.iter().any(|it| it.guarantee == guarantee), "{guarantee:?}: {breaches:?}");
    }
}

#[test]
fn a_sabotaged_machine_breaks_each_guarantee_for_acts() {
    use Guarantee::*;
    let all = [Current, Wins, Agreed, Ends, Continues, Unrepeated, Idempotent, Released];
    assert_only_sabotage_breaks(&with_acts(), &all);
}

#[test]
fn a_machine_that_evicts_too_much_or_nothing_for_memory_is_found() {
    let mut scenario =
        Scenario { memory: vec![vec![8_000]], topics: vec![Keep::Forever; 2], ..small(&[]) };
    scenario.publishes[0].count = 200;
    assert_only_sabotage_breaks(&scenario, &[Guarantee::Frugal, Guarantee::Expires]);
}

#[test]
fn a_machine_that_evicts_for_memory_may_leave_only_beside_an_equal_room() {
    for (room, is_refused) in [(8_000, false), (4_000, true)] {
        let mut scenario = with_workloads(&[(10_000, 0, Does::HandOver)]);
        (scenario.machines, scenario.topics) = (vec![Kind::Plain; 2], vec![Keep::Forever; 2]);
        (scenario.memory, scenario.incidents) = (vec![vec![8_000], vec![room]], Vec::new());
        // Each machine has its own messages first, so the two evict different ones.
        scenario.publishes = Vec::from_iter((0..2).map(|machine| Publish {
            machine,
            count: 100,
            ..scenario.publishes[0].clone()
        }));
        let outcome = play(&scenario);
        assert_eq!(outcome.breaches, []);
        assert_eq!(outcome.limits.0.get("leave refused") > Some(&0), is_refused, "{room}");
        let breaches = play_sabotaged(&scenario, Some(Guarantee::HandedOver)).breaches;
        assert_eq!(breaches.iter().any(|it| it.guarantee == Guarantee::HandedOver), is_refused);
    }
}

/// The same with these acts, each with its time and its machine.
fn with_workloads(acts: &[(u64, usize, Does)]) -> Scenario {
    let acts = acts.iter().map(|&(at_ms, machine, does)| Act { at_ms, machine, does }).collect();
    Scenario { acts, ..small(&[]) }
}

fn assert_only_sabotage_breaks(scenario: &Scenario, guarantees: &[Guarantee]) {
    assert_eq!(play(scenario).findings().next(), None, "without sabotage of {guarantees:?}");
    for &guarantee in guarantees {
        let breaches =
            Vec::from_iter(play_sabotaged(scenario, Some(guarantee)).findings().cloned());
        assert!(breaches.iter().any(|it| it.guarantee == guarantee), "{guarantee:?}: {breaches:?}");
    }
}

#[test]
fn a_sabotaged_machine_breaks_each_guarantee_for_workloads() {
    use Guarantee::*;
    let readers = with_workloads(&[(5_000, 0, Does::Read(1, 1_000))]);
    assert_only_sabotage_breaks(&readers, &[Forward, Complete, Cheap, Isolated]);
    let bulk = with_workloads(&[
        (5_000, 0, Does::Orders(10, 1_000)),
        (5_000, 0, Does::Sessions(3, 0)),
        (6_000, 0, Does::RemoveTopic(0)),
        (8_000, 1, Does::Watch),
        (11_000, 1, Does::Watch),
        (12_000, 1, Does::Watch),
    ]);
    assert_only_sabotage_breaks(&bulk, &[Bounded, Remembered, Watched, Removed]);
    let mut crowded = with_workloads(&[(8_000, 0, Does::HandOver)]);
    crowded.machines[1] = Kind::Total(3_000);
    assert_only_sabotage_breaks(&crowded, &[Frugal, HandedOver]);
}

#[test]
fn a_power_failure_takes_renewals_but_a_value_only_with_sabotage() {
    let hold = |beat: u32| (4_000 + 300 * u64::from(beat), 0, Does::Hold(0, beat / 10));
    let mut scenario = with_workloads(&Vec::from_iter((0..30).map(hold)));
    scenario.incidents[0].at_ms = 0;
    assert!(play(&scenario).limits.0["renewal lost"] > 0);
    assert_only_sabotage_breaks(&scenario, &[Guarantee::Renewed, Guarantee::Reached]);
}

#[test]
fn a_sabotaged_machine_breaks_each_guarantee_for_values() {
    use Guarantee::*;
    let writes = with_workloads(&[
        (4_000, 0, Does::Set(0)),
        (5_000, 0, Does::SetOnce(1)),
        (6_000, 0, Does::Race(2)),
        (7_000, 1, Does::Retry),
        (8_000, 0, Does::Set(3)),
    ]);
    assert_only_sabotage_breaks(
        &writes,
        &[Informed, Prompt, Ordered, Follows, Candid, Conditional, Retried],
    );
    let mut apart = with_workloads(&[(4_000, 0, Does::Set(0)), (5_000, 1, Does::Set(0))]);
    apart
        .incidents
        .insert(0, Incident { at_ms: 3_500, for_ms: 4_000, machine: 1, what: What::CutOff });
    assert_only_sabotage_breaks(&apart, &[Latest]);
}

#[test]
fn a_sabotaged_machine_breaks_each_guarantee_for_members_and_disks() {
    use Guarantee::*;
    let mut hanging = small(&[(1_000, What::HangingDisk)]);
    hanging.incidents[0].for_ms = 19_000;
    assert_only_sabotage_breaks(&hanging, &[Down]);
    let mut dead = small(&[(1_000, What::Kill), (1_001, What::Leave)]);
    dead.incidents[0].for_ms = 1_000;
    assert_only_sabotage_breaks(&dead, &[StaysDown]);
    let mut foreign = small(&[]);
    foreign.incidents =
        vec![Incident { at_ms: 9_000, for_ms: 5_000, machine: 2, what: What::Intrude }];
    assert_only_sabotage_breaks(&foreign, &[Apart]);
    let mut damaged = with_workloads(&[(4_000, 0, Does::Fill(3, 1_000))]);
    damaged.incidents =
        small(&[(8_000, What::Restart), (12_000, What::BitFlip)]).incidents[..2].into();
    assert_only_sabotage_breaks(&damaged, &[Intact]);
}

#[test]
fn a_sabotaged_machine_breaks_each_guarantee_for_channels() {
    use Guarantee::*;
    // The third machine joins when these messages have expired. The canary of `Fresh` reads its tail only then.
    let chat = with_workloads(&[(1_000, 0, Does::Chat(0, 5)), (2_500, 0, Does::Chat(0, 5))]);
    assert_only_sabotage_breaks(&chat, &[Live, Fresh, Traceless]);
}

#[test]
fn a_restored_machine_has_the_messages_of_its_snapshot() {
    let outcome = play(&small(&[(2_500, What::Snapshot), (5_000, What::Rollback)]));
    assert!(outcome.breaches.iter().all(|breach| breach.guarantee != Guarantee::Stored));
    assert_eq!(outcome.limits.0["unknown position"], 2);
    assert_eq!(outcome.totals.0["restarts"], 0);
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = |seed| {
        let outcome = play(&Scenario::draw(seed));
        (outcome.breaches, outcome.totals, outcome.budgets)
    };
    (1..10).for_each(|seed| assert_eq!(run(seed), run(seed)));
}

#[test]
fn drawn_scenarios_can_be_saved_and_read() {
    let draws = |seed| [Faults::Ordinary, Faults::Exotic].map(|it| Scenario::draw_with(seed, it));
    for scenario in (1..=1_000).flat_map(draws) {
        assert_eq!(Scenario::from_json(&scenario.to_json()), Ok(scenario));
    }
}

#[test]
fn a_bad_file_is_refused_with_the_reason() {
    for (good, bad, reason) in [
        ("\"machine\":2", "\"machine\":3", "a machine's number is 3, but must be from 0 to 2"),
        ("[0,1]", "[2]", "a topic's number is 2"),
        ("\"bytes\":200", "\"bytes\":0", "`bytes` is 0"),
        ("[1,1000]", "[4,1000]", "a key's number is 4"),
        ("[1,1000]", "[1,60001]", "a lifetime is 60001"),
        ("[0,5]", "[2,5]", "a topic's number is 2"),
        ("\"join\"", "\"rollback\"", "can't have `acts`"),
        ("null", "0", "`bandwidth_kbit` is 0"),
        ("disk_ms", "disc_ms", "unknown field `disc_ms`"),
    ] {
        let error = Scenario::from_json(&with_acts().to_json().replace(good, bad)).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
#[ignore = "a large cluster, which .ci/slow runs"]
fn slow_a_hundred_nodes_keep_few_connections_and_heal_in_seconds() {
    let figures = measure(100, gossiper_world::network::Latency::range(50, 50), 1);
    assert!(
        matches!(
            figures,
            Figures {
                joined_ms: Some(..=5_000),
                connections: (..=25, ..=80),
                idle_bytes_per_s: (..=1_500, _),
                delivery_ms: (100..=160, ..=220),
                healed_ms: Some(..=5_000),
                noticed_ms: Some(_),
                ..
            }
        ),
        "{figures:?}"
    );
}

#[test]
fn only_a_restored_machine_reports_that_it_has_used_an_id_twice() {
    let mut scenario = small(&[(2_500, What::Snapshot), (5_000, What::Rollback)]);
    let once =
        |at_ms| Publish { at_ms, machine: 1, topics: vec![0], count: 1, bytes: 8, asks: false };
    (scenario.publishes, scenario.topics) = (vec![once(4_000), once(5_001)], vec![Keep::Forever]);
    // The clock stays behind, so nothing tells the machine at first.
    scenario.incidents[1].for_ms = 8_000;
    let mut notices = Vec::new();
    let outcome = play_traced(&scenario, &mut |_, line| {
        notices.extend(line.ends_with("Truncated").then_some(line));
    });
    assert_eq!(outcome.breaches, []);
    assert_eq!(notices, ["machine 1: topic 0 yields Truncated"]);
}

#[test]
fn ordinary_seeds_have_no_exotic_fault_and_many_may_lose_nothing() {
    let scenarios = Vec::from_iter((1..=1_000).map(Scenario::draw));
    assert!(!scenarios.iter().any(Scenario::is_exotic));
    assert!(scenarios.iter().filter(|it| it.is_lossless()).count() >= 200);
}

#[test]
fn an_allowed_effect_fails_a_hunt_only_by_its_rate() {
    for (seeds, affected, fails) in
        [(1, 1, false), (200, 5, true), (50_000, 20, false), (50_000, 200, true)]
    {
        let tally = Tally {
            seeds,
            effects: [(Effect::SpareNotice, (affected, 1))].into(),
            ..Tally::default()
        };
        assert_eq!(tally.too_frequent() == [Effect::SpareNotice], fails, "{affected} of {seeds}");
    }
}

#[test]
fn two_nodes_leave_at_once_if_a_third_stays() {
    let mut scenario = with_workloads(&[(8_000, 0, Does::HandOver), (8_000, 1, Does::HandOver)]);
    scenario.incidents.clear();
    let outcome = play(&scenario);
    assert_eq!((outcome.findings().next(), outcome.faults.0["leave"]), (None, 2));
}
