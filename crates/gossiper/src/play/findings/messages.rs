//! Findings about what the nodes send, and what they don't.

use std::collections::BTreeSet;

use gossiper_lab::recording::Route;
use gossiper_lab::text::counted;

use super::history::Message;
use super::{Finding, Moment, REPLY_TIME, Tone, grouped};
use crate::play::shape::is_tree;

/// A node may need this long to read a message that has been delivered. All times are in ms.
const READING_TIME: f64 = 100.0;
/// Messages that follow each other more closely belong to one round.
pub(super) const ROUND_TIME: f64 = 40.0;
/// The interval that is assumed after a single round, and the shortest silence that ends the rounds.
const INTERVAL_GUESS: f64 = 1500.0;
const SILENCE_MIN: f64 = 3000.0;
/// A round should have the values that its node has had for this long. So many rounds are checked.
const SETTLING_TIME: f64 = 300.0;
const ROUNDS_CHECKED: usize = 200;

/// The messages that pass on one value, as opposed to a list of all.
pub(super) fn pushes<'a>(it: &Moment<'a>) -> impl Iterator<Item = &'a Message> + use<'a> {
    it.messages
        .iter()
        .filter(|one| one.route != Route::Client && one.values.len() == 1 && !one.is_list)
}

/// The first of some messages as a finding, which says how many others are like it.
fn example<'a>(
    mut messages: impl Iterator<Item = &'a Message>,
    describe: impl Fn(&Message) -> String,
) -> Option<Finding> {
    let first = messages.next()?;
    let more = match messages.count() {
        0 => String::new(),
        1 => " There is 1 more such message.".into(),
        count => format!(" There are {count} more such messages."),
    };
    Some(Finding::new(Tone::Odd, describe(first) + &more).about(first))
}

pub(super) fn detours(it: &Moment<'_>) -> Vec<Finding> {
    let to_itself = it.messages.iter().filter(|one| one.from == one.to);
    let to_itself = example(to_itself, |one| {
        format!("{} sent a “{}” message to itself.", it.name(one.from), one.kind)
    });
    let source = |push: &Message| it.nodes[push.from].holding(push.values[0], push.at)?.1.source;
    let back = pushes(it).filter(|push| {
        !it.history.is_own
            && push.route != Route::Bypass
            && push.from != push.to
            && source(push) == Some(push.to)
    });
    let back = example(back, |push| {
        let (from, to, value) = (it.name(push.from), it.name(push.to), it.shown(push.values[0]));
        format!("{from} sent {value} back to {to}, from which it had come.")
    });
    to_itself.into_iter().chain(back).collect()
}

pub(super) fn unanswered(it: &Moment<'_>) -> Vec<Finding> {
    // In the course, `gossip` has no reply, and a node may ignore `topology`.
    let is_open = |one: &&Message| {
        one.wants_reply
            && !it.history.has_gaps
            && !["gossip", "topology", "init", "read"].contains(&&*one.kind)
            && !one.is_lost
            && one.end < it.t - REPLY_TIME
            && it.history.reply_to(one).is_none_or(|reply| reply.at > it.t)
            && it.nodes.get(one.to).is_some_and(|node| node.runs(one.end, one.end + REPLY_TIME))
    };
    let kinds = grouped(it.messages.iter().filter(is_open), |&one| &one.kind);
    let findings = kinds.iter().take(3).map(|all| {
        let text = format!(
            "{} didn’t acknowledge {}: no reply has the msg_id in its in_reply_to.",
            it.names(all.iter().map(|one| one.to)),
            counted(all.len(), &format!("“{}” message", all[0].kind))
        );
        Finding::new(Tone::Odd, text).about(all[0])
    });
    findings.collect()
}

pub(super) fn bypasses(it: &Moment<'_>) -> Vec<Finding> {
    let groups = grouped(pushes(it).filter(|_| !it.history.is_own), |&push| {
        (push.from, &push.kind, push.values[0])
    });
    let needless = groups.iter().filter_map(|all| {
        let mut along = all.iter().filter(|push| push.route == Route::Tree).peekable();
        let first = along.peek()?.at;
        let late = first + it.history.network(first).latency.max(2.0) / 2.0;
        let direct = all.iter().find(|push| push.route != Route::Tree && push.at > late)?;
        let is_read = |reply: &Message| !reply.is_lost && reply.end <= direct.at - READING_TIME;
        along.all(|push| it.history.reply_to(push).is_some_and(is_read)).then_some(*direct)
    });
    Vec::from_iter(example(needless, |push| {
        let (from, to, value) = (it.name(push.from), it.name(push.to), it.shown(push.values[0]));
        format!(
            "{from} sent {value} directly to {to}, although its neighbors have acknowledged that \
             value."
        )
    }))
}

/// A node that forwards a value along a tree, but not to a neighbor that lacks it. Gossip may hide
/// the gap.
pub(super) fn skipped_neighbors(it: &Moment<'_>) -> Vec<Finding> {
    let links: Vec<_> = it.nodes.iter().map(|node| node.neighbors.clone()).collect();
    // In a topology with cycles, a sound node may use only some links.
    if it.history.is_own || it.history.has_gaps || !is_tree(&links) {
        return Vec::new();
    }
    // A push to a random peer may follow a link by chance.
    let random: BTreeSet<_> =
        pushes(it).filter(|push| push.route == Route::Gossip).map(|push| &push.kind).collect();
    let forwards = pushes(it).filter(|push| !random.contains(&push.kind));
    let groups = grouped(forwards, |push| (push.from, push.values[0]));
    Vec::from_iter(groups.iter().find_map(|forwards| skipped_by(it, forwards)))
}

/// `forwards` are those of one node with one value.
fn skipped_by(it: &Moment<'_>, forwards: &[&Message]) -> Option<Finding> {
    let (at, from, value) = (forwards[0].at, forwards[0].from, forwards[0].values[0]);
    if at > it.t - REPLY_TIME
        || forwards.iter().any(|push| push.route != Route::Tree)
        || !it.nodes[from].runs(at, at + REPLY_TIME)
    {
        return None;
    }
    let carriers = || it.messages.iter().filter(|one| one.values.contains(&value));
    let is_source = |one: &Message| one.to == from && one.at <= at;
    let is_skipped = |&near: &usize| {
        let serves = |one: &Message| (one.from, one.to, one.route) == (from, near, Route::Tree);
        it.nodes[near].runs(at, at)
            && it.nodes[near].lacks(value, at)
            && forwards.iter().all(|push| push.to != near)
            && !carriers().any(|one| serves(one) || is_source(one) && one.from == near)
    };
    let skipped: Vec<usize> = it.nodes[from].neighbors.iter().copied().filter(is_skipped).collect();
    // Without a source, the user has sent the push in the node's name.
    if skipped.is_empty() || !carriers().any(is_source) {
        return None;
    }
    let text = format!(
        "{} forwarded {} along the tree to {}, but skipped its neighbor{} {}.",
        it.name(from),
        it.shown(value),
        it.names(forwards.iter().map(|push| push.to)),
        if skipped.len() > 1 { "s" } else { "" },
        it.names(skipped),
    );
    Some(Finding::new(Tone::Odd, text).about(forwards[0]))
}

pub(super) fn rounds(it: &Moment<'_>) -> Vec<Finding> {
    // A list for a neighbor may also be a batch of retries, which rightly stops.
    let is_round = |one: &&Message| {
        (one.route == Route::Gossip && one.is_list && !one.is_reply)
            && (one.says_gossip || !it.nodes[one.from].neighbors.contains(&one.to))
    };
    let all: Vec<&Message> =
        it.messages.iter().filter(|one| !it.history.is_own && is_round(one)).collect();
    let (mut stopped, mut loyal) = (Vec::new(), None);
    for mut own in grouped(all.iter().copied(), |one| one.from) {
        let node = &it.nodes[own[0].from];
        own.retain(|one| node.runs(one.at, it.t));
        let rounds = own.chunk_by(|one, next| next.at - one.at <= ROUND_TIME);
        let starts: Vec<f64> = rounds.map(|round| round[0].at).collect();
        let (Some(first), Some(last), count) = (starts.first(), starts.last(), starts.len()) else {
            continue;
        };
        let interval = if count > 1 { (last - first) / (count - 1) as f64 } else { INTERVAL_GUESS };
        if it.t - last > SILENCE_MIN.max(4.0 * interval) && !it.history.has_gaps {
            stopped.push(own[own.len() - 1]);
        }
        let peers: BTreeSet<usize> = own.iter().map(|one| one.to).collect();
        // By chance, a sound node does this less than once in a thousand times.
        let has_few_peers =
            count > 10 && peers.len() <= own.len().div_ceil(count).min((it.nodes.len() - 1) / 2);
        // A node may well send its batches only along the topology.
        let follows_links = peers.iter().all(|peer| node.neighbors.contains(peer));
        if has_few_peers && !follows_links && !it.history.has_gaps {
            let text = format!("All {count} rounds of {} went to {}.", node.name, it.names(peers));
            loyal.get_or_insert(Finding::new(Tone::Odd, text).at(node));
        }
    }
    let silence = stopped.first().map(|last| {
        let text = format!(
            "The rounds of {} have stopped: {} sent its last “{}” {} ago.",
            it.names(stopped.iter().map(|one| one.from)),
            it.name(last.from),
            last.kind,
            it.since(last.at)
        );
        Finding::new(Tone::Odd, text).about(last)
    });
    let partial = partial_round(it, &all[all.len().saturating_sub(ROUNDS_CHECKED)..]);
    [silence, loyal, partial].into_iter().flatten().collect()
}

fn partial_round(it: &Moment<'_>, rounds: &[&Message]) -> Option<Finding> {
    let left_out = |round: &Message| {
        let (node, sent) = (&it.nodes[round.from], BTreeSet::from_iter(&round.values));
        let mut others = node.holdings.keys().filter(|value| !sent.contains(value));
        let before = round.at - SETTLING_TIME;
        let value = others.find(|&&value| node.has(value, round.at) && node.has(value, before));
        value.filter(|_| node.runs(before, round.at)).map(|&value| it.shown(value))
    };
    let partial =
        rounds.iter().copied().filter(|one| one.kind == "gossip_sync" && left_out(one).is_some());
    example(partial, |one| {
        let value = left_out(one).unwrap_or_default();
        format!("{} has {value}, but left it out of a “{}”.", it.name(one.from), one.kind)
    })
}
