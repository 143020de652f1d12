//! The commands that read keys, and those for topics.

use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gossiperd_api::answer::{Pinned, RemovedTopic, Topic};
use gossiperd_api::{Code, KeyEntry};
use gossiperd_client::pages::{each_key, each_topic};
use gossiperd_client::remote::{Remote, code, not_a_node};
use gossiperd_client::{escape, note, warn_if_stale};
use gossiperd_process::output;
use gossiperd_process::output::print;
use reqwest::Method;
use serde_json::{Value, json};

use super::format::Format;
use super::{warn_if_isolated, warn_if_pattern};
use crate::Failure;
use crate::cli::{GetArgs, KeysArgs, ListArgs, TopicArgs};

/// `gossiperd get`.
pub(crate) async fn get(GetArgs { key: args, json }: GetArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = Remote::for_reads(&args.client.target())?;
    let request = node.request(Method::GET, &["v1", "topics", &args.topic, "keys", &args.key])?;
    let response = node.send(request).await;
    if response.as_ref().err().is_none_or(is_no_value) {
        warn_if_stale(&node);
    }
    let response = response?;
    let id = response.headers.get("gossiper-id").ok_or_else(|| not_a_node(&response.url))?;
    let object = json!({ "id": id.to_str()?, "key": args.key });
    let value = response.body;
    if json {
        let (name, payload) = match str::from_utf8(&value) {
            Ok(text) => ("payload", text.into()),
            Err(_) => ("payload_base64", BASE64_STANDARD.encode(&value)),
        };
        print(Format::of_stdout().object_with(&object, name, payload)?)?;
        return output::check_close();
    }
    if Format::of_stdout() == Format::Pipe {
        output::write(&value)?;
        return output::check_close();
    }
    let shown = escape::lines(&value);
    print(shown.strip_suffix('\n').unwrap_or(&shown))?;
    if shown.as_bytes() != value {
        note("some bytes are shown as escapes; a pipe or a file gets the exact value");
    }
    Ok(())
}

/// Whether a node has said that the key has no value. A wrong URL gets 404, too.
pub(crate) fn is_no_value(error: &Failure) -> bool {
    code(error) == Some(Code::NoValue)
}

/// `gossiperd remove-topic`.
pub(crate) async fn remove_topic(args: TopicArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = Remote::for_writes(&args.client.target())?;
    let request = node.request(Method::DELETE, &["v1", "topics", &args.topic])?;
    if !node.call::<RemovedTopic>(request).await?.removed {
        note(&format!("nothing to remove: the node has no topic named {:?}", args.topic));
    }
    warn_if_isolated(&node);
    Ok(())
}

/// `gossiperd keys`.
pub(crate) async fn keys(args: KeysArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let (format, mut damaged) = (Format::of_stdout(), 0);
    let show = |entry: &KeyEntry| match entry {
        KeyEntry::Value(value) if args.list.json => print(format.object(value)?),
        KeyEntry::Value(value) => print(format.summary(value)?),
        KeyEntry::Damaged(it) => {
            damaged += 1;
            note(&format!("can't read the key {}: {}", Value::from(&*it.key), it.error));
            Ok(())
        }
    };
    each_key(&Remote::for_reads(&args.list.client.target())?, &args.topic, &args.prefix, show)
        .await?;
    if damaged > 0 {
        return Err(format!("the list is incomplete: it lacks {damaged} of the keys").into());
    }
    Ok(())
}

/// `gossiperd topics`.
pub(crate) async fn topics(args: ListArgs) -> Result<(), Failure> {
    let format = Format::of_stdout();
    let show = |topic: &Topic| {
        print(if args.json { format.object(topic)? } else { topic_line(format, topic) })
    };
    let pinned = each_topic(&Remote::for_reads(&args.client.target())?, show).await?;
    // A token for only some topics doesn't get these figures.
    if let Some(pinned) = pinned.filter(|_| format == Format::Terminal && !args.json) {
        let Pinned { values, tombstones, removed_topics: topics, readers } = pinned;
        print(format!(
            "\nPinned bytes, which retention can't free: {values} in values, {tombstones} in \
             tombstones, {topics} in removed topics, {readers} in readers"
        ))?;
    }
    Ok(())
}

fn topic_line(format: Format, topic: &Topic) -> String {
    let Topic { messages, keys, bytes, newest_ms: newest, .. } = *topic;
    let newest = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(newest));
    let name = format.name(&topic.name);
    let pinned = match topic.pinned_bytes {
        Some(pinned) if format == Format::Terminal => format!(" {pinned:>10} pinned"),
        _ => String::new(),
    };
    format!("{name:<20} {messages:>7} messages {keys:>7} keys {bytes:>10} bytes{pinned}  {newest}")
}
