//! Fits the size of a stream's chunks to the speed at which they leave.
//!
//! Large chunks make a replay cheap, but each one stays in memory until its client has read it. A client that is slow, or one
//! of hundreds that begin together, gains little from them. So while the node holds many responses, a stream reads about as
//! much at once as it has lately delivered in [`PERIOD`]. All streams together then hold about what the node delivers in that time.

use std::time::Duration;

use tokio::time::Instant;

/// How many bytes of the log a stream reads at once. With less, the reads would cost more than the encoding.
const BYTES_MIN: usize = 32 << 10;
const BYTES_MAX: usize = 256 << 10;
const PERIOD: Duration = Duration::from_millis(50);
/// While all responses take less memory than this, every stream gets large chunks. A distant client then finds its next events
/// ready when its window opens.
const AMPLE_BYTES: usize = 4 << 20;

/// The size of a group's reads.
pub(super) struct Pace {
    bytes: usize,
    /// When the last chunk was read, if it was large enough to say anything about the client's speed.
    read_at: Option<Instant>,
}

impl Pace {
    pub(super) fn new() -> Self {
        Self { bytes: BYTES_MIN, read_at: None }
    }

    /// How many bytes a group with so many members may read now, if all responses have `held` bytes. The members share each chunk.
    pub(super) fn next_read(&mut self, members: usize, held: usize, now: Instant) -> usize {
        let is_fast = self.read_at.take().is_some_and(|at| now - at < PERIOD);
        let bytes = if held < AMPLE_BYTES {
            BYTES_MAX
        } else if is_fast {
            // The first chunks leave at once even if the client reads nothing, so the size grows more slowly than it shrinks.
            self.bytes + self.bytes / 4
        } else {
            self.bytes / 2
        };
        self.bytes = bytes.clamp(BYTES_MIN, BYTES_MAX);
        self.bytes.saturating_mul(members).min(BYTES_MAX)
    }

    /// The group has read a chunk of this size.
    pub(super) fn on_chunk(&mut self, bytes: usize, now: Instant) {
        self.read_at = (bytes >= self.bytes / 2).then_some(now);
    }

    /// Whether the group should read its next chunk while the last one leaves.
    pub(super) fn reads_ahead(&self) -> bool {
        self.bytes == BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes of some reads, if each chunk has `share` percent of the size and takes `time` to leave.
    fn reads(pace: &mut Pace, count: usize, share: usize, time: Duration) -> Vec<usize> {
        let mut now = pace.read_at.unwrap_or_else(Instant::now);
        let read = |_| {
            now += time;
            let bytes = pace.next_read(1, AMPLE_BYTES, now);
            pace.on_chunk(bytes * share / 100, now);
            bytes
        };
        (0..count).map(read).collect()
    }

    #[test]
    fn at_a_busy_node_only_a_stream_whose_full_chunks_leave_quickly_gets_large_ones() {
        let mut pace = Pace::new();
        assert_eq!(reads(&mut pace, 20, 100, PERIOD), [BYTES_MIN; 20]);
        assert_eq!(reads(&mut pace, 20, 1, Duration::ZERO)[2..], [BYTES_MIN; 18]);
        assert!(!pace.reads_ahead());
        assert_eq!(reads(&mut pace, 12, 100, PERIOD / 2)[11], BYTES_MAX);
        assert!(pace.reads_ahead());
        assert_eq!(reads(&mut pace, 3, 100, PERIOD)[2], BYTES_MIN);
    }

    #[test]
    fn a_large_group_reads_large_chunks_although_it_takes_long_to_serve_all_members() {
        assert_eq!(Pace::new().next_read(10_000, AMPLE_BYTES, Instant::now()), BYTES_MAX);
    }

    #[test]
    fn at_an_idle_node_even_the_first_chunk_is_large() {
        let mut pace = Pace::new();
        assert!(pace.next_read(1, 0, Instant::now()) == BYTES_MAX && pace.reads_ahead());
    }
}
