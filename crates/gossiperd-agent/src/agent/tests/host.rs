//! Answers an agent at once, with a clock that only the test moves.

use super::*;

pub(super) struct Host {
    agent: Agent,
    hooks: Hooks,
    pub(super) now: Duration,
    /// `ready`, and the hooks that the agent has asked for.
    pub(super) events: Vec<String>,
    /// The other agents say this from the moment that the agent reads a history, until the step ends.
    pub(super) peers_after_history: Option<Peers>,
    /// No node answers a request for a history.
    pub(super) is_history_down: bool,
    /// This hook outlives each failure, and then stays a survivor until the test takes that away.
    pub(super) unkillable: Option<Hook>,
    pub(super) survivors: Vec<Survivor>,
}

impl Host {
    pub(super) fn new(folder: Folder, hooks: Hooks, settings: Settings) -> Self {
        let settings = Settings { hooks: hooks.given(), hook_timeout: hooks.timeout, ..settings };
        let (now, events, peers_after_history, is_history_down) = Default::default();
        Self {
            agent: Agent::new(folder, settings),
            hooks,
            now,
            events,
            peers_after_history,
            is_history_down,
            unkillable: None,
            survivors: Vec::new(),
        }
    }

    /// `history` has all changes, oldest first.
    pub(super) fn step(
        &mut self,
        mut reply: Reply,
        peers: &Peers,
        history: &[(String, Change)],
    ) -> Output {
        let mut peers = peers.clone();
        loop {
            self.agent.set_survivors(self.survivors.clone());
            let (notices, request) = self.agent.handle(self.now, reply);
            self.events.extend(
                notices.iter().filter(|it| matches!(it, Notice::Ready)).map(|_| "Ready".into()),
            );
            reply = match request.unwrap() {
                Request::Step(output) => return *output,
                Request::Peers => Reply::Peers(peers.clone().into()),
                Request::Run(hook) => {
                    self.events.push(format!("{hook:?}"));
                    for Survivor { hook: running, .. } in &self.survivors {
                        let may_overlap = *running == Hook::Health && hook != Hook::Health;
                        assert!(may_overlap, "{hook:?} starts beside {running:?}");
                    }
                    match self.hooks.run(hook) {
                        Err(error) if self.unkillable == Some(hook) => {
                            self.survivors.push(Survivor { hook, error: error.clone() });
                            self.now += self.hooks.timeout;
                            Reply::Run(Err(error), self.hooks.timeout)
                        }
                        outcome => Reply::Run(outcome, Duration::ZERO),
                    }
                }
                Request::History(_) if self.is_history_down => Reply::Unanswered("503".into()),
                Request::History(key) => {
                    peers = self.peers_after_history.take().unwrap_or(peers);
                    let changes = history.iter().rev().filter(|it| it.0 == key);
                    Reply::History(changes.map(|it| it.1.clone()).collect())
                }
                Request::Report(_) => Reply::Report,
                Request::Record | Request::GoodRevisions => Reply::Record(StageRecord::default()),
                Request::Files(_) => unreachable!("the cluster keeps no revision"),
            };
        }
    }
}
