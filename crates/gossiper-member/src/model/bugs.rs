//! Repaired bugs that tests can put back, to prove that the model and the swarm would find them again.
//!
//! Each bug is one condition at the place of its repair. Only a debug build has these conditions.

use std::cell::Cell;

/// A bug that an earlier release had.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// A request stays a duplicate after a removal of its topic has freed its idempotency key.
    FreedRequestStaysSilent,
    /// A request that follows a removal is a duplicate until that removal arrives, so subscribers pass it.
    RequestOvertakesRemoval,
    /// No limit takes the payload of an expired value.
    ExpiredValueKeepsPayload,
    /// A full reorder buffer stops waiting for messages that are on their way.
    FullBufferGivesUp,
    /// A node with a preview can't leave, although its peers have the same preview.
    PreviewIsNoCopy,
    /// No notice says that the history before a preview is lost.
    LostHistoryIsSilent,
    /// A bookmark that names an unknown stream causes a notice at once.
    UnknownStreamTruncates,
    /// A node that is leaving confirms the messages of another one.
    LeaverConfirms,
    /// A node evicts its history when another program fills the volume.
    OtherFilesEvict,
    /// Empty nodes declare each other current, although a seed is silent.
    EmptyNodesVouch,
}

thread_local! {
    static PUT_BACK: Cell<Option<Bug>> = const { Cell::new(None) };
}

impl Bug {
    /// Runs a test in which all nodes on this thread have the bug. The test must catch its own panics.
    pub fn put_back<T>(self, test: impl FnOnce() -> T) -> T {
        PUT_BACK.set(Some(self));
        let result = test();
        PUT_BACK.set(None);
        result
    }

    pub(crate) fn is_back(self) -> bool {
        cfg!(debug_assertions) && PUT_BACK.get() == Some(self)
    }
}
