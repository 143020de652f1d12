//! Comparisons of nodes in memory, in virtual time: every figure counted by hand.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;

use gossiper_core::Instant;
use serde_json::{Value, json};

use super::*;
use crate::in_memory::{self, Program};

const NODES: usize = 6;
const CALM: Setting = Setting { nodes: NODES, loss: 0.0, partition_ms: 0 };
const SPLIT: Setting = Setting { partition_ms: 3000, ..CALM };

/// Makes the reply to a peer's `push` or `sync` from that message's body and the node's values.
type Answer = fn(&Value, &BTreeSet<u64>) -> Value;

/// A node that pushes along the topology, or sends all its values to all peers in rounds. It never
/// answers `topology` or `gossip_round`.
#[derive(Clone, Default)]
struct Node {
    pushes: bool,
    /// Whether it leaves a client's `broadcast` unanswered.
    is_rude: bool,
    interval: Option<Duration>,
    answer: Option<Answer>,
    name: Value,
    peers: Vec<Value>,
    neighbors: Vec<Value>,
    values: BTreeSet<u64>,
    rounds: u32,
}

impl Node {
    fn send(&self, dest: &Value, body: Value, out: &mut Vec<u8>) {
        out.extend(format!("{}\n", json!({"src": self.name, "dest": dest, "body": body})).bytes());
    }

    fn round(&self, out: &mut Vec<u8>) {
        for peer in self.peers.iter().filter(|&peer| *peer != self.name) {
            self.send(peer, json!({"type": "sync", "messages": self.values}), out);
        }
    }
}

impl Program for Node {
    fn on_line(&mut self, _: Instant, line: &[u8], out: &mut Vec<u8>) {
        let message: Value = serde_json::from_slice(line).unwrap();
        let (src, body) = (&message["src"], &message["body"]);
        let list = |list: &Value| list.as_array().unwrap().clone();
        let kind = body["type"].as_str().unwrap();
        let mut reply = json!({"type": format!("{kind}_ok"), "in_reply_to": body["msg_id"]});
        match kind {
            "init" => (self.name, self.peers) = (body["node_id"].clone(), list(&body["node_ids"])),
            "read" => reply["messages"] = json!(self.values),
            "broadcast" | "push" => {
                let is_new = self.values.insert(body["message"].as_u64().unwrap());
                if is_new && self.pushes {
                    for neighbor in self.neighbors.iter().filter(|&it| it != src) {
                        self.send(
                            neighbor,
                            json!({"type": "push", "message": body["message"]}),
                            out,
                        );
                    }
                }
            }
            "topology" => self.neighbors = list(&body["topology"][self.name.as_str().unwrap()]),
            "gossip_round" => self.round(out),
            "sync" | "sync_ok" => {
                self.values.extend(list(&body["messages"]).iter().filter_map(Value::as_u64));
            }
            "letters" => {
                let letters = body["text"].as_str().unwrap().bytes();
                self.values.extend(letters.map(|letter| u64::from(letter - b'a')));
            }
            _ => {}
        }
        if let Some(answer) = self.answer.filter(|_| matches!(kind, "push" | "sync")) {
            self.send(src, answer(body, &self.values), out);
        }
        if matches!(kind, "init" | "read") || kind == "broadcast" && !self.is_rude {
            self.send(src, reply, out);
        }
    }

    fn on_wakeup(&mut self, _: Instant, out: &mut Vec<u8>) {
        self.rounds += 1;
        self.round(out);
    }

    fn next_wakeup(&self) -> Option<Instant> {
        Some(Instant::START + self.interval? * (self.rounds + 1))
    }
}

fn design() -> Design {
    Design {
        values: NODES as u32,
        time_limit: Duration::from_millis(8100),
        latency_ms: 50,
        topology: Some(Topology::Line),
        drive: Vec::new(),
        every: Duration::from_secs(1),
    }
}

fn tree() -> Node {
    Node { pushes: true, ..Node::default() }
}

fn gossip(interval_ms: u64) -> Node {
    Node { interval: Some(Duration::from_millis(interval_ms)), ..Node::default() }
}

fn play(design: &Design, setting: Setting, node: &Node, seed: u64) -> Result<Measurement, String> {
    let run = design.run(&setting, seed).unwrap();
    let hosted = in_memory::play(run, |_, _| node.clone(), &AtomicBool::new(false), &mut |_| {});
    measure(hosted.run, Vec::new())
}

fn row(design: &Design, setting: Setting, node: &Node) -> Row {
    let play = |seed| play(design, setting, node, seed);
    let mut comparison = Comparison::new(design, 3, String::new());
    comparison.add(setting, "node", &[1, 2, 3].map(play));
    let row = comparison.cases.remove(0).rows.remove(0);
    assert_eq!((row.runs, &*row.problems), (3, &[][..]));
    assert!(row.coverage.median.is_sorted() && row.coverage.median[0] >= 1.0 / NODES as f64);
    assert_eq!(row.coverage.median.last(), Some(&row.reached.unwrap().median));
    row
}

fn always(figure: f64) -> Option<Spread> {
    Some(Spread { min: figure, median: figure, max: figure })
}

#[test]
fn a_line_takes_one_message_per_link_and_one_latency_per_hop() {
    let row = row(&design(), CALM, &tree());
    assert_eq!((row.reached, row.complete), (always(1.0), always(1.0)));
    // The farthest node is 5, 4, 3, 3, 4, and 5 hops away from the origins.
    assert_eq!(row.hops, always(4.0));
    let ms = |spread: Option<Spread>| spread.map(|it| (it.min.round(), it.max.round()));
    assert_eq!((ms(row.time_ms), ms(row.slowest_ms)), (Some((200.0, 200.0)), Some((250.0, 250.0))));
    assert_eq!((row.messages_per_value, row.rounds), (always(5.0), None));
}

#[test]
fn a_tree_does_not_recover_from_a_partition_and_gossip_does() {
    let tree = row(&design(), SPLIT, &tree());
    assert!(tree.reached.unwrap().max <= 0.5, "{tree:?}");
    assert_eq!((tree.complete, tree.time_ms), (always(0.0), always(f64::INFINITY)));
    assert_eq!(serde_json::to_value(tree.time_ms).unwrap()["median"], Value::Null);
    let gossip = row(&design(), SPLIT, &gossip(400));
    assert_eq!(gossip.complete, always(1.0));
    assert!(gossip.time_ms.unwrap().min > 3000.0 - gossip.load_ms, "{gossip:?}");
}

#[test]
fn the_interval_is_found_and_trades_messages_for_time() {
    let [fast, slow] = [200, 2000].map(|interval_ms| row(&design(), CALM, &gossip(interval_ms)));
    assert_eq!((fast.round_ms, slow.round_ms), (always(200.0), always(2000.0)));
    // In each of 40 or 4 rounds, each of the 6 nodes sends 5 messages. There are 6 values.
    assert_eq!(fast.fanout, always(5.0));
    assert_eq!((fast.messages_per_value, slow.messages_per_value), (always(200.0), always(20.0)));
    assert!(fast.time_ms.unwrap().max <= 250.0 && slow.time_ms.unwrap().min > 250.0);
    assert_eq!(slow.rounds.unwrap().median, slow.time_ms.unwrap().median / 2000.0);
}

#[test]
fn acknowledgements_of_any_form_are_counted_apart() {
    let parts = |answer| {
        let row = row(&design(), CALM, &Node { answer, ..tree() });
        [row.messages_per_value, row.other_messages_per_value, row.empty_replies_per_value]
    };
    assert_eq!(parts(None), [5.0, 5.0, 0.0].map(always));
    let acknowledged = [
        parts(Some(|_, _| json!({"type": "thanks", "in_reply_to": 1}))),
        parts(Some(|_, _| json!({"type": "push_ok", "in_reply_to": 2, "new_count": 1}))),
        parts(Some(|push, _| json!({"type": "push_ack", "message": push["message"]}))),
    ];
    assert_eq!(acknowledged, [[10.0, 5.0, 5.0].map(always); 3]);
}

#[test]
fn a_reply_is_empty_only_if_it_visibly_brings_no_new_value() {
    let design = Design { values: 1, ..design() };
    // Only n1 has a timer, so another node's value reaches n1 in a reply.
    let replies = |answer, seed| {
        let node = |place: usize, _| Node {
            answer: Some(answer),
            interval: (place == 0).then_some(Duration::from_secs(3)),
            ..Node::default()
        };
        let run = design.run(&CALM, seed).unwrap();
        let hosted = in_memory::play(run, node, &AtomicBool::new(false), &mut |_| {});
        let measured = measure(hosted.run, Vec::new()).unwrap();
        assert!(measured.values[0].ages_ms[0] > Some(1000.0), "n1 must not be the origin");
        (measured.messages, measured.empty_replies)
    };
    let plain: Answer = |_, all| json!({"type": "sync_ok", "in_reply_to": 9, "messages": all});
    let encoded: Answer = |_, all| {
        let text: String = all.iter().map(|&value| char::from(b'a' + value as u8)).collect();
        json!({"type": "letters", "in_reply_to": 9, "text": text})
    };
    assert_eq!([replies(plain, 2), replies(encoded, 2)], [(20, Some(9)), (20, None)]);
}

#[test]
fn only_nodes_that_have_stopped_are_silent() {
    assert!(!row(&design(), SPLIT, &tree()).still_sending);
    for interval_ms in (1000..=8000).step_by(500) {
        let hybrid = Node { pushes: true, ..gossip(interval_ms) };
        assert!(row(&design(), SPLIT, &hybrid).still_sending, "{interval_ms}");
    }
    // These nodes haven't sent anything yet, and the tree's first messages are still under way.
    assert!(row(&design(), CALM, &gossip(20_000)).still_sending);
    assert!(!play(&Design { latency_ms: 9000, ..design() }, CALM, &tree(), 1).unwrap().is_silent);
}

#[test]
fn the_rounds_of_a_hybrid_are_found_among_its_pushes() {
    let design = Design { values: 200, ..design() };
    assert_eq!(row(&design, SPLIT, &Node { pushes: true, ..gossip(500) }).round_ms, always(500.0));
    assert_eq!(row(&design, CALM, &tree()).round_ms, None);
}

#[test]
fn a_node_without_a_timer_can_be_driven() {
    let idle = row(&design(), CALM, &Node::default());
    assert_eq!((idle.reached, idle.messages_per_value), (always(1.0 / 6.0), always(0.0)));
    let design = Design { drive: vec!["gossip_round".into()], topology: None, ..design() };
    let driven = row(&design, CALM, &tree());
    assert_eq!((driven.reached, driven.round_ms), (always(1.0), always(1000.0)));
    // Without a topology, the node has no neighbors to push to.
    assert_eq!(driven.messages_per_value, always(40.0));
}

#[test]
fn losses_differ_between_seeds_but_not_between_programs() {
    let [one, other] =
        [(); 2].map(|()| row(&design(), Setting { loss: 0.3, ..CALM }, &tree()).reached);
    assert_eq!(one, other);
    assert!(one.is_some_and(|it| it.min < it.max && it.max < 1.0), "{one:?}");
}

#[test]
fn a_node_that_does_not_answer_gets_the_same_load() {
    let design = Design { values: 100, ..design() };
    let [usual, rude] =
        [tree(), Node { is_rude: true, ..tree() }].map(|it| play(&design, CALM, &it, 1).unwrap());
    assert_eq!((rude.values.len(), rude.load_ms), (100, usual.load_ms));
}

#[test]
fn any_node_can_be_the_origin_of_the_first_value() {
    let design = Design { values: 1, ..design() };
    let origin = |seed| {
        let ages_ms = play(&design, CALM, &Node::default(), seed).unwrap().values.remove(0).ages_ms;
        ages_ms.iter().position(Option::is_some).unwrap()
    };
    assert_eq!((1..=40).map(origin).collect::<BTreeSet<_>>().len(), NODES);
}

#[test]
fn a_median_share_of_all_nodes_always_has_a_time() {
    let [whole, split] = [CALM, SPLIT].map(|setting| play(&design(), setting, &tree(), 1));
    for seeds in 1..=6 {
        for failures in 0..=seeds {
            let runs = [vec![split.clone(); failures], vec![whole.clone(); seeds - failures]];
            let row = Row::of("node", &runs.concat(), &[8000]);
            let shares = [row.reached, row.complete].map(|it| it.unwrap().median == 1.0);
            let times = [row.time_ms, row.slowest_ms].map(|it| it.unwrap().median.is_finite());
            let is_whole = 2 * failures < seeds;
            assert_eq!([shares, times], [[is_whole; 2]; 2], "{failures} of {seeds}");
            assert_eq!(row.coverage.median == [1.0], is_whole);
        }
    }
}

#[test]
fn a_run_that_ends_early_counts_in_no_figure() {
    let mut run = design().run(&CALM, 1).unwrap();
    run.on_exit(Instant::START, 0, "exit code 1", "no such file");
    let row = Row::of("node", &[measure(run, Vec::new())], &[0, 5]);
    assert_eq!((row.runs, row.failed_runs, row.reached), (0, 1, None));
    assert!(
        row.problems[0].contains("n1 ended by itself") && row.problems[0].contains("no such file")
    );
}
