//! The flags of `serve` and `dev`. The comments are the help texts.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, ValueEnum};
use gossiper_net::{Address, InvalidAddress, Zone};

use super::retention::RetentionArgs;
use super::{RedisArgs, values};
use crate::memory;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("store").required(true))]
#[command(after_help = "\
Example, for two machines:
  gossiperd secret cluster.key          # copy this file to both
  gossiperd serve --name a --secret-file cluster.key --data /var/lib/gossiper --join 10.0.0.2:7000
  gossiperd serve --name b --secret-file cluster.key --data /var/lib/gossiper --join 10.0.0.1:7000

Give every node a --join, including the first one. A node that has lost its data folder then knows
that it must catch up before it answers that a key has no value.

SIGHUP reloads the secrets, the tokens, and the TLS certificate. Flags override variables. In a
variable, put a space between several values.

The log goes to stderr. RUST_LOG=gossiper_net=debug shows more of it.")]
pub struct ServeArgs {
    /// This node's name, unique in the cluster; the default is the host's name
    #[arg(long, default_value_t = gossiperd_process::service::host_name(), hide_default_value = true)]
    pub(crate) name: String,

    /// This node's site, such as a region or a data center: up to 64 letters, digits, `.`, `_` and `-`
    ///
    /// A message enters each zone once, and a node that catches up asks its own zone first. A wrong
    /// zone can cost durability: case matters, so with `eu` and `EU`, one site counts as two for a write
    /// with `--zones 2`. A node can get another zone at any restart.
    #[arg(long, value_name = "NAME")]
    pub(crate) zone: Option<Zone>,

    /// A file with the cluster's secret; see `gossiperd secret`
    ///
    /// Anyone with the secret can join. During a rotation, the file has several secrets, one per
    /// line.
    #[arg(long, value_name = "FILE")]
    pub(crate) secret_file: PathBuf,

    /// The data folder
    #[arg(long, value_name = "DIR", group = "store")]
    pub(crate) data: Option<PathBuf>,

    /// Connect to nodes whose data belongs to another cluster, and spread the data of both
    ///
    /// A data folder remembers its cluster, and members refuse a foreign one although it has their secret.
    /// Give this to one node for one start.
    #[arg(long)]
    pub(crate) merge_clusters: bool,

    /// Keep messages in memory only
    #[arg(long, group = "store")]
    pub(crate) in_memory: bool,

    /// Seed nodes, as host:port or name@host:port, with commas between several
    ///
    /// One seed is enough, and several are safer. Without a member's name, the host may be a DNS
    /// name for several nodes, including this one. Avoid a name that lists only running containers:
    /// an empty node that starts first then finds only itself, and bootstraps a new cluster.
    ///
    /// Replace a lost seed with a running member. Remove a seed only if another running member with
    /// the data remains in the list, or to bootstrap a new cluster.
    #[arg(long, value_name = "ADDRESS", value_parser = seeds)]
    pub(crate) join: Vec<Seeds>,

    /// Where other nodes connect (UDP); the default covers both IPv4 and IPv6
    #[arg(long, value_name = "ADDR", value_parser = values::socket, default_value = "[::]:7000")]
    pub(crate) listen: SocketAddr,

    /// Tell others to connect here, as host:port, instead of the machine's own addresses
    ///
    /// Only the first 16 are used. 0.0.0.0:PORT stands for the machine's addresses with that port.
    #[arg(long, value_name = "ADDR")]
    pub(crate) advertise: Vec<String>,

    /// Where the HTTP API listens
    #[arg(long, value_name = "ADDR", value_parser = values::socket, default_value = "127.0.0.1:8080")]
    pub(crate) http: SocketAddr,

    /// A file with a token that API clients must send; needed unless the API listens on loopback
    ///
    /// It may also list several tokens: a line `token SECRET` for each, followed by lines such as
    /// `read orders.>` or `admin >`. The permissions are read, write, admin, and monitor.
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,

    /// Serve the API over TLS, with this certificate and its intermediates (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// The certificate's private key (PEM, without a passphrase)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,

    /// How much memory all HTTP connections, requests, and responses may hold, such as 1GB
    ///
    /// No token gets more than three quarters of what the others leave. Beyond that, its requests
    /// wait or get 503. The minimum is 120MB.
    #[arg(long, value_name = "SIZE", value_parser = http_memory, default_value_t = memory::DEFAULT)]
    pub(crate) http_memory: u64,

    /// How much memory keys and the index of messages may take, such as 2GB
    ///
    /// Beyond that, new topics with keys, and new keys in large topics, get 507. The default lets a
    /// full node restart within its cgroup's limit, `ulimit -d`, and the machine's memory. The
    /// minimum is 1MB. The budget never causes an eviction.
    #[arg(long, value_name = "SIZE", value_parser = memory_budget)]
    pub(crate) memory_budget: Option<u64>,

    /// Keep all messages when their index outgrows the memory
    ///
    /// By default, the node then evicts the oldest messages of the largest topics, except of those
    /// whose count is `forever`. With this flag, it can run out of memory instead.
    #[arg(long)]
    pub(crate) no_memory_eviction: bool,

    /// Close idle HTTP connections after this time; make it longer than a load balancer's
    ///
    /// The time can be from 1s to 24h.
    #[arg(long, value_name = "TIME", value_parser = idle_timeout, default_value = "30s")]
    pub(crate) http_idle_timeout: Duration,

    #[command(flatten)]
    pub(crate) pages: PageArgs,

    #[command(flatten)]
    pub(crate) backplane: RedisArgs,

    /// The format of the log
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    pub log_format: LogFormat,

    #[command(flatten)]
    pub(crate) retention: RetentionArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum LogFormat {
    Text,
    Json,
}

fn http_memory(text: &str) -> Result<u64, String> {
    let bytes = Some(values::size(text)?).filter(|&bytes| bytes >= memory::MINIMUM);
    bytes.ok_or_else(|| format!("write a size of at least {}MB", memory::MINIMUM / 1_000_000))
}

fn memory_budget(text: &str) -> Result<u64, String> {
    let bytes = Some(values::size(text)?).filter(|&bytes| bytes >= 1_000_000);
    bytes.ok_or_else(|| "write a size of at least 1MB, such as 2GB".into())
}

fn nodes(text: &str) -> Result<u16, &'static str> {
    let nodes = text.parse().ok().filter(|nodes| (1..=1000).contains(nodes));
    nodes.ok_or("write a whole number from 1 to 1000")
}

fn idle_timeout(text: &str) -> Result<Duration, &'static str> {
    let time = humantime::parse_duration(text).ok();
    let time = time.filter(|time| (1..=24 * 3_600).contains(&time.as_secs()));
    time.ok_or("write a time from 1s to 24h, such as 75s")
}

/// The addresses of one `--join`.
#[derive(Clone, Debug)]
pub(crate) struct Seeds(pub(crate) Vec<Address>);

/// Divides a list at its commas, except for those in a member's name, as in `rack,1@host:7000`.
fn seeds(mut text: &str) -> Result<Seeds, String> {
    let mut addresses = Vec::new();
    loop {
        let name_len = text.find(['@', ':']).filter(|&at| text[at..].starts_with('@')).unwrap_or(0);
        let end = text[name_len..].find(',').map_or(text.len(), |at| name_len + at);
        addresses.push(address(&text[..end])?);
        match text.get(end + 1..) {
            Some(rest) => text = rest,
            None => return Ok(Seeds(addresses)),
        }
    }
}

fn address(text: &str) -> Result<Address, String> {
    let address = if text.contains('@') { text.trim().parse() } else { Address::any(text.trim()) };
    address.map_err(|error: InvalidAddress| error.to_string())
}

#[derive(Args, Debug)]
pub struct DevArgs {
    /// How many nodes to run, up to 1,000
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = nodes)]
    pub(crate) nodes: u16,

    /// Put the nodes into these zones in turn; can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) zone: Vec<Zone>,

    /// Where the first node's HTTP API listens; the others take the next ports
    ///
    /// The address must be on loopback, because these nodes have no tokens. In a container, use the
    /// host's network, or run `gossiperd serve` with a token.
    #[arg(long, value_name = "ADDR", value_parser = values::socket, default_value = "127.0.0.1:8080")]
    pub(crate) http: SocketAddr,

    /// Keep messages in this folder, instead of in memory
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) pages: PageArgs,

    #[command(flatten)]
    pub(crate) backplane: RedisArgs,
}

#[derive(Args, Debug)]
pub(crate) struct PageArgs {
    /// Let web pages from this origin use the API (CORS), such as `http://localhost:5173`; can be repeated
    ///
    /// If the API has tokens, the pages need one, too. Otherwise, they get all permissions.
    #[arg(long, value_name = "ORIGIN", value_parser = crate::origins::parse)]
    pub(crate) allow_origin: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_separate_seeds_but_stay_in_names() {
        let parsed =
            |text| seeds(text).map(|it| Vec::from_iter(it.0.iter().map(Address::to_string)));
        assert_eq!(parsed("a:1, n@b:2,[::1]:3").unwrap(), ["a:1", "n@b:2", "[::1]:3"]);
        assert_eq!(parsed("rack,1@a:1,rack,2@b:2").unwrap(), ["rack,1@a:1", "rack,2@b:2"]);
        for without_port in ["a,b:2", "n@a,m@b:2", "a:1,"] {
            assert!(parsed(without_port).unwrap_err().contains("needs a port"), "{without_port}");
        }
    }
}
