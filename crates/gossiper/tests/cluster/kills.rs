//! `gossiper test` calls gossiper's own node valid when kills come together with other faults.

use std::process::Command;
use std::time::Duration;

use gossiper_lab::fault::Kind;
use gossiper_lab::verdict::Verdict;

use crate::virtual_time::{Plan, play};

/// The plan for a seed: kills, a fault that drops messages, and perhaps a third kind.
fn drawn(seed: u64) -> Plan {
    // A multiplicative hash, so that neighboring seeds have different plans.
    let bits = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
    let pick = |shift: u32, count: usize| (bits >> shift) as usize % count;
    let dropping = [Kind::Partition, Kind::OneWay, Kind::Loss][pick(0, 3)];
    let kinds = [Kind::Kill, dropping, Kind::ALL[pick(4, Kind::ALL.len())]];
    Plan {
        nodes: [3, 5, 8, 12][pick(8, 4)],
        rate_hz: 20.0,
        latency_ms: [0, 5, 20, 100][pick(12, 4)],
        topology: ["tree", "tree4", "line", "grid"][pick(16, 4)].parse().unwrap(),
        faults: Kind::ALL.into_iter().filter(|kind| kinds.contains(kind)).collect(),
        time_limit: Duration::from_secs(15),
        faults_until: Duration::from_secs(15),
        fault_interval: Duration::from_secs(1),
        probes: false,
        ..Plan::default()
    }
}

fn expect_valid(seeds: impl Iterator<Item = u64>) {
    let (mut invalid, mut orphaned) = (0, 0);
    for seed in seeds {
        let plan = drawn(seed);
        let results = play(&plan, seed).results;
        orphaned += results.figures.set.orphaned;
        if results.figures.valid != Verdict::Valid {
            println!("seed {seed}: {}\n{plan:?}", results.reasons[0]);
            invalid += 1;
        }
    }
    assert_eq!(invalid, 0);
    assert!(orphaned > 0, "the kills have hit no value");
}

#[test]
fn no_value_is_lost_under_kills_beside_other_faults() {
    // In the last two, `"gossiper": 2` must not count as a copy of the value 2.
    expect_valid((0..16).chain([208, 227]));
}

#[test]
fn a_dropped_retry_and_a_plain_message_into_a_cut_lose_nothing() {
    let out = std::env::temp_dir().join(format!("gossiper-kills-{}", std::process::id()));
    let common = "test --virtual --topology tree --nemesis-interval 1 --time-limit 15 --rate 20";
    for (flags, saved) in [
        ("--node-count 19 --latency 0 --nemesis kill,loss --seed 910065", None),
        ("--node-count 3 --latency 5 --nemesis kill,one-way --seed 910107", Some(0)),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_gossiper"));
        command.args(common.split(' ')).args(flags.split(' ')).arg("--out").arg(&out);
        let output = command.output().unwrap();
        let values = std::fs::read_to_string(out.join("values.jsonl")).unwrap();
        std::fs::remove_dir_all(&out).unwrap();
        assert!(output.status.success(), "{flags}: {}", String::from_utf8_lossy(&output.stdout));
        // The node must save this value, instead of being excused for it.
        if let Some(line) = saved.map(|value| values.lines().nth(value).unwrap()) {
            assert!(line.contains(r#""fate":"stable""#), "{line}");
        }
    }
}
