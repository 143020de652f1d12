//! Which topics report messages that never arrived, and how a node names them for its peers.

use bytes::Bytes;

use super::*;
use crate::format::meaning::{Draft, MEANINGS, Meaning};
use crate::log::index::losses::NOTICES_MAX;
use crate::log::write::previews;
use crate::log::write::reorder::PATIENCE;
use crate::log::write::tests::disk;
use crate::model::guard::finish;
use crate::model::numbers::Version;
use crate::model::ranges::{digests_of, stream_of};
use crate::model::time::Now;
use crate::store::Store;

/// The topics that a node names for some messages, if it knows them.
fn named(writer: &Writer, rumors: &StreamDigest) -> Option<Vec<String>> {
    let attribution = writer.log().attribute([rumors].into_iter());
    let topics = attribution.topics.named.keys().map(|topic| topic.to_string());
    let topics = topics.chain((!attribution.topics.crowd.is_empty()).then(|| "crowd".into()));
    attribution.explains(rumors).then(|| topics.collect())
}

/// A node that has removed messages 1 to 4, and keeps the fifth.
fn teller(disk: &Faulty) -> Writer {
    let mut writer = open(disk, 1);
    add(&mut writer, (1..).map(|it| id(1, it)).zip(["old", "beats", "jobs", "beats", "audit"]));
    writer.tick(now());
    writer
}

fn reports(writer: &Writer) -> [bool; 5] {
    ["beats", "jobs", "audit", "unused", "*"].map(|it| read_all(writer.log(), it).contains(&None))
}

#[test]
fn only_the_topics_that_a_peer_names_report_a_loss_and_the_node_can_name_them_in_turn() {
    let (teller, folder) = (teller(&disk()), disk());
    let mut writer = open(&folder, 2);
    add(&mut writer, [(id(1, 1), "old"), (id(1, 5), "audit")]);
    give_up(&mut writer, range(2, 4), Some(&teller));
    for seed in 3..6 {
        assert_eq!(reports(&writer), [true, true, false, false, true]);
        assert_eq!(named(&writer, &range(4, 4)), Some(vec!["beats".into()]));
        drop(writer);
        writer = open(&folder, seed);
    }
}

#[test]
fn all_topics_report_a_loss_that_no_peer_can_attribute() {
    let mut writer = open(&disk(), 2);
    give_up(&mut writer, range(1, 4), None);
    add(&mut writer, [(id(1, 5), "beats")]);
    assert_eq!(reports(&writer), [true; 5]);
    writer.tick(now());
    assert_eq!(named(&writer, &range(4, 5)), None);
    assert_eq!(named(&writer, &range(5, 5)), Some(vec!["beats".into()]));
}

#[test]
fn a_subscriber_that_has_read_the_lost_messages_elsewhere_gets_no_notice() {
    let (teller, mut writer) = (teller(&disk()), open(&disk(), 2));
    give_up(&mut writer, range(1, 4), Some(&teller));
    let mut other = Writer::in_memory(keeping(9), 3, now());
    add(&mut other, (1..).map(|it| id(1, it)).zip(["old", "beats", "jobs", "beats"]));
    for (count, expected) in [(1, vec![None]), (2, vec![])] {
        let (_, bookmark) = read(other.log(), "beats", None, count);
        assert_eq!(read(writer.log(), "beats", Some(&bookmark), 9).0, expected);
    }
}

#[test]
fn a_node_attributes_nothing_to_publishers_that_it_has_forgotten() {
    let mut writer = open(&disk(), 1);
    add(&mut writer, (1..=100).map(|it| (id(1, it), it.to_string())));
    add(&mut writer, (2..=30).map(|it| (id(it, 1), "crowded")));
    writer.tick(now());
    assert!(named(&writer, &range(1, 100)).unwrap().contains(&"crowd".into()));
    assert_eq!(named(&writer, &range(100, 100)), Some(vec!["100".into()]));
    let of = |origin| StreamDigest { origin: NodeId(origin), ..range(1, 1) };
    assert_eq!([2, 30].map(|it| named(&writer, &of(it))), [None, Some(vec!["crowded".into()])]);
}

#[test]
fn a_restarted_node_still_attributes_the_messages_of_topics_that_it_has_forgotten() {
    let folder = disk();
    let mut writer = open(&folder, 1);
    for first in [1, 1_001] {
        add(&mut writer, (first..first + 1_000).map(|it| (id(1, it), it.to_string())));
        writer.tick(now());
        finish(|| writer.compact().unwrap());
    }
    let writer = restart(writer, &folder);
    for sequence in (1..=2_000).step_by(37) {
        let topics = writer.log().attribute([range(sequence, sequence)].iter()).topics;
        let topic = sequence.to_string();
        let is_named = topics.named.contains_key(&*topic);
        assert!(is_named || topics.crowd.topics.may_have(&topic), "{topic}");
        assert!(!is_named || sequence > 1, "the node has forgotten the oldest topic");
    }
}

#[test]
fn messages_that_are_given_up_leave_no_gap_after_a_power_failure() {
    let folder = disk();
    let mut writer = open(&folder, 2);
    add(&mut writer, [(id(1, 1), "audit"), (id(1, 5), "audit"), (id(1, 7), "audit")]);
    give_up(&mut writer, range(2, 4), None);
    let crashed = folder.fork();
    crashed.lose_power();
    let restarted = open(&crashed, 3);
    assert_eq!(restarted.held(), writer.held());
    assert_eq!(read_all(restarted.log(), "audit"), [Some(id(1, 1)), None, Some(id(1, 5))]);
    let mut cursor = cursor(restarted.log(), "audit", Begin::Start);
    take(restarted.log(), &mut cursor, usize::MAX);
    assert_eq!(cursor.bookmark().read.unwrap().named, [id(1, 5)]);
    assert!(restarted.is_hidden(id(1, 7)));
}

#[test]
fn the_oldest_notices_go_to_the_crowd_if_too_many_topics_have_one() {
    let folder = disk();
    let (mut teller, mut writer) = (open(&disk(), 1), open(&folder, 2));
    for sequence in 1..=70 {
        add(&mut teller, [(id(1, sequence), sequence.to_string())]);
        teller.tick(now());
        give_up(&mut writer, range(sequence, sequence), Some(&teller));
    }
    let crashed = folder.fork();
    crashed.lose_power();
    for writer in [writer, open(&crashed, 3)] {
        assert!((1..=70).all(|topic| read_all(writer.log(), &topic.to_string()) == [None]));
        assert_eq!(read_all(writer.log(), "quiet"), []);
        assert!(writer.log().attribute([range(1, 1)].iter()).topics.crowd.topics.may_have("1"));
        assert_eq!(named(&writer, &range(70, 70)), Some(vec!["70".into()]));
    }
}

/// Stops a writer, and starts an earlier release on its folder. Returns the store of that release.
fn start_earlier_release(writer: Writer, folder: &Faulty) -> Store {
    let mut epochs = crate::format::epochs::Epochs::clone(&writer.log().end().0);
    epochs.begin(writer.log().end().1, 77);
    drop(writer);
    // Each start of any release begins an epoch.
    let mut store =
        Store::open(Box::new(folder.clone()), 1, FILE_BYTES, &mut |_, _, _| {}).unwrap();
    store.set_note("log", epochs.encode());
    store.sync().unwrap();
    store
}

#[test]
fn after_an_earlier_release_has_run_on_the_folder_its_losses_concern_all_topics() {
    let (teller, folder) = (teller(&disk()), disk());
    let mut writer = open(&folder, 2);
    give_up(&mut writer, range(1, 4), Some(&teller));
    let store = start_earlier_release(writer, &folder);
    assert_ne!(store.note("missed"), None::<&Bytes>, "earlier releases report it, too");
    drop(store);
    let writer = open(&folder, 3);
    assert_eq!(reports(&writer), [true; 5]);
    assert_eq!(named(&writer, &range(4, 4)), None);
}

/// An earlier release doesn't keep the lists of previous values up to date. The second start after it would believe them again.
#[test]
fn after_an_earlier_release_has_run_on_the_folder_no_list_of_previous_values_remains() {
    let folder = disk();
    let mut writer = open(&folder, 1);
    for sequence in 1..=3 {
        let meaning = Draft::value("k", None).at(Version(TIME_MS + sequence)).encode();
        let record = Record::new("flags", TIME_MS, b"").with_fields(MEANINGS, &meaning);
        writer.add(id(1, sequence), record, now().at);
        writer.commit().unwrap();
        writer.tick(now());
    }
    assert!(start_earlier_release(writer, &folder).note("previous flags").is_some());
    // A stop would write a new list, so this node crashes.
    let _running = open(&folder, 2);
    assert_eq!(open(&folder.fork(), 3).note("previous flags"), None);
}

#[test]
fn a_removed_topic_needs_no_note_to_report_its_loss_after_a_restart() {
    let folder = disk();
    let mut writer = open(&folder, 1);
    add(&mut writer, [(id(1, 1), "audit"), (id(2, 1), "audit")]);
    let bookmarks = [1, 2].map(|count| read(writer.log(), "audit", None, count).1);
    let removal =
        writer.log().clearing("audit", now().wall()).remove(0).at(Version(TIME_MS)).encode();
    let record = Record::new("audit", TIME_MS, b"").with_fields(MEANINGS, &removal);
    writer.add(id(1, 2), record, now().at);
    add(&mut writer, (3..3_000).map(|it| (id(1, it), "filler")));
    for seed in 2..4 {
        writer.tick(now());
        finish(|| writer.compact().unwrap());
        drop(writer);
        writer = open(&folder, seed);
        assert_eq!(writer.note("removed audit"), None);
        let rest = bookmarks.each_ref().map(|it| read(writer.log(), "audit", Some(it), 9).0);
        assert_eq!(rest, [vec![None], vec![]]);
        assert_eq!(named(&writer, &range(1, 1)), Some(vec!["audit".into(), "filler".into()]));
    }
}

#[test]
fn a_pattern_reports_a_loss_before_a_later_message_of_its_publisher_in_another_topic() {
    for fillers in [0, 200] {
        let mut retentions = keeping(9);
        retentions.topics.insert("beats".into(), keeping(0).default);
        let mut writer = Writer::in_memory(retentions, 1, now());
        add(&mut writer, [(id(1, 1), "beats"), (id(1, 2), "audit")]);
        add(&mut writer, (1..=fillers).map(|it| (id(2, it), it.to_string())));
        add(&mut writer, [(id(1, 3), "beats")]);
        writer.tick(now());
        let items = read_all(writer.log(), "*");
        assert_eq!(items[..2], [None, Some(id(1, 2))]);
        assert_eq!(items.len() as u64, 2 + fillers, "the notice comes once");
    }
}

fn restart(writer: Writer, folder: &Faulty) -> Writer {
    drop(writer);
    open(folder, 9)
}

#[test]
fn expiry_in_very_many_topics_disturbs_no_other_topic_across_restarts_and_nodes() {
    const USERS: u64 = 5_000;
    let folder = disk();
    let mut teller = open(&folder, 1);
    // These keep the topics from being forgotten, so that they exceed the limits of packets and notes.
    let names = Vec::from_iter((1..=USERS).map(|it| format!("user.{it}")));
    let audiences = Vec::from_iter(
        names.iter().skip(100).map(|it| teller.log().lock().topics.news(&it.as_str().into())),
    );
    add(&mut teller, (1..).map(|it| id(1, it)).zip(&names));
    teller.tick(now());
    let learn_from = |teller: &Writer| {
        let folder = disk();
        let mut writer = open(&folder, 2);
        give_up(&mut writer, range(1, USERS), Some(teller));
        let writer = restart(writer, &folder);
        for lossy in names.iter().map(String::as_str).step_by(7).chain(["user.*", ">"]) {
            assert_eq!(read_all(writer.log(), lossy), [None], "{lossy}");
        }
        for intact in ["audit", "audit.>", "user.5001", "user.77.orders"] {
            assert_eq!(read_all(writer.log(), intact), [], "{intact}");
        }
        writer
    };
    learn_from(&learn_from(&teller));
    drop(audiences);
    learn_from(&restart(teller, &folder));
}

/// A node that has stopped waiting for messages 2 and 3.
fn impatient(folder: &Faulty) -> Writer {
    let mut writer = open(folder, 2);
    add(&mut writer, [(id(1, 1), "audit"), (id(1, 4), "audit")]);
    writer.tick(Now { at: now().at + 2 * PATIENCE, time: now().time + 2 * PATIENCE });
    writer.commit().unwrap();
    writer
}

#[test]
fn a_notice_ends_with_its_last_message_and_stays_where_the_order_is_broken() {
    let folder = disk();
    let mut writer = impatient(&folder);
    for sequence in [3, 2] {
        writer = restart(writer, &folder);
        assert_eq!(reports(&writer), [true; 5]);
        add(&mut writer, [(id(1, sequence), "audit")]);
    }
    for _ in 0..2 {
        assert_eq!(reports(&writer), [false, false, true, false, true]);
        assert_eq!(read_all(writer.log(), "audit")[..3], [Some(id(1, 1)), None, Some(id(1, 4))]);
        writer = restart(writer, &folder);
    }
}

#[test]
fn a_bookmark_passes_a_gap_that_has_closed() {
    let (mut writer, mut other) = (impatient(&disk()), Writer::in_memory(keeping(9), 3, now()));
    add(&mut other, (1..=4).map(|it| (id(1, it), "audit")));
    // While message 3 is missing, the other node also sends message 4 again.
    for (sequence, count) in [(2, 2), (3, 0)] {
        add(&mut writer, [(id(1, sequence), "audit")]);
        writer.tick(now());
        writer.commit().unwrap();
        let (_, bookmark) = read(writer.log(), "audit", None, 9);
        assert_eq!(read(other.log(), "audit", Some(&bookmark), 9).0.len(), count);
    }
}

#[test]
fn a_notice_for_all_topics_narrows_when_a_member_names_the_topics() {
    let teller = teller(&disk());
    for (teller, expected) in [(Some(&teller), [true, true, false, false, true]), (None, [true; 5])]
    {
        let mut writer = impatient(&disk());
        give_up(&mut writer, range(2, 3), teller);
        assert_eq!(reports(&writer), expected);
        assert_eq!(read_all(writer.log(), "*")[..3], [Some(id(1, 1)), None, Some(id(1, 4))]);
    }
}

#[test]
fn a_notice_for_all_topics_spares_a_subscriber_that_has_its_messages() {
    let (writer, mut other) = (impatient(&disk()), Writer::in_memory(keeping(9), 3, now()));
    add(&mut other, (1..=4).map(|it| (id(1, it), "audit")));
    for (count, is_told) in [(2, true), (3, false)] {
        let (_, bookmark) = read(other.log(), "audit", None, count);
        assert_eq!(read(writer.log(), "audit", Some(&bookmark), 9).0.contains(&None), is_told);
    }
}

#[test]
fn the_notice_of_a_lost_history_ends_when_the_history_arrives() {
    let folder = disk();
    let mut writer = open(&folder, 2);
    let fields = Meaning::versioned("k", Version(1), None).encode();
    let value = Record::new("audit", TIME_MS, b"").with_fields(MEANINGS, &fields);
    let copy = previews::Step::Add(vec![(id(1, 2), value.clone())]);
    for step in [copy, previews::Step::Commit(vec![range(1, 2)]), previews::Step::Orphaned] {
        writer.carry_out_preview(step);
        writer.commit().unwrap();
    }
    writer = restart(writer, &folder);
    add(&mut writer, [(id(1, 1), "audit")]);
    assert_eq!(reports(&writer), [true; 5]);
    writer.add(id(1, 2), value, now().at);
    writer.commit().unwrap();
    assert_eq!(reports(&writer), [false; 5]);
    assert_eq!(reports(&restart(writer, &folder)), [false; 5]);
}

/// Two new nodes that never got the messages 1 to 4. They have the fifth, and may have restarted since.
fn successors(restarts: bool) -> [Writer; 2] {
    let teller = teller(&disk());
    [2, 3].map(|seed| {
        let folder = disk();
        let mut writer = open(&folder, seed);
        give_up(&mut writer, range(1, 4), Some(&teller));
        add(&mut writer, [(id(1, 5), "audit")]);
        if restarts {
            drop(writer);
            writer = open(&folder, seed);
        }
        writer
    })
}

#[test]
fn a_loss_is_reported_once_to_a_subscriber_that_changes_nodes() {
    for (restarts, is_from_start) in [(false, false), (false, true), (true, false), (true, true)] {
        let nodes = successors(restarts);
        let begin = if is_from_start { Begin::Start } else { Begin::Now };
        let mut first = cursor(nodes[0].log(), "beats", begin);
        assert_eq!(take(nodes[0].log(), &mut first, 1).len(), usize::from(is_from_start));
        assert!(!first.is_ahead());
        let mut bookmark = first.bookmark();
        for node in [1, 0, 0, 1] {
            let (items, next) = read(nodes[node].log(), "beats", Some(&bookmark), usize::MAX);
            assert_eq!(items, [], "after a restart: {restarts}, from the start: {is_from_start}");
            bookmark = next;
        }
    }
}

#[test]
fn the_position_of_a_notice_covers_its_loss_but_no_later_message() {
    let nodes = successors(false);
    let (items, bookmark) = read(nodes[0].log(), "*", None, 1);
    assert_eq!(items, [None]);
    assert_eq!(read(nodes[1].log(), "*", Some(&bookmark), usize::MAX).0, [Some(id(1, 5))]);
}

#[test]
fn a_position_does_not_cover_a_loss_while_an_earlier_message_is_on_its_way() {
    let (mut early, mut whole) = (open(&disk(), 2), open(&disk(), 3));
    add(&mut whole, [(id(1, 1), "audit")]);
    for writer in [&mut early, &mut whole] {
        give_up(writer, range(2, 4), None);
    }
    let (items, bookmark) = read(early.log(), "audit", None, usize::MAX);
    assert_eq!(items, [None]);
    assert_eq!(read(whole.log(), "audit", Some(&bookmark), 1).0, [Some(id(1, 1))]);
    add(&mut early, [(id(1, 1), "audit")]);
    let bookmark = read(early.log(), "audit", Some(&bookmark), usize::MAX).1;
    assert_eq!(read(whole.log(), "audit", Some(&bookmark), usize::MAX).0, []);
}

/// A notice stands for the one right before it, and for those beyond the limit.
#[test]
fn a_position_does_not_cover_a_loss_whose_notice_has_moved_behind_it() {
    let teller = teller(&disk());
    for (later, topic) in [(1, None), (NOTICES_MAX, Some("beats")), (NOTICES_MAX, Some("other"))] {
        let mut nodes = [2, 3].map(|seed| open(&disk(), seed));
        for writer in &mut nodes {
            add(writer, [(id(2, 1), "beats")]);
            give_up(writer, range(1, 4), Some(&teller));
        }
        for sequence in 1..=later as u64 {
            add(&mut nodes[0], topic.map(|topic| (id(2, sequence + 1), topic)));
            let lost = id(3, sequence);
            let mut attribution = Attribution::default();
            attribution.streams.insert(stream_of(lost));
            attribution.topics.named.entry("beats".into()).or_default().advance(lost);
            nodes[0].missed(Missed { rumors: digests_of([lost]), attribution }, Outlook::Never);
            nodes[0].commit().unwrap();
        }
        for max in 1..=3 {
            let (mut items, bookmark) = read(nodes[0].log(), "beats", None, max);
            items.extend(read(nodes[1].log(), "beats", Some(&bookmark), usize::MAX).0);
            assert!(items.contains(&None), "{later} later losses, {topic:?}: {items:?}");
        }
    }
}

#[test]
fn a_later_notice_does_not_make_a_subscriber_ahead_of_its_own_node() {
    let [mut writer, _] = successors(false);
    let bookmark = read(writer.log(), "beats", None, usize::MAX).1;
    add(&mut writer, [(id(2, 1), "beats")]);
    give_up(&mut writer, digests_of([id(3, 1)]).remove(0), None);
    assert!(!cursor(writer.log(), "beats", Begin::After(bookmark)).is_ahead());
}

#[test]
fn a_removed_topic_needs_no_note_at_a_node_that_never_had_its_messages() {
    let mut writer = open(&disk(), 2);
    give_up(&mut writer, range(1, 4), Some(&teller(&disk())));
    let removal = Meaning::Clear { upto: vec![id(1, 4)], version: Version(TIME_MS) };
    let record = Record::new("beats", TIME_MS, b"").with_fields(MEANINGS, &removal.encode());
    writer.add(id(1, 5), record, now().at);
    writer.commit().unwrap();
    writer.tick(now());
    finish(|| writer.compact().unwrap());
    assert_eq!(writer.note("removed beats"), None);
}
