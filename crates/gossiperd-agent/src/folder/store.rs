//! Keeps the [`State`] on disk.
//!
//! The file is one JSON object at every moment, and each change
//! replaces it atomically. For a large folder, a full rewrite would cost megabytes, so there is a spare file with
//! the same contents. A change updates the spare file in place, and then the two files swap their names:
//!
//! ```text
//! {"records":{"a":…,"b":…,"a":…      },"folders":[…      ],"access":{…      },"topic":…}
//! ```
//!
//! New entries go into the spaces at the end of each list, and of two entries for a key, every release takes the
//! later one. The small rest of the object is written each time. When a list is full, both files are rewritten.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::Serialize;

use super::START_OVER;
use super::state::{Edit, Meta, State};
use crate::disk::{Disk, Patch};
use crate::tree::PRIVATE;

const STATE: &str = "state";
const SPARE: &str = "spare";
/// Up to this many records, there is no spare file. The state then has about 130 kB.
const WHOLE_MAX: usize = 500;
/// A list gets this many spaces, and a quarter of its length.
const SPACES_MIN: usize = 16 << 10;
/// No entry can be taken out of a list, so the rest of the object names up to this many deleted subfolders.
const FORMER_FOLDERS_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Store {
    /// There is none until this process has written both files, and none after an error.
    layout: Option<Layout>,
    /// The file system can't swap two files, so each change writes the whole state.
    is_plain: bool,
}

struct Layout {
    /// Those of the records, the subfolders, and the access.
    lists: Vec<List>,
    /// Where the rest of the object begins.
    rest: usize,
    former_folders: BTreeSet<String>,
    /// The entries of the last change, which the spare file lacks.
    missed: Vec<Patch>,
}

/// Offsets in the file. The entries are between `start` and `next`, and the spaces between `next` and `end`.
struct List {
    start: usize,
    next: usize,
    end: usize,
}

/// The JSON of a map or a list, without its brackets.
fn entries(value: &impl Serialize) -> Vec<u8> {
    let json = serde_json::to_vec(value).expect("all maps have strings as keys");
    json[1..json.len() - 1].into()
}

impl Layout {
    fn of(state: &State) -> (Self, Vec<u8>) {
        let (mut text, mut lists) = (Vec::new(), Vec::new());
        for (opening, entries, closing) in [
            (r#"{"records":{"#, entries(&state.records), b'}'),
            (r#","folders":["#, entries(&state.folders), b']'),
            (r#","access":{"#, entries(&state.access), b'}'),
        ] {
            text.extend(opening.bytes());
            let (start, next) = (text.len(), text.len() + entries.len());
            let end = next + SPACES_MIN + entries.len() / 4;
            text.extend(entries);
            text.resize(end, b' ');
            text.push(closing);
            lists.push(List { start, next, end });
        }
        let layout =
            Self { lists, rest: text.len(), former_folders: BTreeSet::new(), missed: Vec::new() };
        text.extend(layout.rest(&state.meta));
        (layout, text)
    }

    fn rest(&self, meta: &Meta) -> Vec<u8> {
        [br#","former_folders":["#, &entries(&self.former_folders)[..], b"],", &entries(meta), b"}"]
            .concat()
    }

    /// The patches that bring the spare file to the state after `edit`, or `None` if they don't fit.
    fn patches(&mut self, state: &State, edit: &Edit) -> Option<Vec<Patch>> {
        let records = edit.records.iter().map(|(key, it)| Some((key, it.as_ref()?)));
        let records = records.collect::<Option<BTreeMap<_, _>>>()?;
        let folders = Vec::from_iter(edit.folders.iter().filter(|it| *it.1).map(|it| it.0));
        self.former_folders.retain(|it| !edit.folders.contains_key(it));
        self.former_folders.extend(edit.folders.iter().filter(|it| !it.1).map(|it| it.0.clone()));
        let mut patches = std::mem::take(&mut self.missed);
        let all = [entries(&records), entries(&folders), entries(&edit.access)];
        for (list, mut bytes) in self.lists.iter_mut().zip(all).filter(|it| !it.1.is_empty()) {
            if list.next > list.start {
                bytes.insert(0, b',');
            }
            let at = list.next;
            list.next += bytes.len();
            self.missed.push((at, bytes));
        }
        patches.extend(self.missed.iter().cloned());
        patches.push((self.rest, self.rest(edit.meta.as_ref().unwrap_or(&state.meta))));
        let fits = self.lists.iter().all(|it| it.next <= it.end);
        (fits && self.former_folders.len() <= FORMER_FOLDERS_MAX).then_some(patches)
    }
}

impl Store {
    pub(super) fn load(disk: &dyn Disk) -> io::Result<State> {
        let Some(text) = disk.read_private(STATE)? else { return Ok(State::default()) };
        let mut state: State = serde_json::from_slice(&text).map_err(|error| {
            io::Error::other(format!("{PRIVATE}/{STATE} is damaged: {error}. {START_OVER}"))
        })?;
        for folder in std::mem::take(&mut state.former_folders) {
            state.folders.remove(&folder);
        }
        Ok(state)
    }

    /// After an error, the state is as it was.
    pub(super) fn save(
        &mut self,
        disk: &dyn Disk,
        state: &mut State,
        edit: Edit,
    ) -> io::Result<()> {
        if let Some(mut layout) = self.layout.take()
            && let Some(patches) = layout.patches(state, &edit)
            && disk
                .patch_private(SPARE, &patches)
                .and_then(|()| disk.swap_private(SPARE, STATE))
                .is_ok()
        {
            self.layout = Some(layout);
            state.apply(edit);
            return Ok(());
        }
        let mut next = state.clone();
        next.apply(edit);
        if next.records.len() <= WHOLE_MAX || self.is_plain {
            disk.write_private(STATE, &serde_json::to_vec(&next)?)?;
        } else {
            let (layout, text) = Layout::of(&next);
            disk.write_private(STATE, &text)?;
            // The state is stored. Without a spare file, the next change only costs more.
            if disk.write_private(SPARE, &text).is_ok() {
                self.is_plain = disk.swap_private(SPARE, STATE).is_err();
                self.layout = (!self.is_plain).then_some(layout);
            }
        }
        *state = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use gossiper_member::model::random::Random;

    use super::*;
    use crate::access::Access;
    use crate::folder::Record;
    use crate::tree::Tree;
    use crate::{seeds, tree};

    #[test]
    fn seeds_keep_the_file_of_a_large_state_one_object_with_that_state() {
        seeds::for_each(seeds::chosen_or(1..2), edit_a_large_state);
    }

    fn edit_a_large_state(seed: u64) {
        let folder = tempfile::tempdir().unwrap();
        let disk =
            Tree::open(tree::Layout { folder: folder.path().into(), state_dir: None, mode: None })
                .unwrap();
        let (mut random, mut store, mut state) = (Random(seed), Store::default(), State::default());
        let mut rewrites = 0;
        for round in 0..60 {
            let mut edit = Edit::default();
            for _ in 0..if round == 0 { 900 } else { random.below(50) } {
                let record = Record { hash: Some(round.to_string()), ..Record::default() };
                edit.records
                    .insert(random.below(2_000).to_string(), (round != 50).then_some(record));
            }
            edit.folders
                .extend(random.chance(2).then(|| (random.below(4).to_string(), random.chance(2))));
            edit.access.extend(random.chance(2).then(|| (round.to_string(), Access::default())));
            edit.meta = random
                .chance(2)
                .then(|| Meta { topic: "t".repeat(random.below(99) as usize), ..Meta::default() });
            store.save(&disk, &mut state, edit).unwrap();
            assert!(Store::load(&disk).unwrap() == state, "round {round}");
            rewrites +=
                usize::from(disk.read_private(SPARE).unwrap() == disk.read_private(STATE).unwrap());
        }
        assert!(store.is_plain || (3..10).contains(&rewrites), "{rewrites}");
    }
}
