//! The clients that change keys, repeat requests, and move between machines.

use super::Run;
use crate::whole::acts::Does;
use crate::whole::guarantee::Guarantee;
use crate::whole::host::Input;
use crate::whole::scenario::What;

impl Run<'_> {
    pub(super) fn act(&mut self, place: usize, does: Does) {
        let machine = self.world.player(place).filter(|_| !self.suffers(place, What::Pause));
        let Some(machine) = machine else { return };
        if let Does::Resume(topic, most) = does {
            let items =
                machine.process.resume(topic, self.bookmarks.entry(topic).or_default(), most);
            self.tell(place, format_args!("the client of topic {topic} resumes: {items:?}"));
            self.judge.on_resumed(place, topic, &items, items.len() < most);
        } else {
            let number = self.judge.act(place, does);
            self.tell(place, format_args!("act {number}: {does:?}"));
            self.pass(place, Input::Act { number, does });
            self.pass(place, Input::Wakeup);
        }
    }

    /// Shows the judge the keys and requests of a machine.
    pub(super) fn audit_acts(&mut self, place: usize) {
        let machine = self.world.player(place).filter(|_| self.judge.has_acts());
        let Some(shown) = machine.map(|machine| machine.process.shown()) else { return };
        if shown != self.judge.nodes[place].shown {
            self.tell(place, format_args!("{shown:?}"));
        }
        self.judge.on_shown(place, shown);
    }

    /// A client uses the name of each machine's last request for another payload.
    pub(super) fn contradict_requests(&mut self) {
        for place in self.running() {
            let Some(&(request, _)) = self.judge.nodes[place].shown.requests.last() else {
                continue;
            };
            if self.judge.may_forget(place, self.judge.now) {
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

    /// Each client with a bookmark reads the rest, on one machine after another.
    pub(super) fn resume_everywhere(&mut self) {
        for topic in self.bookmarks.clone().into_keys() {
            for place in self.running() {
                self.act(place, Does::Resume(topic, usize::MAX));
            }
        }
    }
}
