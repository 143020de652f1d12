//! Tells the user on stderr what a check waits for, once it has been silent for a moment.

use std::io::{IsTerminal as _, Stderr, Write as _, stderr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anstream::AutoStream;

/// A terminal gets one line that changes in place, this often.
const REFRESH: Duration = Duration::from_millis(200);
/// A file or a pipe gets a line for each change, but at most one in this time.
const LINE_GAP: Duration = Duration::from_secs(2);

pub(crate) struct Progress(Arc<Mutex<State>>);

struct State {
    text: String,
    shown: String,
    last_output: Instant,
    is_terminal: bool,
}

impl Progress {
    pub(crate) fn start() -> Self {
        let (last_output, is_terminal) = (Instant::now(), stderr().is_terminal());
        let state = State { text: String::new(), shown: String::new(), last_output, is_terminal };
        let state = Arc::new(Mutex::new(state));
        let weak = Arc::downgrade(&state);
        thread::spawn(move || {
            while weak.upgrade().map(|state| lock(&state).show()).is_some() {
                thread::sleep(REFRESH);
            }
        });
        Self(state)
    }

    /// An empty text clears the line at once, so that results can follow.
    pub(crate) fn set(&self, text: &str) {
        let mut state = lock(&self.0);
        text.clone_into(&mut state.text);
        if text.is_empty() {
            if state.is_terminal && !state.shown.is_empty() {
                // If stderr is closed, the check goes on without progress.
                let _ = write!(terminal(), "\r\x1b[K");
            }
            (state.shown, state.last_output) = (String::new(), Instant::now());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.set("");
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl State {
    fn show(&mut self) {
        let gap = if self.is_terminal { REFRESH } else { LINE_GAP };
        if self.text == self.shown || self.last_output.elapsed() < gap {
            return;
        }
        let _ = match self.is_terminal {
            // Wrapping is switched off for this line, so that a narrow terminal can overwrite it too.
            true => write!(terminal(), "\r\x1b[K\x1b[?7l  ...   {}\x1b[?7h", self.text),
            false => writeln!(stderr(), "  ...   {}", self.text),
        };
        (self.shown, self.last_output) = (self.text.clone(), Instant::now());
    }
}

/// Stderr, where escape sequences work. The older console of Windows must be asked for that.
fn terminal() -> AutoStream<Stderr> {
    AutoStream::always_ansi(stderr())
}
