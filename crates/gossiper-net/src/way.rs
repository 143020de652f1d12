//! When and how a message has reached each member.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossiper_core::NodeId;
use gossiper_member::format::survey::{ASKED_MAX, Question, Via};
use gossiper_member::node::Answer;

use crate::{Closed, Gossiper, MessageId, Silence};

/// If a sender got a message this much later than its receiver, that is no error of measurement: it
/// has lost the message in a crash, and has got it again. A guess.
const DELIVERED_AGAIN: Duration = Duration::from_secs(1);

/// The way of a message to some members.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Way {
    /// The name of the member that has published it.
    pub publisher: String,
    /// Up to 100 members, sorted by name. The publisher is among them as long as it is a member.
    pub members: Vec<(String, Whereabouts)>,
    /// If there are more members: the name to go on after.
    pub next: Option<String>,
}

/// A member's answer about a message.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Whereabouts {
    /// It remembers how the message arrived.
    Arrived(Arrival),
    /// It has the message, but has since restarted or received 10,000 others.
    Held,
    /// It doesn't have the message.
    Missing,
    /// It hasn't answered.
    Unknown(Silence),
}

/// How a message has reached a member.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Arrival {
    /// The mechanism that brought it.
    pub via: Via,
    /// The member that sent it. For the publisher, this is its own name.
    pub from: String,
    /// How many hops it has traveled.
    pub hops: u32,
    /// Whether the publisher's direct copy came first. Such a copy counts as one hop of the tree.
    pub is_copy: bool,
    /// When it arrived, by the clock of the node that has asked.
    pub time: SystemTime,
    /// How far that may be off, because the member's answer took time.
    pub error: Duration,
}

impl Gossiper {
    /// Asks members when and how they got a message, and waits up to `time` for those that are up. One call
    /// asks the publisher, and one page of the members whose names sort after `after`. Pass `""` for the
    /// first page.
    ///
    /// # Errors
    ///
    /// If the node has shut down.
    pub async fn way(&self, id: MessageId, after: &str, time: Duration) -> Result<Way, Closed> {
        let name_of = |number| self.0.links.name_of(number).to_string();
        let publisher = name_of(id.0.origin);
        let (origin, mut members): (Vec<_>, Vec<_>) =
            self.members().into_iter().partition(|member| member.name == publisher);
        members.retain(|member| *member.name > *after);
        let room = ASKED_MAX - 1;
        let next = (members.len() > room).then(|| members[room - 1].name.clone());
        members.truncate(room);
        members.extend(origin);
        members.sort_by(|one, other| one.name.cmp(&other.name));
        if members.is_empty() {
            return Ok(Way { publisher, members: Vec::new(), next });
        }
        let numbers = members.iter().map(|member| member.number).collect();
        let question = Question { query: 0, message: Some(id.0), members: numbers };
        let answers = self.ask(&members, question, time).await?;
        let mut arrivals = arrivals(answers.iter().flatten(), id.0.origin, name_of);
        let members = members.into_iter().zip(answers).map(|(member, answer)| {
            let whereabouts = match (arrivals.remove(&member.number), answer) {
                (Some(arrival), _) => Whereabouts::Arrived(arrival),
                (None, Ok(answer)) if answer.report.holds => Whereabouts::Held,
                (None, Ok(_)) => Whereabouts::Missing,
                (None, Err(silence)) => Whereabouts::Unknown(silence),
            };
            (member.name, whereabouts)
        });
        Ok(Way { publisher, members: members.collect(), next })
    }
}

/// When a member has answered by this node's clock, and how far that may be off.
///
/// It was during the round trip. If the member's clock agrees with that, it is the best estimate,
/// because the two directions can take very different times. Otherwise, the middle is (Cristian, 1989).
fn answered(answer: &Answer) -> (SystemTime, Duration) {
    let trip = answer.received - answer.asked.at;
    let theirs = UNIX_EPOCH + Duration::from_micros(answer.report.time_us);
    let there = theirs.duration_since(answer.asked.time).ok().filter(|&there| there <= trip);
    let there = there.unwrap_or(trip / 2);
    (answer.asked.time + there, there.max(trip - there))
}

/// Puts all arrivals on this node's clock, so that none is earlier than the one at its sender.
fn arrivals<'a>(
    answers: impl Iterator<Item = &'a Answer>,
    origin: NodeId,
    name_of: impl Fn(NodeId) -> String,
) -> BTreeMap<NodeId, Arrival> {
    let mut steps = Vec::from_iter(answers.filter_map(|it| Some((it, it.report.step?))));
    steps.sort_by_key(|(_, step)| step.hops);
    let mut arrivals = BTreeMap::<NodeId, Arrival>::new();
    for (answer, step) in steps {
        let (answered, error) = answered(answer);
        let time = answered.checked_sub(Duration::from_micros(step.age_us)).unwrap_or(UNIX_EPOCH);
        let before = [step.from, origin].into_iter().filter_map(|it| arrivals.get(&it));
        let before =
            before.filter(|it| it.hops == 0 || it.time < time + error + it.error + DELIVERED_AGAIN);
        let time = before.map(|it| it.time).fold(time, SystemTime::max);
        let from = name_of(step.from);
        arrivals.insert(
            answer.from,
            Arrival { via: step.via, from, hops: step.hops, is_copy: step.is_copy, time, error },
        );
    }
    arrivals
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use gossiper_member::format::survey::{Report, Step};
    use gossiper_member::model::time::Now;

    use super::*;

    /// The times along a chain of members, each with its clock and the message's age there. They are
    /// asked at 10,000 µs, and their answers take until 10,400.
    fn times(chain: &[(u64, u64)]) -> Vec<u128> {
        let asked = Now { at: Instant::now(), time: UNIX_EPOCH + Duration::from_micros(10_000) };
        let answers = Vec::from_iter((0_u32..).zip(chain).map(|(hops, &(time_us, age_us))| {
            let from = NodeId(hops.saturating_sub(1).into());
            let step = Some(Step { via: Via::Tree, from, hops, age_us, is_copy: false });
            let report = Report { time_us, step, ..Report::default() };
            let received = asked.at + Duration::from_micros(400);
            Answer { from: NodeId(hops.into()), report, asked, received }
        }));
        let arrivals = arrivals(answers.iter().rev(), NodeId(0), |number| number.to_string());
        arrivals
            .values()
            .map(|it| it.time.duration_since(UNIX_EPOCH).unwrap().as_micros())
            .collect()
    }

    #[test]
    fn a_wrong_clock_is_corrected() {
        assert_eq!(times(&[(10_010, 900), (0, 700), (u64::MAX, 500)]), [9_110, 9_500, 9_700]);
    }

    #[test]
    fn times_never_run_backwards() {
        assert_eq!(times(&[(10_000, 900), (10_400, 700), (10_000, 600)]), [9_100, 9_700, 9_700]);
    }
}
