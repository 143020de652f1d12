//! Fails a test whose nodes never become quiet, or contradict themselves.

use gossiper_core::{Instant, Node, Output};

/// How many steps may pass in which no node delivers a value. A step is an input, or an output. Large
/// messages count by their values, so that a storm of them ends as soon as any other.
const STEPS_MAX: usize = 200_000;

/// Watches every input that a test gives to its nodes.
#[derive(Default)]
pub(crate) struct Guard {
    /// The steps since a node last delivered a value.
    steps: usize,
    /// How many inputs may pass before the next check of a node's invariants.
    unchecked: usize,
}

impl Guard {
    /// A node has handled an input, with these outputs.
    pub(crate) fn on_input(&mut self, node: &Node, now: Instant, outputs: &[Output]) {
        self.steps += 1;
        for output in outputs {
            match output {
                Output::Deliver { .. } => self.steps = 0,
                Output::Send { message, .. } => self.steps += super::rumors_in(message).max(1),
                Output::Undelivered { .. } | Output::Missed { .. } => self.steps += 1,
            }
        }
        assert!(
            self.steps <= STEPS_MAX,
            "the nodes never become quiet: after {:?}, none has delivered a value for {STEPS_MAX} \
             steps, and the last input caused {:.500}",
            now - Instant::START,
            format!("{:?}", &outputs[..outputs.len().min(3)]),
        );
        // The check visits all values and links, so only a small node gets one after each input.
        if self.unchecked == 0 {
            node.check_invariants();
            self.unchecked = node.payload_count() / 4 + node.peers().len() / 4;
        } else {
            self.unchecked -= 1;
        }
    }
}

/// Checks the nodes' final state, unless the test has failed already.
pub(crate) fn check_at_the_end<'a>(nodes: impl IntoIterator<Item = &'a Node>) {
    if !std::thread::panicking() {
        nodes.into_iter().for_each(Node::check_invariants);
    }
}
