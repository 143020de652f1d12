//! The commands for keys and topics.

use std::io::{self, IsTerminal as _, Read as _};
use std::time::{Duration, UNIX_EPOCH};

use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::Value;

use super::format::Format;
use super::lines::{byte_order_mark, unreadable};
use super::{confirm, text, warn_if_pattern, writer};
use crate::api::PAYLOAD_MAX;
use crate::cli::{Client, KeyArgs, KeysArgs, ListArgs, RemoveArgs, SetArgs, TopicArgs};
use crate::remote::{Remote, not_a_node, refusal};
use crate::{Failure, escape, note, output, print};

fn request(node: &Remote, method: Method, args: &KeyArgs) -> Result<RequestBuilder, Failure> {
    warn_if_pattern(&args.topic);
    node.request(method, &["v1", "topics", &args.topic, "keys", &args.key])
}

/// `gossiperd set`.
pub(crate) async fn set(args: SetArgs) -> Result<(), Failure> {
    let node = writer(&args.key.client, args.reach)?;
    let request = request(&node, Method::PUT, &args.key)?
        .query(&[("reach", args.reach)])
        .query(&[("lifetime", args.lifetime.map(|time| time.to_string()))]);
    let value = args.value.map_or_else(read_value, |value| Ok(value.into()))?;
    confirm(args.reach, &node.call(request.body(value), "id").await?)
}

/// A value can be any file, so it keeps its exact bytes.
fn read_value() -> Result<Vec<u8>, Failure> {
    if io::stdin().is_terminal() {
        note("type the value; Ctrl+D ends it");
    }
    let mut value = Vec::new();
    io::stdin().take(PAYLOAD_MAX as u64 + 1).read_to_end(&mut value).map_err(unreadable)?;
    if value.len() > PAYLOAD_MAX {
        return Err(format!("the value has more than {PAYLOAD_MAX} bytes").into());
    }
    if byte_order_mark(&value).is_some() {
        note(
            "the value begins with a byte order mark, and is stored as it is. If clients expect \
             plain text, save it as UTF-8 without one",
        );
    }
    Ok(value)
}

/// `gossiperd get`.
pub(crate) async fn get(args: KeyArgs) -> Result<(), Failure> {
    let node = Remote::for_reads(&args.client)?;
    let response = node.send(request(&node, Method::GET, &args)?).await?;
    if !response.headers().contains_key("gossiper-id") {
        return Err(not_a_node(response.url()));
    }
    let value = node.body(response).await?;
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

/// `gossiperd remove`.
pub(crate) async fn remove(args: RemoveArgs) -> Result<(), Failure> {
    let node = writer(&args.key.client, args.reach)?;
    let request = request(&node, Method::DELETE, &args.key)?.query(&[("reach", args.reach)]);
    confirm(args.reach, &node.call(request, "id").await?)
}

/// `gossiperd remove-topic`.
pub(crate) async fn remove_topic(args: TopicArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = Remote::for_writes(&args.client)?;
    let request = node.request(Method::DELETE, &["v1", "topics", &args.topic])?;
    if node.call(request, "removed").await?["removed"] == false {
        note(&format!("nothing to remove: the node has no topic named {:?}", args.topic));
    }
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
    list(&args.list.client, &["v1", "topics", &args.topic, "keys"], "keys", show).await?;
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
    let page = list(&args.client, &["v1", "topics"], "topics", show).await?;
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

/// Shows the items of all pages, and returns the last page.
async fn list(
    client: &Client,
    path: &[&str],
    field: &str,
    mut show: impl FnMut(&Value) -> Result<(), Failure>,
) -> Result<Value, Failure> {
    let node = Remote::for_reads(client)?;
    let mut after = String::new();
    loop {
        let request =
            node.request(Method::GET, path)?.query(&[("limit", "1000"), ("after", &after)]);
        let page = node.call(request, field).await?;
        page[field].as_array().into_iter().flatten().try_for_each(&mut show)?;
        if page["more"] != true {
            return Ok(page);
        }
        after = text(&page["next"]).into();
    }
}
