//! Figures for Prometheus.

mod agents;
mod clock;
mod redis;
mod server;
mod zones;

use std::fmt::{Display, Write as _};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use gossiper_net::{Currency, Gossiper, Stats, Usage, literal};
use rustix::time::{ClockId, clock_gettime};

use crate::system;
use crate::tokens::{Right, Rights};

/// The text format. Figures that can't be read are left out: when the disk fails, the others matter
/// all the more.
#[derive(Default)]
pub(crate) struct Metrics(pub(crate) String);

impl Metrics {
    pub(crate) fn node(&mut self, stats: &Stats) {
        let version = [(env!("CARGO_PKG_VERSION").into(), 1)];
        self.gauges("gossiper_build_info", "The version of gossiperd.", "version", version);
        self.gauge(
            "gossiper_storing",
            "1 if the node can store messages.",
            stats.is_storing.into(),
        );
        let help = "Messages that the disk has damaged, and that have no copy yet.";
        self.gauge("gossiper_damaged_messages", help, stats.messages_damaged);
        for (name, help, value) in stats.counters() {
            self.figure("counter", &format!("gossiper_{name}_total"), help, value);
        }
    }

    pub(crate) fn members(&mut self, gossiper: &Gossiper, behind: Vec<(String, u64)>) {
        let members = gossiper.members();
        self.gauge("gossiper_members", "Members of the cluster.", members.len() as u64);
        let connected = members.iter().filter(|member| member.is_connected).count();
        let help = "Members that this node can reach, with itself.";
        self.gauge("gossiper_members_connected", help, connected as u64);
        self.zones(gossiper.zone(), &members);
        let state = gossiper.status().state;
        let states = [
            ("caught_up", Currency::CaughtUp),
            ("catching_up", Currency::CatchingUp),
            ("isolated", Currency::Isolated),
        ];
        let states = states.map(|(word, it)| (word.to_owned(), u64::from(it == state)));
        self.gauges(
            "gossiper_status",
            "1 for how current the node's values are.",
            "status",
            states,
        );
        let help = "Messages that this node has and a member lacks.";
        self.gauges("gossiper_member_behind", help, "member", behind);
        // A thousand nodes must not have a million series.
        let others = members
            .into_iter()
            .filter(|it| it.name != gossiper.name() && (it.is_direct || !it.is_connected));
        // A connection that the member refuses at once is no contact.
        let health = gossiper.health();
        let times = others.map(|it| {
            let since = health.get(&it.name).and_then(|it| it.last_worked).unwrap_or(it.since);
            (it.name, if it.is_connected { 0 } else { since.elapsed().as_secs() })
        });
        let help = "Time since the last contact with a member; 0 while it is connected.";
        self.gauges("gossiper_member_unreachable_seconds", help, "member", times);
    }

    pub(crate) fn topics(&mut self, gossiper: &Gossiper, rights: &Rights) {
        let (messages, bytes) = if rights.allow(Right::Monitor, ">") {
            gossiper.stored_total()
        } else {
            let topics = gossiper.stored_topics();
            let topics = topics.filter(|it| rights.allow(Right::Monitor, &literal(&it.name)));
            topics.fold((0, 0), |sum, it| (sum.0 + it.messages, sum.1 + it.bytes))
        };
        self.gauge("gossiper_retained_messages", "Messages that this node keeps.", messages as u64);
        self.gauge("gossiper_retained_bytes", "The size of the messages that it keeps.", bytes);
        let mut readers = gossiper.readers().unwrap_or_default();
        readers.retain(|reader| rights.allow_all(Right::Monitor, &reader.patterns));
        let behind = readers.iter().map(|reader| (reader.name.clone(), reader.behind as u64));
        let help = "Messages that a reader hasn't acknowledged.";
        self.gauges("gossiper_reader_behind", help, "reader", behind);
        let times = readers.into_iter().map(|reader| {
            (
                reader.name,
                reader.confirmed_at.duration_since(UNIX_EPOCH).map_or(0, |it| it.as_secs()),
            )
        });
        let help = "When a reader last acknowledged a message, or else was created.";
        self.gauges("gossiper_reader_acknowledged_timestamp_seconds", help, "reader", times);
    }

    pub(crate) fn usage(&mut self, usage: &Usage) {
        let help = "The size of the data that no retention and no limit removes.";
        let kinds = pinned(usage).map(|(kind, bytes)| (kind.to_owned(), bytes));
        self.gauges("gossiper_pinned_bytes", help, "kind", kinds);
        if let Some(share) = usage.share {
            let help = "Half of --retain-total or of the volume. Pinned data should stay below it.";
            self.gauge("gossiper_pinned_share_bytes", help, share);
        }
        let help = "1 if the node refuses to enlarge the topics with the most pinned data.";
        self.gauge("gossiper_pinned_refusing", help, usage.is_refusing.into());
        let help = "The size of earlier acknowledgements of readers, and of hashes of batches.";
        self.gauge("gossiper_internal_bytes", help, usage.internal_messages);
        let help = "The idempotency keys of the last hour that the node remembers.";
        self.gauge("gossiper_idempotency_keys", help, usage.idempotency_keys);
        let help = "About how much memory the idempotency keys of the last hour take.";
        self.gauge("gossiper_idempotency_bytes", help, usage.idempotency_bytes);
        let help = "Idempotency keys that the node has forgotten early, for lack of space.";
        let evicted = usage.idempotency_keys_evicted;
        self.figure("counter", "gossiper_idempotency_keys_evicted_total", help, evicted);
    }

    pub(crate) fn conflicts(&mut self, count: u64) {
        let help =
            "Conditional writes that expected the same value as one that another node accepted.";
        self.figure("counter", "gossiper_write_conflicts_total", help, count);
    }

    pub(crate) fn disk(&mut self, data: &Path) {
        let used = file_bytes(data) + file_bytes(&data.join("log"));
        self.gauge("gossiper_disk_used_bytes", "The space that the node's files take.", used);
        if let Ok(volume) = rustix::fs::statvfs(data) {
            let [free, size] =
                [volume.f_bavail, volume.f_blocks].map(|it| it.saturating_mul(volume.f_frsize));
            self.gauge("gossiper_disk_free_bytes", "Free space on the node's volume.", free);
            self.gauge("gossiper_disk_size_bytes", "The size of the node's volume.", size);
        }
    }

    /// These have the names that Prometheus's own clients use.
    pub(crate) fn process(&mut self) {
        self.gauge("process_max_fds", "The limit for file descriptors.", system::files_max());
        if let Ok(files) = fs::read_dir("/dev/fd") {
            self.gauge("process_open_fds", "Open file descriptors.", files.count() as u64);
        }
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let memory = status.split_whitespace().skip_while(|&word| word != "VmRSS:").nth(1);
        if let Some(Ok(kibibytes)) = memory.map(str::parse::<u64>) {
            self.gauge("process_resident_memory_bytes", "Resident memory.", kibibytes << 10);
        }
        let time = clock_gettime(ClockId::ProcessCPUTime);
        let seconds = Duration::try_from(time).unwrap_or_default().as_secs_f64();
        self.figure("counter", "process_cpu_seconds_total", "User and system CPU time.", seconds);
    }

    fn gauge(&mut self, name: &str, help: &str, value: u64) {
        self.figure("gauge", name, help, value);
    }

    fn figure(&mut self, kind: &str, name: &str, help: &str, value: impl Display) {
        _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}");
    }

    fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (String, u64)>,
    ) {
        self.series("gauge", name, help, label, values);
    }

    fn series(
        &mut self,
        kind: &str,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (String, u64)>,
    ) {
        _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for (text, value) in values {
            let text = text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            _ = writeln!(self.0, "{name}{{{label}=\"{text}\"}} {value}");
        }
    }
}

/// The bytes of each kind of pinned data.
pub(crate) fn pinned(usage: &Usage) -> [(&'static str, u64); 4] {
    [
        ("values", usage.values),
        ("tombstones", usage.tombstones),
        ("removed_topics", usage.removed_topics),
        ("readers", usage.readers),
    ]
}

fn file_bytes(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
}
