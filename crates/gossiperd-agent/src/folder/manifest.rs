//! Names the folder's revision without visiting each record.

use std::collections::BTreeMap;
use std::ops::Range;

use gossiperd_api::rollout::stage::SetId;

use super::Records;

/// If more files change, rebuilding the manifest is cheaper than splicing in each entry.
const SPLICES_MAX: usize = 32;

/// Keys, with the hashes of their new files. `None` removes a file.
pub(crate) type Diff = BTreeMap<String, Option<String>>;

/// The input of [`SetId::of`] for the folder's files.
///
/// All releases must agree on that id, so it can't become a tree of hashes. But BLAKE3 hashes one long slice with
/// vector instructions, which takes about a millisecond for 30,000 files.
#[derive(Default)]
pub(super) struct Manifest {
    bytes: Vec<u8>,
    /// Where the entry of each file begins, in the order of the keys.
    starts: Vec<usize>,
    id: Option<SetId>,
    /// The last answer of [`Self::id_with`].
    next: Option<(Diff, SetId)>,
}

fn entry(key: &str, hash: Option<&str>) -> Vec<u8> {
    let Some(hash) = hash else { return Vec::new() };
    let len = |text: &str| (text.len() as u64).to_le_bytes();
    [&len(key), key.as_bytes(), &len(hash), hash.as_bytes()].concat()
}

impl Manifest {
    pub(super) fn of(records: &Records) -> Self {
        let mut manifest = Self::default();
        for (key, record) in records.iter().filter(|(_, it)| it.content().is_some()) {
            manifest.starts.push(manifest.bytes.len());
            manifest.bytes.extend(entry(key, record.content()));
        }
        manifest
    }

    pub(super) fn len(&self) -> usize {
        self.starts.len()
    }

    /// The number and the bytes of a key's entry. Without an entry, the range is empty.
    fn find(&self, key: &str) -> (usize, Range<usize>) {
        let found = self.starts.binary_search_by(|&start| {
            let (len, rest) =
                self.bytes[start..].split_first_chunk().expect("an entry begins here");
            rest[..u64::from_le_bytes(*len) as usize].cmp(key.as_bytes())
        });
        let start = |number: usize| self.starts.get(number).copied().unwrap_or(self.bytes.len());
        let (Ok(number) | Err(number)) = found;
        (number, start(number)..start(number + usize::from(found.is_ok())))
    }

    pub(super) fn id(&mut self) -> SetId {
        self.id
            .get_or_insert_with(|| SetId::finish(blake3::Hasher::new().update(&self.bytes)))
            .clone()
    }

    pub(super) fn id_with(&mut self, diff: &Diff) -> SetId {
        if diff.is_empty() {
            return self.id();
        }
        if let Some((_, id)) = self.next.as_ref().filter(|(known, _)| known == diff) {
            return id.clone();
        }
        let (mut hasher, mut done) = (blake3::Hasher::new(), 0);
        for (key, hash) in diff {
            let (_, old) = self.find(key);
            hasher.update(&self.bytes[done..old.start]).update(&entry(key, hash.as_deref()));
            done = old.end;
        }
        let id = SetId::finish(hasher.update(&self.bytes[done..]));
        self.next = Some((diff.clone(), id.clone()));
        id
    }

    /// The records have changed by this diff.
    pub(super) fn apply(&mut self, diff: &Diff, records: &Records) {
        if diff.is_empty() {
            return;
        }
        let id = self.next.take().filter(|(known, _)| known == diff).map(|(_, id)| id);
        if diff.len() > SPLICES_MAX {
            *self = Self::of(records);
        } else {
            diff.iter().for_each(|(key, hash)| self.splice(key, hash.as_deref()));
        }
        self.id = id;
    }

    fn splice(&mut self, key: &str, hash: Option<&str>) {
        let ((number, old), new) = (self.find(key), entry(key, hash));
        if new.len() != old.len() {
            let next = number + usize::from(!old.is_empty());
            self.starts[next..].iter_mut().for_each(|it| *it = *it + new.len() - old.len());
            self.starts.splice(number..next, hash.map(|_| old.start));
        }
        self.bytes.splice(old, new);
    }
}

#[cfg(test)]
mod tests {
    use gossiper_member::model::random::Random;

    use super::*;
    use crate::folder::Record;
    use crate::seeds;

    #[test]
    fn seeds_keep_the_id_equal_to_that_of_all_files() {
        seeds::for_each(seeds::chosen_or(1..2), change_files);
    }

    fn change_files(seed: u64) {
        let (mut random, mut records, mut manifest) =
            (Random(seed), Records::new(), Manifest::default());
        for round in 0..300 {
            let diff = Diff::from_iter((0..round % 60).map(|_| {
                let hash = random.chance(2).then(|| random.below(20).to_string());
                (random.below(120).to_string(), hash)
            }));
            for (key, hash) in diff.clone() {
                records.insert(key, Record { hash, ..Record::default() });
            }
            let expected =
                SetId::of(records.iter().filter_map(|(key, it)| Some((key, it.content()?))));
            assert!(random.chance(2) || manifest.id_with(&diff) == expected);
            manifest.apply(&diff, &records);
            assert_eq!(manifest.id(), expected);
        }
    }
}
