//! Keeps large messages from piling up in the allocator.
//!
//! Suppose that a blocking thread reads a value from disk, and a worker frees it. The daemon's allocator, mimalloc 2, reuses
//! such a block only after the first thread has collected it, and a thread collects at every hundredth allocation of over a
//! kilobyte (`_mi_malloc_generic`). So a thread that allocates little besides messages of 1 MB holds 100 MB of freed ones.
//! No setting changes that number, and the function that collects at once is `unsafe`.

use std::hint::black_box;

/// After so many allocations of this size, a thread has collected.
const COLLECTS_AFTER: usize = 100;
const COUNTED_BYTES: usize = 2 << 10;
/// A large allocation counts once for each of these, so a thread collects after about 3 MB.
const STEP_BYTES: usize = 32 << 10;

/// This thread allocates so many bytes, which another thread may free. For a megabyte, this takes about a microsecond.
pub(crate) fn on_handed_over(bytes: usize) {
    for _ in 0..(bytes / STEP_BYTES).min(COLLECTS_AFTER) {
        drop(black_box(Vec::<u8>::with_capacity(COUNTED_BYTES)));
    }
}
