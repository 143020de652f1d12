//! Notes whose checksums are right, but whose contents no node writes. The fuzzer has found their kinds.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

fn store_on(disk: &Faulty) -> Store {
    Store::open(Box::new(disk.clone()), 1, FILE_BYTES, &mut |_, _, _| ()).unwrap()
}

/// A folder with a few messages, in which a note has these numbers.
fn folder_with(name: &str, numbers: &[u64]) -> Faulty {
    let disk = disk();
    let (mut writer, _) = open(&disk);
    (1..4).for_each(|number| writer.add(id(2, number), record("t", number), now().at));
    drop(writer);
    let mut store = store_on(&disk);
    store.set_note(name, numbers.iter().flat_map(|it| it.to_le_bytes()).collect());
    store.sync().unwrap();
    disk
}

fn start(disk: &Faulty) -> io::Result<Writer> {
    Writer::open(Box::new(disk.clone()), FILE_BYTES, Retentions::default(), 1, now())
}

fn notes_on(disk: &Faulty) -> Vec<(String, Bytes)> {
    store_on(disk).notes().map(|(name, value)| (name.to_owned(), value.clone())).collect()
}

#[test]
fn a_start_that_fails_leaves_the_notes_as_they_are() {
    // The note "held" ends in the middle of a stream, and the start fails before it reads "newest".
    let disk = folder_with("held", &[2, 7]);
    let mut store = store_on(&disk);
    store.set_note("newest", 1_000_u64.to_le_bytes().to_vec().into());
    store.sync().unwrap();
    drop(store);
    let before = notes_on(&disk);
    assert!(start(&disk).is_err());
    assert_eq!(notes_on(&disk), before);
}

#[test]
fn a_last_position_or_epochs_that_no_node_writes_are_refused() {
    // Two epochs begin at the positions 9 and 1, each after a number of four bytes.
    for (name, numbers) in [("newest", &[u64::MAX][..]), ("log", &[9 << 32, 0, 1, 0, 0])] {
        let disk = folder_with(name, numbers);
        let before = notes_on(&disk);
        let error = start(&disk).map(drop).unwrap_err();
        assert!(error.to_string().contains("impossible record"), "{name}: {error}");
        assert_eq!(notes_on(&disk), before, "{name}");
    }
}

#[test]
fn held_and_hidden_ranges_may_be_inverted_or_endless() {
    let ranges = [9, 2, 0, u64::MAX];
    for (name, head) in [("held", &[2, 7, 2][..]), ("hidden", &[3])] {
        let writer = start(&folder_with(name, &[head, &ranges].concat())).unwrap();
        assert_eq!(writer.log().restored().count(), 3, "{name}");
    }
}

proptest! {
    #[test]
    fn no_extreme_numbers_in_a_note_make_a_start_panic_or_fail_halfway(
        name in select(&["held", "newest", "hidden", "clock", "log", "passed t", "gaps"][..]),
        numbers in vec(select(&[0, 1, 2, 7, 1 << 63, u64::MAX >> 1, u64::MAX][..]), 1..8),
    ) {
        let disk = folder_with(name, &numbers);
        let before = notes_on(&disk);
        if start(&disk).is_err() {
            assert_eq!(notes_on(&disk), before);
        }
    }
}
