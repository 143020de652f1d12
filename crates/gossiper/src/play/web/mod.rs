//! Serves the page of a session on loopback. Its [`routes`] are below `/SECRET/`.

mod assets;
mod guard;
pub(super) mod routes;

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::thread;

pub(super) use self::guard::Origin;
use self::guard::{Source, admit};
use self::routes::{Reply, Routed, Routes};
use super::journal::Journal;
use super::session::{Click, Shared};
use crate::exit::{Failure, bad, crash};
use crate::http::{self, Answer, Headers, Request, TEXT};

/// The page loads only its own files, can't be framed, and has no way to turn a text into HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: Headers = &[
    ("Content-Security-Policy", POLICY),
    ("X-Content-Type-Options", "nosniff"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
    ("Cross-Origin-Opener-Policy", "same-origin"),
    ("Referrer-Policy", "same-origin"),
    ("Cache-Control", "no-store"),
];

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
    routes: Routes,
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
        let routes = Routes { shared, opened, clicks };
        let site = Site { secret: self.secret, forwarded: self.forwarded, routes };
        thread::spawn(move || {
            http::serve(&self.server, HEADERS, move |request| site.route(request))
        });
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
            Err(why) => return Answer::new(403, TEXT, why),
        };
        let reply = match self.routes.route(&request.method, path, &request.body) {
            Routed::Reply(reply) => reply,
            Routed::Command(done) => done
                .recv()
                .map_or_else(|_| Reply::plain(503, "the session has ended"), Reply::of_command),
        };
        Answer::new(reply.status, reply.content_type, reply.text)
    }
}
