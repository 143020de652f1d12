//! The failure task: a node forwards along a tree, and bypasses a neighbor that doesn't acknowledge.
//!
//! The task leaves open what an acknowledgement looks like, and whether a timer or only `check_acks`
//! finds a time-out. A node may deliver directly to the next nodes behind the dead one, to all behind
//! it, or to everyone, as long as the value arrives.

use std::time::Duration;

use serde_json::json;

use super::message::{Message, Node, Value, names};
use super::network::{Network, PATIENCE};
use super::tree::{self, NODES, ROOT, TOO_EARLY, is_forward};
use super::{Broken, Checked, Rules, Subject, Violation};

const DEAD: Node = Node(2);
const BEHIND: [Node; 3] = [Node(4), Node(5), Node(6)];

/// An acknowledgement that the node has handled this soon after the broadcast was in time.
const IN_TIME: Duration = Duration::from_millis(400);
/// An acknowledgement is overdue this long after its forward was seen: 500 ms, and a margin.
const OVERDUE: Duration = Duration::from_millis(600);
/// A mistake that a starved thread could fake must show this many times.
const CONFIRMATIONS: usize = 3;
/// How often an experiment is repeated if the machine was too slow for it.
const ATTEMPTS: usize = 10;
const TOO_SLOW: &str = "this machine or this program was too slow to tell";

pub(super) fn check(rules: &mut Rules, subject: Subject<'_>) -> Result<(), Broken> {
    let mut network = rules.check("A value follows the tree to every node", || {
        let mut network = tree::start(subject, &NODES)?;
        tree::spread(&mut network, ROOT)?;
        tree::spread(&mut network, Node(6))?;
        Ok(network)
    })?;
    let rule = "A forward that is acknowledged in time is not sent again";
    if !rules.check(rule, || trusts_acknowledgements(&mut network))? {
        rules.leave_undecided(TOO_SLOW);
    }
    let rule = "A silent neighbor is not bypassed before 500 ms";
    let mut outage = rules.check(rule, || Outage::watched_early(subject))?;
    if !outage.was_watched_early {
        rules.leave_undecided(TOO_SLOW);
    }
    rules.check("After 500 ms, the nodes behind it get the value directly", || {
        outage.expect_bypass()
    })?;
    rules.check("The failure is logged", || outage.expect_log())?;
    rules.check("Failures and direct deliveries are counted", || counts(subject, outage))?;
    rules.check("Each forward to a neighbor awaits its own acknowledgement", || {
        tells_forwards_apart(&mut network)
    })?;
    rules.check("Relays bypass too, and so do two dead nodes in a row", || {
        reaches_all_but(&mut network, &[Node(4)])?;
        reaches_all_but(&mut network, &[DEAD, Node(4)])
    })
}

fn check_acks(network: &mut Network<'_>, node: Node) -> Checked<Message> {
    let answer = network.ask(node, json!({"type": "check_acks"}))?;
    ["pending", "timed_out", "direct_sent"].iter().try_for_each(|it| answer.count(it).map(drop))?;
    Ok(answer)
}

/// The root's forwards and direct deliveries of a value.
fn sent<'a>(network: &'a Network<'_>, value: Value) -> Vec<&'a Message> {
    network
        .log
        .iter()
        .filter(|it| it.from == Some(ROOT) && is_forward(it) && it.has(value))
        .collect()
}

fn is_direct(message: &Message) -> bool {
    message.to.is_some_and(|to| !tree::neighbors(ROOT).contains(&to))
}

/// The first message that a forward's receiver sent back after it, of whatever type.
fn acknowledgement<'a>(network: &'a Network<'_>, forward: &Message) -> Option<&'a Message> {
    let is_back = |it: &&Message| (it.from, it.to) == (forward.to, forward.from) && !it.is_gossip();
    network.log.iter().filter(|it| it.at >= forward.at).find(is_back)
}

fn names_no_forward(ack: &Message) -> bool {
    let mut fields = ack.body.as_object().into_iter().flatten();
    fields.all(|(name, value)| name == "type" || name == "msg_id" || value.is_null())
}

/// Returns whether enough acknowledgements came in time to tell.
fn trusts_acknowledgements(network: &mut Network<'_>) -> Checked<bool> {
    let mut in_time = Vec::new();
    for _ in 0..ATTEMPTS {
        let started = network.now();
        let value = tree::spread(network, ROOT)?;
        let forwards: Vec<Message> =
            sent(network, value).into_iter().filter(|it| !is_direct(it)).cloned().collect();
        for forward in &forwards {
            if !network.wait(PATIENCE, |network| acknowledgement(network, forward).is_some())? {
                let text = format!(
                    "{} doesn't acknowledge a forward; reply with `broadcast_ack`",
                    names(forward.to)
                );
                return Err(Violation::new(text, [forward]));
            }
        }
        network.read_all()?;
        if network.now() < started + IN_TIME {
            in_time.push(value);
        }
        if in_time.len() == CONFIRMATIONS {
            break;
        }
    }
    let overdue = network.now() + OVERDUE;
    network.wait(PATIENCE, |network| network.now() > overdue)?;
    check_acks(network, ROOT)?;
    network.pause(2)?;
    let is_sent_again = |&value: &Value| {
        let sent = sent(network, value);
        sent.iter().any(|it| it.at > sent[0].at + IN_TIME)
    };
    if in_time.len() < CONFIRMATIONS || !in_time.iter().all(is_sent_again) {
        return Ok(in_time.len() == CONFIRMATIONS);
    }
    let (value, sent) = (in_time[0], sent(network, in_time[0]));
    let acks = sent[..2].iter().filter_map(|forward| acknowledgement(network, forward));
    let text = if acks.clone().all(names_no_forward) {
        format!(
            "n1 sends {value} again, and the acknowledgements don't say which forward they \
             answer; add `in_reply_to`, or the value"
        )
    } else {
        format!(
            "n1 sends {value} again, although it was acknowledged; stop waiting once the reply is \
             there"
        )
    };
    Err(Violation::new(text, acks.chain(sent.iter().copied())))
}

/// A fresh cluster in which the root has forwarded one value to a dead neighbor and a live one.
struct Outage<'a> {
    network: Network<'a>,
    value: Value,
    /// When the value was broadcast, and by when the root had forwarded it.
    broadcast_at: Duration,
    forwarded_by: Duration,
    /// Whether the root answered a `check_acks` before the time-out.
    was_watched_early: bool,
    /// Whether the live neighbor's acknowledgement was in time.
    is_acknowledged_in_time: bool,
    /// The lines that the root had logged before the time-out.
    earlier_lines: u64,
}

impl<'a> Outage<'a> {
    /// Repeats the experiment until the machine is fast enough to watch the first 500 ms.
    fn watched_early(subject: Subject<'a>) -> Checked<Self> {
        for _ in 1..CONFIRMATIONS {
            let outage = Self::begin(subject)?;
            if outage.was_watched_early {
                return Ok(outage);
            }
        }
        Self::begin(subject)
    }

    /// Broadcasts the value, and asks the root to check its acknowledgements while it is too early.
    fn begin(subject: Subject<'a>) -> Checked<Self> {
        let running: Vec<Node> = NODES.into_iter().filter(|&node| node != DEAD).collect();
        let mut network = tree::start(subject, &running)?;
        network.deliver_if(|message| !message.is_gossip());
        let mut earlier_lines = network.stderr_lines(ROOT);
        let broadcast_at = network.now();
        let value = network.broadcast(ROOT)?;
        network.wait(PATIENCE, |network| sent(network, value).len() >= 2)?;
        network.read_all()?;
        let forwarded_by = network.now();
        let (mut was_watched_early, mut is_acknowledged_in_time) = (false, false);
        while network.now() < broadcast_at + TOO_EARLY {
            let is_acknowledged =
                sent(&network, value).iter().any(|it| acknowledgement(&network, it).is_some());
            let answer = check_acks(&mut network, ROOT)?;
            is_acknowledged_in_time |= is_acknowledged && answer.at < broadcast_at + IN_TIME;
            let lines = network.stderr_lines(ROOT);
            if network.now() < broadcast_at + TOO_EARLY {
                (was_watched_early, earlier_lines) = (true, lines);
            }
            network.pause(1)?;
            expect_patience(&network, value, &answer, broadcast_at + TOO_EARLY)?;
        }
        Ok(Self {
            network,
            value,
            broadcast_at,
            forwarded_by,
            was_watched_early,
            is_acknowledged_in_time,
            earlier_lines,
        })
    }

    fn expect_bypass(&mut self) -> Checked {
        let (network, value) = (&mut self.network, self.value);
        network.wait(PATIENCE, |network| network.now() > self.forwarded_by + OVERDUE)?;
        let answer = check_acks(network, ROOT)?;
        let has_bypassed = |network: &Network<'_>| sent(network, value).into_iter().any(is_direct);
        // A short wait, because a timer with a longer time-out must not come to the node's aid.
        let has_noticed = network.wait(4, has_bypassed)?
            || answer.count("timed_out")? > 0
            || failure_stats(network)?.count("total_failures")? > 0;
        let lacking = |network: &Network<'_>| {
            BEHIND.into_iter().filter(|&node| !network.lists(node, value)).collect::<Vec<_>>()
        };
        let text = if !has_noticed {
            format!(
                "n2 hasn't acknowledged {value} for more than 500 ms, but even `check_acks` doesn't bypass it"
            )
        } else if !network.wait(PATIENCE, |network| lacking(network).is_empty())? {
            format!(
                "{value} never reaches {} behind the dead n2; send it to each node on that side of the tree",
                names(lacking(network))
            )
        } else {
            return Ok(());
        };
        Err(Violation::new(text, [&answer].into_iter().chain(sent(network, value))))
    }

    fn expect_log(&mut self) -> Checked {
        if self.network.wait(PATIENCE, |network| network.stderr_lines(ROOT) > self.earlier_lines)? {
            return Ok(());
        }
        let text =
            "n1 bypasses n2 without a word; write a line about each failed delivery to stderr";
        Err(Violation::new(text.into(), sent(&self.network, self.value)))
    }

    /// Checks what must hold at any speed. Returns the number of failures as a violation if it seems
    /// too high, which a starved thread can cause too.
    fn expect_counts(&mut self) -> Checked<Option<Violation>> {
        let (network, value) = (&mut self.network, self.value);
        let mut ticks = 0..PATIENCE;
        let (stats, failures) = loop {
            let at_least = sent(network, value).into_iter().filter(|it| is_direct(it)).count();
            let stats = failure_stats(network)?;
            let (failures, direct) =
                (stats.count("total_failures")?, stats.count("direct_deliveries")?);
            // A node may also count the messages to its neighbors, apart from the two forwards.
            let at_most = sent(network, value).len().saturating_sub(2);
            let text = if failures == 0 {
                "the forward to n2 has timed out, but `total_failures` is 0".to_owned()
            } else if !(at_least..=at_most).contains(&direct) {
                format!("n1 sent {at_least} direct messages, but `direct_deliveries` is {direct}")
            } else {
                break (stats, failures);
            };
            if ticks.next().is_none() {
                return Err(Violation::new(text, [&stats].into_iter().chain(sent(network, value))));
            }
            network.pause(1)?;
        };
        // Only a message to the dead node can have failed, unless another one's time ran out too.
        let is_prompt =
            self.is_acknowledged_in_time && stats.at < self.broadcast_at + 2 * TOO_EARLY;
        let to_dead = sent(network, value).iter().filter(|it| it.to == Some(DEAD)).count();
        let text =
            format!("only the forward to n2 has timed out, but `total_failures` is {failures}");
        let too_high = Violation::new(text, [&stats].into_iter().chain(sent(network, value)));
        expect_one_report(network)?;
        expect_full_report(network)?;
        Ok((is_prompt && failures > to_dead).then_some(too_high))
    }
}

/// Checks what the root has done and said before `early_until`.
fn expect_patience(
    network: &Network<'_>,
    value: Value,
    answer: &Message,
    early_until: Duration,
) -> Checked {
    let sent = sent(network, value);
    let text = if sent.iter().any(|it| is_direct(it) && it.at < early_until) {
        format!(
            "n1 delivers {value} directly too early; give n2 500 ms from the forward to acknowledge it"
        )
    } else if answer.at >= early_until {
        return Ok(());
    } else if answer.count("timed_out")? > 0 {
        "n1 reports a time-out before 500 ms have passed".to_owned()
    } else if answer.count("pending")? == 0 {
        "n2 hasn't acknowledged its forward, but `pending` is 0; await each neighbor's own reply"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(Violation::new(text, network.broadcast_of(value).into_iter().chain([answer]).chain(sent)))
}

fn failure_stats(network: &mut Network<'_>) -> Checked<Message> {
    network.ask(ROOT, json!({"type": "failure_stats"}))
}

fn counts<'a>(subject: Subject<'a>, mut outage: Outage<'a>) -> Checked {
    for _ in 1..CONFIRMATIONS {
        if outage.expect_counts()?.is_none() {
            return Ok(());
        }
        outage = Outage::begin(subject)?;
        outage.expect_bypass()?;
    }
    outage.expect_counts()?.map_or(Ok(()), Err)
}

/// Sends more `check_acks` at once than there are messages that could time out.
fn expect_one_report(network: &mut Network<'_>) -> Checked {
    let check = |_| network.request(ROOT, json!({"type": "check_acks"}));
    let requests: Vec<_> = (0..20).map(check).collect();
    let answers = requests.iter().map(|it| network.answer(it)).collect::<Checked<Vec<_>>>()?;
    if answers.iter().any(|answer| answer.body["timed_out"] == 0) {
        return Ok(());
    }
    let text = "every `check_acks` reports the same time-out again; handle and count it once";
    Err(Violation::new(text.into(), &answers[..3]))
}

/// Checks the root's answers to `check_acks`, after `failure_stats` has shown a bypass. They cover
/// the whole time, so they must include it, even if a timer found the time-out.
fn expect_full_report(network: &Network<'_>) -> Checked {
    let answers = || network.log.iter().filter(|it| it.kind() == "check_acks_ok");
    for answer in answers() {
        let (pending, timed_out) = (answer.count("pending")?, answer.count("timed_out")?);
        if pending < timed_out {
            let text = format!(
                "`pending` is {pending}, but `timed_out` is {timed_out}; `pending` includes the \
                 forwards in `timed_out`, even if a timer found them"
            );
            return Err(Violation::new(text, [answer]));
        }
    }
    for field in ["timed_out", "direct_sent"] {
        if answers().all(|answer| answer.body[field] == 0) {
            let text = format!(
                "n1 has bypassed n2, but `{field}` is always 0; count everything since the last \
                 `check_acks`, including a timer's work"
            );
            return Err(Violation::new(text, answers().next_back()));
        }
    }
    Ok(())
}

/// Has three values in flight to one neighbor, which gets and acknowledges only the second.
fn tells_forwards_apart(network: &mut Network<'_>) -> Checked {
    let values @ [first, second, third] = [(); 3].map(|()| network.new_value());
    network.deliver_if(move |message| {
        let is_lost = message.to == Some(DEAD) && (message.has(first) || message.has(third));
        !message.is_gossip() && !is_lost
    });
    let requests =
        values.map(|value| network.request(ROOT, json!({"type": "broadcast", "message": value})));
    requests.iter().try_for_each(|request| network.answer(request).map(drop))?;
    for value in [first, third] {
        let lacking = left_without(network, value, &[DEAD])?;
        if lacking.is_empty() {
            continue;
        }
        let text = format!(
            "n2 acknowledged {second} but not {value}, which never reaches {}; await each forward \
             on its own, such as by its `msg_id`",
            names(lacking)
        );
        let forwards = values.iter().flat_map(|&value| sent(network, value));
        let forwards: Vec<&Message> = forwards.filter(|it| it.to == Some(DEAD)).collect();
        let ack = forwards.iter().find(|it| it.has(second));
        let ack = ack.and_then(|forward| acknowledgement(network, forward));
        return Err(Violation::new(text, ack.into_iter().chain(forwards)));
    }
    Ok(())
}

/// Lets all nodes but the `dead` check their acknowledgements until they have a value. Returns those
/// that never get it.
fn left_without(network: &mut Network<'_>, value: Value, dead: &[Node]) -> Checked<Vec<Node>> {
    let live: Vec<Node> = NODES.into_iter().filter(|node| !dead.contains(node)).collect();
    let lacking = |network: &Network<'_>| {
        live.iter().copied().filter(|&node| !network.lists(node, value)).collect::<Vec<_>>()
    };
    // Each dead node may take a time-out of its own.
    for _ in 0..2 * PATIENCE {
        live.iter().try_for_each(|&node| check_acks(network, node).map(drop))?;
        if network.wait(1, |network| lacking(network).is_empty())? {
            break;
        }
    }
    Ok(lacking(network))
}

/// Broadcasts a value at the root while these nodes are dead.
fn reaches_all_but(network: &mut Network<'_>, dead: &'static [Node]) -> Checked {
    network.deliver_if(|message| {
        !message.is_gossip()
            && message.link().is_some_and(|(from, to)| !dead.contains(&from) && !dead.contains(&to))
    });
    let value = network.broadcast(ROOT)?;
    let lacking = left_without(network, value, dead)?;
    if lacking.is_empty() {
        return Ok(());
    }
    let text = format!(
        "with {} dead, {value} never reaches {}; every node must await acknowledgements, and reach \
         all nodes behind a silent neighbor",
        names(dead.iter().copied()),
        names(lacking)
    );
    Err(Violation::new(text, network.log.iter().filter(|it| is_forward(it) && it.has(value))))
}
