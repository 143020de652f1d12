//! Compares three daemons with three NATS servers that replicate a JetStream stream.

mod audience;
pub(crate) mod backplane;
mod daemons;
pub(crate) mod disks;
pub(crate) mod floor;
mod jetstream;
pub(crate) mod limits;
mod redis;
pub(crate) mod releases;
pub(crate) mod scale;

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, iter};

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::daemons::{Daemons, Probe};
use self::jetstream::JetStream;
use crate::meter::{Spread, cpu_seconds};
use crate::{Args, Result, isolated};

/// The size of the messages, and how many requests are in flight.
const LOADS: [(usize, usize); 5] = [(100, 1), (100, 16), (100, 256), (10_000, 16), (10_000, 256)];
const PATIENCE: Duration = Duration::from_secs(30);

trait Cluster {
    fn servers(&self) -> &Servers;

    /// Publishers share one connection if the protocol lets them.
    async fn publisher(&self) -> Result<impl Publisher + use<Self>>;

    /// A publisher with a connection of its own, as a separate process would have.
    async fn separate_publisher(&self) -> Result<impl Publisher + use<Self>> {
        self.publisher().await
    }

    /// Subscribes at a server. The returned future reports each new message.
    async fn subscribe(
        &self,
        server: u16,
        got: mpsc::UnboundedSender<()>,
    ) -> Result<impl Future<Output = ()> + Send + use<Self>>;

    /// Removes what ended subscribers have left at the servers, so that it doesn't slow the next measurement.
    async fn remove_subscribers(&self) -> Result {
        Ok(())
    }
}

trait Publisher: Send + 'static {
    /// Returns when the server has acknowledged the message.
    fn publish(&mut self, payload: Bytes) -> impl Future<Output = Result> + Send;
}

/// Processes that end when this is dropped.
#[derive(Default)]
struct Servers(Vec<Child>);

impl Servers {
    /// `program` may be followed by its first arguments, which can have spaces.
    fn spawn(&mut self, program: &[&Path], args: &str) -> Result {
        let mut command = Command::new(program[0]);
        command.args(&program[1..]);
        command.args(args.split_whitespace()).current_dir(env::temp_dir());
        self.0.push(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        Ok(())
    }

    fn cpu_seconds(&self) -> f64 {
        self.0.iter().map(|server| cpu_seconds(server.id())).sum()
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(|server| _ = (server.kill(), server.wait()));
    }
}

/// Looks for an installed server. Debian puts some where only root's `PATH` leads.
fn find_program(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&path).chain(["/usr/sbin".into()]);
    folders.map(|folder| folder.join(name)).find(|program| program.exists())
}

/// Raises this process's limit of open files. The servers raise their own.
fn allow_files(count: usize) -> Result {
    let mut prlimit = Command::new("prlimit");
    prlimit.arg(format!("--pid={}", process::id())).arg(format!("--nofile={count}:"));
    match prlimit.status()?.success() {
        true => Ok(()),
        false => Err(format!("this takes {count} open files: raise `ulimit -Hn`").into()),
    }
}

/// Tries something until the servers are ready for it.
async fn eventually<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt().await {
            Err(_) if start.elapsed() < PATIENCE => sleep(Duration::from_millis(100)).await,
            result => return result,
        }
    }
}

/// Builds the daemon, unless `GOSSIPERD` names one, and measures in a network namespace.
pub(crate) fn run(args: &Args, part: &str) -> Result {
    let daemon = env::var_os("GOSSIPERD").map_or_else(daemons::build, |path| Ok(path.into()))?;
    let (folder, mut command) = (tempfile::tempdir()?, isolated()?);
    command.env("GOSSIPERD", daemon.canonicalize()?).env("TMPDIR", folder.path());
    command.arg(format!("--only={part}")).arg(format!("--rounds={}", args.rounds()));
    command.arg(format!("--seconds={}", args.seconds()));
    command
        .args(args.bytes.map(|it| format!("--bytes={it}")))
        .args(args.window.map(|it| format!("--window={it}")));
    if command.status()?.success() { Ok(()) } else { Err("the servers have failed".into()) }
}

/// The clients have one thread, which leaves the servers as much of the machine as possible.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn measure(args: &Args) -> Result {
    let theirs = JetStream::start().await?;
    let ours = Daemons::start(&PathBuf::from(env::var("GOSSIPERD")?)).await?;
    let time = Duration::from_secs_f64(args.seconds());
    println!("{:<46} {:>22} {:>22}  ratio", "", "gossiperd", "JetStream");
    let is_wanted = |load: &(usize, usize)| {
        args.bytes.is_none_or(|it| it == load.0) && args.window.is_none_or(|it| it == load.1)
    };
    for (bytes, window) in LOADS.into_iter().filter(is_wanted) {
        let (mut own, mut other, mut probes) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..args.rounds() {
            own.push(
                load(ours.servers(), async || ours.publisher().await, bytes, window, time).await?,
            );
            if bytes == 100 && window > 1 {
                probes.push(load(ours.servers(), Probe::connect, 0, window, time / 2).await?);
            }
            if let Some(theirs) = &theirs {
                other.push(
                    load(theirs.servers(), async || theirs.publisher().await, bytes, window, time)
                        .await?,
                );
            }
        }
        print(&format!("requests/s, {bytes} B, {window} in flight"), &own, &other, |it| it.rate);
        print("  CPU of all servers, us each", &own, &other, |it| it.cpu_us);
        if !probes.is_empty() {
            print("  /healthz per s, beside JetStream's publishes", &probes, &other, |it| it.rate);
            print("  their CPU, us each", &probes, &other, |it| it.cpu_us);
        }
        if window == 1 {
            let fsync = fsync_ms()?;
            print(&format!("  ms beyond an fsync of {fsync:.2} ms"), &own, &[], |it| {
                1e3 / it.rate - fsync
            });
            compare_delays(&ours, theirs.as_ref(), args.rounds(), time).await?;
        }
    }
    Ok(())
}

async fn compare_delays(
    ours: &Daemons,
    theirs: Option<&JetStream>,
    rounds: usize,
    time: Duration,
) -> Result {
    let (mut own, mut other) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        own.push(delay_ms(ours, time).await?);
        if let Some(theirs) = theirs {
            other.push(delay_ms(theirs, time).await?);
        }
    }
    print("ms until subscribers at all three have it", &own, &other, |it| *it);
    Ok(())
}

fn print<T>(name: &str, own: &[T], other: &[T], figure: impl Fn(&T) -> f64) {
    print!("{name:<46} {:>22}", Spread::of(own.iter().map(&figure)));
    if !other.is_empty() {
        let ratios = iter::zip(own, other).map(|(own, other)| figure(own) / figure(other));
        print!(" {:>22}  {}", Spread::of(other.iter().map(&figure)), Spread::of(ratios));
    }
    println!();
}

#[derive(Clone, Copy)]
struct Load {
    rate: f64,
    cpu_us: f64,
}

/// Writes what earlier turns have left in the page cache. JetStream leaves up to a gigabyte, and the syncs of the next turn
/// would wait for that.
fn sync_disk() {
    rustix::fs::sync();
}

async fn load<P: Publisher>(
    servers: &Servers,
    connect: impl AsyncFn() -> Result<P>,
    bytes: usize,
    window: usize,
    time: Duration,
) -> Result<Load> {
    sync_disk();
    let (mut publishers, payload) = (Vec::new(), Bytes::from(vec![b'x'; bytes]));
    for _ in 0..window {
        publishers.push(connect().await?);
    }
    let (start, cpu) = (Instant::now(), servers.cpu_seconds());
    let tasks =
        iter::zip(publishers, iter::repeat(payload)).map(|(mut publisher, payload)| async move {
            let mut count = 0.0;
            while start.elapsed() < time {
                publisher.publish(payload.clone()).await?;
                count += 1.0;
            }
            Ok(count)
        });
    let count = JoinSet::from_iter(tasks).join_all().await.into_iter().sum::<Result<f64>>()?;
    let rate = count / start.elapsed().as_secs_f64();
    // The replicas may be behind. Their work counts, and must not disturb the next measurement.
    let mut last = cpu;
    while let now = servers.cpu_seconds()
        && now - last > 0.025
    {
        last = now;
        sleep(Duration::from_millis(100)).await;
    }
    Ok(Load { rate, cpu_us: (last - cpu) * 1e6 / count })
}

/// The median time until subscribers at all servers have a message, with about 200 per second.
async fn delay_ms(cluster: &(impl Cluster + 'static), time: Duration) -> Result<f64> {
    sync_disk();
    let ((got, mut arrivals), mut subscribers) = (mpsc::unbounded_channel(), JoinSet::new());
    for server in 0..3 {
        subscribers.spawn(cluster.subscribe(server, got.clone()).await?);
    }
    let (mut publisher, mut delays, end) =
        (cluster.publisher().await?, Vec::new(), Instant::now() + time);
    while Instant::now() < end {
        sleep(Duration::from_millis(3)).await;
        let start = Instant::now();
        let all = async {
            for _ in 0..3 {
                timeout(PATIENCE, arrivals.recv()).await?;
            }
            Ok(start.elapsed().as_secs_f64() * 1e3)
        };
        delays.push(tokio::try_join!(all, publisher.publish(Bytes::from_static(&[b'x'; 100])))?.0);
    }
    subscribers.shutdown().await;
    cluster.remove_subscribers().await?;
    Ok(Spread::of(delays).median())
}

/// The median time that the disk takes to overwrite and sync 100 bytes.
fn fsync_ms() -> Result<f64> {
    let (file, mut times) = (tempfile::tempfile()?, Vec::new());
    for _ in 0..500 {
        let start = Instant::now();
        file.write_all_at(&[7; 100], 0)?;
        file.sync_data()?;
        times.push(start.elapsed().as_secs_f64() * 1e3);
    }
    Ok(Spread::of(times).median())
}
