//! The times at which the machine has kept the host or a node from running.

use std::ops::Range;
use std::time::Duration;

use gossiper_core::Instant;

/// A stall may cost this many times its length, because the nodes must then work off a backlog, and
/// trust the peers again that seemed dead.
pub(super) const AFTERMATH: u32 = 2;
/// No aftermath lasts longer than Maelstrom's recovery.
const AFTERMATH_MAX: Duration = Duration::from_secs(10);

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

    /// The longest stall that began before `time`, and whose aftermath lasts until then.
    pub(super) fn lingering(&self, time: Instant) -> Duration {
        let recent = self.nodes.iter().chain([&self.host]).flat_map(|stalls| {
            let first = stalls.partition_point(|it| it.span.end + AFTERMATH_MAX <= time);
            stalls[first..].iter().take_while(move |it| it.span.start < time)
        });
        let lasting = recent.filter(|it| it.span.end + AFTERMATH * it.length > time);
        lasting.map(|it| it.length).max().unwrap_or_default()
    }
}

fn within(stalls: &[Stall], span: &Range<Instant>) -> Duration {
    let first = stalls.partition_point(|it| it.span.end <= span.start);
    let stalls = stalls[first..].iter().take_while(|it| it.span.start < span.end);
    stalls.map(|it| it.length.min(it.span.end.min(span.end) - it.span.start.max(span.start))).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_lingers_for_twice_its_length_and_short_stalls_do_not_add_up() {
        let at = |ms| Instant::START + Duration::from_millis(ms);
        let mut stalls = Stalls::new(1);
        stalls.on_host(at(1000)..at(1800));
        for start in (5000..6000).step_by(20) {
            stalls.on_node(0, at(start)..at(start + 20), Duration::from_millis(10));
        }
        let lengths = [999, 1799, 3399, 3400, 6000].map(|ms| stalls.lingering(at(ms)).as_millis());
        assert_eq!(lengths, [0, 800, 800, 0, 10]);
    }
}
