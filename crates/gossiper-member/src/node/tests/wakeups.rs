//! Subscribers are woken for all news, and a status never overtakes those wake-ups.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Wake, Waker};
use std::thread;
use std::time::Duration;

use super::cluster::Cluster;
use crate::cluster::links::Event;
use crate::log::{Begin, Cursor, Log, Step, Taken};
use crate::model::guard::Guard;
use crate::model::selection::{Selection, Token};
use crate::model::sleep::Sleep;
use crate::node::{Currency, Input};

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
        // A slow machine can only hide a mistake here. It never fails the test.
        let has_overtaken = is_done.recv_timeout(Duration::from_millis(100)).is_ok();
        *self.has_overtaken.lock().unwrap() = Some(has_overtaken);
    }
}

#[test]
fn no_thread_gets_past_the_wakeups_while_a_subscriber_is_being_woken() {
    let mut cluster = Cluster::new(1);
    let log = cluster.hosts[0].log.clone();
    let mut cursor = Cursor::new(log.clone(), Selection::Topic("flags".into()), Begin::Start);
    let mut guard = Guard::default();
    let news = loop {
        guard.step();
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

#[test]
fn a_status_changes_only_when_no_subscriber_is_being_woken() {
    let mut cluster = Cluster::new(2);
    cluster.connect(0, 1);
    cluster.run_until(|it| it.status(0).currency == Currency::CaughtUp);
    let (log, are_woken) = (cluster.hosts[0].log.clone(), &AtomicBool::new(false));
    let (down, now) = (Input::Member(Event::Down(cluster.number(1))), cluster.now);
    thread::scope(|scope| {
        let (begins, has_begun) = mpsc::channel();
        scope.spawn(move || {
            log.while_waking(|| {
                begins.send(()).unwrap();
                thread::sleep(Duration::from_millis(100));
                are_woken.store(true, Ordering::SeqCst);
            });
        });
        has_begun.recv().unwrap();
        cluster.hosts[0].node.handle(down, now);
        assert_eq!(cluster.status(0).currency, Currency::Isolated);
        assert!(are_woken.load(Ordering::SeqCst));
    });
}

#[test]
fn closing_the_log_wakes_each_kind_of_subscriber() {
    let cluster = Cluster::new(1);
    let (log, now) = (&cluster.hosts[0].log, cluster.now.at);
    let tail = log.tail(Duration::from_secs(60), now);
    let Taken::Nothing(news) = tail.take(now).0 else { panic!("nothing was published") };
    let (mut sleeps, mut cursors) = (vec![Sleep::until(news)], Vec::new());
    for topics in [Selection::Topic("t".into()), Selection::Patterns(vec![vec![Token::Rest]])] {
        for begin in [Begin::Start, Begin::Latest] {
            let mut cursor = Cursor::new(log.clone(), topics.clone(), begin);
            let news = (0..10).find_map(|_| match cursor.step() {
                Step::Wait(news) => Some(news),
                _ => None,
            });
            sleeps.push(Sleep::until(news.expect("nothing was published")));
            // The log needn't wake a subscriber whose cursor has been dropped.
            cursors.push(cursor);
        }
    }
    assert!(sleeps.iter_mut().all(Sleep::lasts));
    log.close();
    assert!(!sleeps.iter_mut().any(Sleep::lasts));
}
