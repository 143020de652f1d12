//! A set of very many topics, in two or three bytes for each.

use std::mem;
use std::sync::Arc;

use super::fields::{Field, Malformed, Reader, put_bytes, put_list, put_with};
use super::meaning::hash;
use super::record::TOPIC_BYTES_MAX;
use crate::model::selection::{Selection, Stem};

/// How many spans a filter has.
const SPANS_MAX: usize = if cfg!(test) { 4 } else { 256 };
/// How many hashes it has. These take 2 MB in a packet, and one in 4,096 other names has one of them.
const HASHES_MAX: usize = if cfg!(test) { 1 << 13 } else { 1 << 20 };

const SPAN: u64 = 1;
const HASHES: u64 = 2;

/// Like a Bloom filter, it has every topic that was added, and rarely another one.
///
/// A name must pass two tests. It must lie in a *span*, which is a closed range of names, such as `user.1` to
/// `user.99`. Spans also show that a pattern like `orders.>` matches no topic. And the filter must have the name's
/// hash, which tells `user.7.orders` from `user.7.typing`. With too many topics, only the spans remain.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TopicFilter {
    /// Sorted, and without overlaps.
    spans: Vec<[Arc<str>; 2]>,
    /// Sorted. It is empty if there were too many.
    hashes: Vec<u32>,
}

impl TopicFilter {
    /// Whether it has no topic.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Whether it may have this topic.
    #[must_use]
    pub fn may_have(&self, topic: &str) -> bool {
        self.first_of_span_from(topic.as_bytes()).is_some_and(|first| first <= topic.as_bytes())
            && (self.hashes.is_empty() || self.hashes.binary_search(&short_hash(topic)).is_ok())
    }

    /// Whether it may have a topic whose name begins with a prefix.
    #[must_use]
    pub fn may_have_prefix(&self, prefix: &[u8]) -> bool {
        self.first_of_span_from(prefix)
            .is_some_and(|first| first <= prefix || first.starts_with(prefix))
    }

    /// Whether it may have any selected topic.
    pub(crate) fn may_have_any(&self, selection: &Selection) -> bool {
        selection.stems().iter().any(|stem| match stem {
            Stem::Whole(name) => self.may_have(name),
            Stem::Prefix(prefix) => self.may_have_prefix(prefix.as_bytes()),
        })
    }

    /// Where the first span begins that doesn't end before a name.
    fn first_of_span_from(&self, name: &[u8]) -> Option<&[u8]> {
        let at = self.spans.partition_point(|[_, last]| last.as_bytes() < name);
        self.spans.get(at).map(|[first, _]| first.as_bytes())
    }

    /// Makes it small, and less exact.
    pub(crate) fn drop_hashes(&mut self) {
        self.hashes = Vec::new();
    }

    /// Adds the topics of another filter.
    pub(crate) fn merge(&mut self, other: &Self) {
        if other.is_empty() {
            return;
        }
        if other.hashes.is_empty() || self.hashes.is_empty() && !self.is_empty() {
            self.hashes = Vec::new();
        } else {
            self.hashes.extend(&other.hashes);
        }
        self.spans.extend(other.spans.iter().cloned());
        self.normalize();
    }

    /// Restores the order and the limits. The spans that differ latest in their names are joined first.
    fn normalize(&mut self) {
        // The stable sort takes linear time for two sorted parts.
        self.hashes.sort();
        self.hashes.dedup();
        if self.hashes.len() > HASHES_MAX {
            self.hashes.clear();
        }
        self.hashes.shrink_to_fit();
        self.spans.sort();
        self.spans.dedup_by(|[first, last], [_, end]| {
            let overlaps = first <= end;
            if overlaps && last > end {
                mem::swap(last, end);
            }
            overlaps
        });
        if self.spans.len() <= SPANS_MAX {
            return;
        }
        let mut cuts = Vec::from_iter(1..self.spans.len());
        cuts.sort_by_cached_key(|&at| {
            let bytes = self.spans[at - 1][1].bytes().zip(self.spans[at][0].bytes());
            bytes.take_while(|(before, after)| before == after).count()
        });
        cuts.truncate(SPANS_MAX - 1);
        cuts.extend([0, self.spans.len()]);
        cuts.sort_unstable();
        let span =
            |cut: &[usize]| [self.spans[cut[0]][0].clone(), self.spans[cut[1] - 1][1].clone()];
        self.spans = cuts.windows(2).map(span).collect();
    }

    /// Appends its fields. Each hash is stored as its distance from the one before it.
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        for span in &self.spans {
            put_with(out, SPAN, |out| span.iter().for_each(|it| put_bytes(out, it.as_bytes())));
        }
        if !self.hashes.is_empty() {
            let steps = self.hashes.iter().scan(0, |last, &it| Some(it - mem::replace(last, it)));
            put_list(out, HASHES, steps.map(u64::from));
        }
    }

    pub(crate) fn take(mut reader: Reader) -> Result<Self, Malformed> {
        let mut filter = Self::default();
        while !reader.is_empty() {
            match reader.field()? {
                Field::Bytes(SPAN, mut span) => {
                    let [first, last] = [take_topic(&mut span)?, take_topic(&mut span)?];
                    if first > last || filter.spans.len() == SPANS_MAX {
                        return Err(Malformed);
                    }
                    filter.spans.push([first, last]);
                }
                Field::Bytes(HASHES, mut steps) => {
                    let mut last = 0_u32;
                    while !steps.is_empty() {
                        last = last.wrapping_add(steps.number()? as u32);
                        filter.hashes.push(last);
                    }
                }
                _ => {}
            }
        }
        filter.normalize();
        Ok(filter)
    }
}

impl FromIterator<Arc<str>> for TopicFilter {
    fn from_iter<I: IntoIterator<Item = Arc<str>>>(topics: I) -> Self {
        let (hashes, spans) =
            topics.into_iter().map(|it| (short_hash(&it), [it.clone(), it])).unzip();
        let mut filter = Self { spans, hashes };
        filter.normalize();
        filter
    }
}

fn short_hash(topic: &str) -> u32 {
    hash(topic.as_bytes()) as u32
}

/// Reads a length, and a topic's name of that length.
pub(super) fn take_topic(reader: &mut Reader) -> Result<Arc<str>, Malformed> {
    let topic = Reader(reader.bytes()?).text()?;
    if topic.len() > TOPIC_BYTES_MAX { Err(Malformed) } else { Ok(topic.into()) }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn users(count: usize) -> TopicFilter {
        (0..count).map(|it| format!("user.{it}.typing").into()).chain(["audit".into()]).collect()
    }

    #[test]
    fn it_lacks_the_neighbors_of_its_topics() {
        let filter = users(5_000);
        assert!(!(0..5_000).any(|it| filter.may_have(&format!("user.{it}.orders"))));
        assert!(!filter.may_have_prefix(b"orders.") && filter.may_have_prefix(b"user."));
    }

    #[test]
    fn too_many_topics_leave_the_spans() {
        for counts in [[HASHES_MAX + 1, 1], [1, HASHES_MAX + 1]] {
            let [mut filter, other] = counts.map(users);
            filter.merge(&other);
            assert!(filter.hashes.is_empty() && filter.may_have("user.77.typing"));
            assert!(!filter.may_have("orders"));
        }
    }

    proptest! {
        #[test]
        fn a_filter_is_read_only_if_its_spans_are_few_and_run_forward(
            spans in vec(["[ab]", "[a-z]"], 0..=SPANS_MAX + 1),
        ) {
            let is_valid = spans.len() <= SPANS_MAX && spans.iter().all(|it| it.is_sorted());
            let (spans, mut out) = (spans.into_iter().map(|it| it.map(Arc::from)), Vec::new());
            TopicFilter { spans: spans.collect(), hashes: Vec::new() }.put(&mut out);
            prop_assert_eq!(TopicFilter::take(Reader(out.into())).is_ok(), is_valid);
        }

        #[test]
        fn merges_and_packets_keep_every_topic(parts in vec(vec("[abé.]{0,4}", 0..12), 1..4)) {
            let (mut merged, mut out) = (TopicFilter::default(), Vec::new());
            for part in &parts {
                merged.merge(&part.iter().map(|it| it.as_str().into()).collect());
            }
            merged.put(&mut out);
            let filter = TopicFilter::take(Reader(out.into())).unwrap();
            for topic in parts.concat() {
                prop_assert!(filter.may_have(&topic));
                prop_assert!((0..=topic.len()).all(|len| filter.may_have_prefix(&topic.as_bytes()[..len])));
            }
        }
    }
}
