//! Notices a node that has ended although nobody has asked it to.
//!
//! Such a node never works again. If its process went on, `/healthz` would succeed, and no service manager would restart it.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use gossiper_net::Gossiper;
use gossiperd_process::signals::Stop;
use iroh::protocol::Router;
use tokio::time::sleep;

use crate::Failure;
use crate::lifecycle::Lifecycle;

/// iroh's router can only be asked whether it has ended.
const POLL: Duration = Duration::from_secs(1);

pub(super) struct Watchdog {
    gossiper: Gossiper,
    router: Router,
    lifecycle: Arc<Lifecycle>,
    stop: Stop,
}

impl Watchdog {
    pub(super) fn new(
        gossiper: &Gossiper,
        router: &Router,
        lifecycle: &Arc<Lifecycle>,
        stop: &Stop,
    ) -> Self {
        Self {
            gossiper: gossiper.clone(),
            router: router.clone(),
            lifecycle: lifecycle.clone(),
            stop: stop.clone(),
        }
    }

    /// Runs `served`, which ends after a signal or once the node has left. If the node ends for any other reason, this
    /// drops `served`, and returns the error for the process.
    pub(super) async fn watch(self, served: impl Future<Output = ()>) -> Result<(), Failure> {
        let sockets = self.router.endpoint().bound_sockets();
        tokio::select! {
            () = served => return Ok(()),
            () = self.ended_unasked() => {}
        }
        let cause = match sockets.iter().find(|socket| !socket.ip().is_unspecified()) {
            Some(socket) => format!(
                "unless the log names another cause, the machine has lost the address {}",
                socket.ip()
            ),
            None => "the log has the cause".into(),
        };
        let name = self.gossiper.name();
        Err(format!("the node {name} has shut down by itself, and needs a restart: {cause}").into())
    }

    async fn ended_unasked(&self) {
        let mut statuses = self.gossiper.statuses();
        let node_ended = async { while statuses.next().await.is_some() {} };
        // A router that panics doesn't shut its node down, but no peer can connect anymore.
        let router_ended = async {
            while !self.router.is_shutdown() {
                sleep(POLL).await;
            }
        };
        tokio::select! {
            () = node_ended => {}
            () = router_ended => {}
        }
        // A node that leaves ends first, and counts as having left afterwards.
        while self.lifecycle.is_leaving() {
            sleep(POLL).await;
        }
        if self.stop.is_requested() || self.lifecycle.left.initialized() {
            pending::<()>().await;
        }
    }
}
