//! Short-lived messages, the live tail, and the census.

use std::collections::BTreeMap;
use std::iter;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::cluster::Cluster;
use crate::format::attribution::ATTRIBUTED_TOPICS_MAX;
use crate::format::census::{Census, Kind, NAMES_MAX, Tally, Wanted};
use crate::format::meaning::Draft;
use crate::format::packet::Packet;
use crate::format::record::{Lifetime, Record, ShortLived};
use crate::log::write::reorder::PATIENCE;
use crate::log::{Affected, Begin, News, Tail, Taken};
use crate::model::numbers::Position;
use crate::model::retention::{Retention, Retentions};
use crate::model::selection::Selection;
use crate::node::{Input, Subscribers};

mod live;

const LIFETIME: Duration = Duration::from_secs(10);
/// By then, every node has removed a message.
const GONE_AFTER: Duration = Duration::from_secs(13);
const SECOND: Duration = Duration::from_secs(1);
const NOTHING: [&str; 0] = [];

impl Cluster {
    fn pair() -> Self {
        let mut cluster = Self::new(2);
        cluster.connect(0, 1);
        cluster
    }

    fn tail(&self, at: usize, max_age: Duration) -> Tail {
        self.hosts[at].log.tail(max_age, self.now.at)
    }

    fn short_lived(&self, at: usize, topic: &str, text: &str, lifetime: Duration) -> Record {
        let lifetime = Lifetime::new(lifetime);
        let fields = ShortLived { lifetime, channel: None, is_sharded: false, author: None };
        Record::short_lived(topic, self.now_of(at).wall().0 as u64, text.as_bytes(), fields)
    }

    fn publish_all(&mut self, at: usize, records: Vec<Record>) {
        let (received, publisher) = (self.now.at, oneshot::channel().0);
        self.pass(at, Input::PublishAll { records, received, publisher });
    }

    /// Publishes a short-lived message.
    fn say(&mut self, at: usize, topic: &str, text: &str) {
        self.publish_all(at, vec![self.short_lived(at, topic, text, LIFETIME)]);
    }

    /// Publishes an ordinary message.
    fn write(&mut self, at: usize, topic: &str, text: &str) {
        let record = Record::new(topic, self.now_of(at).wall().0 as u64, text.as_bytes());
        self.publish_all(at, vec![record]);
    }

    /// Uses each of these channels once.
    fn say_in_each(&mut self, at: usize, channels: Range<usize>) {
        let record = |number| self.short_lived(at, &format!("c.{number}"), "", LIFETIME);
        self.publish_all(at, channels.map(record).collect());
    }

    fn topics(&self, at: usize) -> Vec<String> {
        let next = |after: Option<&str>| self.hosts[at].log.next_topic(after, self.now.at);
        let topics = iter::successors(next(None), |last| next(Some(&last.name)));
        topics.map(|topic| topic.name.to_string()).collect()
    }

    /// Writes a notice as its cause and its topic, or `*` for all topics.
    fn take(&self, tail: &Tail) -> Vec<String> {
        let Taken::News(News { lost, lagged, messages }) = tail.take(self.now.at).0 else {
            return Vec::new();
        };
        let mut all = Vec::new();
        for (cause, affected) in [("lost", lost), ("lagged", lagged)] {
            match affected {
                Affected::Topics(topics) => {
                    all.extend(topics.iter().map(|it| format!("{cause} {it}")))
                }
                Affected::Crowd(..) => all.push(format!("{cause} many")),
                Affected::All => all.push(format!("{cause} *")),
            }
        }
        all.extend(messages.iter().map(|it| String::from_utf8_lossy(&it.record.payload()).into()));
        all
    }

    /// Returns a pair whose second node misses the frames with the message `lost`, and a tail of that node.
    fn losing_one() -> (Self, Tail) {
        let mut cluster = Self::pair();
        cluster.loses = Box::new(|packet| {
            let Packet::Frame { records, .. } = packet else { return false };
            records.iter().flatten().any(|record| record.payload() == "lost")
        });
        cluster.run_for(SECOND);
        let tail = cluster.tail(1, LIFETIME);
        cluster.write(0, "logs", "lost");
        cluster.run_for(SECOND);
        (cluster, tail)
    }
}

/// Writes each notice of a loss as `!`.
fn marked(items: Vec<String>) -> Vec<String> {
    items.into_iter().map(|it| if it.starts_with("Truncated") { "!".into() } else { it }).collect()
}

fn everything() -> Selection {
    Selection::parse(&[">".into()]).unwrap()
}

#[test]
fn only_the_short_lived_messages_of_a_topic_expire_and_no_subscriber_hears_of_it() {
    let mut cluster = Cluster::pair();
    let mut late = cluster.follow(1, everything(), Begin::Now);
    cluster.say(0, "room", "a");
    cluster.write(0, "room", "B");
    cluster.publish_all(0, vec![cluster.short_lived(0, "room", "c", 3 * LIFETIME)]);
    cluster.say(0, "room", "d");
    cluster.say(0, "other", "e");
    cluster.run_for(LIFETIME - SECOND);
    assert_eq!(cluster.history(1, "room"), ["a", "B", "c", "d"]);
    cluster.run_for(GONE_AFTER - LIFETIME + SECOND);
    assert_eq!(late.read(), ["B", "c"]);
    for _ in 0..2 {
        for at in 0..2 {
            assert_eq!(cluster.history(at, "room"), ["B", "c"]);
            assert_eq!(cluster.history(at, "other"), NOTHING);
            assert_eq!(cluster.topics(at), ["room"]);
            cluster.crash(at);
        }
    }
    cluster.run_for(2 * LIFETIME);
    assert_eq!(cluster.history(0, "room"), ["B"], "a restart keeps the lifetime");
}

#[test]
fn short_lived_messages_have_a_budget_of_their_own() {
    let default = Retention { count: 2, ..Retention::default() };
    let mut cluster = Cluster::retaining(1, Retentions { default, ..Retentions::default() });
    cluster.write(0, "room", "A");
    cluster.write(0, "room", "B");
    for text in ["c", "d", "e"] {
        cluster.say(0, "room", text);
    }
    cluster.run_for(2 * SECOND);
    for _ in 0..2 {
        assert_eq!(marked(cluster.history(0, "room")), ["!", "A", "B", "d", "e"]);
        cluster.crash(0);
    }
}

#[test]
fn a_peer_reports_what_a_limit_has_removed_before_the_end_of_its_life() {
    let default = Retention { count: 2, ..Retention::default() };
    let mut cluster = Cluster::retaining(2, Retentions { default, ..Retentions::default() });
    cluster.introduce(0, 1);
    for (topic, text) in [("busy", "a"), ("busy", "b"), ("busy", "c"), ("quiet", "d")] {
        cluster.say(0, topic, text);
    }
    cluster.run_for(2 * SECOND);
    let tail = cluster.tail(1, LIFETIME);
    cluster.connect(0, 1);
    cluster.run_until(|cluster| !cluster.history(1, "quiet").is_empty());
    assert_eq!(cluster.take(&tail), ["lost busy", "b", "c", "d"]);
    assert_eq!(marked(cluster.history(1, "busy")), ["!", "b", "c"]);
    assert_eq!(cluster.history(1, "quiet"), ["d"]);

    // A subscriber that has passed the notice gets no other when the rest expires.
    let mut subscriber = cluster.subscribe(0, "busy", Begin::Start);
    assert_eq!(marked(subscriber.read()), ["!", "b", "c"]);
    cluster.say(0, "busy", "e");
    cluster.run_for(GONE_AFTER);
    assert_eq!(subscriber.read(), NOTHING);
    assert_eq!(cluster.topics(0), NOTHING);
}

#[test]
fn the_total_limit_evicts_short_lived_messages_first() {
    let retentions = Retentions { total: Some(25_000), ..Retentions::default() };
    let mut cluster = Cluster::retaining(1, retentions);
    cluster.publish(0, 0..1);
    for number in 1..4 {
        cluster.say(0, "logs", &format!("{number:<10000}"));
    }
    cluster.run_for(2 * SECOND);
    assert_eq!(marked(cluster.history(0, "logs")), ["!", "0", "3"]);
}

#[test]
fn many_channels_take_only_their_share_of_the_total_limit_from_a_topic() {
    let retentions = Retentions { total: Some(102_000), ..Retentions::default() };
    let mut cluster = Cluster::retaining(1, retentions);
    cluster.publish(0, 0..10);
    for number in 0..200 {
        cluster.say(0, &format!("c.{number}"), &"x".repeat(1_000));
    }
    cluster.say(0, "quiet", "a");
    cluster.run_for(2 * SECOND);
    assert_eq!(marked(cluster.history(0, "logs"))[..2], ["!", "1"]);
    assert_eq!(cluster.history(0, "quiet"), ["a"]);
    assert_eq!(cluster.topics(0).len(), 2 + 10, "a tenth holds ten of the others");
}

#[test]
fn a_topic_forgets_evicted_messages_after_their_lives_unless_it_has_lost_others() {
    let default = Retention { count: 1, ..Retention::default() };
    let mut cluster = Cluster::retaining(1, Retentions { default, ..Retentions::default() });
    // Small letters are short-lived.
    let topics = [("only", "ab"), ("intact", "Abc"), ("before", "ABcd"), ("after", "abCD")];
    for step in 0..4 {
        for (topic, letters) in topics {
            match letters.get(step..=step) {
                Some(text) if text == text.to_lowercase() => cluster.say(0, topic, text),
                Some(text) => cluster.write(0, topic, text),
                None => {}
            }
        }
        cluster.run_for(2 * SECOND);
    }
    assert_eq!(marked(cluster.history(0, "only")), ["!", "b"]);
    cluster.run_for(GONE_AFTER);
    for _ in 0..2 {
        assert_eq!(cluster.history(0, "only"), NOTHING);
        assert_eq!(cluster.history(0, "intact"), ["A"]);
        for topic in ["before", "after"] {
            assert!(marked(cluster.history(0, topic)).contains(&"!".into()), "{topic}");
        }
        cluster.crash(0);
    }
}

#[test]
fn a_removal_of_the_topic_covers_short_lived_messages() {
    let mut cluster = Cluster::pair();
    cluster.say(0, "room", "a");
    cluster.run_for(SECOND);
    for meaning in cluster.hosts[1].log.clearing("room", cluster.now.wall()) {
        cluster.change(1, "room", meaning, "");
    }
    cluster.say(0, "room", "b");
    cluster.run_for(2 * SECOND);
    for at in [0, 1, 0] {
        let history = cluster.history(at, "room");
        assert!(history[0].starts_with("Truncated") && history[1..] == ["b"], "{history:?}");
        cluster.crash(at);
    }
}

#[test]
fn a_node_that_has_missed_many_channels_reports_no_loss_in_any_topic() {
    let mut cluster = Cluster::new(3);
    cluster.connect(0, 1);
    cluster.run_for(SECOND);
    cluster.disconnect(0, 1);
    let mut waiting = cluster.follow(1, everything(), Begin::Now);
    let tail = cluster.tail(1, LIFETIME);
    for (number, text) in ["A", "B", "C"].into_iter().enumerate() {
        let each = ATTRIBUTED_TOPICS_MAX / 2;
        cluster.say_in_each(0, number * each..(number + 1) * each);
        cluster.say(0, "room", "gone");
        cluster.write(0, "room", text);
    }
    cluster.run_for(GONE_AFTER);
    cluster.crash(0);
    // The last node is new, and has only the word of one that never had the messages.
    for at in [1, 2] {
        cluster.connect(at - 1, at);
        cluster.run_until(|cluster| cluster.history(at, "room").len() >= 3);
        assert_eq!(cluster.follow(at, everything(), Begin::Start).read(), ["A", "B", "C"]);
        assert_eq!(cluster.topics(at), ["room"]);
    }
    assert_eq!(waiting.read(), ["A", "B", "C"]);
    assert_eq!(cluster.take(&tail), ["lost *"], "only the tail is for live traffic");
}

#[test]
fn a_bookmark_covers_short_lived_messages_that_its_node_has_forgotten() {
    let mut cluster = Cluster::pair();
    cluster.say(0, "room", "a");
    let mut subscriber = cluster.subscribe(0, "room", Begin::Start);
    assert_eq!(subscriber.read(), ["a"]);
    cluster.run_for(SECOND);
    // Only the first node goes on.
    cluster.disconnect(0, 1);
    cluster.advance(GONE_AFTER);
    cluster.pass(0, Input::Wakeup);
    assert_eq!((cluster.history(0, "room").len(), cluster.history(1, "room").len()), (0, 1));
    let again = cluster.subscribe(0, "room", Begin::After(subscriber.bookmark())).bookmark();
    assert_eq!(cluster.subscribe(1, "room", Begin::After(again)).read(), NOTHING);
}

#[test]
fn a_tail_has_the_messages_of_all_topics_in_order_and_nothing_else() {
    let mut cluster = Cluster::new(2);
    cluster.say(0, "room", "before");
    let tails = [0, 1].map(|at| cluster.tail(at, LIFETIME));
    for at in 0..2 {
        cluster.change(at, "orders", Draft::request("once", b"order"), "order");
    }
    cluster.say(0, "room", "a");
    cluster.set(0, "key", "value");
    cluster.write(0, "\0own", "internal");
    cluster.write(0, "logs", "B");
    for meaning in cluster.hosts[0].log.clearing("flags", cluster.now.wall()) {
        cluster.change(0, "flags", meaning, "");
    }
    cluster.say(0, "room", "c");
    cluster.connect(0, 1);
    cluster.run_for(3 * SECOND);
    assert_eq!(cluster.take(&tails[0]), ["order", "a", "B", "c"]);
    // The last message has overtaken one that was still hidden.
    assert_eq!(cluster.take(&tails[1]), ["lost flags", "order", "before", "a", "c", "B"]);
    assert_eq!(tails.map(|tail| tail.end()), [4, 5]);
}

#[test]
fn after_a_partition_a_tail_gets_only_what_is_young_whatever_the_clocks_say() {
    for ahead_s in [0, 3_600, -3_600] {
        let mut cluster = Cluster::new(2);
        cluster.skews_s[0] = ahead_s;
        let tail = cluster.tail(1, LIFETIME);
        cluster.write(0, "room", "OLD");
        cluster.publish_all(0, vec![cluster.short_lived(0, "room", "old", 3 * LIFETIME)]);
        cluster.run_for(LIFETIME - 2 * SECOND);
        cluster.write(0, "room", "YOUNG");
        cluster.say(0, "room", "young");
        cluster.run_for(3 * SECOND);
        cluster.connect(0, 1);
        cluster.run_until(|cluster| cluster.history(1, "room").len() == 4);
        assert_eq!(cluster.take(&tail), ["lost room", "YOUNG", "young"], "{ahead_s}");

        cluster.skews_s[0] -= 7_200;
        cluster.say(0, "room", "after a jump");
        cluster.run_for(SECOND);
        assert_eq!(cluster.take(&tail), ["after a jump"], "{ahead_s}");
        assert_eq!(cluster.hosts[1].log.too_old(), 0);
    }
}

#[test]
fn a_message_that_arrives_after_its_lifetime_is_counted_and_never_shown() {
    let mut cluster = Cluster::pair();
    cluster.run_for(SECOND);
    let tail = cluster.tail(1, 3 * LIFETIME);
    cluster.say(0, "room", "first");
    cluster.run_for(SECOND);
    assert_eq!(cluster.take(&tail), ["first"]);
    cluster.say(0, "late", "held up on the wire");
    cluster.pass(0, Input::Wakeup);
    cluster.advance(LIFETIME);
    cluster.run_until(|cluster| cluster.hosts[1].log.too_old() == 1);
    assert_eq!(cluster.take(&tail), ["lost late"]);
    assert_eq!(cluster.history(1, "late"), NOTHING);
}

#[test]
fn a_slow_reader_of_a_tail_learns_that_it_has_missed_messages() {
    let mut cluster = Cluster::new(1);
    let tail = cluster.tail(0, LIFETIME);
    cluster.say(0, "room", "a");
    cluster.run_for(LIFETIME);
    cluster.say(0, "room", "b");
    assert_eq!(cluster.take(&tail), ["lagged room", "b"]);

    cluster.publish(0, 0..150);
    let rest = cluster.take(&tail);
    assert!(rest[0] == "lagged *" && rest.len() < 100 && rest[rest.len() - 1].starts_with("149"));
}

#[test]
fn a_tail_reports_a_message_that_never_comes_before_the_later_ones() {
    let (mut cluster, tail) = Cluster::losing_one();
    cluster.write(0, "room", "a");
    cluster.run_for(PATIENCE - 5 * SECOND);
    cluster.write(0, "room", "b");
    cluster.run_for(SECOND);
    assert_eq!(cluster.take(&tail), NOTHING);
    cluster.run_until(|cluster| !cluster.history(1, "logs").is_empty());
    cluster.write(0, "room", "c");
    cluster.run_for(SECOND);
    assert_eq!(cluster.take(&tail), ["lost *", "c"], "the notice stands for all earlier messages");
}

#[test]
fn a_tail_reports_the_topics_whose_messages_have_expired_behind_a_missing_one() {
    let (mut cluster, tail) = Cluster::losing_one();
    cluster.write(0, "room", "a");
    cluster.run_for(LIFETIME + SECOND);
    assert!(cluster.hosts[1].log.hides_any(Position::END));
    cluster.write(0, "other", "b");
    cluster.loses = Box::new(|_| false);
    cluster.run_until(|cluster| !cluster.history(1, "other").is_empty());
    assert_eq!(cluster.take(&tail), ["lost logs", "lost room", "b"]);
}

#[test]
fn a_message_ages_from_the_time_at_which_its_host_has_received_it() {
    let mut cluster = Cluster::pair();
    let tails = [0, 1].map(|at| cluster.tail(at, LIFETIME));
    let (received, publisher) = (cluster.now.at, oneshot::channel().0);
    let records = vec![cluster.short_lived(0, "room", "old", 2 * LIFETIME)];
    cluster.run_for(LIFETIME);
    cluster.pass(0, Input::PublishAll { records, received, publisher });
    cluster.say(0, "room", "new");
    cluster.run_for(SECOND);
    assert_eq!(tails.map(|tail| cluster.take(&tail)), [["lost room", "new"]; 2]);
}

/// Each channel whose name is a number below this has one subscriber.
struct Numbers(usize);

impl Subscribers for Numbers {
    fn count(&self, kind: Kind, name: &[u8]) -> u64 {
        self.names(kind, None, usize::MAX).iter().filter(|it| *it == name).count() as u64
    }

    fn names(&self, _: Kind, _: Option<&[u8]>, max: usize) -> Vec<Bytes> {
        (0..self.0).take(max).map(|number| number.to_string().into()).collect()
    }
}

#[test]
fn each_member_answers_a_census_and_writes_nothing() {
    let mut cluster = Cluster::new(3);
    cluster.connect(0, 1);
    cluster.connect(0, 2);
    cluster.pass(0, Input::Subscribers(Arc::new(Numbers(1))));
    cluster.pass(1, Input::Subscribers(Arc::new(Numbers(NAMES_MAX + 1))));
    cluster.run_for(3 * SECOND);
    let mut ask = |wanted| {
        let (tallies, mut answers) = mpsc::unbounded_channel();
        cluster.pass(0, Input::Census { census: Census { kind: Kind::Channel, wanted }, tallies });
        cluster.run_until(|_| answers.len() == 3);
        assert!(cluster.hosts.iter().all(|host| host.log.end().1.0 == 0));
        let mut answers = BTreeMap::from_iter(iter::from_fn(|| answers.try_recv().ok()));
        [0, 1, 2].map(|at| answers.remove(&cluster.number(at)).unwrap())
    };
    let counts = [[1, 0], [1, 1], [0, 0]].map(|counts| Tally::Counts(counts.into()));
    assert_eq!(ask(Wanted::Counts(vec!["0".into(), "1".into()])), counts);
    let names = [Tally::Names(vec!["0".into()]), Tally::TooMany, Tally::Names(Vec::new())];
    assert_eq!(ask(Wanted::Names { glob: None }), names);
}
