//! The metrics of the HTTP server, of memory, and of the files that SIGHUP reloads.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{SystemTime, UNIX_EPOCH};

use gossiper_member::log::MemoryUsage;

use super::Metrics;
use crate::connections::Shared;
use crate::lifecycle::Lifecycle;
use crate::memory::lock;

/// These series exist from the start. Otherwise, `increase` would miss their first errors.
const WATCHED_STATUSES: [u16; 4] = [401, 403, 503, 507];

impl Metrics {
    pub(crate) fn memory(&mut self, memory: MemoryUsage) {
        let kinds = [("keys".into(), memory.keys), ("messages".into(), memory.messages)];
        let help = "About how much memory the node's data takes.";
        self.gauges("gossiper_memory_used_bytes", help, "kind", kinds);
        if let Some(budget) = memory.budget {
            self.gauge("gossiper_memory_budget_bytes", "The value of --memory-budget.", budget);
        }
        if let Some(room) = memory.room {
            let help = "The memory beyond which the node evicts messages.";
            self.gauge("gossiper_memory_room_bytes", help, room);
        }
        let help = "New keys and publishes that were refused for lack of memory.";
        self.figure("counter", "gossiper_memory_refusals_total", help, memory.refusals);
    }

    pub(crate) fn server(&mut self, server: &Shared, lifecycle: &Lifecycle) {
        let help = "When the process started, as Unix time.";
        self.gauge("process_start_time_seconds", help, unix_time(server.started));

        let counters = &server.counters;
        let help = "Open HTTP connections.";
        self.gauge("gossiper_http_connections", help, counters.connections.load(Relaxed));

        let mut errors = BTreeMap::from(WATCHED_STATUSES.map(|status| (status, 0)));
        errors.extend(lock(&counters.errors).iter());
        let errors = errors.into_iter().map(|(status, count)| (status.to_string(), count));
        let help = "HTTP responses with a status of 400 or more.";
        self.series("counter", "gossiper_http_errors_total", help, "status", errors);

        let pools = server.memory.pools();
        let used = pools.map(|(name, pool)| (name.into(), pool.used() as u64));
        let help = "Memory that is reserved for HTTP clients.";
        self.gauges("gossiper_http_memory_bytes", help, "pool", used);
        let limits = pools.map(|(name, pool)| (name.into(), pool.limit as u64));
        let help = "The pool's part of --http-memory.";
        self.gauges("gossiper_http_memory_limit_bytes", help, "pool", limits);
        let (refusals, evictions) = (&counters.memory_refusals, &counters.evictions);
        let help = "Requests and connections that were refused for lack of memory.";
        self.figure("counter", "gossiper_http_memory_refusals_total", help, refusals.load(Relaxed));
        let help = "Stalled connections that were closed to free memory or file descriptors.";
        self.figure("counter", "gossiper_http_evictions_total", help, evictions.load(Relaxed));

        let help = "Groups of event streams. A group reads and encodes once for all its streams.";
        self.gauge("gossiper_http_stream_groups", help, counters.stream_groups.load(Relaxed));
        let encoded = counters.encoded_bytes.load(Relaxed);
        let help = "Bytes of events that these groups have encoded.";
        self.figure("counter", "gossiper_http_encoded_bytes_total", help, encoded);

        let reloads = lock(&lifecycle.reloads).clone().into_iter();
        let reloads = reloads.map(|(file, is_loaded)| (file.into(), is_loaded.into()));
        let help = "0 if the last SIGHUP couldn't load the file.";
        self.gauges("gossiper_last_reload_successful", help, "file", reloads);

        if let Some(tls) = &server.settings.tls {
            let expiry = unix_time(tls.expiry());
            let help = "When the API's certificate expires, as Unix time.";
            self.gauge("gossiper_tls_certificate_expiry_timestamp_seconds", help, expiry);
        }
    }
}

fn unix_time(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
