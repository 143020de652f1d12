//! Three servers that do only what a daemon can't avoid. Their figures are the best that a daemon could have with
//! these clients on this machine.
//!
//! The first server reads requests, appends their payloads to a file, and syncs it. Then it answers, and sends the
//! payloads to the other two over iroh. Those append them without a sync. Each server writes each payload to its
//! subscribers. There is no index, no checksum, and no acknowledgement, and only the requests of this benchmark are
//! understood.

mod http;

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, iter, thread};

use bytes::{Buf as _, Bytes, BytesMut};
use hyper::Method;
use iroh::endpoint::SendStream;
use iroh::{Endpoint, EndpointAddr};
use memchr::{memchr_iter, memmem};
use tokio::io::AsyncReadExt as _;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::daemons::{self, Client};
use super::{Cluster, Publisher, Servers, eventually};
use crate::Result;
use crate::life::secret;

/// The first server's port, for UDP, HTTP, and the Redis protocol.
const PORT: u16 = 26_400;
const ALPN: &[u8] = b"floor";
/// The file is written once at the start and then reused, which makes its syncs as cheap as they can be.
const FILE_BYTES: usize = 16 << 20;
/// After a batch for a peer, the next one waits this long, as a busy daemon's does.
const PACE: Duration = Duration::from_millis(1);

const CREATED: &[u8] = b"HTTP/1.1 201 Created\r\ncontent-length: 2\r\n\r\n{}";
const STREAM: &[u8] = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
const NO_RECEIVERS: &[u8] = b":0\r\n";

/// The two floors. Each has the number of its first server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It has one thread, and no HTTP library.
    Bare = 0,
    /// Like the daemon, it uses hyper, and syncs in another thread, so that a disk that hangs doesn't stop the server.
    Hyper = 3,
}

pub(super) struct Floor {
    servers: Servers,
    pub(super) port: u16,
}

impl Floor {
    pub(super) async fn start(kind: Kind) -> Result<Self> {
        let (program, mut servers, first) = (env::current_exe()?, Servers::default(), kind as u16);
        // A server listens for clients when its peers can reach it, and the first one when it has reached them.
        for number in (first..first + 3).rev() {
            servers.spawn(&[&program], &format!("--floor {number}"))?;
            eventually(async || Client::connect_to(PORT + number).await).await?;
        }
        Ok(Self { servers, port: PORT + first })
    }
}

impl Cluster for Floor {
    fn servers(&self) -> &Servers {
        &self.servers
    }

    async fn publisher(&self) -> Result<impl Publisher + use<>> {
        Client::connect_to(self.port).await
    }

    async fn subscribe(
        &self,
        server: u16,
        got: UnboundedSender<()>,
    ) -> Result<impl Future<Output = ()> + Send + use<>> {
        let mut client = Client::connect_to(self.port + server).await?;
        Ok(daemons::report_events(client.ask(Method::GET, "/", Bytes::new()).await?, got))
    }
}

type Subscribers = Arc<Mutex<Vec<Arc<OwnedWriteHalf>>>>;

/// A request that waits for the sync.
struct Publish {
    payload: Bytes,
    answer: Answer,
}

enum Answer {
    Write(Arc<OwnedWriteHalf>, Bytes),
    Wake(oneshot::Sender<()>),
}

struct Log {
    file: File,
    end: usize,
    subscribers: Subscribers,
}

impl Log {
    fn append(&mut self, bytes: &[u8]) -> Result {
        let at = if self.end + bytes.len() > FILE_BYTES { 0 } else { self.end };
        self.end = at + bytes.len();
        Ok(self.file.write_all_at(bytes, at as u64)?)
    }

    fn deliver(&self, bytes: &[u8]) {
        self.subscribers.lock().expect("nothing panics").retain(|subscriber| {
            let chunk = [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
            subscriber.try_write(&chunk).is_ok()
        });
    }
}

/// Runs one server until it is killed.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn serve(number: u16) -> Result {
    let kind = if number < Kind::Hyper as u16 { Kind::Bare } else { Kind::Hyper };
    let is_first = number == kind as u16;
    let mut file = tempfile::tempfile()?;
    // Larger writes would get larger pages in the cache, and each sync would write a whole one.
    (0..FILE_BYTES / 4_096).try_for_each(|_| file.write_all(&[0; 4_096]))?;
    file.sync_all()?;
    let log = Log { file, end: 0, subscribers: Subscribers::default() };
    let key = |number: u16| secret().key_for(&number.to_string());
    let address = |number: u16| ([127, 0, 0, 1], PORT + number).into();
    let endpoint = gossiper_net::endpoint(key(number), address(number)).await?;
    endpoint.set_alpns(vec![ALPN.to_vec()]);
    let mut peers = Vec::new();
    for peer in (number + 1..number + 3).filter(|_| is_first) {
        let peer = EndpointAddr::new(key(peer).public()).with_ip_addr(address(peer));
        peers.push(endpoint.connect(peer, ALPN).await?.open_uni().await?);
    }
    let listener = TcpListener::bind(address(number)).await?;
    let ((publishes, waiting), subscribers) = (mpsc::unbounded_channel(), log.subscribers.clone());
    let runtime = Handle::current();
    match kind {
        _ if !is_first => _ = tokio::spawn(replicate(log, endpoint.clone())),
        Kind::Bare => _ = tokio::spawn(commit(log, waiting, peers)),
        Kind::Hyper => _ = thread::spawn(move || runtime.block_on(commit(log, waiting, peers))),
    }
    loop {
        tokio::spawn(read(
            kind,
            listener.accept().await?.0,
            publishes.clone(),
            subscribers.clone(),
        ));
    }
}

async fn read(
    kind: Kind,
    stream: TcpStream,
    publishes: UnboundedSender<Publish>,
    subscribers: Subscribers,
) -> Result {
    stream.set_nodelay(true)?;
    stream.writable().await?;
    let mut first = [0];
    stream.peek(&mut first).await?;
    if kind == Kind::Hyper && first == *b"P" {
        return http::serve(stream, publishes).await;
    }
    let (mut reader, writer) = stream.into_split();
    let (client, mut input) = (Arc::new(writer), BytesMut::new());
    loop {
        input.reserve(16 << 10);
        if reader.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
        if input.starts_with(b"GET") {
            input.clear();
            client.try_write(STREAM)?;
            subscribers.lock().expect("nothing panics").push(client.clone());
        } else if let Some((payload, answer)) = match input[0] {
            b'*' => take_commands(&mut input),
            _ => take_request(&mut input),
        } {
            publishes.send(Publish { payload, answer: Answer::Write(client.clone(), answer) })?;
        }
    }
}

fn number(digits: &[u8]) -> usize {
    let digits = digits.iter().take_while(|it| it.is_ascii_digit());
    digits.fold(0, |number, digit| 10 * number + usize::from(digit - b'0'))
}

/// Returns the body of a complete request, and its answer.
fn take_request(input: &mut BytesMut) -> Option<(Bytes, Bytes)> {
    let end_of = |text: &str| Some(memmem::find(input, text.as_bytes())? + text.len());
    let (head, length) = (end_of("\r\n\r\n")?, number(&input[end_of("content-length: ")?..]));
    (input.len() >= head + length).then(|| {
        input.advance(head);
        (input.copy_to_bytes(length), Bytes::from_static(CREATED))
    })
}

/// Returns all complete commands, and their replies. Their words have no line breaks.
fn take_commands(input: &mut BytesMut) -> Option<(Bytes, Bytes)> {
    let (mut lines, mut end, mut count) = (memchr_iter(b'\n', input), 0, 0);
    while let Some(words) = input.get(end + 1..)
        && let Some(last) = lines.nth(2 * number(words))
    {
        (end, count) = (last + 1, count + 1);
    }
    (count > 0).then(|| (input.copy_to_bytes(end), NO_RECEIVERS.repeat(count).into()))
}

/// Requests that arrive together share a sync.
async fn commit(
    mut log: Log,
    mut waiting: UnboundedReceiver<Publish>,
    peers: Vec<SendStream>,
) -> Result {
    let peers = Vec::from_iter(peers.into_iter().map(|stream| {
        let (batches, unsent) = mpsc::unbounded_channel();
        tokio::spawn(forward(unsent, stream));
        batches
    }));
    let mut group = Vec::new();
    while waiting.recv_many(&mut group, usize::MAX).await > 0 {
        let bytes = Bytes::from(Vec::from_iter(group.iter().map(|it| &it.payload[..])).concat());
        log.append(&bytes)?;
        log.file.sync_data()?;
        peers.iter().try_for_each(|peer| peer.send(bytes.clone()))?;
        log.deliver(&bytes);
        for Publish { answer, .. } in group.drain(..) {
            match answer {
                Answer::Write(client, bytes) => _ = client.try_write(&bytes)?,
                Answer::Wake(request) => _ = request.send(()),
            }
        }
    }
    Ok(())
}

async fn forward(mut unsent: UnboundedReceiver<Bytes>, mut stream: SendStream) -> Result {
    while let Some(first) = unsent.recv().await {
        let others = iter::from_fn(|| unsent.try_recv().ok());
        stream.write_all_chunks(&mut Vec::from_iter(iter::once(first).chain(others))).await?;
        sleep(PACE).await;
    }
    Ok(())
}

async fn replicate(mut log: Log, endpoint: Endpoint) -> Result {
    let connection = endpoint.accept().await.ok_or("the endpoint is closed")?.await?;
    connection.set_receive_window((4_u32 << 20).into());
    let (mut stream, mut buffer) = (connection.accept_uni().await?, vec![0; 64 << 10]);
    while let Some(len) = stream.read(&mut buffer).await? {
        log.deliver(&buffer[..len]);
        log.append(&buffer[..len])?;
    }
    Ok(())
}
