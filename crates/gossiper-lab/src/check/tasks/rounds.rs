//! The rounds task: a node sends all its values to K random peers, on request and on a timer.
//!
//! The task leaves K and the interval open, and whether a node also pushes new values at once. Timed
//! rounds go on during the whole check, so no rule assumes that a `gossip_sync` has one cause.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use super::choice::{self, CHOICES, CLUSTER};
use super::message::{Message, Node, Value, names};
use super::network::{Network, PATIENCE, TICK};
use super::{Broken, Checked, Rules, Subject, Violation};
use crate::seed::Stream;
use crate::text::counted;

const NODE: Node = Node(1);
/// Rounds that are requested at once. No timer makes as many within [`PATIENCE`].
const BURST: usize = 200;
/// A timed round may interleave with a requested one, so that their messages seem to be one round's.
/// That is rare, while drawing 2 of 15 peers with replacement repeats one in 20 of 300 rounds.
const REPEATS_MAX: usize = 4;
/// Timed rounds that must not all go to the same peers. Whatever K is, there are at least 15 choices,
/// so chance does that with a probability of at most 15⁻⁷ < 10⁻⁸.
const TIMED_ROUNDS: usize = 8;
/// Syncs without news that the node gets at once, and how many of them may be exceptions.
const PROBES: usize = 50;
const EXCEPTIONS_MAX: usize = 5;
/// A chain of this many syncs without news, each caused by the one before, has no end.
const CHAIN_MAX: usize = 20;
/// The size of the cluster that must converge, and the share of messages that it loses.
const LOSSY_CLUSTER: usize = 5;
const LOSS: f64 = 0.3;
/// Rounds until that cluster must have converged. With K = 1, chance keeps some origin from reaching
/// some node directly with a probability of at most 20 · (1 − 0.7/4)¹²⁰ < 2 · 10⁻⁹.
const LOSSY_ROUNDS: usize = 120;

pub(super) fn check(rules: &mut Rules, subject: Subject<'_>) -> Result<(), Broken> {
    let mut network = Network::new(subject, CLUSTER);
    network.answers_syncs = true;
    let mut known =
        rules.check("A `gossip_sync` is merged, and its new values are counted", || {
            network.start(NODE)?;
            merges(&mut network)
        })?;
    let fanout = rules.check("`gossip_round` sends all values to K peers", || {
        sends_on_request(&mut network, &known)
    })?;
    rules.check("Syncs don't cause each other without end", || {
        comes_to_rest(&mut network, &known)
    })?;
    rules.check("The peers of a round are different, and chosen at random", || {
        is_random(&mut network, &mut known, fanout)
    })?;
    let since = rules
        .check("Rounds also take place on a timer", || has_timer(&mut network, &known, fanout))?;
    rules.check("The timer draws its peers anew for each round", || {
        timer_draws(&mut network, since, &known, fanout)
    })?;
    drop(network);
    rules.check("All nodes converge although messages are lost", || converges(subject))
}

/// Returns the values that the node knows afterwards: one from a client, and the others from peers.
fn merges(network: &mut Network<'_>) -> Checked<Vec<Value>> {
    let own = network.broadcast(NODE)?;
    let [a, b, c] = [(); 3].map(|()| network.new_value());
    for (peer, offered, new) in
        [(2, vec![a, b], 2), (3, vec![own, a, b, c], 1), (2, vec![], 0), (4, vec![c, own], 0)]
    {
        let sync = json!({"type": "gossip_sync", "messages": offered});
        let [sync, answer] = network.ask_as(Node(peer), NODE, sync)?;
        let count = answer.count("new_count")?;
        if count != new {
            let text =
                format!("n1 didn't know {new} of these values, but its `new_count` is {count}");
            let earlier =
                network.log.iter().filter(|it| it.to == Some(NODE) && !it.values.is_empty());
            return Err(Violation::new(
                text,
                earlier.filter(|it| it.at < sync.at).chain([&sync, &answer]),
            ));
        }
    }
    let read = network.ask(NODE, json!({"type": "read"}))?;
    if read.values != [own, a, b, c] {
        let text = format!("n1 must list {own}, {a}, {b}, and {c}, each once");
        let sent = network.log.iter().filter(|it| it.to == Some(NODE) && !it.values.is_empty());
        return Err(Violation::new(text, sent.chain([&read])));
    }
    Ok(read.values)
}

fn is_sync(message: &Message) -> bool {
    message.from == Some(NODE) && message.kind() == "gossip_sync"
}

/// The node's syncs from this place of the log on that have all `known` values.
fn full_syncs<'a>(network: &'a Network<'_>, since: usize, known: &[Value]) -> Vec<&'a Message> {
    network.log[since..].iter().filter(|it| is_sync(it) && it.values == known).collect()
}

/// Explains why there are too few [`full_syncs`]: values are missing, or else as `otherwise` says.
fn too_few(network: &Network<'_>, since: usize, known: &[Value], otherwise: String) -> Violation {
    let recent = || network.log[since..].iter().rev();
    let request = recent().find(|it| it.kind() == "gossip_round");
    if let Some(sync) = recent().find(|it| is_sync(it))
        && let Some(missing) = known.iter().find(|&&value| !sync.has(value))
    {
        let text = format!(
            "n1 knows {missing}, but its `gossip_sync` lacks it; send all values in every round"
        );
        let cause = network.log.iter().find(|it| it.to == Some(NODE) && it.has(*missing));
        return Violation::new(text, cause.into_iter().chain(request).chain([sync]));
    }
    let answer = recent().find(|it| it.kind() == "gossip_round_ok");
    Violation::new(otherwise, request.into_iter().chain(answer))
}

/// Returns K.
fn sends_on_request(network: &mut Network<'_>, known: &[Value]) -> Checked<usize> {
    let since = network.log.len();
    let round = |_| network.request(NODE, json!({"type": "gossip_round"}));
    let requests: Vec<_> = (0..BURST).map(round).collect();
    let answers = requests.iter().map(|request| network.answer(request));
    let answer = answers.collect::<Checked<Vec<_>>>()?.remove(0);
    answer.count("messages_sent")?;
    let fanout = answer.count("peers_contacted")?;
    if !(1..CLUSTER).contains(&fanout) {
        let text = format!(
            "n1 has values and {} peers, so `peers_contacted` must be K, such as 2",
            CLUSTER - 1
        );
        return Err(Violation::new(text, [&answer]));
    }
    let sent = |network: &Network<'_>| full_syncs(network, since, known).len();
    if !network.wait(PATIENCE, |network| sent(network) >= BURST * fanout)? {
        let text = format!(
            "n1 reports {} in each of {BURST} rounds, but sent {} `gossip_sync` in all; send one to each",
            counted(fanout, "peer"),
            sent(network)
        );
        return Err(too_few(network, since, known, text));
    }
    // The timer adds messages between some answers, but not between all.
    let rounds: Vec<_> = network.log[since..].split(|it| it.kind() == "gossip_round_ok").collect();
    let syncs = |round: &[Message]| round.iter().filter(|it| is_sync(it)).count();
    let fewest =
        rounds[1..BURST].iter().copied().min_by_key(|round| syncs(round)).unwrap_or_default();
    if syncs(fewest) > fanout {
        let text =
            format!("n1 reports {}, but sends to {}", counted(fanout, "peer"), syncs(fewest));
        return Err(Violation::new(text, [&answer].into_iter().chain(fewest)));
    }
    Ok(fanout)
}

/// Hands the node its own reaction to a sync, again and again. So it may answer a sync with one of
/// its own, or pass it on, as long as that ends.
fn comes_to_rest(network: &mut Network<'_>, known: &[Value]) -> Checked {
    let mut body = json!({"type": "gossip_sync", "messages": known});
    let mut shown = Vec::new();
    for _ in 0..CHAIN_MAX {
        let Some([sync, echo]) = echo_of(network, &body)? else { return Ok(()) };
        body = echo.body.clone();
        shown = vec![sync, echo];
    }
    let text = "each `gossip_sync` makes n1 send another, even without a new value, so they never \
                end; start a round only on the timer and on `gossip_round`";
    Err(Violation::new(text.into(), &shown))
}

/// Returns a sync with this body and one that it has caused, if the node reacts like that.
///
/// Reads cut the node's output into spans, of which every other one has a sync to handle. A timer of
/// any speed falls into both kinds of span, and a reaction only into one.
fn echo_of(network: &mut Network<'_>, body: &Json) -> Checked<Option<[Message; 2]>> {
    let since = network.log.len();
    let mut reads = Vec::new();
    for _ in 0..PROBES {
        network.request_as(Node(2), NODE, body.clone());
        reads.extend([(); 2].map(|()| network.request(NODE, json!({"type": "read"}))));
    }
    reads.iter().try_for_each(|read| network.answer(read).map(drop))?;
    let (mut echoes, mut others) = (Vec::new(), 0);
    for span in network.log[since..].split(|it| it.kind() == "read_ok") {
        let Some(sync) = span.iter().find(|it| is_sync(it) && !it.is_reply()) else { continue };
        if span.iter().any(|it| it.kind() == "gossip_sync_ok") {
            echoes.push(sync);
        } else {
            others += 1;
        }
    }
    let is_reaction = echoes.len() >= PROBES - EXCEPTIONS_MAX && others <= EXCEPTIONS_MAX;
    Ok(is_reaction.then(|| [network.log[since].clone(), echoes[0].clone()]))
}

/// Gives the node a new value before each round, which tells the rounds' messages apart.
fn is_random(network: &mut Network<'_>, known: &mut Vec<Value>, fanout: usize) -> Checked {
    let (start, first) = (network.log.len(), known.len());
    for _ in 0..CHOICES {
        let since = network.log.len();
        known.push(network.broadcast(NODE)?);
        network.ask(NODE, json!({"type": "gossip_round"}))?;
        if !network.wait(PATIENCE, |network| full_syncs(network, since, known).len() >= fanout)? {
            let text = format!("n1 sends this round to fewer than {}", counted(fanout, "peer"));
            return Err(too_few(network, since, known, text));
        }
    }
    let rounds: Vec<Vec<&Message>> = (first + 1..=known.len())
        .map(|count| full_syncs(network, start, &known[..count]))
        .collect();
    let peers = |round: &[&Message]| round.iter().filter_map(|it| it.to).collect::<BTreeSet<_>>();
    let mut repeats = rounds.iter().filter(|it| it.len() == fanout && peers(it).len() < fanout);
    if let Some(round) = repeats.nth(REPEATS_MAX) {
        let text = "n1 draws the same peer twice in one round; draw without replacement";
        return Err(Violation::new(text.into(), round.iter().copied()));
    }
    let choices: Vec<_> = rounds.iter().map(|round| peers(&round[..fanout])).collect();
    match choice::flaw(&choices) {
        Some(text) => Err(Violation::new(text, rounds.into_iter().flatten())),
        None => Ok(()),
    }
}

/// Waits for two rounds, because a timer that isn't started again makes one. Returns the place in
/// the log from which all rounds are timed.
fn has_timer(network: &mut Network<'_>, known: &[Value], fanout: usize) -> Checked<usize> {
    network.read_all()?;
    let since = network.log.len();
    (1..=2).try_for_each(|rounds| await_timer(network, since, known, rounds * fanout))?;
    Ok(since)
}

/// Waits for the round that completes this many syncs.
fn await_timer(network: &mut Network<'_>, since: usize, known: &[Value], syncs: usize) -> Checked {
    let ticks = network.timer_patience();
    if network.wait(ticks, |network| full_syncs(network, since, known).len() >= syncs)? {
        return Ok(());
    }
    let text = format!(
        "without `gossip_round`, n1 makes no round for {:?}; make one in every interval, such as each second",
        TICK * ticks
    );
    Err(too_few(network, since, known, text))
}

/// Timed rounds are too slow to wait for every peer, so the first change of peers is enough.
fn timer_draws(network: &mut Network<'_>, since: usize, known: &[Value], fanout: usize) -> Checked {
    let mut peers = BTreeSet::new();
    for rounds in 1..=TIMED_ROUNDS {
        await_timer(network, since, known, rounds * fanout)?;
        peers.extend(full_syncs(network, since, known).iter().filter_map(|it| it.to));
        if peers.len() > fanout {
            return Ok(());
        }
    }
    let text = format!(
        "in {TIMED_ROUNDS} timed rounds, n1 sends only to {}; draw the peers as on `gossip_round`",
        names(peers)
    );
    Err(Violation::new(text, full_syncs(network, since, known)))
}

fn converges(subject: Subject<'_>) -> Checked {
    let mut network = Network::new(subject, LOSSY_CLUSTER);
    let nodes = network.nodes();
    nodes.iter().try_for_each(|&node| network.start(node))?;
    // Whatever the nodes push at once is lost, so only rounds can spread these values.
    let values = nodes.iter().map(|&node| network.broadcast(node)).collect::<Checked<Vec<_>>>()?;
    network.read_all()?;
    let mut chance = Stream::new(0, "loss");
    network.deliver_if(move |_| !chance.chance(LOSS));
    let gap = |network: &Network<'_>| {
        let mut pairs =
            nodes.iter().flat_map(|&node| values.iter().map(move |&value| (node, value)));
        pairs.find(|&(node, value)| !network.lists(node, value))
    };
    for _ in 0..LOSSY_ROUNDS {
        for &node in &nodes {
            network.ask(node, json!({"type": "gossip_round"}))?;
        }
        if network.wait(1, |network| gap(network).is_none())? {
            break;
        }
    }
    let Some((node, value)) = gap(&network) else { return Ok(()) };
    let text = format!("after {LOSSY_ROUNDS} rounds with 30 % loss, {node} still lacks {value}");
    let offers = network.log.iter().rev().filter(|it| it.to == Some(node) && it.has(value));
    let shown = network.broadcast_of(value).into_iter().chain(network.last_read(node));
    Err(Violation::new(text, shown.chain(offers.take(2))))
}
