//! The messages that a notice stands for, although the node has them or will get them.

use std::collections::VecDeque;
use std::sync::Arc;

use gossiper_core::RumorId;

use crate::log::index::losses::{Loss, NOTICES_MAX};
use crate::model::progress::Progress;

/// The last losses of which the tails have got a notice.
///
/// One notice can report several gaps. Suppose that a publisher's messages 1 and 3 are lost, and that the log has held
/// back message 2. A reader that starts over at the notice would get message 2, and then miss message 3 unawares. So the
/// notice also stands for message 2, if it concerns that message's topic.
#[derive(Debug, Default)]
pub(super) struct Noticed(VecDeque<Notice>);

#[derive(Debug)]
struct Notice {
    loss: Arc<Loss>,
    /// Covers the lost messages of all topics. Nearly all messages come after these, and need no look at their topic.
    lost: Progress,
}

impl Noticed {
    pub(super) fn add(&mut self, loss: &Arc<Loss>) {
        let mut lost = loss.lasting();
        lost.merge(&loss.awaited);
        if self.0.len() == NOTICES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Notice { loss: loss.clone(), lost });
    }

    /// Whether a notice for this topic has reported this message, or a later one of its publisher.
    pub(super) fn covers(&self, id: RumorId, topic: &str) -> bool {
        self.0.iter().any(|notice| notice.lost.covers(id) && notice.loss.covers(id, topic))
    }
}
