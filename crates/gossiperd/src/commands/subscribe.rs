//! `gossiperd subscribe`.

use std::ops::ControlFlow;

use gossiper_net::literal;
use gossiperd_api::event::Event;
use gossiperd_api::request::Beginning;
use gossiperd_client::remote::Remote;
use gossiperd_process::output::{buffered, print};
use reqwest::{Method, RequestBuilder};

use super::follow::{Follower, explain};
use super::format::Format;
use super::reader::Reader;
use super::warn_if_pattern;
use crate::Failure;
use crate::cli::SubscribeArgs;

/// `gossiperd subscribe`.
pub(crate) async fn subscribe(args: SubscribeArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = match args.reader {
        Some(_) => Remote::for_writes(&args.client.target())?,
        None => Remote::for_reads(&args.client.target())?,
    };
    let open = |last: Option<&str>| subscription(&node, &args, last);
    let (format, mut count) = (Format::of_stdout(), 0);
    let mut show = |event: Option<&Event>, _: &str, data: &str| {
        let Some(event) = event else { return Ok(ControlFlow::Continue(())) };
        match event {
            Event::Message(_) if args.json => print(format.json(data))?,
            Event::Message(message) => print(format.payload(message)?)?,
            Event::Live {} if args.history => return Ok(ControlFlow::Break(())),
            _ => explain(event),
        }
        count += u64::from(matches!(event, Event::Message(_)));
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
    match follower.reader.as_ref().is_some_and(Reader::has_pipe) {
        true => follower.run(waits_for).await,
        false => buffered(follower.run(waits_for)).await,
    }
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
        of_topic()?.query(&Beginning { reader: Some(reader.clone()), ..Beginning::at(from) })
    } else if args.history {
        // Without a reader, only this route says where the history ends.
        node.request(Method::GET, &["v1", "events"])?
            .query(&[("topic", literal(&args.topic))])
            .query(&Beginning::at(last.unwrap_or("start")))
    } else {
        let first = if args.from_start { "start" } else { "now" };
        of_topic()?.query(&Beginning::at(last.unwrap_or(first)))
    })
}
