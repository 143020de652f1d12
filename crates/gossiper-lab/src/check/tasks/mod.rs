//! The rules of the course's four tasks, checked by watching copies of a node program.
//!
//! The checker is the network between the copies: it sees every message, and delivers or drops it.
//! It finds values in messages of any type, so it prescribes only the messages that a task names.
//!
//! A sound node must pass on any machine, which takes three precautions:
//!
//! - **Waiting is counted in ticks,** and each tick includes a request to every copy. If the
//!   machine or the program is slow, ticks are slow too.
//! - **Clocks only give bounds.** A message is too early only if it was seen too soon after the
//!   request that caused it was sent. A delay can hide a mistake, but can't make one up.
//! - **Chance is bounded** beside each constant that it depends on. All bounds of a task add up to
//!   less than one in a million.

mod choice;
mod failure;
mod fanout;
mod hybrid;
mod message;
mod network;
mod rounds;
mod stderr;
mod tree;

use std::cell::RefCell;
use std::time::Instant;

use self::message::Message;
use self::stderr::{Excerpt, Logs};
use super::report::{Failure, Outcome};
use super::{Options, Program};

/// Messages that a violation shows at most.
const MESSAGES_SHOWN: usize = 6;

/// A task of the course on gossip protocols.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Task {
    /// Push each new value to K random peers.
    Fanout,
    /// Send all values to K random peers in periodic rounds.
    Rounds,
    /// Forward along a tree, and bypass a neighbor that doesn't acknowledge.
    Failure,
    /// Combine tree and gossip, and record how each value arrived.
    Hybrid,
}

impl Task {
    /// All, in the order of the course.
    pub const ALL: [Self; 4] = [Self::Fanout, Self::Rounds, Self::Failure, Self::Hybrid];

    /// The name on the command line, and the `task` of its cases.
    pub fn name(self) -> &'static str {
        match self {
            Self::Fanout => "fanout",
            Self::Rounds => "rounds",
            Self::Failure => "failure",
            Self::Hybrid => "hybrid",
        }
    }

    /// Checks the rules in order, up to the first one that the program breaks. Returns each rule
    /// with its outcome.
    pub(super) fn watch(
        self,
        program: &Program,
        options: &Options,
    ) -> Vec<(&'static str, Outcome)> {
        let mut rules = Rules::default();
        let check = match self {
            Self::Fanout => fanout::check,
            Self::Rounds => rounds::check,
            Self::Failure => failure::check,
            Self::Hybrid => hybrid::check,
        };
        let logs = RefCell::default();
        if let Err(Broken { rule, violation }) =
            check(&mut rules, Subject { program, options, logs: &logs })
        {
            let Violation { text, messages, stderr } = violation;
            let stderr = stderr.or_else(|| logs.borrow().excerpt(&text));
            let stderr = stderr.map(|it| (it.node.to_string(), it.lines));
            let failure = Failure::of_rule(rule, text, messages, stderr);
            rules.outcomes.push((rule, Outcome::Fail(Box::new(failure))));
        }
        rules.outcomes
    }
}

/// Whether a program shows any sign of the fanout task, which has no request of its own.
pub(super) fn has_started_fanout(program: &Program, options: &Options) -> bool {
    fanout::chooses_peers(Subject { program, options, logs: &RefCell::default() })
}

/// The program under test.
#[derive(Clone, Copy)]
struct Subject<'a> {
    program: &'a Program,
    options: &'a Options,
    /// Where a cluster leaves its stderr when it ends.
    logs: &'a RefCell<Logs>,
}

/// How a node has broken a rule.
#[derive(Debug)]
struct Violation {
    /// The observation, and its remedy.
    text: String,
    /// The messages that show it.
    messages: Vec<String>,
    /// The stderr of a node that has ended or hangs. Other violations get theirs from the [`Logs`].
    stderr: Option<Excerpt>,
}

impl Violation {
    fn new<'a>(text: String, messages: impl IntoIterator<Item = &'a Message>) -> Self {
        let mut messages: Vec<&Message> = messages.into_iter().take(MESSAGES_SHOWN).collect();
        messages.sort_by_key(|message| message.at);
        let messages = messages.into_iter().map(Message::to_string).collect();
        Self { text, messages, stderr: None }
    }
}

type Checked<T = ()> = Result<T, Violation>;

/// A rule is broken. The later ones aren't checked, because they build on it.
struct Broken {
    rule: &'static str,
    violation: Violation,
}

/// The outcomes of a task's rules so far.
#[derive(Default)]
struct Rules {
    outcomes: Vec<(&'static str, Outcome)>,
}

impl Rules {
    /// Checks one rule, and records it if it holds.
    fn check<T>(
        &mut self,
        rule: &'static str,
        check: impl FnOnce() -> Checked<T>,
    ) -> Result<T, Broken> {
        let started = Instant::now();
        let found = check().map_err(|violation| Broken { rule, violation })?;
        self.outcomes.push((rule, Outcome::Pass { took: started.elapsed() }));
        Ok(found)
    }

    /// The last rule wasn't broken, but it wasn't put to the test either.
    fn leave_undecided(&mut self, reason: &str) {
        if let Some((_, outcome)) = self.outcomes.last_mut() {
            *outcome = Outcome::Skip(reason.to_owned());
        }
    }
}
