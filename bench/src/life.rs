//! Measures what a node does besides delivering: storing, starting, catching up, and joining.

use std::time::{Duration, Instant};
use std::{env, fs};

use clap::ValueEnum;
use gossiper_net::{Builder, Gossiper, Retention, Secret, Since, Topic};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::meter::{disk_bytes, peak_megabytes, stopwatch};
use crate::{Result, bare_iroh, network};

const MILLION: usize = 1_000_000;
const MEMBERS: u16 = 100;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Task {
    /// Bytes written to the disk, and how soon the room comes back
    Store,
    /// A start with 5 million messages
    Start,
    /// A start with a million keys, and reading them
    Keys,
    /// A new node gets a million messages of 100 B
    CatchUp,
    /// A new node gets 100 MB at 100 Mbit/s
    CatchUpNarrow,
    /// A hundred nodes find each other
    Join,
    /// A hundred bare iroh endpoints connect to each other
    JoinIroh,
    /// 16 bare iroh endpoints send 10 KB at a time, without any protocol
    StreamIroh,
    /// Two bare iroh endpoints keep only two messages of 10 KB in flight, at 100 Mbit/s
    PaceIroh,
}

/// Runs each task in a process of its own. A start takes two, so that its memory is that of a start.
pub(crate) fn all(tasks: &[Task]) -> Result {
    for task in Task::value_variants().iter().filter(|it| tasks.is_empty() || tasks.contains(it)) {
        let (folder, name) = (tempfile::tempdir()?, task.to_possible_value().ok_or("no name")?);
        for _ in 0..if matches!(task, Task::Start | Task::Keys) { 2 } else { 1 } {
            let mut command = crate::isolated()?;
            if !command
                .args(["--life", name.get_name()])
                .env("TMPDIR", folder.path())
                .status()?
                .success()
            {
                return Err(format!("{task:?} failed").into());
            }
        }
    }
    Ok(())
}

pub(crate) fn one(task: Task) -> Result {
    network::set_up(if matches!(task, Task::CatchUpNarrow | Task::PaceIroh) { 100 } else { 0 })?;
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(async {
        match task {
            Task::Store => store().await,
            Task::Start | Task::Keys => restart(task == Task::Keys).await,
            Task::CatchUp => catch_up(MILLION, 100).await,
            Task::CatchUpNarrow => catch_up(10_000, 10_000).await,
            Task::Join => join().await,
            Task::JoinIroh => bare_iroh::mesh(MEMBERS).await,
            Task::StreamIroh => bare_iroh::full_streams().await,
            Task::PaceIroh => bare_iroh::paced_stream().await,
        }
    })?;
    std::process::exit(0)
}

pub(crate) fn secret() -> Secret {
    "07".repeat(32).parse().expect("it is a secret")
}

pub(crate) fn host(number: u16) -> String {
    format!("127.0.0.1:{}", 41_000 + number)
}

fn durable(number: u16) -> Builder {
    Gossiper::builder().store(env::temp_dir().join(number.to_string())).retain(Retention::FOREVER)
}

async fn start(number: u16, builder: Builder) -> Result<Gossiper> {
    let first = format!("n0@{}", host(0)).parse()?;
    Ok(builder.name(format!("n{number}")).start(secret(), host(number).parse()?, [first]).await?)
}

async fn fill(topic: &Topic, count: usize, bytes: usize, group: usize) -> Result {
    for number in 1..=count {
        let receipt = topic.send(vec![7; bytes])?;
        if number % group == 0 {
            receipt.await?;
        }
    }
    Ok(())
}

async fn store() -> Result {
    let node = start(0, durable(0)).await?;
    for (count, bytes, group) in [(1_000, 100, 1), (40_000, 10_000, 8)] {
        let (before, time) = (disk_bytes(), stopwatch());
        fill(&node.topic("t"), count, bytes, group).await?;
        let (written, cpu) =
            ((disk_bytes() - before) / count as f64, time().1 * 1e6 / count as f64);
        println!(
            "storing {bytes} B in groups of {group}: {written:.0} B written, {cpu:.0} us of CPU each"
        );
    }
    node.shutdown().await;
    let size = || -> Result<u64> {
        let files = fs::read_dir(env::temp_dir().join("0/log"))?;
        Ok(files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum::<u64>()
            / 1_000_000)
    };
    let (before, time) = (size()?, stopwatch());
    let _node = start(1, durable(0).retain(Retention { count: 100, ..Retention::FOREVER })).await?;
    while size()? > 80 && time().0 < 120.0 {
        sleep(Duration::from_millis(100)).await;
    }
    println!("a lower retention: {before} MB became {} MB after {:.1} s", size()?, time().0);
    Ok(())
}

/// Fills a folder, or measures the start with one.
async fn restart(has_keys: bool) -> Result {
    let (is_filled, time) = (env::temp_dir().join("0").exists(), stopwatch());
    let node = start(0, durable(0)).await?;
    let (topic, key) = (node.topic("t"), |number: usize| format!("customer-{number:07}"));
    if is_filled {
        let ((seconds, cpu), found) = (time(), node.topics().next().ok_or("no topic")?);
        let (messages, keys, memory) = (found.messages, found.keys, peak_megabytes()?);
        println!(
            "starting with {messages} messages, {keys} keys: {seconds:.2} s, {cpu:.2} s of CPU, {memory} MB"
        );
        let time = stopwatch();
        for number in 0..keys {
            topic.get(&key(number * 7_919 % keys))?.ok_or("a key is missing")?;
        }
        if has_keys {
            println!("getting a key: {:.1} us", time().0 * 1e6 / keys as f64);
        }
    } else if has_keys {
        let set = |topic: Topic, first| async move {
            for number in (first..MILLION).step_by(2_000) {
                topic.set(&key(number), vec![7; 100]).await.expect("the disk has room");
            }
        };
        JoinSet::from_iter((0..2_000).map(|first| set(topic.clone(), first))).join_all().await;
    } else {
        fill(&topic, 5 * MILLION, 100, 10_000).await?;
    }
    node.shutdown().await;
    Ok(())
}

/// The median time in ms that a message takes from one node to another, as long as `goes_on` says so.
async fn delay(from: &Gossiper, to: &Gossiper, goes_on: impl Fn(usize) -> bool) -> Result<f64> {
    let (mut events, mut times) = (to.topic("live").subscribe(Since::Now)?, Vec::new());
    while times.is_empty() || goes_on(times.len()) {
        let start = Instant::now();
        from.topic("live").publish("now").await?;
        events.next().await.ok_or("the node has ended")??;
        times.push(start.elapsed());
        sleep(Duration::from_millis(20)).await;
    }
    times.sort_unstable();
    Ok(times[times.len() / 2].as_secs_f64() * 1e3)
}

/// Publishing counts with one receiver, like catching up. New messages come from that second node.
async fn catch_up(count: usize, bytes: usize) -> Result {
    const SINGLES: usize = 2_000;
    let (first, second) = (start(0, durable(0)).await?, start(1, durable(1)).await?);
    second.caught_up().await?;
    let time = stopwatch();
    for _ in 0..count / 250 {
        fill(&first.topic("t"), 249, bytes, 250).await?;
        first.topic("t").publish(vec![7; bytes]).await?.reached(2).await?;
    }
    let (publishing, time) = (time().1 * 1e6 / count as f64, stopwatch());
    for _ in 0..SINGLES {
        first.topic("t").publish(vec![7; bytes]).await?.reached(2).await?;
    }
    let (singly, count, time) = (time().1 * 1e6 / SINGLES as f64, count + SINGLES, stopwatch());
    let new = start(2, durable(2)).await?;
    let has = || new.topics().find(|topic| &*topic.name == "t").map_or(0, |topic| topic.messages);
    while has() == 0 {
        sleep(Duration::from_millis(1)).await;
    }
    let began = time().0;
    let meanwhile = delay(&second, &new, |_| has() < count).await?;
    let (seconds, cpu) = (time().0 - began, time().1 * 1e6 / count as f64);
    let (usual, mbit) =
        (delay(&second, &new, |done| done < 100).await?, (count * bytes * 8) as f64 / 1e6);
    println!(
        "catching up on {count} x {bytes} B: {seconds:.1} s, {:.0} Mbit/s; {cpu:.1} us of CPU each, publishing \
         {publishing:.1} in groups and {singly:.0} singly; new messages take {meanwhile:.1} ms, usually {usual:.1}",
        mbit / seconds
    );
    Ok(())
}

async fn join() -> Result {
    let (time, mut nodes) = (stopwatch(), Vec::new());
    for number in 0..MEMBERS {
        let builder = Gossiper::builder().in_memory().name(format!("n{number}"));
        nodes.push(builder.start(secret(), host(number).parse()?, None).await?);
    }
    let first = [format!("n0@{}", host(0)).parse()?];
    nodes.iter().try_for_each(|node| node.join(first.clone()))?;
    let connected = |node: &Gossiper| node.members().iter().filter(|it| it.is_connected).count();
    while nodes.iter().any(|node| connected(node) < MEMBERS.into()) && time().0 < 120.0 {
        sleep(Duration::from_millis(50)).await;
    }
    let (seconds, cpu) = time();
    println!("{MEMBERS} nodes know each other: {seconds:.1} s, {cpu:.1} s of CPU");
    std::process::exit(0)
}
