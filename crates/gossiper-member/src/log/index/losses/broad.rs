//! The notices that don't name their topics.

use gossiper_core::RumorId;

use super::NOTICES_MAX;
use crate::model::numbers::Position;
use crate::model::progress::Progress;

/// The topics that a broad notice applies to, and for how long.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    /// The topics of the log's [crowd](super::Losses::crowd).
    Crowd,
    /// All topics, until the messages have arrived.
    Awaited,
    /// All topics.
    All,
}

/// A notice about messages whose topics the node doesn't know exactly.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Broad {
    pub(crate) position: Position,
    pub(crate) scope: Scope,
    /// Covers the messages. A subscriber that has come this far at another node lacks none. It is `None` if the node
    /// doesn't know their ids, as after damage.
    pub(crate) lost: Option<Progress>,
}

impl Broad {
    /// A notice that no arrival and no bookmark can end.
    pub(crate) fn unknown(position: Position) -> Self {
        Self { position, scope: Scope::All, lost: None }
    }

    /// Whether it waits for this message, among others.
    pub(crate) fn awaits(&self, id: RumorId) -> bool {
        self.scope == Scope::Awaited && self.lost.as_ref().is_some_and(|lost| lost.covers(id))
    }

    /// Whether it tells all topics of the loss of this message.
    pub(crate) fn reports(&self, id: RumorId) -> bool {
        self.scope != Scope::Crowd && self.lost.as_ref().is_none_or(|lost| lost.covers(id))
    }

    /// Takes over the messages of an earlier notice of its scope.
    fn absorb(&mut self, earlier: Self) {
        match (&mut self.lost, earlier.lost) {
            (Some(lost), Some(earlier)) => _ = lost.merge(&earlier),
            (lost, _) => *lost = None,
        }
    }
}

/// The last few broad notices of each scope, in the order of their positions.
#[derive(Debug, Default)]
pub(crate) struct BroadNotices(Vec<Broad>);

impl BroadNotices {
    pub(crate) fn all(&self) -> &[Broad] {
        &self.0
    }

    /// A later notice of the same scope stands for those that are dropped. The last one that is `shown` stays, because
    /// subscribers can't get to a later one yet.
    pub(crate) fn add(&mut self, new: Broad, shown: Position) {
        let mut alike = Vec::from_iter(self.0.extract_if(.., |it| it.scope == new.scope));
        match alike.binary_search_by_key(&new.position, |it| it.position) {
            Ok(at) => alike[at].absorb(new),
            Err(at) => alike.insert(at, new),
        }
        if alike.len() > NOTICES_MAX {
            let last_shown = alike.iter().rposition(|it| it.position <= shown);
            // No subscriber sees a difference if a notice moves to the next position.
            let at = (0..NOTICES_MAX)
                .filter(|&at| Some(at) != last_shown)
                .min_by_key(|&at| alike[at].position.next() != alike[at + 1].position)
                .expect("there are several");
            let earlier = alike.remove(at);
            alike[at].absorb(earlier);
        }
        self.0.append(&mut alike);
        self.0.sort_by_key(|it| it.position);
    }

    /// Drops the notices whose messages `have_arrived`. Returns whether there were any.
    pub(crate) fn end(&mut self, have_arrived: impl Fn(&Progress) -> bool) -> bool {
        let is_over = |it: &mut Broad| {
            it.scope == Scope::Awaited && it.lost.as_ref().is_some_and(&have_arrived)
        };
        self.0.extract_if(.., is_over).count() > 0
    }
}
