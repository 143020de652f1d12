//! Some costs don't grow with the number of known values: digests, rounds, frames, the exchange of
//! missing values, and the memory for each neighbor. These tests count memory, not time.

use std::time::Duration;

use allocation_counter::{AllocationInfo, measure, opt_out};
use gossiper_core::{
    Acked, Config, Frame, Input, NodeId, Payload, Rumor, RumorId, Strategy, StreamDigest, Summary,
};

use crate::support::bench::{Bench, framed, frames};
use crate::support::{Cluster, Network, config, grid_links};

const FEW: u64 = 1_000;
/// One byte for each further value is twice what [`expect_no_growth`] allows.
const MANY: u64 = 20_000;
const MEMBERS: u64 = 5;
const ORIGINS: u64 = 4;

/// A summary that no node here has.
const OTHER: Summary = Summary { hash: 1, count: 0 };

/// A node that holds the first `known` values, except those that are lacking. They come from
/// [`ORIGINS`] origins. Its peers have acknowledged all frames about them.
fn knowing(me: u64, config: Config, known: u64, is_lacking: impl Fn(u64) -> bool) -> Bench {
    let mut bench = Bench::on_computed_tree(me, MEMBERS, config);
    let fanout = |fanout| Input::Configure { fanout: Some(fanout), gossip_interval: None };
    // Random pushes of all these values would take long.
    bench.give(fanout(0));
    let mut rumors = (0..known).filter(|&value| !is_lacking(value)).map(rumor).peekable();
    while rumors.peek().is_some() {
        let rumors = rumors.by_ref().take(8_192).collect();
        bench.receive((me + 1) % MEMBERS, framed(Frame { rumors, ..Frame::default() }));
    }
    let acked = Some(Acked { incarnation: 1, upto: u64::MAX, ..Acked::default() });
    let answer = Frame { incarnation: 1, number: 1, floor: 2, acked, ..Frame::default() };
    for _ in 0..30 {
        bench.wake();
        for peer in (0..MEMBERS).filter(|&peer| peer != me) {
            bench.receive(peer, framed(answer.clone()));
        }
    }
    bench.give(fanout(2));
    bench
}

/// The digest that a node sends to a peer that holds something else.
fn digest(bench: &mut Bench) -> Vec<StreamDigest> {
    let asks = Frame { incarnation: 1, asks: true, summary: OTHER, ..Frame::default() };
    let answer = frames(bench.receive(1, framed(asks)));
    answer.into_iter().find_map(|(_, frame)| frame.streams).expect("it shows its digest")
}

/// All values have the same length, so that equally many take the same memory.
fn payload(value: u64) -> Payload {
    Payload::new(format!("{:07}", value).as_bytes())
}

fn rumor(value: u64) -> Rumor {
    let (origin, sequence) = (NodeId(1_000 + value % ORIGINS), value / ORIGINS + 1);
    Rumor {
        id: Some(RumorId { origin, incarnation: 1, sequence }),
        hops: 1,
        payload: payload(value),
    }
}

/// Expects the same allocations with many known values as with few. The links may have a few more
/// messages to send at that moment. Anything that grows with the values takes at least a byte per
/// value.
fn expect_no_growth(allocated: impl Fn(u64) -> AllocationInfo) {
    let (few, many) = (allocated(FEW), allocated(MANY));
    assert!(many.count_total < few.count_total + 32, "{few:?}, {many:?}");
    assert!(many.bytes_total < few.bytes_total + 8_192, "{few:?}, {many:?}");
}

/// For a node that lacks no value.
fn nothing(_: u64) -> bool {
    false
}

#[test]
fn a_digest_has_one_entry_per_origin_and_the_gaps() {
    for known in [FEW, MANY] {
        let streams = digest(&mut knowing(2, Config::default(), known, nothing));
        assert_eq!(streams.len() as u64, ORIGINS);
        assert!(streams.iter().all(|stream| stream.beyond.is_empty()));
        assert!(streams.iter().all(|stream| stream.upto == known / ORIGINS));
        // A late value leaves a gap and nothing else.
        let streams = digest(&mut knowing(2, Config::default(), known, |value| value == 5));
        assert_eq!(streams[1].upto, 1);
        assert_eq!(streams[1].beyond, [(3, known / ORIGINS)]);
    }
}

#[test]
fn a_round_allocates_the_same_however_many_values_are_known() {
    expect_no_growth(|known| {
        let mut bench = knowing(2, config(Strategy::Gossip), known, nothing);
        let mut sent = Vec::new();
        let info = measure(|| sent = bench.give(Input::Round));
        assert_eq!(frames(sent).len(), 2);
        info
    });
}

/// A frame with a few new values, the frames and acknowledgements that it causes, and the digests
/// of everything.
#[test]
fn frames_allocate_the_same_however_many_values_are_known() {
    for (me, from) in [(0, 3), (3, 0)] {
        expect_no_growth(|known| {
            let mut bench = knowing(me, Config::default(), known, nothing);
            let rumors: Vec<Rumor> = (known..known + 8).map(rumor).collect();
            let frame = |number| Frame { incarnation: 1, number, floor: 5, ..Frame::default() };
            let first = framed(Frame { rumors, ..frame(5) });
            let asks = framed(Frame { asks: true, ..frame(6) });
            let mut pushed = 0;
            let info = measure(|| {
                let mut sent = bench.receive(from, first);
                sent.extend(bench.give(Input::Broadcast(payload(9_999_999))));
                sent.extend(bench.receive(from, asks));
                (0..10).for_each(|_| sent.extend(bench.wake().1));
                pushed = frames(sent).iter().map(|(_, frame)| frame.rumors.len()).sum();
            });
            assert!(pushed > 0 && bench.node.payload_count() as u64 == known + 9, "{pushed}");
            info
        });
    }
}

/// Lets two nodes compare what they hold. Returns how many rumors that moved.
fn exchange(one: &mut Bench, other: &mut Bench, opening: Frame) -> usize {
    let mut rumors = 0;
    let mut under_way = vec![(2, opening)];
    while let Some((to, frame)) = under_way.pop() {
        let (bench, from) = match to {
            1 => (&mut *one, 2),
            2 => (&mut *other, 1),
            _ => continue,
        };
        rumors += frame.rumors.len();
        // A node that closes a gap moves what lay beyond it, once for each value.
        if frame.rumors.is_empty() {
            under_way.extend(frames(bench.receive(from, framed(frame))));
        } else {
            opt_out(|| drop(bench.receive(from, framed(frame))));
        }
    }
    rumors
}

#[test]
fn an_exchange_costs_as_much_as_is_missing_wherever_the_gaps_are() {
    expect_no_growth(|known| {
        // Ten: the oldest, the newest, and some in the middle.
        let middle = known / 2..known / 2 + 8;
        let is_lacking =
            |value| value < 3 || value + 3 >= known || middle.contains(&value) && value % 2 == 0;
        let mut one = knowing(1, config(Strategy::Gossip), known, nothing);
        let mut other = knowing(2, config(Strategy::Gossip), known, is_lacking);
        // Requests from the start are long past.
        for bench in [&mut one, &mut other] {
            bench.run_for(Duration::from_secs(60));
        }
        let asks = Frame { incarnation: 1, asks: true, summary: OTHER, ..Frame::default() };
        let mut rumors = 0;
        let info = measure(|| rumors = exchange(&mut one, &mut other, asks));
        assert_eq!((rumors, other.node.payload_count() as u64), (10, known));
        info
    });
}

/// How many rumors are sent to a node that comes back empty to a cluster with `known` values.
fn carried_to_a_restarted(known: usize) -> usize {
    let mut cluster = Cluster::new(5, config(Strategy::Hybrid), Network::STEADY, 1);
    cluster.give_topology(&grid_links(5));
    for value in 0..known {
        cluster.broadcast(value % 5, &value.to_string());
        if value % 20 == 0 {
            cluster.run_for(Duration::from_millis(10));
        }
    }
    cluster.run_for(Duration::from_secs(10));
    cluster.crash(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.start(3);
    cluster.give_topology(&grid_links(5));
    cluster.rumors = 0;
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.node(3).payload_count(), known);
    cluster.rumors
}

#[test]
fn a_node_that_comes_back_empty_is_sent_little_more_than_it_lacks() {
    expect_little_more(&[200, 2_000]);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_a_node_that_lacks_10_000_values_is_sent_little_more() {
    expect_little_more(&[10_000]);
}

fn expect_little_more(sizes: &[usize]) {
    for &known in sizes {
        let carried = carried_to_a_restarted(known);
        // A value may come from two peers at once.
        assert!((known..known * 5 / 4 + 100).contains(&carried), "{carried} for {known}");
    }
}

/// The bytes that a node holds after it has broadcast 200 values per second and heard
/// nothing from its peers, except for one word at the start if they speak frames.
fn held_after_silence(members: u64, speaks_frames: bool, count: u64) -> i64 {
    let info = measure(|| {
        // Without rounds, which would send plain peers everything.
        let gossip_interval = Duration::from_secs(36_000);
        let config = Config { gossip_interval, ..Config::default() };
        let mut bench = if speaks_frames {
            Bench::on_computed_tree(0, members, config)
        } else {
            let mut bench = Bench::new(0, members, config);
            bench.give_links(&[(0, 1), (1, 2), (2, 0)]);
            bench
        };
        for value in 0..count {
            drop(bench.give(Input::Broadcast(payload(value))));
            if value % 20 == 0 {
                drop(bench.run_for(Duration::from_millis(100)));
            }
        }
        assert_eq!(bench.node.payload_count() as u64, count);
        // Its memory must not be freed before it has been counted.
        std::mem::forget(bench);
    });
    info.bytes_current
}

#[test]
fn a_silent_neighbor_costs_bounded_memory() {
    expect_bounded_memory(30_000);
}

#[test]
#[ignore = ".ci/slow runs it"]
fn slow_a_neighbor_that_is_silent_for_ten_minutes_costs_bounded_memory() {
    expect_bounded_memory(120_000);
}

fn expect_bounded_memory(count: u64) {
    let alone = held_after_silence(1, true, count);
    for speaks_frames in [true, false] {
        let kept = held_after_silence(3, speaks_frames, count) - alone;
        // For each of two links, 8,192 values that wait, and as many in flight. A shorter run must be
        // as sensitive to a leak per value, so it gets its share of that.
        assert!(kept < 2 * 8_192 * (16 + 64) * count as i64 / 120_000, "{kept} bytes");
    }
}

/// Some payloads outlive their neighbors by far, as the newest values of keys do.
#[test]
fn forgotten_payloads_take_no_memory_even_if_they_have_outlived_others() {
    let held_after = |count: usize| {
        let mut bench = Bench::new(0, 1, Config::default());
        let info = measure(|| {
            (0..count).for_each(|_| drop(bench.give(Input::Broadcast(Payload::kept(100)))));
            for remainder in [0, 1] {
                bench.give(Input::Forget((remainder..count).step_by(2).collect()));
            }
        });
        info.bytes_current
    };
    let (few, many) = (held_after(500), held_after(10_000));
    assert!(many < few + 1_024, "{few} bytes after few payloads, and {many} after many");
}
