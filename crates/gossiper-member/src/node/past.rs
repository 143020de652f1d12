//! A node's state from before its start.

use std::io;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use gossiper_core::{NodeId, StreamDigest};

use super::predecessors::LAST_SHORT_LIVED;
use crate::cluster::links::Links;
use crate::cluster::members::{self, Absences, Cluster, Fingerprint, Identity, Member};
use crate::log::Log;
use crate::log::write::{MISSED_KEYS, Writer};
use crate::model::time::{Clock, LogTime};

/// The note with the number of the node's last stream.
pub(crate) const INCARNATION: &str = "incarnation";
/// The notes in the log with the node's number, and the name that it belongs to.
const NUMBER: &str = "number";
const NAME: &str = "name";
/// The note with the member list.
pub(crate) const MEMBERS: &str = "members";
/// Nodes of all versions must use the same scale.
const NUMBERS_PER_MS: u64 = 1_000 << 12;
/// The note that says that the node connects to only some members.
pub(crate) const SPARSE: &str = "sparse";

/// The note that says that the node isn't [proven](super::Status::is_proven) yet. Its number is one of the following.
pub const JOINING: &str = "joining";
/// The node [is new](super::Status::is_new).
pub(crate) const NEW: u64 = 1;
/// The node has stopped making reads wait.
pub(crate) const SERVING: u64 = 2;
/// The node is new, and has been given a seed. Only a backup tells this from `NEW`.
pub(crate) const SEEDED: u64 = 3;
/// Like [`SERVING`], for a node that expects no other node any more.
pub(crate) const SERVING_ALONE: u64 = 4;
/// The note that says that all other members have left or were forgotten.
pub(crate) const LAST_MEMBER: &str = "last member";

/// Whether this value of the note [`JOINING`] says that the node has expected a cluster, and has never had its data.
pub fn lacks_expected_data(joining: &[u8]) -> bool {
    [SEEDED, SERVING].iter().any(|number| joining == number.to_le_bytes())
}

/// The state of the log at startup.
#[derive(Debug)]
pub struct Past {
    /// The node's name.
    pub name: String,
    /// The node's number in the cluster.
    pub number: NodeId,
    /// Its number before this start, if it has another name now.
    renamed_from: Option<NodeId>,
    /// Identifies this start. It is higher than at all earlier ones.
    pub incarnation: u64,
    /// The last member list.
    pub members: Vec<Member>,
    /// For how long each of them has been offline.
    pub absences: Absences,
    /// `None` if the folder is new, or was last used by version 0.4 or earlier.
    identity: Option<Identity>,
    clock: Clock,
    /// Whether the node connected to only some members.
    pub is_sparse: bool,
    /// See [`Status::is_new`](super::Status::is_new).
    pub(crate) is_new: bool,
    /// See [`Status::is_proven`](super::Status::is_proven).
    pub(crate) is_proven: bool,
    /// See [`LAST_MEMBER`].
    pub(crate) is_last_member: bool,
    held: Vec<StreamDigest>,
    /// See [`Writer::evicted_at`].
    pub(crate) evicted_at: Option<LogTime>,
    pub(crate) is_on_disk: bool,
    /// See [`MISSED_KEYS`].
    pub(crate) missed_at: Option<LogTime>,
    /// See [`LAST_SHORT_LIVED`].
    pub(super) last_short_lived: Option<Bytes>,
}

impl Past {
    /// Begins another start of the node with this name. `random` tells nodes apart that start at the
    /// same time.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn load(writer: &mut Writer, name: &str, random: u64, now: SystemTime) -> io::Result<Self> {
        let list = writer.note(MEMBERS).and_then(|list| members::decode(list.clone()).ok());
        let (mut members, absences) = list.unwrap_or_default();
        let identity = writer.note(MEMBERS).cloned().and_then(Identity::from_note);
        let clock = writer.log().sources().clock;
        let is_empty = writer.note(NUMBER).is_none() && writer.held().is_empty();
        let joining = if is_empty { Some(NEW) } else { writer.number(JOINING)? };
        if is_empty {
            writer.set_number(JOINING, NEW);
        }
        let old_number = writer.number(NUMBER)?.map(NodeId);
        let number =
            identify(writer, &mut members, identity.as_ref(), old_number, name, random, now);
        // A copy of the folder under another name is a new member, which must find the original.
        if old_number != Some(number) {
            writer.set_note(LAST_MEMBER, Bytes::new());
        }
        // A stream's source can get to the disk before the note.
        let last = writer.number(INCARNATION)?.max(writer.log().sources().last_of(number));
        let incarnation = next_incarnation(last.unwrap_or(0), now, random);
        writer.set_number(INCARNATION, incarnation);
        let evicted_at = writer.evicted_at()?;
        let missed_at = writer.number(MISSED_KEYS)?.map(|ms| LogTime(ms as i64));
        // Both numbers are on disk before anyone else sees them.
        writer.commit_notes()?;
        let held = writer.held();
        let name = name.to_owned();
        let is_sparse = writer.note(SPARSE).is_some();
        Ok(Self {
            name,
            number,
            renamed_from: old_number.filter(|&old| old != number),
            incarnation,
            members,
            absences,
            identity,
            clock,
            is_sparse,
            is_new: joining.is_some_and(|it| !matches!(it, SERVING | SERVING_ALONE)),
            is_proven: joining.is_none(),
            is_last_member: writer.note(LAST_MEMBER).is_some(),
            held,
            evicted_at,
            is_on_disk: writer.is_on_disk(),
            missed_at,
            last_short_lived: writer.note(LAST_SHORT_LIVED).cloned(),
        })
    }

    /// The cluster that the folder belongs to, for a node with these secrets. `has_made` says whether a
    /// secret has made the key of a member, and `merges` whether foreign clusters are welcome.
    pub fn cluster(
        &self,
        secrets: &[Fingerprint],
        has_made: impl Fn(Fingerprint, &Member) -> bool,
        merges: bool,
        now: Instant,
    ) -> Cluster {
        let identity = self.identity.clone().unwrap_or_else(|| {
            let numbers = self.members.iter().flat_map(|it| it.former.iter().chain([&it.number]));
            let is_founding = |&secret: &Fingerprint| {
                self.members.is_empty() || self.members.iter().any(|it| has_made(secret, it))
            };
            let founding = secrets.iter().copied().filter(is_founding);
            Identity::infer(numbers.copied(), founding, self.clock.at(now).0)
        });
        let mut cluster = Cluster::new(identity, !self.held.is_empty(), merges, self.clock);
        cluster.set_secrets(secrets.to_vec(), now);
        cluster
    }

    /// Gives the links what they knew before the start.
    pub fn resume(&self, links: &mut Links, now: Instant) {
        // The stored list says this, too, unless the node stopped before it could store one.
        if let Some(number) = self.renamed_from {
            links.add_former(number, now);
        }
        links.resume(&self.absences, self.is_sparse, now);
    }

    /// Gives the core what is on disk. The log must not change meanwhile.
    ///
    /// Both must have each message at the same place, or peers would get one payload under the id of another.
    pub(crate) fn restore(&self, core: &mut gossiper_core::Node, log: &Log) {
        // The first commit may have removed messages since the log was opened.
        log.number();
        core.restore(log.restored(), &self.held);
        debug_assert_eq!(core.payload_count(), log.arrived());
    }
}

/// The time in nanoseconds, but higher than the `last` incarnation. A random part keeps a restored
/// backup from repeating one, even if the clock is the same at each start.
///
/// A restored backup has only the clock to get above the incarnations that it has forgotten. So the random part is at
/// most a millisecond, unless the clock was set back.
pub(crate) fn next_incarnation(last: u64, now: SystemTime, random: u64) -> u64 {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().min(1 << 63) as u64;
    let is_set_back = last.saturating_sub(now) > 1 << 30;
    now.max(last).wrapping_add(1 + (random >> if is_set_back { 34 } else { 44 }))
}

/// Returns the node's number. Under another name, it gets another one, because the folder may be a
/// copy whose original still runs.
fn identify(
    writer: &mut Writer,
    members: &mut Vec<Member>,
    identity: Option<&Identity>,
    old: Option<NodeId>,
    name: &str,
    random: u64,
    now: SystemTime,
) -> NodeId {
    // The first release has its name only in the member list.
    let listed = members.iter().find(|member| Some(member.number) == old);
    let old_name = writer.note(NAME).map(|name| &name[..]).or(listed.map(|it| it.name.as_bytes()));
    let number = match old.filter(|_| old_name.is_none_or(|old| old == name.as_bytes())) {
        Some(number) => number,
        None => {
            // The oldest node has the lowest number, which makes it the root of the tree. The last
            // digits keep nodes apart that start in the same millisecond.
            let ms = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
            let number =
                NodeId(ms.wrapping_mul(NUMBERS_PER_MS).wrapping_add(random % NUMBERS_PER_MS));
            if let Some(old) = old {
                members::rename(members, old, name, number);
            }
            let mut note = members::encode(members);
            if let Some(identity) = identity {
                identity.put_in_note(&mut note);
            }
            writer.set_note(MEMBERS, note.into());
            number
        }
    };
    writer.set_number(NUMBER, number.0);
    writer.set_note(NAME, Bytes::copy_from_slice(name.as_bytes()));
    number
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use gossiper_core::{Config, RumorId};

    use super::*;
    use crate::cluster::links::Output;
    use crate::cluster::members::Key;
    use crate::format::meaning::{MEANINGS, Meaning};
    use crate::format::record::Record;
    use crate::log::write::previews::Step;
    use crate::log::write::tests::{disk, now, open_with};
    use crate::model::numbers::Version;
    use crate::model::random::{Random, hash};
    use crate::model::seeds::for_seeds;

    #[test]
    fn core_and_log_agree_on_places_although_the_start_has_removed_a_message() {
        let id = |sequence| RumorId { origin: NodeId(1), incarnation: 7, sequence };
        let set = |key, version| {
            let fields = Meaning::versioned(key, Version(version), None).encode();
            Record::new("t", now().wall().0 as u64, b"").with_fields(MEANINGS, &fields)
        };
        let disk = disk();
        let mut writer = open_with(&disk, Default::default()).0;
        writer.add(id(1), set("kept", 2), now().at);
        writer.commit().unwrap();
        let previewed = RumorId { origin: NodeId(2), ..id(1) };
        writer.carry_out_preview(Step::Add(vec![(previewed, set("replaced", 1))]));
        writer.commit().unwrap();
        writer.carry_out_preview(Step::Commit(Vec::new()));
        writer.commit().unwrap();
        drop(writer);

        // Like a hidden original that recovery has shown, this replaces the preview at the first commit.
        let mut writer = open_with(&disk, Default::default()).0;
        writer.add(previewed, set("replaced", 1), now().at);
        writer.add(id(2), set("later", 3), now().at);
        let past = Past::load(&mut writer, "a", 1, now().time).unwrap();
        let (me, start) = (past.number, gossiper_core::Instant::START);
        let mut core = gossiper_core::Node::new(me, &[me], Config::default(), 1, 1, start);
        let log = writer.log().clone();
        past.restore(&mut core, &log);

        let in_log = log.find(&[0, 1, 2]).into_iter().map(|found| log.load(found?).unwrap());
        let expected = [Some(id(1)), Some(previewed), Some(id(2))];
        assert_eq!(Vec::from_iter(in_log.map(|stored| Some(stored?.id))), expected);
        assert_eq!([0, 1, 2].map(|place| core.rumor_id(place)), expected);
        assert!(writer.tick(now()).expired.is_empty(), "the core must forget none");
    }

    #[test]
    fn streams_that_begin_at_once_stay_below_a_backup_that_starts_a_moment_later() {
        let now = now().time;
        let last = (0..10).fold(0, |last, _| next_incarnation(last, now, u64::MAX));
        assert!(next_incarnation(0, now + Duration::from_millis(20), 0) > last);
    }

    #[test]
    fn incarnations_rise_even_if_the_clock_goes_back() {
        let (disk, now) = (disk(), now().time);
        let start = |disk: &_, time, random| {
            let mut writer = open_with(disk, Default::default()).0;
            Past::load(&mut writer, "a", random, time).unwrap().incarnation
        };
        let mut last = 0;
        for time in [now, now - Duration::from_secs(3600), UNIX_EPOCH, now, now] {
            let incarnation = start(&disk, time, 0);
            assert!(incarnation > last);
            last = incarnation;
        }
        let backup = disk.copy();
        assert_ne!(start(&disk, UNIX_EPOCH, 1 << 50), start(&backup, UNIX_EPOCH, 1 << 60));
    }

    /// The record of a node whose key and address follow from its name.
    fn record_of(name: &str, number: NodeId) -> Member {
        Member::new(name.into(), number, Key([name.as_bytes()[0]; 32]), vec![name.into()])
    }

    #[test]
    fn a_folder_keeps_its_number_and_its_cluster_and_a_renamed_one_looks_for_its_original() {
        for_seeds(0..30, |seed| {
            let (mut random, disk, at) = (Random(hash(seed, 0)), disk(), now().at);
            let (mut name, mut numbers, mut identity) = ("a", Vec::new(), None);
            let (mut joining, mut is_sparse, mut is_last) = (Some(NEW), false, false);
            let mut has_stored = false;
            for start in 0..6 {
                let old_name = name;
                if start > 0 && random.chance(2) {
                    name = ["b", "c", "d", "e", "f"][start - 1];
                }
                let mut writer = open_with(&disk, Default::default()).0;
                let time = now().time + Duration::from_millis(start as u64);
                let past = Past::load(&mut writer, name, hash(seed, start as u64), time).unwrap();
                if start == 0 || name != old_name {
                    assert!(
                        numbers.last() < Some(&past.number),
                        "seed {seed}: it isn't the youngest"
                    );
                    numbers.push(past.number);
                    is_last = false;
                }
                assert_eq!(
                    (Some(&past.number), past.is_sparse, past.is_last_member),
                    (numbers.last(), is_sparse, is_last),
                    "seed {seed}"
                );
                assert_eq!(
                    (past.is_new, past.is_proven),
                    (joining == Some(NEW), joining.is_none())
                );
                assert_eq!(past.identity, identity, "seed {seed}");

                let me = record_of(name, past.number);
                let mut links = Links::new(me, past.incarnation, past.members.clone(), seed, at);
                links.set_cluster(past.cluster(
                    &[Fingerprint(start as u64)],
                    |_, _| true,
                    false,
                    at,
                ));
                past.resume(&mut links, at);
                assert_eq!(links.members().count(), 1, "seed {seed}: an old name is still listed");
                if name != old_name {
                    let original = record_of(old_name, numbers[numbers.len() - 2]);
                    assert!(links.members().me().former.contains(&original.number), "seed {seed}");
                    assert!(links.members().name_of(original.number).is_some());
                    if has_stored {
                        links.wake_up(at + Duration::from_secs(5));
                        let dial = Output::Dial { key: original.key, hosts: original.addresses };
                        assert_eq!(links.outputs(), [dial], "seed {seed}");
                    }
                }
                // The node may crash before it has stored anything else.
                has_stored = !random.chance(4);
                if !has_stored {
                    continue;
                }
                let note = links.members().encode(at);
                identity = Identity::from_note(note.clone());
                writer.set_note(MEMBERS, note);
                (is_sparse, is_last) = (random.chance(2), random.chance(2));
                joining = [joining, joining.and(Some(SERVING)), None][random.below(3) as usize];
                let flags = [(SPARSE, is_sparse.then_some(1)), (LAST_MEMBER, is_last.then_some(1))];
                for (note, number) in flags.into_iter().chain([(JOINING, joining)]) {
                    match number {
                        Some(number) => writer.set_number(note, number),
                        None => writer.set_note(note, Bytes::new()),
                    }
                }
                writer.commit_notes().unwrap();
            }
        });
    }

    /// The folder's members tell: the secret has made one of their keys, or the cluster knows one of them.
    #[test]
    fn a_folder_from_before_identities_is_foreign_only_with_messages_from_other_members() {
        for case in 0..32 {
            let [has_messages, has_members, has_made, is_known, merges] =
                [1, 2, 4, 8, 16].map(|bit| case & bit != 0);
            let (at, secret) = (now().at, Fingerprint(1));
            let mut writer = open_with(&disk(), Default::default()).0;
            if has_messages {
                let id = RumorId { origin: NodeId(1), incarnation: 7, sequence: 1 };
                writer.add(id, Record::new("t", now().wall().0 as u64, b""), at);
            }
            if has_members {
                let renumbered = Member { former: vec![NodeId(9)], ..record_of("c", NodeId(3)) };
                let list = members::encode(&[record_of("b", NodeId(2)), renumbered]);
                writer.set_note(MEMBERS, list.into());
            }
            writer.commit().unwrap();
            let past = Past::load(&mut writer, "a", 1, now().time).unwrap();
            let mut own = past.cluster(&[secret], |_, it| has_made && it.name == "b", merges, at);
            // The cluster was founded with this secret a day ago.
            let elders = [NodeId(if is_known { 9 } else { 8 })];
            let founded = Identity::infer(elders, [secret], past.clock.at(at).0 - 86_400_000);
            let mut theirs = Cluster::new(founded, true, false, past.clock);
            theirs.set_secrets(vec![secret], at);
            let told = [theirs.tell(at), own.tell(at)];
            let is_foreign = has_messages && has_members && !has_made && !is_known && !merges;
            for (node, told) in [&mut own, &mut theirs].into_iter().zip(told) {
                assert_eq!(node.meet(NodeId(5), told, at).is_err(), is_foreign, "case {case}");
            }
        }
    }
}
