//! The HTTP server of `play --web` and `serve`. A connection has one request, and everything that a
//! stranger can make the server hold has a limit.

use std::fs::File;
use std::io::{self, BufWriter, Cursor, Read, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// Further connections are closed at once. A browser opens six.
const CONNECTIONS_MAX: usize = 64;
/// The longest request line and headers. Other servers on 127.0.0.1 may have set large cookies.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// The longest body, which is a command of `play`.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The time for sending a whole request, and for each part of the answer to be taken.
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

/// A response, whose body is read only while it is sent.
pub(crate) struct Answer {
    status: u16,
    content_type: &'static str,
    length: u64,
    body: Box<dyn Read>,
}

impl Answer {
    pub(crate) fn new(status: u16, content_type: &'static str, body: impl Into<Vec<u8>>) -> Self {
        let body = body.into();
        Self { status, content_type, length: body.len() as u64, body: Box::new(Cursor::new(body)) }
    }

    /// A file that is still growing is sent with its present length.
    pub(crate) fn file(content_type: &'static str, file: File) -> io::Result<Self> {
        let length = file.metadata()?.len();
        Ok(Self { status: 200, content_type, length, body: Box::new(file.take(length)) })
    }

    fn without_body(self) -> Self {
        Self { body: Box::new(io::empty()), ..self }
    }

    fn send(mut self, stream: &TcpStream, headers: Headers) -> io::Result<()> {
        let Self { status, content_type, length, .. } = self;
        let reason = if status == 200 { "OK" } else { "Refused" };
        let mut out = BufWriter::new(stream);
        write!(out, "HTTP/1.1 {status} {reason}\r\n")?;
        write!(out, "Content-Type: {content_type}\r\nContent-Length: {length}\r\n")?;
        for (name, value) in headers {
            write!(out, "{name}: {value}\r\n")?;
        }
        out.write_all(b"Connection: close\r\n\r\n")?;
        io::copy(&mut self.body, &mut out)?;
        out.flush()
    }
}

/// The names and values of the headers that a server adds to each of its answers.
pub(crate) type Headers = &'static [(&'static str, &'static str)];

pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) url: String,
    headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| &*it.1)
    }
}

/// Answers requests forever.
pub(crate) fn serve(
    listener: &TcpListener,
    headers: Headers,
    route: impl Fn(&Request) -> Answer + Send + Sync + 'static,
) {
    let route = Arc::new(route);
    for stream in listener.incoming() {
        match stream {
            // Each connection holds one reference to the function.
            Ok(stream) if Arc::strong_count(&route) <= CONNECTIONS_MAX => {
                let route = Arc::clone(&route);
                // After an error, the connection is closed, and there is nothing else to do.
                let _ = thread::Builder::new().spawn(move || exchange(stream, headers, &*route));
            }
            Ok(_) => {}
            // The process may be out of descriptors for a moment.
            Err(_) => thread::sleep(Duration::from_millis(100)),
        }
    }
}

fn exchange(
    mut stream: TcpStream,
    headers: Headers,
    route: &impl Fn(&Request) -> Answer,
) -> io::Result<()> {
    let deadline = Instant::now() + PATIENCE;
    let mut bytes = Vec::new();
    let read = |stream: &mut TcpStream, bytes: &mut Vec<u8>| {
        // This fails once the time left is zero.
        stream.set_read_timeout(Some(deadline.saturating_duration_since(Instant::now())))?;
        let mut buffer = [0; 8192];
        match stream.read(&mut buffer)? {
            0 => Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
            count => bytes.write_all(&buffer[..count]),
        }
    };
    let answer = loop {
        read(&mut stream, &mut bytes)?;
        match parse(&bytes) {
            Ok(None) => {}
            Ok(Some(request)) if request.method == "HEAD" => break route(&request).without_body(),
            Ok(Some(request)) => break route(&request),
            Err(refusal) => break refusal,
        }
    };
    stream.set_write_timeout(Some(PATIENCE))?;
    answer.send(&stream, headers)?;
    stream.shutdown(Shutdown::Write)?;
    // Closing with unread input would reset the connection, and the client could miss the answer.
    loop {
        read(&mut stream, &mut Vec::new())?;
    }
}

/// Returns `None` if the request isn't complete yet.
fn parse(bytes: &[u8]) -> Result<Option<Request>, Answer> {
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut head = httparse::Request::new(&mut headers);
    let start = match head.parse(&bytes[..bytes.len().min(HEAD_BYTES_MAX)]) {
        Ok(httparse::Status::Complete(start)) => start,
        Ok(httparse::Status::Partial) if bytes.len() < HEAD_BYTES_MAX => return Ok(None),
        _ => {
            return Err(Answer::new(
                400,
                TEXT,
                "the request isn't HTTP, or its headers are too long",
            ));
        }
    };
    let header =
        |it: &httparse::Header<'_>| (it.name.into(), String::from_utf8_lossy(it.value).into());
    let request = Request {
        method: head.method.unwrap_or_default().into(),
        url: head.path.unwrap_or_default().into(),
        headers: head.headers.iter().map(header).collect(),
        body: Vec::new(),
    };
    let length = request.header("Content-Length").map_or(Ok(0), str::parse::<usize>);
    let Ok(length @ 0..=BODY_BYTES_MAX) = length else {
        let text = format!("a command or another body has at most {} KiB", BODY_BYTES_MAX >> 10);
        return Err(Answer::new(413, TEXT, text));
    };
    Ok(bytes.get(start..start + length).map(|body| Request { body: body.into(), ..request }))
}
