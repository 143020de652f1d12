//! The times at which the machine has kept the host or a node from running.

use std::ops::Range;
use std::time::Duration;

use gossiper_core::Instant;

/// Within `span`, a process was kept from running for `length`.
#[derive(Clone, Debug)]
struct Stall {
    span: Range<Instant>,
    length: Duration,
}

/// The stalls of a run, on the host's clock. The spans of each process ascend, and don't overlap. A run
/// in virtual time has no stalls.
#[derive(Debug)]
pub(crate) struct Stalls {
    host: Vec<Stall>,
    nodes: Vec<Vec<Stall>>,
}

impl Stalls {
    pub(super) fn new(nodes: usize) -> Self {
        Self { host: Vec::new(), nodes: vec![Vec::new(); nodes] }
    }

    /// The host was behind its schedule during this span, so no message moved.
    pub(crate) fn on_host(&mut self, span: Range<Instant>) {
        self.host.push(Stall { length: span.end - span.start, span });
    }

    /// A node has waited for a CPU for `length`, at unknown moments of this span.
    pub(crate) fn on_node(&mut self, node: usize, span: Range<Instant>, length: Duration) {
        self.nodes[node].push(Stall { span, length });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.host.is_empty() && self.nodes.iter().all(Vec::is_empty)
    }

    /// The longest time for which the machine may have held up this node or its messages within `span`.
    pub(super) fn of_node(&self, node: usize, span: &Range<Instant>) -> Duration {
        within(&self.host, span).max(within(&self.nodes[node], span))
    }

    /// The same for the node that was held up longest.
    pub(super) fn of_any(&self, span: &Range<Instant>) -> Duration {
        self.nodes.iter().map(|it| within(it, span)).fold(within(&self.host, span), Duration::max)
    }
}

fn within(stalls: &[Stall], span: &Range<Instant>) -> Duration {
    let first = stalls.partition_point(|it| it.span.end <= span.start);
    let stalls = stalls[first..].iter().take_while(|it| it.span.start < span.end);
    stalls.map(|it| it.length.min(it.span.end.min(span.end) - it.span.start.max(span.start))).sum()
}
