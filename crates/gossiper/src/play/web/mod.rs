//! Serves the page of a session on loopback.
//!
//! | request, below `/SECRET/` | answer |
//! | --- | --- |
//! | `GET` nothing, `play.css`, `main.js`, … | the page and its [files](assets) |
//! | `GET live?EDITION,KNOWN` | the entries of the [`Journal`] that the page lacks, and the session's status |
//! | `GET opened?EDITION,KNOWN` | the same for the file of `--recording` |
//! | `POST live/findings?MICROS`, `opened/findings?MICROS` | what stands out at that time; the body is the shown value |
//! | `GET session.play` | the session as a script, with its trace |
//! | `POST command` | carries out one line, as the prompt would, unless it names a file |

mod assets;
mod guard;
mod http;

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::json;

pub(super) use self::guard::Origin;
use self::guard::{Source, admit};
use self::http::{Answer, Request, TEXT, answer};
use super::journal::Journal;
use super::session::{Click, Shared};
use crate::exit::{Failure, bad, crash};

const JSON: &str = "application/json";

/// A port that doesn't answer yet.
pub(super) struct Listener {
    server: TcpListener,
    address: SocketAddr,
    secret: String,
    forwarded: Option<Origin>,
}

/// The state that the request handlers need.
struct Site {
    secret: String,
    forwarded: Option<Origin>,
    shared: Arc<Mutex<Shared>>,
    opened: Option<Journal>,
    clicks: Sender<Click>,
}

pub(super) fn listen(port: u16, forwarded: Option<Origin>) -> Result<Listener, Failure> {
    let server = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
        bad(format!("cannot listen on port {port}: {error}. Choose another one with --web-port"))
    })?;
    let address = server.local_addr().map_err(crash)?;
    let mut secret = [0; 16];
    getrandom::fill(&mut secret)
        .map_err(|error| crash(format!("cannot get a random secret for the page: {error}")))?;
    let secret = format!("{:032x}", u128::from_le_bytes(secret));
    Ok(Listener { server, address, secret, forwarded })
}

impl Listener {
    /// Tells the user where the page is.
    pub(super) fn directions(&self) -> String {
        let Self { address, secret, .. } = self;
        match &self.forwarded {
            None => format!("The page is at http://{address}/{secret}/"),
            Some(origin) => format!(
                "The page is at {origin}/{secret}/\n\
                 Forward that address to {address}. Anyone who has the whole address can control \
                 this session."
            ),
        }
    }

    /// Answers requests in the background, until the process ends.
    pub(super) fn serve(
        self,
        shared: Arc<Mutex<Shared>>,
        opened: Option<Journal>,
        clicks: Sender<Click>,
    ) {
        let site = Site { secret: self.secret, forwarded: self.forwarded, shared, opened, clicks };
        thread::spawn(move || http::serve(&self.server, move |request| site.route(request)));
    }
}

impl Site {
    fn route(&self, request: &Request) -> Answer {
        let [host, origin, site] =
            ["Host", "Origin", "Sec-Fetch-Site"].map(|it| request.header(it));
        let (source, is_get) = (Source { host, origin, site }, request.method == "GET");
        let path = match admit(&self.secret, self.forwarded.as_ref(), &request.url, source, !is_get)
        {
            Ok(path) => path,
            Err(why) => return answer(403, TEXT, why),
        };
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let (edition, known) = query.split_once(',').unwrap_or_default();
        let (edition, known) = (edition.parse().unwrap_or(0), known.parse().unwrap_or(0));
        let findings = |journal: &Journal| {
            let found =
                journal.findings(query.parse().unwrap_or(0), str::from_utf8(&request.body).ok());
            answer(200, JSON, json!(found).to_string())
        };
        match (path, &self.opened) {
            ("command", _) if request.method == "POST" => self.command(request),
            ("live/findings", _) => findings(&Shared::lock(&self.shared).journal),
            ("opened/findings", Some(opened)) => findings(opened),
            _ if !is_get => answer(405, TEXT, "this address takes only GET"),
            ("live", opened) => {
                let shared = Shared::lock(&self.shared);
                let update =
                    (shared.journal.update(edition, known), &shared.status, opened.is_some());
                answer(200, JSON, serde_json::to_vec(&update).expect("all keys are strings"))
            }
            ("opened", Some(opened)) => {
                let update = [opened.update(edition, known)];
                answer(200, JSON, serde_json::to_vec(&update).expect("all keys are strings"))
            }
            ("session.play", _) => {
                let recording = Shared::lock(&self.shared).recording();
                answer(200, TEXT, recording.to_text())
            }
            _ => match assets::find(path) {
                Some((content_type, text)) => answer(200, content_type, text),
                None => answer(404, TEXT, "no such page"),
            },
        }
    }

    fn command(&self, request: &Request) -> Answer {
        let Ok(line) = String::from_utf8(request.body.clone()) else {
            return answer(400, TEXT, "a command is one line of UTF-8");
        };
        let (reply, replied) = mpsc::channel();
        // If the session has ended, the reply is dropped.
        let _ = self.clicks.send((line, reply));
        match replied.recv() {
            Ok(done) => answer(200, JSON, json!({ "error": done.err() }).to_string()),
            Err(_) => answer(503, TEXT, "the session has ended"),
        }
    }
}
