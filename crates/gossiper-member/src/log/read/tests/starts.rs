//! A start of the node gives a subscriber no additional notice, and keeps the meaning of its position.

use super::*;
use crate::format::meaning::{MEANINGS, Meaning};
use crate::log::write::commit::Task;
use crate::log::write::tests::disk;
use crate::model::guard::finish;
use crate::model::numbers::Version;
use crate::model::random::Random;
use crate::model::seeds::for_seeds;

#[test]
fn the_position_of_a_retained_message_outlasts_thousands_of_epochs() {
    for_seeds(0..2, |seed| {
        let (mut writer, mut random) = (open(&disk(), seed), Random(seed));
        let (mut retained, mut discarded) = (Vec::new(), Vec::new());
        for sequence in 1..=2_000 {
            let (topic, positions) = if random.chance(40) {
                ("audit", &mut retained)
            } else {
                ("beats", &mut discarded)
            };
            add(&mut writer, [(id(1, sequence), topic)]);
            let (epochs, position) = writer.log().end();
            positions.push((epochs.number(position), position));
            writer.tick(now());
            writer.carry_out(Task::Epoch(random.bits()), now().at);
        }
        let is_known = |&(epoch, position): &_| writer.log().knows(epoch, position);
        assert!(retained.iter().all(is_known));
        assert!(!discarded.iter().all(is_known), "the list of epochs grows without a bound");
    });
}

#[test]
fn a_restart_adds_no_notice_to_a_removed_topic() {
    let message = Record::new("audit", TIME_MS, b"");
    let removal = Meaning::Clear { upto: vec![id(2, 1)], version: Version(TIME_MS) };
    let removal = message.clone().with_fields(MEANINGS, &removal.encode());
    // The removed message fills a segment, which compaction then deletes.
    let records = [Record::new("audit", TIME_MS, &[0; FILE_BYTES as usize]), removal, message];
    // The loss never lies directly before the removal, which is message 2. A restart may end such a notice, because the topic has
    // removed all messages before it.
    for loss_before in [1, 3] {
        let folder = disk();
        let (mut writer, mut other) = (open(&folder, 1), open(&disk(), 3));
        // Subscribers come from another node, at which they have read each message in turn.
        let mut bookmarks = vec![None];
        for (sequence, record) in (1..).zip(records.clone()) {
            if sequence == loss_before {
                give_up(&mut writer, range(1, 4), None);
            }
            for node in [&mut writer, &mut other] {
                node.add(id(2, sequence), record.clone(), now().at);
                node.commit().unwrap();
                node.tick(now());
            }
            let from = bookmarks.last().unwrap().as_ref();
            bookmarks.push(Some(read(other.log(), "audit", from, usize::MAX).1));
        }
        let resume = |node: &Writer| {
            let items = |from: &Option<_>| read(node.log(), "audit", from.as_ref(), usize::MAX).0;
            Vec::from_iter(bookmarks.iter().map(items))
        };
        let before = resume(&writer);
        finish(|| writer.compact().unwrap());
        drop(writer);
        assert_eq!(resume(&open(&folder, 2)), before, "loss before {loss_before}");
    }
}
