//! Ranks the statements of a focus by how much they have to do with the failure.
//!
//! The ranking knows no typical mistakes. It follows the anchors back through the blocks, the calls, and the
//! variables that they depend on. Without an anchor, something is missing, so it starts from the decisions
//! that have kept code from running.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::focus::Focus;
use crate::testbed::observations::{Kind, Observations, Site, Statement};

/// The score of an anchor. In the second excerpt, an anchor without a fact only marks the place.
pub(super) const ANCHOR: i32 = 100;
const PLACE: i32 = 82;
/// The score of a statement that sets a variable of the other excerpt, and of a decision by the node's state.
const SHARED: i32 = 94;
const DECISION: i32 = 90;
/// The score of a statement that changes the node's state, or sends a message.
const CHANGE: i32 = 76;
/// A statement scores this much less than one that depends on it.
const STEP: i32 = 4;
/// A narrow focus shows nothing below this score.
pub(super) const RELATED: i32 = 78;
/// The score of any other statement that has run, and of one that logs.
const RAN: i32 = 60;
const LOGS: i32 = 30;
/// A statement scores this much less for each call between its function and the one that does the work.
const CALL: i32 = 14;
/// A statement that hasn't run scores this much less than the decision that has skipped it, or than the skipped
/// statement before it.
const SKIPPED: i32 = 9;
/// A handler with so few statements is shown as a whole, so that the reader also sees what it lacks.
const SHORT: usize = 5;
/// A recursive function is its own caller.
const DEPTH_MAX: usize = 12;

/// The statements that have run in a focus.
pub(super) struct Work<'a> {
    focus: &'a Focus<'a>,
    seen: &'a Observations,
    pub(super) ran: BTreeSet<Site>,
    /// Those that set the span apart: without the lines that read, dispatch, and print any message.
    own: Vec<(Site, &'a Statement)>,
    /// The errors that the statements have raised.
    pub(super) errors: BTreeMap<Site, &'a str>,
}

/// The amount of work in a focus.
pub(in crate::check) fn size(focus: &Focus<'_>) -> usize {
    Work::of(focus).own.len()
}

/// Whether a focus is worth an excerpt beside the first one.
pub(super) fn adds_to(focus: &Focus<'_>, first: &Focus<'_>) -> bool {
    let (work, first) = (Work::of(focus), Work::of(first));
    let is_new = |site: &Site| !first.ran.contains(site);
    if focus.is_optional {
        let read = first.state_read();
        let is_read = |it: &Statement| it.writes.iter().any(|it| read.contains(it.as_str()));
        return work.own.iter().any(|(site, it)| is_new(site) && is_read(it));
    }
    match focus.anchors.is_empty() {
        true => work.own.iter().any(|it| is_new(&it.0) && !work.seen.is_dispatch(it.0)),
        false => work.anchors().any(|it| is_new(&it)),
    }
}

impl<'a> Work<'a> {
    pub(super) fn of(focus: &'a Focus<'a>) -> Self {
        let seen = focus.viewer.seen;
        let (mut ran, mut errors) = (BTreeSet::new(), BTreeMap::new());
        let mut all = Vec::new();
        for (site, error) in &focus.span.lines {
            let Some((head, statement)) = seen.statement(*site) else { continue };
            errors.extend(error.as_deref().filter(|_| !focus.is_crash).map(|it| (head, it)));
            if ran.insert(head) {
                all.push((head, statement));
            }
            ran.extend(seen.parent(head).filter(|&it| kind(seen, it) == Some(Kind::Label)));
        }
        let mut work = Self { focus, seen, ran, own: Vec::new(), errors };
        let anchors: Vec<Site> = work.anchors().collect();
        let mut own = all.clone();
        own.retain(|&(site, statement)| {
            let is_plumbing = seen.is_common(site)
                || work.is_for_other_type(site)
                || statement.kind == Kind::Definition;
            !is_plumbing || anchors.contains(&site) || work.errors.contains_key(&site)
        });
        // Without a handler, the tests for other types show which types the node knows.
        work.own = if own.is_empty() { all } else { own };
        work
    }

    pub(super) fn anchors(&self) -> impl Iterator<Item = Site> {
        self.focus.anchors.iter().filter_map(|it| Some(self.seen.statement(it.0)?.0))
    }

    pub(super) fn state_read(&self) -> BTreeSet<&'a str> {
        self.state(|it| self.reads(it).0)
    }

    pub(super) fn state_written(&self) -> BTreeSet<&'a str> {
        self.state(|it| &it.writes)
    }

    /// The variables that outlive a call, apart from those that only hold the current input.
    fn state(&self, field: impl Fn(&'a Statement) -> &'a [String]) -> BTreeSet<&'a str> {
        let deciding = self.own.iter().filter(|it| self.decides(it.0, it.1));
        let statements =
            self.own.iter().map(|it| it.1).chain(deciding.flat_map(|it| self.skipped_block(it.0)));
        let names =
            statements.flat_map(|it| field(it).iter().filter(|name| it.state.contains(name)));
        let mut names: BTreeSet<&str> = names.map(String::as_str).collect();
        for site in self.ran.iter().filter(|&&it| self.seen.is_common(it)) {
            let written = self.seen.statement(*site).into_iter().flat_map(|it| &it.1.writes);
            written.for_each(|it| _ = names.remove(it.as_str()));
        }
        names
    }

    /// Whether a statement tests for another type of message than that of the input.
    pub(super) fn is_for_other_type(&self, site: Site) -> bool {
        let is_taken = || {
            let kind = self.focus.span.kind.as_ref();
            self.seen.statement(site).is_some_and(|it| it.1.texts.iter().any(|it| Some(it) == kind))
                || self.block(site).any(|it| self.ran.contains(&it))
        };
        self.seen.is_dispatch(site) && !is_taken()
    }

    fn block(&self, head: Site) -> impl Iterator<Item = Site> {
        let statements = self.seen.statements(head).map(|it| it.0);
        statements.filter(move |&it| it > head && self.seen.parent(it) == Some(head))
    }

    fn skipped_block(&self, head: Site) -> impl Iterator<Item = &'a Statement> {
        self.block(head).filter_map(|it| Some(self.seen.statement(it)?.1))
    }

    /// Whether a statement has kept other code from running.
    fn decides(&self, site: Site, statement: &Statement) -> bool {
        let parent = self.seen.parent(site).and_then(|it| kind(self.seen, it));
        match statement.kind {
            Kind::Test | Kind::Loop => {
                !self.seen.is_dispatch(site) && !self.block(site).any(|it| self.ran.contains(&it))
            }
            Kind::Jump => matches!(parent, Some(Kind::Test | Kind::Loop | Kind::Label)),
            Kind::Definition | Kind::Frame | Kind::Label | Kind::Plain => false,
        }
    }

    /// The statement that has called the function of another.
    pub(super) fn caller(&self, site: Site) -> Option<Site> {
        Some(self.seen.statement(self.seen.caller(self.focus.span, site)?)?.0)
    }

    fn is_sending_loop(&self, head: Site, statement: &Statement) -> bool {
        let is_inside = |site| {
            std::iter::successors(Some(site), |&it| self.seen.parent(it)).any(|it| it == head)
        };
        statement.kind == Kind::Loop
            && self.ran.iter().any(|&it| self.seen.sends(it) && is_inside(it))
    }

    /// The number of calls between the span's first function and a statement.
    fn depth(&self, site: Site) -> i32 {
        std::iter::successors(self.caller(site), |&it| self.caller(it)).take(DEPTH_MAX).count()
            as i32
    }

    /// A score for each statement that is worth showing. `shared` are the variables of the other excerpt.
    pub(super) fn scores(&self, shared: &BTreeSet<&str>, is_first: bool) -> BTreeMap<Site, i32> {
        let is_wide = !self.focus.is_narrow;
        let has_fact = self.focus.anchors.iter().any(|it| it.1.is_some());
        let anchor = if is_first || has_fact || !is_wide { ANCHOR } else { PLACE };
        // Of a traceback, only the innermost frame is followed to its causes.
        let followed = self.anchors().take(if self.focus.is_crash { 1 } else { usize::MAX });
        let mut open: VecDeque<(Site, i32)> = followed.map(|it| (it, anchor)).collect();
        let is_shared =
            |name: &String| shared.contains(name.as_str()) && (is_wide || self.focus.is_optional);
        let changes_state = |it: &Statement| it.writes.iter().any(|name| it.state.contains(name));
        // The outermost function that changes the node's state does the work. The others dispatch, or help.
        let home =
            self.own.iter().filter(|it| changes_state(it.1)).map(|it| self.depth(it.0)).min();
        for &(site, statement) in &self.own {
            let decides = is_wide && self.decides(site, statement);
            let reads = self.reads(statement).0;
            let distance = CALL * home.map_or(0, |it| (self.depth(site) - it).abs().min(1));
            let sets_shared = |it: &Statement| it.writes.iter().any(is_shared);
            let score = match () {
                () if self.errors.contains_key(&site) => ANCHOR - 1,
                () if sets_shared(statement) => SHARED,
                () if decides && self.skipped_block(site).any(sets_shared) => SHARED,
                () if decides && reads.iter().any(|it| statement.state.contains(it)) => DECISION,
                () if logs(statement) => LOGS,
                () if !is_wide || self.seen.is_dispatch(site) => RAN,
                // If a message is missing, the loop over its receivers has left one out.
                () if is_first
                    && self.focus.anchors.is_empty()
                    && self.is_sending_loop(site, statement) =>
                {
                    SHARED
                }
                () if self.own.len() <= SHORT => DECISION - STEP,
                () if decides && is_first && self.focus.anchors.is_empty() => {
                    DECISION - STEP - distance
                }
                () if reads.iter().any(is_shared) => SHARED - 3 * STEP - distance,
                () if changes_state(statement) => CHANGE,
                () if decides => CHANGE - distance,
                () if self.seen.sends(site) => CHANGE - STEP - distance,
                () => RAN + STEP - distance,
            };
            open.push_back((site, score));
        }
        let mut scores = BTreeMap::new();
        while let Some((site, score)) = open.pop_front() {
            if scores.get(&site).is_none_or(|&it| it < score) {
                scores.insert(site, score);
                if score > RAN + STEP {
                    open.extend(self.causes(site).map(|(it, steps)| (it, score - steps * STEP)));
                }
            }
        }
        // The calls that have led to a fact say why its line has run at all.
        for site in self.anchors().filter(|_| has_fact && is_wide) {
            for call in
                std::iter::successors(self.caller(site), |&it| self.caller(it)).take(DEPTH_MAX)
            {
                scores.entry(call).and_modify(|it| *it = (ANCHOR - 2).max(*it));
            }
        }
        scores.extend(self.anchors().map(|it| (it, anchor)));
        if is_wide {
            self.add_skipped(&mut scores);
        }
        scores
    }

    /// The names that a statement reads, and whether its calls count. If the statement builds the field that
    /// the failure is about, its other fields play no part.
    pub(super) fn reads(&self, statement: &'a Statement) -> (&'a [String], bool) {
        let field = statement.fields.iter().find(|it| Some(&it.0) == self.focus.field.as_ref());
        field.map_or((&statement.reads, true), |(_, reads, has_call)| (reads, *has_call))
    }

    /// The statements that another depends on, each with its distance.
    fn causes(&self, site: Site) -> impl Iterator<Item = (Site, i32)> {
        let statement = self.seen.statement(site).map(|it| it.1);
        let (reads, has_call) = statement.map_or((&[][..], true), |it| self.reads(it));
        let (parent, caller) = (self.seen.parent(site), self.caller(site));
        let before = self.seen.branch_before(site).or_else(|| self.seen.branch_before(parent?));
        let sets = move |(other, it): &(Site, &Statement), name: &String| {
            it.writes.contains(name)
                && (it.state.contains(name) || self.caller(*other) == caller && *other < site)
        };
        let reads_argument = reads.iter().any(|name| {
            statement.is_some_and(|it| !it.state.contains(name))
                && !self.own.iter().any(|it| sets(it, name))
        });
        let is_called = move |other: Site| has_call && self.caller(other) == Some(site);
        let has_result = self.own.iter().any(|it| is_called(it.0) && it.1.kind == Kind::Jump);
        self.own.iter().filter_map(move |entry @ &(other, statement)| {
            let steps = match () {
                () if other == site || self.seen.is_dispatch(other) || logs(statement) => {
                    return None;
                }
                () if is_called(other) && statement.kind == Kind::Jump => 0,
                // `count = 0` says little.
                () if reads.iter().any(|it| sets(entry, it)) => {
                    if statement.reads.is_empty() && statement.state.is_empty() { 4 } else { 1 }
                }
                () if [parent, before].contains(&Some(other)) && statement.kind != Kind::Frame => 3,
                () if Some(other) == caller => {
                    if reads_argument {
                        3
                    } else {
                        5
                    }
                }
                () if is_called(other) => {
                    if has_result {
                        3
                    } else {
                        6
                    }
                }
                () => return None,
            };
            Some((other, steps))
        })
    }

    /// Adds the statements that a decision has skipped: the block of a test, the other branches, and the rest of
    /// a function after a jump. Each scores less than the one before.
    fn add_skipped(&self, scores: &mut BTreeMap<Site, i32>) {
        let seen = self.seen;
        for &(site, statement) in self.own.iter().filter(|it| !seen.is_dispatch(it.0)) {
            let enclosing = |it| std::iter::successors(seen.parent(it), |&it| seen.parent(it));
            let is_scope = |&it: &Site| {
                let kind = kind(seen, it);
                kind == Some(Kind::Definition)
                    || seen.is_dispatch(it)
                    || kind == Some(Kind::Loop) && !seen.text(site).contains("return")
            };
            let is_exit = statement.kind == Kind::Jump || self.errors.contains_key(&site);
            let scope = enclosing(site).find(is_scope).filter(|_| is_exit);
            let is_branch = |it: Site| it == site || seen.branch_before(it) == Some(site);
            let is_skipped = |&it: &Site| {
                it > site
                    && !self.ran.contains(&it)
                    && !self.is_for_other_type(it)
                    && !enclosing(it).any(|it| self.is_for_other_type(it) && Some(it) > scope)
                    && (is_branch(it) || enclosing(it).any(|it| is_branch(it) || Some(it) == scope))
            };
            let mut score = scores[&site].min(DECISION)
                - if self.decides(site, statement) { SKIPPED } else { 3 * SKIPPED };
            for other in seen.statements(site).map(|it| it.0).filter(is_skipped) {
                scores.entry(other).and_modify(|it| *it = score.max(*it)).or_insert(score);
                score -= SKIPPED;
            }
        }
    }
}

fn logs(statement: &Statement) -> bool {
    statement.reads.iter().any(|it| it == "stderr")
}

pub(super) fn kind(seen: &Observations, site: Site) -> Option<Kind> {
    seen.statement(site).map(|it| it.1.kind)
}
