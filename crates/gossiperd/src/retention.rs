//! The `--retain-*` flags. The comments of the fields are the help texts.

use std::num::ParseIntError;
use std::time::Duration;

use clap::Args;
use gossiper_net::{Builder, Retention};

const FOREVER: &str = "forever";

#[derive(Args, Debug)]
pub(crate) struct RetentionArgs {
    /// How long messages are kept, such as 12h, or `forever`
    #[arg(long, value_name = "TIME", value_parser = age, default_value_t = Retention::default().age.into())]
    retain_age: humantime::Duration,

    /// How many messages each topic keeps; `forever` for no limit
    #[arg(long, value_name = "N", value_parser = count, default_value_t = Retention::default().count)]
    retain_count: usize,

    /// How many bytes of messages each topic keeps; `forever` for no limit
    #[arg(long, value_name = "N", value_parser = bytes, default_value_t = Retention::default().bytes)]
    retain_bytes: u64,

    /// Other limits for one topic, such as audit:forever or logs:age=1h,count=5000,bytes=forever
    ///
    /// Repeat the flag for more topics. Limits that it leaves out come from the flags above.
    #[arg(long, value_name = "TOPIC:LIMITS", value_parser = rule)]
    retain_topic: Vec<Rule>,

    /// How many bytes of messages all topics keep together
    ///
    /// Beyond that, the oldest messages of the largest topics are evicted first. Without a limit, a
    /// node does this only when its volume is nearly full. Values, tombstones, and readers count,
    /// but are never evicted, and take at most half of the limit from messages.
    #[arg(long, value_name = "N", value_parser = bytes)]
    retain_total: Option<u64>,
}

#[derive(Clone, Debug, Default)]
struct Rule {
    topic: String,
    age: Option<Duration>,
    count: Option<usize>,
    bytes: Option<u64>,
}

impl RetentionArgs {
    pub(crate) fn apply(&self, mut builder: Builder) -> Builder {
        let default =
            Retention { age: *self.retain_age, count: self.retain_count, bytes: self.retain_bytes };
        let is_zero = |it: Retention| it.age.is_zero() || it.count == 0 || it.bytes == 0;
        let mut has_zero = is_zero(default) || self.retain_total == Some(0);
        for rule in &self.retain_topic {
            let retention = Retention {
                age: rule.age.unwrap_or(default.age),
                count: rule.count.unwrap_or(default.count),
                bytes: rule.bytes.unwrap_or(default.bytes),
            };
            has_zero |= is_zero(retention);
            builder = builder.retain_topic(&rule.topic, retention);
        }
        if has_zero {
            // Elsewhere, 0 often means that there is no limit.
            tracing::warn!("a --retain limit is 0, so this node soon deletes each message");
        }
        if let Some(bytes) = self.retain_total.filter(|&bytes| bytes != Retention::FOREVER.bytes) {
            builder = builder.retain_total(bytes);
        }
        builder.retain(default)
    }
}

fn age(text: &str) -> Result<humantime::Duration, humantime::DurationError> {
    if text == FOREVER { Ok(Retention::FOREVER.age.into()) } else { text.parse() }
}

fn count(text: &str) -> Result<usize, ParseIntError> {
    if text == FOREVER { Ok(Retention::FOREVER.count) } else { text.parse() }
}

fn bytes(text: &str) -> Result<u64, ParseIntError> {
    if text == FOREVER { Ok(Retention::FOREVER.bytes) } else { text.parse() }
}

fn rule(text: &str) -> Result<Rule, crate::Failure> {
    const FORM: &str = "write it like audit:forever or logs:age=1h,count=5000,bytes=1000000";
    let (topic, limits) =
        text.rsplit_once(':').filter(|(topic, _)| !topic.is_empty()).ok_or(FORM)?;
    let limits = if limits == FOREVER { "age=forever,count=forever,bytes=forever" } else { limits };
    let mut rule = Rule { topic: topic.into(), ..Rule::default() };
    for limit in limits.split(',') {
        match limit.split_once('=') {
            Some(("age", text)) => rule.age = Some(*age(text)?),
            Some(("count", text)) => rule.count = Some(count(text)?),
            Some(("bytes", text)) => rule.bytes = Some(bytes(text)?),
            _ => return Err(FORM.into()),
        }
    }
    Ok(rule)
}
