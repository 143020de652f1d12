//! Requests to the nodes, and the lines that the nodes print.

use std::sync::Arc;

use serde_json::{Value as Json, json};

use super::Cluster;
use super::Event;
use super::transport::Message;
use crate::lines::misconduct::What;
use crate::lines::{self, Parsed, answer};

/// The client of all requests, unless a pasted request names another.
const CLIENT: &str = "c1";
/// A node may leave this many requests unanswered. Then the oldest is forgotten.
const OPEN_MAX: usize = 100_000;

/// The party that waits for the answer to a request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Asker {
    /// The cluster itself.
    SetUp,
    /// The owner.
    Owner,
    /// The owner, who only looks at the node. The recording leaves these requests out.
    Observer,
}

/// An unanswered request.
#[derive(Debug)]
pub(super) struct Open {
    request: u64,
    client: String,
    /// A pasted request keeps its own `msg_id`, so several open requests may have the same.
    msg_id: u64,
    kind: String,
    asker: Asker,
}

impl Cluster {
    /// Sends a node a request, and returns its number. `fields` is a JSON object with the fields of
    /// the request. A node that is down never answers.
    ///
    /// # Panics
    ///
    /// If `fields` has no braces.
    pub fn ask(&mut self, place: usize, kind: &str, fields: &str) -> u64 {
        let fields = fields.strip_prefix('{').and_then(|fields| fields.strip_suffix('}'));
        self.request(place, kind, fields.expect("it is a JSON object"), Asker::Owner)
    }

    /// Sends a node a `read` that the recording leaves out, and returns its number.
    pub fn look(&mut self, place: usize) -> u64 {
        self.request(place, "read", "", Asker::Observer)
    }

    pub(super) fn request(&mut self, place: usize, kind: &str, fields: &str, asker: Asker) -> u64 {
        self.requests += 1;
        let request = self.requests;
        let quoted = json!(kind).to_string();
        let escaped = &quoted[1..quoted.len() - 1];
        let name = &self.config.nodes[place];
        let (line, body) = lines::request(CLIENT, name, escaped, fields, request);
        let (client, kind) = (CLIENT.into(), kind.into());
        self.expect(place, Open { request, client, msg_id: request, kind, asker });
        self.hand_in(CLIENT, place, &line[body], asker);
        request
    }

    /// Delivers a body as it is, at once, in the name of a client or another node. Returns the
    /// number of the request if the sender is a client and the body has a `msg_id`.
    pub fn paste(&mut self, src: Option<&str>, place: usize, body: &str) -> Option<u64> {
        let src = src.unwrap_or(CLIENT);
        self.hand_in(src, place, body.as_bytes(), Asker::Owner);
        if self.place_of(src).is_some() {
            return None;
        }
        let body: Json = serde_json::from_str(body).ok()?;
        let msg_id = body["msg_id"].as_u64()?;
        self.requests += 1;
        let (request, kind) = (self.requests, body["type"].as_str().unwrap_or_default().into());
        self.expect(place, Open { request, client: src.into(), msg_id, kind, asker: Asker::Owner });
        Some(request)
    }

    pub(super) fn place_of(&self, name: &str) -> Option<usize> {
        self.config.nodes.iter().position(|node| node == name)
    }

    fn expect(&mut self, place: usize, request: Open) {
        let open = &mut self.slots[place].open;
        if open.len() == OPEN_MAX {
            open.pop_front();
        }
        open.push_back(request);
    }

    /// Delivers a body without the network.
    fn hand_in(&mut self, src: &str, place: usize, body: &[u8], asker: Asker) {
        let id = match asker {
            Asker::Observer => self.wire.number(),
            _ => self.bypass(Message::of_body(src, &self.config.nodes[place], body)),
        };
        let line = lines::delivered(id, src, &self.config.nodes[place], body);
        self.hand_over(self.place_of(src), place, line);
    }

    /// Takes a line that a node has printed.
    pub(super) fn on_line(&mut self, from: usize, line: Arc<[u8]>) {
        let find = |dest: &str| match self.place_of(dest) {
            Some(place) => Some(Some(place)),
            None if dest == CLIENT => Some(None),
            None => self.slots[from].open.iter().any(|open| open.client == dest).then_some(None),
        };
        let taken = match lines::read(&line, &self.config.nodes[from], find) {
            Ok((parsed, Some(_))) => {
                let (src, dest) = (parsed.src.to_string(), parsed.dest.to_string());
                let body = parsed.body_start..parsed.body_start + parsed.body.len();
                return self.carry(Message { src, dest, line: line.clone(), body }, &parsed.kind);
            }
            Ok((parsed, None)) => {
                self.on_answer(from, &parsed, &line).map_err(|cause| What::NotAnAnswer { cause })
            }
            Err(what) => Err(what),
        };
        if let Err(what) = taken {
            self.note(from, what);
            self.happened.push(Event::Stray { node: from, line });
        }
    }

    /// Takes a message to a client. Fails if it answers no request.
    fn on_answer(
        &mut self,
        node: usize,
        parsed: &Parsed<'_>,
        line: &Arc<[u8]>,
    ) -> Result<(), String> {
        let msg_id = parsed.answers()?;
        let open = &mut self.slots[node].open;
        let fits = |open: &Open| open.msg_id == msg_id && open.client == parsed.dest;
        let asked = parsed.kind.strip_suffix("_ok");
        let place = open.iter().position(|open| fits(open) && asked == Some(&open.kind));
        let place = place.or_else(|| open.iter().rposition(fits));
        let Open { request, kind, asker, .. } = place
            .and_then(|place| open.remove(place))
            .ok_or("it answers no request, or one that it has answered")?;
        if asker != Asker::Observer {
            self.bypass(Message::of_body(&parsed.src, &parsed.dest, parsed.body.as_bytes()));
        }
        let is_error = parsed.kind == "error";
        if let Err(cause) = answer::check(&kind, parsed)
            && !(is_error && kind == "topology")
        {
            self.note(node, What::NotAnAnswer { cause });
        }
        match asker {
            Asker::SetUp => self.on_set_up(node, &kind, is_error),
            _ => self.happened.push(Event::Answered { node, request, line: Arc::clone(line) }),
        }
        Ok(())
    }
}
