//! The `--retain-*` flags. The comments of the fields are the help texts.

use std::time::Duration;

use clap::Args;
use gossiper_net::{Builder, Retention};

use super::values;
use crate::Failure;
use crate::patterns::{covers, parts};

const FOREVER: &str = "forever";

#[derive(Args, Debug)]
pub(crate) struct RetentionArgs {
    /// How long messages are kept, such as 12h, or `forever`
    #[arg(long, value_name = "TIME", value_parser = age, default_value_t = Retention::default().age.into())]
    retain_age: humantime::Duration,

    /// How many messages each topic keeps; `forever` for no limit
    #[arg(long, value_name = "N", value_parser = count, default_value_t = Retention::default().count)]
    retain_count: usize,

    /// The size of the messages that each topic keeps, such as 500MB; `forever` for no limit
    #[arg(long, value_name = "SIZE", value_parser = bytes, default_value_t = Retention::default().bytes)]
    retain_bytes: u64,

    /// Other limits for one topic, such as audit:forever or logs:age=1h,count=5000,bytes=forever
    ///
    /// The name is taken literally, and overrides every --retain-pattern. Repeat the flag for more
    /// topics. Limits that it leaves out come from the flags above.
    #[arg(long, value_name = "TOPIC:LIMITS", value_parser = rule)]
    retain_topic: Vec<Rule>,

    /// Other limits for each topic that matches a pattern, such as 'audit.>:forever'
    ///
    /// `*` stands for one part between dots, and `>` for all further parts. If several patterns match
    /// a topic, only the last one applies, so give 'logs.>' before 'logs.debug.>'.
    #[arg(long, value_name = "PATTERN:LIMITS", value_parser = pattern_rule)]
    retain_pattern: Vec<Rule>,

    /// The size of the messages that all topics keep together, such as 4GB
    ///
    /// Beyond that, the oldest messages of the largest topics are evicted first. Without a limit, a
    /// node does this only when its volume or its memory is nearly full. Values, tombstones, and
    /// readers count, but are never evicted, and take at most half of the limit from messages.
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    retain_total: Option<u64>,
}

#[derive(Clone, Debug, Default)]
struct Rule {
    /// A topic's name, or a pattern.
    topic: String,
    age: Option<Duration>,
    count: Option<usize>,
    bytes: Option<u64>,
}

impl Rule {
    fn or(&self, default: Retention) -> Retention {
        Retention {
            age: self.age.unwrap_or(default.age),
            count: self.count.unwrap_or(default.count),
            bytes: self.bytes.unwrap_or(default.bytes),
        }
    }
}

impl RetentionArgs {
    pub(crate) fn apply(&self, mut builder: Builder) -> Result<Builder, Failure> {
        let default =
            Retention { age: *self.retain_age, count: self.retain_count, bytes: self.retain_bytes };
        for rule @ Rule { topic, .. } in &self.retain_topic {
            if topic.contains(['*', '>']) {
                tracing::warn!(
                    "--retain-topic takes {topic:?} as the name of one topic; to apply the limits \
                     to all topics that match a pattern, use --retain-pattern"
                );
            }
            builder = builder.retain_topic(topic, rule.or(default));
        }
        refuse_overridden(&self.retain_pattern)?;
        for rule in &self.retain_pattern {
            builder = builder.retain_pattern(&rule.topic, rule.or(default));
        }
        let rules = self.retain_topic.iter().chain(&self.retain_pattern);
        let mut all = rules.map(|rule| rule.or(default)).chain([default]);
        let has_zero = all.any(|it| it.age.is_zero() || it.count == 0 || it.bytes == 0)
            || self.retain_total == Some(0);
        if has_zero {
            // Elsewhere, 0 often means that there is no limit.
            tracing::warn!("a --retain limit is 0, so this node soon deletes each message");
        }
        if let Some(bytes) = self.retain_total.filter(|&bytes| bytes != Retention::FOREVER.bytes) {
            builder = builder.retain_total(bytes);
        }
        Ok(builder.retain(default))
    }
}

/// A pattern that applies to no topic is a mistake in the order, and could cost the messages that it
/// was meant to keep.
fn refuse_overridden(rules: &[Rule]) -> Result<(), String> {
    let patterns = Result::<Vec<_>, _>::from_iter(rules.iter().map(|rule| parts(&rule.topic)))?;
    for (at, earlier) in patterns.iter().enumerate() {
        if let Some(later) = (at + 1..rules.len()).find(|&it| covers(&patterns[it], earlier)) {
            let (earlier, later) = (&rules[at].topic, &rules[later].topic);
            return Err(format!(
                "--retain-pattern {earlier:?} would never apply, because {later:?} comes later and \
                 matches all of its topics: put the more general pattern first, and give each once"
            ));
        }
    }
    Ok(())
}

fn age(text: &str) -> Result<humantime::Duration, &'static str> {
    let age = if text == FOREVER { Ok(Retention::FOREVER.age.into()) } else { text.parse() };
    age.map_err(|_| "write a time with a unit, such as 12h or 30days, or `forever`")
}

fn count(text: &str) -> Result<usize, &'static str> {
    if text == FOREVER { Ok(Retention::FOREVER.count) } else { values::count(text) }
}

fn bytes(text: &str) -> Result<u64, &'static str> {
    if text == FOREVER { Ok(Retention::FOREVER.bytes) } else { values::size(text) }
}

fn pattern_rule(text: &str) -> Result<Rule, Failure> {
    let rule = rule(text)?;
    parts(&rule.topic)?;
    Ok(rule)
}

fn rule(text: &str) -> Result<Rule, Failure> {
    const FORM: &str = "write it like audit:forever or logs:age=1h,count=5000,bytes=10MB";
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
