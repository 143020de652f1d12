//! The clients that change keys, repeat requests, and move between machines.

use super::Run;
use crate::acts::Does;
use crate::guarantee::Guarantee;
use crate::host::Input;
use crate::scenario::What;

/// How long a node may take to ask all members about the streams in a bookmark, one after the other.
const DOUBT_MS: u64 = 60_000;

impl Run<'_> {
    pub(super) fn act(&mut self, place: usize, does: Does) {
        let machine = self.world.player(place).filter(|_| !self.suffers(place, What::Pause));
        let Some(machine) = machine else { return };
        match does {
            _ if does.reader().is_some_and(|it| self.judge.is_reader_busy(place, it)) => {}
            Does::HandOver if self.judge.nodes[place].leaving_until > self.judge.now => {}
            Does::Resume(topic, most) => _ = self.resume(place, topic, most),
            Does::RemoveTopic(0) if self.scenario.shares_topic => {
                self.write(place, Does::RemoveKeys)
            }
            // These wait until the node has the values. The clients here give up instead.
            Does::Watch | Does::SetIf(_) | Does::Race(_) if !self.judge.nodes[place].may_read => {}
            Does::Race(key) => {
                let does = Does::SetIf(key);
                let (first, second) = self.judge.race(place, does);
                self.pass(place, Input::Act { number: first, does });
                self.call(place, second, Input::Act { number: second, does });
            }
            Does::Retry => {
                if let Some((number, first, key)) = self.judge.retry(place) {
                    self.call(place, number, Input::Retry { number, first, key });
                }
            }
            Does::Watch => {
                let visit = machine.process.watch(&mut self.watched);
                self.tell(place, format_args!("the watcher reconnects: {visit:?}"));
                self.judge.on_watched(place, visit);
            }
            Does::Read(reader, most) => self.open_reader(place, reader, most),
            Does::AcknowledgeLate(reader) => self.acknowledge_late(place, reader),
            Does::Hammer(key, _) => {
                self.write(place, does);
                self.write(place, Does::Set(key));
            }
            Does::Hold(..) => {
                // The previous renewal is as old as it gets.
                self.running().into_iter().for_each(|other| self.compare_held(other));
                self.write(place, does);
            }
            _ => self.write(place, does),
        }
    }

    fn write(&mut self, place: usize, does: Does) {
        let number = self.judge.act(place, does);
        self.call(place, number, Input::Act { number, does });
    }

    /// Gives a machine the input for an act.
    pub(super) fn call(&mut self, place: usize, number: usize, input: Input) {
        self.tell(place, format_args!("act {number}: {input:?}"));
        self.pass(place, input);
        self.pass(place, Input::Wakeup);
    }

    /// Shows the judge the keys and requests of a machine.
    pub(super) fn audit_acts(&mut self, place: usize) {
        let machine = self.world.player(place).filter(|_| self.judge.has_acts());
        let Some(process) = machine.map(|machine| &machine.process) else { return };
        let (shown, may_read) = (process.shown(), self.judge.nodes[place].may_read);
        let updates = may_read.then(|| process.updates(&mut self.sites[place].watcher));
        for &update in updates.iter().flatten() {
            self.tell(place, format_args!("the watcher gets {update:?}"));
            self.judge.on_update(place, update);
        }
        if shown != self.judge.nodes[place].shown {
            self.tell(place, format_args!("{shown:?}"));
        }
        self.judge.on_shown(place, shown);
    }

    /// A client uses the name of each machine's last request for another payload.
    pub(super) fn contradict_requests(&mut self) {
        for place in self.running() {
            let Some(&(request, id)) = self.judge.nodes[place].shown.requests.last() else {
                continue;
            };
            if self.judge.may_forget(place, self.judge.now) || self.judge.is_freed(id) {
                continue;
            }
            let mut is_refused = false;
            self.world.act(place, |machine, _| {
                is_refused = machine.process.refuses_other_payload(request)
            });
            self.judge.outcome.totals.add("requests contradicted", 1);
            self.judge.check(Guarantee::Idempotent, is_refused, || {
                format!("machine {place} accepts another payload for request {request}")
            });
        }
    }

    /// The client of a topic reads at a machine. Returns whether the node has a doubt about its bookmark.
    fn resume(&mut self, place: usize, topic: usize, most: usize) -> bool {
        let Some(machine) = self.world.player(place) else { return false };
        let page = machine.process.resume(topic, self.bookmarks.get(&topic), most);
        self.tell(place, format_args!("the client of topic {topic} resumes: {page:?}"));
        self.judge.on_resumed(place, topic, &page);
        self.bookmarks.insert(topic, page.bookmark);
        page.has_doubt
    }

    /// All clients with a bookmark read the rest at a machine, and all readers look at theirs. Returns whether the
    /// node has a doubt about any of them.
    pub(super) fn visit(&mut self, place: usize) -> bool {
        let mut has_doubt = false;
        for topic in self.bookmarks.clone().into_keys() {
            has_doubt |= self.resume(place, topic, usize::MAX);
        }
        for reader in self.judge.readers() {
            has_doubt |= self.read_as(place, reader, usize::MAX).is_some_and(|it| it.has_doubt);
        }
        has_doubt
    }

    /// The same on one machine after another, in a settled cluster. A doubt lasts only while a member is absent.
    pub(super) fn visit_all(&mut self) -> Option<()> {
        self.judge.is_settled = true;
        for place in self.running() {
            let deadline = self.now() + DOUBT_MS;
            while self.visit(place) && self.judge.reaches_all(place) {
                if self.now() >= deadline {
                    self.judge.check(Guarantee::Continues, false, || {
                        format!(
                            "machine {place} never decides whether a client has missed messages"
                        )
                    });
                    break;
                }
                self.wait(1_000)?;
            }
        }
        self.judge.is_settled = false;
        Some(())
    }
}
