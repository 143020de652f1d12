//! Shows how much faster a daemon could be: daemons, the [floor](super::floor), and JetStream take turns.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use super::daemons::{self, Daemons};
use super::floor::{Floor, Kind};
use super::jetstream::JetStream;
use super::{Cluster, Load, delay_ms, load, print, redis};
use crate::{Args, Result};

const BYTES: usize = 100;
const IN_FLIGHT: usize = 256;

struct Turn {
    lone: Load,
    delay_ms: f64,
    /// Over HTTP, each request in flight has a connection. JetStream's publishers share one.
    many: Load,
    /// Each publisher has a connection. For HTTP, this is `many` again.
    separate: Load,
    /// Over the Redis protocol. JetStream has only its own, so this is `many` again.
    pipelined: Load,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn measure(args: &Args) -> Result {
    let program = PathBuf::from(env::var("GOSSIPERD")?);
    let time = Duration::from_secs_f64(args.seconds());
    let Some(theirs) = JetStream::start().await? else { return Ok(()) };
    let Some(syncing) = JetStream::start_syncing().await? else { return Ok(()) };
    let ours = Daemons::start_backplane(&[&program], 3, "").await?;
    let floors = [Floor::start(Kind::Hyper).await?, Floor::start(Kind::Bare).await?];
    let (mut own, mut best, mut other) = (Vec::new(), [Vec::new(), Vec::new()], Vec::new());
    let mut synced = Vec::new();
    for _ in 0..args.rounds() {
        own.push(turn(&ours, Some(daemons::REDIS_PORT), time).await?);
        other.push(turn(&theirs, None, time).await?);
        synced.push(turn(&syncing, None, time).await?);
        for (floor, turns) in floors.iter().zip(&mut best) {
            turns.push(turn(floor, Some(floor.port), time).await?);
        }
    }
    println!("{:<46} {:>22} {:>22}  ratio", "three servers", "", "JetStream");
    let print_both = |name: &str, figure: fn(&Turn) -> f64| {
        println!("{name}");
        print("  gossiperd", &own, &other, figure);
        print("  gossiperd, beside sync_interval: always", &own, &synced, figure);
        print("  floor with hyper", &best[0], &other, figure);
        print("  floor", &best[1], &other, figure);
    };
    print_both("HTTP requests/s, one in flight", |it| it.lone.rate);
    print_both("us of CPU of all servers for each", |it| it.lone.cpu_us);
    print_both("ms until subscribers at all three have it", |it| it.delay_ms);
    print_both("HTTP requests/s, 256 in flight, JetStream's on one connection", |it| it.many.rate);
    print_both("us of CPU of all servers for each", |it| it.many.cpu_us);
    print_both("HTTP requests/s, 256 connections each", |it| it.separate.rate);
    print_both("us of CPU of all servers for each", |it| it.separate.cpu_us);
    print_both("publishes/s over the Redis protocol, 256 in flight", |it| it.pipelined.rate);
    print_both("us of CPU of all servers for each", |it| it.pipelined.cpu_us);
    Ok(())
}

async fn turn(
    cluster: &(impl Cluster + 'static),
    redis_port: Option<u16>,
    time: Duration,
) -> Result<Turn> {
    let (servers, connect) = (cluster.servers(), async || cluster.publisher().await);
    let lone = load(servers, connect, BYTES, 1, time).await?;
    let delay_ms = delay_ms(cluster, time).await?;
    let many = load(servers, connect, BYTES, IN_FLIGHT, time).await?;
    let Some(port) = redis_port else {
        let connect = async || cluster.separate_publisher().await;
        let separate = load(servers, connect, BYTES, IN_FLIGHT, time).await?;
        return Ok(Turn { lone, delay_ms, many, separate, pipelined: many });
    };
    let shared = redis::connect(port).await?;
    let pipelined = load(servers, async || Ok(shared.clone()), BYTES, IN_FLIGHT, time).await?;
    Ok(Turn { lone, delay_ms, many, separate: many, pipelined })
}
