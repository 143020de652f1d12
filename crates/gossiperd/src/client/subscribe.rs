//! The commands that read an event stream, and go on after a lost connection.

use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::Value;
use tokio::time::sleep;

use super::{RETRY_PAUSE, payload, printable, summary, text};
use crate::cli::{SubscribeArgs, WatchArgs};
use crate::remote::{Remote, not_a_node};
use crate::{Failure, note, print};

/// After these answers, trying again doesn't help.
const REFUSALS: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];

/// `gossiperd subscribe`.
pub(crate) async fn subscribe(args: SubscribeArgs) -> Result<(), Failure> {
    let node = Remote::new(&args.client, Policy::default)?;
    let first = if args.from_start { "start" } else { "now" };
    let request = |last: Option<&str>| {
        let request = node.request(Method::GET, &["v1", "topics", &args.topic, "events"])?;
        Ok(request.query(&[("from", last.unwrap_or(first))]))
    };
    let show = |kind: &str, data: &str| {
        match kind {
            "message" if args.json => print(data)?,
            "message" => print(payload(&serde_json::from_str(data)?)?)?,
            _ => explain(kind),
        }
        Ok(())
    };
    follow(&node, request, show).await
}

/// `gossiperd watch`.
pub(crate) async fn watch(args: WatchArgs) -> Result<(), Failure> {
    let node = Remote::new(&args.client, Policy::default)?;
    let mut query = Vec::from_iter(args.patterns.iter().map(|pattern| ("topic", pattern)));
    query.push(("from", &args.from));
    let request = |last: Option<&str>| {
        let request = node.request(Method::GET, &["v1", "events"])?.query(&query);
        Ok(match last {
            Some(last) => request.header("last-event-id", last),
            None => request,
        })
    };
    let show = |kind: &str, data: &str| {
        let mut data = Value::Object(serde_json::from_str(data)?);
        let topic = printable(text(&data["topic"]));
        match kind {
            _ if args.json => {
                data["event"] = kind.into();
                print(data.to_string())?;
            }
            "message" => print(format!("{topic} {}", summary(&data)?))?,
            "removed" => print(format!("{topic} {} removed", printable(text(&data["key"]))))?,
            "restarted" if args.from == "latest" => note("all current values follow again"),
            "live" if args.from == "latest" => {
                note("waiting for changes of keys; --from now shows other messages, too")
            }
            _ => explain(kind),
        }
        Ok(())
    };
    follow(&node, request, show).await
}

fn explain(kind: &str) {
    match kind {
        "truncated" => note("some messages have expired before they came here"),
        "restarted" => note("the node doesn't know the last position, so it begins at the start"),
        _ => {}
    }
}

/// `request` gets the id of the last event, and `show` the kind and the data of each.
async fn follow(
    node: &Remote,
    request: impl Fn(Option<&str>) -> Result<RequestBuilder, Failure>,
    show: impl Fn(&str, &str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut last: Option<String> = None;
    let mut response = node.send(request(last.as_deref())?).await?;
    if !has_events(&response) {
        return Err(not_a_node(response.url()));
    }
    loop {
        let mut waiting = Vec::new();
        while let Ok(Some(bytes)) = response.chunk().await {
            waiting.extend_from_slice(&bytes);
            while let Some(end) = waiting.windows(2).position(|pair| pair == b"\n\n") {
                let event: Vec<u8> = waiting.drain(..end + 2).collect();
                let event = str::from_utf8(&event)?;
                let field = |name| event.lines().find_map(|line| line.strip_prefix(name));
                if let Some(data) = field("data: ") {
                    show(field("event: ").unwrap_or("message"), data)?;
                }
                last = field("id: ").map(Into::into).or(last);
            }
        }
        note("the connection is lost; trying again");
        response = loop {
            sleep(RETRY_PAUSE).await;
            // While the node restarts, a proxy in front of it answers with an error or another page.
            if let Ok(response) = request(last.as_deref())?.send().await
                && (has_events(&response) || REFUSALS.contains(&response.status()))
            {
                break node.checked(response).await?;
            }
        };
    }
}

fn has_events(response: &Response) -> bool {
    let kind = response.headers().get(CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"))
}
