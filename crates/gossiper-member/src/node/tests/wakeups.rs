//! A status must not overtake the wake-ups of the subscribers.

use std::pin::pin;
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Wake, Waker};
use std::thread;
use std::time::Duration;

use super::cluster::Cluster;
use crate::log::{Begin, Cursor, Log, Step};
use crate::model::selection::Selection;

/// A subscriber's waker. While it is being woken, another thread tries to get past the wake-ups.
struct Overtaker {
    log: Log,
    has_overtaken: Mutex<Option<bool>>,
}

impl Wake for Overtaker {
    fn wake(self: Arc<Self>) {
        let (log, (done, is_done)) = (self.log.clone(), mpsc::channel());
        thread::spawn(move || {
            log.await_wakeups();
            _ = done.send(());
        });
        let has_overtaken = is_done.recv_timeout(Duration::from_millis(100)).is_ok();
        *self.has_overtaken.lock().unwrap() = Some(has_overtaken);
    }
}

#[test]
fn no_thread_gets_past_the_wakeups_while_a_subscriber_is_being_woken() {
    let mut cluster = Cluster::new(1);
    let log = cluster.hosts[0].log.clone();
    let mut cursor = Cursor::new(log.clone(), Selection::Topic("flags".into()), Begin::Start);
    let news = loop {
        if let Step::Wait(news) = cursor.step() {
            break news;
        }
    };
    let overtaker = Arc::new(Overtaker { log, has_overtaken: Mutex::new(None) });
    let (mut news, waker) = (pin!(news), Waker::from(overtaker.clone()));
    assert!(news.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    cluster.set(0, "flag", "on");
    assert_eq!(*overtaker.has_overtaken.lock().unwrap(), Some(false));
}
