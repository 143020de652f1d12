//! `gossiperd watch`.

use std::collections::HashSet;
use std::ops::ControlFlow;

use gossiper_net::MessageId;
use gossiperd_api::event::{Event, Truncated};
use gossiperd_api::request::Beginning;
use gossiperd_api::some_of;
use gossiperd_client::note;
use gossiperd_client::remote::Remote;
use gossiperd_client::view::{Entry, Options, Update, View};
use gossiperd_process::output;
use gossiperd_process::output::print;
use reqwest::Method;
use serde_json::{Value, json};

use super::follow::{Follower, explain};
use super::format::Format;
use crate::Failure;
use crate::cli::WatchArgs;

pub(crate) async fn watch(args: WatchArgs) -> Result<(), Failure> {
    if args.from == "latest" {
        return tokio::select! {
            biased;
            result = values(&args) => result,
            closed = output::closed() => Err(closed),
        };
    }
    if args.prefix.is_some() || args.changes || args.status {
        return Err("--prefix, --changes, and --status only work with --from latest".into());
    }
    if args.no_renewals {
        return Err("--no-renewals only works with --from latest".into());
    }
    messages(&args).await
}

/// Prints the newest values, and their changes.
async fn values(args: &WatchArgs) -> Result<(), Failure> {
    let options = Options {
        prefix: args.prefix.clone().unwrap_or_default(),
        first_answer_within: if args.wait { None } else { Some(args.client.timeout) },
        skips_renewals: args.no_renewals,
        ..Options::default()
    };
    let mut view = View::open(&args.client.target(), args.patterns.clone(), options)?;
    let printer = Printer::new(args);
    // The values that have come since `restarted`. Scripts take the others for gone, unless they follow.
    let mut repeated: Option<HashSet<MessageId>> = None;
    let mut is_complete = false;
    loop {
        match view.next().await? {
            Update::Renewed(_) | Update::Restarted if args.changes => {}
            Update::Set(entry) | Update::Renewed(entry) => {
                if let Some(repeated) = &mut repeated {
                    repeated.insert(entry.id);
                }
                printer.value(&entry)?;
            }
            Update::Removed(removal) => printer.event(&Event::Removed(removal.event))?,
            Update::Damaged { topic, key } => {
                note(&format!(
                    "the key {} of {} is damaged; waiting for a copy or a new value",
                    Value::from(&*key),
                    Value::from(&*topic)
                ));
                let damage = Truncated { topic: Some(topic), key: Some(key), together: false };
                printer.event(&Event::Truncated(damage))?;
            }
            Update::Restarted => {
                repeated = Some(HashSet::new());
                printer.note("all current values follow again");
                printer.event(&Event::Restarted {})?;
            }
            Update::Live if args.changes && is_complete => {}
            Update::Live => {
                is_complete = true;
                if let Some(repeated) = repeated.take() {
                    let mut rest = view.entries().filter(|entry| !repeated.contains(&entry.id));
                    rest.try_for_each(|entry| printer.value(entry))?;
                }
                printer.note("waiting for changes of keys; --from now shows other messages, too");
                printer.event(&Event::Live {})?;
                if !view.is_current() {
                    printer.currency(false)?;
                }
            }
            Update::Currency { is_current } => printer.currency(is_current)?,
            Update::Lost => warn_of_lost_keys(&view),
            Update::Cluster => {}
        }
    }
}

fn warn_of_lost_keys(view: &View) {
    let name = |(topic, key)| format!("{} of {}", Value::from(key), Value::from(topic));
    if view.lost_keys().len() > 0 {
        note(&format!(
            "the cluster has lost changes that were printed here, for {}. \
             `gossiperd set` or `gossiperd remove` settles each key. To keep those changes, first make them \
             again, as \"Restore the whole cluster\" in the manual describes. Without that step, \
             `gossiperd republish` discards each change for which the cluster has an older value, in all \
             views and agents",
            some_of(view.lost_keys().map(name))
        ));
    }
}

/// Prints all messages.
async fn messages(args: &WatchArgs) -> Result<(), Failure> {
    let node = Remote::for_reads(&args.client.target())?;
    let topics = Vec::from_iter(args.patterns.iter().map(|pattern| ("topic", pattern)));
    let query = Beginning::at(&args.from);
    let open = |last: Option<&str>| {
        let request = node.request(Method::GET, &["v1", "events"])?.query(&topics).query(&query);
        Ok(match last {
            Some(last) => request.header("last-event-id", last),
            None => request,
        })
    };
    let printer = Printer::new(args);
    let mut show = |event: Option<&Event>, name: &str, data: &str| {
        if args.json {
            let fields = Value::Object(serde_json::from_str(data)?);
            print(printer.format.object_with(&fields, "event", name)?)?;
        } else if let Some(event) = event {
            explain(event);
            printer.event(event)?;
        }
        Ok(ControlFlow::Continue(()))
    };
    let mut follower = Follower::new(&node, &open, &mut show);
    follower.waits_for_node = args.wait;
    follower.run(Some("messages")).await
}

struct Printer<'a> {
    args: &'a WatchArgs,
    format: Format,
}

impl<'a> Printer<'a> {
    fn new(args: &'a WatchArgs) -> Self {
        Self { args, format: Format::of_stdout() }
    }

    fn value(&self, entry: &Entry) -> Result<(), Failure> {
        self.event(&Event::Message(entry.message.clone()))
    }

    fn event(&self, event: &Event) -> Result<(), Failure> {
        if self.args.json {
            return print(self.format.object_with(event, "event", event.name())?);
        }
        let name = |name| self.format.name(name);
        match event {
            Event::Message(it) => {
                let topic = it.topic.as_deref().unwrap_or_default();
                print(format!("{} {}", name(topic), self.format.summary(it)?))
            }
            Event::Removed(it) => print(format!("{} {} removed", name(&it.topic), name(&it.key))),
            Event::Live {} if self.args.status => print(event.name()),
            _ => Ok(()),
        }
    }

    fn currency(&self, is_current: bool) -> Result<(), Failure> {
        if !self.args.status {
            return Ok(());
        }
        let word = if is_current { "current" } else { "stale" };
        if self.args.json { print(json!({ "event": word }).to_string()) } else { print(word) }
    }

    /// JSON has events for these.
    fn note(&self, line: &str) {
        if !self.args.json {
            note(line);
        }
    }
}
