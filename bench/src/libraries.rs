//! Compares libraries. Each has a process with its cluster, and they take turns under load.

use std::io::{BufRead as _, BufReader, Write as _};
use std::iter;
use std::process::{Child, Stdio};

use serde::Serialize;
use tempfile::TempDir;

use crate::meter::Spread;
use crate::run::Measured;
use crate::{Args, NODES, Result, Subject, isolated};

/// Each library is tried with this many messages in flight, and then measured with its best number.
const WINDOWS: [usize; 3] = [16, 64, 512];
/// The size of the messages, how many nodes publish, and each node's bandwidth in Mbit/s.
const CASES: [(usize, usize, u32); 6] = [
    (100, 1, 0),
    (100, NODES, 0),
    (10_000, 1, 0),
    (10_000, NODES, 0),
    (10_000, 1, 100),
    (10_000, NODES, 100),
];
const SIZES: [usize; 3] = [16, 60, 150];

#[derive(Clone, Copy, Serialize)]
struct Case {
    subject: Subject,
    bytes: usize,
    publishers: usize,
    /// 0 is no limit.
    mbit_per_node: u32,
}

/// A line of `--json`.
#[derive(Serialize)]
struct Figures {
    #[serde(flatten)]
    case: Case,
    #[serde(flatten)]
    median: Measured,
    deliveries_per_s_by_round: Vec<f64>,
}

struct Cluster {
    case: Case,
    process: Child,
    rounds: Vec<Measured>,
    _folder: TempDir,
}

impl Cluster {
    fn start(case: Case) -> Result<Self> {
        let Case { subject, bytes, publishers, mbit_per_node } = case;
        let args = format!(
            "--subject {subject} --bytes {bytes} --publishers {publishers} --mbit {mbit_per_node}"
        );
        let (folder, mut command) = (tempfile::tempdir()?, isolated()?);
        command.args(args.split(' ')).env("TMPDIR", folder.path());
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let process = process
            .map_err(|error| format!("can't run unshare, from the package util-linux: {error}"))?;
        Ok(Self { case, process, rounds: Vec::new(), _folder: folder })
    }

    fn measure(&mut self, window: usize, seconds: f64) -> Result<Measured> {
        writeln!(self.process.stdin.as_mut().ok_or("no stdin")?, "[{window}, {seconds}]")?;
        let mut lines = BufReader::new(self.process.stdout.as_mut().ok_or("no stdout")?).lines();
        Ok(serde_json::from_str(&lines.next().ok_or("the cluster has ended")??)?)
    }

    fn best_window(&mut self, args: &Args) -> Result<usize> {
        // The first load finds the connections cold, and a single try is noisy.
        let windows = args
            .window
            .map_or(WINDOWS.repeat(if args.full { 2 } else { 1 }), |window| vec![window]);
        let tries = windows.into_iter().map(|window| self.measure(window, args.seconds().min(1.0)));
        Ok(by_rate(tries.collect::<Result<_>>()?).last().ok_or("no window")?.window)
    }

    fn rates(&self) -> impl Iterator<Item = f64> {
        self.rounds.iter().map(|round| round.deliveries_per_s)
    }

    fn print(&self, first: &Self, is_json: bool) -> Result {
        let lost = self.rounds.last().ok_or("no round")?.lost;
        let (case, median) =
            (self.case, Measured { lost, ..by_rate(self.rounds.clone())[self.rounds.len() / 2] });
        if is_json {
            let figures =
                Figures { case, median, deliveries_per_s_by_round: self.rates().collect() };
            println!("{}", serde_json::to_string(&figures)?);
            return Ok(());
        }
        println!(
            "{:<17} {:>6} {:>10} {:>6} {:>13.0} {:>8.2} {:>8.2} {:>11.0} {:>8.1} {:>11.0} {lost:>6} {:>7}  {}",
            case.subject,
            case.bytes,
            case.publishers,
            case.mbit_per_node,
            median.deliveries_per_s,
            median.p50_ms,
            median.p99_ms,
            median.wire_bytes_per_delivery,
            median.cpu_us_per_delivery,
            median.disk_bytes_per_delivery,
            median.window,
            Spread::of(iter::zip(self.rates(), first.rates()).map(|(own, other)| own / other)),
        );
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

fn by_rate(mut rounds: Vec<Measured>) -> Vec<Measured> {
    rounds.sort_by(|a, b| a.deliveries_per_s.total_cmp(&b.deliveries_per_s));
    rounds
}

pub(crate) fn rates(args: &Args) -> Result {
    if !args.json {
        println!(
            "subject            bytes publishers Mbit/s  deliveries/s   p50 ms   p99 ms  wire bytes   CPU us  disk bytes   lost  window  beside the first"
        );
    }
    let is_wanted = |case: &(usize, usize, u32)| {
        args.bytes.is_none_or(|bytes| bytes == case.0)
            && args.publishers.is_none_or(|publishers| publishers == case.1)
            && args.mbit.is_none_or(|mbit| mbit == case.2)
    };
    for (bytes, publishers, mbit_per_node) in CASES.into_iter().filter(is_wanted) {
        let start = |subject| Cluster::start(Case { subject, bytes, publishers, mbit_per_node });
        let mut clusters = args.subjects().map(start).collect::<Result<Vec<_>>>()?;
        let windows =
            clusters.iter_mut().map(|it| it.best_window(args)).collect::<Result<Vec<_>>>()?;
        for _ in 0..args.rounds() {
            for (cluster, &window) in iter::zip(&mut clusters, &windows) {
                let mut round = cluster.measure(window, args.seconds())?;
                if round.has_stalled {
                    eprintln!(
                        "{} has stopped accepting messages, and is started again",
                        cluster.case.subject
                    );
                    let rounds = cluster.rounds.clone();
                    *cluster = Cluster::start(cluster.case)?;
                    cluster.rounds = rounds;
                    cluster.measure(WINDOWS[0], args.seconds())?;
                    round = cluster.measure(window, args.seconds())?;
                }
                cluster.rounds.push(round);
            }
        }
        clusters.iter().try_for_each(|cluster| cluster.print(&clusters[0], args.json))?;
    }
    Ok(())
}

pub(crate) fn sizes(args: &Args) -> Result {
    println!(
        "subject            nodes  join s  idle cores  idle B/s/node  MB/node  lone ms  deliveries/s   lost"
    );
    for nodes in args.nodes.map_or(SIZES.to_vec(), |nodes| vec![nodes]) {
        for subject in args.subjects().filter(|&it| it != Subject::GossiperDurable) {
            let args = format!("--subject {subject} --nodes {nodes} --seconds {}", args.seconds());
            let output = isolated()?.args(args.split(' ')).stderr(Stdio::inherit()).output()?;
            println!("{subject:<17} {nodes:>6} {}", String::from_utf8(output.stdout)?.trim_end());
        }
    }
    Ok(())
}
