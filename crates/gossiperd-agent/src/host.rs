//! Runs an [`Agent`] on a thread of its own, and does the I/O that it asks for.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use gossiperd_api::answer::Revisions;
use gossiperd_api::rollout::change::Changes;
use gossiperd_api::rollout::stage::SetId;
use gossiperd_client::agents::departures;
use gossiperd_client::remote::{NodeState, Remote};
use gossiperd_client::revisions::{change, each_file, fetch_history, fetch_revisions};
use gossiperd_client::{Target, note};
use gossiperd_process::service;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_blocking;

use super::agent::{
    Agent, Hook, News, Notice, Output, Reply, Request, Settings, Source, StageRecord, Status,
};
use super::folder::Folder;
use super::hook::Hooks;
use super::peers::Others;
use super::reporter::Outbox;
use crate::{Config, Failure};

const CRASHED: &str = "the agent has crashed";

type Step = (News, Source, oneshot::Sender<Box<Output>>);

pub(super) struct Host {
    steps: mpsc::Sender<Step>,
    thread: JoinHandle<Option<Status>>,
    /// These two interrupt a hook, and a question to a node.
    is_stopping: Arc<AtomicBool>,
    stop: Arc<Notify>,
}

impl Host {
    pub(super) fn start(
        args: &Config,
        folder: Folder,
        others: Arc<Others>,
        outbox: Outbox,
    ) -> Result<Self, Failure> {
        let (is_stopping, stop) = (Arc::<AtomicBool>::default(), Arc::<Notify>::default());
        let hooks = Hooks {
            check: args.check.clone(),
            reload: args.reload.clone(),
            health: args.health.clone(),
            timeout: args.hook_timeout,
            is_stopping: is_stopping.clone(),
            unkilled: Vec::new(),
        };
        let settings = Settings {
            hooks: hooks.given(),
            hook_timeout: args.hook_timeout,
            take_over: args.take_over,
            gather: args.gather,
            check_retries: args.check_retries,
            once: args.once,
            ready_when_filled: args.ready_when_filled && !args.once,
            deregister: args.deregister,
            name: args.name.clone(),
            stage: args.stage.clone(),
            after: args.after.clone(),
            soak: args.soak,
            health_every: args.health_every,
            start_grace: args.start_grace,
        };
        let (steps, requested) = mpsc::channel();
        let worker = Worker {
            topic: args.topic.clone(),
            stage: args.stage.clone().unwrap_or_default(),
            nodes: Nodes {
                client: args.client.clone(),
                remote: None,
                runtime: Handle::current(),
                stop: stop.clone(),
            },
            hooks,
            others,
            outbox,
        };
        let run = move || worker.run(Agent::new(folder, settings), &requested);
        Ok(Self {
            steps,
            thread: thread::Builder::new().name("agent".into()).spawn(run)?,
            is_stopping,
            stop,
        })
    }

    pub(super) async fn step(&self, news: News, source: Source) -> Result<Output, Failure> {
        let (answer, output) = oneshot::channel();
        self.steps.send((news, source, answer)).map_err(|_| CRASHED)?;
        Ok(*output.await.map_err(|_| CRASHED)?)
    }

    /// A round that is running rolls back first. Returns the agent's last status.
    pub(super) async fn stop(self) -> Result<Option<Status>, Failure> {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.stop.notify_one();
        drop(self.steps);
        Ok(spawn_blocking(|| self.thread.join().map_err(|_| CRASHED)).await??)
    }
}

struct Worker {
    topic: String,
    stage: String,
    hooks: Hooks,
    others: Arc<Others>,
    nodes: Nodes,
    outbox: Outbox,
}

impl Worker {
    fn run(mut self, mut agent: Agent, steps: &mpsc::Receiver<Step>) -> Option<Status> {
        let next_step = || match steps.recv() {
            Ok((news, source, answer)) => (Reply::Step(news, source), Some(answer)),
            Err(_) => (Reply::Stop, None),
        };
        let (start, (mut reply, mut answer)) = (Instant::now(), next_step());
        let Self { topic, stage, hooks, others, nodes, outbox } = &mut self;
        loop {
            agent.set_survivors(hooks.poll(Instant::now()));
            let (notices, request) = agent.handle(start.elapsed(), reply);
            for notice in notices {
                match notice {
                    Notice::Log(text) => note(&text),
                    Notice::Ready => service::notify("READY=1"),
                    Notice::Last(status) => return Some(*status),
                }
            }
            reply = match request? {
                Request::Step(output) => {
                    _ = answer.take().map(|it| it.send(output));
                    (reply, answer) = next_step();
                    reply
                }
                _ if hooks.is_stopping() => Reply::Stop,
                Request::Peers => Reply::Peers(others.peers()),
                Request::Run(hook) => match (Instant::now(), hooks.run(hook)) {
                    (_, Err(_)) if hooks.is_stopping() => Reply::Stop,
                    (_, Err(_)) if hook != Hook::Check && hooks.outwait_shutdown() => Reply::Stop,
                    (start, outcome) => Reply::Run(outcome, start.elapsed()),
                },
                Request::History(key) => {
                    nodes.ask(async |it| fetch_history(it, topic, &key).await.map(Reply::History))
                }
                Request::Record => {
                    nodes.ask(async |it| fetch_record(it, topic, stage).await.map(Reply::Record))
                }
                Request::GoodRevisions => nodes.ask(async |it| {
                    let kept = fetch_kept(it, topic, stage).await?;
                    Ok(Reply::Record(StageRecord { kept, ..StageRecord::default() }))
                }),
                Request::Report(status) => {
                    nodes.ask(async |_| outbox.store(*status).await.map(|()| Reply::Report))
                }
                Request::Files(set) => {
                    nodes.ask(async |it| fetch_files(it, topic, &set).await.map(Reply::Files))
                }
            };
        }
    }
}

/// Most rounds have no questions, so this connects when it is needed.
struct Nodes {
    client: Target,
    remote: Option<Remote>,
    runtime: Handle,
    stop: Arc<Notify>,
}

impl Nodes {
    fn ask(&mut self, question: impl AsyncFnOnce(&Remote) -> Result<Reply, Failure>) -> Reply {
        let answer = async {
            let remote = self.remote.take().map_or_else(|| Remote::for_reads(&self.client), Ok)?;
            tokio::select! {
                reply = question(self.remote.insert(remote)) => reply,
                () = self.stop.notified() => Ok(Reply::Stop),
            }
        };
        self.runtime.block_on(answer).unwrap_or_else(|error| Reply::Unanswered(error.to_string()))
    }
}

fn has_any(kept: &Revisions, stage: &str) -> bool {
    kept.all().iter().any(|it| it.good.contains_key(stage))
}

async fn fetch_kept(node: &Remote, topic: &str, stage: &str) -> Result<Revisions, Failure> {
    let kept = fetch_revisions(node, topic).await?;
    // A node that has replaced another one can have the topic before it has the revisions.
    if let Some(status) =
        node.status().filter(|it| !it.is_caught_up() && it.state != NodeState::Isolated)
        && !has_any(&kept, stage)
    {
        return Err(format!("{} is {status}", node.origin()).into());
    }
    Ok(kept)
}

async fn fetch_record(node: &Remote, topic: &str, stage: &str) -> Result<StageRecord, Failure> {
    let kept = fetch_kept(node, topic, stage).await?;
    let departures = if has_any(&kept, stage) {
        departures(node, topic, Some(stage)).await?
    } else {
        Vec::new()
    };
    Ok(StageRecord { kept, departures })
}

async fn fetch_files(node: &Remote, topic: &str, revision: &SetId) -> Result<Changes, Failure> {
    let mut files = Changes::new();
    each_file(node, topic, revision, |key, bytes, json| {
        _ = files.insert(key.into(), change(json, Some(bytes)))
    })
    .await?;
    Ok(files)
}
