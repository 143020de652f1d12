//! A session in the static page. It has no sockets and no threads, so the requests come from the worker,
//! and are answered between two turns of the session.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, mpsc};

use gossiper_lab::recording::Recording;
use gossiper_lab::testbed::os::worker::call;
use serde::Deserialize;

use super::web::routes::{Reply, Routed, Routes};
use super::{Inputs, Journal, Names, PlayArgs, Session};
use crate::exit::{Failure, bad, crash};

#[derive(Deserialize)]
struct Request {
    id: u64,
    method: String,
    url: String,
    body: String,
}

/// Runs until the worker ends the program.
pub(crate) fn run(args: &PlayArgs) -> Result<u8, Failure> {
    let session =
        Session::start(args, Names::new(args.nodes, false), None, true, Box::new(|_| {}))?;
    let ((clicker, clicks), (_, lines)) = (mpsc::channel(), mpsc::channel());
    let routes = Routes { shared: Arc::clone(session.shared()), opened: None, clicks: clicker };
    let answer = |id: u64, reply: Reply| call::<()>(("answer", id, reply.status, reply.text));
    let mut commands = Vec::new();
    session.run_with(&Inputs { lines, clicks, is_stopped: &AtomicBool::new(false) }, || {
        while let Some(Request { id, method, url, body }) = call(["request"]) {
            match routes.route(&method, &url, body.as_bytes()) {
                Routed::Reply(reply) => answer(id, reply),
                Routed::Command(done) => commands.push((id, done)),
            }
        }
        commands.retain(|(id, done)| {
            done.try_recv().map(|it| answer(*id, Reply::of_command(it))).is_err()
        });
    })
}

/// A saved run with the meanings of its messages, as one update in JSON.
pub(crate) fn recording(file: &Path) -> Result<String, Failure> {
    let journal = Journal::of(Recording::open(file).map_err(bad)?).map_err(bad)?;
    serde_json::to_string(&journal.update_within(usize::MAX, 0, 0)).map_err(crash)
}
