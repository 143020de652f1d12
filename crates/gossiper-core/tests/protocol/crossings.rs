//! A single node's frames across zones. Node n stands in zone n mod 3, so nodes 0, 1, and 2 are the
//! borders.

use std::collections::BTreeSet;

use gossiper_core::{
    Config, Frame, Input, NodeId, Payload, Strategy, Summary, Topology, Zone, Zones,
};

use crate::dialogue::{
    Dialogue, Sent, acknowledging, only_links, receivers, sequences, showing, sign_of_life, stream,
    unlinked,
};
use crate::support::bench::{Bench, agreeing_answer};
use crate::support::config;

/// A node that has just learned its zones.
fn starting(me: u64, members: u64, config: Config) -> Dialogue {
    let mut bench = Bench::new(me, members, Config { only_frames: true, ..config });
    bench.node.set_zones(Zones::new((0..members).map(|node| (NodeId(node), Zone(node % 3)))));
    bench.give(Input::Topology(Topology::computed(NodeId(me))));
    Dialogue::new(bench)
}

/// A node that has agreed with its peers for ten seconds.
fn settled(me: u64, members: u64, config: Config) -> Dialogue {
    let mut node = starting(me, members, config);
    node.wait_in_agreement(10_500);
    node.take();
    node
}

/// Adds a value, and returns its receivers, which acknowledge it.
fn targets(node: &mut Dialogue) -> Vec<u64> {
    node.take();
    node.give(Input::Broadcast(Payload::kept(10)));
    let sent = node.take_if(Sent::has_rumors);
    sent.iter().for_each(|sent| node.acknowledge(sent));
    receivers(&sent)
}

/// The receivers of the frames on links, each with the uplink that its frame announces.
fn announced(node: &mut Dialogue) -> Vec<(u64, Option<u64>)> {
    let told = |sent: &Sent| (sent.to, sent.frame.uplink.map(|uplink| uplink.0));
    node.take_if(Sent::is_on_link).iter().map(told).collect()
}

#[test]
fn a_border_shows_each_new_entry_one_digest_and_goes_on_comparing_with_the_first() {
    let mut border = starting(0, 9, config(Strategy::Tree));
    border.wait_in_agreement(10_000);
    assert_eq!(receivers(&border.take_if(Sent::has_digest)), [1, 2]);

    // A change in the own zone is no news for the entries.
    border.give(Input::PeerDown(NodeId(6)));
    border.expect_silence_for(10_000);

    border.give(Input::Broadcast(Payload::kept(10)));
    border.take().iter().for_each(|sent| border.receive(sent.to, acknowledging([sent])));
    border.wait_in_agreement(10_000);
    assert_eq!(receivers(&border.take()), [1]);
}

#[test]
fn a_border_asks_for_relays_at_once_and_until_the_next_entry_has_answered() {
    let mut border = settled(0, 9, only_links());
    border.give(Input::Unreachable(NodeId(1)));
    let sent = border.take();
    let told = Vec::from_iter(sent.iter().map(|sent| (sent.to, sent.frame.uplink)));
    assert_eq!(told, [(2, Some(NodeId(1))), (3, Some(NodeId(1))), (4, None)]);

    // Only an answer shows that the new entry hears the border.
    let ordinary = Frame { uplink: Some(NodeId(1)), ..sign_of_life() };
    border.wait(10);
    border.receive(4, ordinary.clone());
    assert_eq!(announced(&mut border), []);
    border.receive(4, Frame { acked: acknowledging([&sent[2]]).acked, ..ordinary });
    assert_eq!(announced(&mut border), [(2, None), (3, None)]);
}

#[test]
fn an_answer_from_before_the_loss_of_an_entry_does_not_show_that_its_zone_is_reachable() {
    let mut border = settled(0, 9, only_links());
    // Node 4 is a second border of its zone.
    border.receive(4, sign_of_life());
    assert_eq!(targets(&mut border), [1, 2, 3, 4, 6]);
    border.give(Input::Unreachable(NodeId(1)));
    assert_eq!(announced(&mut border), [(2, Some(1)), (3, Some(1))]);
}

#[test]
fn a_suspect_is_not_told_that_a_request_has_ended() {
    let mut border = settled(0, 9, only_links());
    border.give(Input::Unreachable(NodeId(1)));
    border.take();
    border.give(Input::Unreachable(NodeId(3)));
    assert_eq!(announced(&mut border), [(6, Some(1))]);
}

#[test]
fn a_far_node_counts_as_a_border_only_once_it_has_said_so() {
    let mut border = settled(0, 9, only_links());
    // Node 4 is the entry for a moment, and never speaks on that link.
    border.give(Input::Unreachable(NodeId(1)));
    border.receive(4, unlinked());
    border.wait_answering(100, |sent| (sent.to == 1).then(|| agreeing_answer(&sent.frame)));
    assert_eq!(targets(&mut border), [1, 2, 3, 6]);
    border.receive(4, sign_of_life());
    assert_eq!(targets(&mut border), [1, 2, 3, 4, 6]);
}

#[test]
fn a_node_that_is_asked_to_relay_compares_with_the_other_zone_once_and_skips_no_round() {
    let mut relay = settled(3, 30, Config::default());
    let request = Frame { uplink: Some(NodeId(1)), ..sign_of_life() };
    let rounds = relay.bench.node.stats().rounds;
    relay.receive(0, request.clone());
    let digest = relay.take_one();
    assert!(digest.to == 1 && digest.has_digest(), "{digest:?}");
    relay.acknowledge(&digest);
    relay.wait(5_000);
    assert_eq!(relay.bench.node.stats().rounds - rounds, 5);

    // Another node's news don't renew the request.
    relay.take();
    relay.receive(6, Frame { uplink: Some(NodeId(3)), ..sign_of_life() });
    assert_eq!(announced(&mut relay), []);
}

/// Runs rounds, and returns which part of their partners is in other zones.
fn far_part(node: &mut Dialogue) -> f64 {
    let mut partners = Vec::new();
    for _ in 0..200 {
        node.take();
        node.give(Input::Round);
        let asked = receivers(&node.take());
        let different = BTreeSet::from_iter(asked.iter());
        assert!(different.len() == asked.len() && asked.len() <= 4, "{asked:?}");
        partners.extend(asked);
    }
    assert!(partners.len() > 700, "a round has only {} partners", partners.len() as f64 / 200.0);
    partners.iter().filter(|&peer| peer % 3 != 0).count() as f64 / partners.len() as f64
}

#[test]
fn rounds_rarely_leave_the_zone_while_values_arrive_and_the_tree_works() {
    let mut node = settled(3, 30, Config { fanout: 4, ..Config::default() });
    targets(&mut node);
    let under_load = far_part(&mut node);
    node.wait_in_agreement(2_000);
    let when_quiet = far_part(&mut node);
    targets(&mut node);
    node.give(Input::Unreachable(NodeId(29)));
    let after_a_failure = far_part(&mut node);
    assert!((0.01..0.1).contains(&under_load), "{under_load}");
    assert!(when_quiet > 0.25 && after_a_failure > 0.25, "{when_quiet}, {after_a_failure}");
}

#[test]
fn a_far_node_gets_a_fresh_value_for_its_digest_only_from_its_border_and_after_a_failure() {
    let mut border = settled(0, 9, Config::default());
    targets(&mut border);
    let offered = |border: &mut Dialogue, peer| {
        border.take();
        border.receive(peer, showing([]));
        sequences(&border.take()) == [1]
    };
    assert_eq!([1, 4, 3].map(|peer| offered(&mut border, peer)), [false, false, true]);
    border.give(Input::Unreachable(NodeId(8)));
    assert_eq!([1, 4, 3].map(|peer| offered(&mut border, peer)), [true, false, true]);
}

#[test]
fn only_a_peer_in_the_own_zone_that_is_ahead_takes_over_from_a_far_one_in_catching_up() {
    // Each peer's digest lists a rumor that the node lacks. The count says whether the peer is ahead.
    let takes_over = |first: u64, second: u64, count: u64| {
        let mut border = settled(0, 9, only_links());
        let mut asks = |peer, count| {
            let digest = showing([stream(7, 1)]);
            let summary = Summary { hash: 1, count };
            border.receive(peer, Frame { asks: true, summary, ..digest });
            !border.take_if(|sent| !sent.is_on_link()).is_empty()
        };
        assert!(asks(first, 1));
        asks(second, count)
    };
    assert!(takes_over(1, 3, 1));
    assert_eq!([takes_over(1, 3, 0), takes_over(1, 2, 1), takes_over(6, 3, 1)], [false; 3]);
}
