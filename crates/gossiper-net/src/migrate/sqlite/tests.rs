use std::collections::BTreeMap;
use std::env;
use std::fs::File;

use gossiper_member::store::{self, faulty::Faulty};
use rusqlite::params;

use super::*;
use crate::migrate::{upgrade, upgrade_opened};
use crate::storage::tests::copy_folder;
use crate::storage::tests::volume::{VOLUME, with_volume};

/// The data folder that a node of version 0.1.0 has left behind.
const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/0.1.0/folder");

/// Messages by offset, and notes by name.
type Content = (BTreeMap<Offset, Entry>, BTreeMap<String, Bytes>);

fn in_database(path: &Path) -> Content {
    let database = connect(path).unwrap();
    let mut entries = BTreeMap::new();
    let mut rows = database.prepare("SELECT entries FROM blocks ORDER BY number").unwrap();
    for block in rows.query_map([], |row| row.get::<_, Vec<u8>>(0)).unwrap() {
        let mut block = Bytes::from(block.unwrap());
        while !block.is_empty() {
            let entry = decode(&mut block).unwrap();
            entries.insert(entry.offset, entry);
        }
    }
    let mut notes = database.prepare("SELECT name, value FROM notes").unwrap();
    let notes = notes.query_map([], |row| Ok((row.get(0)?, row.get::<_, Vec<u8>>(1)?.into())));
    (entries, notes.unwrap().collect::<Result<_, _>>().unwrap())
}

fn in_store(disk: impl Disk + Send + 'static) -> Content {
    let mut places = Vec::new();
    let take = &mut |place, _, _: &[u8]| places.push(place);
    let store = Store::open(Box::new(disk), 1, FILE_BYTES, take).unwrap();
    assert_eq!(store.damage(), [""; 0]);
    let mut entries = BTreeMap::new();
    for place in places {
        let entry = Entry::decode(store::read(&*store.reader(), place).unwrap()).unwrap();
        let before = entries.insert(entry.offset, entry);
        assert!(before.is_none_or(|before| before.position.is_none()), "nothing is there twice");
    }
    let notes = store.notes().map(|(name, value)| (name.to_owned(), value.clone()));
    (entries, notes.collect())
}

/// A database that is a single file.
fn released_database(folder: &Path) -> PathBuf {
    copy_folder(RELEASED.as_ref(), folder);
    let database = folder.join("messages.sqlite");
    connect(&database).unwrap();
    database
}

#[test]
fn an_upgrade_goes_on_after_an_interruption_at_any_step() {
    let folders = tempfile::tempdir().unwrap();
    let expected = in_database(&released_database(&folders.path().join("expected")));
    assert!(expected.0.len() > 40 && expected.0.values().any(|entry| entry.position.is_none()));
    for step in 1.. {
        let path = folders.path().join(step.to_string());
        copy_folder(RELEASED.as_ref(), &path);
        let mut interruptions = 0;
        for is_last in [false, false, true] {
            let mut left = step;
            let result = upgrade_opened(&Folder::open(&path).unwrap(), &mut |_| {
                left -= 1;
                if left == 0 && !is_last { Err(io::Error::other("interrupted")) } else { Ok(()) }
            });
            interruptions += usize::from(result.is_err());
            assert!(!is_last || result.is_ok(), "{result:?}");
            // An earlier release must never find nothing.
            let start = fs::read(path.join("messages.sqlite")).unwrap();
            assert!(start.starts_with(b"SQLite") || start.starts_with(b"This folder belongs"));
        }
        assert!(in_store(disk::Folder::new(&path.join("log")).unwrap()) == expected, "{step}");
        let names = fs::read_dir(&path).unwrap().map(|file| file.unwrap().file_name());
        let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
        names.sort();
        assert_eq!(names, ["lock", "log", "messages.sqlite"]);
        if interruptions == 0 {
            assert!(step > 10, "there are more steps than that");
            break;
        }
    }
}

#[test]
fn an_upgrade_goes_on_after_power_failures() {
    let folders = tempfile::tempdir().unwrap();
    let original = released_database(&folders.path().join("original"));
    let expected = in_database(&original);
    for seed in 0..10 {
        let (disk, database) = (Faulty::new(seed, 64 << 20), folders.path().join("database"));
        fs::copy(&original, &database).unwrap();
        for failures in 1.. {
            disk.state().steps_left = failures * 7;
            let result = move_all(&database, Box::new(disk.clone()), &mut |_| Ok(()));
            disk.lose_power();
            if result.is_ok() {
                break;
            }
        }
        assert!(in_store(disk) == expected, "seed {seed}");
    }
}

#[test]
fn a_new_folder_gets_the_notice() {
    let path = tempfile::tempdir().unwrap();
    let folder = Folder::open(path.path()).unwrap();
    upgrade_opened(&folder, &mut |_| Ok(())).unwrap();
    let notice = fs::read_to_string(folder.database()).unwrap();
    assert!(notice.starts_with("This folder belongs to gossiper 0.2"), "{notice}");
    assert!(!notice.contains(".md"), "`cargo install` installs no manual: {notice}");
    assert!(folder.has_notice().unwrap());
}

#[test]
fn another_file_is_not_taken_for_the_database() {
    let path = tempfile::tempdir().unwrap();
    copy_folder(RELEASED.as_ref(), path.path());
    fs::write(path.path().join("old.sqlite"), "something else").unwrap();
    let error = upgrade(path.path(), |_| ()).unwrap_err().to_string();
    assert!(error.contains("old.sqlite is in the way"), "{error}");
    assert_eq!(fs::read(path.path().join("old.sqlite")).unwrap(), b"something else");
}

#[test]
fn messages_of_an_earlier_upgrade_are_not_mixed_with_others() {
    let path = tempfile::tempdir().unwrap();
    copy_folder(RELEASED.as_ref(), path.path());
    upgrade(path.path(), |_| ()).unwrap();
    // Someone has gone back to the earlier release, and upgrades again.
    copy_folder(RELEASED.as_ref(), path.path());
    let expected = in_database(&path.path().join("messages.sqlite"));
    let error = upgrade(path.path(), |_| ()).unwrap_err().to_string();
    assert!(error.contains("log is in the way"), "{error}");
    assert!(in_database(&path.path().join("messages.sqlite")) == expected);
    fs::rename(path.path().join("log"), path.path().join("earlier")).unwrap();
    upgrade(path.path(), |_| ()).unwrap();
    assert!(in_store(disk::Folder::new(&path.path().join("log")).unwrap()) == expected);
}

#[test]
fn a_database_on_a_volume_that_is_not_mounted_is_not_replaced() {
    for name in ["messages.sqlite", "old.sqlite"] {
        let (path, volume) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (database, away) = (path.path().join(name), volume.path().join(name));
        std::os::unix::fs::symlink(&away, &database).unwrap();
        let error = upgrade(path.path(), |_| ()).unwrap_err().to_string();
        assert!(error.contains(name), "{error}");
        assert_eq!(fs::read_link(&database).unwrap(), away);
    }
}

#[test]
fn an_upgrade_needs_little_room() {
    with_volume("300m", "migrate::sqlite::tests::on_a_volume_that_is_nearly_full");
}

/// Fills 80 % of a volume with messages, and the rest with another file.
#[test]
#[ignore = "a part of an_upgrade_needs_little_room"]
fn on_a_volume_that_is_nearly_full() {
    let Ok(volume) = env::var(VOLUME) else { return };
    let path = PathBuf::from(&volume).join("data");
    let folder = Folder::open(&path).unwrap();
    let database = connect(&folder.database()).unwrap();
    database.query_row("PRAGMA journal_mode = WAL", [], |_| Ok(())).unwrap();
    let payload = |offset: u64| vec![offset as u8; 1_000_000];
    for offset in 1..=250 {
        let record = Record::new("t", offset, &payload(offset));
        let numbers = [offset, offset, 1, 1, offset].map(u64::to_le_bytes).concat();
        let len = (record.as_bytes().len() as u32).to_le_bytes();
        let block = [&numbers[..], &len, record.as_bytes()].concat();
        database
            .execute("INSERT INTO blocks VALUES (?1, ?2)", params![offset as i64, block])
            .unwrap();
    }
    drop(database);
    let other = File::create(PathBuf::from(&volume).join("other")).unwrap();
    let full = io::copy(&mut io::repeat(7), &mut &other).unwrap_err();
    assert_eq!(full.kind(), io::ErrorKind::StorageFull);

    let error = upgrade_opened(&folder, &mut |_| Ok(())).unwrap_err().to_string();
    assert!(!folder.has_notice().unwrap(), "the earlier release can go on");
    let (_, rest) = error.split_once("free ").unwrap_or_else(|| panic!("{error}"));
    let megabytes: u64 = rest.split(' ').next().unwrap().parse().unwrap();
    other.set_len(other.metadata().unwrap().len() - megabytes * 1_000_000).unwrap();
    upgrade_opened(&folder, &mut |_| Ok(())).unwrap();
    let (entries, _) = in_store(disk::Folder::new(&folder.log()).unwrap());
    assert!(entries.keys().map(|it| it.0).eq(1..=250));
    assert!(entries.values().all(|entry| entry.record.payload() == payload(entry.offset.0)));
}
