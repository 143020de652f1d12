//! Carries out commands, and reports events.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::Duration;

use gossiper_core::Instant;
use gossiper_lab::process::{Cluster, Event, HostError};
use serde_json::value::RawValue;

use super::command::{Command, help, typo};
use super::story::Story;
use super::{PlayArgs, node_command};
use crate::exit;

/// How long a node may take to answer, as in Maelstrom.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// How long a node may take to answer `init` and `topology`, as in Maelstrom.
const READY_MAX: Duration = Duration::from_secs(10);
/// How long `wait` waits.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The time between two checks of nodes that may have new values.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Maelstrom's error code for requests that a node doesn't support.
const NOT_SUPPORTED: i64 = 10;

/// A command as it was typed, and its meaning.
pub(super) type Typed = (String, Command);

/// Prints lines.
pub(super) type Print = Box<dyn FnMut(&str) + Send>;

/// The event that ends the current command.
#[derive(Debug)]
enum Goal {
    /// Every running node has answered `init` and `topology`.
    Ready,
    /// A node has answered this request.
    Answer(usize, u64),
    /// Every running node has this value, or all values.
    Spread(Option<String>),
    /// Only the time has passed.
    Time,
}

pub(super) struct Session<'a> {
    args: &'a PlayArgs,
    cluster: Cluster,
    story: Story,
    /// The goal of the current command, and its deadline.
    goal: Option<(Goal, Instant)>,
    /// Nodes that are being asked for their values by the session.
    looks: BTreeMap<usize, u64>,
    next_look: Instant,
    print: Print,
    /// Whether commands come from a script. Then they are printed, and the first failure ends the
    /// script.
    is_script: bool,
    /// Whether a node has ended by itself.
    has_crash: bool,
    /// Whether links are cut, or lose messages.
    has_faults: bool,
    /// The error for the current request if it looks misspelled. It applies unless the node knows
    /// the request.
    typo: Option<String>,
}

impl<'a> Session<'a> {
    pub(super) fn new(args: &'a PlayArgs, cluster: Cluster, is_script: bool, print: Print) -> Self {
        let story = Story::new(cluster.config(), args.is_own().then_some(args.strategy));
        let mut session = Self {
            args,
            cluster,
            story,
            goal: None,
            looks: BTreeMap::new(),
            next_look: Instant::START,
            print,
            is_script,
            has_crash: false,
            has_faults: false,
            typo: None,
        };
        session.aim(Goal::Ready, READY_MAX);
        session
    }

    /// Runs commands until there are none left, or one of a script fails. Returns the exit code.
    /// `is_stopped` cancels the current command and all later ones.
    pub(super) fn run(
        mut self,
        commands: &Receiver<Typed>,
        is_stopped: &AtomicBool,
    ) -> Result<u8, HostError> {
        loop {
            if is_stopped.swap(false, Ordering::Relaxed) {
                self.goal = None;
                while commands.try_recv().is_ok() {}
            }
            let next = self.goal.is_none().then(|| commands.try_recv());
            let done = match next {
                Some(Ok((text, command))) => {
                    if self.is_script {
                        self.say(&format!("> {text}"));
                    }
                    self.begin(command)
                }
                Some(Err(TryRecvError::Disconnected)) => return Ok(0),
                Some(Err(TryRecvError::Empty)) | None => self.turn()?,
            };
            if let Err(why) = done {
                self.say(&why);
                if self.is_script {
                    return Ok(self.failure_code());
                }
            }
        }
    }

    /// The exit code of a script whose current command has failed.
    fn failure_code(&self) -> u8 {
        if self.has_crash {
            exit::CRASHED
        } else if self.typo.is_some() {
            exit::BAD_ARGUMENTS
        } else {
            exit::FAILED
        }
    }

    /// Lets the cluster run for a moment. The inner error is for the user.
    fn turn(&mut self) -> Result<Result<(), String>, HostError> {
        let events = self.cluster.turn()?.into_iter();
        let mut failures: Vec<String> =
            events.filter_map(|event| self.on_event(event).err()).collect();
        self.cluster.take_mistakes().iter().for_each(|mistake| self.say(mistake));
        self.story.take_detours().iter().for_each(|detour| self.say(detour));
        self.look();
        failures.extend(self.pursue().err());
        Ok(if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) })
    }

    fn nodes(&self) -> usize {
        self.cluster.config().nodes.len()
    }

    fn name(&self, node: usize) -> String {
        self.cluster.config().nodes[node].clone()
    }

    fn say(&mut self, text: &str) {
        (self.print)(text);
    }

    fn aim(&mut self, goal: Goal, limit: Duration) {
        self.goal = Some((goal, self.cluster.now() + limit));
    }

    /// Starts a command. Fails if it is impossible now.
    fn begin(&mut self, command: Command) -> Result<(), String> {
        self.typo = None;
        let text = match command {
            Command::Ask(node, kind, fields) => {
                self.require(node, true)?;
                self.typo = typo(&kind);
                let request = self.cluster.ask(node, &kind, &fields);
                self.aim(Goal::Answer(node, request), ANSWER_MAX);
                return Ok(());
            }
            Command::Stderr(node) => match self.cluster.last_lines(node).as_str() {
                "" => format!("{} has written nothing to stderr", self.name(node)),
                lines => format!("the end of {}'s stderr:{}", self.name(node), indented(lines)),
            },
            Command::Kill(node) => {
                self.require(node, true)?;
                self.cluster.kill(node);
                self.forget(node);
                format!("{} is dead", self.name(node))
            }
            Command::Start(node) => {
                self.require(node, false)?;
                self.start(node)?;
                // Another program may have saved its values.
                let state = if self.args.is_own() { ", and empty" } else { "" };
                format!("{} is back{state}", self.name(node))
            }
            Command::Strategy(strategy) => {
                self.cluster.set_command(node_command(self.args, strategy)?);
                (0..self.nodes()).for_each(|node| self.cluster.kill(node));
                self.looks.clear();
                self.story = Story::new(self.cluster.config(), Some(strategy));
                (0..self.nodes()).try_for_each(|node| self.start(node))?;
                // Faults of the previous experiment would spoil the next one.
                self.cluster.heal();
                let healed = if std::mem::take(&mut self.has_faults) {
                    "\nall links work again"
                } else {
                    ""
                };
                format!("all nodes start again, empty{healed}")
            }
            Command::Cut(one, other) => {
                self.cluster.cut(one, other);
                self.has_faults = true;
                format!("no message passes between {} and {}", self.name(one), self.name(other))
            }
            Command::Loss(share) => {
                self.cluster.set_loss(share);
                self.has_faults = true;
                format!("messages between nodes are lost with a probability of {share}")
            }
            Command::Heal => {
                self.cluster.heal();
                self.has_faults = false;
                "all links work again".into()
            }
            Command::Wait(value) => {
                self.aim(Goal::Spread(value), WAIT_MAX);
                let is_late = |node| self.cluster.is_up(node) && self.is_awaited(node);
                if !self.is_script && (0..self.nodes()).any(is_late) {
                    self.say("waiting; Ctrl-C gives up");
                }
                return Ok(());
            }
            Command::Sleep(time) => {
                self.aim(Goal::Time, time);
                return Ok(());
            }
            Command::Help => help(self.args.is_own()),
            Command::Quit => return Ok(()),
        };
        self.say(&text);
        Ok(())
    }

    fn require(&self, node: usize, is_up: bool) -> Result<(), String> {
        let name = self.name(node);
        match self.cluster.is_up(node) {
            up if up == is_up => Ok(()),
            true => Err(format!("{name} is running already")),
            false => Err(format!("{name} is down. Start it again with: start {name}")),
        }
    }

    fn start(&mut self, node: usize) -> Result<(), String> {
        self.aim(Goal::Ready, READY_MAX);
        self.cluster.start_node(node).map_err(|error| error.to_string())
    }

    /// A node has ended.
    fn forget(&mut self, node: usize) {
        self.story.forget(node);
        self.looks.remove(&node);
    }

    /// Ends the current command if it is done. Fails if its time is up.
    fn pursue(&mut self) -> Result<(), String> {
        let Some((goal, deadline)) = &self.goal else { return Ok(()) };
        let is_over = self.cluster.now() >= *deadline;
        let awaited: Vec<usize> = (0..self.nodes())
            .filter(|&node| self.cluster.is_up(node) && self.is_awaited(node))
            .collect();
        let names: Vec<String> = awaited.iter().map(|&node| self.name(node)).collect();
        let names = names.join(", ");
        let cause = awaited.iter().find_map(|&node| self.cluster.silence(node));
        let failure = match goal {
            Goal::Time if is_over => None,
            Goal::Time => return Ok(()),
            _ if awaited.is_empty() => None,
            _ if !is_over => return Ok(()),
            Goal::Ready => {
                let requests =
                    (0..self.nodes()).filter_map(|node| self.cluster.set_up_request(node));
                let (request, hint) = match requests.min() {
                    Some("topology") => {
                        ("topology", "it must reply with `topology_ok`, even if it doesn't use it")
                    }
                    _ => (
                        "init",
                        "does it read stdin line by line, and flush stdout after each line?",
                    ),
                };
                let hint = cause.map_or(hint.to_owned(), |cause| format!("it {cause}"));
                Some(format!("no answer to `{request}` from {names}: {hint}"))
            }
            Goal::Answer(..) => {
                let cause = cause.map(|cause| format!(": it {cause}")).unwrap_or_default();
                let typo = self.typo.as_ref().map(|typo| format!("; perhaps {typo}"));
                Some(format!("no answer from {names}{cause}{}", typo.unwrap_or_default()))
            }
            Goal::Spread(value) => {
                Some(format!("{names} still without {}", value.as_deref().unwrap_or("some values")))
            }
        };
        if let Some((Goal::Spread(value), _)) = self.goal.take()
            && failure.is_none()
        {
            let what = value.as_deref().unwrap_or("all values");
            self.say(&format!("every running node has {what}"));
        }
        failure.map_or(Ok(()), |failure| Err(format!("gave up: {failure}")))
    }

    /// Whether the current command waits for this node.
    fn is_awaited(&self, node: usize) -> bool {
        match self.goal.as_ref().map(|(goal, _)| goal) {
            Some(Goal::Ready) => self.cluster.set_up_request(node).is_some(),
            Some(Goal::Answer(asked, _)) => node == *asked,
            Some(Goal::Spread(Some(value))) => !self.story.has(node, value),
            Some(Goal::Spread(None)) => !self.story.has_all(node),
            Some(Goal::Time) | None => false,
        }
    }

    /// Asks nodes that may have new values for them.
    fn look(&mut self) {
        let now = self.cluster.now();
        if now < self.next_look {
            return;
        }
        self.next_look = now + LOOK_INTERVAL;
        let is_spreading = matches!(self.goal, Some((Goal::Spread(_), _)));
        for node in 0..self.nodes() {
            let is_asked = !self.cluster.is_up(node) || self.looks.contains_key(&node);
            let is_unsure =
                is_spreading && self.is_awaited(node) || self.story.is_unsure_of(now, node);
            if is_unsure && !is_asked {
                self.looks.insert(node, self.cluster.ask(node, "read", "{}"));
            }
        }
    }

    /// Reports an event. Fails if a node has ended by itself.
    fn on_event(&mut self, event: Event) -> Result<(), String> {
        let now = self.cluster.now();
        match event {
            Event::Sent { from, to, line } => self.story.on_sent(now, from, to, &line),
            Event::Arrived { from, to, line } => self.story.on_arrived(now, from, to, &line),
            Event::Dropped { from, to, line, reason } => {
                let told = self.story.on_dropped(from, to, &line, reason);
                told.iter().for_each(|told| self.say(told));
            }
            Event::Answered { node, request, line } => {
                self.story.on_read(node, &line).iter().for_each(|news| self.say(news));
                if self.looks.get(&node) == Some(&request) {
                    self.looks.remove(&node);
                } else {
                    self.say(&format!("{}: {}", self.name(node), answer(&line)));
                }
                if matches!(self.goal, Some((Goal::Answer(_, awaited), _)) if awaited == request) {
                    self.goal = None;
                    if let Some(typo) = &self.typo
                        && is_not_supported(&line)
                    {
                        return Err(typo.clone());
                    }
                }
            }
            // The cluster reports it as a mistake.
            Event::Stray { .. } => {}
            Event::Ended { node, status, last_lines } => {
                self.forget(node);
                self.has_crash = true;
                let last_lines = indented(&last_lines);
                return Err(format!("{} ended by itself: {status}{last_lines}", self.name(node)));
            }
        }
        Ok(())
    }
}

/// Lines to append to a heading.
fn indented(lines: &str) -> String {
    lines.lines().map(|line| format!("\n  {line}")).collect()
}

/// Whether an answer says that the node doesn't know the request.
fn is_not_supported(line: &[u8]) -> bool {
    let answer: serde_json::Value = serde_json::from_slice(line).unwrap_or_default();
    answer["body"]["type"] == "error" && answer["body"]["code"] == NOT_SUPPORTED
}

/// An answer in the notation of requests: its type, then its fields.
fn answer(line: &[u8]) -> String {
    #[derive(serde::Deserialize)]
    struct Answer<'a> {
        #[serde(borrow)]
        body: BTreeMap<&'a str, &'a RawValue>,
    }
    let Ok(Answer { body }) = serde_json::from_slice(line) else {
        return String::from_utf8_lossy(line).into_owned();
    };
    let kind = body.get("type").map_or("", |kind| kind.get().trim_matches('"'));
    let is_own = |name: &&&str| !matches!(**name, "type" | "msg_id" | "in_reply_to");
    let fields = body.keys().filter(is_own).map(|name| format!(" {name}={}", body[name].get()));
    fields.fold(kind.to_owned(), |text, field| text + &field)
}
