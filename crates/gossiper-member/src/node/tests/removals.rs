//! A request that is published again after the removal of its topic.

use std::time::Duration;

use super::cluster::Cluster;
use crate::format::meaning::{Draft, HOUR_MS, Meaning};
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::tests::{FILE_BYTES, disk, now};
use crate::log::{Begin, Cursor, Log, Step, Stored, Yield};
use crate::model::guard::Guard;
use crate::model::numbers::Offset;
use crate::model::retention::Retentions;
use crate::model::selection::Selection;

fn newest(log: &Log) -> Stored {
    let &(offset, _) = log.ids_after(Offset::START, usize::MAX).last().unwrap();
    log.stored(offset).unwrap().unwrap()
}

fn import(cluster: &mut Cluster) -> Stored {
    cluster.change(0, "t", Draft::request("import", b"row"), "row");
    cluster.run_for(Duration::from_millis(100));
    newest(&cluster.hosts[0].log)
}

/// One node publishes a request, another removes the topic, and the first publishes the request again.
fn reimport() -> (Cluster, [Stored; 3]) {
    let mut cluster = Cluster::new(2);
    cluster.connect(0, 1);
    let first = import(&mut cluster);
    cluster.run_until(|cluster| cluster.history(1, "t") == ["row"]);
    let removal = cluster.hosts[1].log.clearing("t", cluster.now.wall()).remove(0);
    cluster.change(1, "t", removal, "");
    cluster.run_until(|cluster| cluster.hosts[0].log.retained().0 == 0);
    let removal = newest(&cluster.hosts[1].log);
    let again = import(&mut cluster);
    (cluster, [first, removal, again])
}

fn read(log: &Log, cursor: &mut Cursor) -> Vec<Stored> {
    let mut all = Vec::new();
    let mut guard = Guard::default();
    loop {
        guard.step();
        match cursor.step() {
            Step::Yield(Yield::Message(_, stored)) => all.push(stored),
            Step::Yield(Yield::Live) => {}
            Step::Yield(other) => panic!("a subscriber that has missed nothing gets {other:?}"),
            Step::Load(found) => cursor.loaded(log.load_all(found).unwrap()),
            Step::Wait(_) | Step::Closed => return all,
        }
    }
}

#[test]
fn a_subscriber_gets_the_request_again_even_if_it_overtakes_the_removal() {
    let (_, [first, removal, again]) = reimport();
    for order in [[&first, &removal, &again], [&first, &again, &removal]] {
        for restarts in [false, true] {
            let disk = disk();
            let open = || {
                let disk = Box::new(disk.clone());
                Writer::open(disk, FILE_BYTES, Retentions::default(), 1, now()).unwrap()
            };
            let (mut writer, mut begin, mut got) = (open(), Begin::Start, Vec::new());
            for Stored { id, record } in order {
                writer.add(*id, record.clone(), now().at);
                writer.commit().unwrap();
                if restarts {
                    drop(writer);
                    writer = open();
                }
                let log = writer.log();
                let mut cursor = Cursor::new(log.clone(), Selection::Topic("t".into()), begin);
                got.extend(read(log, &mut cursor));
                begin = Begin::After(cursor.bookmark());
            }
            assert_eq!(got, [first.clone(), again.clone()]);
        }
    }
}

#[test]
fn a_request_names_only_the_removals_of_the_last_hour() {
    let named = |record: &Record| match record.meaning() {
        Some(Meaning::Request { removed, .. }) => removed,
        other => panic!("{other:?} is no request"),
    };
    let (mut cluster, [first, _, again]) = reimport();
    assert_eq!((named(&first.record), named(&again.record)), (vec![], vec![first.id]));
    cluster.advance(Duration::from_millis(HOUR_MS as u64 + 62_000));
    cluster.step();
    cluster.change(0, "t", Draft::request("later", b"row"), "row");
    assert_eq!(named(&newest(&cluster.hosts[0].log).record), []);
}
