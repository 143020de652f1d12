//! The agent's one way in and one way out.
//!
//! A round is a long sequence with many pauses: it writes files, waits for the check, bisects, and waits again. So
//! the rounds are `async` functions, which the compiler turns into a state machine. No runtime is involved: the only
//! thing that they can wait for is the [`Reply`] to a [`Request`].

use std::cell::RefCell;
use std::future::poll_fn;
use std::mem;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use gossiperd_api::answer::Revisions;
use gossiperd_api::rollout::change::{Change, Changes};
use gossiperd_api::rollout::stage::{Departure, Peers, SetId};

use super::{News, Output, Rounds, Settings, Source, Status};
use crate::folder::Folder;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Hook {
    Check,
    Reload,
    Health,
}

/// A hook that is still running after its timeout, because the host couldn't kill it.
///
/// Meanwhile, the agent asks for no hook that the survivor [blocks](Self::blocks). It doesn't wait for the survivor either,
/// because a rollback may become due.
#[derive(Clone)]
pub(crate) struct Survivor {
    pub(crate) hook: Hook,
    /// The error with which the hook has failed.
    pub(crate) error: String,
}

impl Survivor {
    /// A health command may hang because of bad files, which only a check and a reload can replace. It changes nothing, so it
    /// only must not pile up.
    pub(crate) fn blocks(&self, hook: Hook) -> bool {
        self.hook != Hook::Health || hook == Hook::Health
    }
}

/// An operation whose result the agent waits for. The [`Reply`] has the same name.
pub(crate) enum Request {
    /// A step is over. The next one begins after a change, or after the output's pause.
    Step(Box<Output>),
    Peers,
    Run(Hook),
    /// The retained changes of a key, newest first.
    History(String),
    Record,
    /// The record without its departures. The reply is [`Reply::Record`].
    GoodRevisions,
    /// The reply comes once a node has a report with the unproven changes of this status.
    Report(Box<Status>),
    /// The files of a revision that the cluster keeps.
    Files(SetId),
}

pub(crate) enum Reply {
    Step(News, Source),
    Peers(Arc<Peers>),
    /// With the time that the hook has taken.
    Run(Result<(), String>, Duration),
    History(Vec<Change>),
    Record(StageRecord),
    Report,
    Files(Changes),
    /// No node has answered a question.
    Unanswered(String),
    /// This answers any request. The agent undoes unchecked changes, and ends.
    Stop,
}

/// The cluster's record of the agent's stage.
#[derive(Default)]
pub(crate) struct StageRecord {
    /// The revisions of all stages.
    pub(crate) kept: Revisions,
    pub(crate) departures: Vec<Departure>,
}

/// An output that needs no reply. It takes effect before the request that comes with it.
pub(crate) enum Notice {
    Log(String),
    /// The folder has only checked files, so services that read it can start.
    Ready,
    /// The agent ends with this status.
    Last(Box<Status>),
}

#[derive(Default)]
struct Mailbox {
    now: Duration,
    request: Option<Request>,
    reply: Option<Reply>,
    notices: Vec<Notice>,
    is_stopping: bool,
    survivors: Vec<Survivor>,
}

/// Keeps a folder as close to a topic as the check, the gate, and the trial allow.
///
/// It has no clock, processes, or network, and reaches files only through the [`Disk`](crate::disk::Disk)
/// of its folder. A host begins with [`Reply::Step`], and then answers each request. Dropping the agent is a crash.
pub(crate) struct Agent {
    port: Port,
    rounds: Pin<Box<dyn Future<Output = ()>>>,
}

impl Agent {
    pub(crate) fn new(folder: Folder, settings: Settings) -> Self {
        let port = Port::default();
        Self { rounds: Box::pin(Rounds::new(folder, settings, port.clone()).run()), port }
    }

    /// A host whose hooks can survive says this before each reply.
    pub(crate) fn set_survivors(&mut self, survivors: Vec<Survivor>) {
        self.port.0.borrow_mut().survivors = survivors;
    }

    /// `now` counts from the agent's creation. There is no request once the agent has ended.
    pub(crate) fn handle(&mut self, now: Duration, reply: Reply) -> (Vec<Notice>, Option<Request>) {
        let mut mailbox = self.port.0.borrow_mut();
        mailbox.is_stopping |= matches!(reply, Reply::Stop);
        (mailbox.now, mailbox.reply) = (now, Some(reply));
        drop(mailbox);
        _ = self.rounds.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let mut mailbox = self.port.0.borrow_mut();
        (mem::take(&mut mailbox.notices), mailbox.request.take())
    }
}

/// The rounds' side of the mailbox.
#[derive(Clone, Default)]
pub(super) struct Port(Rc<RefCell<Mailbox>>);

impl Port {
    pub(super) fn now(&self) -> Duration {
        self.0.borrow().now
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.0.borrow().is_stopping
    }

    pub(super) fn survivor_that_blocks(&self, hook: Hook) -> Option<Survivor> {
        self.0.borrow().survivors.iter().find(|survivor| survivor.blocks(hook)).cloned()
    }

    pub(super) fn tell(&self, notice: Notice) {
        self.0.borrow_mut().notices.push(notice);
    }

    pub(super) fn note(&self, text: impl Into<String>) {
        self.tell(Notice::Log(text.into()));
    }

    pub(super) async fn reply(&self) -> Reply {
        poll_fn(|_| self.0.borrow_mut().reply.take().map_or(Poll::Pending, Poll::Ready)).await
    }

    pub(super) async fn ask(&self, request: Request) -> Reply {
        if self.is_stopping() {
            return Reply::Stop;
        }
        self.0.borrow_mut().request = Some(request);
        self.reply().await
    }

    pub(super) async fn history(&self, key: &str) -> Result<Vec<Change>, String> {
        match self.ask(Request::History(key.into())).await {
            Reply::History(changes) => Ok(changes),
            other => Err(other.excuse(&format!("the history of {key}"))),
        }
    }

    pub(super) async fn record(&self) -> Result<StageRecord, String> {
        match self.ask(Request::Record).await {
            Reply::Record(record) => Ok(record),
            other => Err(other.excuse("the good revisions")),
        }
    }

    pub(super) async fn good_revisions(&self) -> Result<Revisions, String> {
        match self.ask(Request::GoodRevisions).await {
            Reply::Record(record) => Ok(record.kept),
            other => Err(other.excuse("the good revisions")),
        }
    }

    pub(super) async fn report(&self, status: Status) -> Result<(), String> {
        match self.ask(Request::Report(Box::new(status))).await {
            Reply::Report => Ok(()),
            _ => Err("no node has stored the agent's report, which must name new files before they are tried".into()),
        }
    }

    pub(super) async fn files(&self, revision: &SetId) -> Result<Changes, String> {
        match self.ask(Request::Files(revision.clone())).await {
            Reply::Files(files) => Ok(files),
            other => Err(other.excuse(&format!("the revision {}", revision.short()))),
        }
    }
}

impl Reply {
    fn excuse(self, wanted: &str) -> String {
        match self {
            Self::Unanswered(error) => format!("can't read {wanted}: {error}"),
            Self::Stop => "the agent is stopping".into(),
            _ => unreachable!("the host has answered another request"),
        }
    }
}
