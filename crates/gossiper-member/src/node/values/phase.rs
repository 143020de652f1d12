//! The phases in which a node joins or founds a cluster, and the rule that leads from one to the next.
//!
//! Nothing here changes anything. [`status`](super::status) gathers the [`Facts`], and stores the phase.

/// How far a node has come with joining. A *witness* is a node that has been current, so that empty peers may trust
/// its values.
///
/// An empty node begins as `Joining`, and is a `Founder` while it expects no other node. Either one becomes `Proven`
/// when it has compared its values with its peers, and needn't [wait](must_wait). A founder also becomes proven with
/// its [first message](after_publishing).
///
/// Invariants: `Proven` is final, and [`Reads::Wait`] never comes back. Both hold across restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// The node is no witness. The cluster may have values that the node has never seen.
    Joining(Reads),
    /// The node has been current on its own in this run, and is a witness. It is `Joining` again when it gets a seed,
    /// meets a witness with other values, or restarts.
    Founder(Reads),
    /// The node has had the values of a witness, or has founded a cluster for good.
    Proven,
}

/// What happens to reads of keys while a node that isn't proven expects other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reads {
    /// Reads wait, because a missing key means nothing yet.
    Wait,
    /// Reads have waited long enough, and get the values that the node has. Only a witness or a node without seeds may say that a key has none.
    Served,
}

impl Phase {
    pub(super) fn is_witness(self) -> bool {
        matches!(self, Self::Founder(_) | Self::Proven)
    }

    pub(super) fn reads(self) -> Reads {
        match self {
            Self::Joining(reads) | Self::Founder(reads) => reads,
            Self::Proven => Reads::Served,
        }
    }
}

/// The facts that the next [`Phase`] depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) company: Company,
    /// A connected peer is a witness.
    pub(super) has_witness: bool,
    /// A connected peer has changes that the node should have by now.
    pub(super) is_behind: bool,
    /// Every seed of every node in the [group](super::founding) has answered.
    pub(super) has_all_seeds: bool,
    /// The node has had to [wait](must_wait) for as long as reads may.
    pub(super) is_overdue: bool,
}

/// How far the node has come with the other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Company {
    /// The node expects no other node: it knows no member, and has no seed to wait for.
    Alone,
    /// The node expects other nodes, and has no connection.
    Unreached,
    /// The node waits for further connections, for the offer of a peer, or for that peer's values.
    Comparing,
    /// The node has the values of all connected peers.
    Compared,
}

/// Whether the node lacks a witness, and may not [found](super::founding) a cluster either.
pub(super) fn must_wait(phase: Phase, facts: Facts) -> bool {
    match (phase, facts.company) {
        (Phase::Proven, _) | (_, Company::Alone) => false,
        _ if facts.has_witness => false,
        // A founder that has lost its first peer waits like any empty node, because that peer may have had data.
        (_, Company::Unreached) => true,
        (Phase::Founder(_), Company::Comparing | Company::Compared) => false,
        (Phase::Joining(_), Company::Comparing | Company::Compared) => !facts.has_all_seeds,
    }
}

pub(super) fn next(phase: Phase, facts: Facts) -> Phase {
    let must_wait = must_wait(phase, facts);
    // Time alone proves nothing. It only ends the wait of reads, and not while values may be on their way.
    let stops_waiting = must_wait && facts.is_overdue && facts.company != Company::Comparing;
    let reads = if stops_waiting { Reads::Served } else { phase.reads() };
    match (phase, facts.company) {
        (Phase::Proven, _) => Phase::Proven,
        (_, Company::Alone) => Phase::Founder(reads),
        (_, Company::Compared) if !must_wait => Phase::Proven,
        // A founder that meets an older cluster's values has only lost its data.
        (Phase::Founder(_), _) if facts.has_witness && facts.is_behind => Phase::Joining(reads),
        (Phase::Founder(_), _) => Phase::Founder(reads),
        (Phase::Joining(_), _) => Phase::Joining(reads),
    }
}

/// A founder that gets a seed may have a cluster after all.
pub(super) fn after_seed(phase: Phase) -> Phase {
    match phase {
        Phase::Founder(reads) => Phase::Joining(reads),
        Phase::Joining(_) | Phase::Proven => phase,
    }
}

/// A founder founds its cluster for good with its first message, if it serves reads and waits for nothing.
pub(super) fn after_publishing(phase: Phase, is_ready: bool) -> Phase {
    match phase {
        Phase::Founder(_) if is_ready => Phase::Proven,
        Phase::Joining(_) | Phase::Founder(_) | Phase::Proven => phase,
    }
}

#[cfg(test)]
mod tests {
    use super::Company::{Alone, Compared, Comparing, Unreached};
    use super::Phase::{Founder, Joining, Proven};
    use super::Reads::{Served, Wait};
    use super::*;

    /// The facts that are named hold, and no others.
    fn facts(company: Company, names: &[&str]) -> Facts {
        Facts {
            company,
            has_witness: names.contains(&"witness"),
            is_behind: names.contains(&"behind"),
            has_all_seeds: names.contains(&"all seeds"),
            is_overdue: names.contains(&"overdue"),
        }
    }

    #[test]
    fn only_a_comparison_with_a_witness_or_a_complete_group_proves_a_node() {
        // The last two columns are the next phase, and whether the node must wait.
        let table: &[(Phase, Company, &[&str], Phase, bool)] = &[
            (Joining(Wait), Alone, &[], Founder(Wait), false),
            (Joining(Wait), Alone, &["overdue"], Founder(Wait), false),
            (Joining(Served), Alone, &[], Founder(Served), false),
            (Joining(Wait), Unreached, &[], Joining(Wait), true),
            (Joining(Wait), Unreached, &["all seeds"], Joining(Wait), true),
            (Joining(Wait), Unreached, &["overdue"], Joining(Served), true),
            (Joining(Served), Unreached, &[], Joining(Served), true),
            (Joining(Wait), Comparing, &["overdue"], Joining(Wait), true),
            (Joining(Wait), Comparing, &["witness", "behind"], Joining(Wait), false),
            (Joining(Wait), Comparing, &["all seeds"], Joining(Wait), false),
            (Joining(Wait), Compared, &[], Joining(Wait), true),
            (Joining(Wait), Compared, &["overdue"], Joining(Served), true),
            (Joining(Wait), Compared, &["witness"], Proven, false),
            (Joining(Wait), Compared, &["all seeds"], Proven, false),
            (Joining(Served), Compared, &["witness"], Proven, false),
            (Founder(Wait), Alone, &[], Founder(Wait), false),
            (Founder(Wait), Unreached, &[], Founder(Wait), true),
            (Founder(Wait), Unreached, &["overdue"], Founder(Served), true),
            (Founder(Wait), Comparing, &["witness"], Founder(Wait), false),
            (Founder(Wait), Comparing, &["behind"], Founder(Wait), false),
            (Founder(Wait), Comparing, &["witness", "behind"], Joining(Wait), false),
            (Founder(Served), Comparing, &["witness", "behind"], Joining(Served), false),
            (Founder(Wait), Compared, &[], Proven, false),
            (Proven, Alone, &[], Proven, false),
            (Proven, Unreached, &["overdue"], Proven, false),
            (Proven, Comparing, &["witness", "behind"], Proven, false),
        ];
        for &(phase, company, names, expected, waits) in table {
            let facts = facts(company, names);
            let decided = (next(phase, facts), must_wait(phase, facts));
            assert_eq!(decided, (expected, waits), "{phase:?}, {company:?}, {names:?}");
        }
    }

    #[test]
    fn a_seed_or_a_message_changes_only_a_founder() {
        for (phase, with_seed, with_message) in [
            (Joining(Wait), Joining(Wait), Joining(Wait)),
            (Joining(Served), Joining(Served), Joining(Served)),
            (Founder(Wait), Joining(Wait), Proven),
            (Founder(Served), Joining(Served), Proven),
            (Proven, Proven, Proven),
        ] {
            assert_eq!(after_seed(phase), with_seed);
            assert_eq!(after_publishing(phase, true), with_message);
            assert_eq!(after_publishing(phase, false), phase);
        }
    }
}
