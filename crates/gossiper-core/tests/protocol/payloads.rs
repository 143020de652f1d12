//! The payloads that a node accepts, and the fate of their bytes.

use std::time::Duration;

use gossiper_core::{
    Config, Frame, Input, Message, MessageId, NodeId, Outbox, Payload, Refusal, Rumor, RumorId,
    SetDigest, Strategy,
};

use crate::support::bench::{Bench, frames, messages, payload, rumor};
use crate::support::config;

#[test]
fn a_peer_gets_the_first_spelling_of_a_value_together_with_its_key() {
    let spelled = Payload::with_key(b"1.0", b"1");
    let mut bench = Bench::new(0, 2, config(Strategy::Gossip));
    let given = [payload("0"), spelled.clone(), payload("1"), Payload::with_key(b"2", b"2")];
    given.into_iter().for_each(|payload| _ = bench.give(Input::Broadcast(payload)));
    let payloads = vec![payload("0"), spelled, payload("2")];
    assert_eq!(messages(bench.give(Input::Round)), [(1, Message::Sync { payloads })]);

    let mut other = Bench::new(1, 2, config(Strategy::Gossip));
    ["2", "1", "0"].into_iter().for_each(|value| _ = other.broadcast(value));
    assert_eq!(bench.node.set_digest(), other.node.set_digest());
}

#[test]
fn large_values_leave_room_for_further_ones() {
    let mut bench = Bench::new(0, 1, Config::default());
    for (byte, len) in [(1, 100_000), (2, 200_000), (3, 1)] {
        bench.give(Input::Broadcast(Payload::new(&vec![byte; len])));
    }
    assert!(bench.node.payloads_from(0).map(<[u8]>::len).eq([100_000, 200_000, 1]));
}

#[test]
fn a_node_with_as_many_values_as_it_can_number_refuses_the_next_one() {
    let mut bench = Bench::new(0, 1, Config::default());
    bench.node.skip_places(u32::MAX as usize - 1);
    bench.broadcast("last");
    assert_eq!(bench.node.payload(u32::MAX as usize - 1), Some(&b"last"[..]));
    assert_eq!(bench.node.refusal(&payload("next")), Some(Refusal::Full));
}

#[test]
fn a_node_forgets_only_payloads_that_its_host_keeps() {
    let mut bench = Bench::new(0, 1, Config::default());
    bench.broadcast("1");
    bench.give(Input::Broadcast(Payload::kept(5)));
    let ids = [0, 1].map(|place| bench.node.rumor_id(place).expect("it has a name"));
    assert!(bench.node.payloads_from(0).eq([&b"1"[..], b""]));
    bench.give(Input::Forget(vec![0, 1, 2]));
    assert_eq!(ids.map(|id| bench.node.holds(id)), [true, false]);
    assert!(bench.node.payloads_from(0).eq([&b"1"[..], b""]));
}

#[test]
fn a_second_copy_of_a_kept_payload_is_acknowledged_while_the_node_holds_the_payload() {
    let mut bench = Bench::new(0, 2, config(Strategy::Gossip));
    let id = Some(RumorId { origin: NodeId(1), incarnation: 1, sequence: 1 });
    let push = Message::Broadcast { payload: Payload::kept(5), hops: None, id };
    for _ in 0..2 {
        let answers = messages(bench.receive(1, push.clone()));
        assert_eq!(answers, [(1, Message::Ack { of: MessageId(7) })]);
    }
    assert_eq!(bench.node.payload_count(), 1);
}

#[test]
fn from_its_first_kept_payload_on_a_node_acts_as_if_only_frames_were_set() {
    let merge = Input::Merge { from: NodeId(0), payloads: vec![Payload::kept(5)] };
    for first in [Input::Broadcast(Payload::kept(5)), merge] {
        let [by_itself, configured] = [false, true].map(|only_frames| {
            let mut bench = Bench::new(1, 2, Config { only_frames, ..config(Strategy::Tree) });
            bench.give_links(&[(0, 1)]);
            let mut outputs = bench.give(first.clone());
            outputs.extend(bench.run_for(Duration::from_secs(5)));
            frames(outputs)
        });
        assert!(!configured.is_empty());
        assert_eq!(by_itself, configured, "{first:?}");
    }
}

#[test]
fn a_node_that_restores_an_empty_disk_sends_only_frames() {
    let mut bench = Bench::new(0, 2, Config::default());
    bench.node.restore([], &[]);
    let sent = messages(bench.run_for(Duration::from_secs(1)));
    assert!(matches!(sent[..], [(1, Message::Frame(_))]), "{sent:?}");
}

#[test]
fn a_host_can_collect_the_frames_of_several_repairs_in_one_outbox() {
    let mut bench = Bench::new(0, 4, Config::default());
    bench.give(Input::Broadcast(Payload::kept(5)));
    let (own, mut outbox) = (bench.node.held().remove(0), Outbox::default());
    bench.node.send_last(NodeId(1), &own, &mut outbox);
    bench.node.catch_up_with(NodeId(2), &mut outbox);
    bench.node.send_last(NodeId(3), &own, &mut outbox);
    assert!(frames(outbox.drain().collect()).into_iter().map(|(to, _)| to).eq([1, 2, 3]));
}

#[test]
fn a_frame_tells_its_host_whether_its_loss_is_noticed_and_whether_it_is_history() {
    let kind = |number, asks, rumors: &[Rumor]| {
        let frame = Frame { number, asks, rumors: rumors.to_vec(), ..Frame::default() };
        (frame.is_numbered(), frame.is_history())
    };
    let (numbered, history, neither) = ((true, false), (false, true), (false, false));
    let rumors = [rumor(1, 1, 0, "7")];
    assert_eq!(kind(1, false, &rumors), numbered, "a push on a link");
    assert_eq!(kind(2, true, &rumors), numbered, "a push with a probe");
    assert_eq!(kind(3, true, &[]), numbered, "a probe");
    assert_eq!(kind(3, false, &[]), neither, "an acknowledgement");
    assert_eq!(kind(0, true, &[]), neither, "a round's summary");
    assert_eq!(kind(0, true, &rumors), history, "a part of a long repair");
    assert_eq!(kind(0, false, &rumors), neither, "a random push");
}

#[test]
fn clients_and_logs_get_readable_text() {
    let too_large = Refusal::TooLarge { len: 11, max: 10 }.to_string();
    assert!(too_large.contains("too large: 11 bytes, and 10"), "{too_large}");
    assert!(Refusal::Full.to_string().contains("the node is full"));
    assert_eq!(format!("{:?}, {:?}", payload("a\n"), Payload::kept(5)), r"a\n, <5 bytes>");
    assert_eq!(NodeId(7).to_string(), "#7");
    assert_eq!(SetDigest(0xab).to_string(), "000000000000000000000000000000ab");
}
