//! Many subscribers that only count their messages. They have a thread of their own, so that they don't
//! delay the publisher's client.

use std::io::{Read as _, Write as _};
use std::net;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::PATIENCE;
use crate::Result;

/// Each payload has this byte once, and the protocols have it nowhere else.
pub(super) const MARK: char = '@';

pub(super) struct Audience {
    runtime: Option<Runtime>,
    tally: Arc<Tally>,
    pub(super) size: usize,
}

#[derive(Default)]
struct Tally {
    deliveries: AtomicUsize,
    awaited: AtomicUsize,
    reached: Notify,
}

impl Audience {
    /// Sends `request` on each connection, and waits for the first bytes of its answer.
    pub(super) fn subscribe(port: u16, request: &str, size: usize) -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_io().build()?;
        let handle = runtime.handle().clone();
        let audience = Self { runtime: Some(runtime), tally: Arc::default(), size };
        let _context = handle.enter();
        for _ in 0..size {
            let mut stream = net::TcpStream::connect(("127.0.0.1", port))?;
            stream.write_all(request.as_bytes())?;
            stream.read_exact(&mut [0])?;
            stream.set_nonblocking(true)?;
            tokio::spawn(count(TcpStream::from_std(stream)?, audience.tally.clone()));
        }
        Ok(audience)
    }

    /// Waits until each subscriber has this many messages.
    pub(super) async fn wait_for(&self, messages: usize) -> Result {
        let (tally, deliveries) = (&self.tally, messages * self.size);
        tally.awaited.store(deliveries, SeqCst);
        while tally.deliveries.load(SeqCst) < deliveries {
            timeout(PATIENCE, tally.reached.notified())
                .await
                .map_err(|_| "messages are missing")?;
        }
        Ok(())
    }
}

impl Drop for Audience {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn count(mut stream: TcpStream, tally: Arc<Tally>) {
    let mut buffer = Vec::with_capacity(64 << 10);
    while let Ok(1..) = stream.read_buf(&mut buffer).await {
        let marks = memchr::memchr_iter(MARK as u8, &buffer).count();
        buffer.clear();
        if tally.deliveries.fetch_add(marks, SeqCst) + marks >= tally.awaited.load(SeqCst) {
            tally.reached.notify_one();
        }
    }
}
