//! The files of `--token-file` and `--ca-file`.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use gossiperd_api::access::read_token;
use reqwest::Certificate;
use reqwest::header::HeaderValue;

use crate::{Failure, lock};

/// Several times the bundle of all public authorities.
const CA_FILE_MAX: u64 = 4 << 20;

pub(super) enum Token {
    /// It is read for each request, so a command that runs for long follows a rotation. While the file is missing or
    /// empty, as during `fetch-token > file`, the `last` token stays in use.
    File { path: PathBuf, last: Mutex<HeaderValue>, standing: Mutex<Standing> },
    /// It came from a pipe, as with `<(…)`, which can be read only once.
    Fixed(HeaderValue),
}

/// How the nodes have answered to the token of a file.
#[derive(Clone, Copy)]
pub(super) enum Standing {
    NeverAccepted,
    Accepted,
    RefusedSince(Instant),
}

impl Token {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let header = authorization(path)?;
        if !path.is_file() {
            return Ok(Self::Fixed(header));
        }
        let standing = Mutex::new(Standing::NeverAccepted);
        Ok(Self::File { path: path.into(), last: Mutex::new(header), standing })
    }

    pub(super) fn header(&self) -> HeaderValue {
        match self {
            Self::File { path, last, .. } => {
                let mut last = lock(last);
                if let Ok(header) = authorization(path) {
                    *last = header;
                }
                last.clone()
            }
            Self::Fixed(header) => header.clone(),
        }
    }

    pub(super) fn on_accepted(&self) {
        if let Self::File { standing, .. } = self {
            *lock(standing) = Standing::Accepted;
        }
    }

    /// Returns whether a rotation may be under way: the file has worked before, and the nodes have refused it for less
    /// than `patience`. The nodes and the file never get a new token at the same moment.
    pub(super) fn on_refused(&self, patience: Duration) -> bool {
        let Self::File { standing, .. } = self else { return false };
        let mut standing = lock(standing);
        if matches!(*standing, Standing::Accepted) {
            *standing = Standing::RefusedSince(Instant::now());
        }
        matches!(*standing, Standing::RefusedSince(since) if since.elapsed() < patience)
    }
}

fn authorization(path: &Path) -> Result<HeaderValue, Failure> {
    let mut header = HeaderValue::try_from(format!("Bearer {}", read_token(path)?))?;
    header.set_sensitive(true);
    Ok(header)
}

/// Reads certificates as PEM, or one as DER, which is how Windows exports them.
pub(super) fn authorities(path: &Path) -> Result<Vec<Certificate>, Failure> {
    let invalid = |why: &dyn std::fmt::Display| format!("--ca-file {}: {why}", path.display());
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(CA_FILE_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| invalid(&error))? as u64 > CA_FILE_MAX {
        return Err(invalid(&format!("it has more than {CA_FILE_MAX} bytes")).into());
    }
    // The tag of a sequence, and the mark of a length of one or two bytes.
    let certificates = if matches!(bytes[..], [0x30, 0x81 | 0x82, ..]) {
        Certificate::from_der(&bytes).map(|certificate| vec![certificate])
    } else {
        // Each of the files that were joined can have a byte order mark.
        let text = encoding_rs::UTF_8.decode(&bytes).0.replace('\u{feff}', "");
        Certificate::from_pem_bundle(text.as_bytes())
    };
    let certificates = certificates.ok().filter(|certificates| !certificates.is_empty());
    Ok(certificates
        .ok_or_else(|| invalid(&"expected -----BEGIN CERTIFICATE----- and base64, in UTF-8"))?)
}
