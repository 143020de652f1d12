//! Carries out work for the disk, in a thread if it can wait.

use std::io;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use gossiper_member::log::write::commit::{Batch, GROUP_BYTES, Worker};
use tokio::task;
use tokio_util::sync::CancellationToken;

use crate::storage::now;

pub(crate) enum Committer<P> {
    /// Waiting for the disk takes a thread of its own.
    Thread { batches: mpsc::Sender<Batch<P>>, thread: JoinHandle<()> },
    /// In memory, there is nothing to wait for.
    Inline(Box<Worker<P>>),
}

impl<P: Send + 'static> Committer<P> {
    /// If the thread panics, it cancels `failed`. A node whose backlog is full would otherwise wait for it forever.
    pub(crate) fn start(mut worker: Worker<P>, failed: CancellationToken) -> io::Result<Self> {
        if !worker.can_wait() {
            return Ok(Self::Inline(Box::new(worker)));
        }
        let (batches, received) = mpsc::channel::<Batch<P>>();
        let thread = thread::Builder::new().name("gossiper-log".into()).spawn(move || {
            let on_panic = failed.drop_guard();
            while let Some(first) = next_batch(&mut worker, &received) {
                let mut bytes = first.bytes();
                let mut group = vec![first];
                while bytes < GROUP_BYTES
                    && let Ok(next) = received.try_recv()
                {
                    bytes += next.bytes();
                    group.push(next);
                }
                carry_out(&mut worker, group);
            }
            on_panic.disarm();
        })?;
        Ok(Self::Thread { batches, thread })
    }

    /// Carries out a batch after all earlier ones.
    pub(crate) fn carry_out(&mut self, batch: Batch<P>) {
        match self {
            Self::Thread { batches, .. } => batches.send(batch).expect("the thread is running"),
            Self::Inline(worker) => carry_out(worker, vec![batch]),
        }
    }

    /// Carries out everything that was submitted, and closes the log.
    pub(crate) async fn close(self) {
        if let Self::Thread { batches, thread } = self {
            drop(batches);
            // A panic there was already reported.
            let _ = task::spawn_blocking(|| thread.join()).await;
        }
    }
}

/// Waits for a batch, and frees the memory and the disk space of removed messages meanwhile.
fn next_batch<P>(worker: &mut Worker<P>, batches: &mpsc::Receiver<Batch<P>>) -> Option<Batch<P>> {
    loop {
        match batches.try_recv() {
            Ok(batch) => return Some(batch),
            Err(mpsc::TryRecvError::Empty)
                if worker.collect_garbage() || worker.compact(Instant::now()) => {}
            Err(_) => return batches.recv().ok(),
        }
    }
}

fn carry_out<P>(worker: &mut Worker<P>, group: Vec<Batch<P>>) {
    let mut steps = worker.steps_after(&group);
    worker.carry_out(group, now());
    while steps > 0 && worker.compact(Instant::now()) {
        steps -= 1;
    }
}

#[cfg(test)]
mod tests;
