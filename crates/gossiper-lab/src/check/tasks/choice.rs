//! Whether a node chooses its peers at random.

use std::collections::BTreeSet;

use super::message::{Node, names};

/// The size of the cluster in which a node chooses. Few of the nodes run.
pub(super) const CLUSTER: usize = 16;

/// After this many choices, every peer must have been chosen. With K = 1, chance leaves one out with
/// a probability of at most 15 · (14/15)³⁰⁰ < 2 · 10⁻⁸.
pub(super) const CHOICES: usize = 300;

/// A cycle must go on for this many choices, of which at least 70 repeat an earlier one. Chance does
/// that with a probability below 30 · 14⁻⁷⁰.
const CYCLE_CHOICES_MIN: usize = 100;
const CYCLE_LENGTH_MAX: usize = 30;

/// The peers of `n1` that are in none of its choices.
pub(super) fn never_chosen(choices: &[BTreeSet<Node>]) -> Vec<Node> {
    let peers = (2..=CLUSTER).map(Node);
    peers.filter(|peer| !choices.iter().any(|choice| choice.contains(peer))).collect()
}

/// Why the choices of `n1` aren't random, if they aren't.
pub(super) fn flaw(choices: &[BTreeSet<Node>]) -> Option<String> {
    let peers = CLUSTER - 1;
    if choices.iter().all(|choice| choice.len() == peers) {
        return Some(format!("n1 always sends to all {peers} peers; draw K of them, such as 2"));
    }
    let never = never_chosen(choices);
    if !never.is_empty() {
        let count = choices.len();
        return Some(format!(
            "in {count} choices, n1 never chose {}; draw from all other nodes, again each time",
            names(never)
        ));
    }
    // A node that batches values makes one choice for several of them.
    let mut changes = choices.to_vec();
    changes.dedup();
    let repeats = |length: &usize| changes.iter().zip(&changes[*length..]).all(|(a, b)| a == b);
    if changes.len() >= CYCLE_CHOICES_MIN
        && let Some(length) = (2..=CYCLE_LENGTH_MAX).find(repeats)
    {
        return Some(format!("n1 repeats the same {length} choices in turn; draw peers at random"));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seed::Stream;

    fn choices(mut choose: impl FnMut(usize) -> usize) -> Vec<BTreeSet<Node>> {
        (0..CHOICES).map(|turn| BTreeSet::from([Node(2 + choose(turn))])).collect()
    }

    #[test]
    fn random_choices_of_a_single_peer_pass() {
        for seed in 0..200 {
            let mut stream = Stream::new(seed, "choices");
            assert_eq!(flaw(&choices(|_| stream.below(15) as usize)), None, "seed {seed}");
        }
    }

    #[test]
    fn fixed_partial_and_cyclic_choices_fail() {
        assert!(flaw(&choices(|_| 0)).unwrap().contains("never chose n3, n4"));
        assert!(flaw(&choices(|turn| turn * turn % 14)).unwrap().contains("never chose"));
        assert!(flaw(&choices(|turn| turn % 15)).unwrap().contains("the same 15 choices"));
    }
}
