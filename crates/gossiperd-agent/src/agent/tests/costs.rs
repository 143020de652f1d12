//! Large folders: what a change costs.

use gossiperd_api::rollout::report::json_len;

use super::super::super::simulation::disk::Memory;
use super::*;

fn start(disk: &Memory, stage: Option<&str>) -> Host {
    let hooks =
        Hooks { check: None, reload: None, health: None, timeout: ROUND_EVERY, ..Hooks::default() };
    let settings = Settings { stage: stage.map(Into::into), ..Settings::default() };
    Host::new(Folder::open(Box::new(disk.clone()), "t").unwrap(), hooks, settings)
}

/// Sets each key to the number of its change.
fn set(host: &mut Host, changes: impl IntoIterator<Item = (u64, u64)>) -> Report {
    let news = changes.into_iter().map(|(key, number)| {
        let stamp = Stamp { id: Some(format!("a-1-{number}")), version: Some(number) };
        (
            key.to_string(),
            Some(Change { stamp, value: Some(Value::new(number.to_string().into())) }),
        )
    });
    let source = Source { has_values: true, is_caught_up: true, ..Source::default() };
    host.now += STEP_EVERY;
    let output = host.step(
        Reply::Step(news.collect(), source),
        &Peers { is_known: true, has_all_reports: true, ..Peers::default() },
        &[],
    );
    output.status.unwrap().report
}

#[test]
fn a_change_costs_the_same_among_ten_times_as_many_files() {
    for stage in [None, Some("canary")] {
        let [small, large] = [600, 6_000].map(|count| {
            let disk = Memory::default();
            let mut host = start(&disk, stage);
            set(&mut host, (0..count).map(|it| (it, it)));
            let work = || {
                let contents = disk.contents();
                [contents.calls, contents.written_bytes]
            };
            let (before, report, after) = (work(), set(&mut host, [(7, count)]), work());
            assert_eq!(disk.contents().files["7"], count.to_string());
            [after[0] - before[0], after[1] - before[1], json_len(&report)]
        });
        assert!(
            small.iter().zip(large).all(|(small, large)| large < small * 5 / 4),
            "{small:?} {large:?}"
        );
    }
}
