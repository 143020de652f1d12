//! The command line. The comments are the help texts.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Parser, Subcommand, ValueEnum};
use gossiper_net::{Address, InvalidAddress};

use crate::retention::RetentionArgs;

/// Broadcast messages between machines, without a broker
///
/// Every node has an HTTP API. A message that is published at one node reaches all of them, also
/// those that are down at the moment.
#[derive(Parser, Debug)]
#[command(version)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Run a node
    Serve(ServeArgs),
    /// Run a cluster of several nodes in this process, to try things out
    Dev(DevArgs),
    /// Copy the data folder of a node, which can go on running
    Backup(BackupArgs),
    /// Create a cluster secret, which all nodes need
    Secret {
        /// A new file, which only you can read; without it, the secret is printed
        file: Option<PathBuf>,
    },
    /// Publish a message
    Publish(PublishArgs),
    /// Print the messages of a topic, one per line
    ///
    /// After a lost connection, it goes on where it was.
    Subscribe(SubscribeArgs),
    /// Set the value of a key at every node
    Set(SetArgs),
    /// Print the value of a key
    Get(KeyArgs),
    /// Print the keys of a topic with their values
    Keys(KeysArgs),
    /// Remove a key at every node
    Remove(RemoveArgs),
    /// Print the topics with their counts and sizes
    Topics(ListArgs),
    /// Remove all messages and keys of a topic at every node
    RemoveTopic(TopicArgs),
    /// Print the newest values of several topics, and then every change
    ///
    /// With --from start or --from now, it also prints messages without a key.
    Watch(WatchArgs),
    /// Print the members of the cluster
    Members(Client),
    /// Take a running node out of its cluster for good
    ///
    /// The process then idles until you stop it, so a service manager doesn't bring it back. To join
    /// again, remove the file `left` from its data folder, and restart it.
    Leave(LeaveArgs),
    /// Remove a dead machine from the member list; it joins again if it comes back
    Forget(ForgetArgs),
}

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("store").required(true))]
#[command(after_help = "\
Example, for two machines:
  gossiperd secret cluster.key          # copy this file to both
  gossiperd serve --name a --secret-file cluster.key --data /var/lib/gossiper
  gossiperd serve --name b --secret-file cluster.key --data /var/lib/gossiper --join 10.0.0.1:7000

SIGHUP reads the secrets and the tokens again. Flags override variables. In a variable, put a space
between several values.

The log goes to stderr. RUST_LOG=gossiper_net=debug shows more of it.")]
pub(crate) struct ServeArgs {
    /// This node's name, unique in the cluster; the default is the host's name
    #[arg(long, default_value_t = crate::system::host_name())]
    pub(crate) name: String,

    /// A file with the cluster's secret; see `gossiperd secret`
    ///
    /// Anyone with the secret can join. While you change it, the file has several secrets, one per
    /// line.
    #[arg(long, value_name = "FILE")]
    pub(crate) secret_file: PathBuf,

    /// The folder for messages
    #[arg(long, value_name = "DIR", group = "store")]
    pub(crate) data: Option<PathBuf>,

    /// Keep messages in memory only
    #[arg(long, group = "store")]
    pub(crate) in_memory: bool,

    /// Other members, as host:port or name@host:port; one is enough, several are safer
    ///
    /// Without a member's name, the host may be a DNS name for several nodes, including this one.
    /// Members of version 0.2 can only be joined with their names.
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    pub(crate) join: Vec<Address>,

    /// Where other nodes connect (UDP); the default covers both IPv4 and IPv6
    #[arg(long, value_name = "ADDR", default_value = "[::]:7000")]
    pub(crate) listen: SocketAddr,

    /// Tell others to connect here, as host:port, instead of the machine's own addresses
    ///
    /// Only the first 16 are used. 0.0.0.0:PORT stands for the machine's addresses with that port.
    #[arg(long, value_name = "ADDR")]
    pub(crate) advertise: Vec<String>,

    /// Where the HTTP API listens
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8080")]
    pub(crate) http: SocketAddr,

    /// A file with a token that API clients must send; needed unless the API listens on loopback
    ///
    /// It may also list several tokens: a line `token SECRET` for each, followed by lines such as
    /// `read orders.>` or `admin >`. The rights are read, write, admin, and monitor.
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) pages: PageArgs,

    /// The format of the log
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    pub(crate) log_format: LogFormat,

    #[command(flatten)]
    pub(crate) retention: RetentionArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

fn address(text: &str) -> Result<Address, String> {
    let address = if text.contains('@') { text.trim().parse() } else { Address::any(text.trim()) };
    address.map_err(|error: InvalidAddress| match text.contains(',') {
        true => "give one address, and repeat --join for the others".into(),
        false => error.to_string(),
    })
}

#[derive(Args, Debug)]
pub(crate) struct LeaveArgs {
    /// Leave even if no other member has all of this node's messages
    #[arg(long)]
    pub(crate) force: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct ForgetArgs {
    /// The member's name
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) member: String,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct DevArgs {
    /// How many nodes to run
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) nodes: u16,

    /// Where the first node's HTTP API listens; the others take the next ports
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8080")]
    pub(crate) http: SocketAddr,

    /// Keep messages in this folder, instead of in memory
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) pages: PageArgs,
}

#[derive(Args, Debug)]
pub(crate) struct PageArgs {
    /// Let web pages from this origin use the API, such as `http://localhost:5173`; can be repeated
    ///
    /// If the API has tokens, the pages need one, too. Otherwise, they get all rights.
    #[arg(long, value_name = "ORIGIN", value_parser = crate::origins::parse)]
    pub(crate) allow_origin: Vec<String>,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  gossiperd backup --data /var/lib/gossiper /var/lib/gossiper-backup

Run it as root or as the user that runs the node. Then move the backup to another volume: here, it
keeps the room of messages that the node removes later. To restore it, give its path to
`gossiperd serve --data`.")]
pub(crate) struct BackupArgs {
    /// The node's folder for messages
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,

    /// A new folder on the same volume
    pub(crate) target: PathBuf,
}

/// How to reach a node.
#[derive(Args, Debug)]
pub(crate) struct Client {
    /// The node's HTTP API
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8080")]
    pub(crate) url: String,

    /// A file with the token that the API asks for
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct PublishArgs {
    /// The topic
    pub(crate) topic: String,

    /// The message; without it, every line of stdin is one
    pub(crate) message: Option<String>,

    /// A name for the message, so that repeating the command publishes it only once
    ///
    /// With stdin, it names the whole input, and the command retries for 30 seconds if it loses its
    /// node. After the first such key, the cluster can't go back to version 0.2.
    #[arg(long, value_name = "KEY")]
    pub(crate) idempotency_key: Option<String>,

    /// Wait until this many nodes have the message
    #[arg(long, value_name = "N")]
    pub(crate) reach: Option<usize>,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct SubscribeArgs {
    /// The topic
    pub(crate) topic: String,

    /// Begin with the messages that the node has already
    #[arg(long)]
    pub(crate) from_start: bool,

    /// Print JSON objects with ids, publishers, and times
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct TopicArgs {
    /// The topic
    pub(crate) topic: String,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct KeyArgs {
    /// The topic
    pub(crate) topic: String,

    /// The key
    pub(crate) key: String,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    pub(crate) key: KeyArgs,

    /// The value; without it, all of stdin is the value
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: Option<String>,

    /// Remove the key after this time, such as 30s, unless it is set again
    #[arg(long, value_name = "TIME")]
    pub(crate) lifetime: Option<humantime::Duration>,

    /// Wait until this many nodes have the change
    #[arg(long, value_name = "N")]
    pub(crate) reach: Option<usize>,
}

#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    #[command(flatten)]
    pub(crate) key: KeyArgs,

    /// Wait until this many nodes have the change
    #[arg(long, value_name = "N")]
    pub(crate) reach: Option<usize>,
}

#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}

#[derive(Args, Debug)]
pub(crate) struct KeysArgs {
    /// The topic
    pub(crate) topic: String,

    #[command(flatten)]
    pub(crate) list: ListArgs,
}

#[derive(Args, Debug)]
pub(crate) struct WatchArgs {
    /// Topics or patterns: `*` stands for one part between dots, and `>` for all further parts
    #[arg(required = true)]
    pub(crate) patterns: Vec<String>,

    /// Where to begin
    #[arg(long, default_value = "latest", value_parser = ["latest", "start", "now"])]
    pub(crate) from: String,

    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) client: Client,
}
