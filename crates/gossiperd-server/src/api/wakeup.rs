//! A waker that can be awaited, for code that must do something between two polls of a future.

use std::sync::Arc;
use std::task::Wake;

use tokio::sync::Notify;

#[derive(Default)]
pub(super) struct Wakeup(Notify);

impl Wakeup {
    /// Ends at once if there was a wake-up since the last call.
    pub(super) async fn wait(&self) {
        self.0.notified().await;
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}
