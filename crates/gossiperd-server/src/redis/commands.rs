//! The commands that the backplane has, and why it refuses the others.

use gossiper_net::channels::{Door, Kind};

/// A client's own words are cut to this many bytes in an error.
const QUOTE_MAX: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Publish(Door),
    Subscribe(Kind),
    Unsubscribe(Kind),
    CountSubscribers(Kind),
    ListSubscribed(Kind),
    Hello,
    Auth,
    Ping,
    Echo,
    Quit,
    Reset,
    Select,
    SetName,
    GetName,
    SetInfo,
    Id,
    Info,
    Commands,
    CommandCount,
    CommandInfo,
    CommandDocs,
    Multi,
    Exec,
    Discard,
}

pub(super) struct Spec {
    /// In lower case. A subcommand is written `client|id`.
    pub(super) name: &'static str,
    /// The number of words, with the name. A negative number is a minimum.
    pub(super) arity: i8,
    pub(super) action: Action,
}

const fn spec(name: &'static str, arity: i8, action: Action) -> Spec {
    Spec { name, arity, action }
}

/// A subcommand comes before its command.
pub(super) const SPECS: &[Spec] = &[
    spec("publish", 3, Action::Publish(Door::Channel)),
    spec("spublish", 3, Action::Publish(Door::Shard)),
    spec("subscribe", -2, Action::Subscribe(Kind::Channel)),
    spec("psubscribe", -2, Action::Subscribe(Kind::Pattern)),
    spec("ssubscribe", -2, Action::Subscribe(Kind::Shard)),
    spec("unsubscribe", -1, Action::Unsubscribe(Kind::Channel)),
    spec("punsubscribe", -1, Action::Unsubscribe(Kind::Pattern)),
    spec("sunsubscribe", -1, Action::Unsubscribe(Kind::Shard)),
    spec("pubsub|numsub", -2, Action::CountSubscribers(Kind::Channel)),
    spec("pubsub|shardnumsub", -2, Action::CountSubscribers(Kind::Shard)),
    spec("pubsub|channels", -2, Action::ListSubscribed(Kind::Channel)),
    spec("pubsub|shardchannels", -2, Action::ListSubscribed(Kind::Shard)),
    spec("pubsub|numpat", 2, Action::ListSubscribed(Kind::Pattern)),
    spec("hello", -1, Action::Hello),
    spec("auth", -2, Action::Auth),
    spec("ping", -1, Action::Ping),
    spec("echo", 2, Action::Echo),
    spec("quit", -1, Action::Quit),
    spec("reset", 1, Action::Reset),
    spec("select", 2, Action::Select),
    spec("client|setname", 3, Action::SetName),
    spec("client|getname", 2, Action::GetName),
    spec("client|setinfo", 4, Action::SetInfo),
    spec("client|id", 2, Action::Id),
    spec("info", -1, Action::Info),
    spec("command|count", 2, Action::CommandCount),
    spec("command|info", -2, Action::CommandInfo),
    spec("command|docs", -2, Action::CommandDocs),
    spec("command", 1, Action::Commands),
    spec("multi", -1, Action::Multi),
    spec("exec", -1, Action::Exec),
    spec("discard", -1, Action::Discard),
];

pub(super) const TRANSACTIONS: &str =
    "gossiper has no transactions, because its nodes accept writes without agreeing on an order";
const SCRIPTS: &str = "gossiper runs no scripts, because they couldn't be atomic across its nodes";
const LOCKS: &str = "a lock, counter, or queue would succeed on each side of a partition; \
                     keep those in Redis or a database";
const KEYS: &str = "this port is a pub/sub backplane, and has no keys; \
                    gossiper's last-writer-wins keys are in its HTTP API";
const OTHERS: &str = "this port is a pub/sub backplane; COMMAND lists what it has";

/// The reasons for refusals, each with its commands.
const REFUSED: &[(&str, &str)] = &[
    (TRANSACTIONS, "watch unwatch"),
    (SCRIPTS, "eval evalsha eval_ro evalsha_ro fcall fcall_ro function script"),
    (
        LOCKS,
        "setnx msetnx hsetnx getset getdel incr incrby incrbyfloat decr decrby hincrby zincrby lpush \
         rpush lpop rpop blpop brpop lmove blmove rpoplpush brpoplpush zadd zpopmin bzpopmin xadd \
         xread xreadgroup xgroup",
    ),
    (
        KEYS,
        "get getex set setex psetex mget mset del unlink exists expire pexpire ttl pttl type keys scan \
         dbsize flushdb flushall hget hset hmget hmset hgetall hdel sadd srem smembers zrange zrem \
         zremrangebyscore lrange llen",
    ),
    (
        "This instance has cluster support disabled: connect to any node as to a single server",
        "cluster",
    ),
];

impl Spec {
    /// The command, and the subcommand if this is one.
    pub(super) fn names(&self) -> (&'static str, Option<&'static str>) {
        self.name.split_once('|').map_or((self.name, None), |(name, sub)| (name, Some(sub)))
    }

    fn is_named(&self, words: &[&[u8]]) -> bool {
        let (name, sub) = self.names();
        is(words[0], name) && sub.is_none_or(|sub| words.get(1).is_some_and(|word| is(word, sub)))
    }

    fn takes(&self, words: usize) -> bool {
        let count = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { words >= count } else { words == count }
    }
}

/// Whether a word is this keyword.
pub(super) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Returns the command that these words call, or the error for them.
pub(super) fn find(words: &[&[u8]]) -> Result<&'static Spec, String> {
    let family =
        || SPECS.iter().filter_map(|it| it.name.split_once('|')).find(|it| is(words[0], it.0));
    match SPECS.iter().find(|spec| spec.is_named(words)) {
        Some(spec) if spec.takes(words.len()) => Ok(spec),
        Some(spec) if spec.action != Action::Commands => Err(wrong_arity(spec.name)),
        _ => Err(match (family(), words.get(1)) {
            (Some((name, _)), None) => wrong_arity(name),
            (Some(_), Some(sub)) => format!("ERR unknown subcommand '{}': {OTHERS}", quote(sub)),
            (None, _) => refusal(words),
        }),
    }
}

/// What the log calls a command. It is in lower case, and a subcommand is written `client|id`.
pub(super) enum Name {
    /// The node has the command, or a reason for refusing it.
    Known(&'static str),
    Unknown(String),
}

/// Names the command that these words call, even if the node doesn't have it.
pub(super) fn name(words: &[&[u8]]) -> Name {
    let spec = SPECS.iter().find(|spec| spec.is_named(words)).map(|spec| spec.name);
    let mut refused = REFUSED.iter().flat_map(|(_, names)| names.split(' '));
    if let Some(name) = spec.or_else(|| refused.find(|name| is(words[0], name))) {
        return Name::Known(name);
    }
    let has_subcommands = SPECS.iter().any(|spec| is(words[0], spec.names().0));
    let parts = words.iter().take(if has_subcommands { 2 } else { 1 }).map(|word| quote(word));
    Name::Unknown(Vec::from_iter(parts).join("|").to_ascii_lowercase())
}

/// Clients take "unknown command" for a feature that is turned off, and don't retry.
fn refusal(words: &[&[u8]]) -> String {
    let is_listed = |names: &str| names.split(' ').any(|name| is(words[0], name));
    let is_lock = is(words[0], "set") && words.iter().skip(3).any(|word| is(word, "nx"));
    let listed = REFUSED.iter().find(|(_, names)| is_listed(names));
    let reason = if is_lock { LOCKS } else { listed.map_or(OTHERS, |(reason, _)| reason) };
    format!("ERR unknown command '{}': {reason}", quote(words[0]))
}

pub(super) fn wrong_arity(name: &str) -> String {
    format!("ERR wrong number of arguments for '{name}' command")
}

pub(super) fn quote(word: &[u8]) -> String {
    word[..word.len().min(QUOTE_MAX)].escape_ascii().to_string()
}
