//! When a node is ready, and whether it has left its cluster.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use gossiper_net::{Currency, Gossiper, Status};
use gossiperd_process::service;
use tokio::sync::SetOnce;
use tokio::time::{sleep, timeout};

use crate::refusal::Refusal;

/// After this time, a node is ready even if it still lacks history. It never is without the values.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// How long a node with values waits for its first member. The library waits as long for known ones.
const JOIN_TIME: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);
/// A node whose data folder has this file doesn't join again.
const LEFT: &str = "left";

pub(crate) struct Lifecycle {
    pub(crate) data: Option<PathBuf>,
    /// The node has tried to catch up. It only tries once, so a partition never makes a node unready that has been current.
    pub(crate) tried: SetOnce<()>,
    pub(crate) left: SetOnce<()>,
    /// Each request to leave holds a clone.
    leaves: Arc<()>,
    /// For each kind of file that SIGHUP reloads, whether the node could load it the last time.
    pub(crate) reloads: Mutex<BTreeMap<&'static str, bool>>,
}

impl Lifecycle {
    pub(crate) fn start(gossiper: Gossiper, data: Option<PathBuf>, joins: bool) -> Arc<Self> {
        let (tried, left) = (SetOnce::new(), SetOnce::new());
        let lifecycle =
            Arc::new(Self { data, tried, left, leaves: Arc::default(), reloads: Mutex::default() });
        tokio::spawn(lifecycle.clone().become_ready(gossiper, joins));
        lifecycle
    }

    async fn become_ready(self: Arc<Self>, gossiper: Gossiper, joins: bool) {
        let joined = async {
            while joins && gossiper.members().len() == 1 {
                sleep(POLL).await;
            }
        };
        let caught_up = async {
            let (_, values) = tokio::join!(timeout(JOIN_TIME, joined), gossiper.wait_for_values());
            values?;
            if gossiper.members().len() == 1 {
                return Ok(Vec::new());
            }
            gossiper.caught_up().await
        };
        let state = match timeout(CATCH_UP_MAX, caught_up).await {
            Ok(Ok(members)) if members.is_empty() => "alone".into(),
            // Empty nodes that wait for a seed also catch up with each other.
            Ok(Ok(members)) if gossiper.status().state == Currency::Isolated => {
                format!("isolated together with {}", members.join(", "))
            }
            Ok(Ok(members)) => format!("caught up with {}", members.join(", ")),
            Ok(Err(_)) => return,
            Err(_) if gossiper.status().members_up == 1 => "alone".into(),
            Err(_) => "still catching up".into(),
        };
        let mut statuses = gossiper.statuses();
        let lacks_values = |it: Status| !it.has_values || it.state == Currency::CatchingUp;
        loop {
            match statuses.next().await {
                Some(status) if lacks_values(status) => {}
                Some(_) => break,
                // A node that has ended isn't ready.
                None => return,
            }
        }
        _ = self.tried.set(());
        while gossiper.storage_error().is_some() {
            sleep(POLL).await;
        }
        match gossiper.require_all_keys() {
            Ok(()) => tracing::info!("ready, and {state}"),
            Err(error) => tracing::warn!("started, but /readyz fails, because {error}"),
        }
        // Without this, the setup of a cluster's first machine would wait for the other machines.
        service::notify("READY=1");
    }

    /// The node isn't ready until the result is dropped, so that load balancers send writers elsewhere.
    pub(crate) fn begin_leave(&self) -> Arc<()> {
        self.leaves.clone()
    }

    pub(crate) fn is_leaving(&self) -> bool {
        Arc::strong_count(&self.leaves) > 1
    }

    /// Makes sure that the node stays away after a restart.
    pub(crate) fn mark_as_left(&self) -> io::Result<()> {
        let Some(data) = &self.data else { return Ok(()) };
        gossiper_net::sync_and_close(File::create(data.join(LEFT))?)?;
        File::open(data)?.sync_all()
    }
}

pub(crate) fn has_left(data: &Path) -> bool {
    data.join(LEFT).exists()
}

/// Answers for a node that has left. If the process ended, its service manager would restart it.
pub(crate) fn idle(data: Option<&Path>) -> Router {
    const REASON: &str = "this node has left its cluster";
    let remove = data.map(|data| format!("remove {} and ", data.join(LEFT).display()));
    let remove = remove.unwrap_or_default();
    tracing::info!("{REASON}, and can be stopped; to join again, {remove}restart it");
    service::notify(&format!("READY=1\nSTATUS={REASON}"));
    Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .fallback(|| async { Refusal::new(StatusCode::SERVICE_UNAVAILABLE, REASON.into()) })
}
