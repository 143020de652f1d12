//! Cursors with equal merge keys yield the same, so one can stand in for the others.

use std::collections::BTreeMap;

use super::*;
use crate::format::bookmark::Read;

#[test]
fn cursors_with_equal_keys_yield_the_same() {
    let mut merged = 0;
    for (pattern, kept) in [("t.0", 3), ("t.*", 3), ("t.*", 100)] {
        let mut writer = Writer::in_memory(keeping(kept), 1, now());
        let (log, mut cursors) = (writer.log().clone(), Vec::new());
        for round in 1..=40 {
            let count = |round: u64| round * (round + 1) / 2;
            let sequences = count(round - 1) + 1..=count(round);
            add(&mut writer, sequences.map(|it| (id(1, it), format!("t.{}", it % 7 % 3))));
            // The next round must tell apart those that the key has taken for equal.
            let mut futures = BTreeMap::new();
            for (key, cursor) in &cursors {
                let Some(key) = key else { continue };
                let future = take(&log, &mut Cursor::clone(cursor), usize::MAX);
                if let Some(other) = futures.insert(Clone::clone(key), future.clone()) {
                    assert_eq!(future, other, "{pattern} in round {round}");
                    merged += 1;
                }
            }
            let named = vec![id(1, count(round) + round)];
            let read = Some(Read { named, ..Read::default() });
            let elsewhere = Begin::After(Bookmark { epoch: 1, read, ..Bookmark::default() });
            for begin in [Begin::Start, Begin::Now, elsewhere] {
                cursors.push((None, cursor(&log, pattern, begin)));
            }
            for (number, (key, cursor)) in cursors.iter_mut().enumerate() {
                take(&log, cursor, [0, 1, 4, usize::MAX][(number + round as usize) % 4]);
                *key = cursor.merge_key();
            }
        }
    }
    assert!(merged > 1_000, "{merged}");
}
