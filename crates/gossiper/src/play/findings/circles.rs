//! Finds values that keep being sent, alone or in lists.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use gossiper_lab::recording::Route;

use super::history::Message;
use super::messages::{ROUND_TIME, pushes};
use super::{Finding, Moment, Tone, grouped};

/// A message that leaves within this many ms of an arrival counts as a reaction. Timers are slower.
/// On a slow network, a busy node may take up to half of the latency instead.
const REACTION_TIME: f64 = 2.0;
/// No exchange of lists needs this many reactions in a row that bring nothing new.
const CHAIN_MIN: usize = 6;
/// Copies still travel until this many ms after the last one has arrived, or until the next one is overdue.
const PAUSE_MIN: f64 = 500.0;
/// In a flood, the recording keeps only the first messages of each second.
const UNRECORDED_MAX: f64 = 1000.0;

pub(super) fn circling(it: &Moment<'_>) -> Vec<Finding> {
    let lists = it
        .messages
        .iter()
        .filter(|one| one.route != Route::Client && one.is_list && !one.values.is_empty());
    let echoes = grouped(lists, |&list| &list.kind).into_iter().filter(|all| are_echoes(it, all));
    let again =
        pushes(it).chain(echoes.flatten()).filter(|push| push.is_duplicate && !push.is_lost);
    // A paused node can't acknowledge, so its peers are right to try again.
    let again = again.filter(|push| it.nodes[push.to].runs(push.at, push.at));
    let groups = grouped(again, |push| (push.from, push.to, push.values[0]));
    let repeated = groups.iter().filter(|all| all.len() >= 3 && still_travel(it, all));
    let most = repeated.min_by_key(|all| Reverse(all.len()));
    Vec::from_iter(most.map(|all| {
        let (from, to, times) = (it.name(all[0].from), it.name(all[0].to), all.len());
        let text = format!(
            "{} keeps being sent: {from} has pushed it to {to} at least {times} times, although \
             {to} has received it.",
            it.shown(all[0].values[0])
        );
        Finding::new(Tone::Bad, text).about(all[1])
    }))
}

/// Whether the last of three or more copies is so recent that another one may follow at their pace.
fn still_travel(it: &Moment<'_>, copies: &[&Message]) -> bool {
    let [.., first, _, last] = copies else { return false };
    let unrecorded = if it.history.has_gaps { UNRECORDED_MAX } else { 0.0 };
    it.t <= last.end + unrecorded + PAUSE_MIN.max(last.at - first.at)
}

/// Whether the lists of one type trigger each other. Rounds also repeat values, but on a timer.
fn are_echoes(it: &Moment<'_>, lists: &[&Message]) -> bool {
    let mut arrivals: Vec<_> =
        it.messages.iter().filter(|one| !one.is_lost && !one.values.is_empty()).collect();
    arrivals.sort_by(|one, other| one.end.total_cmp(&other.end));
    let mut arrivals = arrivals.into_iter().peekable();
    let mut received: BTreeMap<usize, Vec<&Message>> = BTreeMap::new();
    let (mut sent, mut chains, mut reactions) = (BTreeMap::new(), BTreeMap::new(), 0);
    let mut bursts = BTreeMap::new();
    for list in lists {
        while let Some(arrival) = arrivals.next_if(|one| one.end <= list.at && one.at < list.at) {
            received.entry(arrival.to).or_default().push(arrival);
        }
        let causes = received.entry(list.from).or_default();
        let count = sent.entry((list.from, list.to)).or_insert(0);
        *count += 1;
        let (rounds, last) = bursts.entry(list.from).or_insert((0, f64::MIN));
        *rounds += usize::from(list.at > std::mem::replace(last, list.at) + ROUND_TIME);
        // A timer may keep step with the arrivals, but it has also fired before they began.
        if *count.max(rounds) > causes.len() {
            return false;
        }
        if let Some(cause) = causes
            .last()
            .filter(|one| list.at - one.end < REACTION_TIME.max((one.end - one.at) / 2.0))
        {
            reactions += 1;
            let before = chains.get(&cause.id).filter(|_| cause.is_duplicate).unwrap_or(&0);
            chains.insert(list.id, before + 1);
        }
    }
    // A busy machine delays some reactions, and a fast timer fakes some.
    reactions * 4 > lists.len() * 3 && chains.values().any(|&length| length >= CHAIN_MIN)
}
