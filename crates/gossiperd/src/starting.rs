//! Answers requests while a node starts. That takes a while if its data folder is large, or if an
//! earlier release has written it.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::sync::oneshot;
use tokio::task;

use crate::Failure;
use crate::api::Refusal;
use crate::connections::{self, Listener};

/// Serves the API's address until the node is ready.
pub(crate) struct Starting {
    status: Status,
    end: oneshot::Sender<()>,
    /// Ends when no more connections are accepted.
    accepting: task::JoinHandle<()>,
}

impl Starting {
    /// Says that the process runs, but that the node isn't ready.
    pub(crate) fn serve(listener: &Listener) -> Result<Self, Failure> {
        let listener = connections::duplicate(listener)?;
        let status = Status::default();
        let router = Router::new()
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/v1/topics/{topic}/events", get(events))
            .route("/v1/events", get(events))
            .route("/v1/members/events", get(events))
            .fallback(|State(status): State<Status>| async move {
                Refusal(StatusCode::SERVICE_UNAVAILABLE, status.text())
            })
            // The next request may already be one for the node.
            .layer(axum::middleware::map_response(async |response: axum::response::Response| {
                ([(header::CONNECTION, "close")], response)
            }))
            .with_state(status.clone());
        let (end, ended) = oneshot::channel::<()>();
        let accepting = tokio::spawn(async {
            connections::accept(listener, router, async { _ = ended.await }).await;
        });
        Ok(Self { status, end, accepting })
    }

    /// From now on, new connections wait for the node.
    pub(crate) async fn end(self) {
        drop(self.end);
        _ = self.accepting.await;
    }

    /// Upgrades a data folder if an earlier release has written it.
    pub(crate) async fn upgrade(&self, folder: PathBuf) -> Result<(), Failure> {
        let status = self.status.clone();
        let upgrade = move || gossiper_net::upgrade(folder, |part| status.set(part));
        Ok(task::spawn_blocking(upgrade).await??)
    }
}

/// A stream that ends at once. Clients connect again after that, but many give up after an error.
async fn events() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "text/event-stream")], ": the node is starting\n\n")
}

/// How far the start is.
#[derive(Clone, Default)]
struct Status(Arc<Mutex<Option<Upgrade>>>);

struct Upgrade {
    since: Instant,
    /// From 0 to 1.
    done: f64,
}

impl Status {
    fn lock(&self) -> MutexGuard<'_, Option<Upgrade>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, done: f64) {
        self.lock().get_or_insert_with(|| Upgrade { since: Instant::now(), done }).done = done;
    }

    fn text(&self) -> String {
        match &*self.lock() {
            Some(Upgrade { since, done }) if *done < 1.0 => progress(*done, since.elapsed()),
            _ => "the node is starting".into(),
        }
    }
}

fn progress(done: f64, time: Duration) -> String {
    let percent = done * 100.0;
    let text = format!("upgrading the data folder: {percent:.0} %");
    // The beginning says little about the rest.
    if done < 0.01 {
        return text;
    }
    format!("{text}, about {:.0} s left", (time.as_secs_f64() * (1.0 - done) / done).ceil())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_status_says_how_long_an_upgrade_takes() {
        let status = Status::default();
        assert_eq!(status.text(), "the node is starting");
        status.set(0.0);
        assert_eq!(status.text(), "upgrading the data folder: 0 %");
        let text = progress(0.4, Duration::from_secs(20));
        assert_eq!(text, "upgrading the data folder: 40 %, about 30 s left");
        status.set(1.0);
        assert_eq!(status.text(), "the node is starting");
    }

    #[tokio::test]
    async fn requests_get_an_answer_while_the_node_starts() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listener = Listener { socket, origins: vec!["http://app".into()] };
        let starting = Starting::serve(&listener).unwrap();
        starting.status.set(0.5);
        let address = listener.socket.local_addr().unwrap();
        let get = |path: &'static str| async move {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let request = format!("GET {path} HTTP/1.0\r\nOrigin: http://app\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.unwrap();
            answer
        };
        assert!(get("/healthz").await.starts_with("HTTP/1.0 200"));
        assert!(get("/v1/topics/t/events").await.starts_with("HTTP/1.0 200"));
        for path in ["/readyz", "/v1/members"] {
            let answer = get(path).await;
            assert!(answer.starts_with("HTTP/1.0 503"), "{answer}");
            assert!(answer.contains("access-control-allow-origin: http://app"), "{answer}");
            assert!(answer.contains("upgrading the data folder: 50 %"), "{answer}");
        }
        starting.end().await;
        tokio::select! {
            accepted = listener.socket.accept() => drop(accepted.unwrap()),
            answer = get("/healthz") => panic!("the node itself has to answer: {answer}"),
        }
    }
}
