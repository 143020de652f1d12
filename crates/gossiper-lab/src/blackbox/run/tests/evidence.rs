//! Each mistake of a node gets a screen that shows that mistake, in any format of messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;

use super::*;
use crate::challenge::Challenge;
use crate::in_memory::{self, Program};

/// The one way in which a node differs from a sound star with acknowledgements and retries.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    NeverRetries,
    GivesUp,
    RetriesOnRequests,
    QuadruplesItsTimeout,
    BacksOffWithJitter,
    PausesForLong,
    AckClearsThePeer,
    AckClearsTheValue,
    KeepsThreeValues,
    WaitsForFullBatches,
    FlushesOnRequests,
    SendsOneValuePerSecond,
    NeverRelays,
    LimitsTheHops,
    SkipsAPeer,
    SendsAllCopiesToOnePeer,
    IgnoresPeers,
    IgnoresLowerValues,
    IgnoresKnownIds,
    ReadsAMissingField,
    ForgetsOldValues,
    ReadsTakeTheValues,
    Deadlocks,
    RetriesEarly,
    IgnoresAcks,
    SendsBack,
    SendsEmptyBatches,
    SendsAllValuesOnReads,
    ServesPeersInTurn,
    ShowsValuesLate,
    BlocksUntilTheAnswer,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Format {
    /// Replies have an `in_reply_to`.
    Rpc,
    /// Messages have a counter beside nested values, and acknowledgements echo the values.
    Echo,
    /// The same, but the type of an acknowledgement has no word such as "ack" or "ok".
    Unnamed,
    /// Values are shifted out of their range.
    Opaque,
}

struct Node {
    mistake: Mistake,
    format: Format,
    memory: Memory,
    /// For each peer and value, the tries so far, and when the next try is due.
    pending: BTreeMap<(String, i64), (u32, Instant)>,
    batches: Vec<Vec<i64>>,
    next_tick: Instant,
    last_flush: Instant,
    known_ids: BTreeSet<u64>,
    /// A copy of the values, which is renewed every 4 s.
    shown: BTreeSet<i64>,
}

impl Node {
    fn send(&self, dest: &str, body: &Value, out: &mut Vec<u8>) {
        out.extend(
            format!("{}\n", json!({"src": self.memory.name, "dest": dest, "body": body})).bytes(),
        );
    }

    /// Stores a value that has traveled so many hops.
    fn learn(&mut self, value: i64, src: &str, hops: u64) {
        let Memory { values, peers, now, .. } = &mut self.memory;
        let is_ignored = match self.mistake {
            Mistake::IgnoresPeers => true,
            Mistake::IgnoresLowerValues => values.last() > Some(&value),
            _ => false,
        };
        if is_ignored && src.starts_with('n') || !values.insert(value) {
            return;
        }
        if self.mistake == Mistake::ForgetsOldValues && values.len() > 10 {
            values.pop_first();
        }
        match self.mistake {
            Mistake::NeverRelays | Mistake::ReadsAMissingField if hops > 0 => return,
            Mistake::LimitsTheHops if hops > 1 => return,
            _ => {}
        }
        for peer in peers.iter().filter(|it| *it != src || self.mistake == Mistake::SendsBack) {
            self.pending.insert((peer.clone(), value), (0, *now));
            let oldest = self.pending.keys().filter(|it| it.0 == *peer).nth_back(3).cloned();
            if let Some(oldest) = oldest.filter(|_| self.mistake == Mistake::KeepsThreeValues) {
                self.pending.remove(&oldest);
            }
        }
    }

    /// Sends the values that are due. They have traveled so many `hops`.
    fn flush(&mut self, may_retry: bool, hops: u64, out: &mut Vec<u8>) {
        let (mistake, now) = (self.mistake, self.memory.now);
        let is_paced =
            [Mistake::FlushesOnRequests, Mistake::SendsOneValuePerSecond].contains(&mistake);
        if is_paced && now < self.last_flush + Duration::from_secs(1) {
            return;
        }
        self.last_flush = now;
        let size_max = if mistake == Mistake::SendsOneValuePerSecond { 1 } else { usize::MAX };
        let tries_max = match mistake {
            _ if !may_retry => 1,
            Mistake::NeverRetries | Mistake::SendsAllCopiesToOnePeer => 1,
            Mistake::GivesUp => 3,
            Mistake::IgnoresAcks => 6,
            _ => u32::MAX,
        };
        let size_min = match mistake {
            Mistake::WaitsForFullBatches => 4,
            Mistake::SendsEmptyBatches if may_retry => 0,
            _ => 1,
        };
        for peer in self.memory.peers.clone() {
            // Such a node waits for each answer, and then sleeps.
            let turn = now.0 / 900_000_000 % 4;
            if mistake == Mistake::ServesPeersInTurn
                && self.memory.name == "n0"
                && peer != format!("n{turn}")
            {
                continue;
            }
            let due = self
                .pending
                .iter_mut()
                .filter(|(key, it)| key.0 == peer && it.0 < tries_max && it.1 <= now);
            let due: Vec<_> = due.take(size_max).collect();
            if due.len() < size_min {
                continue;
            }
            let values: Vec<i64> = due.iter().map(|it| it.0.1).collect();
            for ((_, value), (tries, next)) in due {
                let ms = match mistake {
                    Mistake::RetriesEarly => 100,
                    Mistake::QuadruplesItsTimeout => 250 << (2 * *tries),
                    Mistake::BacksOffWithJitter => {
                        (100 << (2 * *tries)) * (6 + (*value as u64 + u64::from(*tries)) % 9) / 2
                    }
                    Mistake::PausesForLong if *tries == 1 => 30_000,
                    Mistake::AckClearsThePeer => 2000,
                    _ => 500,
                };
                (*tries, *next) = (*tries + 1, now + Duration::from_millis(ms));
            }
            let id = self.batches.len() + 1;
            let shifted: Vec<i64> = values.iter().map(|it| it + 1000).collect();
            let mut body = match self.format {
                Format::Rpc => json!({"type": "share", "msg_id": id, "values": values}),
                Format::Echo | Format::Unnamed => {
                    json!({"type": "share", "n": id % 20, "data": {"values": values}})
                }
                Format::Opaque => json!({"type": "share", "msg_id": id, "values": shifted}),
            };
            if mistake == Mistake::LimitsTheHops {
                body["hops"] = json!(hops + 1);
            }
            self.batches.push(values);
            let last = self.memory.peers.last();
            let last = last.filter(|_| mistake == Mistake::SendsAllCopiesToOnePeer);
            self.send(last.unwrap_or(&peer), &body, out);
        }
    }
}

impl Program for Node {
    fn on_line(&mut self, now: Instant, line: &[u8], out: &mut Vec<u8>) {
        if self.mistake == Mistake::Deadlocks && self.memory.values.len() > 4 {
            return;
        }
        self.memory.now = now;
        let message: Value = serde_json::from_slice(line).unwrap();
        let (src, body) = (message["src"].as_str().unwrap(), &message["body"]);
        let kind = body["type"].as_str().unwrap();
        if self.mistake == Mistake::BlocksUntilTheAnswer
            && !self.pending.is_empty()
            && kind != "share_ok"
        {
            return;
        }
        let values = body.get("data").unwrap_or(body)["values"].clone();
        let values: Vec<i64> = serde_json::from_value(values).unwrap_or_default();
        let hops = body["hops"].as_u64().unwrap_or(u64::from(kind == "share"));
        let mut answer = reply(body, &format!("{kind}_ok"));
        match kind {
            "init" => {
                let Memory { name, peers, .. } = &mut self.memory;
                *name = body["node_id"].as_str().unwrap().into();
                *peers = serde_json::from_value(body["node_ids"].clone()).unwrap();
                let number = |name: &str| name[1..].parse::<u8>().unwrap();
                peers.retain(|peer| match self.mistake {
                    Mistake::SendsAllCopiesToOnePeer => peer != name,
                    Mistake::LimitsTheHops => number(peer).abs_diff(number(name)) == 1,
                    _ => (peer == "n0") != (name == "n0"),
                });
                peers.retain(|it| it != "n2" || self.mistake != Mistake::SkipsAPeer);
            }
            "topology" => {}
            "read" if self.mistake == Mistake::ReadsTakeTheValues => {
                answer["messages"] = json!(std::mem::take(&mut self.memory.values))
            }
            "read" if self.mistake == Mistake::ShowsValuesLate => {
                answer["messages"] = json!(self.shown)
            }
            "read" => {
                answer["messages"] = json!(self.memory.values);
                for peer in self
                    .memory
                    .peers
                    .iter()
                    .filter(|_| self.mistake == Mistake::SendsAllValuesOnReads)
                {
                    self.pending.extend(
                        self.memory.values.iter().map(|&value| ((peer.clone(), value), (0, now))),
                    );
                }
            }
            "broadcast" => self.learn(body["message"].as_i64().unwrap(), src, 0),
            "share" => {
                let stored = match self.mistake {
                    Mistake::IgnoresKnownIds
                        if !self.known_ids.insert(body["msg_id"].as_u64().unwrap()) =>
                    {
                        &[][..]
                    }
                    Mistake::ReadsAMissingField => &[0],
                    _ => &values,
                };
                stored.iter().for_each(|value| self.learn(value % 1000, src, hops));
                match self.format {
                    Format::Echo => answer = json!({"type": "ack", "values": values}),
                    Format::Unnamed => answer = json!({"type": "got", "values": values}),
                    Format::Rpc | Format::Opaque => {}
                }
            }
            _ => {
                let values = body["in_reply_to"]
                    .as_u64()
                    .map_or(&values, |id| &self.batches[id as usize - 1]);
                return self.pending.retain(|(peer, value), _| match self.mistake {
                    Mistake::IgnoresAcks => true,
                    Mistake::AckClearsThePeer => peer != src,
                    Mistake::AckClearsTheValue => !values.contains(value),
                    _ => peer != src || !values.contains(value),
                });
            }
        }
        self.send(src, &answer, out);
        if self.mistake != Mistake::FlushesOnRequests || kind == "broadcast" {
            self.flush(
                self.mistake == Mistake::RetriesOnRequests && kind == "broadcast",
                hops,
                out,
            );
        }
    }

    fn on_wakeup(&mut self, now: Instant, out: &mut Vec<u8>) {
        (self.memory.now, self.next_tick) = (now, now + Duration::from_millis(50));
        if now.0.is_multiple_of(4_000_000_000) {
            self.shown.clone_from(&self.memory.values);
        }
        if ![Mistake::FlushesOnRequests, Mistake::BlocksUntilTheAnswer].contains(&self.mistake) {
            self.flush(self.mistake != Mistake::RetriesOnRequests, 0, out);
        }
    }

    fn next_wakeup(&self) -> Option<Instant> {
        Some(self.next_tick)
    }
}

/// A run of four nodes for 8 s, in which n1 is cut off between two times.
fn run(cut_ms: Option<(u64, u64)>) -> Run {
    let faults = cut_ms.map_or("[]".to_owned(), |(from, to)| {
        json!([{"at_ms": from, "start": "partition", "shape": "one", "side": [1]}, {"at_ms": to, "stop": "all"}]).to_string()
    });
    let config = RunConfig {
        latency: Latency { mean_ms: 2, distribution: Distribution::Constant },
        rate_hz: 12.0,
        time_limit: Duration::from_secs(8),
        quiet: Some(QUIET),
        faults: plan(4, &faults),
        probes: false,
        ..config(4)
    };
    Run::new(config, Box::new(io::sink())).unwrap()
}

/// A short run with so many nodes that even a star misses the limit on messages.
fn crowded_run() -> Run {
    let config = RunConfig {
        latency: Latency { mean_ms: 100, distribution: Distribution::Constant },
        rate_hz: 20.0,
        time_limit: Duration::from_secs(1),
        quiet: Some(Duration::from_secs(1)),
        concurrency: 2,
        probes: false,
        ..config(30)
    };
    Run::new(config, Box::new(io::sink())).unwrap()
}

/// Plays a run, and holds it against challenge 3e.
fn finish(run: Run, mistake: Mistake, format: Format) -> (Results, Files) {
    let start = |_, _| {
        let (memory, pending, batches, known_ids, shown) = Default::default();
        let [next_tick, last_flush] = [Instant::START; 2];
        Node { mistake, format, memory, pending, batches, next_tick, last_flush, known_ids, shown }
    };
    let hosted = in_memory::play(run, start, &AtomicBool::new(false), &mut |_| {});
    let challenge = Some((Challenge::EfficientII, Vec::new()));
    hosted.run.finish(About { challenge, ..About::default() })
}

/// The failure without colors. Also checks that every budget of rows is kept, with the same last row.
pub(super) fn screen((results, files): &(Results, Files)) -> String {
    let plain = |rows| {
        let text = format!("m{}", files.failure(results, rows));
        text.split('\u{1b}').map(|it| it.split_once('m').unwrap().1).collect::<String>()
    };
    let whole = plain(20);
    for rows in [4, 9, 14, 20] {
        let text = plain(rows);
        let height: usize = text.lines().map(|it| it.chars().count().div_ceil(100).max(1)).sum();
        assert!(height <= rows, "{rows} rows:\n{text}");
        assert_eq!(text.lines().last(), whole.lines().last());
    }
    whole
}

pub(super) fn says(screen: &str, words: &str) -> bool {
    screen.split_whitespace().collect::<Vec<_>>().join(" ").contains(words)
}

#[test]
fn each_way_to_lose_a_value_gets_its_own_fact_and_no_other() {
    let (early, late) = (Some((0, 6000)), Some((1000, 8000)));
    let cases = [
        (Mistake::NeverRetries, early, "No node ever sent a value twice"),
        (Mistake::GivesUp, early, "got exactly 3 tries"),
        (Mistake::RetriesOnRequests, late, "resend only when a request arrives"),
        (Mistake::QuadruplesItsTimeout, late, "pauses between the tries grew"),
        (Mistake::AckClearsThePeer, early, "acknowledged another message"),
        (Mistake::AckClearsTheValue, early, "no other peer had acknowledged"),
        (Mistake::KeepsThreeValues, early, "had sent 3 newer values"),
        (Mistake::WaitsForFullBatches, None, "fewer than 4 values"),
        (Mistake::FlushesOnRequests, None, "left only at moments when a request arrived"),
        (Mistake::SendsOneValuePerSecond, None, "still working off earlier values"),
        (Mistake::NeverRelays, None, "send only their own clients' values"),
        (Mistake::LimitsTheHops, None, "No value traveled more than 2 hops"),
        (Mistake::SkipsAPeer, None, "No node ever sent n2 a value"),
        (Mistake::SendsAllCopiesToOnePeer, None, "to one peer several times"),
        (Mistake::IgnoresPeers, None, "reads show none of them"),
        (Mistake::IgnoresLowerValues, early, "arrived after a higher value"),
        (Mistake::IgnoresKnownIds, None, "a `msg_id` that the node had seen"),
        (Mistake::ReadsAMissingField, None, "Only value 0 was stored"),
        (Mistake::ForgetsOldValues, None, "at most 10 in one read"),
        (Mistake::ReadsTakeTheValues, None, "in exactly one read"),
        (Mistake::Deadlocks, None, "no answer"),
    ];
    for format in [Format::Rpc, Format::Echo, Format::Unnamed] {
        // Only requests have a `msg_id`.
        let has_format = |mistake| mistake != Mistake::IgnoresKnownIds || format == Format::Rpc;
        for (mistake, cut, _) in cases.into_iter().filter(|case| has_format(case.0)) {
            let screen = screen(&finish(run(cut), mistake, format));
            let told: Vec<_> =
                cases.iter().filter(|it| says(&screen, it.2)).map(|it| it.0).collect();
            assert_eq!(told, [mistake], "{format:?}:\n{screen}");
        }
    }
}

#[test]
fn a_node_whose_next_try_is_still_due_is_never_said_to_have_stopped() {
    for mistake in
        [Mistake::QuadruplesItsTimeout, Mistake::BacksOffWithJitter, Mistake::PausesForLong]
    {
        let screen = screen(&finish(run(Some((1000, 8000))), mistake, Format::Rpc));
        assert!(says(&screen, "last tried to send") && says(&screen, "never pause"), "{screen}");
        assert!(!says(&screen, "stopped") && !says(&screen, "give"), "{screen}");
    }
}

#[test]
fn a_wrong_line_is_shown_and_only_a_wrong_answer_follows_a_request() {
    let cases: [(Behavior, &[&str]); 3] = [
        (
            |memory, src, body| {
                let mut sent = straight(memory, src, body);
                let fields = sent[0].1.as_object_mut().unwrap();
                let values = fields.remove("messages");
                fields.extend(values.map(|it| ("values".to_owned(), it)));
                sent
            },
            &["c2 -> n0 read", "n0 -> c2 read_ok values=["],
        ),
        (
            |memory, src, body| match body["type"] == "broadcast" {
                true => vec![(src.to_owned(), json!({"type": "broadcast_ok", "msg_id": 77}))],
                false => straight(memory, src, body),
            },
            &["c2 -> n0 broadcast", "n0 -> c2 broadcast_ok msg_id=77 wrong"],
        ),
        (
            |memory, src, body| {
                let mut sent = straight(memory, src, body);
                sent.extend((body["type"] == "broadcast").then(|| ("n9".to_owned(), body.clone())));
                sent
            },
            &["n0 -> n9 broadcast message=0"],
        ),
    ];
    for (behavior, rows) in cases {
        let mut cluster = Cluster::new(RunConfig { concurrency: 1, ..config(1) }, behavior);
        cluster.play_until(Instant(u64::MAX));
        let screen = screen(&cluster.run.finish(About::default()));
        let shown = screen.lines().zip(rows).filter(|(line, row)| says(line, row));
        assert_eq!(shown.count(), rows.len(), "{screen}");
    }
}

#[test]
fn copies_for_several_peers_do_not_hide_a_missing_relay() {
    let mut cluster = Cluster::new(RunConfig { rate_hz: 1.0, ..config(4) }, |memory, src, body| {
        let mut sent = straight(memory, src, body);
        sent.retain(|(dest, _)| Some(dest) != memory.peers.last());
        sent.extend(sent.clone().into_iter().filter(|(dest, _)| dest.starts_with('n')));
        sent
    });
    cluster.play_until(Instant(u64::MAX));
    let screen = screen(&cluster.run.finish(About::default()));
    assert!(says(&screen, "didn't send it") && !says(&screen, "copies"), "{screen}");
}

#[test]
fn the_last_try_stands_between_the_faults_and_gives_the_headline_its_time() {
    let screen = screen(&finish(run(Some((0, 6000))), Mistake::GivesUp, Format::Rpc));
    let at = |words| -> f64 {
        let row = screen.lines().find(|it| it.contains(words)).expect(&screen);
        row.split_whitespace().next().unwrap().parse().unwrap()
    };
    let times =
        ["a partition cuts", "try 2", "try 3, the last", "partition ends", "it is on"].map(at);
    assert!(times.is_sorted(), "{screen}");
    let seconds = (6000.0 - times[2]) / 1000.0;
    assert!(
        screen.ends_with(&format!(" to n0 {seconds:.1} s before the partition ended.")),
        "{screen}"
    );
}

#[test]
fn the_parts_of_the_messages_add_up_and_a_star_is_never_told_to_be_a_tree() {
    for (mistake, words) in [
        (Mistake::RetriesEarly, "but an answer needs 200 ms"),
        (Mistake::IgnoresAcks, "even after the answer"),
        (Mistake::SendsBack, "100 % of the needless copies go straight back"),
        (Mistake::SendsEmptyBatches, "`share` without any value"),
        (Mistake::NeverRetries, "in a message of its own"),
    ] {
        let formats = if mistake == Mistake::RetriesEarly { 4 } else { 2 };
        for format in
            [Format::Echo, Format::Unnamed, Format::Rpc, Format::Opaque].into_iter().take(formats)
        {
            let finished = finish(crowded_run(), mistake, format);
            let screen = screen(&finished);

            let words = if format == Format::Opaque { "don't show all values" } else { words };
            assert!(
                says(&screen, words) && says(&screen, "form a star") && !says(&screen, "tree"),
                "{screen}"
            );
            let rows = screen.lines().skip_while(|it| !it.ends_with("of which"));
            let tenths =
                rows.map_while(|it| it.split_whitespace().next()?.replace('.', "").parse().ok());
            let tenths: Vec<f64> = tenths.collect();
            let per_op = finished.0.figures.net.servers.msgs_per_op.unwrap();
            assert_eq!(
                [tenths[0], tenths[1..].iter().sum()],
                [(per_op * 10.0).round(); 2],
                "{screen}"
            );
        }
    }
}

#[test]
fn the_messages_of_a_timer_are_called_a_round() {
    let screen = screen(&finish(run(None), Mistake::SendsOneValuePerSecond, Format::Rpc));
    assert!(says(&screen, "A busy node sends a round of 3 messages every 1.0 s."), "{screen}");
}

#[test]
fn waste_delays_and_hangs_show_what_the_rows_alone_do_not() {
    let run = |nodes, rate_hz| {
        let latency = Latency { mean_ms: 100, distribution: Distribution::Constant };
        let config =
            RunConfig { latency, rate_hz, time_limit: Duration::from_secs(4), ..config(nodes) };
        // The only client of a large star asks its hub.
        let (probes, concurrency) = if nodes > 4 { (false, 1) } else { (true, nodes) };
        Run::new(RunConfig { probes, concurrency, ..config }, Box::new(io::sink())).unwrap()
    };
    for (mistake, run, fact) in [
        (Mistake::SendsAllValuesOnReads, run(30, 10.0), "directly follow a client's `read`"),
        (Mistake::ServesPeersInTurn, run(4, 10.0), "to another peer first"),
        (Mistake::ShowsValuesLate, run(4, 10.0), "but reads showed it everywhere only at"),
        (
            Mistake::BlocksUntilTheAnswer,
            run(4, 50.0),
            "each sent the other a request, and neither answered",
        ),
    ] {
        let screen = screen(&finish(run, mistake, Format::Rpc));
        assert!(says(&screen, fact), "{mistake:?}:\n{screen}");
    }
}

#[test]
fn a_value_that_cannot_be_followed_gets_the_known_rows_and_no_advice() {
    let mut large = run(Some((0, 6000)));
    large.transcript.bytes_left = 60_000;
    for (run, format, why) in [
        (run(Some((0, 6000))), Format::Opaque, "don't show all values"),
        (large, Format::Rpc, "too large to follow"),
    ] {
        let screen = screen(&finish(run, Mistake::GivesUp, format));
        assert!(says(&screen, why) && says(&screen, "a partition cuts"), "{screen}");
        assert!(!says(&screen, "last tried") && !says(&screen, "Send a value"), "{screen}");
    }
}
