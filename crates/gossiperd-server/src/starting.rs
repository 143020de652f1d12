//! Answers requests while a node starts. That takes a while if its data folder is large, or if an
//! earlier release has written it.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::task;

use crate::Failure;
use crate::currency::Report;
use crate::headers::EVENT_STREAM;
use crate::refusal::Refusal;

/// Most starts take far less, and clients wait at least twice as long for a response.
pub(crate) const HOLD: Duration = Duration::from_secs(5);
/// How long `/readyz` waits for a node that is catching up. Kubernetes gives a probe one second.
pub(crate) const READY_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a request waits for the node. Scripts use the API as soon as `/healthz` succeeds.
pub(crate) fn hold(path: &str, usual: Duration) -> Duration {
    match path {
        "/healthz" => Duration::ZERO,
        "/readyz" => READY_TIMEOUT,
        _ => usual,
    }
}

#[derive(Default)]
pub(crate) struct Starting {
    status: Status,
}

impl Starting {
    /// Says that the process runs, but that the node isn't ready.
    pub(crate) fn routes(&self) -> Router {
        Router::new()
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/v1/topics/{topic}/events", get(events))
            .route("/v1/events", get(events))
            .route("/v1/members/events", get(events))
            .fallback(|State(status): State<Status>| async move {
                (
                    Report::STARTING.headers(),
                    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, status.text()),
                )
            })
            .with_state(self.status.clone())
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
    (EVENT_STREAM, Report::STARTING.headers(), ": the node is starting\n\n")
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
    use std::io::Write as _;

    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpStream;

    use super::*;
    use crate::connections::{Server, Settings};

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

    fn start(hold: Duration) -> Server {
        let settings = Settings { hold, ..Settings::plain(vec!["http://app".into()]) };
        Server::start("127.0.0.1:0".parse().unwrap(), settings).unwrap()
    }

    async fn ask(server: &Server, path: &str) -> String {
        // The server runs in this thread. So the request is there before the server begins to time the client's silence.
        let mut stream = std::net::TcpStream::connect(server.address).unwrap();
        let request = format!("GET {path} HTTP/1.0\r\nOrigin: http://app\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        stream.set_nonblocking(true).unwrap();
        let mut answer = String::new();
        TcpStream::from_std(stream).unwrap().read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn a_long_upgrade_answers_with_its_progress() {
        let server = start(Duration::from_millis(1));
        server.starting().status.set(0.5);
        let paths = ["/healthz", "/v1/topics/t/events", "/readyz", "/v1/members"];
        let answers = futures_util::future::join_all(paths.map(|path| ask(&server, path))).await;
        assert!(answers[..2].iter().all(|it| it.starts_with("HTTP/1.0 200")), "{answers:?}");
        for answer in &answers[2..] {
            assert!(answer.starts_with("HTTP/1.0 503"), "{answer}");
            assert!(answer.contains("access-control-allow-origin: http://app"), "{answer}");
            assert!(answer.contains("upgrading the data folder: 50 %"), "{answer}");
        }
    }

    #[tokio::test]
    async fn a_request_waits_for_the_node() {
        let server = start(Duration::from_secs(3_600));
        let started = async {
            // Both ends run in this thread, so the first request is being held by then.
            assert!(ask(&server, "/healthz").await.starts_with("HTTP/1.0 200"));
            server.route(Router::new().fallback(|| async { "the node itself" }));
        };
        let (answer, ()) = tokio::join!(biased; ask(&server, "/v1/members"), started);
        assert!(answer.ends_with("the node itself"), "{answer}");
    }
}
