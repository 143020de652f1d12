//! Reads the body of a request, within the limits on size, time, and memory.

mod gzip;

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes, HttpBody as _};
use axum::extract::{FromRequest, Request};
use axum::http::header::{CONTENT_ENCODING, EXPECT};
use axum::http::{HeaderMap, StatusCode};
use futures_util::StreamExt as _;
use gossiper_net::Gossiper;
use gossiperd_api::{Code, PAYLOAD_MAX};
use tokio::time::{Instant, timeout_at};

use self::gzip::Decoder;
use crate::connections::{Exchange, Leased, SILENCE_MAX, SMALL};
use crate::headers::list;
use crate::memory::lock;
use crate::refusal::{Refusal, bad, too_large, unavailable};

/// The largest batch. Up to this size, a client whose request is refused can also finish, and then
/// learns why.
pub(crate) const BODY_MAX: usize = gossiperd_api::changes::BATCH_BYTES_MAX;
/// A whole body may take this long, which is enough for the largest message at 14 kbit/s.
const BODY_TIME_MAX: Duration = Duration::from_secs(600);
/// A gzip decoder has a window, a buffer, and a header with up to three fields of 64 KiB.
const DECODER_BYTES: usize = 320 << 10;

/// The body of a request that has one. It stays here while the handler checks the other parts, so
/// it is still there after a refusal.
#[derive(Clone)]
pub(crate) struct Upload(Arc<Mutex<Stage>>);

enum Stage {
    Unread(Chunks),
    Reading,
    /// The handler has the body, and may have acted on it.
    Complete,
    /// The handler didn't ask for the body before it began to wait.
    Discarded,
}

impl Upload {
    /// Moves a request's body to its extensions.
    pub(crate) fn detach(request: &mut Request) -> Option<Self> {
        if request.body().is_end_stream() {
            return None;
        }
        let body = std::mem::take(request.body_mut());
        let chunks = Chunks::new(body, request.headers().contains_key(EXPECT));
        let upload = Self(Arc::new(Mutex::new(Stage::Unread(chunks))));
        request.extensions_mut().insert(upload.clone());
        Some(upload)
    }

    fn take(&self) -> Option<Chunks> {
        let mut stage = lock(&self.0);
        match std::mem::replace(&mut *stage, Stage::Reading) {
            Stage::Unread(chunks) => Some(chunks),
            other => {
                *stage = other;
                None
            }
        }
    }

    /// Drops the body unless the handler has started reading it.
    pub(crate) fn discard_if_unread(&self) {
        let mut stage = lock(&self.0);
        if matches!(*stage, Stage::Unread(_)) {
            *stage = Stage::Discarded;
        }
    }

    /// Whether the handler still waits for the body, and so hasn't changed anything.
    pub(crate) fn is_awaited(&self) -> bool {
        matches!(*lock(&self.0), Stage::Reading)
    }

    /// A slow client may never see an early response. So a refusal waits for the rest of the body,
    /// which is dropped as it arrives.
    pub(crate) async fn drain_before(&self, status: StatusCode) {
        if status.is_success() || status == StatusCode::REQUEST_TIMEOUT {
            return;
        }
        let Some(mut chunks) = self.take() else { return };
        if !chunks.awaits_continue && chunks.length.is_none_or(|length| length <= BODY_MAX as u64) {
            while chunks.received <= BODY_MAX && matches!(chunks.next().await, Ok(Some(_))) {}
        }
    }
}

/// The bytes of a body as they arrive.
struct Chunks {
    stream: BodyDataStream,
    /// The `Content-Length`.
    length: Option<u64>,
    received: usize,
    deadline: Instant,
    /// The client sends nothing before `100 Continue`, which hyper sends at the first read.
    awaits_continue: bool,
}

impl Chunks {
    fn new(body: Body, awaits_continue: bool) -> Self {
        let (length, deadline) = (body.size_hint().exact(), Instant::now() + BODY_TIME_MAX);
        Self { stream: body.into_data_stream(), length, received: 0, deadline, awaits_continue }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        self.awaits_continue = false;
        // hyper would report the end only in its next turn, and waiting for that takes a timer.
        if self.stream.is_end_stream() {
            return Ok(None);
        }
        let deadline = self.deadline.min(Instant::now() + SILENCE_MAX);
        let chunk = timeout_at(deadline, self.stream.next()).await.map_err(|_| {
            Refusal::new(StatusCode::REQUEST_TIMEOUT, "the body didn't arrive in time".into())
        })?;
        let chunk = chunk.transpose().map_err(|error| unreadable(&error))?;
        self.received += chunk.as_ref().map_or(0, Bytes::len);
        Ok(chunk)
    }
}

/// It isn't the client's mistake if the connection has no memory for its read buffer.
fn unreadable(error: &(dyn Error + 'static)) -> Refusal {
    let mut causes = iter::successors(Some(error), |&error| error.source());
    match causes.find_map(|cause| cause.downcast_ref::<io::Error>()) {
        Some(cause) if cause.kind() == ErrorKind::OutOfMemory => unavailable(cause),
        _ => bad(format!("can't read the body: {error}")),
    }
}

/// A whole body of at most `MAX` bytes, decompressed. Its memory is accounted for until it is dropped.
pub(crate) struct Payload<const MAX: usize = PAYLOAD_MAX>(pub(crate) Bytes);

impl<const MAX: usize> FromRequest<Gossiper> for Payload<MAX> {
    type Rejection = Refusal;

    async fn from_request(request: Request, _: &Gossiper) -> Result<Self, Refusal> {
        let is_gzip = is_gzip(request.headers())?;
        let (exchange, upload) =
            (Exchange::of(&request), request.extensions().get::<Upload>().cloned());
        let Some(upload) = upload else { return Ok(Self(Bytes::new())) };
        let mut chunks =
            upload.take().expect("no extractor before this one waits or reads the body");
        let body = match is_gzip {
            true => Box::pin(read_gzip(&mut chunks, MAX, &exchange)).await,
            false => read(&mut chunks, MAX, &exchange).await,
        };
        *lock(&upload.0) = if body.is_ok() { Stage::Complete } else { Stage::Unread(chunks) };
        body.map(Self)
    }
}

fn is_gzip(headers: &HeaderMap) -> Result<bool, Refusal> {
    let mut codings = list(headers, &CONTENT_ENCODING);
    codings.retain(|coding| coding != "identity");
    match &codings[..] {
        [] => Ok(false),
        [coding] if coding == "gzip" || coding == "x-gzip" => Ok(true),
        _ => Err(Refusal::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            format!(
                "Content-Encoding: {:.100} isn't supported: send the body as it is, or with gzip",
                codings.join(", ")
            ),
        )
        .with(Code::UnsupportedEncoding)),
    }
}

fn longer_than(length: usize, max: usize) -> Refusal {
    too_large(format!("the payload has more than {length} bytes, and {max} is the most"))
}

async fn read(chunks: &mut Chunks, max: usize, exchange: &Exchange) -> Result<Bytes, Refusal> {
    let most = match chunks.length {
        Some(length) if length > BODY_MAX as u64 => return Err(longer_than(BODY_MAX, max)),
        Some(length) if length > max as u64 => {
            return Err(too_large(format!(
                "the payload has {length} bytes, and {max} is the most"
            )));
        }
        Some(length) => length as usize,
        None => max,
    };
    exchange.try_grow(most.min(SMALL))?;
    let (mut body, mut lease) = (Vec::with_capacity(most.min(SMALL)), None);
    while let Some(chunk) = chunks.next().await? {
        if chunks.received > most {
            return Err(longer_than(max, max));
        }
        if chunks.received > SMALL && lease.is_none() {
            // Uploads that each held a part of their memory could wait for each other forever.
            lease = Some(Box::pin(exchange.reserve_upload(most)).await?);
            body.reserve_exact(most - body.len());
        }
        body.extend_from_slice(&chunk);
    }
    let Some(mut lease) = lease else { return Ok(body.into()) };
    body.shrink_to_fit();
    lease.settle(body.len());
    Ok(Leased::bytes(body.into(), lease))
}

/// Reads a body of known length, for whose memory the caller has accounted.
pub(crate) async fn read_small(body: Body) -> Result<Bytes, Refusal> {
    let (mut chunks, mut body) = (Chunks::new(body, false), Vec::new());
    let length = chunks.length.unwrap_or_default() as usize;
    while let Some(chunk) = chunks.next().await? {
        body.reserve_exact(length.saturating_sub(body.len()));
        body.extend_from_slice(&chunk);
    }
    Ok(body.into())
}

async fn read_gzip(chunks: &mut Chunks, max: usize, exchange: &Exchange) -> Result<Bytes, Refusal> {
    // Data that doesn't compress grows a little.
    let compressed_max = max + max / 64;
    if chunks.length.is_some_and(|length| length > compressed_max as u64) {
        return Err(longer_than(max, max));
    }
    let mut lease = exchange.reserve_upload(max + DECODER_BYTES).await?;
    let mut decoder = Decoder::new(max);
    while let Some(chunk) = chunks.next().await? {
        if chunks.received > compressed_max {
            return Err(longer_than(max, max));
        }
        decoder = decoder.write(&chunk)?;
    }
    let mut body = decoder.finish()?;
    body.shrink_to_fit();
    lease.settle(body.len());
    Ok(Leased::bytes(body.into(), lease))
}
