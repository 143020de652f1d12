//! Tells the lines that matter for a report from the lines that read, dispatch, and print.

use std::collections::BTreeSet;

use super::{Observations, Origin, Site, Span, State, Thread, ThreadKind};

impl Observations {
    /// The line that has caused an output: the innermost call that the fewest types of messages pass. If all
    /// calls also send `init_ok`, the handler has already returned, and its last line is the cause.
    pub(crate) fn cause(&self, origin: &Origin) -> Option<Site> {
        let calls = origin.candidates.iter().copied();
        let call = calls.min_by_key(|site| self.kinds.get(site).map(BTreeSet::len));
        let last = || {
            let earlier = self.span(origin.span)?.lines.iter().take(origin.after);
            earlier.map(|it| it.0).rfind(|&it| !self.is_common(it))
        };
        let is_shared = |site: &Site| {
            self.kinds.get(site).is_some_and(|it| it.len() > 1 && it.contains("init_ok"))
        };
        call.filter(|it| !is_shared(it)).or_else(last).or(call)
    }

    /// Whether a line runs for any input, like those that read, dispatch, and reply.
    pub(crate) fn is_common(&self, site: Site) -> bool {
        self.for_init.contains(&site) && self.for_others.contains(&site)
    }

    /// Whether a statement has ever been on the way to a message.
    pub(crate) fn sends(&self, head: Site) -> bool {
        self.lines_of(head).any(|it| self.kinds.contains_key(&it))
    }

    /// The line that has called the function of a line in a span.
    pub(crate) fn caller(&self, span: &Span, site: Site) -> Option<Site> {
        let function = self.function(site)?;
        span.callers.iter().find(|it| it.0 == function).map(|it| it.1)
    }

    /// The line with which an input has started a thread or a timer, unless every input does that.
    pub(crate) fn start_in(&self, span: &Span) -> Option<Site> {
        span.started.filter(|&it| span.kind.is_some() && !self.is_common(it))
    }

    /// Whether the node certainly has no timer: it has never slept, and all of its threads serve inputs.
    pub(crate) fn lacks_timer(&self) -> bool {
        !self.has_timer && self.threads.iter().all(|it| self.serves_inputs(it))
    }

    /// Whether a thread reads or handles inputs.
    pub(crate) fn serves_inputs(&self, thread: &Thread) -> bool {
        let serves = |site| {
            self.is_in_common_function(site) || self.spans().any(|it| self.is_in_handler(it, site))
        };
        thread.kind == ThreadKind::Main
            || matches!(thread.state, State::Reads)
            || thread.at.is_some_and(serves)
    }

    fn function(&self, site: Site) -> Option<u64> {
        self.places.get(&site).map(|it| it.function)
    }

    fn is_in_handler(&self, span: &Span, site: Site) -> bool {
        self.function(site).is_some_and(|it| span.handlers.contains(&it))
    }

    fn is_in_common_function(&self, site: Site) -> bool {
        self.for_init
            .intersection(&self.for_others)
            .any(|&it| self.function(it) == self.function(site))
    }
}
