//! Reads the secrets, the certificate, and the tokens again at each SIGHUP.

use std::path::PathBuf;
use std::sync::Arc;

use gossiper_net::{Gossiper, Secret};
use gossiperd_api::access::Text;
use gossiperd_process::service;
use tokio::signal::unix::Signal;
use tokio::task::block_in_place;

use crate::guard::{Guard, with_revoked};
use crate::lifecycle::Lifecycle;
use crate::memory::lock;
use crate::tls::Tls;
use crate::{Failure, secret};

/// Each kind of file is reloaded by itself. After an error, what the node has read before stays in use, apart from
/// the secrets and [tokens](Guard::reload) that an invalid file no longer has.
pub(crate) struct Reloader {
    pub(crate) gossiper: Gossiper,
    pub(crate) secret_file: PathBuf,
    /// The secrets that the node accepts.
    pub(crate) secrets: Vec<Secret>,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) guard: Guard,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) lifecycle: Arc<Lifecycle>,
}

impl Reloader {
    pub(crate) fn spawn(mut self, mut hangups: Signal) {
        let files = [
            ("secrets", true),
            ("certificate", self.tls.is_some()),
            ("tokens", self.token_file.is_some()),
        ];
        for (file, _) in files.into_iter().filter(|(_, is_used)| *is_used) {
            lock(&self.lifecycle.reloads).insert(file, true);
        }
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                block_in_place(|| self.reload());
            }
        });
    }

    fn reload(&mut self) {
        let secrets = self.reload_secrets();
        let mut errors = Vec::from_iter(self.report("secrets", secrets));
        if let Some(tls) = &self.tls {
            let expiry =
                |()| format!(": it expires at {}", humantime::format_rfc3339_seconds(tls.expiry()));
            errors.extend(self.report("certificate", tls.reload().map(expiry)));
        }
        if let Some(path) = &self.token_file {
            errors.extend(self.report("tokens", self.guard.reload(path).map(|()| String::new())));
        }
        // `systemctl status` shows this. An empty status clears the last one.
        service::notify(&format!("STATUS={}", errors.join("; ").replace('\n', " ")));
    }

    fn reload_secrets(&mut self) -> Result<String, Failure> {
        let (secrets, outcome) = match secret::read(&self.secret_file) {
            Ok(secrets) => (secrets, Ok(())),
            Err(error) => {
                let Ok(text) = Text::read(&self.secret_file) else { return Err(error) };
                let present = Vec::from_iter(text.lossy.lines().filter_map(|it| it.parse().ok()));
                let (kept, gone): (Vec<_>, Vec<_>) =
                    self.secrets.iter().cloned().partition(|secret| present.contains(secret));
                // Without any secret, the node would lose its cluster.
                if kept.is_empty() || gone.is_empty() {
                    return Err(error);
                }
                (kept, Err(with_revoked(&error, gone.len())))
            }
        };
        self.gossiper.set_secrets(secrets.clone());
        self.secrets = secrets;
        outcome.map(|()| format!(": {} in use", self.secrets.len()))
    }

    /// Records and logs the outcome for a file, and returns its error.
    fn report(&self, file: &'static str, details: Result<String, Failure>) -> Option<String> {
        lock(&self.lifecycle.reloads).insert(file, details.is_ok());
        match details {
            Ok(details) => {
                tracing::info!("reloaded the {file}{details}");
                None
            }
            Err(error) => {
                let error = format!("keeping the old {file}: {error}");
                tracing::error!("{error}");
                Some(error)
            }
        }
    }
}
