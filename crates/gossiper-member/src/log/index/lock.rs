//! The lock of the log.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

/// How often a long walk offers its processor to a waiting thread before it goes on.
const YIELDS_MAX: usize = 1_000;

/// A mutex whose users can let others go first.
///
/// A long walk releases the lock between its steps. But it would take it again before a waiting thread has
/// woken up, and so hold up publishing to its end. Strict turns would slow down everything else.
#[derive(Debug, Default)]
pub(super) struct Lock<T> {
    mutex: Mutex<T>,
    waiting: AtomicUsize,
}

impl<T> Lock<T> {
    pub(super) fn new(value: T) -> Self {
        Self { mutex: Mutex::new(value), waiting: AtomicUsize::new(0) }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, T> {
        if let Ok(guard) = self.mutex.try_lock() {
            return guard;
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let guard = self.mutex.lock().unwrap_or_else(PoisonError::into_inner);
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        guard
    }

    /// Gives the waiting threads time to take the lock. The caller doesn't hold it.
    pub(super) fn let_others_in(&self) {
        for _ in 0..YIELDS_MAX {
            if self.waiting.load(Ordering::Relaxed) == 0 {
                return;
            }
            thread::yield_now();
        }
    }
}
