//! The reason of a run in which nodes lack values that others have.

use super::Run;
use super::cause::{Cause, Evidence};
use super::explain::Examiner;

impl Run {
    /// `None` if no value is overdue, or the nodes may be too slow or stuck.
    pub(super) fn missing_cause(
        &self,
        evidence: &Evidence<'_>,
        examiner: &Examiner<'_>,
    ) -> Option<Cause> {
        evidence.gaps.missing?;
        let loss = examiner.loss(evidence, None)?;
        let (name, value) = (&self.config.nodes[loss.node], loss.value);
        let text = if evidence.gaps.is_after_kills {
            format!(
                "Killed nodes restart empty, and yours didn't get all values back: for example, \
                 {name} lacks value {value}. When a node starts, let it ask its neighbors for the \
                 values they have."
            )
        } else if self.messages_dropped() == 0 && self.unanswered.iter().any(|&count| count > 0) {
            return None;
        } else {
            format!(
                "Some values don't reach every node: {name} lacks value {value}. {}",
                loss.headline()
            )
        };
        Some((text, Some(value)))
    }
}
