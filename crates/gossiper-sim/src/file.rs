//! Saves scenarios, and refuses files that can't be played.

use std::fmt::{self, Display};
use std::ops::RangeInclusive;

use serde_json::Value;

use super::acts::{Does, HELD_KEYS, KEYS, topic_of};
use super::scenario::{DAY_MS, SMALL_WRITE_MAX, Scenario, What};
use gossiper_world::text::counted;

const CENTURY_MS: u64 = 36_500 * DAY_MS;
const TOPICS_MAX: usize = 10_000;

impl Scenario {
    /// The scenario as JSON, with one line per publication, act, and incident.
    #[must_use]
    pub fn to_json(&self) -> String {
        let value = serde_json::to_value(self).expect("it has no maps");
        let field = |(name, value): (&String, &Value)| match value.as_array() {
            Some(items) if items.iter().any(|item| item.get("at_ms").is_some()) => {
                let items: Vec<_> = items.iter().map(Value::to_string).collect();
                format!("  \"{name}\": [\n    {}\n  ]", items.join(",\n    "))
            }
            _ => format!("  \"{name}\": {value}"),
        };
        let fields: Vec<_> = value.as_object().into_iter().flatten().map(field).collect();
        format!("{{\n{}\n}}", fields.join(",\n"))
    }

    /// Reads a scenario.
    ///
    /// # Errors
    ///
    /// If the text isn't one, or a number is out of range.
    pub fn from_json(text: &str) -> Result<Self, String> {
        let scenario: Self = serde_json::from_str(text)
            .map_err(|error| format!("not a scenario of `--swarm --network`: {error}"))?;
        scenario.check().map(|()| scenario)
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        within("the number of machines", self.machines.len(), 1..=200)?;
        within("the number of topics", self.topics.len(), 1..=TOPICS_MAX)?;
        within("`latency_ms`", self.latency_ms, 0..=1_000)?;
        within("`disk_ms`", self.disk_ms, 0..=1_000)?;
        within("`calm_at_ms`", self.calm_at_ms, 0..=DAY_MS)?;
        if let Some(kbit) = self.bandwidth_kbit {
            within("`bandwidth_kbit`", kbit, 250..=100_000_000)?;
        }
        let are_complete = self.links.len() == self.machines.len() && self.bandwidth_kbit.is_none();
        if !self.links.is_empty() && !are_complete {
            return Err("`links` needs a link for each machine, and no `bandwidth_kbit`".into());
        }
        for link in &self.links {
            within("`up_kbit`", link.up_kbit, 250..=100_000_000)?;
            within("`down_kbit`", link.down_kbit, 250..=100_000_000)?;
            within("`delay_ms`", link.delay_ms, 0..=500)?;
        }
        for &ppm in &self.clock_ppm {
            within("`clock_ppm`", ppm, -10_000..=10_000)?;
        }
        let machine = |machine| within("a machine's number", machine, 0..=self.machines.len() - 1);
        let time = |at_ms| within("`at_ms`", at_ms, 0..=self.calm_at_ms);
        self.bounds.among.iter().try_for_each(|&it| machine(it))?;
        let (mut bytes, mut skipped, mut jumped) = (0, 0u64, 0u64);
        for publish in &self.publishes {
            machine(publish.machine)?;
            time(publish.at_ms)?;
            within("`count`", publish.count, 1..=100_000)?;
            within("`bytes`", publish.bytes, 8..=1 << 20)?;
            within("the number of topics to publish to", publish.topics.len(), 1..=TOPICS_MAX)?;
            for &topic in &publish.topics {
                within("a topic's number", topic, 0..=self.topics.len() - 1)?;
            }
            bytes += publish.count as u64 * publish.bytes as u64;
        }
        within("the number of acts", self.acts.len(), 0..=1_000)?;
        if !self.acts.is_empty() && self.has_incident(|what| what == What::Rollback) {
            return Err("a scenario with a `rollback` can't have `acts`".into());
        }
        for act in &self.acts {
            machine(act.machine)?;
            time(act.at_ms)?;
            if let Some((key, lifetime_ms)) = act.does.change() {
                within("a key's number", key, 0..=KEYS - 1)?;
                within("a lifetime", lifetime_ms.unwrap_or(0), 0..=60_000)?;
            }
            let topic = match act.does {
                Does::Resume(topic, _) | Does::RemoveTopic(topic) | Does::Chat(topic, _) => {
                    Some(topic)
                }
                does => does.reader().and_then(topic_of),
            };
            within("a topic's number", topic.unwrap_or(0), 0..=self.topics.len() - 1)?;
            if let Some(&mut count) = { act.does }.count_mut() {
                within("the number of writes in an act", count, 1..=100_000)?;
            }
            match act.does {
                Does::Fill(_, bytes) => within("the size of a write", bytes, 16..=1 << 20)?,
                Does::Orders(_, bytes) => {
                    within("the size of a write", bytes, 16..=SMALL_WRITE_MAX)?;
                }
                Does::Hold(key, _) => within("a held key", key, 0..=HELD_KEYS - 1)?,
                Does::Sessions(_, ms) => within("a lifetime", ms, 0..=60_000)?,
                _ => {}
            }
            bytes += self.bytes_of(act.does, 0);
        }
        for incident in &self.incidents {
            machine(incident.machine)?;
            time(incident.at_ms)?;
            within("`for_ms`", incident.for_ms, 0..=DAY_MS)?;
            match incident.what {
                What::CopyOf(original) => machine(original)?,
                What::Loss(percent) => within("`loss`", percent, 0..=100)?,
                What::NarrowLink(_, kbit) => within("`narrow-link`", kbit, 250..=100_000_000)?,
                What::Clock(ms) => jumped = jumped.saturating_add(ms.unsigned_abs()),
                What::Skip(ms) => skipped = skipped.saturating_add(ms),
                _ => {}
            }
        }
        within("`value_bytes`", self.value_bytes, 0..=SMALL_WRITE_MAX)?;
        within("the number of sequels", self.sequels.len(), 0..=100)?;
        for sequel in &self.sequels {
            machine(sequel.machine)?;
            if !matches!(sequel.what, What::Join | What::Intrude | What::HangingDisk | What::Kill) {
                return Err("a sequel must be `join`, `intrude`, `hanging-disk`, or `kill`".into());
            }
        }
        within("the size of all messages", bytes, 0..=256 << 20)?;
        within("the sum of all clock jumps", jumped, 0..=2 * CENTURY_MS)?;
        within("the sum of all skipped times", skipped, 0..=CENTURY_MS)
    }
}

fn within<T: PartialOrd + Display>(
    name: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<(), String> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(format!("{name} is {value}, but must be from {} to {}", range.start(), range.end()))
}

impl Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let machines = counted(self.machines.len(), "machine");
        let messages = counted(self.publishes.iter().map(|it| it.count).sum::<usize>(), "message");
        let incidents = counted(self.incidents.len(), "incident");
        let acts = match self.acts.len() {
            0 => String::new(),
            count => format!("{}, ", counted(count, "act")),
        };
        write!(f, "{machines}, {messages}, {acts}{incidents}, calm at {} ms", self.calm_at_ms)
    }
}
