//! Helpers for the tests that run nodes.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use tokio::time::sleep;
use tracing::field::Field;
use tracing::span::{self, Attributes, Id};
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Level, Metadata};

use crate::Secret;

/// Far more than anything here takes, even on a busy machine. It only ends a test that hangs.
pub(crate) const PATIENCE: Duration = Duration::from_secs(600);

pub(crate) fn secret() -> Secret {
    "07".repeat(32).parse().unwrap()
}

pub(crate) async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < PATIENCE, "waited too long for {what}");
        sleep(Duration::from_millis(10)).await;
    }
}

/// Keeps what this thread logs.
#[derive(Clone)]
pub(crate) struct Logged {
    level: Level,
    lines: Arc<Mutex<Vec<(Level, String)>>>,
}

impl Logged {
    /// Keeps the events of this level and the more severe ones, until the guard is dropped.
    pub(crate) fn at(level: Level) -> (Self, DefaultGuard) {
        // While only one subscriber exists, `tracing` asks only the thread that first reaches a callsite, which may have none.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| Dispatch::new(Self { level, lines: Arc::default() }));
        let logged = Self { level, lines: Arc::default() };
        (logged.clone(), tracing::subscriber::set_default(logged))
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.lines_at(self.level)
    }

    /// The warnings and errors among the lines.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.lines_at(Level::WARN)
    }

    fn lines_at(&self, level: Level) -> Vec<String> {
        let lines = self.lines.lock().unwrap();
        lines.iter().filter(|(own, _)| *own <= level).map(|(_, line)| line.clone()).collect()
    }
}

impl tracing::Subscriber for Logged {
    /// The answer of `enabled` differs between the tests' threads, so `tracing` must not cache it.
    fn register_callsite(&self, _: &'static Metadata<'static>) -> tracing::subscriber::Interest {
        tracing::subscriber::Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level
    }

    fn event(&self, event: &tracing::Event<'_>) {
        event.record(&mut |_: &Field, value: &dyn Debug| {
            self.lines.lock().unwrap().push((*event.metadata().level(), format!("{value:?}")));
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
