//! The one text for all floods, whether they consist of values, whole states, or replies to replies.

use std::cmp::Reverse;

use super::statistics::most_frequent;
use super::traffic::KIND_CHARS_MAX;
use crate::diagnostic::body::clip;
use crate::network::Address;
use crate::run::Run;
use crate::run::cause::Cause;
use crate::run::message::{Kind, Message};
use crate::text::counted;

const ADVICE: &str = "Send only what is new: don't forward a known value, and don't answer a reply. Repeat a value only \
                      from a timer that pauses, and stop when its receiver acknowledges it.";
/// An example shows so many characters of a body, which is most of a row.
const BODY_CHARS_MAX: usize = 80;

impl Run {
    /// Names the most frequent type of message, gives an example, and says what to change.
    pub(in crate::blackbox::run) fn flood_cause(&self) -> Cause {
        // Of two equally frequent types, the one that came first is the request.
        let kinds = self.journal.kinds.iter().zip(0..);
        let most = kinds.map(|(volume, number)| (volume.messages, Reverse(number))).max();
        let (count, Reverse(number)) = most.unwrap_or_default();
        let (example, value) = self.flood_example(Kind(number)).unwrap_or_default();
        let text = format!(
            "Your nodes flood the network: {} messages for {}, of which {count} are `{}`. {example}{ADVICE}",
            self.journal.servers.messages,
            counted(self.history.broadcasts() as usize, "value"),
            clip(self.kinds.name(Kind(number)), KIND_CHARS_MAX)
        );
        Cause::new(text, value)
    }

    /// A sentence about the link with the most messages of a type, and the value that this link repeats most, if any.
    /// The transcript may lack the end of a flood, so its counts are lower bounds.
    fn flood_example(&self, kind: Kind) -> Option<(String, Option<u32>)> {
        let envelopes = self.transcript.records.iter().map(|record| &record.envelope);
        let sent = envelopes.filter_map(|envelope| match (envelope.from, envelope.to) {
            (Address::Node(from), Address::Node(to)) if envelope.payload.kind == kind => {
                Some(((from, to), &envelope.payload))
            }
            _ => None,
        });
        let busiest = most_frequent(sent.clone().map(|(link, _)| link))?.item;
        let messages: Vec<&Message> =
            sent.filter_map(|(link, message)| (link == busiest).then_some(message)).collect();
        let values = messages.iter().flat_map(|message| message.reading.values.iter().copied());
        let repeated = most_frequent(values).filter(|value| value.times > 1);
        let what = match repeated {
            // The number may mean something else than a value.
            Some(value) => format!("{} of them that contain {}", value.times, value.item),
            None => {
                let Message { line, body, .. } = messages.last()?;
                let body = clip(&String::from_utf8_lossy(&line[body.clone()]), BODY_CHARS_MAX);
                format!("{} of them, such as {body}", messages.len())
            }
        };
        let [from, to] = [busiest.0, busiest.1].map(|node| &self.config.nodes[node]);
        let sentence = format!("For example, {from} sent {to} at least {what}. ");
        Some((sentence, repeated.map(|value| value.item)))
    }
}
