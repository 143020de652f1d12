//! Lets a test see whether the log has woken a subscriber.

use std::pin::Pin;
use std::task::{Context, Waker};

use tokio::sync::futures::OwnedNotified;

/// A subscriber's wait for news.
pub(crate) struct Sleep(Pin<Box<OwnedNotified>>);

impl Sleep {
    pub(crate) fn until(news: OwnedNotified) -> Self {
        Self(Box::pin(news))
    }

    /// Whether nothing has woken the subscriber yet.
    pub(crate) fn lasts(&mut self) -> bool {
        self.0.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending()
    }
}
