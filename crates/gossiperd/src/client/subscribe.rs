//! `gossiperd subscribe` and `gossiperd watch`.

use std::ops::ControlFlow;

use gossiper_net::literal;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;

use super::follow::Follower;
use super::format::Format;
use super::reader::Reader;
use super::{text, warn_if_pattern};
use crate::cli::{SubscribeArgs, WatchArgs};
use crate::remote::Remote;
use crate::{Failure, note, print};

/// `gossiperd subscribe`.
pub(crate) async fn subscribe(args: SubscribeArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = match args.reader {
        Some(_) => Remote::for_writes(&args.client)?,
        None => Remote::for_reads(&args.client)?,
    };
    let open = |last: Option<&str>| subscription(&node, &args, last);
    let (format, mut count) = (Format::of_stdout(), 0);
    let mut show = |kind: &str, data: &str| {
        match kind {
            "message" if args.json => print(format.json(data))?,
            "message" => print(format.payload(&serde_json::from_str(data)?)?)?,
            "live" if args.history => return Ok(ControlFlow::Break(())),
            _ => explain(kind),
        }
        count += u64::from(kind == "message");
        Ok(if args.count == Some(count) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    };
    let mut follower = Follower::new(&node, &open, &mut show);
    follower.reader = args.reader.as_deref().map(|name| Reader::new(&node, name)).transpose()?;
    follower.gives_up = args.history;
    let waits_for = match (args.history, args.from_start || args.reader.is_some()) {
        (true, _) => None,
        (false, true) => Some("messages"),
        (false, false) => Some("new messages; --from-start shows earlier ones, too"),
    };
    follower.run(waits_for).await
}

fn subscription(
    node: &Remote,
    args: &SubscribeArgs,
    last: Option<&str>,
) -> Result<RequestBuilder, Failure> {
    let of_topic = || node.request(Method::GET, &["v1", "topics", &args.topic, "events"]);
    Ok(if let Some(reader) = &args.reader {
        // This only matters if the reader is new.
        let from = if args.from_now { "now" } else { "start" };
        of_topic()?.query(&[("reader", reader.as_str()), ("from", from)])
    } else if args.history {
        // Without a reader, only this route says where the history ends.
        let query = [("topic", &*literal(&args.topic)), ("from", last.unwrap_or("start"))];
        node.request(Method::GET, &["v1", "events"])?.query(&query)
    } else {
        let first = if args.from_start { "start" } else { "now" };
        of_topic()?.query(&[("from", last.unwrap_or(first))])
    })
}

/// `gossiperd watch`.
pub(crate) async fn watch(args: WatchArgs) -> Result<(), Failure> {
    let node = Remote::for_reads(&args.client)?;
    let mut query = Vec::from_iter(args.patterns.iter().map(|pattern| ("topic", pattern)));
    query.push(("from", &args.from));
    let open = |last: Option<&str>| {
        let request = node.request(Method::GET, &["v1", "events"])?.query(&query);
        Ok(match last {
            Some(last) => request.header("last-event-id", last),
            None => request,
        })
    };
    let format = Format::of_stdout();
    let mut show = |kind: &str, data: &str| {
        let mut data = Value::Object(serde_json::from_str(data)?);
        let topic = format.name(text(&data["topic"]));
        let is_damaged = kind == "truncated" && data["key"].is_string();
        if is_damaged {
            let (topic, key) = (&data["topic"], &data["key"]);
            note(&format!(
                "the key {key} of {topic} is damaged; waiting for a copy or a new value"
            ));
        }
        match kind {
            _ if args.json => {
                data["event"] = kind.into();
                print(format.json(&data.to_string()))?;
            }
            "message" => print(format!("{topic} {}", format.summary(&data)?))?,
            "removed" => print(format!("{topic} {} removed", format.name(text(&data["key"]))))?,
            "truncated" if is_damaged => {}
            "restarted" if args.from == "latest" => note("all current values follow again"),
            "live" if args.from == "latest" => {
                note("waiting for changes of keys; --from now shows other messages, too")
            }
            _ => explain(kind),
        }
        Ok(ControlFlow::Continue(()))
    };
    let waits_for = (args.from != "latest").then_some("messages");
    Follower::new(&node, &open, &mut show).run(waits_for).await
}

fn explain(kind: &str) {
    match kind {
        "truncated" => note("some messages have expired before they came here"),
        "restarted" => note("the node doesn't know the last position, so it begins at the start"),
        _ => {}
    }
}
