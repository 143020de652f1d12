//! Held keys: mirrors the clients' holds, which renew with `reach=2`.

use std::io;
use std::time::{Duration, Instant};

use gossiper_core::{NodeId, RumorId};
use gossiper_member::format::meaning::Draft;
use gossiper_member::log::Log;
use gossiper_member::log::write::Writer;
use gossiper_member::model::numbers::Version;
use gossiper_member::node::{Input, Need};
use tokio::sync::mpsc;

use super::Report;
use super::acts::{Acting, number_of};
use super::process::Process;
use super::storage::{SESSION_TOPIC, retentions};
use crate::acts::{HEARTBEAT_MS, HELD_KEYS};

const NEED: Need = Need { members: 2, zones: 0, within: Duration::from_secs(1) };

/// The state of a held key in one log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    /// The version and the id of its newest change, or the version of its topic's removal.
    pub(crate) rank: (Version, Option<RumorId>),
    /// The number in its payload, and the rest of its TTL in ms.
    pub(crate) value: Option<(usize, u64)>,
}

/// A hold that waits for the reach of its last write.
pub(super) struct Confirming {
    key: usize,
    version: Version,
    until: Instant,
    answers: mpsc::UnboundedReceiver<NodeId>,
    holders: Vec<NodeId>,
}

/// The watcher of the sessions takes it for a heartbeat.
fn name(key: usize) -> String {
    format!("beat-held-{key}")
}

impl Process {
    pub(super) fn hold(&mut self, number: usize, key: usize, value: u32) -> Acting {
        let mut call = Acting::new(number, self.setup.topic(SESSION_TOPIC));
        let payload = self.setup.padded(&value.to_le_bytes());
        self.write(&mut call, &payload, Draft::value(&name(key), Some(HEARTBEAT_MS)));
        call.held_key = Some(key);
        call
    }

    /// A write of a held key is stored here.
    pub(super) fn ask_for_hold(&mut self, key: usize, id: RumorId) {
        let topic = self.setup.topic(SESSION_TOPIC);
        let Some(state) = self.storage.log.key_state_after(id, topic, &name(key)) else { return };
        // If a newer change has won here, a member that has only this write may answer, too.
        if state.rank.1 == id {
            let (holders, answers) = mpsc::unbounded_channel();
            let (version, until) = (state.rank.0, self.now.at + NEED.within);
            self.confirming.push(Confirming { key, version, until, answers, holders: Vec::new() });
            self.pass(Input::Ask { id, key: Some(state), need: NEED, holders });
        }
    }

    /// Reports the members that have confirmed a write of a held key.
    pub(super) fn confirm_holds(&mut self) {
        for Confirming { key, version, answers, holders, .. } in &mut self.confirming {
            while let Ok(holder) = answers.try_recv() {
                if let Some(name) = self.links.members().name_of(holder)
                    && !holders.contains(&holder)
                {
                    holders.push(holder);
                    let (key, version, holder) = (*key, *version, name.into());
                    self.reports.push(Report::Confirmed { key, version, holder });
                }
            }
        }
        self.confirming.retain(|it| it.holders.len() < NEED.members && self.now.at < it.until);
    }

    /// The held keys as the node shows them, and as it would if it lost power and started again now. The node itself goes
    /// on undisturbed.
    pub(crate) fn held_around_power_failure(&self) -> io::Result<[[Held; HELD_KEYS]; 2]> {
        let _silence = tracing::subscriber::set_default(tracing::subscriber::NoSubscriber::new());
        let (disk, setup) = (self.disk.fork(), &self.setup);
        disk.lose_power();
        disk.state().room = 1 << 30;
        let segment_bytes = setup.scenario.segment_bytes() as u32;
        let restarted =
            Writer::open(Box::new(disk), segment_bytes, retentions(setup), setup.seed, self.now)?;
        let logs = [&self.storage.log, restarted.log()];
        Ok(logs.map(|log| std::array::from_fn(|key| self.held(log, key))))
    }

    fn held(&self, log: &Log, key: usize) -> Held {
        let (topic, key, now) = (self.setup.topic(SESSION_TOPIC), name(key), self.now.at);
        let log_time = log.sources().log_time();
        let seen = log.seen(topic, &key, log_time);
        let value = log.value(topic, &key, now).and_then(|(_, found)| {
            let stored = log.load(found).ok()??;
            let ttl = log.ttl_left(topic, &key, stored.id, now)?;
            Some((number_of(&stored)?, ttl.as_millis() as u64))
        });
        Held { rank: (seen.version, seen.id), value }
    }
}
