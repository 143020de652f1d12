//! Asks the system's resolver for the addresses of a host.
//!
//! A silent name server blocks a lookup for many seconds, and nothing can cancel it. Tokio's `lookup_host` would spend that time
//! in a blocking thread. A small node has only a few of those, and needs them to read its log. So each lookup has its own thread.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::{io, thread};

use tokio::sync::{Semaphore, oneshot};

/// How many lookups the process runs at once. That suffices for a full mesh with one name per member.
static THREADS: Semaphore = Semaphore::const_new(80);
/// A limit on the process's data counts each stack in full.
const STACK_BYTES: usize = 256 << 10;

/// The addresses of `host:port`.
pub(super) async fn look_up(host: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse() {
        return Ok(vec![address]);
    }
    let permit = THREADS.acquire().await.map_err(io::Error::other)?;
    let (host, (found_in, found)) = (host.to_owned(), oneshot::channel());
    thread::Builder::new().name("gossiper-dns".into()).stack_size(STACK_BYTES).spawn(
        move || {
            // The caller may have stopped waiting.
            _ = found_in.send(host.to_socket_addrs().map(Vec::from_iter));
            drop(permit);
        },
    )?;
    found.await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::time::timeout;

    use super::*;
    use crate::testing::PATIENCE;

    #[test]
    fn a_lookup_takes_none_of_the_threads_that_read_the_log() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.max_blocking_threads(1).enable_time().build().unwrap();
        let (_end, ended) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || ended.recv());
        let found = runtime.block_on(async { timeout(PATIENCE, look_up("localhost:7")).await });
        let found = found.expect("the lookup doesn't wait for the busy thread").unwrap();
        assert!(found.iter().any(|it| it.ip().is_loopback() && it.port() == 7), "{found:?}");
    }
}
