use super::*;
use crate::format::packet::{Capacity, Custody, Headroom};
use crate::format::record::Record;
use crate::log::write::Writer;
use crate::log::write::tests::{TIME_MS, now};
use crate::model::guard::Guard;
use crate::model::retention::{Retention, Retentions};
use crate::model::time::Now;
use crate::node::departure::Departures;

fn id(sequence: u64) -> RumorId {
    RumorId { origin: NodeId(1), incarnation: 7, sequence }
}

fn three_messages() -> Writer {
    let mut writer = Writer::in_memory(Retentions::default(), 1, now());
    for sequence in 1..=3 {
        writer.add(id(sequence), Record::new("t", TIME_MS, b"m"), now().at);
    }
    writer.commit().unwrap();
    writer
}

fn leaving(writer: &Writer) -> HandOver {
    let departure = Departure::refusing_writes();
    Departures::default().begin(&departure, writer.log().arrived(), Custody::Disk);
    HandOver::new(writer.log().clone(), departure, HandOver::PATIENCE, now().at)
}

fn ask(peer: u64, sequences: &[u64]) -> HandOverStep {
    let ids = sequences.iter().copied().map(id).collect();
    HandOverStep::Ask { peer: NodeId(peer), ids, topics: Vec::new() }
}

/// The answer of a peer that stays, has a disk, and still awaits these messages.
fn lacks(sequences: &[u64]) -> Audited {
    Audited { awaited: sequences.iter().copied().map(id).collect(), ..has_removed(sequences) }
}

fn has_removed(sequences: &[u64]) -> Audited {
    let lacking = sequences.iter().copied().map(id).collect();
    Audited { lacking, custody: Custody::Disk, ..Audited::default() }
}

#[test]
fn peers_may_share_the_messages_but_must_confirm_them_twice() {
    let writer = three_messages();
    let mut hand_over = leaving(&writer);
    let peers = vec![NodeId(2), NodeId(3)];
    assert_eq!(hand_over.begin(peers.clone(), now().at), ask(2, &[1, 2, 3]));
    assert_eq!(hand_over.on_answer(Some(lacks(&[2])), now().at), ask(3, &[2]));
    assert_eq!(hand_over.on_answer(Some(lacks(&[])), now().at), HandOverStep::Recheck(SETTLES_IN));

    assert_eq!(hand_over.begin(peers, now().at), ask(2, &[1, 2, 3]));
    assert_eq!(hand_over.on_answer(Some(lacks(&[2])), now().at), ask(2, &[1, 2, 3]));
    assert_eq!(hand_over.on_answer(Some(lacks(&[2])), now().at), ask(3, &[2]));
    assert_eq!(hand_over.on_answer(Some(lacks(&[])), now().at), ask(3, &[2]));
    assert_eq!(hand_over.on_answer(Some(lacks(&[])), now().at), HandOverStep::Done);
}

#[test]
fn a_peer_that_was_frozen_between_the_passes_does_not_confirm_what_it_is_about_to_evict() {
    let writer = three_messages();
    let mut hand_over = leaving(&writer);
    for _pass in 0..2 {
        hand_over.begin(vec![NodeId(2)], now().at);
        assert_ne!(hand_over.on_answer(Some(lacks(&[])), now().at), HandOverStep::Done);
    }
    assert_eq!(hand_over.on_answer(Some(lacks(&[1, 2])), now().at), HandOverStep::Retry(PAUSE));
    assert_eq!(hand_over.missing(), Some(2));
}

#[test]
fn only_a_second_round_asks_all_members_of_a_large_cluster() {
    let writer = three_messages();
    let mut hand_over = leaving(&writer);
    for (last, missing) in [(4, None), (30, Some(1))] {
        let mut step = hand_over.begin((2..=30).map(NodeId).collect(), now().at);
        for peer in 2..=last {
            assert!(matches!(step, HandOverStep::Ask { peer: it, .. } if it == NodeId(peer)));
            step = hand_over.on_answer(Some(lacks(&[2])), now().at);
        }
        assert_eq!((step, hand_over.missing()), (HandOverStep::Retry(PAUSE), missing));
    }
}

#[test]
fn a_peer_that_falls_silent_at_any_question_gets_no_other_in_that_round() {
    let default = Retention { count: 2, ..Retention::default() };
    let mut writer = Writer::in_memory(Retentions { default, ..Retentions::default() }, 1, now());
    add(&mut writer, (0..4).map(|_| Record::new("t", TIME_MS, b"m")));
    // Each bit says whether one question gets an answer.
    for answers in 0..16 {
        let (mut hand_over, mut silent) = (leaving(&writer), Vec::new());
        let mut step = hand_over.begin(vec![NodeId(2), NodeId(3)], now().at);
        for number in 0..8 {
            let HandOverStep::Ask { peer, ref ids, .. } = step else { break };
            assert!(!silent.contains(&peer), "{answers:b}");
            let answer = Some(Audited { lacking: ids.clone(), ..lacks(&[]) });
            let answer = answer.filter(|_| answers >> number & 1 == 1);
            silent.extend(answer.is_none().then_some(peer));
            step = hand_over.on_answer(answer, now().at);
        }
        assert_eq!(step, HandOverStep::Retry(PAUSE), "{answers:b}");
    }
}

fn add(writer: &mut Writer, records: impl IntoIterator<Item = Record>) {
    for (sequence, record) in (1..).zip(records) {
        writer.add(id(sequence), record, now().at);
    }
    writer.commit().unwrap();
    writer.tick(now());
    writer.tick(now());
}

#[test]
fn silence_confirms_nothing_and_does_not_mean_that_messages_are_missing() {
    let writer = three_messages();
    let mut hand_over = leaving(&writer);
    assert_eq!(hand_over.begin(vec![NodeId(2)], now().at), ask(2, &[1, 2, 3]));
    assert_eq!(hand_over.on_answer(None, now().at), HandOverStep::Retry(PAUSE));
    assert_eq!(hand_over.missing(), None);
    assert_eq!(hand_over.begin(vec![NodeId(2)], now().at), ask(2, &[1, 2, 3]));
    assert_eq!(hand_over.on_answer(Some(lacks(&[1])), now().at), HandOverStep::Retry(PAUSE));
    assert_eq!(hand_over.missing(), Some(1));
    assert_eq!(hand_over.begin(vec![NodeId(2)], now().at), ask(2, &[1]));
}

#[test]
fn only_a_peer_that_stays_and_has_a_disk_confirms_the_messages_of_a_disk() {
    let writer = three_messages();
    for custody in [Custody::Leaving, Custody::Memory, Custody::Disk] {
        let mut hand_over = leaving(&writer);
        hand_over.begin(vec![NodeId(2)], now().at);
        let step = hand_over.on_answer(Some(Audited { custody, ..lacks(&[]) }), now().at);
        assert_eq!(step == HandOverStep::Recheck(SETTLES_IN), custody == Custody::Disk);
    }
}

#[test]
fn a_removal_counts_exactly_if_no_limit_of_the_peer_is_lower() {
    let writer = three_messages();
    let own = writer.log().capacity("t");
    for (limits, counts) in [
        (own, true),
        (Capacity { count: u64::MAX, ..own }, true),
        (Capacity { count: own.count - 1, ..own }, false),
        (Capacity { bytes: own.bytes - 1, ..own }, false),
        (Capacity { age_ms: own.age_ms - 1, ..own }, false),
        (Capacity { total: own.total - 1, ..own }, false),
    ] {
        let mut hand_over = leaving(&writer);
        hand_over.begin(vec![NodeId(2)], now().at);
        hand_over.on_answer(Some(has_removed(&[2])), now().at);
        let headrooms = vec![Headroom { limits, bytes: 1_000, oldest_ms: 0, full_room: None }];
        let answer = Audited { headrooms, ..lacks(&[]) };
        let step = hand_over.on_answer(Some(answer), now().at);
        assert_eq!(step == HandOverStep::Recheck(SETTLES_IN), counts, "{limits:?}");
    }
}

#[test]
fn a_removal_with_an_unknown_cause_counts_only_if_the_limits_would_repeat_it() {
    let writer = three_messages();
    let (limits, size) = (writer.log().capacity("t"), writer.log().size("t").1 / 3);
    // In the last case, the peer's topic is full of older messages, which its limits would remove first.
    for (bytes, oldest_ms, counts) in [(size - 1, 0, true), (size, 0, false), (0, 60_000, false)] {
        let mut hand_over = leaving(&writer);
        hand_over.begin(vec![NodeId(2)], now().at);
        let answer = Audited { unaccounted: vec![id(2)], ..has_removed(&[2]) };
        hand_over.on_answer(Some(answer), now().at);
        let headrooms = vec![Headroom { limits, bytes, oldest_ms, full_room: None }];
        let step = hand_over.on_answer(Some(Audited { headrooms, ..lacks(&[]) }), now().at);
        assert_eq!(step == HandOverStep::Recheck(SETTLES_IN), counts, "{bytes}, {oldest_ms}");
    }
}

#[test]
fn it_gives_up_only_when_the_remainder_has_not_shrunk_for_its_patience() {
    let mut writer = three_messages();
    let mut hand_over = leaving(&writer);
    let rounds: [(u64, &[u64]); 6] =
        [(19, &[1, 2, 3]), (30, &[2, 3]), (45, &[3]), (64, &[3]), (65, &[3]), (66, &[1, 3])];
    for (second, lacking) in rounds {
        let at = now().at + Duration::from_secs(second);
        hand_over.begin(vec![NodeId(2)], at);
        let step = hand_over.on_answer(Some(lacks(lacking)), at);
        assert_eq!(
            step,
            if second == 66 { HandOverStep::Stuck } else { HandOverStep::Retry(PAUSE) }
        );
        // The peer has the new messages of other publishers, which is no progress.
        writer.add(
            RumorId { origin: NodeId(second), ..id(1) },
            Record::new("t", TIME_MS, b"m"),
            at,
        );
    }
    assert_eq!(hand_over.missing(), Some(2), "the peer has since removed a message");
}

#[test]
fn messages_that_expire_at_the_leaving_node_are_progress() {
    let default = Retention { age: Duration::from_secs(60), ..Retention::default() };
    let mut writer = Writer::in_memory(Retentions { default, ..Retentions::default() }, 1, now());
    add(&mut writer, [50_000, 35_000, 0].map(|age_ms| Record::new("t", TIME_MS - age_ms, b"m")));
    let mut hand_over = leaving(&writer);
    for second in [0, 15, 30, 45, 46] {
        let time = Duration::from_secs(second);
        let now = Now { at: now().at + time, time: now().time + time };
        writer.tick(now);
        hand_over.begin(vec![NodeId(2)], now.at);
        let step = hand_over.on_answer(Some(lacks(&[1, 2, 3])), now.at);
        assert_eq!(step, HandOverStep::Retry(PAUSE), "after {second} s");
    }
}

/// The outcome and the seconds of a hand-over to one peer whose answers take `delay`.
fn leave_behind_a_queue(delay: Duration, sends_frames: bool) -> (HandOverStep, u64) {
    let (writer, departure) = (three_messages(), Departure::refusing_writes());
    let (mut departures, began) = (Departures::default(), now().at);
    departures.begin(&departure, 3, Custody::Disk);
    let mut hand_over = HandOver::new(writer.log().clone(), departure, HandOver::PATIENCE, began);
    let (mut at, mut step) = (began, HandOverStep::Retry(Duration::ZERO));
    let mut guard = Guard::default();
    loop {
        guard.step();
        step = match step {
            HandOverStep::Retry(pause) | HandOverStep::Recheck(pause) => {
                at += pause;
                hand_over.begin(vec![NodeId(2)], at)
            }
            HandOverStep::Ask { .. } => {
                departures.on_frame(NodeId(if sends_frames { 2 } else { 3 }));
                let wait = hand_over.answers_in();
                at += delay.min(wait);
                hand_over.on_answer((delay < wait).then(|| lacks(&[])), at)
            }
            end => return (end, (at - began).as_secs()),
        };
    }
}

#[test]
fn a_question_may_queue_for_minutes_while_the_peer_sends_frames() {
    for seconds in [1, 6, 21, 100, 540] {
        let (end, took) = leave_behind_a_queue(Duration::from_secs(seconds), true);
        assert!(end == HandOverStep::Done && took <= 5 * seconds, "{seconds} s: {end:?}, {took} s");
    }
    assert_eq!(leave_behind_a_queue(Duration::MAX, false), (HandOverStep::Stuck, 20));
    assert_eq!(leave_behind_a_queue(Duration::MAX, true), (HandOverStep::Stuck, 1_276));
}

#[test]
fn a_busy_link_prolongs_only_the_wait_for_its_own_peer() {
    let (writer, departure) = (three_messages(), Departure::refusing_writes());
    let (mut departures, began) = (Departures::default(), now().at);
    departures.begin(&departure, 3, Custody::Disk);
    let mut hand_over = HandOver::new(writer.log().clone(), departure, HandOver::PATIENCE, began);
    let (peers, at) = (vec![NodeId(2), NodeId(3)], began + HandOver::ANSWERS_IN);
    hand_over.begin(peers.clone(), began);
    departures.on_frame(NodeId(2));
    assert_eq!(hand_over.on_answer(None, at), ask(3, &[1, 2, 3]));
    assert_eq!(hand_over.answers_in(), HandOver::ANSWERS_IN);
    hand_over.on_answer(Some(lacks(&[1])), at);
    assert_eq!(hand_over.begin(peers, at), ask(3, &[1]));
    assert_eq!(hand_over.on_answer(Some(lacks(&[1])), at), ask(2, &[1]));
    assert_eq!(hand_over.answers_in(), 2 * HandOver::ANSWERS_IN);
}

#[test]
fn it_waits_for_the_messages_that_are_on_their_way_to_the_log() {
    let (mut writer, departure) = (three_messages(), Departure::refusing_writes());
    Departures::default().begin(&departure, 4, Custody::Disk);
    let mut hand_over =
        HandOver::new(writer.log().clone(), departure, HandOver::PATIENCE, now().at);
    assert_eq!(hand_over.begin(vec![NodeId(2)], now().at), HandOverStep::Retry(PAUSE));
    writer.add(id(4), Record::new("t", TIME_MS, b"m"), now().at);
    assert_eq!(hand_over.begin(vec![NodeId(2)], now().at), ask(2, &[1, 2, 3, 4]));
}
