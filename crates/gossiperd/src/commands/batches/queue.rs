//! Decides which of a job's changes the next request carries. It does no I/O.

use std::collections::VecDeque;
use std::mem;
use std::num::NonZeroU64;
use std::time::Duration;

use gossiperd_api::changes::{BATCH_BYTES_MAX, BATCH_LINES_MAX, KeyChange};
use gossiperd_api::rollout::stage::millis;
use gossiperd_client::write::{Condition, Write};

/// The largest batch of a job that needs several requests. That is half of nginx's default limit, and half of what
/// the slowest link that a node supports delivers before the node gives up on a body.
pub(super) const PART_BYTES_MAX: usize = 512 << 10;
/// Single writes that are in flight together share a sync of the node's disk.
const SINGLES_AT_ONCE: usize = 16;

/// The next requests of a job. The following part must wait for their answers.
pub(super) enum Part<'a> {
    /// The first `count` changes. They stay in the queue until [`Queue::on_batch_stored`].
    Batch { count: usize, body: Vec<u8> },
    /// Only values or only removals, each for a request of its own. They have left the queue.
    Singles(Vec<Write<'a>>),
}

/// The changes that a node has yet to store: first the values, and then the removals.
///
/// A node refuses a whole batch for one false condition. The job then reads the batch's keys again, and sends the rest. If
/// others write so often that this batch fails, too, each conflict halves the number of changes in a batch, down to single
/// writes. Each request without a conflict doubles that number again.
pub(super) struct Queue<'a> {
    writes: VecDeque<Write<'a>>,
    /// The last request has had a conflict.
    is_contended: bool,
    /// Never grows. It exceeds [`PART_BYTES_MAX`] only while one batch may still carry the whole job.
    bytes_max: usize,
    /// With 0, the next change travels alone.
    count_max: usize,
}

impl<'a> Queue<'a> {
    pub(super) fn new(mut writes: Vec<Write<'a>>) -> Self {
        writes.sort_by_key(|write| write.value.is_none());
        let may_fit = writes.len() <= BATCH_LINES_MAX;
        let bytes_max = if may_fit { BATCH_BYTES_MAX } else { PART_BYTES_MAX };
        Self { writes: writes.into(), is_contended: false, bytes_max, count_max: BATCH_LINES_MAX }
    }

    /// The keys of the changes, in their order.
    pub(super) fn keys(&self) -> impl Iterator<Item = &'a str> {
        self.writes.iter().map(|write| write.key)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Whether the job has turned out to need several requests.
    pub(super) fn is_divided(&self) -> bool {
        self.bytes_max <= PART_BYTES_MAX
    }

    /// The queue must not be empty. `age` is the part of each TTL that has passed by now.
    pub(super) fn next_part(&mut self, age: Duration) -> Part<'a> {
        let (mut count, mut body) = self.fill_batch(age);
        if !self.is_divided() && self.count_max > 0 && count < self.writes.len() {
            self.limit_bytes(PART_BYTES_MAX);
            (count, body) = self.fill_batch(age);
        }
        // The request for one key carries the value's plain bytes, so it passes limits that its JSON would exceed.
        if count > 1 {
            return Part::Batch { count, body };
        }
        let is_value = self.writes[0].value.is_some();
        let next = self.writes.iter().take(if self.count_max == 0 { 1 } else { SINGLES_AT_ONCE });
        let count = next.take_while(|write| write.value.is_some() == is_value).count();
        let aged = |write| Write { lifetime: ttl(&write, age), ..write };
        Part::Singles(self.writes.drain(..count).map(aged).collect())
    }

    /// Returns the changes of the batch.
    pub(super) fn on_batch_stored(&mut self, count: usize) -> Vec<Write<'a>> {
        self.on_no_conflict();
        self.writes.drain(..count).collect()
    }

    pub(super) fn on_no_conflict(&mut self) {
        self.is_contended = false;
        self.count_max = match self.count_max {
            0 => BATCH_LINES_MAX,
            count => (2 * count).clamp(2 * SINGLES_AT_ONCE, BATCH_LINES_MAX),
        };
    }

    /// One of the conditions in a batch of `count` changes doesn't hold. Returns the changes that leave the queue.
    pub(super) fn on_conflict(
        &mut self,
        count: usize,
        may_hold: impl Fn(&Write<'a>) -> bool,
    ) -> Vec<Write<'a>> {
        let (kept, dropped): (Vec<_>, Vec<_>) = self.writes.drain(..count).partition(may_hold);
        self.limit_bytes(PART_BYTES_MAX);
        if mem::replace(&mut self.is_contended, true) || dropped.is_empty() {
            self.count_max = if count / 2 > SINGLES_AT_ONCE { count / 2 } else { 1 };
        } else if !kept.is_empty() {
            // The keys after these haven't been read again.
            self.count_max = kept.len();
        }
        kept.into_iter().rev().for_each(|write| self.writes.push_front(write));
        dropped
    }

    /// The next change travels alone, to find out whether the job can go on.
    pub(super) fn try_one_change(&mut self) {
        self.count_max = 0;
    }

    /// No further batch is larger than this.
    pub(super) fn limit_bytes(&mut self, bytes: usize) {
        self.bytes_max = self.bytes_max.min(bytes).min(PART_BYTES_MAX);
    }

    /// Returns how many of the first changes fit the limits, and their lines.
    fn fill_batch(&self, age: Duration) -> (usize, Vec<u8>) {
        let (mut count, mut body) = (0, Vec::new());
        for write in self.writes.iter().take(self.count_max) {
            let line = line(write, ttl(write, age));
            if body.len() + line.len() > self.bytes_max {
                break;
            }
            body.extend(line);
            count += 1;
        }
        (count, body)
    }
}

/// What is left of a write's TTL. A TTL of 0 would remove the key.
fn ttl(write: &Write<'_>, age: Duration) -> Option<Duration> {
    let left = write.lifetime?.saturating_sub(age);
    Some(Duration::from_millis(millis(left).max(1)))
}

/// A change as a line of a batch.
pub(super) fn line(write: &Write<'_>, ttl: Option<Duration>) -> Vec<u8> {
    let mut change = KeyChange::new(write.key, write.value.as_deref());
    change.lifetime_ms = ttl.and_then(|ttl| NonZeroU64::new(millis(ttl)));
    match write.condition {
        Some(Condition::Matches(id)) => change.if_match = Some(id.to_string()),
        Some(Condition::Absent) => change.if_absent = true,
        None => {}
    }
    let mut line = serde_json::to_vec(&change).expect("a change has no maps");
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use gossiperd_api::Reach;
    use proptest::prelude::*;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn keys(count: usize) -> Vec<String> {
        (0..count).map(|key| key.to_string()).collect()
    }

    /// Without a size, the write is a removal.
    fn write(key: &str, size: Option<usize>) -> Write<'_> {
        let (value, lifetime) = (size.map(|size| vec![b'x'; size]), size.map(|_| HOUR));
        Write { value, lifetime, ..Write::new("t", key, Reach::default()) }
    }

    #[derive(Default)]
    struct Outcome {
        stored: Vec<String>,
        requests: usize,
        /// The lines of all batches, including the refused ones.
        lines: usize,
    }

    /// Runs a job against a node that refuses large batches, and the changes of some keys. Each part takes 1 ms.
    fn run(writes: Vec<Write<'_>>, size_limit: usize, conflicts: &HashSet<&str>) -> Outcome {
        run_reading(writes, size_limit, conflicts, true)
    }

    /// Unless `sees_conflicts`, other writers change the keys just after the job has read them again.
    fn run_reading(
        writes: Vec<Write<'_>>,
        size_limit: usize,
        conflicts: &HashSet<&str>,
        sees_conflicts: bool,
    ) -> Outcome {
        let (mut queue, mut outcome) = (Queue::new(writes), Outcome::default());
        let mut age = Duration::ZERO;
        while !queue.is_empty() {
            age += Duration::from_millis(1);
            let check_ttl = |key: &str, ttl: Option<Duration>| {
                assert!(ttl.is_none_or(|ttl| age + ttl == HOUR), "{key}: {ttl:?} after {age:?}");
            };
            match queue.next_part(age) {
                Part::Batch { count, body } => {
                    let lines = serde_json::Deserializer::from_slice(&body).into_iter();
                    let lines: Vec<KeyChange> = lines.map(Result::unwrap).collect();
                    assert_eq!(lines.len(), count);
                    for line in &lines {
                        let ttl = line.lifetime_ms.map(|ms| Duration::from_millis(ms.get()));
                        check_ttl(&line.key, ttl);
                    }
                    outcome.requests += 1;
                    outcome.lines += count;
                    if body.len() > size_limit {
                        queue.limit_bytes(body.len() / 2);
                    } else if lines.iter().any(|line| conflicts.contains(&*line.key)) {
                        queue.on_conflict(count, |it| {
                            !(sees_conflicts && conflicts.contains(it.key))
                        });
                    } else {
                        let stored = queue.on_batch_stored(count);
                        assert!(stored.iter().map(|it| it.key).eq(lines.iter().map(|it| &it.key)));
                        outcome.stored.extend(lines.into_iter().map(|line| line.key));
                    }
                }
                Part::Singles(writes) => {
                    let removals = writes.iter().filter(|write| write.value.is_none()).count();
                    assert!(removals == 0 || removals == writes.len());
                    writes.iter().for_each(|write| check_ttl(write.key, write.lifetime));
                    outcome.requests += writes.len();
                    let keys = writes.iter().map(|write| write.key);
                    let stored = Vec::from_iter(keys.filter(|key| !conflicts.contains(key)));
                    if stored.len() == writes.len() {
                        queue.on_no_conflict();
                    }
                    outcome.stored.extend(stored.into_iter().map(String::from));
                }
            }
        }
        outcome
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn each_change_without_a_conflict_is_stored_once_and_values_precede_removals(
            changes in prop::collection::vec((prop::option::of(0..300_usize), prop::bool::weighted(0.03)), 0..200),
            size_limit in prop_oneof![0..2_000_usize, Just(usize::MAX)],
            sees_conflicts: bool,
        ) {
            let keys = keys(changes.len());
            let changes = Vec::from_iter(keys.iter().map(String::as_str).zip(changes));
            let writes = changes.iter().map(|(key, (size, _))| write(key, *size)).collect();
            let (conflicts, wanted): (Vec<_>, Vec<_>) =
                changes.into_iter().partition(|(_, (_, is_conflict))| *is_conflict);
            let (values, removals): (Vec<_>, Vec<_>) =
                wanted.into_iter().partition(|(_, (size, _))| size.is_some());
            let expected = Vec::from_iter(values.iter().chain(&removals).map(|(key, _)| *key));
            let conflicts = conflicts.iter().map(|(key, _)| *key).collect();
            prop_assert_eq!(run_reading(writes, size_limit, &conflicts, sees_conflicts).stored, expected);
        }
    }

    #[test]
    fn what_fits_one_batch_stays_one_batch_and_the_rest_takes_few_requests() {
        for (count, size, requests) in [(10_000, 60, 1), (10_001, 1, 2), (4, 200_000, 1)] {
            let keys = keys(count);
            let writes = keys.iter().map(|key| write(key, Some(size))).collect();
            assert_eq!(run(writes, usize::MAX, &HashSet::new()).requests, requests, "{count}");
        }
    }

    #[test]
    fn conflicts_that_a_second_read_finds_cost_each_batch_one_more_request() {
        let keys = keys(4_000);
        let conflicts = keys.iter().step_by(20).map(String::as_str).collect();
        let writes = keys.iter().map(|key| write(key, Some(1))).collect();
        let Outcome { requests, stored, .. } = run(writes, usize::MAX, &conflicts);
        assert_eq!((requests, stored.len()), (2, 3_800));
    }

    #[test]
    fn the_work_grows_with_the_conflicts_and_ends_near_one_request_for_each_key() {
        let keys = keys(4_000);
        for distance in [4_000, 500, 50, 1] {
            let conflicts = keys.iter().rev().step_by(distance).map(String::as_str).collect();
            let writes = keys.iter().map(|key| write(key, None)).collect();
            let Outcome { requests, lines, .. } =
                run_reading(writes, usize::MAX, &conflicts, false);
            // A conflict costs a few batches for each of the eight sizes, and two groups of single writes.
            let requests_max = (64 * conflicts.len()).min(keys.len() + 8);
            assert!(requests <= requests_max, "{distance}: {requests} requests");
            assert!(lines <= 5 * keys.len(), "{distance}: {lines} lines");
        }
    }
}
