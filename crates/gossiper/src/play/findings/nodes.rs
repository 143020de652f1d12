//! Findings about the nodes themselves.

use gossiper_lab::text::counted;

use super::history::{Life, Node, latest};
use super::{Finding, Moment, Tone, grouped};

/// A flood is reported for this long, in ms.
const FLOOD_TIME: f64 = 5000.0;
const MISTAKES_MAX: usize = 4;

pub(super) fn crashes(it: &Moment<'_>) -> Vec<Finding> {
    let traceback = |node: &Node| {
        let (start, _) = node.lives.iter().rfind(|(at, life)| *life == Life::Up && *at <= it.t)?;
        let (_, error) = node.errors.iter().find(|(at, _)| (*start..=it.t).contains(at))?;
        Some(format!("wrote a traceback to stderr: {error}"))
    };
    let end = |node: &Node| match node.life(it.t) {
        (_, Life::Ended(status)) => Some(format!("ended unexpectedly: {status}.")),
        _ => None,
    };
    let events =
        it.nodes.iter().map(traceback).enumerate().chain(it.nodes.iter().map(end).enumerate());
    let events = grouped(events.filter_map(|(node, text)| Some((node, text?))), |it| it.1.clone());
    let crashes = events.into_iter().map(|all| {
        let text = format!("{} {}", it.names(all.iter().map(|(node, _)| *node)), all[0].1);
        Finding::new(Tone::Bad, text).at(&it.nodes[all[0].0])
    });
    // A mistake begins with its node's name, and several nodes often make the same one.
    let mistakes = it.history.mistakes.iter().filter(|(at, _)| *at <= it.t).map(|(_, text)| text);
    let mistakes = grouped(mistakes, |&text| text.split_once(' ').map(|(_, rest)| rest));
    let mistakes =
        mistakes.iter().take(MISTAKES_MAX).map(|all| Finding::new(Tone::Bad, all[0].clone()));
    crashes.chain(mistakes).collect()
}

pub(super) fn flood(it: &Moment<'_>) -> Vec<Finding> {
    let recent = latest(&it.history.skipped, it.t).filter(|(at, _)| it.t - at <= FLOOD_TIME);
    let (tone, what, amount) = match recent {
        Some(&(_, (messages @ 1.., _))) => {
            (Tone::Bad, "the network", counted(messages as usize, "message"))
        }
        Some(&(_, (_, lines @ 1..))) => (Tone::Odd, "stderr", counted(lines as usize, "line")),
        _ => return Vec::new(),
    };
    let text = format!("The nodes flood {what}: {amount} in one second could not be recorded.");
    vec![Finding::new(tone, text)]
}

pub(super) fn topology(it: &Moment<'_>) -> Vec<Finding> {
    let nodes =
        it.nodes_where(|node| matches!(latest(&node.accepts_topology, it.t), Some((_, false))));
    if nodes.is_empty() {
        return Vec::new();
    }
    let text = format!("{} didn’t accept “topology”, which only a tree needs.", it.names(nodes));
    vec![Finding::new(Tone::Plain, text)]
}
