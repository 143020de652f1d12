//! A subscriber that checks each item against the rules in [the parent module](super).

use std::collections::BTreeSet;

use gossiper_core::{NodeId, RumorId};

use super::super::take;
use super::Mix;
use super::nodes::{Blame, Fate, Node};
use super::publishers::Publishers;
use crate::format::bookmark::{Bookmark, NAMED_MAX};
use crate::log::{Begin, Cursor, Step, Yield};
use crate::model::guard::Guard;
use crate::model::numbers::Position;
use crate::model::progress::Progress;
use crate::model::random::Random;
use crate::model::ranges::stream_of;
use crate::model::selection::Selection;
use crate::model::sleep::Sleep;

const PATTERNS: [&str; 7] = ["a.0", "b.1", "a.*", ">", "a.0 b.1", "*.2 b.*", "a.0 a.>"];

/// The node that a subscriber uses, and the parts of the run that the rules need.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) mix: &'a Mix,
    pub(super) publishers: &'a Publishers,
    pub(super) node: &'a Node,
    pub(super) number: usize,
}

pub(super) struct Subscriber {
    pub(super) patterns: &'static str,
    selection: Selection,
    /// Whether each topic is selected.
    topics: Vec<bool>,
    pub(super) node: usize,
    cursor: Cursor,
    /// Where the history ends, until the cursor says that it is over.
    history_end: Option<Position>,
    live_after: Position,
    waiting: Option<Sleep>,
    /// The bookmarks at which it has resumed.
    bookmarks: Vec<Bookmark>,
    has_moved: bool,
    /// Covers the messages that it has got, and the losses that it has passed at the end of any log.
    passed: Progress,
    /// The same when it last resumed.
    brought: Progress,
    /// The publishers of which this node knew nothing when the subscriber came to it.
    strangers: BTreeSet<NodeId>,
    got: BTreeSet<usize>,
    /// The messages that were skipped when it got a notice. It must still get them where they are.
    delayed: BTreeSet<usize>,
    /// The messages that were gone when it got a notice.
    forgiven: BTreeSet<usize>,
    /// The messages that were gone when it last read to the end of this node's log.
    settled: BTreeSet<usize>,
    /// The messages that lay in front of a discarded one when this cursor gave a notice. The notice also stands for their loss.
    warned: Vec<usize>,
}

impl Subscriber {
    pub(super) fn new(place: Place<'_>, is_from_start: bool, random: &mut Random) -> Self {
        let (log, patterns) = (place.node.log(), random.pick(&PATTERNS));
        let selection =
            Selection::parse(&Vec::from_iter(patterns.split(' ').map(Into::into))).unwrap();
        let begin = if is_from_start { Begin::Start } else { Begin::Now };
        let (got, delayed, forgiven, settled) = Default::default();
        let mut new = Self {
            patterns,
            topics: place.publishers.topics.iter().map(|it| selection.has(it)).collect(),
            cursor: Cursor::new(log.clone(), selection.clone(), begin),
            selection,
            node: place.number,
            history_end: Some(log.end().1),
            live_after: Position::START,
            waiting: None,
            bookmarks: Vec::new(),
            has_moved: false,
            passed: Progress::default(),
            brought: Progress::default(),
            strangers: BTreeSet::new(),
            got,
            delayed,
            forgiven,
            settled,
            warned: Vec::new(),
        };
        if !is_from_start {
            // A host sends such a subscriber its first position.
            new.bookmark();
            let is_kept = |&at: &usize| matches!(place.node.fates[at], Fate::Kept(_));
            new.got = new.wanted(place).filter(is_kept).collect();
            new.excuse(place);
            new.settle(place);
        }
        new
    }

    fn wants(&self, at: usize, place: Place<'_>) -> bool {
        let message = &place.publishers.all[at];
        self.topics[message.topic] && !message.is_removal
    }

    fn wanted(&self, place: Place<'_>) -> impl Iterator<Item = usize> {
        (0..place.publishers.all.len()).filter(move |&at| self.wants(at, place))
    }

    pub(super) fn bookmark(&mut self) -> Bookmark {
        let bookmark = self.cursor.bookmark();
        assert_eq!(bookmark.to_string().parse().as_ref(), Ok(&bookmark));
        bookmark
    }

    /// Whether a bookmark can say that this message was read. It never passes a gap, and names only so many publishers.
    fn is_named(&self, at: usize, Place { publishers, mix, .. }: Place<'_>) -> bool {
        let message = &publishers.all[at];
        let mut earlier = publishers.of(message.id.origin).take_while(|&it| it <= at);
        mix.publishers as usize <= NAMED_MAX
            && !message.is_forgotten
            && !earlier.any(|it| publishers.all[it].is_skipped)
    }

    /// Resumes with the bookmark alone, or as a reader does: with several bookmarks, or after an acknowledgement.
    pub(super) fn resume(&mut self, mut bookmark: Bookmark, place: Place<'_>, random: &mut Random) {
        let open = |begin| Cursor::new(place.node.log().clone(), self.selection.clone(), begin);
        let earlier = self.bookmarks.get(random.index(4)).cloned();
        self.cursor = match earlier {
            Some(earlier) if random.chance(3) => {
                let mut reader = open(Begin::AfterAll(vec![earlier]));
                reader.acknowledge(&bookmark).expect("each node can use a bookmark");
                bookmark = reader.bookmark_in_full();
                open(Begin::AfterAll(vec![bookmark.clone()]))
            }
            Some(earlier) if random.chance(2) => {
                open(Begin::AfterAll(vec![earlier, bookmark.clone()]))
            }
            _ => open(Begin::After(bookmark.clone())),
        };
        self.cursor.limit_reads(random.pick(&[1, 1_000, usize::MAX]));
        self.bookmarks.insert(0, bookmark);
        self.passed.merge(&self.got.iter().map(|&at| place.publishers.all[at].id).collect());
        self.brought = self.passed.clone();
        if self.node != place.number {
            (self.has_moved, self.settled) = (true, BTreeSet::new());
            let origins = self.brought.ids().iter().map(|id| id.origin);
            self.strangers =
                origins.filter(|&it| !has_heard(place, |id| id.origin == it)).collect();
        }
        (self.node, self.waiting, self.warned) = (place.number, None, Vec::new());
        (self.history_end, self.live_after) = (Some(place.node.log().end().1), Position::START);
    }

    /// Reads up to `max` items. `has_resumed` says that the log is as it was when the cursor began.
    pub(super) fn read(&mut self, max: usize, has_resumed: bool, place: Place<'_>) {
        self.excuse_retired(place);
        self.forgiven
            .extend(self.warned.iter().filter(|&&at| place.node.fates[at] == Fate::Discarded));
        let is_asleep = self.waiting.take().is_some_and(|mut it| it.lasts());
        let (log, mut count, mut guard) = (place.node.log(), 0, Guard::default());
        while count < max {
            guard.step();
            match self.cursor.step() {
                Step::Yield(next) => {
                    assert!(!is_asleep, "nothing has woken the subscriber for {next:?}");
                    self.check(next, has_resumed, place);
                    count += 1;
                }
                Step::Load(found) => self.cursor.loaded(log.load_all(found).unwrap()),
                Step::Wait(news) => {
                    self.waiting = Some(Sleep::until(news));
                    return self.check_end(place);
                }
                Step::Closed => panic!("the log is open"),
            }
        }
    }

    fn check(&mut self, next: Yield, has_resumed: bool, place: Place<'_>) {
        match next {
            Yield::Message(position, stored) => {
                assert!(self.history_end.is_none_or(|end| position <= end), "`Live` is late");
                assert!(position > self.live_after, "`Live` was early");
                let at = place.publishers.indexes[&stored.id];
                assert_eq!(stored.record, place.publishers.all[at].record);
                println!("it gets message {at} at {position}");
                self.check_message(at, place);
            }
            Yield::Truncated(upto) => {
                println!("it gets a notice at {upto}");
                // A position and the progress from another node don't add up for messages that are discarded later.
                let is_exact = !place.mix.has_forks && (has_resumed || !self.has_moved);
                assert!(!is_exact || self.may_have_missed(place), "a notice has no reason");
                self.excuse(place);
                let last = place.node.log().lock().topics.discards.last;
                let is_before =
                    |&at: &usize| matches!(place.node.fates[at], Fate::Kept(it) if it < last);
                self.warned = self.wanted(place).filter(is_before).collect();
            }
            Yield::Live => self.live_after = self.history_end.take().expect("`Live` comes once"),
            other => panic!("a subscriber gets {other:?}"),
        }
    }

    fn check_message(&mut self, at: usize, place: Place<'_>) {
        let Place { publishers, mix, .. } = place;
        let message = &publishers.all[at];
        assert!(self.wants(at, place), "message {at} isn't selected");
        let is_fine = self.got.insert(at) || self.has_moved && !self.is_named(at, place);
        assert!(is_fine, "message {at} comes again");
        let mut earlier = publishers.of(message.id.origin).take_while(|&it| it < at);
        let omitted = earlier.find(|&it| {
            self.wants(it, place) && !publishers.all[it].is_forgotten && !self.knows_of(it)
        });
        let is_in_order = omitted.is_none() || mix.is_stormy || message.is_forgotten;
        assert!(is_in_order, "message {at} overtakes {omitted:?} without a notice");
    }

    fn knows_of(&self, at: usize) -> bool {
        self.got.contains(&at) || self.forgiven.contains(&at) || self.delayed.contains(&at)
    }

    /// A notice explains the messages that the node can't deliver in their turn.
    fn excuse(&mut self, place: Place<'_>) {
        self.delayed.extend(&place.node.skipped);
        for (at, fate) in place.node.fates.iter().enumerate() {
            if is_gone(*fate) || place.publishers.all[at].is_forgotten {
                self.forgiven.insert(at);
            }
        }
    }

    /// A permanent notice that names no topic ends with the retention of the selected topics. The subscriber may have read the
    /// discarded messages at another node, and then gets no notice at all.
    fn excuse_retired(&mut self, place: Place<'_>) {
        if self.has_moved && self.has_lost_any(place) {
            let unnamed = place.node.blames.iter().filter(|it| *it.1 == Blame::AnyTopic);
            self.forgiven
                .extend(unnamed.map(|it| it.0).filter(|&&at| is_gone(place.node.fates[at])));
        }
    }

    fn may_have_missed(&self, place: Place<'_>) -> bool {
        let Place { publishers, node, .. } = place;
        publishers.all.iter().enumerate().any(|(at, message)| {
            let is_selected = self.topics[message.topic];
            let is_concerned = match (node.fates[at], node.blames.get(&at)) {
                (Fate::Skipped, _) => return true,
                (_, Some(Blame::AnyTopic)) => true,
                (Fate::Discarded, _) | (_, Some(Blame::OwnTopic)) => is_selected,
                _ => false,
            };
            is_concerned
                && match self.has_moved {
                    true => !self.has_brought(message.id, place) || !self.is_named(at, place),
                    false if is_dateless(at, place) && !self.is_named(at, place) => true,
                    false => !self.got.contains(&at) && !self.settled.contains(&at),
                }
        })
    }

    /// Whether the node can tell that the subscriber is past a message. A later stream may hide a fork, and the node asks its
    /// peers about that only if it knows the publisher when the subscriber comes.
    fn has_brought(&self, id: RumorId, place: Place<'_>) -> bool {
        self.brought.last_of(id.origin).is_some_and(|last| {
            let is_in_doubt = self.strangers.contains(&id.origin)
                && !has_heard(place, |it| {
                    it.origin == id.origin && stream_of(it) >= stream_of(last)
                });
            id <= last && !is_in_doubt
        })
    }

    fn settle(&mut self, place: Place<'_>) {
        self.settled
            .extend((0..place.node.fates.len()).filter(|&at| is_gone(place.node.fates[at])));
        let mut waiting = BTreeSet::new();
        for (at, message) in place.publishers.all.iter().enumerate() {
            if matches!(place.node.fates[at], Fate::Missing | Fate::Skipped | Fate::Hidden) {
                waiting.insert(message.id.origin);
            } else if self.has_lasting_notice(at, place) && !waiting.contains(&message.id.origin) {
                self.passed.advance(message.id);
            }
        }
    }

    /// Whether the node tells each new subscriber that this message is gone. Retention can end a notice that names no topic.
    fn has_lasting_notice(&self, at: usize, place: Place<'_>) -> bool {
        self.wants(at, place)
            && match place.node.fates[at] {
                Fate::GivenUp => {
                    place.node.blames[&at] == Blame::OwnTopic || !self.has_lost_any(place)
                }
                fate => fate == Fate::Discarded,
            }
    }

    /// Whether the node has discarded messages of the selected topics, or has removed one of these topics.
    fn has_lost_any(&self, Place { publishers, node, .. }: Place<'_>) -> bool {
        node.fates.iter().zip(&publishers.all).any(|(fate, message)| {
            let has_removed = message.is_removal && matches!(fate, Fate::Kept(_));
            self.topics[message.topic] && (*fate == Fate::Discarded || has_removed)
        })
    }

    fn check_end(&mut self, place: Place<'_>) {
        assert_eq!(self.history_end, None, "the subscriber waits without `Live`");
        for at in self.wanted(place) {
            let fate = place.node.fates[at];
            let is_fine = match fate {
                Fate::Missing | Fate::Hidden => true,
                _ if place.publishers.all[at].is_forgotten && self.cursor.has_doubt() => true,
                Fate::Skipped => self.knows_of(at),
                _ => self.got.contains(&at) || self.forgiven.contains(&at),
            };
            assert!(is_fine, "the subscriber misses message {at}, which is {fate:?}");
        }
        self.settle(place);
    }

    /// The lag counts the messages that are to come. The position alone finds them, unless the cursor is ahead of it.
    pub(super) fn check_outlook(&mut self, place: Place<'_>) {
        let log = place.node.log();
        let rest =
            |mut cursor| Vec::from_iter(take(log, &mut cursor, usize::MAX).into_iter().flatten());
        let open = |at| Cursor::new(log.clone(), self.selection.clone(), Begin::After(at));
        let bookmark = self.cursor.bookmark();
        let expected = rest(open(bookmark.clone()));
        // Silent messages count, too.
        if !place.mix.has_removals {
            assert_eq!(open(bookmark.clone()).behind(100_000), expected.len(), "the lag");
        }
        if !self.cursor.is_ahead() && log.knows(bookmark.epoch, bookmark.position) {
            assert_eq!(rest(open(Bookmark { read: None, ..bookmark })), expected, "the position");
        }
    }
}

/// Whether the node may only know that this message came before a removal of its topic, as after a restart.
fn is_dateless(at: usize, Place { publishers, node, .. }: Place<'_>) -> bool {
    let mut later = node.fates.iter().zip(&publishers.all).skip(at);
    let topic = publishers.all[at].topic;
    node.has_restarted
        && later
            .any(|(fate, it)| it.is_removal && it.topic == topic && matches!(fate, Fate::Kept(_)))
}

/// Whether the node has got or missed one of these messages.
fn has_heard(place: Place<'_>, is_meant: impl Fn(RumorId) -> bool) -> bool {
    let mut all = place.node.fates.iter().zip(&place.publishers.all);
    all.any(|(&fate, message)| fate != Fate::Missing && is_meant(message.id))
}

fn is_gone(fate: Fate) -> bool {
    matches!(fate, Fate::Discarded | Fate::GivenUp)
}
