//! Findings about where the values are.

use gossiper_lab::recording::Route;
use gossiper_lab::text::counted;

use super::history::{Life, Message, Node, latest};
use super::{Finding, Moment, REPLY_TIME, Tone};

/// A value that takes longer than this, beyond four latencies, stands out. In ms.
const SPREAD_TIME: f64 = 3000.0;
/// A rule names this many values.
const NAMED_MAX: usize = 2;

pub(super) fn changed(it: &Moment<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for (value, known) in it.history.values.iter().enumerate() {
        let forgetful = it.nodes_where(|node| {
            let mut holdings = node.holdings.get(&value).into_iter().flatten();
            holdings.any(|(_, holding)| holding.is_forgotten && holding.until <= it.t)
        });
        if let Some(&first) = forgetful.first() {
            let text =
                format!("{} listed {}, and later didn’t.", it.names(forgetful), it.shown(value));
            found.push(Finding::new(Tone::Bad, text).at(&it.nodes[first]));
        }
        let is_invented = !known.is_given && it.t < known.broadcast_at;
        let inventors = it.nodes_where(|node| is_invented && node.has(value, it.t));
        if let Some(&first) = inventors.first() {
            let (value, nodes) = (it.shown(value), it.names(inventors));
            let text = format!("Nobody has broadcast {value}, but it is listed by {nodes}.");
            found.push(Finding::new(Tone::Bad, text).at(&it.nodes[first]));
        }
    }
    found.truncate(NAMED_MAX);
    found
}

/// The nodes that have had enough time to get a value, and lack it.
fn late(it: &Moment<'_>, value: usize) -> Vec<usize> {
    let (network, known) = (it.history.network(it.t), &it.history.values[value]);
    let since = it.t - SPREAD_TIME - 4.0 * network.latency;
    let is_due = known.is_given && known.at <= since && !network.is_holding;
    it.nodes_where(|node| is_due && node.runs(since, it.t) && node.lacks(value, it.t))
}

pub(super) fn missing(it: &Moment<'_>) -> Vec<Finding> {
    let others = (0..it.history.values.len()).rev().filter(|&value| Some(value) != it.focus);
    let all = it.focus.into_iter().chain(others).map(|value| (value, late(it, value)));
    let findings =
        all.filter(|(_, nodes)| !nodes.is_empty()).take(NAMED_MAX).map(|(value, nodes)| {
            let (why, lost) = (explain(it, value, &nodes), lost_in_kills(it, value, &nodes));
            let quiet = match it.messages.iter().rfind(|one| one.route != Route::Client) {
                _ if it.history.has_gaps => String::new(),
                None => " No node has sent anything.".into(),
                Some(last) if it.t - last.at <= SPREAD_TIME => String::new(),
                Some(last) => format!(" No node has sent anything for {}.", it.since(last.at)),
            };
            let (nodes, age) = (it.names(nodes), it.since(it.history.values[value].at));
            let text = format!(
                "{} is missing at {nodes} after {age}. {lost}{}{quiet}",
                it.shown(value),
                why.text
            );
            Finding { text, ..why }
        });
    findings.collect()
}

/// A sentence about those of the nodes that had the value until a kill; empty if there are none.
fn lost_in_kills(it: &Moment<'_>, value: usize, nodes: &[usize]) -> String {
    let had_it = |node: &usize| {
        let last = it.nodes[*node].holdings.get(&value).and_then(|all| latest(all, it.t));
        last.is_some_and(|(_, holding)| {
            it.nodes[*node].life(holding.until) == &(holding.until, Life::Killed)
        })
    };
    let killed: Vec<usize> = nodes.iter().copied().filter(had_it).collect();
    match killed.len() {
        0 => String::new(),
        1 => format!("{} had it until it was killed. ", it.names(killed)),
        _ => format!("{} had it until they were killed. ", it.names(killed)),
    }
}

/// Why these nodes lack a value.
fn explain(it: &Moment<'_>, value: usize, nodes: &[usize]) -> Finding {
    let odd = |text: &str| Finding::new(Tone::Odd, text.into());
    let all: Vec<&Message> = carriers(it, value).collect();
    let there = || all.iter().rev().filter(|one| nodes.contains(&one.to));
    let settled = it.t - REPLY_TIME;
    let is_lost = |one: &&&Message| one.is_lost && one.end <= it.t;
    if let Some(one) = there()
        .find(|one| !one.is_lost && one.end < settled && one.end > it.nodes[one.to].life(it.t).0)
    {
        let (to, kind) = (it.name(one.to), &one.kind);
        let text = format!("{to} received it in a “{kind}” message, but doesn’t list it.");
        Finding::new(Tone::Bad, text).about(one)
    } else if let Some(one) = there().find(|one| one.end > if one.is_lost { it.t } else { settled })
    {
        odd("It is on its way.").about(one)
    } else if let Some(one) = there().next().filter(is_lost) {
        let (from, to, age) = (it.name(one.from), it.name(one.to), it.since(one.end));
        let last = if it.history.has_gaps { "last recorded" } else { "last" };
        odd(&format!(
            "The {last} message that carried it to {to}, from {from}, was lost {age} ago."
        ))
        .about(one)
    } else if it.history.has_gaps {
        odd("The recording lacks some messages, so it can’t show why.")
    } else if there().next().is_some() {
        odd("No message has carried it there since the restart.")
    } else if let Some(one) = all.iter().rfind(|one| one.route == Route::Tree && is_lost(one)) {
        let link = format!("{} and {}", it.name(one.from), it.name(one.to));
        odd(&format!("It was lost between {link}, and no bypass or gossip has carried it there."))
            .about(one)
    } else {
        odd("No message has carried it there.")
    }
}

fn carriers<'a>(it: &Moment<'a>, value: usize) -> impl Iterator<Item = &'a Message> {
    let sent = it.history.messages.iter().take_while(|one| one.at <= it.t);
    sent.filter(move |one| one.values.contains(&value))
}

/// How long a value took, and what it has cost. A flood goes on after the last node has the value.
pub(super) fn spread(it: &Moment<'_>) -> Vec<Finding> {
    let Some(value) = it.focus else { return Vec::new() };
    // The time at which the last of the running nodes got the value, if all of them have it.
    let completed = |at: f64| {
        let running = it.nodes.iter().filter(|node| node.runs(at, at));
        let times: Option<Vec<f64>> =
            running.map(|node| Some(node.holding(value, at)?.0)).collect();
        times?.into_iter().reduce(f64::max)
    };
    let Some(current) = completed(it.t) else { return Vec::new() };
    // The first such moment counts, so that a later restart doesn't add to the time.
    let holdings = it.nodes.iter().filter_map(|node| node.holdings.get(&value)).flatten();
    let lives = it.nodes.iter().flat_map(|node| &node.lives);
    let changes = holdings.map(|(at, _)| *at).chain(lives.map(|(at, _)| *at));
    let first = changes.filter(|&at| completed(at).is_some()).fold(it.t, f64::min);
    let seconds = (completed(first).unwrap_or(current) - it.history.values[value].at) / 1000.0;
    let sent = || carriers(it, value).filter(|one| one.route != Route::Client);
    let duplicates =
        match sent().filter(|one| one.is_duplicate && !one.is_lost && one.end <= it.t).count() {
            0 => String::new(),
            count => format!(", including {}", counted(count, "duplicate")),
        };
    let is_timed = it.nodes.iter().all(|node| {
        node.unknown.get(&value).and_then(|all| all.first()).is_none_or(|(at, _)| first <= *at)
    });
    if !is_timed {
        let text = format!("{} has reached every running node.", it.shown(value));
        return vec![Finding::new(Tone::Plain, text)];
    }
    let mut text = format!("{} reached every running node in {seconds:.2} s.", it.shown(value));
    if !it.history.has_gaps {
        let messages = counted(sent().count(), "message");
        text += &format!(" It has been sent in {messages} so far{duplicates}.");
    }
    let restarted = it.nodes_where(|node| node.runs(it.t, it.t) && node.life(it.t).0 > first);
    if !restarted.is_empty() {
        text += &format!(" {} restarted later, and caught up.", it.names(restarted));
    }
    vec![Finding::new(Tone::Plain, text)]
}

/// The running nodes that lack the value, unless it is [`missing`] there.
pub(super) fn pending(it: &Moment<'_>) -> Vec<Finding> {
    let Some(value) = it.focus.filter(|&value| it.history.values[value].is_given) else {
        return Vec::new();
    };
    let lacks = |node: &Node| node.runs(it.t, it.t) && node.lacks(value, it.t);
    let (mut nodes, late) = (it.nodes_where(lacks), late(it, value));
    nodes.retain(|node| !late.contains(node));
    if nodes.is_empty() {
        return Vec::new();
    }
    vec![Finding::new(
        Tone::Plain,
        format!("{} is not at {} yet.", it.shown(value), it.names(nodes)),
    )]
}
