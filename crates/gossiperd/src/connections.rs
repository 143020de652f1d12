//! Accepts HTTP connections. Unlike `axum::serve`, it limits how long a client may stay silent.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::api::Refusal;
use crate::{origins, system};

/// How long the node waits for a request's headers, or for more of its body. This is hyper's default.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(30);
/// When the server stops, a new connection has this long to send its request. It is a guess.
const LAST_CALL: Duration = Duration::from_millis(200);
/// After its last answer, a client may go on sending for this long, with pauses of up to
/// `LINGER_SILENCE_MAX`. These are nginx's defaults.
const LINGER_MAX: Duration = Duration::from_secs(30);
const LINGER_SILENCE_MAX: Duration = Duration::from_secs(5);
/// Clients leave this many file descriptors to the store and to probes, or a quarter of a low limit.
const RESERVE: u64 = 128;
/// How long a connection may use the reserve. `/metrics` can take two seconds.
const RESERVE_TIME: Duration = Duration::from_secs(3);
/// Probes wait while the reserve is full, so connections in it allow only this short pause.
const RESERVE_SILENCE_MAX: Duration = Duration::from_millis(200);
const ERROR_PAUSE: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const CROWDED: &str =
    "the node has no file descriptors left for more clients: raise `ulimit -n` or LimitNOFILE";

/// The API's port.
pub(crate) struct Listener {
    pub(crate) socket: TcpListener,
    /// The web pages that may read its answers.
    pub(crate) origins: Vec<String>,
}

/// Another handle for the same port.
pub(crate) fn duplicate(listener: &Listener) -> io::Result<Listener> {
    let socket = TcpListener::from_std(listener.socket.as_fd().try_clone_to_owned()?.into())?;
    Ok(Listener { socket, origins: listener.origins.clone() })
}

/// Accepts connections until `stop`. The returned channel closes when all are answered.
pub(crate) async fn accept(
    listener: Listener,
    router: Router,
    stop: impl Future<Output = ()>,
) -> watch::Sender<()> {
    let stopping = watch::Sender::new(());
    tokio::select! {
        () = accept_forever(listener, router, &stopping) => {}
        () = stop => {}
    }
    stopping.send_replace(());
    stopping
}

async fn accept_forever(listener: Listener, router: Router, stopping: &watch::Sender<()>) {
    let probes = router.clone().layer(middleware::from_fn(only_probes));
    let [router, probes] = [router, probes].map(|it| {
        origins::allow(it, &listener.origins).layer(middleware::from_fn(close_after_refusal))
    });
    let (mut in_reserve, mut quiet_until) = (JoinSet::new(), Instant::now());
    let mut warn = |text: &str| {
        if Instant::now() >= quiet_until {
            quiet_until = Instant::now() + WARNING_INTERVAL;
            tracing::warn!("{text}");
        }
    };
    loop {
        let (accepted, limit) = (listener.socket.accept().await, system::files_max());
        let reserve = RESERVE.min(limit / 4);
        match accepted {
            // A new descriptor has the lowest free number, so all below it are in use.
            Ok((stream, _)) if stream.as_raw_fd() as u64 >= limit - reserve => {
                warn(CROWDED);
                let served =
                    serve(stream, probes.clone(), stopping.subscribe(), RESERVE_SILENCE_MAX);
                in_reserve.spawn(timeout(RESERVE_TIME, served));
                if in_reserve.len() as u64 >= reserve / 2 {
                    in_reserve.join_next().await;
                }
            }
            Ok((stream, _)) => {
                tokio::spawn(serve(
                    stream,
                    router.clone(),
                    stopping.subscribe(),
                    LINGER_SILENCE_MAX,
                ));
            }
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
            Err(error) => {
                warn(&format!("can't accept a client: {error}"));
                sleep(ERROR_PAUSE).await;
            }
        }
    }
}

/// A node with too many clients must not look dead.
async fn only_probes(request: Request, next: Next) -> Response {
    let response = match request.uri().path() {
        "/healthz" | "/readyz" | "/metrics" => next.run(request).await,
        _ => Refusal(StatusCode::SERVICE_UNAVAILABLE, CROWDED.into()).into_response(),
    };
    ([(header::CONNECTION, "close")], response).into_response()
}

/// hyper ends a connection if a body remains unread, but doesn't say so in the answer.
async fn close_after_refusal(request: Request, next: Next) -> Response {
    let has_body = !request.body().is_end_stream();
    let mut response = next.run(request).await;
    if has_body && !response.status().is_success() {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn serve(
    mut stream: TcpStream,
    router: Router,
    stopping: watch::Receiver<()>,
    silence_max: Duration,
) {
    // An event must not wait until the previous one is acknowledged.
    _ = stream.set_nodelay(true);
    answer(&mut stream, router, stopping).await;
    _ = timeout(LINGER_MAX, linger(stream, silence_max)).await;
}

/// Waits for the client to close its end. Closing a socket with unread bytes resets the connection,
/// and a client that is still sending would get that error instead of its refusal (RFC 9112,
/// section 9.6).
async fn linger(mut stream: TcpStream, silence_max: Duration) -> io::Result<()> {
    stream.shutdown().await?;
    let mut unread = vec![0; 16 << 10];
    while timeout(silence_max, stream.read(&mut unread)).await?? > 0 {}
    Ok(())
}

async fn answer(stream: &mut TcpStream, router: Router, mut stopping: watch::Receiver<()>) {
    let (router, is_used) = (TowerToHyperService::new(router), AtomicBool::new(false));
    let service = service_fn(|request| {
        is_used.store(true, Ordering::Relaxed);
        router.call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(SILENCE_MAX);
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        biased;
        _ = stopping.changed() => {}
        _ = &mut connection => return,
    }
    // hyper would close it at once.
    if !is_used.load(Ordering::Relaxed) && timeout(LAST_CALL, &mut connection).await.is_ok() {
        return;
    }
    connection.as_mut().graceful_shutdown();
    if is_used.load(Ordering::Relaxed) {
        _ = connection.await;
    }
}
