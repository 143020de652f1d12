//! Rounds keep their interval. The usual mistake is to start another timer for each value or request.
//!
//! The rule compares three quiet periods of a node. It counts only the gossip that has the node's
//! oldest value, so a round may grow with the values, even if each value has a message of its own.

use super::rule::{Findings, Judged, Rule};
use crate::check::tasks::message::{Message, Moment};
use crate::check::tasks::trace::{NodeLog, Trace};
use crate::check::tasks::violation::{Lead, Violation};

pub(super) const STEADY: Rule =
    Rule::new("steady", "Rounds don't become ever more frequent", steady).repeated();

/// A quiet period has at least this many beats without input.
const BEATS_MIN: u32 = 25;
/// The rate must grow by this factor from each period to the next, and by the second factor in all.
const GROWTH: [f64; 2] = [1.4, 5.0];
/// The last period must have this many messages for each peer, more than a timer with jitter gains by chance.
const MESSAGES_MIN: usize = 10;

struct Period<'a> {
    began: Moment,
    ended: Moment,
    gossip: Vec<&'a Message>,
}

impl Period<'_> {
    /// The messages per second, and per beat. Load lowers the first rate and raises the second, so
    /// a change of the load can't make both of them grow.
    fn rates(&self) -> [f64; 2] {
        let lengths = [
            (self.ended.at - self.began.at).as_secs_f64(),
            f64::from(self.ended.beat - self.began.beat),
        ];
        lengths.map(|length| self.gossip.len() as f64 / length)
    }

    fn exceeds(&self, earlier: &Self, factor: f64) -> bool {
        self.rates()
            .into_iter()
            .zip(earlier.rates())
            .all(|(rate, earlier)| rate >= factor * earlier)
    }
}

fn periods<'a>(trace: &'a Trace, log: &'a NodeLog) -> Vec<Period<'a>> {
    let Some(&(_, oldest)) = log.listed.first() else { return Vec::new() };
    let inputs = trace.all(&log.requests).chain(trace.all(&log.heard)).map(Message::arrived);
    let mut inputs: Vec<Moment> = inputs.chain([trace.now]).collect();
    inputs.sort_unstable();
    let period = |pair: &[Moment]| {
        let (began, ended) = (pair[0], pair[1]);
        let timed =
            trace.all(&log.gossip).filter(|it| it.is_timed && (began..ended).contains(&it.sent));
        let gossip = timed.filter(|it| it.has(oldest) || it.values.is_empty()).collect();
        Period { began, ended, gossip }
    };
    let quiet = inputs.windows(2).filter(|pair| pair[1].beat >= pair[0].beat + BEATS_MIN);
    quiet.map(period).filter(|it| !it.gossip.is_empty()).collect()
}

fn steady(trace: &Trace, findings: &mut Findings) -> Judged {
    for (node, log) in &trace.logs {
        for periods in periods(trace, log).windows(3) {
            let [first, second, third] = periods else { continue };
            findings.cases += 1;
            if second.exceeds(first, GROWTH[0])
                && third.exceeds(second, GROWTH[0])
                && third.exceeds(first, GROWTH[1])
                && third.gossip.len() >= MESSAGES_MIN * (trace.cluster.size - 1)
            {
                let [low, middle, high] = [first, second, third].map(|it| it.rates()[0]);
                let text = format!(
                    "without any input, {node} gossips {low:.1} times per second at first, then {middle:.1} times, and then {high:.1} times"
                );
                let shown = first.gossip.iter().take(2).chain(&third.gossip).copied();
                return Err(Violation::new(text, shown)
                    .see([Lead::Started(*node), Lead::sent(third.gossip[0])]));
            }
        }
    }
    Ok(())
}
