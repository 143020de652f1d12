//! Writes results to stdout.

use std::io::{self, ErrorKind, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{future, thread};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::{ioctl_fionread, retry_on_intr};
use tokio::sync::oneshot;

use crate::Failure;

static WRITTEN: AtomicU64 = AtomicU64::new(0);

/// Prints a line. A closed stdout is an error, so that a subscriber ends when its consumer does.
pub fn print(line: impl AsRef<[u8]>) -> Result<(), Failure> {
    write(&[line.as_ref(), b"\n"].concat())
}

/// Writes exactly these bytes to stdout.
pub fn write(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(failure)?;
    WRITTEN.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    Ok(())
}

fn failure(error: io::Error) -> Failure {
    io::Error::new(error.kind(), format!("can't write to stdout: {error}")).into()
}

/// How many bytes this process has written to stdout.
pub fn written() -> u64 {
    WRITTEN.load(Ordering::Relaxed)
}

/// How many of the written bytes have arrived. The others are still in a pipe, and are lost if its
/// consumer ends.
pub fn arrived() -> u64 {
    let in_pipe = if is(FileType::Fifo) { ioctl_fionread(io::stdout()).unwrap_or(0) } else { 0 };
    written().saturating_sub(in_pipe)
}

/// If stdout is a file, waits until its contents are on disk.
pub fn sync() -> Result<(), Failure> {
    if is(FileType::RegularFile) {
        rustix::fs::fsync(io::stdout()).map_err(|error| failure(error.into()))?;
    }
    Ok(())
}

/// If stdout is a file, fails if closing it would. A network file system may report a full disk only then, and the
/// exit of a process drops that error. Closing a copy of the descriptor has the same effect, and leaves stdout open.
pub fn check_close() -> Result<(), Failure> {
    if is(FileType::RegularFile) {
        let copy = rustix::io::dup(io::stdout()).map_err(|error| failure(error.into()))?;
        nix::unistd::close(copy).map_err(|error| failure(error.into()))?;
    }
    Ok(())
}

fn is(kind: FileType) -> bool {
    fstat(io::stdout()).is_ok_and(|file| FileType::from_raw_mode(file.st_mode) == kind)
}

/// Waits until the consumer has closed stdout, and returns the error that the next write would get.
pub async fn closed() -> Failure {
    let (sender, receiver) = oneshot::channel();
    // Without this thread, the next write still notices.
    _ = thread::Builder::new().name("stdout".into()).spawn(move || {
        let out = io::stdout();
        // `poll` always reports errors and hangups.
        let mut files = [PollFd::new(&out, PollFlags::empty())];
        if retry_on_intr(|| poll(&mut files, None)).is_ok()
            && files[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
        {
            _ = sender.send(());
        }
    });
    match receiver.await {
        Ok(()) => failure(ErrorKind::BrokenPipe.into()),
        Err(_) => future::pending().await,
    }
}

/// Whether this is the error of a stdout that its consumer has closed.
pub fn is_closed(error: &Failure) -> bool {
    error.downcast_ref().map(io::Error::kind) == Some(ErrorKind::BrokenPipe)
}
