//! The flags of the backplane, which `serve` and `dev` share. The comments are the help texts.

use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use gossiper_net::channels::PAYLOAD_MAX;

#[derive(Args, Debug)]
pub(crate) struct RedisArgs {
    /// Serve pub/sub over the Redis protocol here, such as 127.0.0.1:6379
    ///
    /// This is a backplane for web frameworks: it has channels, but no keys, transactions, or scripts.
    /// Tokens and TLS are those of the HTTP API. With `dev`, the other nodes take the next ports.
    /// An address other than loopback needs tokens.
    #[arg(long, value_name = "ADDR", value_parser = super::values::socket)]
    pub(crate) redis: Option<SocketAddr>,

    /// The TTL of a channel's messages; Redis clients get no older message
    ///
    /// The time can be from 1s to 24h.
    #[arg(long, value_name = "TIME", value_parser = max_age, default_value = "1m")]
    pub(crate) redis_max_age: Duration,

    /// The largest message that Redis clients may publish, up to 8MiB
    #[arg(long, value_name = "SIZE", value_parser = max_payload, default_value = "1MiB")]
    pub(crate) redis_max_payload: usize,
}

fn max_age(text: &str) -> Result<Duration, &'static str> {
    let time = humantime::parse_duration(text).ok();
    let time = time.filter(|time| (1..=24 * 3_600).contains(&time.as_secs()));
    time.ok_or("write a time from 1s to 24h, such as 30s")
}

fn max_payload(text: &str) -> Result<usize, &'static str> {
    let bytes = super::values::size(text).ok().and_then(|bytes| usize::try_from(bytes).ok());
    let bytes = bytes.filter(|bytes| (1..=PAYLOAD_MAX).contains(bytes));
    bytes.ok_or("write a size from 1 byte to 8MiB, such as 4MiB")
}

const _: () = assert!(PAYLOAD_MAX == gossiperd_api::CHANNEL_PAYLOAD_MAX);
