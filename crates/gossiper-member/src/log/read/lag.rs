//! Counts the messages that a subscriber has yet to read.

use super::elsewhere::ReadElsewhere;
use super::scan::View;
use crate::log::Log;
use crate::log::index::outline::BlockNumber;
use crate::log::index::topic::Topic;
use crate::model::numbers::Position;
use crate::model::random::Random;

impl Log {
    /// About how many selected messages come after a position.
    ///
    /// For a wide selection, this looks at about `effort` topics. If there are more, it extrapolates from
    /// a sample, which is the same each time.
    pub(super) fn count_after(&self, view: &View, mut after: Position, effort: usize) -> usize {
        self.let_others_in();
        let entries: usize = {
            let (sources, index) = (self.sources(), self.lock());
            let elsewhere = ReadElsewhere::new(&view.covered, &index, &sources);
            if let Some(topics) = index.narrow(&view.selection, after) {
                let count =
                    |topic: &Topic| topic.count_after(after.max(elsewhere.topic_upto(topic)));
                return topics.iter().map(|(_, topic)| count(topic)).sum();
            }
            after = after.max(elsewhere.log_upto());
            index.outline.blocks_after(after).map(|(_, block)| block.topics.len()).sum()
        };
        let stride = entries.div_ceil(effort.max(1)).max(1);
        let mut sample = Sample { stride, random: Random(0), taken: 0, next: 0 };
        sample.advance();
        // The entries of all blocks are numbered. `passed` of them come before `from`.
        let (mut count, mut passed, mut from) = (0, 0, after);
        while sample.next < entries {
            self.let_others_in();
            let index = self.lock();
            let mut blocks = index.outline.blocks_after(from);
            let Some((number, block)) = blocks.find(|(_, block)| {
                passed += block.topics.len();
                sample.next < passed
            }) else {
                break;
            };
            while sample.next < passed {
                index.count_steps(1);
                let name = &block.topics[block.topics.len() - (passed - sample.next)];
                if view.selection.has(name)
                    && let Some((_, topic)) = index.topics.get_key_value(name)
                {
                    count += count_in(topic, number, after);
                }
                sample.advance();
            }
            from = number.end();
        }
        count * stride
    }
}

/// Picks one number out of every `stride`. Always the first could fall in step with the topics.
struct Sample {
    stride: usize,
    random: Random,
    taken: usize,
    next: usize,
}

impl Sample {
    fn advance(&mut self) {
        self.next = self.taken * self.stride + self.random.below(self.stride as u32) as usize;
        self.taken += 1;
    }
}

fn count_in(topic: &Topic, block: BlockNumber, after: Position) -> usize {
    topic.count_after(block.start().max(after)) - topic.count_after(block.end())
}
