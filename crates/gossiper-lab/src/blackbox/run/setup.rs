//! How nodes get their names and neighbors, at the start and after a kill.
//!
//! A node may handle each message in a thread of its own, as Maelstrom's Go library does. So it gets
//! `topology` only after its `init_ok`, and work only after its `topology_ok`. At the start, the
//! whole run waits for that. After a restart, the run goes on, and the node's input waits instead.

use std::sync::Arc;
use std::time::Duration;

use gossiper_core::Instant;

use super::clients::{Asked, Request};
use super::{Address, Cut, Order, Phase, Run};
use crate::lines::{self, Parsed, answer, flaw};
use crate::load::Workload;
use crate::text;
use crate::verdict::What;

/// A node may want to hear from a peer before it answers `init`, as it can at the start. So the messages of peers wait only
/// this long for a restarted node.
const PEERS_WAIT: Duration = Duration::from_secs(1);

/// The lines that wait for a restarted node to finish its set-up.
#[derive(Debug)]
pub(super) struct Backlog {
    /// Each line says whether a peer has sent it.
    lines: Vec<(bool, Arc<[u8]>)>,
    /// `None` once the messages of peers no longer wait.
    peers_wait_until: Option<Instant>,
}

impl Run {
    /// Starts all nodes and gives each its name.
    pub(super) fn set_up(&mut self) {
        for node in 0..self.config.nodes.len() {
            self.orders.push(Order::Start(node));
            self.ask_to_init(self.clients.for_init(node), node);
            self.awaited += 1;
        }
    }

    /// Restarts a node, and holds its other input back until it is set up.
    pub(super) fn restart(&mut self, node: usize) {
        self.orders.push(Order::Start(node));
        let client = self.clients.add();
        self.ask_to_init(client, node);
        self.backlogs.insert(
            node,
            Backlog { lines: Vec::new(), peers_wait_until: Some(self.now + PEERS_WAIT) },
        );
    }

    /// Gives a node a line that isn't part of its set-up, unless the line has to wait.
    pub(super) fn write_or_hold(
        &mut self,
        node: usize,
        from: Address,
        due: Option<Instant>,
        line: Arc<[u8]>,
    ) {
        let is_from_peer = matches!(from, Address::Node(_));
        match self.backlogs.get_mut(&node) {
            Some(backlog) if !is_from_peer || backlog.peers_wait_until.is_some() => {
                backlog.lines.push((is_from_peer, line));
            }
            _ => self.orders.push(Order::Write { node, due, line }),
        }
    }

    pub(super) fn next_release(&self) -> Option<Instant> {
        self.backlogs.values().filter_map(|backlog| backlog.peers_wait_until).min()
    }

    /// Passes on the messages of peers that have waited long enough.
    pub(super) fn release_peers(&mut self) {
        for (&node, backlog) in &mut self.backlogs {
            if backlog.peers_wait_until.take_if(|until| *until <= self.now).is_some() {
                let lines = backlog.lines.extract_if(.., |(is_from_peer, _)| *is_from_peer);
                self.orders.extend(lines.map(|(_, line)| Order::Write { node, due: None, line }));
            }
        }
    }

    /// Continues the set-up of a restarted node, which has answered this request.
    fn on_restarting(&mut self, Request { node, asked, .. }: Request) {
        if asked == Asked::Init && self.config.workload == Workload::Broadcast {
            let fields = lines::topology_fields(&self.config.nodes, self.config.topology);
            let client = self.clients.add();
            let request = self.request(client, node, "topology", &fields, Asked::Topology);
            // In the network, the request could time out behind a peer's slow message.
            return self.send_at_once(client, node, request);
        }
        let backlog = self.backlogs.remove(&node).into_iter().flat_map(|backlog| backlog.lines);
        self.orders.extend(backlog.map(|(_, line)| Order::Write { node, due: None, line }));
    }

    fn ask_to_init(&mut self, client: usize, node: usize) {
        self.unfinished[node].clear();
        let fields = lines::init_fields(&self.config.nodes, node);
        self.ask(client, node, "init", &fields, Asked::Init);
    }

    /// Sends a node the neighbors of all nodes.
    fn ask_to_link(&mut self, client: usize, node: usize, asked: Asked) {
        let fields = lines::topology_fields(&self.config.nodes, self.config.topology);
        self.ask(client, node, "topology", &fields, asked);
    }

    pub(super) fn ask(
        &mut self,
        client: usize,
        node: usize,
        kind: &str,
        fields: &str,
        asked: Asked,
    ) {
        let message = self.request(client, node, kind, fields, asked);
        self.send(Address::Client(client), Address::Node(node), message);
    }

    /// A node has answered `init` or `topology`.
    pub(super) fn on_set_up(&mut self, request: Request, parsed: &Parsed<'_>) {
        if let Err(wrong) = answer::check(asked(request), parsed) {
            let (name, asked) = (&self.config.nodes[request.node], asked(request));
            let cause = format!("{name} gave an invalid answer to `{asked}`: {wrong}.");
            self.end_because_of(request.node, Cut::Crashed(cause.into()));
            return;
        }
        let needs_topology = self.config.workload == Workload::Broadcast;
        if self.phase != Phase::SetUp {
            return self.on_restarting(request);
        }
        self.awaited -= 1;
        let is_starting = request.asked == Asked::Init && self.awaited > 0;
        self.machine.latest_start = is_starting.then_some(self.now);
        if self.awaited > 0 {
            return;
        }
        if let Some(experiment) = &self.experiment {
            if experiment.has_topology {
                for node in 0..self.config.nodes.len() {
                    self.ask_to_link(self.clients.for_topology(node), node, Asked::Optional);
                }
            }
            self.enter(Phase::Main);
        } else if request.asked == Asked::Init && needs_topology {
            for node in 0..self.config.nodes.len() {
                self.awaited += 1;
                self.ask_to_link(self.clients.for_topology(node), node, Asked::Topology);
            }
        } else {
            self.enter(Phase::Main);
            self.ask_victims();
        }
    }

    /// A node has not answered `init` or `topology` in time.
    pub(super) fn on_set_up_expired(&mut self, request: Request) {
        let node = request.node;
        let timeout = request.asked.timeout();
        if self.faults.is_paused(node) {
            // A paused node will answer when it continues.
            self.clients.wait_on(request, self.now + timeout);
            return;
        }
        let (name, asked) = (&self.config.nodes[node], asked(request));
        let s = timeout.as_secs();
        let mut mistakes = self.misconducts.list().iter().filter(|case| case.node() == name);
        let is_heard = mistakes.clone().next().is_some();
        // It isn't silent, and its mistake is in the results.
        let has_tried = mistakes.any(|case| match case.what() {
            What::NotJson { cause, .. } => !cause.is_empty(),
            what => matches!(what, What::NotAnAnswer { .. }),
        });
        let answered = self.config.nodes.len() - self.awaited.min(self.config.nodes.len());
        let hint = match request.asked {
            _ if flaw::lacks_line_break(&self.unfinished[node]) => {
                format!(" It {}.", flaw::NO_LINE_BREAK)
            }
            _ if has_tried || self.has_dead_thread() => String::new(),
            Asked::Init if self.phase == Phase::SetUp && answered > 0 => format!(
                " {} did. This machine may be too slow to start all of them at once.",
                text::counted(answered, "other node")
            ),
            Asked::Init if !is_heard => {
                " Does it read stdin line by line, and flush stdout after each line?".into()
            }
            // A node that has sent something does read, and flush.
            Asked::Init => String::new(),
            _ => " It must reply with `topology_ok`, even if it doesn't use the topology.".into(),
        };
        let cause = format!("{name} did not answer `{asked}` within {s} s.{hint}");
        if self.phase != Phase::Over && !flaw::lacks_line_break(&self.unfinished[node]) {
            self.machine.failed_start = Some(self.wait_of(node, timeout));
        }
        self.end_because_of(node, Cut::Crashed(cause.into()));
    }
}

fn asked(request: Request) -> &'static str {
    match request.asked {
        Asked::Init => "init",
        _ => "topology",
    }
}
