//! Finds the threads of a Rust node that are stuck, and shows the lines at which they wait.
//!
//! An idle thread waits without a timeout, too: a writer for its channel, or `main` for a `join`. Showing such a
//! thread would blame it for a message that the program simply doesn't send. So a thread counts as stuck only if
//! it has left the place where it usually waits. A suspended task has no stack, and is never shown.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::sources::{self, Sources};
use crate::check::stderr::Stderr;
use crate::diagnostic::text::height;
use crate::diagnostic::{Diagnostic, Excerpt};
use crate::testbed::Host;
use crate::testbed::stacks::{Awaits, Habit, Stack, Stacks};
use crate::traceback::rust::Frame;

/// A shorter wait may end by itself, for example because the holder of a lock sleeps.
pub(in crate::check) const WAIT_MIN: Duration = Duration::from_secs(1);
const SHUTDOWN_TIME: Duration = Duration::from_millis(25);
/// rustfmt may spread `.lock().unwrap().recv()` over this many lines.
const CHAIN_LINES: u32 = 3;
const THREADS_MAX: usize = 3;
const FRAMES_MAX: usize = 4;
/// The excerpts may take this many rows even if the rest of the failure fills the screen.
const ROWS_MIN: usize = 12;

/// The work that a node has left undone.
#[derive(Clone, Copy)]
pub(in crate::check) enum Missing {
    /// The answer to a request that was sent at this time.
    Answer(Duration),
    /// Any other message.
    Message,
}

/// The thing that a thread waits for, by the function of a library that it has called.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Object {
    Lock,
    Space,
    Message,
    Notification,
    Thread,
    Unknown,
    /// The thread is in `block_on`.
    Future,
    /// tokio's runtime is being dropped.
    Shutdown,
}

impl Object {
    /// The outermost call decides, because a channel, for example, has locks inside.
    fn of(calls: &[Frame]) -> Self {
        let object = |frame: &Frame| {
            let (file, name) = (frame.library()?, frame.name());
            let has = |words: &[&str]| words.iter().any(|word| file.contains(word));
            Some(match () {
                () if name.contains("block_on") => Self::Future,
                () if frame.is_scheduler() && name == "shutdown" => Self::Shutdown,
                () if has(&["mutex", "rwlock", "reentrant_lock"]) => Self::Lock,
                () if has(&["mpsc", "mpmc", "channel", "flume", "oneshot"]) => {
                    if name.contains("send") { Self::Space } else { Self::Message }
                }
                () if has(&["barrier"]) => Self::Unknown,
                () if has(&["condvar"]) => Self::Notification,
                () if has(&["/thread/"]) && ["join", "scope"].contains(&&*name) => Self::Thread,
                () => return None,
            })
        };
        calls.iter().rev().find_map(object).unwrap_or(Self::Unknown)
    }

    fn phrase(self) -> &'static str {
        match self {
            Self::Lock => " for a lock",
            Self::Space => " for space in a channel",
            Self::Message => " for a message from a channel",
            Self::Notification => " for a `Condvar`",
            Self::Thread => " for the end of another thread",
            Self::Future => " for a future",
            Self::Unknown | Self::Shutdown => "",
        }
    }
}

/// A stack that has frames of the program.
struct Waiter<'a> {
    stack: &'a Stack,
    object: Object,
    /// The program's own frames, the innermost first. There is at least one.
    frames: Vec<Frame>,
}

impl<'a> Waiter<'a> {
    fn of(stack: &'a Stack) -> Option<Self> {
        let is_own = |frame: &&Frame| frame.library().is_none();
        let (calls, callers) =
            stack.frames.split_at(stack.frames.iter().position(|it| is_own(&it))?);
        let object = Object::of(calls);
        // Unless a task has called it, `block_on` is the runtime's idle loop, as in `#[tokio::main]`.
        if object == Object::Future && !callers.iter().any(Frame::is_scheduler) {
            return None;
        }
        let own = callers.iter().take_while(|frame| !frame.is_scheduler()).filter(is_own);
        Some(Self { stack, object, frames: own.take(FRAMES_MAX).cloned().collect() })
    }

    /// Whether two threads are idle workers that share a `Mutex<Receiver>`. Such a worker receives right after it has locked.
    /// A handler that locks, and waits for an acknowledgement several lines later, is no such worker.
    fn shares_receiver(&self, other: &Self) -> bool {
        let (locks, receives) = match (self.object, other.object) {
            (Object::Lock, Object::Message) => (&self.frames, &other.frames),
            (Object::Message, Object::Lock) => (&other.frames, &self.frames),
            _ => return false,
        };
        (&locks[0].function, &locks[1..]) == (&receives[0].function, &receives[1..])
            && (locks[0].line..locks[0].line + CHAIN_LINES).contains(&receives[0].line)
    }

    fn is_stuck(&self, all: &[Self], stacks: &Stacks, missing: Missing) -> bool {
        let Stack { awaits, habit, lines_before, .. } = *self.stack;
        if awaits != Awaits::Thread
            || habit == Habit::Usual
            || stacks.now < self.stack.since() + WAIT_MIN
            || all.iter().any(|other| self.shares_receiver(other))
        {
            return false;
        }
        match (self.object, missing) {
            (Object::Shutdown, _) => false,
            (Object::Lock | Object::Space, _) => true,
            // With its `init`, a node starts its workers, and `main` may settle into a `join`.
            _ if lines_before <= 1 => {
                stacks.is_deaf && (habit != Habit::First || self.stack.is_main)
            }
            (_, Missing::Answer(asked)) => habit != Habit::First || self.stack.since() >= asked,
            (_, Missing::Message) => habit == Habit::New,
        }
    }

    fn who(&self) -> String {
        match (self.stack.threads, self.stack.is_main) {
            (1, true) => "the main thread".to_owned(),
            (1, false) => "a thread".to_owned(),
            (threads, _) => format!("each of {threads} threads"),
        }
    }

    fn sentence(&self, has_times: bool) -> String {
        let (who, object) = (self.who(), self.object.phrase());
        let place = sources::place(&self.frames[0]);
        crate::diagnostic::sentence(&match has_times {
            true => {
                let since = self.stack.since().as_millis();
                format!("{who} has waited at {place}{object} since {since} ms")
            }
            false => format!("{who} waits at {place}{object}"),
        })
    }

    /// The excerpts of the innermost `frames`. The first title also names the thread.
    fn excerpts(&self, sources: &Sources, frames: usize, is_stuck: bool) -> Vec<Excerpt> {
        let fact = format!("waits{}", self.object.phrase());
        let frames = &self.frames[..frames.min(self.frames.len())];
        let mut excerpts = sources.excerpts(frames, is_stuck.then_some(&*fact));
        if let Some(first) = excerpts.first_mut() {
            let who =
                if is_stuck { self.who() } else { format!("meanwhile, {} waits here", self.who()) };
            first.title =
                if first.title.is_empty() { who } else { format!("{who}, {}", first.title) };
        }
        excerpts
    }
}

/// If `main` has returned, tokio still waits for its pending read of stdin, and the error of `main` is printed only
/// afterwards. This function ends that read, and adds the node's last words to its `stderr`. The run must be over.
pub(in crate::check) fn finish_shutdown<T: Default>(
    stacks: &Stacks,
    host: &mut Host,
    place: usize,
    stderr: &mut Stderr<T>,
) {
    let mut waiters = stacks.stacks.iter().filter_map(Waiter::of);
    if waiters.any(|waiter| waiter.stack.is_main && waiter.object == Object::Shutdown) {
        let keep = |_, line| stderr.push_at(T::default(), line);
        host.await_exit(place..place + 1, SHUTDOWN_TIME, &AtomicBool::new(false), keep);
        stderr.on_ended(host, place);
    }
}

/// The threads that keep a node from its work.
pub(in crate::check) struct Stuck<'a> {
    stuck: Vec<Waiter<'a>>,
    /// If a thread waits for a lock, one of the other threads may hold it.
    others: Vec<Waiter<'a>>,
}

impl<'a> Stuck<'a> {
    /// Returns `None` if no thread is stuck.
    pub(in crate::check) fn find(stacks: &'a Stacks, missing: Missing) -> Option<Self> {
        let all: Vec<_> = stacks.stacks.iter().filter_map(Waiter::of).collect();
        let verdicts: Vec<_> = all.iter().map(|it| it.is_stuck(&all, stacks, missing)).collect();
        let (mut stuck, mut others) = (Vec::new(), Vec::new());
        for (waiter, is_stuck) in all.into_iter().zip(verdicts) {
            if is_stuck { &mut stuck } else { &mut others }.push(waiter);
        }
        // The threads that have got stuck first keep the later ones waiting, so those are left out first.
        stuck.truncate(THREADS_MAX);
        let awaits_lock = stuck.iter().any(|waiter| waiter.object == Object::Lock);
        // The holder has started to wait before the first thread that it keeps out, unless it sleeps in a loop.
        let since = stuck.first()?.stack.since();
        others.retain(|it| {
            awaits_lock && (it.stack.since() <= since || it.stack.awaits != Awaits::Thread)
        });
        others.truncate(THREADS_MAX - stuck.len());
        Some(Self { stuck, others })
    }

    /// Adds a sentence and the excerpts for each thread. A sample's report has no times.
    pub(in crate::check) fn describe(
        &self,
        into: &mut Diagnostic,
        sources: &Sources,
        has_times: bool,
    ) {
        into.details.extend(self.stuck.iter().map(|waiter| waiter.sentence(has_times)));
        if self.stuck.iter().any(|waiter| waiter.object == Object::Lock) {
            into.hint(
                "A lock stays taken until its guard is dropped, even for the thread that holds it.",
                None,
            );
        }
        let rows = into.free_rows().max(ROWS_MIN);
        // Each thread has its innermost frame. The remaining rows go to callers, first to those of the oldest wait.
        let mut threads = Vec::from_iter(self.stuck.iter().map(|it| it.excerpts(sources, 1, true)));
        for (place, waiter) in self.stuck.iter().enumerate() {
            let free = (rows + height(&threads[place])).saturating_sub(height(&threads.concat()));
            let mut deeper =
                (2..=FRAMES_MAX).rev().map(|frames| waiter.excerpts(sources, frames, true));
            if let Some(excerpts) = deeper.find(|excerpts| height(excerpts) <= free) {
                threads[place] = excerpts;
            }
        }
        let mut excerpts = threads.concat();
        for other in &self.others {
            let more = other.excerpts(sources, 1, false);
            if !excerpts.is_empty() && height(&excerpts) + height(&more) <= rows {
                excerpts.extend(more);
            }
        }
        if !excerpts.is_empty() {
            (into.excerpts, into.stderr) = (excerpts, None);
        }
    }
}
