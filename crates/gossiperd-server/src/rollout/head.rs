//! Reads the changes of a topic that the states of its agents depend on.

use std::io;

use gossiper_net::{Message, Topic};
use gossiperd_api::rollout::change::{Change, Changes, Value, hash};
use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::stage::OVERRIDE_KEY;

use super::File;

/// A topic's newest change of a key is looked for among this many messages.
const MESSAGES_MAX: usize = 8;

fn stamp(message: &Message) -> Stamp {
    Stamp { id: Some(message.id.to_string()), version: message.version }
}

pub(crate) fn values(files: Vec<File>) -> Changes {
    Changes::from_iter(files.into_iter().map(|it| {
        let value = Some(Value::without_bytes(it.hash, it.lifetime_ms.is_some()));
        (it.key, Change { stamp: Stamp { id: Some(it.id), version: Some(it.version) }, value })
    }))
}

/// Adds the values and removals of those keys that `changes` lacks.
pub(crate) fn look_up<'a>(
    topic: &Topic,
    keys: impl Iterator<Item = &'a String>,
    changes: &mut Changes,
) -> io::Result<()> {
    for key in keys {
        if !changes.contains_key(key)
            && let Some(newest) = topic.key_history(key, None).next().transpose()?
        {
            let has_ttl = newest.message.lifetime.is_some();
            let value = topic.get(key)?.map(|it| Value::without_bytes(hash(&it), has_ttl));
            changes.insert(key.clone(), Change { stamp: stamp(&newest.message), value });
        }
    }
    Ok(())
}

/// The last change without a TTL that has arrived, unless many renewals have followed it. It may be a removal.
pub(crate) fn newest_change(topic: &Topic) -> Option<(String, Stamp)> {
    let is_change = |it: &Message| {
        it.key.as_deref().is_some_and(|key| key != OVERRIDE_KEY)
            && it.lifetime.is_none_or(|it| it.is_zero())
    };
    let key = topic.newest(None).ok()?.take(MESSAGES_MAX).flatten().find(is_change)?.key?;
    // The message that has arrived last may have lost against another one.
    let winner = topic.key_history(&key, None).next()?.ok()?.message;
    Some((key.to_string(), stamp(&winner)))
}
