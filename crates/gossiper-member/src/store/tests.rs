use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use super::entry::EIO;
use super::faulty::Faulty;
use super::*;
use crate::model::guard::{Guard, finish};
use crate::model::random::Random;
use crate::model::seeds::for_seeds;

const FILE_BYTES: u32 = 64 << 10;
const KIND: u8 = 20;
const EACCES: i32 = 13;

/// The body of an entry, which a test can repeat.
fn body(id: u64) -> Bytes {
    let mut random = Random(id);
    let len = if random.chance(20) { random.below(12_000) } else { random.below(300) };
    (0..len).map(|_| random.below(256) as u8).collect()
}

fn id(head: &[u8]) -> u64 {
    u64::from_le_bytes(head.try_into().unwrap())
}

/// Opens a store, and returns where each entry is.
fn open(disk: &Faulty, seed: u32) -> (Store, BTreeMap<u64, Location>) {
    let (mut locations, mut surplus) = (BTreeMap::new(), Vec::new());
    let mut store =
        Store::open(Box::new(disk.clone()), seed, FILE_BYTES, &mut |location, kind, head| {
            assert_eq!(kind, KIND);
            surplus.extend(locations.insert(id(head), location));
        })
        .unwrap();
    surplus.into_iter().for_each(|location| store.forget(location));
    (store, locations)
}

fn append(store: &mut Store, id: u64) -> io::Result<Location> {
    store.append(KIND, &id.to_le_bytes(), &body(id))
}

/// Frees the space of one file.
fn compact(store: &mut Store, locations: &mut BTreeMap<u64, Location>) -> io::Result<bool> {
    compact_in_steps(store, locations, false)
}

/// The same, or only the next step of it.
fn compact_in_steps(
    store: &mut Store,
    locations: &mut BTreeMap<u64, Location>,
    is_step: bool,
) -> io::Result<bool> {
    let Some(file) = store.surplus(store.spare.is_empty()) else { return Ok(false) };
    let mut moves = BTreeMap::new();
    let needed =
        &mut |location, _, head: &[u8]| (locations.get(&id(head)) == Some(&location)).into();
    let moved = &mut |old, new: Option<Location>| _ = moves.insert(old, new.unwrap());
    let result = match if is_step { store.move_some(file, needed, moved) } else { Ok(false) } {
        Ok(false) => store.compact(file, needed, moved),
        other => other.map(drop),
    };
    locations
        .values_mut()
        .for_each(|location| *location = moves.remove(location).unwrap_or(*location));
    assert!(moves.is_empty());
    result.map(|()| true)
}

/// The entries and notes that a store must keep in spite of everything.
#[derive(Default)]
struct Promises {
    /// Entries that must be there, and those that may be gone.
    kept: BTreeSet<u64>,
    forgotten: BTreeSet<u64>,
    /// The last entry, and the last value of the notes.
    last: u64,
    note: u64,
    note_synced: u64,
    /// The highest value whose sync has failed. A power failure can bring it back, until a later entry is synced.
    note_failed: u64,
}

impl Promises {
    /// Compares the store with what it has promised. Data that is there after a start stays.
    fn check(&mut self, store: &mut Store, locations: &mut BTreeMap<u64, Location>) {
        assert_eq!(store.damage(), [""; 0]);
        for id in &self.kept {
            assert!(locations.contains_key(id), "entry {id} is lost");
        }
        for (&id, &location) in &*locations {
            assert!(id <= self.last);
            assert_eq!(read(&*store.disk, location).unwrap()[8..], body(id));
        }
        let note = |name| store.note(name).map(|value| id(value));
        let count = note("count").unwrap_or(0);
        assert!((self.note_synced..=self.note.max(self.note_failed)).contains(&count), "{count}");
        // It is set after `count`, and removed when that is even.
        let odd = note("odd");
        assert!(odd.is_none() || odd == Some(count - 1 + count % 2), "{odd:?} with {count}");
        (self.note, self.note_synced) = (count, count);
        locations.retain(|id, location| {
            let is_kept = !self.forgotten.contains(id);
            if !is_kept {
                store.forget(*location);
            }
            is_kept
        });
        self.kept.extend(locations.keys());
    }

    fn set_notes(&mut self, store: &mut Store) {
        self.note += 1;
        let value = Bytes::copy_from_slice(&self.note.to_le_bytes());
        store.set_note("count", value.clone());
        store.set_note("odd", if self.note % 2 == 1 { value } else { Bytes::new() });
    }

    /// Adds entries, again if something fails. Returns false if the process ends in the middle.
    fn add(
        &mut self,
        store: &mut Store,
        locations: &mut BTreeMap<u64, Location>,
        random: &mut Random,
    ) -> bool {
        let mut group = Vec::from_iter(self.last + 1..=self.last + 1 + u64::from(random.below(30)));
        self.last += group.len() as u64;
        for _ in 0..3 {
            let added = group.iter().filter_map(|&id| Some((id, append(store, id).ok()?)));
            let added = BTreeMap::from_iter(added);
            if random.chance(4) {
                self.set_notes(store);
            }
            if random.chance(200) {
                return false;
            }
            if store.sync().is_ok() {
                group.retain(|id| !added.contains_key(id));
                if !added.is_empty() {
                    self.note_failed = 0;
                }
                self.kept.extend(added.keys());
                locations.extend(added);
                self.note_synced = self.note;
            } else {
                self.note_failed = self.note_failed.max(self.note);
                added.into_values().for_each(|location| store.forget(location));
            }
        }
        true
    }

    /// Forgets mostly the oldest entries, but some stay for long.
    fn expire(
        &mut self,
        store: &mut Store,
        locations: &mut BTreeMap<u64, Location>,
        random: &mut Random,
    ) {
        while locations.len() > 400 {
            let at = if random.chance(10) { random.below(300) } else { random.below(20) };
            let id = *locations.keys().nth(at as usize).unwrap();
            store.forget(locations.remove(&id).unwrap());
            self.kept.remove(&id);
            self.forgotten.insert(id);
        }
    }
}

/// Plays a store through failures and many starts.
fn play(seed: u64) {
    let disk = Faulty::new(seed, 1_400_000);
    let (mut random, mut promises) = (Random(seed ^ 77), Promises::default());
    for _ in 0..12 {
        let (mut store, mut locations) = open(&disk, random.below(u32::MAX));
        promises.check(&mut store, &mut locations);
        disk.state().fails_one_in = [0, 0, 30, 100][random.below(4) as usize];
        let loses_power = random.chance(2);
        if loses_power {
            disk.state().steps_left = 1 + random.below(300);
        }
        for _ in 0..random.below(60) {
            if !promises.add(&mut store, &mut locations, &mut random) {
                break;
            }
            promises.expire(&mut store, &mut locations, &mut random);
            for _ in 0..random.below(12) {
                let is_step = !store.spare.is_empty() && !random.chance(10);
                if !compact_in_steps(&mut store, &mut locations, is_step).unwrap_or(false) {
                    break;
                }
            }
        }
        let fails_to_close = !loses_power && random.chance(2);
        if fails_to_close {
            // The disk fails while the store closes with entries that aren't synced.
            for _ in 0..5 {
                promises.last += 1;
                _ = append(&mut store, promises.last);
            }
            disk.state().fails_one_in = 2;
        } else if random.chance(2) {
            // The process is killed, so it can't complete the active segment.
            disk.state().steps_left = 1;
        }
        drop(store);
        disk.state().steps_left = u32::MAX;
        if loses_power || !fails_to_close && !random.chance(3) {
            disk.lose_power();
        } else {
            disk.state().fails_one_in = 0;
        }
        check_incomplete_copy(&disk, &locations, &mut random);
    }
}

/// A copy of the folder that lacks a segment says so. Only the loss of the last segment can go unnoticed.
fn check_incomplete_copy(disk: &Faulty, locations: &BTreeMap<u64, Location>, random: &mut Random) {
    let mut files = BTreeSet::from_iter(locations.values().map(|location| location.file));
    files.pop_last();
    let Some(&file) = files.iter().nth(random.below(files.len() as u32) as usize) else { return };
    let mut copy = disk.copy();
    copy.remove(file).unwrap();
    let (store, left) = open(&copy, 1);
    let is_whole = locations.keys().all(|id| left.contains_key(id));
    assert!(is_whole || !store.damage().is_empty(), "nothing reports the loss of file {file}");
}

#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_nothing_that_was_synced_is_lost_in_the_first_seeds() {
    for_seeds((0..20).chain([17_990_780_000_238, 17_990_780_001_424, 17_991_209_412_266]), play);
}

/// Each run plays other seeds.
#[test]
#[ignore = ".ci/slow runs it"]
fn long_run_nothing_that_was_synced_is_ever_lost() {
    let first = RandomState::new().hash_one(0) >> 32;
    for_seeds(first..first + 200, play);
}

/// Opens a store, and returns what it says about damage.
fn damage(disk: &Faulty) -> (Vec<String>, usize) {
    let (store, locations) = open(disk, 2);
    let is_whole = |location: &&Location| read(&*store.disk, **location).is_ok();
    (store.damage().to_vec(), locations.values().filter(is_whole).count())
}

#[test]
fn damage_is_reported_and_costs_only_what_it_hits() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, _) = open(&disk, 1);
    let mut locations = Vec::new();
    for id in 1..=2_000 {
        locations.push(append(&mut store, id).unwrap());
        store.sync().unwrap();
    }
    let files = store.sealed.clone();
    drop(store);
    assert_eq!(damage(&disk), (vec![], 2_000));
    let of_file = |file| locations.iter().filter(|location| location.file == file).count();

    // A body: only reading it fails.
    disk.damage(2, locations.iter().find(|location| location.file == 2).unwrap().start + 30);
    assert_eq!(damage(&disk), (vec![], 1_999));
    // An index: the file itself still has everything.
    disk.damage(3, files[&3].len - 1);
    assert_eq!(damage(&disk), (vec![], 1_999));
    // A header.
    disk.damage(4, 10);
    let lost = (vec!["file 4 has a damaged header".into()], 1_999 - of_file(4));
    assert_eq!(damage(&disk), lost);
    // A device may return zeros for what it has lost.
    disk.clear(4, 512);
    assert_eq!(damage(&disk), lost);
}

#[test]
fn damage_to_a_head_after_a_crash_costs_one_batch() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, _) = open(&disk, 1);
    let mut locations = Vec::new();
    for id in 1..=12 {
        locations.push(append(&mut store, id).unwrap());
        store.sync().unwrap();
    }
    disk.state().steps_left = 1;
    drop(store);
    disk.state().steps_left = u32::MAX;
    let (from, to) = (locations[3].start, locations[4].start - ENTRY_HEADER);
    disk.damage(1, from + ENTRY_HEADER);
    // With its head intact, it is listed, and a reader finds the damage.
    disk.damage(1, locations[6].start + locations[6].len - 1);
    // This could also be a write that the crash has interrupted.
    disk.damage(1, locations[11].start + 20);
    let lost = format!("file 1 is damaged from byte {from} to {to}");
    for _ in 0..2 {
        assert_eq!(damage(&disk), (vec![lost.clone()], 9));
        assert_eq!(open(&disk, 2).1.len(), 10);
    }
}

#[test]
fn files_of_a_newer_version_are_refused() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, _) = open(&disk, 1);
    // Unknown entries that can be skipped stay, even if the file's room is given back.
    let skipped = store.append(100, b"new", &Bytes::new()).unwrap();
    store.sync().unwrap();
    drop(store);
    let mut seen = Vec::new();
    let mut store = Store::open(Box::new(disk.clone()), 2, FILE_BYTES, &mut |location, kind, _| {
        seen.push((location, kind))
    })
    .unwrap();
    assert_eq!(seen, [(skipped, 100)]);
    store.append(MUST_KNOW, b"new", &Bytes::new()).unwrap();
    store.sync().unwrap();
    drop(store);
    let error = Store::open(Box::new(disk), 3, FILE_BYTES, &mut |_, _, _| ()).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::Unsupported);
}

#[test]
fn a_full_volume_leaves_room_to_compact() {
    let disk = Faulty::new(1, 20 * FILE_BYTES as usize);
    let (mut store, mut locations) = open(&disk, 1);
    let mut next = 0;
    for _ in 0..3 {
        // Until the volume is full.
        let mut guard = Guard::default();
        while let Ok(location) = append(&mut store, next + 1) {
            guard.step();
            next += 1;
            store.sync().unwrap();
            locations.insert(next, location);
        }
        store.set_note("full", Bytes::copy_from_slice(&next.to_le_bytes()));
        store.sync().unwrap();
        // Every fourth entry stays, so there is no file without any.
        locations.retain(|id, location| {
            let stays = id % 4 == 0;
            if !stays {
                store.forget(*location);
            }
            stays
        });
        finish(|| compact(&mut store, &mut locations).unwrap());
    }
    assert!(next > 2_000);
    assert!(locations.values().all(|location| read(&*store.disk, *location).is_ok()));
}

#[test]
fn a_start_without_permission_to_read_fails() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, _) = open(&disk, 1);
    append(&mut store, 1).unwrap();
    store.sync().unwrap();
    drop(store);
    disk.state().unreadable.insert(1, EACCES);
    let error =
        Store::open(Box::new(disk.clone()), 2, FILE_BYTES, &mut |_, _, _| ()).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
    assert!(error.to_string().starts_with("file 1 can't be read: "), "{error}");
    // Data that the device has lost doesn't come back, so the others must do.
    disk.state().unreadable.insert(1, EIO);
    assert_eq!(damage(&disk).0.len(), 1);
    disk.state().unreadable.clear();
    assert_eq!(damage(&disk), (vec![], 1));
}

#[test]
fn damage_after_a_clean_stop_costs_one_entry() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, _) = open(&disk, 1);
    let locations = Vec::from_iter((1..=12).map(|id| append(&mut store, id).unwrap()));
    store.sync().unwrap();
    drop(store);
    disk.damage(1, locations[3].start + 20);
    for _ in 0..2 {
        assert_eq!(damage(&disk), (vec![], 11));
    }
}

#[test]
fn a_refused_entry_leaves_room_to_delete() {
    let disk = Faulty::new(1, 6 * FILE_BYTES as usize);
    let (mut store, _) = open(&disk, 1);
    let mut locations = Vec::new();
    let mut guard = Guard::default();
    while let Ok(location) = store.append(KIND, &[1; 8], &vec![7; 1_000].into()) {
        guard.step();
        store.sync().unwrap();
        locations.push(location);
    }
    // Housekeeping uses some of its room.
    for value in 0..10 {
        store.set_note("held", vec![value; 3_000].into());
        store.sync().unwrap();
    }
    let error = store.append(KIND, &[1; 8], &vec![7; 40_000].into()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    // Another program takes what is free.
    disk.state().room = 0;
    locations.into_iter().for_each(|location| store.forget(location));
    store.set_note("held", vec![99; 3_000].into());
    let file = store.surplus(true).unwrap();
    store.compact(file, &mut |_, _, _| Keep::Nothing, &mut |_, _| ()).unwrap();
}

#[test]
fn the_last_room_takes_the_last_entries_of_a_file() {
    let disk = Faulty::new(1, 6 * FILE_BYTES as usize);
    let (mut store, mut locations) = open(&disk, 1);
    store.set_note("large", vec![1; 20_000].into());
    for id in 1_u64.. {
        let Ok(location) = store.append(KIND, &id.to_le_bytes(), &vec![7; 1_000].into()) else {
            break;
        };
        store.sync().unwrap();
        locations.insert(id, location);
    }
    disk.fill();
    // Housekeeping leaves less room than all notes would take.
    for value in 0_u8.. {
        if store.active.as_ref().unwrap().rest() < 10_000 {
            break;
        }
        store.set_note("held", vec![value; 3_000].into());
        store.sync().unwrap();
    }
    let file = locations[&1].file;
    for (id, location) in locations.clone().split_off(&4) {
        if location.file == file {
            store.forget(location);
            locations.remove(&id);
        }
    }
    assert!(compact(&mut store, &mut locations).unwrap());
    assert!(!store.sealed.contains_key(&file));
    assert!(locations.values().all(|location| read(&*store.disk, *location).is_ok()));
}

#[test]
fn a_full_volume_has_room_for_a_start() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, _) = open(&disk, 1);
    let location = append(&mut store, 1).unwrap();
    store.sync().unwrap();
    drop(store);
    // Only a little is free.
    disk.state().room = 2_000;
    let (mut store, locations) = open(&disk, 2);
    assert_eq!(locations, BTreeMap::from([(1, location)]));
    store.set_note("start", Bytes::from_static(b"2"));
    store.sync().unwrap();
    drop(store);
    let (store, _) = open(&disk, 3);
    assert_eq!(store.note("start").unwrap(), "2");
}

#[test]
fn files_are_used_in_order() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, mut locations) = open(&disk, 1);
    for id in 1..=2_000 {
        locations.insert(id, append(&mut store, id).unwrap());
        store.sync().unwrap();
    }
    mem::take(&mut locations).into_values().for_each(|location| store.forget(location));
    let mut guard = Guard::default();
    while store.spare.len() < 2 {
        guard.step();
        assert!(compact(&mut store, &mut locations).unwrap());
    }
    // It needs a longer file than the spare ones.
    store.append(KIND, &[1; 8], &vec![7; 2 * FILE_BYTES as usize].into()).unwrap();
    store.sync().unwrap();
    store.set_note("last", vec![39; 3_000].into());
    store.sync().unwrap();
    drop(store);
    let store = Store::open(Box::new(disk), 2, FILE_BYTES, &mut |_, _, _| ()).unwrap();
    assert_eq!(store.note("last").unwrap(), &vec![39; 3_000]);
}

#[test]
fn an_unreadable_file_stays_and_does_not_stop_compaction() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, mut locations) = open(&disk, 1);
    for id in 1..=4_000 {
        locations.insert(id, append(&mut store, id).unwrap());
        store.sync().unwrap();
    }
    // The second file has the least that is needed.
    locations.retain(|id, location| {
        let stays = id % if location.file == 2 { 20 } else { 10 } == 0;
        if !stays {
            store.forget(*location);
        }
        stays
    });
    disk.state().unreadable.insert(2, EIO);
    assert!(compact(&mut store, &mut locations).is_err());
    finish(|| compact(&mut store, &mut locations).unwrap());
    assert!(store.sealed.len() < 10, "{}", store.sealed.len());
    disk.state().unreadable.clear();
    assert!(locations.values().all(|location| read(&disk, *location).is_ok()));
}

#[test]
fn a_purge_is_tried_again_after_a_read_error() {
    for unreadable_minutes in [1, 4, 5, 6, 10, 600] {
        let (disk, start) = (Faulty::new(1, 10_000_000), Instant::now());
        let (mut store, _) = open(&disk, 1);
        let [mut kept, expired] = [1, 2].map(|id| append(&mut store, id).unwrap());
        store.sync().unwrap();
        store.forget(expired);
        store.purge(|_, head| id(head) == 2, [expired.file], start);
        disk.state().unreadable.insert(expired.file, EIO);
        let mut failures = 0;
        for second in 0..(unreadable_minutes + 5) * 60 + 2 {
            if second == unreadable_minutes * 60 {
                assert!(disk.has_synced(&body(2)));
                disk.state().unreadable.clear();
            }
            if let Some(file) = store.overdue(start + Duration::from_secs(second)).unwrap() {
                let is_needed = &mut |location, _, _: &[u8]| (location != expired).into();
                let result = store.compact(file, is_needed, &mut |_, new| kept = new.unwrap());
                failures += u64::from(result.is_err());
            }
        }
        assert!((1..=unreadable_minutes.div_ceil(5)).contains(&failures), "{failures}");
        assert!(!disk.has_synced(&body(2)), "after {unreadable_minutes} minutes");
        assert!(read(&disk, kept).unwrap().ends_with(&body(1)));
    }
}

#[test]
fn large_entries_are_not_moved_for_nothing() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, mut locations) = open(&disk, 1);
    for id in 1..=20_u64 {
        let body = vec![7; FILE_BYTES as usize / 2].into();
        locations.insert(id, store.append(KIND, &id.to_le_bytes(), &body).unwrap());
        store.sync().unwrap();
    }
    assert!(!compact(&mut store, &mut locations).unwrap());
}

/// Adds entries to a store whose notes are four times a usual segment, keeps every `nth`, and compacts.
fn with_large_notes(entries: u64, nth: u64) -> Store {
    let (mut store, mut locations) = open(&Faulty::new(1, 100_000_000), 1);
    store.set_note("large", vec![1; 4 * FILE_BYTES as usize].into());
    for id in 1..=entries {
        let location = append(&mut store, id).unwrap();
        store.sync().unwrap();
        if id.is_multiple_of(nth) {
            locations.insert(id, location);
        } else {
            store.forget(location);
        }
        let has_ended = (0..20).any(|_| !compact(&mut store, &mut locations).unwrap());
        assert!(has_ended, "entries move forever");
    }
    store
}

#[test]
fn large_notes_take_little_space_beside_few_entries() {
    let store = with_large_notes(10_000, 500);
    // The active segment and two spare ones have room for the notes twice. The rest is garbage.
    assert!(store.used_bytes() < 9 * u64::from(store.notes_len()), "{}", store.used_bytes());
}

#[test]
fn compaction_ends_beside_large_notes_however_many_entries_stay() {
    for nth in [1, 2, 5, 20] {
        with_large_notes(6_000, nth);
    }
}

#[test]
fn a_missing_file_is_damage_until_the_start_is_noted() {
    let mut disk = Faulty::new(1, 10_000_000);
    let (mut store, mut locations) = open(&disk, 1);
    for id in 1..=2_000 {
        locations.insert(id, append(&mut store, id).unwrap());
        store.sync().unwrap();
    }
    // The store removes some itself.
    locations.retain(|_, location| {
        let stays = location.file > 3;
        if !stays {
            store.forget(*location);
        }
        stays
    });
    finish(|| compact(&mut store, &mut locations).unwrap());
    drop(store);
    assert_eq!(damage(&disk), (vec![], locations.len()));

    disk.remove(5).unwrap();
    locations.retain(|_, location| location.file != 5);
    let lost = (vec!["file 5 is missing".into()], locations.len());
    assert_eq!(damage(&disk), lost);
    let (mut store, mut locations) = open(&disk, 3);
    assert_eq!(store.damage(), lost.0);
    finish(|| compact(&mut store, &mut locations).unwrap());
    drop(store);
    assert_eq!(damage(&disk), (vec![], locations.len()));
}

#[test]
fn a_segment_that_ends_because_the_new_list_of_files_does_not_fit_is_on_that_list() {
    let disk = Faulty::new(1, usize::MAX);
    let (mut store, _) = open(&disk, 1);
    let expired = append(&mut store, 1).unwrap();
    store.end_active().unwrap();
    store.forget(expired);
    let kept = append(&mut store, 2).unwrap();
    // The segment has room for its index, but for no further note.
    let needed = Shape::SYNCED.size() + Shape::SYNCED.index_size() + TRAILER;
    let active = store.active.as_mut().unwrap();
    active.len -= active.rest() - needed;
    store.compact(expired.file, &mut |_, _, _| Keep::Nothing, &mut |_, _| ()).unwrap();
    assert!(store.has_file(kept.file));
    let mut copy = disk.copy();
    copy.remove(kept.file).unwrap();
    assert_eq!(damage(&copy), (vec![format!("file {} is missing", kept.file)], 0));
}

#[test]
fn a_file_that_is_removed_at_the_second_attempt_is_not_missing() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, mut locations) = open(&disk, 1);
    for id in 1..=1_000 {
        locations.insert(id, append(&mut store, id).unwrap());
        store.sync().unwrap();
    }
    locations.retain(|_, location| {
        let stays = location.file > 1;
        if !stays {
            store.forget(*location);
        }
        stays
    });
    disk.state().fails_one_in = 1;
    compact(&mut store, &mut locations).unwrap_err();
    disk.state().fails_one_in = 0;
    assert!(compact(&mut store, &mut locations).unwrap());
    drop(store);
    assert_eq!(damage(&disk), (vec![], locations.len()));
}

#[test]
fn a_step_of_compaction_moves_little_and_no_entry_moves_twice() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, _) = open(&disk, 1);
    let small = Bytes::from_static(&[7; 100]);
    let all = Vec::from_iter(
        (0..5_000_u64).map(|id| store.append(KIND, &id.to_le_bytes(), &small).unwrap()),
    );
    store.sync().unwrap();
    let is_needed = |id: u64| id.is_multiple_of(4);
    for (_, &location) in (0..).zip(&all).filter(|&(id, _)| !is_needed(id)) {
        store.forget(location);
    }
    let file = store.surplus(false).unwrap();
    let mut moves = Vec::new();
    for step in 0.. {
        assert_eq!(store.surplus(false), Some(file));
        let before = moves.len();
        // Like an entry of an unknown kind, a moved one still counts as needed.
        let needed = &mut |_, _, head: &[u8]| is_needed(id(head)).into();
        if !store.move_some(file, needed, &mut |old, _| moves.push(old)).unwrap() {
            break;
        }
        assert!(moves.len() - before <= 4);
        append(&mut store, 5_000 + step).unwrap();
        if step % 3 == 0 {
            store.listing = None;
        }
    }
    let expected = (0..).zip(all).filter(|&(id, location)| is_needed(id) && location.file == file);
    assert_eq!(moves, Vec::from_iter(expected.map(|(_, location)| location)));
    store.compact(file, &mut |_, _, _| unreachable!(), &mut |_, _| unreachable!()).unwrap();
    assert!(disk.list().unwrap().iter().all(|&(number, _)| number != file));
    drop(store);
    let (_, locations) = open(&disk, 2);
    assert!((0..5_000).filter(|&id| is_needed(id)).all(|id| locations.contains_key(&id)));
}

#[test]
fn old_bytes_behind_the_last_entry_may_claim_any_length() {
    let disk = Faulty::new(1, 10_000_000);
    let (mut store, _) = open(&disk, 1);
    let last = append(&mut store, 1).unwrap();
    store.sync().unwrap();
    let mut crashed = disk.copy();
    crashed.write(last.file, last.start + last.len, &mut [IoSlice::new(&[0xff; 12])]).unwrap();
    assert_eq!(damage(&crashed), (Vec::new(), 1));
}

#[test]
fn no_entry_lasts_without_an_earlier_one_that_a_failed_note_has_lost() {
    let disk = Faulty::new(1, usize::MAX);
    let (mut store, _) = open(&disk, 1);
    append(&mut store, 1).unwrap();
    store.sync().unwrap();
    append(&mut store, 2).unwrap();
    // The note doesn't fit, and sealing the segment fails. Only the next sync reports that.
    disk.state().fails_one_in = 1;
    store.set_note("large", vec![7; FILE_BYTES as usize].into());
    disk.state().fails_one_in = 0;
    _ = append(&mut store, 3);
    store.sync().unwrap_err();
    store.sync().unwrap();
    assert_eq!(Vec::from_iter(open(&disk.copy(), 2).1.into_keys()), [1]);
}

#[test]
fn the_next_span_can_be_in_the_same_segment_or_in_another() {
    let (mut store, _) = open(&Faulty::new(1, 10_000_000), 1);
    let locations = Vec::from_iter((0..400).map(|id| append(&mut store, id).unwrap()));
    store.sync().unwrap();
    assert_ne!(locations[0].file, locations[399].file);
    let mut span = Span::read(&*store.disk, locations[0], locations[0]).unwrap();
    for (id, &location) in (0..).zip(&locations) {
        span = span.read_next(&*store.disk, location, location).unwrap();
        assert_eq!(span.entry(location).unwrap()[8..], body(id));
    }
}

#[test]
fn an_index_whose_entries_overrun_it_or_the_file_is_ignored() {
    let mut entry = Shape { len: 8, head: 8, kind: KIND }.encode().to_vec();
    let cut_off = entry.clone();
    entry.extend([0; 8]);
    for index in [cut_off, entry] {
        let (mut disk, mut file) = (Faulty::new(1, usize::MAX), Vec::new());
        FileHeader { number: 1, salt: 5, previous: (0, 0) }.encode(&mut file);
        let mut sealed = index;
        put_trailer(5, FILE_HEADER, &mut sealed);
        file.extend(sealed);
        disk.create(1, file.len() as u32).unwrap();
        disk.write(1, 0, &mut [IoSlice::new(&file)]).unwrap();
        assert_eq!(open(&disk, 1).1, BTreeMap::new());
    }
}

#[test]
fn a_note_whose_name_is_no_text_keeps_its_value() {
    let disk = Faulty::new(1, usize::MAX);
    let (mut store, _) = open(&disk, 1);
    let (name, value) = ([0xff; 4], Bytes::from("v"));
    let shape = store.make_room(NOTE, &name, &value).unwrap();
    store.stage(shape, &name, &value);
    store.sync().unwrap();
    let (store, _) = open(&disk.copy(), 2);
    assert_eq!(store.note(&"\u{fffd}".repeat(4)), Some(&value));
}

#[test]
fn a_file_with_the_last_number_is_refused() {
    let mut disk = Faulty::new(1, usize::MAX);
    disk.create(u32::MAX, FILE_HEADER).unwrap();
    let error =
        Store::open(Box::new(disk), 1, FILE_BYTES, &mut |_, _, _| ()).map(drop).unwrap_err();
    assert!(error.to_string().contains("move it out of the folder"), "{error}");
}

/// A segment says where the one before it ends, also if a crash and a start lie between the two.
#[test]
fn the_loss_of_the_end_of_any_older_segment_is_reported() {
    let (mut disk, mut random, mut last) = (Faulty::new(1, usize::MAX), Random(1), 0);
    for run in 0..6 {
        let (mut store, _) = open(&disk, run);
        for _ in 0..=random.below(40) {
            last += 1;
            append(&mut store, last).unwrap();
        }
        store.sync().unwrap();
        if run % 3 > 0 {
            disk = disk.copy();
        }
    }
    let locations = open(&disk.copy(), 9).1;
    let newest = locations[&last].file;
    for (id, location) in locations.iter().filter(|it| it.1.file < newest && random.chance(4)) {
        let disk = disk.copy();
        disk.truncate(location.file, location.start);
        let (store, found) = open(&disk, 9);
        assert!(!found.contains_key(id) && !store.damage().is_empty(), "entry {id}");
    }
}

#[test]
fn a_segment_keeps_its_entries_however_little_room_they_leave() {
    const FILE_BYTES: u32 = 8 << 10;
    for len in (0..1_200).step_by(3) {
        let (disk, mut count) = (Faulty::new(1, usize::MAX), 0);
        let mut store =
            Store::open(Box::new(disk.clone()), 1, FILE_BYTES, &mut |_, _, _| ()).unwrap();
        for lens in [&[1_000; 7][..], &[len], &[1_000]] {
            lens.iter()
                .for_each(|&len| _ = store.append(KIND, b"head", &vec![7; len].into()).unwrap());
            store.sync().unwrap();
            store.mark_synced();
        }
        store.sync().unwrap();
        let store =
            Store::open(Box::new(disk.copy()), 2, FILE_BYTES, &mut |_, _, _| count += 1).unwrap();
        assert_eq!((count, store.damage().len()), (9, 0), "{len}");
    }
}
