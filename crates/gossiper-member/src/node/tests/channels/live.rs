//! A tail is complete or says that it isn't, has nothing from before the start, and doesn't wait for the history.

use std::mem;

use gossiper_core::StreamDigest;

use super::*;
use crate::format::attribution::Attribution;
use crate::log::write::commit::Task;
use crate::log::write::missed::Missed;
use crate::model::random::Random;
use crate::model::seeds::for_seeds;

/// Returns a pair that isn't connected, and whose second node has just started. It lacks 1 MB of history.
fn behind(ahead_s: i64) -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.skews_s[0] = ahead_s;
    cluster.say(0, "room", "old");
    cluster.publish(0, 0..100);
    cluster.say(0, "room", "old");
    cluster.write(0, "room", "OLD");
    cluster.run_for(SECOND / 10);
    cluster.crash(1);
    cluster
}

/// Lets the history stand still from now on. Only frames with few messages arrive.
fn stall_history(cluster: &mut Cluster) {
    cluster.loses = Box::new(
        |packet| matches!(packet, Packet::Frame { frame, .. } if frame.is_history() && !frame.rumors.is_empty()),
    );
}

#[test]
fn a_tail_gets_nothing_from_before_the_start_whatever_the_clocks_say() {
    for ahead_s in [0, 3_600, -3_600] {
        let mut cluster = behind(ahead_s);
        let tail = cluster.tail(1, 10 * LIFETIME);
        cluster.write(0, "room", "NEW");
        cluster.connect(0, 1);
        cluster.run_until(|cluster| cluster.history(1, "room").contains(&"NEW".into()));
        assert_eq!(cluster.take(&tail), ["NEW"], "{ahead_s}");
    }
}

#[test]
fn short_lived_messages_overtake_the_history_in_their_order() {
    let mut cluster = behind(0);
    let tail = cluster.tail(1, LIFETIME);
    // The link never carries these, so the node must fetch them.
    let mut said = Vec::from_iter((0..300).map(|number| number.to_string()));
    said.iter().for_each(|text| cluster.say(0, "room", text));
    cluster.publish(0, 0..20);
    stall_history(&mut cluster);
    cluster.connect(0, 1);
    cluster.run_for(SECOND / 2);
    cluster.say(0, "room", "live");
    said.push("live".into());
    cluster.run_until(|_| tail.end() == 301);
    assert_eq!(cluster.take(&tail), said);
    assert!(
        cluster.history(1, "logs").len() < 100 && !cluster.history(1, "room").contains(&"0".into())
    );

    cluster.loses = Box::new(|_| false);
    cluster.run_until(|cluster| cluster.history(1, "logs").len() == 120);
    cluster.run_for(SECOND);
    assert_eq!(cluster.history(1, "room")[3..], said, "the log has its own order");
    assert_eq!(cluster.take(&tail).len(), 20, "only the long-lived messages are left");
}

#[test]
fn a_publisher_that_waits_for_its_predecessor_delays_no_other_publisher() {
    for (waiting, other) in [(0, 1), (1, 0)] {
        let mut cluster = Cluster::new(3);
        let tail = cluster.tail(2, LIFETIME);
        cluster.run_for(SECOND / 10);
        cluster.say(waiting, "room", "missing");
        cluster.write(other, "logs", "missing");
        cluster.loses = Box::new(|packet| match packet {
            Packet::Frame { records, .. } => {
                records.iter().flatten().any(|it| it.payload() == "missing")
            }
            packet => matches!(packet, Packet::Copies(_)),
        });
        (0..2).for_each(|at| cluster.connect(at, 2));
        cluster.run_for(SECOND / 2);
        for (at, text) in [(waiting, "waits"), (other, "overtakes")] {
            cluster.say(at, "room", text);
            cluster.run_for(SECOND / 2);
        }
        assert_eq!(cluster.take(&tail), ["overtakes"]);
    }
}

#[test]
fn a_tail_that_begins_during_the_history_has_no_message_from_before_an_overtaking_one() {
    let mut cluster = behind(0);
    cluster.say(0, "room", "early");
    stall_history(&mut cluster);
    cluster.connect(0, 1);
    cluster.run_for(SECOND / 2);
    cluster.say(0, "room", "unheard");
    cluster.run_for(SECOND / 2);
    let tail = cluster.tail(1, LIFETIME);
    cluster.say(0, "room", "live");
    cluster.run_until(|_| tail.end() == 1);
    cluster.loses = Box::new(|_| false);
    cluster.run_until(|cluster| cluster.history(1, "room").contains(&"live".into()));
    assert_eq!(cluster.take(&tail), ["live"]);
}

#[test]
fn a_tail_learns_of_messages_that_have_expired_in_a_partition_and_of_nothing_else() {
    for (said, is_tail_older) in [(0, true), (5, true), (5, false)] {
        let mut cluster = Cluster::pair();
        cluster.run_for(SECOND);
        let older = cluster.tail(1, LIFETIME);
        cluster.disconnect(0, 1);
        (0..said).for_each(|_| cluster.say(0, "room", "gone"));
        cluster.run_for(GONE_AFTER);
        let newer = cluster.tail(1, LIFETIME);
        // The older tail is either the one to check, or closed.
        let older = is_tail_older.then_some(older);
        let tail = older.as_ref().unwrap_or(&newer);
        assert_eq!(cluster.take(tail), NOTHING, "an absent member is no loss");
        cluster.connect(0, 1);
        cluster.run_for(3 * SECOND);
        let is_lost = said > 0 && is_tail_older;
        assert_eq!(cluster.take(tail), ["lost *"][..is_lost.into()]);
        assert_eq!(cluster.hosts[1].log.too_old(), said);
    }
}

#[test]
fn a_limit_in_a_busy_topic_concerns_no_other_topic_of_an_old_tail() {
    let default = Retention { count: 2, ..Retention::default() };
    let mut cluster = Cluster::retaining(2, Retentions { default, ..Retentions::default() });
    cluster.connect(0, 1);
    let tail = cluster.tail(1, LIFETIME);
    cluster.run_for(2 * LIFETIME);
    cluster.write(0, "busy", "a");
    cluster.run_for(SECOND);
    assert_eq!(cluster.take(&tail), ["a"]);
    cluster.disconnect(0, 1);
    ["b", "c", "d"].into_iter().for_each(|text| cluster.write(0, "busy", text));
    cluster.run_for(2 * SECOND);
    cluster.connect(0, 1);
    cluster.run_for(3 * SECOND);
    assert_eq!(cluster.take(&tail), ["lost busy", "c", "d"]);
}

#[test]
fn a_limit_in_a_busy_topic_concerns_no_other_topic_if_the_publisher_has_only_set_keys_before() {
    let default = Retention { count: 2, ..Retention::default() };
    let mut cluster = Cluster::retaining(2, Retentions { default, ..Retentions::default() });
    cluster.connect(0, 1);
    let tail = cluster.tail(1, LIFETIME);
    cluster.run_for(2 * LIFETIME);
    cluster.set(0, "key", "value");
    cluster.run_for(SECOND);
    cluster.disconnect(0, 1);
    ["b", "c", "d"].into_iter().for_each(|text| cluster.write(0, "busy", text));
    cluster.run_for(2 * SECOND);
    cluster.connect(0, 1);
    cluster.run_for(3 * SECOND);
    assert_eq!(cluster.take(&tail), ["lost busy", "c", "d"]);
    assert_eq!(cluster.hosts[1].log.too_old(), 0);
}

#[test]
fn a_tail_learns_of_messages_that_have_expired_while_its_machine_was_paused() {
    for (paused_s, expected) in [(0, &["next"][..]), (70, &["lost *", "next"])] {
        let mut cluster = Cluster::pair();
        let tail = cluster.tail(1, LIFETIME);
        cluster.say(0, "room", "first");
        cluster.run_for(SECOND);
        assert_eq!(cluster.take(&tail), ["first"]);
        // The nodes share their steady clock. So this short life stands for a whole one that the paused node misses.
        cluster.disconnect(0, 1);
        cluster.publish_all(0, vec![cluster.short_lived(0, "room", "gone", SECOND / 10)]);
        cluster.run_for(3 * SECOND);
        cluster.skews_s[1] += paused_s;
        cluster.connect(0, 1);
        cluster.run_for(3 * SECOND);
        cluster.say(0, "room", "next");
        cluster.run_for(SECOND);
        assert_eq!(cluster.take(&tail), expected);
    }
}

#[test]
fn a_message_that_has_waited_for_its_node_follows_the_start_and_the_messages_before_it() {
    let mut cluster = behind(0);
    let (received, publisher) = (cluster.now.at, oneshot::channel().0);
    let records = vec![cluster.short_lived(0, "room", "waited", LIFETIME)];
    cluster.run_for(SECOND / 10);
    cluster.crash(1);
    let tail = cluster.tail(1, LIFETIME);
    cluster.run_for(3 * SECOND);
    cluster.say(0, "room", "fresh");
    stall_history(&mut cluster);
    cluster.connect(0, 1);
    cluster.run_for(SECOND / 2);
    cluster.pass(0, Input::PublishAll { records, received, publisher });
    cluster.run_until(|_| tail.end() == 2);
    let Taken::News(News { messages, .. }) = tail.take(cluster.now.at).0 else { unreachable!() };
    assert_eq!(Vec::from_iter(messages.iter().map(|it| it.record.payload())), ["fresh", "waited"]);
    assert!(messages[1].age > 3 * SECOND + SECOND / 2, "{:?}", messages[1].age);
}

#[test]
fn the_messages_of_a_restarted_publisher_overtake_the_history() {
    for has_said_any in [false, true] {
        let mut cluster = Cluster::new(2);
        // A fetch of a predecessor also brings some of the history, but not this much.
        cluster.publish(0, 0..400);
        cluster.run_for(SECOND / 10);
        cluster.crash(1);
        let tail = cluster.tail(1, LIFETIME);
        cluster.run_for(SECOND / 10);
        if has_said_any {
            cluster.say(0, "room", "before");
        }
        cluster.write(0, "logs", "LAST");
        cluster.crash(0);
        stall_history(&mut cluster);
        cluster.connect(0, 1);
        cluster.run_for(SECOND / 2);
        cluster.say(0, "room", "after");
        cluster.run_for(2 * SECOND);
        assert_eq!(cluster.take(&tail), ["before", "after"][usize::from(!has_said_any)..]);
        assert!(cluster.history(1, "logs").len() < 400);
    }
}

#[test]
fn a_long_partition_causes_one_notice_and_no_earlier_message_follows_it() {
    let mut cluster = Cluster::new(3);
    cluster.connect(0, 1);
    let (mut tail, mut got) = (cluster.tail(2, LIFETIME), Vec::new());
    for _ in 0..20 {
        (0..2).for_each(|at| cluster.say(at, "room", "stale"));
        cluster.run_for(SECOND);
    }
    cluster.disconnect(0, 1);
    cluster.connect(0, 2);
    for step in 0..1_000 {
        cluster.step();
        if step == 300 {
            cluster.connect(1, 2);
        }
        let news = cluster.take(&tail);
        if !news.is_empty() {
            // The subscribers reconnect.
            tail = cluster.tail(2, LIFETIME);
        }
        got.extend(news);
    }
    (0..2).for_each(|at| cluster.say(at, "room", "new"));
    cluster.run_for(SECOND);
    got.extend(cluster.take(&tail));
    assert_eq!(got, ["lost *", "new", "new"]);
    assert!(cluster.hosts[2].log.too_old() >= 20, "both publishers count");
}

#[test]
fn messages_that_are_skipped_and_later_given_up_cause_one_notice_and_count_once() {
    let mut cluster = Cluster::new(2);
    let (tail, origin) = (cluster.tail(1, LIFETIME), cluster.number(0));
    let missed = || {
        let rumors = vec![StreamDigest { origin, incarnation: 1, upto: 5, beyond: Vec::new() }];
        let attribution = Attribution { streams: [(origin, 1)].into(), ..Attribution::default() };
        Box::new(Missed { rumors, attribution })
    };
    for (task, notices) in [(Task::Skip(missed()), &["lost *"][..]), (Task::Missed(missed()), &[])]
    {
        cluster.run_for(2 * LIFETIME);
        cluster.hosts[1].node.cx.batch.tasks.push(task);
        cluster.pass(1, Input::Wakeup);
        assert_eq!(cluster.take(&tail), notices);
        assert_eq!(cluster.hosts[1].log.too_old(), 5);
    }
}

#[test]
fn no_message_from_before_a_gap_follows_the_notice_of_that_gap() {
    for expected in [
        &["lagged room", "other", "after"][..],
        &["lost room", "other", "after"],
        &["lost *", "after"],
    ] {
        let mut cluster = Cluster::new(2);
        let tail = cluster.tail(1, LIFETIME);
        cluster.run_for(2 * LIFETIME);
        cluster.say(1, "room", "before");
        cluster.say(1, "hall", "other");
        cluster.run_for(SECOND / 10);
        let record = cluster.short_lived(1, "room", "gap", SECOND);
        match expected[0] {
            // The message expires while it waits for the reader.
            "lagged room" => cluster.publish_all(1, vec![record]),
            // It has expired while it waited for its node.
            "lost room" => {
                let records = vec![record.at(record.time_ms() - 2_000)];
                let (received, publisher) = (cluster.now.at - 2 * SECOND, oneshot::channel().0);
                cluster.pass(1, Input::PublishAll { records, received, publisher });
            }
            // Messages never arrive, and no node knows their topics.
            _ => {
                let origin = cluster.number(0);
                let rumors =
                    vec![StreamDigest { origin, incarnation: 1, upto: 5, beyond: Vec::new() }];
                let attribution =
                    Attribution { streams: [(origin, 1)].into(), ..Attribution::default() };
                let task = Task::Skip(Box::new(Missed { rumors, attribution }));
                cluster.hosts[1].node.cx.batch.tasks.push(task);
                cluster.pass(1, Input::Wakeup);
            }
        }
        cluster.say(1, "room", "after");
        cluster.run_for(2 * SECOND);
        assert_eq!(cluster.take(&tail), expected);
    }
}

#[test]
fn no_held_message_from_between_two_gaps_follows_their_notice() {
    for is_short_lived in [false, true] {
        let default = Retention { count: 2, ..Retention::default() };
        let mut cluster = Cluster::retaining(2, Retentions { default, ..Retentions::default() });
        cluster.connect(0, 1);
        let tail = cluster.tail(1, LIFETIME);
        cluster.write(0, "hall", "first");
        cluster.run_for(SECOND);
        assert_eq!(cluster.take(&tail), ["first"]);
        cluster.loses = Box::new(|packet| {
            let Packet::Frame { records, .. } = packet else { return false };
            records.iter().flatten().any(|record| record.payload() == "lost")
        });
        let room = ["lost", "between", "lost", "after", "last"].map(|text| ("room", text));
        for (topic, text) in [&room[..2], &[("hall", "other")], &room[2..]].concat() {
            if is_short_lived {
                cluster.say(0, topic, text);
            } else {
                cluster.write(0, topic, text);
            }
            cluster.run_for(SECOND / 50);
        }
        cluster.run_until(|cluster| cluster.history(1, "room").contains(&"last".into()));
        assert_eq!(cluster.take(&tail), ["lost room", "other", "after", "last"]);
    }
}

/// The rule: between two notices, a tail has each publisher's short-lived messages in order and without a gap. It
/// ends with the last one, or with a notice.
#[test]
#[ignore = "a long simulation, which .ci/slow runs"]
fn slow_no_mix_of_faults_leaves_a_gap_without_a_notice() {
    let once_failing = [17_990_780_000_627, 17_990_780_001_123, 17_995_320_380_017];
    for_seeds((0..30).chain(once_failing), |seed| {
        let (mut random, mut cluster) = (Random(seed), Cluster::new(3));
        let mut draw = |count: u32| (random.bits() % count) as usize;
        // The subscriber's node may have a longer lifetime than the publishers. It learns theirs from any of their messages.
        let max_age = LIFETIME * [1, 100][seed as usize % 2];
        let subscribe = |cluster: &mut Cluster| {
            cluster.say(2, "lobby", "");
            cluster.tail(2, max_age)
        };
        let (mut tail, mut said, mut is_cut) = (subscribe(&mut cluster), [0; 2], [true; 2]);
        // The next message of each publisher, unless a notice has come since its last one.
        let mut next = [Some(0); 2];
        cluster.skews_s = vec![3_600, -3_600, 0];
        cluster.connect(0, 1);
        cluster.run_for(LIFETIME / 2);
        for step in 0..80 {
            let at = draw(2);
            match draw(12) {
                _ if step >= 76 => {
                    cluster.loses = Box::new(|_| false);
                    if mem::take(&mut is_cut[step % 2]) {
                        cluster.connect(step % 2, 2);
                    }
                    cluster.run_for(2 * LIFETIME);
                }
                0..4 => {
                    let text = format!("{at} {}", said[at]);
                    let records = [cluster.short_lived(at, "room", &text, LIFETIME)];
                    // It may have waited in a freeze. A host then gives the record the earlier time.
                    let waited = LIFETIME / 2 * u32::from(draw(4) == 0);
                    let time_ms = records[0].time_ms() - waited.as_millis() as u64;
                    let (records, received) =
                        (vec![records[0].at(time_ms)], cluster.now.at - waited);
                    let publisher = oneshot::channel().0;
                    cluster.pass(at, Input::PublishAll { records, received, publisher });
                    said[at] += 1;
                }
                4 => cluster.write(at, "logs", "long"),
                5 | 6 if mem::take(&mut is_cut[at]) => cluster.connect(at, 2),
                5 | 6 => {
                    is_cut[at] = true;
                    cluster.disconnect(at, 2);
                }
                7 => stall_history(&mut cluster),
                8 => cluster.loses = Box::new(|_| false),
                9 if draw(4) == 0 => {
                    // A reading of a clock takes time to arrive, which makes messages seem younger.
                    cluster.run_for(SECOND / 2);
                    cluster.crash(2);
                    (tail, is_cut, next) = (subscribe(&mut cluster), [true; 2], said.map(Some));
                }
                _ => cluster.run_for([SECOND / 50, SECOND, GONE_AFTER][draw(3)]),
            }
            for item in cluster.take(&tail) {
                match item.split_once(' ') {
                    Some(("lost" | "lagged", "*" | "room")) => next = [None; 2],
                    Some((at @ ("0" | "1"), number)) => {
                        let (at, number) = (usize::from(at == "1"), number.parse::<u32>().unwrap());
                        let expected = next[at].replace(number + 1);
                        assert!(
                            expected.is_none_or(|it| it == number),
                            "seed {seed}: {item} for {expected:?}"
                        );
                    }
                    _ => {}
                }
            }
        }
        assert!(
            iter::zip(next, said).all(|(next, said)| next.is_none_or(|it| it == said)),
            "seed {seed}"
        );
    });
}
