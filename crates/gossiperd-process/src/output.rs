//! Writes results to stdout.

use std::cell::{Cell, RefCell};
use std::io::{self, BufWriter, ErrorKind, Stdout, Write as _};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{future, thread};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::{ioctl_fionread, retry_on_intr};
use tokio::sync::oneshot;

use crate::Failure;

/// Linux's `PIPE_BUF`. A write of this size reaches a pipe in one piece, so the lines of two commands don't mix.
const BUFFER_BYTES: usize = 4_096;

static WRITTEN: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// It is empty unless [`buffered`] is polling its work. So no other thread ever waits for a full pipe because of it.
    static BUFFER: RefCell<BufWriter<Stdout>> = RefCell::new(BufWriter::with_capacity(BUFFER_BYTES, io::stdout()));
    static IS_BUFFERED: Cell<bool> = const { Cell::new(false) };
}

/// Lets the lines of `work` share their system calls. They are written whenever the work has to wait, so none is late.
pub async fn buffered(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let mut work = pin!(work);
    future::poll_fn(|context| {
        IS_BUFFERED.set(true);
        let outcome = work.as_mut().poll(context);
        IS_BUFFERED.set(false);
        flush()?;
        outcome
    })
    .await
}

/// Writes the lines that [`buffered`] has held back.
pub fn flush() -> Result<(), Failure> {
    let flush =
        |out: &mut BufWriter<Stdout>| if out.buffer().is_empty() { Ok(()) } else { out.flush() };
    BUFFER.with_borrow_mut(flush).map_err(failure)
}

/// Prints a line. A closed stdout is an error, so that a subscriber ends when its consumer does.
pub fn print(line: impl AsRef<[u8]>) -> Result<(), Failure> {
    write(&[line.as_ref(), b"\n"].concat())
}

/// Writes exactly these bytes to stdout.
pub fn write(bytes: &[u8]) -> Result<(), Failure> {
    if IS_BUFFERED.get() {
        BUFFER.with_borrow_mut(|out| out.write_all(bytes)).map_err(failure)?;
    } else {
        let mut out = io::stdout().lock();
        out.write_all(bytes).and_then(|()| out.flush()).map_err(failure)?;
    }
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

/// Stdout, where the kernel reports how far its consumer has read.
#[derive(Clone, Copy)]
pub struct Pipe(());

impl Pipe {
    /// Returns `None` unless stdout is a pipe on Linux.
    pub fn of_stdout() -> Option<Self> {
        let pipe = (cfg!(target_os = "linux") && is(FileType::Fifo)).then_some(Self(()))?;
        // `poll` reports room for a page. In a pipe of one page, that means that the pipe is empty.
        #[cfg(target_os = "linux")]
        let _ = rustix::pipe::fcntl_setpipe_size(io::stdout(), 1);
        Some(pipe)
    }

    /// How many of the written bytes the consumer hasn't read yet.
    pub fn unread(self) -> u64 {
        ioctl_fionread(io::stdout()).unwrap_or(0)
    }

    /// Blocks until the consumer has read everything, but at most for `patience`. Returns whether the pipe is empty.
    pub fn wait_until_empty(self, patience: Duration) -> Result<bool, Failure> {
        let out = io::stdout();
        let mut files = [PollFd::new(&out, PollFlags::OUT)];
        let patience = Timespec::try_from(patience)?;
        retry_on_intr(|| poll(&mut files, Some(&patience)))
            .map_err(|error| failure(error.into()))?;
        let events = files[0].revents();
        if self.unread() == 0 {
            return Ok(true);
        }
        if events.contains(PollFlags::ERR) {
            return Err(failure(ErrorKind::BrokenPipe.into()));
        }
        // A pipe that had several pages of an earlier writer has kept its size.
        if events.contains(PollFlags::OUT) {
            thread::sleep(Duration::from_millis(1));
        }
        Ok(false)
    }
}

/// Flushes stdout. If it is a file, waits until its contents are on disk.
pub fn sync() -> Result<(), Failure> {
    flush()?;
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
