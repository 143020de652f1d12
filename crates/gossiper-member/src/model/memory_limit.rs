//! How much memory a node may use, and how its queues share that memory.
//!
//! A peer's message passes the first three of these queues on its way to the disk, and an application's message the last two.
//! A full queue holds up the one before it, so a slow disk slows down the senders, and loses nothing.
//!
//! | queue | with 128 MiB | full size | from a limit of |
//! | --- | --- | --- | --- |
//! | the [window](MemoryLimit::window_bytes) of each connection | 1 MiB | 4 MiB | 512 MiB |
//! | the [inbox](MemoryLimit::inbox_bytes) | 4 MiB | 32 MiB | 1 GiB |
//! | the [backlog](MemoryLimit::backlog_bytes) | 16 MiB | 128 MiB | 1 GiB |
//! | the [application's queue](MemoryLimit::calls_bytes) | 8 MiB | 128 MiB | 2 GiB |

/// No queue is shorter than under this limit, in which a node can hardly start.
const LIMIT_MIN: u64 = 32 << 20;

/// A limit on memory that the node's process must keep. The default is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryLimit {
    /// The limit of the process.
    pub bytes: u64,
    /// How many nodes share the process.
    pub nodes: u16,
    /// The origin of the limit, such as "the cgroup's limit".
    pub source: &'static str,
    /// The largest index with which each node can start, run, and join within the limit.
    pub index_bytes: u64,
}

impl Default for MemoryLimit {
    fn default() -> Self {
        Self { bytes: u64::MAX, nodes: 1, source: "no limit", index_bytes: u64::MAX }
    }
}

impl MemoryLimit {
    /// The limit on unread bytes per peer. The full size is the most that is safe: iroh closes a
    /// connection whose stream has over 1,024 gaps.
    #[must_use]
    pub fn window_bytes(self) -> usize {
        self.share(128, 4 << 20)
    }

    /// How much memory the packets of all peers may take while they wait for the node.
    #[must_use]
    pub fn inbox_bytes(self) -> usize {
        self.share(32, 32 << 20)
    }

    /// How much memory messages may take while they wait for the disk.
    #[must_use]
    pub fn backlog_bytes(self) -> usize {
        self.share(8, 128 << 20)
    }

    /// How much memory the application's messages may take while they wait for the node.
    #[must_use]
    pub fn calls_bytes(self) -> usize {
        self.share(16, 128 << 20)
    }

    /// One in so many `parts` of the node's memory, up to a `full` size.
    fn share(self, parts: u64, full: u64) -> usize {
        (self.node_bytes().max(LIMIT_MIN) / parts).min(full) as usize
    }

    pub(crate) fn node_bytes(self) -> u64 {
        self.bytes / u64::from(self.nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queues_mib(limit: MemoryLimit) -> [usize; 4] {
        [limit.window_bytes(), limit.inbox_bytes(), limit.backlog_bytes(), limit.calls_bytes()]
            .map(|bytes| bytes >> 20)
    }

    #[test]
    fn queues_follow_the_limit_between_their_least_and_their_full_size() {
        let limit = |mib: u64| MemoryLimit { bytes: mib << 20, ..MemoryLimit::default() };
        assert_eq!(queues_mib(limit(0)), [0, 1, 4, 2]);
        assert_eq!(queues_mib(limit(128)), [1, 4, 16, 8]);
        assert_eq!(queues_mib(MemoryLimit { nodes: 4, ..limit(512) }), [1, 4, 16, 8]);
        assert_eq!(queues_mib(limit(2_048)), [4, 32, 128, 128]);
        assert_eq!(queues_mib(MemoryLimit::default()), [4, 32, 128, 128]);
    }
}
