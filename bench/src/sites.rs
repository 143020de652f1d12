//! Two sites of four nodes, 80 ms apart: the time to a node next door, and the traffic between the sites.

mod link;

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use self::link::{HOSTS, Link};
use crate::gossiper::InMemory;
use crate::iroh_gossip::IrohGossip;
use crate::ledger::Ledger;
use crate::meter::Spread;
use crate::run::{Library, Place, SETTLE};
use crate::{Args, Result, Subject, isolated};

const NODES: usize = 8;
/// The nodes from this one on are in the second site. All join the first node, which is in the other one.
const PUBLISHER: usize = NODES / 2;
const SIZES: [usize; 2] = [900, 10_000];
/// The load: this many bytes, in bursts of so many messages, with a pause after each.
const LOAD_BYTES: usize = 1_000_000;
const BURST: usize = 4;
const PAUSE: Duration = Duration::from_millis(20);
/// How long acknowledgements and repairs still count after the last message.
const TAIL: Duration = Duration::from_secs(2);
/// How many messages of 10 KB are added to the history before a node joins.
const HISTORY_MESSAGES: usize = 1_000;
const PATIENCE: Duration = Duration::from_secs(120);

/// Measures each subject in turns, with a new cluster each time, because the trees can differ.
pub(crate) fn compare(args: &Args) -> Result {
    let subjects = [
        ("iroh-gossip", format!("--subject={}", Subject::IrohGossip)),
        ("gossiper without zones", format!("--subject={}", Subject::GossiperMemory)),
        ("gossiper with zones", format!("--subject={} --zones", Subject::GossiperMemory)),
    ];
    let mut rounds = subjects.each_ref().map(|_| Vec::<Vec<f64>>::new());
    for _ in 0..args.rounds() {
        for ((name, flags), rounds) in subjects.iter().zip(&mut rounds) {
            let mut command = isolated()?;
            command.arg("--only=sites").args(flags.split(' ')).stderr(Stdio::inherit());
            let figures = serde_json::from_slice(&command.output()?.stdout);
            rounds.push(figures.map_err(|_| format!("{name} has failed"))?);
        }
    }
    let row = |name: &str, cells: Vec<String>| {
        println!("{name:<24}{}", String::from_iter(cells.iter().map(|it| format!("{it:>24}"))));
    };
    let columns = [
        "ms next door, 900 B",
        "copies, 900 B",
        "ms next door, 10 KB",
        "copies, 10 KB",
        "% of history crosses",
    ];
    row("subject", columns.map(String::from).into());
    for ((name, _), rounds) in subjects.iter().zip(&rounds) {
        let spread = |at: usize| Spread::of(rounds.iter().map(|figures| figures[at])).to_string();
        row(name, (0..rounds[0].len()).map(spread).collect());
    }
    Ok(())
}

/// Measures one subject inside the network namespace, and prints its figures as a JSON array.
#[tokio::main]
pub(crate) async fn measure(args: &Args) -> Result {
    let (link, ledger) = (Link::set_up()?, Arc::new(Ledger::new(NODES, PUBLISHER + 1)));
    let place = |node: usize| {
        let site = usize::from(node >= PUBLISHER);
        Place { host: HOSTS[site], zone: args.zones.then_some(["far", "near"][site]) }
    };
    let places = Vec::from_iter((0..NODES).map(place));
    let figures = if args.subject == [Subject::IrohGossip] {
        live(&IrohGossip::start(ledger.clone(), &places).await, &ledger, &link).await?
    } else {
        let cluster = InMemory::start(ledger.clone(), &places).await;
        let mut figures = live(&cluster, &ledger, &link).await?;
        figures.push(history_percent(&cluster, &ledger, &link, place(NODES)).await?);
        figures
    };
    println!("{}", serde_json::to_string(&figures)?);
    // Shutting all nodes down in order would take seconds, and nothing depends on it.
    std::process::exit(0)
}

/// For each size: the median time to the publisher's neighbors in ms, and how many copies cross.
async fn live(library: &impl Library, ledger: &Ledger, link: &Link) -> Result<Vec<f64>> {
    sleep(SETTLE).await;
    let mut figures = Vec::new();
    for bytes in SIZES {
        // iroh-gossip floods until it has pruned its links to a tree, so the first messages don't count.
        for from in [Duration::MAX, Duration::ZERO] {
            ledger.measure_between(from, Duration::MAX);
            for _ in 0..15 {
                publish(library, ledger, bytes, 1).await?;
                sleep(10 * PAUSE).await;
            }
            delivered(ledger).await?;
        }
        figures.push(ledger.latency_at(PUBLISHER + 1..NODES).value_at_quantile(0.5) as f64 / 1e3);
        let (before, bursts) = (link.crossed(), LOAD_BYTES / bytes / BURST);
        for _ in 0..bursts {
            publish(library, ledger, bytes, BURST).await?;
            sleep(PAUSE).await;
        }
        delivered(ledger).await?;
        sleep(TAIL).await;
        figures.push((link.crossed() - before) as f64 / (bursts * BURST * bytes) as f64);
    }
    Ok(figures)
}

/// All traffic between the sites while a new node catches up, in percent of its history. It joins through
/// the other site.
async fn history_percent(
    cluster: &InMemory,
    ledger: &Ledger,
    link: &Link,
    place: Place,
) -> Result<f64> {
    for _ in 0..HISTORY_MESSAGES / BURST {
        publish(cluster, ledger, 10_000, BURST).await?;
        sleep(PAUSE).await;
    }
    delivered(ledger).await?;
    sleep(TAIL).await;
    let before = link.crossed();
    let bytes = timeout(PATIENCE, cluster.join_and_catch_up(place, ledger.published())).await?;
    Ok(100.0 * (link.crossed() - before) as f64 / bytes as f64)
}

async fn publish(library: &impl Library, ledger: &Ledger, bytes: usize, count: usize) -> Result {
    let messages: Option<Vec<_>> = (0..count).map(|_| ledger.next(PUBLISHER, bytes)).collect();
    let messages = messages.ok_or("too many messages")?.into_iter();
    n0_future::join_all(messages.map(|message| library.publish(PUBLISHER, message))).await;
    Ok(())
}

async fn delivered(ledger: &Ledger) -> Result {
    let all = async {
        while ledger.lacking() > 0 {
            sleep(PAUSE).await;
        }
    };
    timeout(PATIENCE, all)
        .await
        .map_err(|_| format!("{} deliveries are lost", ledger.lacking()).into())
}
