//! Logs the removal of a topic. It erases the topic's history, so only the node's log can say who did it.

use std::time::{Duration, UNIX_EPOCH};

use gossiper_member::format::meaning::Meaning;
use gossiper_member::log::write::commit::Task;

use crate::links::Links;

/// Logs the removals among the messages that are new at this node. A node that was away gets them late, so
/// each line has the time of the removal.
pub(crate) fn log(tasks: &[Task], links: &Links) {
    for task in tasks {
        // Decoding a meaning allocates, and nearly all other messages have a payload.
        if let Task::Add(id, record) = task
            && record.payload_start() == record.as_bytes().len()
            && let Some(Meaning::Clear { .. }) = record.meaning()
            // Internal topics are removed along with the topic that they describe.
            && !record.topic().starts_with('\0')
        {
            let author = record.author().map_or("an unnamed client".into(), |it| format!("{it:?}"));
            let time = UNIX_EPOCH + Duration::from_millis(record.published().0.unsigned_abs());
            tracing::info!(
                "the topic {:?} was removed by {author} through {} at {}",
                record.topic(),
                links.name_of(id.origin),
                humantime::format_rfc3339_seconds(time),
            );
        }
    }
}
