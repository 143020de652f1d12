//! The programs that publish and subscribe. They run elsewhere, so they keep their positions
//! whatever happens to a machine.

use super::{Call, Run};
use crate::guarantee::Guarantee;
use crate::host::{Ending, Input, Item, Position, Report, Watcher, has_synced};
use crate::judge::place_of;
use crate::scenario::{Kind, Publish, What};

/// Follows a topic on a machine.
#[derive(Clone, Default)]
pub(super) struct Reader {
    /// The subscriber's position.
    position: Option<Position>,
    /// The judge has a subscription of its own, which is never behind.
    audited: Option<Position>,
    /// The offsets and numbers of the messages in the log.
    kept: Vec<(u64, usize)>,
}

impl Run<'_> {
    pub(super) fn publish(&mut self, publish: &Publish) {
        let &Publish { machine: place, bytes, count, .. } = publish;
        if self.world.player(place).is_none() || self.suffers(place, What::Pause) {
            return;
        }
        for (index, &topic) in publish.topics.iter().cycle().take(count).enumerate() {
            let (name, asks) = (self.sites[place].setup.name.clone(), publish.asks && index == 0);
            let number = self.judge.publish(place, name, topic, bytes as u64, asks);
            self.tell(place, format_args!("publishes message {number} in topic {topic}"));
            self.pass(place, Input::Publish { number, topic, bytes, asks });
        }
        self.pass(place, Input::Wakeup);
    }

    pub(super) fn on_report(&mut self, place: usize, report: Report) {
        if !self.sites[place].is_member {
            return;
        }
        match report {
            Report::Published { number, id } => self.judge.on_published(place, number, id),
            Report::Acted { number, ids, ending } => {
                self.judge.on_acted(place, number, &ids, ending);
                self.audit_acts(place);
                if ending == Ending::Succeeded {
                    self.plan(self.now() + 1, Call::Read { place, act: number });
                }
            }
            Report::Removing { act, stored } => self.judge.on_removing(place, act, &stored),
            Report::HandedOver { number, may_leave } => {
                self.on_handed_over(place, number, may_leave)
            }
            Report::Status { status, joins } => {
                self.judge.allow_reads(place, status.has_values);
                if !status.has_values {
                    self.sites[place].watcher = Watcher::default();
                }
                self.audit_acts(place);
                self.judge.on_status(place, status, joins);
            }
            Report::Failing(seconds) => self.judge.on_failing(place, seconds),
            Report::Impatient => self.judge.on_open_gap(place),
            Report::Members(members) => self.on_members(place, &members),
            Report::Limit(name) => self.judge.outcome.limits.add(name, 1),
            Report::GaveUp => self.judge.on_gave_up(place),
            Report::Cleared { .. } => {}
            Report::Notice => self.judge.on_lost_history(place),
            Report::Skipped => self.judge.on_skipped(place),
            Report::Reached { number, holder } => {
                let holder = place_of(&holder);
                let disk = self.has_disk(holder).then_some(&self.sites[holder].disk);
                let is_on_disk = || disk.is_none_or(|disk| has_synced(disk, number));
                self.judge.on_reached(place, number, holder, is_on_disk);
            }
            Report::Confirmed { key, version, holder } => {
                self.on_confirmed(place_of(&holder), key, version);
            }
            Report::Live { act, index } => {
                self.tell(place, format_args!("the tail yields message {index} of act {act}"));
                self.judge.on_live(place, act, index);
            }
            Report::Stored => {
                self.judge.nodes[place].stored_at = self.judge.now;
                self.audit_new(place);
                self.read(place);
            }
            Report::Removed { evicted } => {
                self.judge.nodes[place].reported_evictions = evicted;
                if self.audit_kept(place, Guarantee::Kept) < evicted {
                    self.judge.on_unseen_eviction(place);
                }
                self.judge.nodes[place].reported_evictions = 0;
                self.read(place);
            }
        }
    }

    fn on_members(&mut self, place: usize, members: &[(String, bool)]) {
        if let Some(machine) = self.world.player(place) {
            let up = machine.process.members().filter(|it| it.is_up);
            self.judge.check_dead(place, up.map(|it| it.member.name.as_str()));
        }
        let mut connected = members.iter().filter(|it| it.1);
        if connected.any(|(name, _)| self.suffers(place_of(name), What::Intrude)) {
            self.judge.check(Guarantee::Apart, false, || {
                format!("machine {place} is connected to a node with a foreign folder")
            });
        }
        self.judge.on_members(place, members);
    }

    fn on_handed_over(&mut self, place: usize, act: usize, may_leave: bool) {
        let (sites, scenario) = (&self.sites, self.scenario);
        // A node in memory has no disk on which the judge could find a hidden message.
        let is_on_disk = |other: usize, number| {
            scenario.machines[other] == Kind::InMemory || has_synced(&sites[other].disk, number)
        };
        self.judge.on_handed_over(place, act, may_leave, is_on_disk);
        if may_leave && self.judge.rehearsal != Some(act) {
            self.plan(self.now() + 1, Call::Leave(place));
        } else {
            self.stay(place);
        }
    }

    /// Lets the subscribers read what is new.
    pub(super) fn read(&mut self, place: usize) {
        if self.suffers(place, What::SlowReader) {
            return;
        }
        for topic in 0..self.scenario.topics.len() {
            let (Some(machine), site) = (self.world.player(place), &mut self.sites[place]) else {
                return;
            };
            let mut items = machine.process.read(topic, &mut site.readers[topic].position);
            if let Some(guarantee) = site.setup.sabotage {
                sabotage(guarantee, &mut items);
            }
            for item in items {
                self.tell(place, format_args!("topic {topic} yields {item:?}"));
                self.judge.on_read(place, topic, &item);
            }
        }
    }

    /// Shows the judge a whole log. A missing message breaks `guarantee`.
    pub(super) fn read_history(&mut self, place: usize, guarantee: Guarantee) {
        for reader in &mut self.sites[place].readers {
            *reader = Reader { position: reader.position, ..Reader::default() };
        }
        self.audit_new(place);
        self.audit_kept(place, guarantee);
    }

    fn audit_new(&mut self, place: usize) {
        self.audit_acts(place);
        let Some(machine) = self.world.player(place) else { return };
        self.judge.check_fills(place, |act, index| machine.process.shows_filled(act, index));
        for (topic, reader) in self.sites[place].readers.iter_mut().enumerate() {
            for item in machine.process.read(topic, &mut reader.audited) {
                if let Item::Message(message) = item
                    && self.judge.inspect(place, topic, &message)
                {
                    reader.kept.push((message.offset, message.number));
                    self.judge.on_visible(place, message.number);
                }
            }
        }
    }

    /// Returns how many messages have gone for lack of room.
    fn audit_kept(&mut self, place: usize, guarantee: Guarantee) -> usize {
        let Some(machine) = self.world.player(place) else { return 0 };
        let readers = &mut self.sites[place].readers;
        for (topic, reader) in readers.iter_mut().enumerate() {
            let offsets = machine.process.offsets(topic);
            reader.kept.retain(|(offset, _)| offsets.binary_search(offset).is_ok());
        }
        let kept = readers.iter().flat_map(|reader| &reader.kept).map(|&(_, number)| number);
        self.judge.on_kept(place, &kept.collect(), guarantee)
    }
}

/// For canaries: makes a subscription break a guarantee.
fn sabotage(guarantee: Guarantee, items: &mut Vec<Item>) {
    let Some(Item::Message(first)) = items.first_mut() else { return };
    match guarantee {
        Guarantee::Genuine => first.bytes -= 1,
        Guarantee::Named => first.publisher = None,
        Guarantee::Unique => first.id.sequence += 1,
        Guarantee::Once => items.extend_from_within(..1),
        Guarantee::InOrder => items.reverse(),
        Guarantee::Noticed => items.truncate(1),
        Guarantee::Resumes => items.push(Item::UnknownPosition),
        Guarantee::Isolated => items.push(Item::Truncated),
        Guarantee::Runs => panic!("a sabotaged subscription"),
        _ => {}
    }
}
