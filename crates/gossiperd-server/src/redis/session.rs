//! Runs the commands of one connection, in their order.
//!
//! This file decides which commands may run, and when. `publish.rs`, `subscribe.rs`, `count.rs`, `handshake.rs`,
//! and `describe.rs` say what they do.

mod count;
mod describe;
mod handshake;
mod publish;
mod subscribe;

use std::ops::ControlFlow;
use std::sync::Arc;

use gossiper_net::channels::{CHANNEL_BYTES_MAX, Kind};
use tokio::task::JoinSet;

use self::count::Counts;
use self::publish::{Message, Publisher};
use self::subscribe::Subscriber;
use super::arrival::Arrival;
use super::budget::Budget;
use super::commands::{self, Action, Name, Spec, TRANSACTIONS};
use super::outlet::Outlet;
use super::reply::Protocol;
use super::{Cut, Node};
use crate::guard::Caller;
use crate::tokens::Right;

const DISCARDED: &str = "ERR discarded, because MULTI was refused: end it with EXEC or DISCARD";

/// PUBLISH only begins its work, and its replies follow in order. Every other command first waits for those
/// replies. If subscriptions are involved, it also waits until the messages that the node had when the command
/// arrived are delivered. So a client sees what one thread would produce.
///
/// No command waits for an earlier PUBSUB. The outlet [holds](super::held) its reply instead.
pub(super) struct Session {
    node: Arc<Node>,
    pub(super) outlet: Arc<Outlet>,
    pub(super) budget: Budget,
    pub(super) arrival: Arrival,
    /// `None` until the client has shown a token.
    caller: Option<Caller>,
    /// Ends the connection when its token changes.
    revoker: JoinSet<()>,
    name: Option<Box<[u8]>>,
    pub(super) publisher: Publisher,
    subscriber: Subscriber,
    counts: Counts,
    /// Between MULTI and EXEC. Clients send a whole transaction before they read its refusal.
    is_discarding: bool,
    /// No input has arrived and nothing was published since the last wait for deliveries.
    is_settled: bool,
}

impl Session {
    pub(super) fn new(
        node: Arc<Node>,
        outlet: Arc<Outlet>,
        budget: Budget,
        arrival: Arrival,
    ) -> Self {
        Self {
            publisher: Publisher::new(node.gossiper.clone(), outlet.clone()),
            subscriber: Subscriber::new(node.clone(), outlet.clone()),
            counts: Counts::new(node.clone(), outlet.clone()),
            node,
            outlet,
            budget,
            arrival,
            caller: None,
            revoker: JoinSet::new(),
            name: None,
            is_discarding: false,
            is_settled: false,
        }
    }

    pub(super) fn is_stranger(&self) -> bool {
        self.caller.is_none()
    }

    pub(super) fn note_input(&mut self) {
        self.is_settled = false;
    }

    /// Breaks if the connection must end after its replies.
    pub(super) async fn run(&mut self, words: &[&[u8]]) -> ControlFlow<()> {
        if self.caller.as_mut().is_some_and(|caller| !caller.is_current()) {
            self.outlet.cut(Cut::Token);
            return ControlFlow::Break(());
        }
        let result = match commands::find(words).and_then(|spec| self.admit(spec)) {
            Ok(action) => self.act(action, words).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(flow) => flow,
            Err(error) => {
                self.note_refusal(words, &error);
                self.refuse(&error).await;
                ControlFlow::Continue(())
            }
        }
    }

    fn note_refusal(&self, words: &[&[u8]], error: &str) {
        match commands::name(words) {
            // The log has the refusal of MULTI.
            _ if error == DISCARDED => {}
            // A misplaced word can be a token, which the error would quote.
            Name::Unknown(_) if self.is_stranger() => {}
            // redis-py probes for this feature on each new connection, and works without it.
            Name::Unknown(name) if name == "client|maint_notifications" => {}
            Name::Known("hello") if error.starts_with(handshake::BAD_OPTION) => {
                self.outlet.client.note_refusal(Name::Known("hello"), handshake::BAD_OPTION);
            }
            name => self.outlet.client.note_refusal(name, error),
        }
    }

    /// Answers a command with an error, after all earlier ones.
    pub(super) async fn refuse(&mut self, error: &str) {
        self.wait_for_turn(false).await;
        self.outlet.error(error);
    }

    /// Checks that the connection's state allows a command.
    fn admit(&mut self, spec: &Spec) -> Result<Action, String> {
        use Action::{
            Auth, Discard, Exec, Hello, Multi, Ping, Quit, Reset, Subscribe, Unsubscribe,
        };
        match spec.action {
            Quit | Reset | Multi | Exec | Discard => {}
            _ if self.is_discarding => return Err(DISCARDED.into()),
            Auth | Hello if self.is_stranger() => {}
            _ if self.is_stranger() => return Err("NOAUTH Authentication required.".into()),
            Subscribe(_) | Unsubscribe(_) | Ping => {}
            _ if self.only_listens() => {
                return Err(format!(
                    "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
                     RESET are allowed in this context",
                    spec.name
                ));
            }
            _ => {}
        }
        Ok(spec.action)
    }

    /// With RESP2, a subscriber couldn't tell replies from messages.
    fn only_listens(&self) -> bool {
        self.subscriber.is_subscribed() && self.outlet.protocol() == Protocol::Resp2
    }

    async fn wait_for_turn(&mut self, subscribes: bool) {
        self.publisher.finish(&self.budget).await;
        if !self.is_settled && (subscribes || self.subscriber.is_subscribed()) {
            self.node.subscriptions.settle().await;
            self.is_settled = true;
        }
    }

    async fn act(&mut self, action: Action, words: &[&[u8]]) -> Result<ControlFlow<()>, String> {
        match action {
            Action::Publish(_) => self.is_settled = false,
            _ => self.wait_for_turn(matches!(action, Action::Subscribe(_))).await,
        }
        let (outlet, budget) = (&self.outlet, &mut self.budget);
        let caller = || self.caller.as_ref().expect("strangers aren't admitted");
        match action {
            Action::Publish(door) => {
                let subscriptions = &self.node.subscriptions;
                let message = Message { door, channel: words[1], payload: words[2] };
                self.publisher.publish(caller(), subscriptions, self.arrival, message)?;
                if self.publisher.is_full() {
                    self.publisher.submit(budget).await;
                }
            }
            Action::CountSubscribers(kind) => {
                self.counts.count(caller(), budget, kind, &words[2..]).await?;
            }
            Action::ListSubscribed(kind) => {
                self.counts.list(caller(), budget, kind, words).await?;
            }
            Action::Subscribe(kind) => {
                self.subscriber.subscribe(caller(), budget, kind, &words[1..]).await?;
            }
            Action::Unsubscribe(kind) => self.subscriber.unsubscribe(kind, &words[1..]).await,
            Action::Hello => self.hello(&words[1..])?,
            Action::Auth => self.auth(&words[1..])?,
            Action::Ping => self.ping(&words[1..])?,
            Action::Echo => outlet.reply(|reply| _ = reply.bulk(words[1])),
            Action::Quit => {
                self.subscriber.clear();
                self.ok();
                return Ok(ControlFlow::Break(()));
            }
            Action::Reset => self.reset(),
            Action::Select => handshake::check_database(words[1]).map(|()| self.ok())?,
            Action::SetName => self.set_name(words[2]).map(|()| self.ok())?,
            Action::GetName => outlet.reply(|reply| _ = reply.bulk_or_null(self.name.as_deref())),
            Action::SetInfo => handshake::check_info(words[2], words[3]).map(|()| self.ok())?,
            Action::Id => outlet.reply(|reply| _ = reply.integer(outlet.client.id)),
            Action::Info => describe::info(outlet, &self.node, &words[1..]),
            Action::Commands => describe::commands(outlet, &[])?,
            Action::CommandInfo => describe::commands(outlet, &words[2..])?,
            Action::CommandCount => outlet.reply(|reply| _ = reply.integer(describe::count())),
            Action::CommandDocs => outlet.reply(|reply| _ = reply.map(0)),
            Action::Multi => {
                self.is_discarding = true;
                return Err(format!("ERR {TRANSACTIONS}; all commands up to EXEC are discarded"));
            }
            Action::Exec if self.is_discarding => {
                self.is_discarding = false;
                return Err("EXECABORT Transaction discarded because of previous errors.".into());
            }
            Action::Discard if self.is_discarding => {
                self.is_discarding = false;
                self.ok();
            }
            Action::Exec => return Err("ERR EXEC without MULTI".into()),
            Action::Discard => return Err("ERR DISCARD without MULTI".into()),
        }
        Ok(ControlFlow::Continue(()))
    }

    fn ok(&self) {
        self.outlet.reply(|reply| _ = reply.status("OK"));
    }

    fn ping(&self, arguments: &[&[u8]]) -> Result<(), String> {
        if arguments.len() > 1 {
            return Err(commands::wrong_arity("ping"));
        }
        let only_listens = self.only_listens();
        self.outlet.reply(|reply| {
            match arguments.first() {
                text if only_listens => reply.array(2).bulk("pong").bulk(text.unwrap_or(&&[][..])),
                Some(text) => reply.bulk(text),
                None => reply.status("PONG"),
            };
        });
        Ok(())
    }

    /// Sends the replies that the connection owes, and ends its subscriptions.
    pub(super) async fn close(&mut self) {
        self.wait_for_turn(false).await;
        self.subscriber.clear();
        self.counts.finish().await;
    }
}

/// Refuses a name that is too long for a channel or a pattern.
fn check_len(kind: Kind, name: &[u8]) -> Result<(), String> {
    /// Matching takes up to this many steps for each byte of a channel.
    const PATTERN_MAX: usize = 1_024;
    let (what, max) = match kind {
        Kind::Channel | Kind::Shard => ("channel", CHANNEL_BYTES_MAX),
        Kind::Pattern => ("pattern", PATTERN_MAX),
    };
    if name.len() > max {
        return Err(format!("ERR the {what} has {} bytes, and {max} is the most", name.len()));
    }
    Ok(())
}

fn require(caller: &Caller, right: Right, topic: &str) -> Result<(), String> {
    if caller.may(right, topic) {
        return Ok(());
    }
    let pattern = gossiper_net::literal(topic);
    Err(format!("NOPERM this token lacks the right `{} {pattern}`", right.word()))
}
