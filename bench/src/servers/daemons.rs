//! Three daemons with data folders. Each request in flight has a connection of its own.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::{Cluster, Publisher, Servers, eventually};
use crate::Result;

/// The first daemon's port, for both UDP and HTTP.
pub(super) const PORT: u16 = 26_000;
/// Its port for the Redis protocol, if it has one.
pub(super) const REDIS_PORT: u16 = 26_050;

pub(super) struct Daemons(Servers);

pub(super) fn build() -> Result<PathBuf> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--release", "--package=gossiperd", "--message-format=json"]);
    let output = cargo
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .stderr(Stdio::inherit())
        .output()?;
    let mut lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    Ok(lines
        .find_map(|line| Some(line.ok()?["executable"].as_str()?.into()))
        .ok_or("can't build gossiperd")?)
}

/// Starts a daemon that joins the first one. The secret must be in the temporary folder.
pub(super) fn spawn(servers: &mut Servers, program: &Path, number: u16) -> Result {
    spawn_with(servers, &[program], number, "")
}

fn spawn_with(servers: &mut Servers, program: &[&Path], number: u16, flags: &str) -> Result {
    let data =
        if flags.contains("--in-memory") { String::new() } else { format!("--data n{number}") };
    let at = format!("127.0.0.1:{}", PORT + number);
    let own = format!("--name n{number} {data} --listen {at} --http {at} {flags}");
    servers.spawn(program, &format!("serve {own} --secret-file secret --join n0@127.0.0.1:{PORT}"))
}

impl Daemons {
    pub(super) async fn start(program: &Path) -> Result<Self> {
        Self::start_with(&[program], 3, |_| String::new()).await
    }

    /// Starts new daemons that also speak the Redis protocol, and have room for 10,000 event streams.
    pub(super) async fn start_backplane(
        program: &[&Path],
        count: u16,
        flags: &str,
    ) -> Result<Self> {
        for number in 0..count {
            _ = fs::remove_dir_all(env::temp_dir().join(format!("n{number}")));
        }
        let flags = |number| {
            format!("{flags} --http-memory 1000000000 --redis 127.0.0.1:{}", REDIS_PORT + number)
        };
        Self::start_with(program, count, flags).await
    }

    pub(super) async fn start_with(
        program: &[&Path],
        count: u16,
        flags: impl Fn(u16) -> String,
    ) -> Result<Self> {
        fs::write(env::temp_dir().join("secret"), "07".repeat(32))?;
        let mut servers = Servers::default();
        for number in 0..count {
            spawn_with(&mut servers, program, number, &flags(number))?;
            _ = eventually(async || {
                Client::connect(number).await?.ask(Method::GET, "/readyz", Bytes::new()).await
            })
            .await?;
        }
        _ = Client::connect(0)
            .await?
            .ask(Method::POST, &format!("/v1/topics/t/messages?reach={count}"), Bytes::new())
            .await?;
        Ok(Self(servers))
    }
}

/// Requests that the daemon answers at once. They show what HTTP and TCP cost by themselves.
pub(super) struct Probe(Client);

impl Probe {
    pub(super) async fn connect() -> Result<Self> {
        Ok(Self(Client::connect(0).await?))
    }
}

impl Publisher for Probe {
    async fn publish(&mut self, _: Bytes) -> Result {
        self.0.ask(Method::GET, "/healthz", Bytes::new()).await?.collect().await?;
        Ok(())
    }
}

impl Cluster for Daemons {
    fn servers(&self) -> &Servers {
        &self.0
    }

    async fn publisher(&self) -> Result<impl Publisher + use<>> {
        Client::connect(0).await
    }

    async fn subscribe(
        &self,
        server: u16,
        got: mpsc::UnboundedSender<()>,
    ) -> Result<impl Future<Output = ()> + Send + use<>> {
        let mut client = Client::connect(server).await?;
        let events = client.ask(Method::GET, "/v1/topics/t/events?from=now", Bytes::new()).await?;
        Ok(report_events(events, got))
    }
}

/// Reports each chunk of an event stream that has a message.
pub(super) async fn report_events(mut events: Incoming, got: mpsc::UnboundedSender<()>) {
    while let Some(Ok(frame)) = events.frame().await {
        if frame.data_ref().is_some_and(|data| data.windows(100).any(|it| it == [b'x'; 100])) {
            _ = got.send(());
        }
    }
}

pub(super) struct Client(SendRequest<Full<Bytes>>);

impl Client {
    pub(super) async fn connect(server: u16) -> Result<Self> {
        Self::connect_to(PORT + server).await
    }

    pub(super) async fn connect_to(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Makes a request, and reads the whole answer.
    pub(super) async fn call(&mut self, method: Method, path: &str, body: &str) -> Result<Bytes> {
        Ok(self.ask(method, path, body.to_owned().into()).await?.collect().await?.to_bytes())
    }

    pub(super) async fn ask(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Incoming> {
        let request = Request::builder().method(method).uri(path).header("host", "127.0.0.1");
        self.0.ready().await?;
        let response = self.0.send_request(request.body(Full::new(body))?).await?;
        match response.status() {
            StatusCode::OK | StatusCode::CREATED | StatusCode::NO_CONTENT => {
                Ok(response.into_body())
            }
            status => Err(format!("{path}: {status}").into()),
        }
    }
}

impl Publisher for Client {
    async fn publish(&mut self, payload: Bytes) -> Result {
        self.ask(Method::POST, "/v1/topics/t/messages", payload).await?.collect().await?;
        Ok(())
    }
}
