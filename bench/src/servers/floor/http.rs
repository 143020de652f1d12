//! The floor's HTTP server with hyper. Its answers have the headers that the daemon's API promises.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

use super::{Answer, Publish};
use crate::Result;

const ID: &[u8] = br#"{"id":"19b5f3c2a7d41e08-19b5f3c2a7d4e3f1-100000"}"#;
static HEADERS: [(HeaderName, HeaderValue); 7] = [
    header("content-type", "application/json"),
    header("gossiper-status", "caught_up"),
    header("gossiper-members-up", "3"),
    header("gossiper-members", "3"),
    header("cache-control", "no-store"),
    header("x-content-type-options", "nosniff"),
    header("gossiper-features", "status, conditions, history, prefix"),
];

const fn header(name: &'static str, value: &'static str) -> (HeaderName, HeaderValue) {
    (HeaderName::from_static(name), HeaderValue::from_static(value))
}

pub(super) async fn serve(stream: TcpStream, publishes: UnboundedSender<Publish>) -> Result {
    let service = service_fn(move |request| publish(request, publishes.clone()));
    Ok(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await?)
}

async fn publish(
    request: Request<Incoming>,
    publishes: UnboundedSender<Publish>,
) -> Result<Response<Full<Bytes>>> {
    let ((mut head, body), (answer, synced)) = (request.into_parts(), oneshot::channel());
    let payload = body.collect().await?.to_bytes();
    publishes.send(Publish { payload, answer: Answer::Wake(answer) })?;
    synced.await?;
    head.headers.clear();
    head.headers.extend(HEADERS.iter().cloned());
    let mut response = Response::new(Full::new(Bytes::from_static(ID)));
    (*response.status_mut(), *response.headers_mut()) = (StatusCode::CREATED, head.headers);
    Ok(response)
}
