//! Reduces a failing scenario to a small one that fails in the same way, as
//! the lab's `swarm::shrink` does.

use super::guarantee::{Breach, Outcome};
use super::run::play;
use super::scenario::{Keep, Kind, Scenario, Sequel, What};

/// Each function makes a scenario simpler, and returns whether it changed anything.
const SIMPLER: [fn(&mut Scenario) -> bool; 17] = [
    |it| replace(&mut it.zones, Vec::new()),
    |it| replace(&mut it.clock_ppm, Vec::new()),
    |it| replace(&mut it.memory, Vec::new()),
    |it| replace(&mut it.reorder_limit, None),
    |it| replace(&mut it.sends_copies, false),
    |it| replace(&mut it.shares_topic, false),
    |it| replace(&mut it.value_bytes, 0),
    |it| replace(&mut it.joins_all, false),
    |it| replace(&mut it.joins_later, false),
    |it| replace(&mut it.near_limits, false),
    |it| keep_topics(it, it.topics.len() / 2),
    |it| it.topics.pop().is_some(),
    |it| replace(&mut it.bandwidth_kbit, None),
    |it| replace(&mut it.links, Vec::new()),
    |it| replace(&mut it.latency_ms, 1),
    |it| replace(&mut it.disk_ms, 0),
    |it| {
        let last = it.publishes.last().map_or(0, |publish| publish.at_ms);
        let last = last.max(it.incidents.last().map_or(0, |incident| incident.at_ms));
        let last = last.max(it.acts.last().map_or(0, |act| act.at_ms));
        last + 1 < it.calm_at_ms && replace(&mut it.calm_at_ms, last + 1)
    },
];

/// Reduces a scenario that breaks a promise, with a limited number of runs. Returns the smallest one
/// that still does, how, and the number of runs.
#[must_use]
pub fn shrink(scenario: Scenario, breach: Breach, plays_max: u64) -> (Scenario, Breach, u64) {
    shrink_with(play, scenario, breach, plays_max)
}

pub(crate) fn shrink_with(
    play: fn(&Scenario) -> Outcome,
    scenario: Scenario,
    breach: Breach,
    plays_max: u64,
) -> (Scenario, Breach, u64) {
    let mut smaller = Shrinking { play, best: scenario, breach, plays: 0, plays_max };
    while smaller.pass() && smaller.plays < plays_max {}
    (smaller.best, smaller.breach, smaller.plays)
}

struct Shrinking {
    play: fn(&Scenario) -> Outcome,
    best: Scenario,
    breach: Breach,
    plays: u64,
    plays_max: u64,
}

impl Shrinking {
    /// Tries everything once. Returns whether it could remove anything.
    fn pass(&mut self) -> bool {
        let mut did = self.pass_list(
            |it| it.incidents.len(),
            |it, from, to| {
                it.incidents.drain(from..to);
            },
        );
        did |= self.pass_list(
            |it| it.publishes.len(),
            |it, from, to| {
                it.publishes.drain(from..to);
            },
        );
        did |= self.pass_list(
            |it| it.acts.len(),
            |it, from, to| {
                it.acts.drain(from..to);
            },
        );
        for at in (0..self.best.sequels.len()).rev() {
            if at >= self.best.sequels.len() {
                continue;
            }
            did |= self.attempt(|it| {
                let Sequel { machine, what } = it.sequels.remove(at);
                !matches!(what, What::Join | What::Intrude) || remove_machine(it, machine)
            });
        }
        for at in (0..self.best.machines.len()).rev() {
            did |= self.attempt(|it| remove_machine(it, at))
                || self.attempt(|it| replace(&mut it.machines[at], Kind::Plain));
        }
        for at in 0..self.best.topics.len().min(10) {
            did |= self.attempt(|it| replace(&mut it.topics[at], Keep::Forever));
        }
        for at in 0..self.best.incidents.len() {
            did |= self.attempt(|it| replace(&mut it.incidents[at].for_ms, 0));
        }
        for at in 0..self.best.publishes.len() {
            let half = self.best.publishes[at].count.div_ceil(2);
            did |= self.attempt(|it| replace(&mut it.publishes[at].count, half));
            did |= self.attempt(|it| replace(&mut it.publishes[at].bytes, 8));
            did |= self.attempt(|it| replace(&mut it.publishes[at].asks, false));
        }
        for at in 0..self.best.acts.len() {
            did |= self.attempt(|it| {
                let count = it.acts[at].does.count_mut();
                count.is_some_and(|count| replace(count, count.div_ceil(2)))
            });
        }
        SIMPLER.into_iter().fold(did, |did, simpler| self.attempt(simpler) || did)
    }

    /// Removes sections of a list: first halves, at last single items.
    fn pass_list(
        &mut self,
        len: fn(&Scenario) -> usize,
        remove: fn(&mut Scenario, usize, usize),
    ) -> bool {
        let (mut did, mut section) = (false, len(&self.best).div_ceil(2).max(1));
        loop {
            let mut from = 0;
            while from < len(&self.best) {
                let to = (from + section).min(len(&self.best));
                if self.attempt(|it| {
                    remove(it, from, to);
                    true
                }) {
                    did = true;
                } else {
                    from = to;
                }
            }
            if section == 1 {
                return did;
            }
            section = section.div_ceil(2);
        }
    }

    /// Keeps a change if the same promise is still broken.
    fn attempt(&mut self, change: impl Fn(&mut Scenario) -> bool) -> bool {
        let mut smaller = self.best.clone();
        if self.plays >= self.plays_max || !change(&mut smaller) || smaller.check().is_err() {
            return false;
        }
        if smaller.is_exotic() && !self.best.is_exotic() {
            return false;
        }
        self.plays += 1;
        let breach = (self.play)(&smaller).breaches.into_iter().next();
        let Some(breach) = breach.filter(|it| it.guarantee == self.breach.guarantee) else {
            return false;
        };
        (self.best, self.breach) = (smaller, breach);
        true
    }
}

fn replace<T: PartialEq>(place: &mut T, with: T) -> bool {
    let is_other = *place != with;
    *place = with;
    is_other
}

/// Removes the later topics with their messages.
fn keep_topics(it: &mut Scenario, count: usize) -> bool {
    it.topics.truncate(count);
    for publish in &mut it.publishes {
        let before = publish.topics.len();
        publish.topics.retain(|&topic| topic < count);
        publish.count = publish.count * publish.topics.len() / before;
    }
    it.publishes.retain(|publish| publish.count > 0);
    true
}

fn remove_machine(it: &mut Scenario, gone: usize) -> bool {
    let renumber = |machine: &mut usize| {
        let stays = *machine != gone;
        *machine -= usize::from(*machine > gone);
        stays
    };
    it.machines.remove(gone);
    if gone < it.clock_ppm.len() {
        it.clock_ppm.remove(gone);
    }
    if gone < it.sites.len() {
        it.sites.remove(gone);
    }
    if gone < it.memory.len() {
        it.memory.remove(gone);
    }
    if gone < it.zones.len() {
        it.zones.remove(gone);
    }
    if gone < it.links.len() {
        it.links.remove(gone);
    }
    it.bounds.among.retain_mut(renumber);
    it.publishes.retain_mut(|publish| renumber(&mut publish.machine));
    it.sequels.retain_mut(|sequel| renumber(&mut sequel.machine));
    it.acts.retain_mut(|act| renumber(&mut act.machine));
    it.incidents.retain_mut(|incident| match &mut incident.what {
        What::CopyOf(original) => renumber(original) && renumber(&mut incident.machine),
        _ => renumber(&mut incident.machine),
    });
    true
}
