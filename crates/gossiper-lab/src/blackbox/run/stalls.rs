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
        // A node's wait adds to the host's stalls only as far as it can't have coincided with those.
        let apart = parts_within(&self.nodes[node], span)
            .map(|part| part.length.saturating_sub(within(&self.host, &part.span)));
        within(&self.host, span) + apart.sum::<Duration>()
    }

    /// The longest time for which the machine has held up the host, or any one node, within `span`.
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
    parts_within(stalls, span).map(|part| part.length).sum()
}

/// As much of each stall as can lie within `span`.
fn parts_within(stalls: &[Stall], span: &Range<Instant>) -> impl Iterator<Item = Stall> {
    let first = stalls.partition_point(|it| it.span.end <= span.start);
    stalls[first..].iter().take_while(|it| it.span.start < span.end).map(|it| {
        let span = it.span.start.max(span.start)..it.span.end.min(span.end);
        Stall { length: it.length.min(span.end - span.start), span }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalls_of_a_node_and_of_the_host_add_up_unless_they_may_have_coincided() {
        let at = |seconds| Instant::START + Duration::from_secs(seconds);
        let mut stalls = Stalls::new(2);
        stalls.on_host(at(4)..at(15));
        stalls.on_node(0, at(0)..at(4), Duration::from_secs(3));
        stalls.on_node(1, at(3)..at(15), Duration::from_secs(3));
        assert_eq!([0, 1].map(|node| stalls.of_node(node, &(at(0)..at(10))).as_secs()), [9, 6]);
    }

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
