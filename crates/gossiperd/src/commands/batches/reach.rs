//! A job's `--reach` and `--zones`: how long a batch may wait for them, and whether earlier changes have met them.
//!
//! Success describes the cluster, and not the work of one run. So a job also asks about the changes that it needn't make,
//! because an earlier run may have left them on one node.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use gossiperd_api::answer::Batch;
use gossiperd_api::changes::{BATCH_LINES_MAX, StoredChange, WAIT_WHILE_UP};
use gossiperd_api::cluster::Members;
use gossiperd_api::request::{Changing, Publishing};
use gossiperd_api::{Message, Reach};
use gossiperd_client::pages::KeyList;
use gossiperd_client::remote::{may_pass, refusal};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, RequestBuilder, StatusCode};

use super::Job;
use super::queue::PART_BYTES_MAX;
use crate::Failure;
use crate::cli::ReachArgs;
use crate::commands::advice::{self, MissedReach};
use crate::commands::applied::Written;
use crate::commands::{REACH_TIME, check_reach};

/// A batch may wait [`REACH_TIME`] once more for each part of this size, which allows for 50 kbit/s between the nodes.
const BYTES_PER_REACH_TIME: usize = 32 << 10;
/// A node also gives a request's body this long to arrive.
const REACH_TIME_MAX: Duration = Duration::from_secs(600);

/// The changes that a job was asked for, and that its node has already.
#[derive(Default)]
pub(in crate::commands) struct Earlier {
    /// Each change comes with the size of its value, which may still be on its way to other nodes.
    changes: Vec<(StoredChange, usize)>,
}

impl Earlier {
    pub(in crate::commands) fn add_value(&mut self, value: &Message) {
        // No newer change can stand in for a change whose version is unknown.
        let version = value.version.unwrap_or(u64::MAX);
        let bytes = value.payload.as_ref().or(value.payload_base64.as_ref()).map_or(0, String::len);
        let change = StoredChange { key: value.key().into(), id: value.id.clone(), version };
        self.changes.push((change, bytes));
    }

    /// Takes the tombstones of a list of keys.
    pub(in crate::commands) fn add_tombstones(
        &mut self,
        tombstones: Vec<StoredChange>,
        is_requested: impl Fn(&str) -> bool,
    ) {
        let requested = tombstones.into_iter().filter(|it| is_requested(&it.key));
        self.changes.extend(requested.map(|tombstone| (tombstone, 0)));
    }

    /// The job's own writes have met its reach already.
    pub(in crate::commands) fn leave_out(&mut self, written: &[Written]) {
        let keys = HashSet::<&str>::from_iter(written.iter().map(|it| &*it.key));
        self.changes.retain(|(change, _)| !keys.contains(&*change.key));
    }
}

impl Job<'_> {
    /// Waits until the earlier changes have the job's reach, too. It writes nothing.
    pub(in crate::commands) async fn verify(&self, earlier: &Earlier) -> Result<(), Failure> {
        if !self.reach.needs_proof() {
            return Ok(());
        }
        self.verify_in_parts(&earlier.changes).await.map_err(|error| self.unverified(&error))
    }

    /// Adds the requested removals below a prefix. A prefix can have far more tombstones than values, so a job calls this after
    /// its writes.
    pub(in crate::commands) async fn list_removals(
        &self,
        earlier: &mut Earlier,
        prefix: &str,
        is_requested: impl Fn(&str) -> bool,
    ) -> Result<(), Failure> {
        if self.reach.needs_proof() {
            let mut list = KeyList::new(self.node, self.topic, true);
            list.read_prefix(prefix, |_| Ok(())).await.map_err(|error| self.unverified(&error))?;
            earlier.add_tombstones(list.into_tombstones(), is_requested);
        }
        Ok(())
    }

    fn unverified(&self, error: &Failure) -> Failure {
        let (place, advice) = (&self.place, advice::for_error(error, self.advice));
        format!("stopped at the keys in {place} that needed no write: {error}\n{advice}").into()
    }

    async fn verify_in_parts(&self, changes: &[(StoredChange, usize)]) -> Result<(), Failure> {
        let (mut done, mut bytes_max) = (0, PART_BYTES_MAX);
        while done < changes.len() {
            let (total, place) = (changes.len(), &self.place);
            let text = format!("{done} of {total} unchanged keys verified in {place}");
            self.progress.show(text, done, total);
            let (count, body) = lines(&changes[done..], bytes_max);
            let bytes = body.len();
            let value_bytes: usize = changes[done..][..count].iter().map(|(_, bytes)| bytes).sum();
            let time = self.reach_time(bytes + value_bytes);
            let request = self.batch_request(body, time, true)?;
            let error =
                match self.node.call_harmless::<Batch>(request, time.unwrap_or_default()).await {
                    Ok(answer) => {
                        self.check_verified(answer)?;
                        done += count;
                        continue;
                    }
                    Err(error) => error,
                };
            let is_too_large = match refusal(&error) {
                Some(StatusCode::PAYLOAD_TOO_LARGE | StatusCode::REQUEST_TIMEOUT) => true,
                _ => may_pass(&error) && self.is_too_large(bytes).await,
            };
            if !is_too_large || count == 1 {
                return Err(error);
            }
            bytes_max = bytes / 2;
        }
        Ok(())
    }

    fn check_verified(&self, mut answer: Batch) -> Result<(), Failure> {
        let key = answer.missed_key.take().unwrap_or_default();
        let is_unknown = answer.at.as_ref().is_none_or(Vec::is_empty);
        check_reach(self.reach, answer).map_err(|error| match is_unknown {
            true => format!("no node has confirmed the change of {key:?}").into(),
            false => MissedReach(format!("the change of {key:?} is {error}")).into(),
        })
    }

    /// The fewest nodes that can satisfy the job's reach, if it has one.
    pub(super) fn nodes_wanted(&self) -> Option<usize> {
        self.reach.nodes.max(self.reach.zones.map(usize::from))
    }

    /// Whether enough nodes and zones are up for the job's reach. If the node doesn't tell, the first write will.
    pub(super) async fn can_reach(&self) -> bool {
        match self.reach.zones {
            Some(_) => self.are_members_up().await.unwrap_or(true),
            None => self.seem_nodes_up(),
        }
    }

    /// Judges by the node's last answer, which says nothing about zones.
    fn seem_nodes_up(&self) -> bool {
        let wanted = self.nodes_wanted().unwrap_or(0) as u64;
        self.node.status().is_none_or(|status| status.members_up >= wanted)
    }

    async fn are_members_up(&self) -> Result<bool, Failure> {
        let request = self.node.request(Method::GET, &["v1", "members"])?;
        let Members { mut members, .. } = self.node.call(request).await?;
        members.retain(|member| member.connected);
        let zones_up = BTreeSet::from_iter(members.iter().filter_map(|it| it.zone.as_ref()));
        let ReachArgs { nodes, zones } = self.reach;
        Ok(members.len() >= nodes.unwrap_or(0) && zones_up.len() >= zones.map_or(0, usize::from))
    }

    /// How long the node may wait for other nodes to store this many bytes, if its default is too short. Waiting longer is
    /// useless while too few members are up.
    pub(super) fn reach_time(&self, bytes: usize) -> Option<Duration> {
        let parts = (bytes / BYTES_PER_REACH_TIME) as u32;
        let is_longer = self.reach.waits() && self.seem_nodes_up() && parts > 0;
        is_longer.then(|| REACH_TIME_MAX.min(REACH_TIME * (1 + parts)))
    }

    /// A request with one change per line, which waits up to `time` for the job's reach.
    pub(super) fn batch_request(
        &self,
        body: Vec<u8>,
        time: Option<Duration>,
        verify: bool,
    ) -> Result<RequestBuilder, Failure> {
        let Publishing { reach, zones, .. } = Reach::from(self.reach).query()?;
        let timeout = time.map(|time| format!("{}s", time.as_secs()));
        let request = self.node.request(Method::POST, &["v1", "topics", self.topic, "keys"])?;
        Ok(request
            .query(&Changing { reach, zones, timeout, verify })
            .header(CONTENT_TYPE, "application/x-ndjson")
            .header(WAIT_WHILE_UP.0, WAIT_WHILE_UP.1)
            .body(body))
    }
}

/// Returns how many of the first changes fit one request, and their lines. The first change always fits.
fn lines(changes: &[(StoredChange, usize)], bytes_max: usize) -> (usize, Vec<u8>) {
    let (mut count, mut body) = (0, Vec::new());
    for (change, _) in changes.iter().take(BATCH_LINES_MAX) {
        let line = serde_json::to_vec(change).expect("a change has no maps");
        if count > 0 && body.len() + line.len() >= bytes_max {
            break;
        }
        body.extend(line);
        body.push(b'\n');
        count += 1;
    }
    (count, body)
}
