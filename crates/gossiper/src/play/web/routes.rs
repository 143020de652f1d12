//! Answers the requests of a session's page, whether they come over HTTP or from the static page's worker.
//!
//! | request | answer |
//! | --- | --- |
//! | `GET` nothing, `play.css`, `main.js`, … | the page and its [files](assets) |
//! | `GET live?EDITION,KNOWN` | the entries of the [`Journal`] that the page lacks, and the session's status |
//! | `GET opened?EDITION,KNOWN` | the same for the file of `--recording` |
//! | `POST live/findings?MICROS`, `opened/findings?MICROS` | what stands out at that time; the body is the shown value |
//! | `GET session.play` | the session as a script, with its trace |
//! | `POST command` | carries out one line, as the prompt would, unless it names a file |

use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};

use serde::Serialize;
use serde_json::json;

use super::assets;
use crate::http::TEXT;
use crate::play::journal::Journal;
use crate::play::session::{Click, Shared};

/// The parts of a session that requests can reach.
pub(in crate::play) struct Routes {
    pub(in crate::play) shared: Arc<Mutex<Shared>>,
    pub(in crate::play) opened: Option<Journal>,
    pub(in crate::play) clicks: Sender<Click>,
}

pub(in crate::play) enum Routed {
    Reply(Reply),
    /// The session sends the result once it has begun the command, unless it ends before that.
    Command(Receiver<Result<(), String>>),
}

pub(in crate::play) struct Reply {
    pub(in crate::play) status: u16,
    pub(super) content_type: &'static str,
    pub(in crate::play) text: String,
}

impl Reply {
    pub(super) fn plain(status: u16, text: impl Into<String>) -> Self {
        Self { status, content_type: TEXT, text: text.into() }
    }

    fn json(value: impl Serialize) -> Self {
        let text = serde_json::to_string(&value).expect("all keys are strings");
        Self { status: 200, content_type: "application/json", text }
    }

    pub(in crate::play) fn of_command(done: Result<(), String>) -> Self {
        Self::json(json!({ "error": done.err() }))
    }
}

impl Routes {
    pub(in crate::play) fn route(&self, method: &str, url: &str, body: &[u8]) -> Routed {
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let (edition, known) = query.split_once(',').unwrap_or_default();
        let (edition, known) = (edition.parse().unwrap_or(0), known.parse().unwrap_or(0));
        let body = str::from_utf8(body).ok();
        let findings =
            |journal: &Journal| Reply::json(journal.findings(query.parse().unwrap_or(0), body));
        Routed::Reply(match (path, &self.opened) {
            ("command", _) if method == "POST" => return self.command(body),
            ("live/findings", _) => findings(&Shared::lock(&self.shared).journal),
            ("opened/findings", Some(opened)) => findings(opened),
            _ if method != "GET" => Reply::plain(405, "this address takes only GET"),
            ("live", opened) => {
                let shared = Shared::lock(&self.shared);
                Reply::json((
                    shared.journal.update(edition, known),
                    &shared.status,
                    opened.is_some(),
                ))
            }
            ("opened", Some(opened)) => Reply::json([opened.update(edition, known)]),
            ("session.play", _) => {
                let recording = Shared::lock(&self.shared).recording();
                Reply::plain(200, recording.to_text())
            }
            _ => match assets::find(path) {
                Some((content_type, text)) => Reply { status: 200, content_type, text },
                None => Reply::plain(404, "no such page"),
            },
        })
    }

    fn command(&self, line: Option<&str>) -> Routed {
        let Some(line) = line else {
            return Routed::Reply(Reply::plain(400, "a command is one line of UTF-8"));
        };
        let (reply, replied) = mpsc::channel();
        // If the session has ended, the reply is dropped.
        let _ = self.clicks.send((line.to_owned(), reply));
        Routed::Command(replied)
    }
}
