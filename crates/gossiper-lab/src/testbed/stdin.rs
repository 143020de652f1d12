//! The stdin of a node. Bytes that the node doesn't read wait here, so no operation blocks.

use std::collections::VecDeque;
use std::io::{ErrorKind, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use super::os;

/// After this time without input, a node gets a line from its reserve.
const PAUSE_MAX: Duration = Duration::from_millis(7);

/// The host shares it with the thread that writes the reserve.
#[derive(Debug)]
pub(super) struct Stdin(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// `None` once either side has closed it.
    pipe: Option<os::Writer>,
    waiting: VecDeque<u8>,
    is_closing: bool,
    /// The reserve, and the time of the last input. `None` until the thread is started.
    reserve: Option<(VecDeque<Arc<[u8]>>, Instant)>,
}

impl Stdin {
    pub(super) fn new(pipe: os::Writer) -> Self {
        Self(Arc::new(Mutex::new(State { pipe: Some(pipe), ..State::default() })))
    }

    /// Queues bytes. No line of the reserve comes between the parts.
    pub(super) fn push(&self, parts: &[&[u8]]) {
        lock(&self.0).push(parts);
    }

    /// Writes as much as the node reads, and returns the number of bytes that still wait.
    pub(super) fn flush(&self) -> usize {
        lock(&self.0).flush()
    }

    /// Closes the pipe once all bytes are written.
    pub(super) fn close(&self) {
        lock(&self.0).is_closing = true;
    }

    /// Replaces the reserve.
    pub(super) fn reserve(&self, lines: Vec<Arc<[u8]>>) {
        match &mut lock(&self.0).reserve {
            Some((reserve, _)) => *reserve = lines.into(),
            none => {
                *none = Some((lines.into(), Instant::now()));
                let state = Arc::downgrade(&self.0);
                thread::spawn(move || fill_pauses(&state));
            }
        }
    }
}

impl State {
    fn push(&mut self, parts: &[&[u8]]) {
        if self.pipe.is_some() && !self.is_closing {
            parts.iter().for_each(|&part| self.waiting.extend(part));
        }
    }

    fn flush(&mut self) -> usize {
        while let Some(pipe) = self.pipe.as_mut().filter(|_| !self.waiting.is_empty()) {
            match pipe.write(self.waiting.as_slices().0) {
                Ok(bytes) => drop(self.waiting.drain(..bytes)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return self.waiting.len(),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // The node has closed its stdin or ended. Its exit status will show it.
                Err(_) => self.pipe = None,
            }
            if let Some((_, last_input)) = &mut self.reserve {
                *last_input = Instant::now();
            }
        }
        self.waiting.clear();
        self.pipe.take_if(|_| self.is_closing);
        0
    }

    /// Writes a line of the reserve if the input has paused. Returns when to call it again.
    fn fill_pause(&mut self) -> Option<Duration> {
        let (lines, last_input) = self.reserve.as_mut()?;
        let left = PAUSE_MAX.checked_sub(last_input.elapsed());
        if left.is_none()
            && let Some(line) = lines.pop_front()
        {
            self.push(&[&line, b"\n"]);
            self.flush();
        }
        Some(left.unwrap_or(PAUSE_MAX))
    }
}

fn fill_pauses(state: &Weak<Mutex<State>>) {
    while let Some(pause) = state.upgrade().and_then(|state| lock(&state).fill_pause()) {
        thread::sleep(pause);
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
