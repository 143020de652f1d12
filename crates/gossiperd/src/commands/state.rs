//! The commands that read keys, and those for topics.

use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gossiperd_client::pages::{each_key, list};
use gossiperd_client::remote::{Remote, not_a_node, refusal};
use gossiperd_client::{escape, note, text, warn_if_stale};
use gossiperd_process::output;
use gossiperd_process::output::print;
use reqwest::{Method, StatusCode};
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
    let id = response.headers().get("gossiper-id").ok_or_else(|| not_a_node(response.url()))?;
    let mut object = json!({ "id": id.to_str()?, "key": args.key });
    let value = node.body(response).await?;
    if json {
        match str::from_utf8(&value) {
            Ok(text) => object["payload"] = text.into(),
            Err(_) => object["payload_base64"] = BASE64_STANDARD.encode(&value).into(),
        }
        return print(Format::of_stdout().json(&object.to_string()));
    }
    if Format::of_stdout() == Format::Pipe {
        return output::write(&value);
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
    refusal(error) == Some(StatusCode::NOT_FOUND)
        && error.to_string().starts_with("the key has no value")
}

/// `gossiperd remove-topic`.
pub(crate) async fn remove_topic(args: TopicArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = Remote::for_writes(&args.client.target())?;
    let request = node.request(Method::DELETE, &["v1", "topics", &args.topic])?;
    if node.call(request, "removed").await?["removed"] == false {
        note(&format!("nothing to remove: the node has no topic named {:?}", args.topic));
    }
    warn_if_isolated(&node);
    Ok(())
}

/// `gossiperd keys`.
pub(crate) async fn keys(args: KeysArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let (format, mut damaged) = (Format::of_stdout(), 0);
    let show = |entry: &Value| {
        if entry["damaged"] == true {
            damaged += 1;
            note(&format!("can't read the key {}: {}", entry["key"], text(&entry["error"])));
            return Ok(());
        }
        print(if args.list.json {
            format.json(&entry.to_string())
        } else {
            format.summary(entry)?
        })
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
    let show = |topic: &Value| {
        print(if args.json { format.json(&topic.to_string()) } else { topic_line(format, topic) })
    };
    let page =
        list(&Remote::for_reads(&args.client.target())?, &["v1", "topics"], "topics", None, show)
            .await?;
    // Older nodes don't say, and neither do others to a token for some topics.
    let pinned = &page["pinned"];
    if pinned.is_object() && format == Format::Terminal && !args.json {
        let [values, tombstones, topics, readers] =
            ["values", "tombstones", "removed_topics", "readers"].map(|kind| &pinned[kind]);
        print(format!(
            "\nPinned bytes, which retention can't free: {values} in values, {tombstones} in \
             tombstones, {topics} in removed topics, {readers} in readers"
        ))?;
    }
    Ok(())
}

fn topic_line(format: Format, topic: &Value) -> String {
    let [messages, keys, bytes, newest] = ["messages", "keys", "bytes", "newest_ms"]
        .map(|field| topic[field].as_u64().unwrap_or_default());
    let newest = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(newest));
    let name = format.name(text(&topic["name"]));
    let pinned = match topic["pinned_bytes"].as_u64() {
        Some(pinned) if format == Format::Terminal => format!(" {pinned:>10} pinned"),
        _ => String::new(),
    };
    format!("{name:<20} {messages:>7} messages {keys:>7} keys {bytes:>10} bytes{pinned}  {newest}")
}
