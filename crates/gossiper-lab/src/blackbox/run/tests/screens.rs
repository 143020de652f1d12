//! A screen names the cause of a failure, and not another cause with the same symptom.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::AtomicBool;

use super::evidence::{says, screen};
use super::*;
use crate::challenge::Challenge;
use crate::in_memory::{self, Program};

/// A node takes this long for a line.
const HANDLER: Duration = Duration::from_millis(25);
const ROUND: Duration = Duration::from_millis(1600);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Design {
    /// Resends all unacknowledged values whenever a `broadcast` arrives, even from a peer.
    RetriesOnBroadcasts,
    /// Resends them after four lines' time, and acknowledges only new values, so that its peers' retries never end.
    IgnoresCopies,
    /// Resends them after each line's time, and stops reading its input after 8 s.
    HangsWithATimer,
    /// Sends its clients' values in rounds, and may confirm them only then.
    Rounds { confirms_late: bool },
}

struct Node {
    design: Design,
    memory: Memory,
    inbox: VecDeque<Value>,
    pending: BTreeMap<u64, (String, Value)>,
    batch: Vec<Value>,
    next_tick: Instant,
    next_round: Instant,
}

impl Node {
    fn handle(&mut self, message: &Value) -> Vec<(String, Value)> {
        let (src, body) = (message["src"].as_str().unwrap(), &message["body"]);
        let kind = body["type"].as_str().unwrap();
        if kind == "broadcast_ok" {
            self.pending.remove(&body["in_reply_to"].as_u64().unwrap());
            return Vec::new();
        } else if kind == "update" {
            let values = body["messages"].as_array().unwrap();
            self.memory.values.extend(values.iter().filter_map(Value::as_i64));
            return Vec::new();
        } else if kind != "broadcast" {
            return straight(&mut self.memory, src, body);
        }
        let value = body["message"].as_i64().unwrap();
        let is_new = self.memory.values.insert(value);
        let mut sent = vec![(src.to_owned(), reply(body, "broadcast_ok"))];
        sent.retain(|_| is_new || self.design != Design::IgnoresCopies);
        if let Design::Rounds { confirms_late } = self.design {
            self.batch.push(json!(value));
            let late = sent.extract_if(.., |_| confirms_late);
            self.memory.held.extend(late.map(|answer| (self.next_round, answer)));
            return sent;
        }
        for (peer, place) in self.memory.peers.iter().zip(1..).filter(|_| is_new) {
            let id = 1000 + 10 * value as u64 + place;
            let push = json!({"type": "broadcast", "message": value, "msg_id": id});
            self.pending.insert(id, (peer.clone(), push));
        }
        if self.design == Design::RetriesOnBroadcasts {
            sent.extend(self.pending.values().cloned());
        }
        sent
    }
}

impl Program for Node {
    fn on_line(&mut self, now: Instant, line: &[u8], _: &mut Vec<u8>) {
        if self.design != Design::HangsWithATimer || now < Instant(8_000_000_000) {
            self.inbox.push_back(serde_json::from_slice(line).unwrap());
        }
        // Only a slow handler keeps a storm small.
        if !matches!(self.design, Design::RetriesOnBroadcasts | Design::IgnoresCopies) {
            self.next_tick = now;
        }
    }

    fn on_wakeup(&mut self, now: Instant, out: &mut Vec<u8>) {
        self.next_tick = now + HANDLER;
        let mut sent = self.inbox.pop_front().map_or(Vec::new(), |it| self.handle(&it));
        if self.next_round <= now {
            self.next_round = now + ROUND;
            if let Design::Rounds { .. } = self.design {
                let update = json!({"type": "update", "messages": std::mem::take(&mut self.batch)});
                sent.extend(self.memory.peers.iter().map(|peer| (peer.clone(), update.clone())));
                sent.extend(self.memory.held.drain(..).map(|(_, answer)| answer));
            } else if self.design != Design::RetriesOnBroadcasts {
                let lines = if self.design == Design::IgnoresCopies { 4 } else { 1 };
                self.next_round = now + lines * HANDLER;
                sent.extend(self.pending.values().cloned());
            }
        }
        for (dest, body) in sent {
            let message = json!({"src": self.memory.name, "dest": dest, "body": body});
            out.extend(format!("{message}\n").bytes());
        }
    }

    fn next_wakeup(&self) -> Option<Instant> {
        Some(self.next_tick)
    }
}

fn finish(config: RunConfig, design: Design) -> (Results, Files) {
    let start = |_, _| {
        let (memory, inbox, pending, batch, next_tick, next_round) = Default::default();
        Node { design, memory, inbox, pending, batch, next_tick, next_round }
    };
    let run = Run::new(config, Box::new(io::sink())).unwrap();
    let hosted = in_memory::play(run, start, &AtomicBool::new(false), &mut |_| {});
    let challenge = Some((Challenge::EfficientII, Vec::new()));
    hosted.run.finish(About { challenge, ..About::default() })
}

#[test]
fn a_storm_is_no_hang_and_a_hang_with_a_timer_is_no_storm() {
    let cut = r#"[{"at_ms":0,"start":"partition","shape":"one","side":[0]},{"at_ms":10000,"stop":"all"}]"#;
    let config = RunConfig {
        latency: Latency::default(),
        rate_hz: 8.0,
        time_limit: Duration::from_secs(12),
        quiet: Some(Duration::from_secs(3)),
        faults: plan(3, cut),
        ..config(3)
    };
    for design in [Design::RetriesOnBroadcasts, Design::IgnoresCopies] {
        let storm = screen(&finish(config.clone(), design));
        assert!(says(&storm, "flood the network") && !says(&storm, "deadlock"), "{storm}");
        assert!(says(&storm, "from a timer that pauses"), "{storm}");
        assert!(says(&storm, "copy 2") && says(&storm, "brought no new value"), "{storm}");
    }
    let finished = finish(config, Design::HangsWithATimer);
    let hang = screen(&finished);
    assert!(finished.0.figures.net.servers.messages > 20_000, "{:?}", finished.0.figures.net);
    assert!(says(&hang, "deadlock") && !says(&hang, "flood"), "{hang}");
}

#[test]
fn clients_that_wait_for_their_confirmations_are_named() {
    let config = RunConfig { rate_hz: 100.0, probes: false, ..config(30) };
    let late = screen(&finish(config.clone(), Design::Rounds { confirms_late: true }));
    assert!(says(&late, "operations instead of about 2000"), "{late}");
    assert!(says(&late, "`broadcast` at once") && !says(&late, "To save messages"), "{late}");
    let few = RunConfig { rate_hz: 20.0, ..config };
    let early = screen(&finish(few, Design::Rounds { confirms_late: false }));
    assert!(says(&early, "To save messages") && !says(&early, "client"), "{early}");
}

/// Has no timer: it gossips when a client broadcasts, just before it stores the new value.
fn gossips_before_it_stores(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
    if let Some(values) = body["all"].as_array() {
        memory.values.extend(values.iter().filter_map(Value::as_i64));
        return Vec::new();
    }
    let gossip = json!({"type": "gossip", "all": memory.values});
    let mut sent = straight(memory, src, body);
    sent.iter_mut().filter(|(dest, _)| dest != src).for_each(|(_, push)| *push = gossip.clone());
    sent
}

#[test]
fn a_node_whose_last_message_just_misses_a_value_is_told_to_add_a_timer() {
    // Among many nodes, a link has only one or two batches. A slow machine delays each reaction.
    for (nodes, stall_ms) in [(3, 0), (10, 0), (3, 40)] {
        for seed in 1..=4 {
            let latency = Latency::default();
            let config = RunConfig { seed, rate_hz: 2.0, probes: false, latency, ..config(nodes) };
            let mut cluster = Cluster::new(config, gossips_before_it_stores);
            cluster.carry_out(Instant::START);
            while let Some(due) = cluster.run.next_event() {
                let due = due.max(cluster.run.now);
                cluster.run.advance(due);
                let late = due + Duration::from_millis(stall_ms);
                cluster.run.stalls_mut().on_host(due..late);
                cluster.carry_out(late);
            }
            let screen = screen(&cluster.run.finish(About::default()));
            assert!(
                says(&screen, "from a timer too"),
                "{nodes} nodes, {stall_ms} ms, seed {seed}:\n{screen}"
            );
        }
    }
}

/// No node sends n2 a value, apart from n2 itself.
fn forgets_n2(memory: &mut Memory, src: &str, body: &Value) -> Vec<(String, Value)> {
    let is_new = body["message"].as_i64().is_some_and(|value| !memory.values.contains(&value));
    let mut sent = straight(memory, src, body);
    sent.retain(|(dest, _)| dest.starts_with('c'));
    let peers = memory.peers.iter().filter(|peer| *peer != "n2").chain([&memory.name]);
    let push = json!({"type": "broadcast", "message": body["message"]});
    sent.extend(peers.filter(|_| is_new).map(|peer| (peer.clone(), push.clone())));
    sent
}

#[test]
fn messages_to_itself_do_not_hide_a_forgotten_node() {
    let mut cluster = Cluster::new(config(4), forgets_n2);
    cluster.play_until(Instant(u64::MAX));
    let screen = screen(&cluster.run.finish(About::default()));
    assert!(says(&screen, "No other node ever sent n2 a value"), "{screen}");
}

#[test]
fn a_log_line_about_another_value_or_a_read_is_not_quoted() {
    for (line, is_quoted) in [
        ("stored value 0", false),
        ("handling read from c9", false),
        ("12:00:01 the queue overflows", true),
        ("cannot send value 0", true),
    ] {
        let mut cluster = Cluster::new(config(4), forgets_n2);
        while let Some(now) = cluster.run.next_event() {
            cluster.run.advance(now);
            cluster.carry_out(now);
            (0..4).for_each(|node| cluster.run.on_stderr(node, line));
        }
        let screen = screen(&cluster.run.finish(About::default()));
        assert_eq!(screen.contains(line), is_quoted, "{screen}");
    }
}
