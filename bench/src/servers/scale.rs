//! How a daemon's time and memory grow with the number of topics, keys, and readers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::Method;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::daemons::{self, Client};
use super::{PATIENCE, Servers};
use crate::Result;
use crate::meter::{Spread, resident_megabytes};

const CASES: [(Kind, usize); 11] = [
    (Kind::Topics, 0),
    (Kind::Topics, 10_000),
    (Kind::Topics, 100_000),
    (Kind::Keys, 10_000),
    (Kind::Keys, 100_000),
    (Kind::RemovedKeys, 10_000),
    (Kind::RemovedKeys, 100_000),
    (Kind::RemovedTopics, 10_000),
    (Kind::RemovedTopics, 100_000),
    (Kind::Readers, 100),
    (Kind::Readers, 1_000),
];
/// How many clients fill a daemon.
const CLIENTS: usize = 64;
/// How many batches of 10,000 messages the readers have read.
const READ_BATCHES: usize = 10;
/// How often each request is timed.
const REPEATS: usize = 9;
/// Publishing goes on for this long after the requests, so that it also meets the node's periodic work.
const TICKS_FOR: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Topics,
    Keys,
    RemovedKeys,
    RemovedTopics,
    Readers,
}

/// Prints the table. This runs in a network namespace.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn measure() -> Result {
    let program = PathBuf::from(env::var("GOSSIPERD")?);
    fs::write(env::temp_dir().join("secret"), "07".repeat(32))?;
    let columns = "start publish get topics keys subscribe latest history metrics remove longest";
    let columns = String::from_iter(columns.split(' ').map(|it| format!("{it:>10}")));
    println!("{:<22}{:>6}{columns}  (ms)", "", "MB");
    for (kind, count) in CASES {
        let (megabytes, times) = measure_case(&program, kind, count).await?;
        let times = String::from_iter(times.iter().map(|ms| format!("{ms:>10.1}")));
        println!("{count:>7} {:<14}{megabytes:>6}{times}", format!("{kind:?}"));
    }
    Ok(())
}

/// Returns the memory after a restart, and the times in the order of the columns.
async fn measure_case(program: &Path, kind: Kind, count: usize) -> Result<(u64, Vec<f64>)> {
    // Readers cost most at another node than the one that they use.
    let node = u16::from(kind == Kind::Readers);
    let mut servers = Servers::default();
    for number in 0..=node {
        _ = fs::remove_dir_all(env::temp_dir().join(format!("n{number}")));
        start(&mut servers, program, number).await?;
    }
    fill(kind, count).await?;
    let mut last = servers.0.pop().ok_or("no daemon runs")?;
    last.kill()?;
    last.wait()?;
    let mut times = vec![start(&mut servers, program, node).await?];
    let megabytes = resident_megabytes(servers.0[usize::from(node)].id())?;

    let mut client = Client::connect(node).await?;
    times
        .push(median(async || client.call(Method::POST, "/v1/topics/t/messages", "").await).await?);
    let is_over = Arc::new(AtomicBool::new(false));
    let publisher = tokio::spawn(longest_publish(node, is_over.clone()));
    for path in ["/v1/topics/x.keys/keys/flag", "/v1/topics", "/v1/topics/x.keys/keys"] {
        times.push(median(async || client.call(Method::GET, path, "").await).await?);
    }
    for from in ["now", "latest", "start"] {
        times.push(median(async || read_until_live(node, from).await).await?);
    }
    times.push(median(async || client.call(Method::GET, "/metrics", "").await).await?);
    let began = Instant::now();
    client.call(Method::DELETE, "/v1/topics/x.keys", "").await?;
    times.push(milliseconds(began));
    sleep(TICKS_FOR).await;
    is_over.store(true, Ordering::Relaxed);
    times.push(publisher.await??);
    Ok((megabytes, times))
}

/// Starts a daemon, and returns after how many milliseconds it answers.
async fn start(servers: &mut Servers, program: &Path, number: u16) -> Result<f64> {
    let began = Instant::now();
    daemons::spawn(servers, program, number)?;
    let probe = async || Client::connect(number).await?.call(Method::GET, "/v1/members", "").await;
    while let Err(error) = probe().await {
        if began.elapsed() > PATIENCE {
            return Err(error);
        }
        sleep(Duration::from_millis(5)).await;
    }
    Ok(milliseconds(began))
}

async fn fill(kind: Kind, count: usize) -> Result {
    let mut position = Value::Null;
    if kind == Kind::Readers {
        let mut client = Client::connect(0).await?;
        for _ in 0..READ_BATCHES {
            client.call(Method::POST, "/v1/topics/x.log/batch", &"x\n".repeat(10_000)).await?;
        }
        position = end_of_log(&mut client).await?;
    }
    let mut clients = JoinSet::new();
    for first in 0..CLIENTS {
        let acknowledgement = json!({ "position": position }).to_string();
        clients.spawn(async move {
            let mut client = Client::connect(0).await?;
            for number in (first..count).step_by(CLIENTS) {
                add(&mut client, kind, number, &acknowledgement).await?;
            }
            Result::Ok(())
        });
    }
    clients.join_all().await.into_iter().collect::<Result>()?;
    // A publisher's messages keep their order, so every node that has this one has all.
    let reach = if kind == Kind::Readers { 2 } else { 1 };
    let mut client = Client::connect(0).await?;
    client.call(Method::PUT, &format!("/v1/topics/x.keys/keys/flag?reach={reach}"), "on").await?;
    Ok(())
}

async fn add(client: &mut Client, kind: Kind, number: usize, acknowledgement: &str) -> Result {
    let topic = format!("/v1/topics/x.{number:06}");
    let key = format!("/v1/topics/x.keys/keys/{number:06}");
    let (publish, set) = ((Method::POST, format!("{topic}/messages")), (Method::PUT, key.clone()));
    let requests = match kind {
        Kind::Topics => vec![publish],
        Kind::Keys => vec![set],
        Kind::RemovedKeys => vec![set, (Method::DELETE, key)],
        Kind::RemovedTopics => vec![publish, (Method::DELETE, topic)],
        Kind::Readers => vec![
            (Method::GET, format!("/v1/topics/x.log/messages?limit=1&reader=r{number}")),
            (Method::POST, format!("/v1/readers/r{number}")),
        ],
    };
    for (method, path) in requests {
        let body = match (&method, kind) {
            (&Method::POST, Kind::Readers) => acknowledgement,
            (&Method::POST | &Method::PUT, _) => "value",
            _ => "",
        };
        client.call(method, &path, body).await?;
    }
    Ok(())
}

async fn end_of_log(client: &mut Client) -> Result<Value> {
    let mut after = String::new();
    loop {
        let path = format!("/v1/topics/x.log/messages?limit=1000{after}");
        let mut page: Value = serde_json::from_slice(&client.call(Method::GET, &path, "").await?)?;
        if page["more"] == false {
            return Ok(page["next"].take());
        }
        after = format!("&after={}", page["next"].as_str().ok_or("a page has no position")?);
    }
}

/// Subscribes to all topics of the case, and reads until the history is over.
async fn read_until_live(node: u16, from: &str) -> Result {
    const LIVE: &[u8] = b"event: live";
    let mut client = Client::connect(node).await?;
    let path = format!("/v1/events?topic=x.*&from={from}");
    let mut events = client.ask(Method::GET, &path, Bytes::new()).await?;
    let mut tail = Vec::new();
    while let Some(frame) = events.frame().await {
        tail.extend_from_slice(frame?.data_ref().map_or(&[][..], |data| data));
        // Nothing is published to these topics, so only a position can follow.
        tail.drain(..tail.len().saturating_sub(2_048));
        if tail.windows(LIVE.len()).any(|it| it == LIVE) {
            return Ok(());
        }
    }
    Err("the stream has ended early".into())
}

/// Publishes one message after the other, and returns the milliseconds of the slowest.
async fn longest_publish(node: u16, is_over: Arc<AtomicBool>) -> Result<f64> {
    let (mut client, mut longest) = (Client::connect(node).await?, 0.0);
    while !is_over.load(Ordering::Relaxed) {
        let began = Instant::now();
        client.call(Method::POST, "/v1/topics/t/messages", "").await?;
        longest = milliseconds(began).max(longest);
        sleep(Duration::from_millis(1)).await;
    }
    Ok(longest)
}

async fn median<T>(mut request: impl AsyncFnMut() -> Result<T>) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..REPEATS {
        let began = Instant::now();
        request().await?;
        times.push(milliseconds(began));
    }
    Ok(Spread::of(times).median())
}

fn milliseconds(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e3
}
