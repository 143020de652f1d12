//! Begins each command.

use std::path::Path;
use std::time::Duration;

use gossiper_lab::recording::notation;
use gossiper_lab::recording::{Event, Faults, Recording};
use gossiper_lab::testbed::os;
use gossiper_lab::text;

use super::events::{HELD_SHOWN_MAX, Told, indented};
use super::goal::{ANSWER_MAX, Goal, WAIT_MAX};
use super::{Lane, SAID_CHARS_MAX, Session, Shared, title};
use crate::play::command::{Command, Nodes, Pick, help, typo};
use crate::play::node_command;
use crate::play::shape::Shape;
use crate::play::story::Story;

/// The commands of the page that may wait at the same time.
const WAITS_MAX: usize = 1000;

impl Session<'_> {
    /// Starts a command. Fails if it is impossible now.
    pub(super) fn begin(&mut self, lane: Lane, line: &str, command: Command) -> Result<(), String> {
        let line = line.trim();
        self.log_command(line);
        if lane != Lane::Console && matches!(command, Command::Save(_) | Command::Quit) {
            return Err("only the terminal can save a file or quit; the page can download".into());
        }
        if self.waits.len() >= WAITS_MAX {
            return Err(format!("{WAITS_MAX} commands are still waiting; try again in a minute"));
        }
        if self.is_script || lane != Lane::Console {
            (self.print)(&format!("> {line}"));
        }
        // These are written down when they are done, or are part of other lines.
        let is_saved = !matches!(
            command,
            Command::Wait(_)
                | Command::Sleep(_)
                | Command::Step(_)
                | Command::Drop(_)
                | Command::Experiment(_)
                | Command::Replay
                | Command::Save(_)
                | Command::Help
        );
        let waits = self.waits.len();
        let said = self.carry_out(lane, command);
        if is_saved && said.is_ok() {
            let transcript = &mut Shared::lock(&self.shared).transcript;
            match self.waits.get_mut(waits) {
                Some(wait) if matches!(wait.goal, Goal::Answer { .. }) => {
                    wait.line = transcript.add_request(line);
                }
                _ => _ = transcript.add(line),
            }
        }
        if let Ok(Some(text)) = &said {
            self.say(text);
        }
        self.publish();
        said.map(drop)
    }

    /// Shows a command in the page's log.
    pub(super) fn log_command(&mut self, line: &str) {
        self.cluster.record(Event::Command { text: text::cut(line.trim(), SAID_CHARS_MAX) });
    }

    pub(super) fn write_down(&mut self, line: &str) {
        Shared::lock(&self.shared).transcript.add(line);
    }

    /// Returns what there is to say.
    fn carry_out(&mut self, lane: Lane, command: Command) -> Result<Option<String>, String> {
        Ok(Some(match command {
            Command::Ask(node, kind, fields) => {
                self.require_running(node)?;
                self.heard.insert(node, self.cluster.now());
                let request = self.cluster.ask(node, &kind, &fields);
                self.asked.insert(request);
                return self.aim(
                    lane,
                    Goal::Answer { node, request, typo: typo(&kind) },
                    ANSWER_MAX,
                );
            }
            Command::Paste { node, src, body } => {
                self.require_running(node)?;
                self.heard.insert(node, self.cluster.now());
                let Some(request) = self.cluster.paste(src.as_deref(), node, &body) else {
                    return Ok(None);
                };
                self.asked.insert(request);
                return self.aim(lane, Goal::Answer { node, request, typo: None }, ANSWER_MAX);
            }
            Command::Show | Command::Findings => {
                let mut open = Vec::new();
                for node in 0..self.nodes() {
                    open.extend(
                        self.cluster.is_running(node).then(|| (node, self.cluster.look(node))),
                    );
                }
                let goal = Goal::Lists {
                    open,
                    lists: Default::default(),
                    is_table: command == Command::Show,
                };
                return self.aim(lane, goal, ANSWER_MAX);
            }
            Command::Trace(is_on) => {
                self.is_tracing = is_on;
                match is_on {
                    true => "every message between nodes is printed, until: trace off".into(),
                    false => "messages are no longer printed".into(),
                }
            }
            Command::Stderr(node) => match self.cluster.last_lines(node).as_str() {
                "" => format!("{} has written nothing to stderr", self.names.of(node)),
                lines => format!("the end of {}'s stderr:{}", self.names.of(node), indented(lines)),
            },
            Command::Kill(node) => {
                self.require(node, true)?;
                self.cluster.kill(node);
                self.forget(node);
                format!("{} is dead", self.names.of(node))
            }
            Command::Start(node) => {
                self.require(node, false)?;
                self.start_node(node, true)?;
                // Another program may have saved its values.
                let state = if self.args.is_own() { ", and empty" } else { "" };
                format!("{} is back{state}", self.names.of(node))
            }
            Command::Restart => self.restart(self.names.range(), self.shape.clone())?,
            Command::Nodes(nodes, shape) => {
                self.restart(nodes, shape.unwrap_or_else(|| self.shape.clone()))?
            }
            Command::Strategy(strategy) => {
                self.cluster.set_command(node_command(self.args, strategy)?);
                self.strategy = Some(strategy);
                self.restart(self.names.range(), self.shape.clone())?
            }
            Command::Pause(node, true) => {
                self.require_running(node)?;
                self.cluster.allow_pauses()?;
                self.cluster.pause(node, true);
                format!(
                    "{0} stands still, and its messages wait, until: resume {0}",
                    self.names.of(node)
                )
            }
            Command::Pause(node, false) => {
                self.require(node, true)?;
                if self.cluster.is_running(node) {
                    return Err(format!("{} isn't paused", self.names.of(node)));
                }
                self.cluster.pause(node, false);
                self.heard.insert(node, self.cluster.now());
                self.story.on_resumed(self.cluster.now(), node);
                format!("{} continues", self.names.of(node))
            }
            Command::Impose(rule) => {
                let text = rule.describe(&self.names.nodes());
                self.cluster.impose(rule);
                text
            }
            Command::Latency(latency) => {
                self.cluster.set_latency(latency);
                self.story.set_latency(latency.mean_ms);
                format!("messages between nodes take {} ms on average", latency.mean_ms)
            }
            Command::Heal(None) => {
                self.cluster.heal();
                "all links work again".into()
            }
            Command::Heal(Some((one, other))) => {
                self.cluster.heal_link(one, other);
                let [one, other] = [one, other].map(|node| self.names.of(node));
                let is_link = |(from, to): &(String, String)| {
                    [(from, to), (to, from)].contains(&(&one, &other))
                };
                match self.cluster.faults().blocked.iter().any(is_link) {
                    true => format!("a partition still separates {one} and {other}, until: heal"),
                    false => format!("the link between {one} and {other} isn't cut"),
                }
            }
            Command::Hold if self.cluster.is_holding() => self.held_list(),
            Command::Hold => {
                self.cluster.hold();
                "messages stop in flight until step, drop, or release\n\
                 the nodes' own timers go on, so a node may time out, or send more"
                    .into()
            }
            Command::Freeze => self.freeze()?,
            Command::Step(pick) => return self.decide(lane, pick, true),
            Command::Drop(pick) => return self.decide(lane, pick, false),
            Command::Release => {
                let held = self.cluster.held().count();
                self.cluster.release();
                format!("messages travel again; {} released", text::counted(held, "message"))
            }
            Command::Experiment(_) | Command::Replay if lane == Lane::Experiment => {
                return Err("a recording can't start another script".into());
            }
            Command::Experiment(experiment) => {
                return self.queue(lane, experiment.lines(self.args.is_own()).collect());
            }
            Command::Replay => {
                return self.queue(lane, self.replay.clone()?);
            }
            Command::Save(path) => self.save(&path)?,
            Command::Wait(value) => {
                let goal = Goal::Spread(value);
                if !self.is_script && lane == Lane::Console && !self.awaited(&goal).is_empty() {
                    self.say("waiting; Ctrl-C gives up");
                }
                return self.aim(lane, goal, WAIT_MAX);
            }
            Command::Sleep(time) => return self.aim(lane, Goal::Time, time),
            Command::Help => help(self.args.is_own()),
            Command::Quit => return Ok(None),
        }))
    }

    fn require(&self, node: usize, is_up: bool) -> Result<(), String> {
        let name = self.names.of(node);
        match self.cluster.is_up(node) {
            up if up == is_up => Ok(()),
            true => Err(format!("{name} is running already")),
            false => Err(format!("{name} is down. Start it again with: start {name}")),
        }
    }

    fn require_running(&self, node: usize) -> Result<(), String> {
        self.require(node, true)?;
        let name = self.names.of(node);
        match self.cluster.is_running(node) {
            true => Ok(()),
            false => Err(format!("{name} is paused. Let it continue with: resume {name}")),
        }
    }

    pub(super) fn start_node(&mut self, node: usize, topology: bool) -> Result<(), String> {
        self.await_set_up();
        self.told.forget(node);
        self.looked.remove(&node);
        self.cluster.start_node(node, topology).map_err(|error| error.to_string())
    }

    /// A node has ended.
    pub(super) fn forget(&mut self, node: usize) {
        self.story.forget(node);
        self.looks.remove(&node);
    }

    /// Starts a new cluster. The faults of the previous experiment would spoil the next one.
    pub(super) fn restart(&mut self, nodes: Nodes, shape: Shape) -> Result<String, String> {
        let names = nodes.names();
        let links = shape.links(&names)?;
        crate::program::rebuild(&self.cluster.config().command)?;
        self.tell_tracebacks(true);
        let faults = self.cluster.faults();
        let was_sound = faults == Faults { latency: faults.latency, ..Faults::default() };
        self.watch.reset();
        let title = title(&self.cluster.config().command, self.strategy);
        let started = self.cluster.start_again(names, links, title);
        // The system may have refused a larger cluster.
        if self.cluster.config().nodes == nodes.names() {
            self.names.set_range(nodes);
        }
        self.shape = shape;
        self.story = Story::new(&self.cluster, self.strategy);
        Shared::lock(&self.shared).journal.restart(self.cluster.head());
        // The lane that has asked for the restart waits for nothing. The goals of the other lanes
        // are gone with the old cluster.
        if self.waits.iter().any(|wait| wait.lane == Lane::Experiment) {
            self.experiment.0.clear();
        }
        self.waits.clear();
        self.asked.clear();
        self.looks.clear();
        self.looked.clear();
        self.heard.clear();
        self.followed.clear();
        self.told = Told::default();
        self.await_set_up();
        started.map_err(|error| error.to_string())?;
        // Another program may have saved its values.
        let state = if self.args.is_own() { ", empty" } else { "" };
        let healed = if was_sound { "" } else { "\nall links work again" };
        Ok(format!("all nodes start again{state}{healed}"))
    }

    fn queue(&mut self, lane: Lane, lines: Vec<String>) -> Result<Option<String>, String> {
        self.waits.retain(|wait| wait.lane != Lane::Experiment);
        self.experiment = (lines.into(), lane);
        Ok(None)
    }

    /// Delivers or drops a held message. A script waits for it, because a node may be slow.
    fn decide(&mut self, lane: Lane, pick: Pick, delivers: bool) -> Result<Option<String>, String> {
        if !self.cluster.is_holding() {
            return Err("no messages are held. Stop them first with: hold".into());
        }
        let is_typed = lane == Lane::Page || lane == Lane::Console && !self.is_script;
        if is_typed && self.find_held(pick).is_none() {
            return Err(pick.missing(&self.names));
        }
        self.aim(
            lane,
            Goal::Held { pick, delivers },
            if is_typed { Duration::ZERO } else { ANSWER_MAX },
        )
    }

    fn held_list(&self) -> String {
        let count = self.cluster.held().count();
        let lines = self.cluster.held().take(HELD_SHOWN_MAX).map(|held| {
            let body = text::cut(&notation(&String::from_utf8_lossy(held.body)), 120);
            format!(
                "\n  #{} {} → {}  {body}",
                held.number,
                self.names.of(held.from),
                self.names.of(held.to)
            )
        });
        let oldest = if count > HELD_SHOWN_MAX { "; the oldest are" } else { "" };
        format!("holding {}{oldest}{}", text::counted(count, "message"), lines.collect::<String>())
    }

    fn save(&mut self, path: &Path) -> Result<String, String> {
        let shown = path.display();
        // A slip such as `save node.py` must not destroy the user's program.
        if path.metadata().is_ok_and(|file| file.len() > 0) && Recording::open(path).is_err() {
            return Err(format!("{shown} exists, and is no saved session; choose another name"));
        }
        self.publish();
        let recording = Shared::lock(&self.shared).recording();
        recording.save(path).map_err(|error| format!("cannot write {shown}: {error}"))?;
        let program = if self.args.is_own() { "" } else { " PROGRAM" };
        let file = os::quote(&shown.to_string());
        Ok(format!("saved. Replay it with: gossiper play{program} < {file}"))
    }
}
