//! The form of a token and of its file, and the hosts that need no token.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::{fs, io};

use http::Uri;

use crate::Failure;

/// The text of a file.
pub struct Text {
    /// It has U+FFFD in place of invalid bytes.
    pub lossy: String,
    has_errors: bool,
}

impl Text {
    /// Reads UTF-8, or the encoding that a byte order mark names.
    pub fn read(path: &Path) -> io::Result<Self> {
        let bytes = fs::read(path)?;
        let (text, _, has_errors) = encoding_rs::UTF_8.decode(&bytes);
        Ok(Self { lossy: text.into(), has_errors })
    }

    /// Fails if the file has another encoding. UTF-16 without a byte order mark shows by its NULs.
    pub fn exact(&self) -> Result<&str, &'static str> {
        if self.has_errors || self.lossy.contains('\0') {
            return Err("it is neither UTF-8, nor UTF-16 with a byte order mark: save it as UTF-8");
        }
        Ok(&self.lossy)
    }
}

/// Reads a client's token, which may have spaces around it.
pub fn read_token(path: &Path) -> Result<String, Failure> {
    let invalid = |why: &str| format!("{}: {why}", path.display());
    let text = Text::read(path).map_err(|error| invalid(&error.to_string()))?;
    let token = text.exact().map_err(invalid)?.trim();
    if token.is_empty() {
        return Err(invalid("the token is empty").into());
    } else if token.contains('\n') {
        return Err(invalid("the token must be a single line").into());
    }
    check_sendable(token).map_err(invalid)?;
    Ok(token.into())
}

pub fn check_sendable(token: &str) -> Result<(), &'static str> {
    match token.bytes().all(|byte| byte.is_ascii_graphic() || matches!(byte, b' ' | b'\t')) {
        true => Ok(()),
        false => {
            Err("use only printable ASCII characters in a token, because HTTP can't carry others")
        }
    }
}

/// A foreign name can point to loopback, and a web page could use it.
pub fn is_local(host: &str) -> bool {
    if let Ok(address) = host.parse::<SocketAddr>() {
        return address.ip().is_loopback();
    }
    if let Ok(address) = host.parse::<Ipv4Addr>() {
        return address.is_loopback();
    }
    let uri: Option<Uri> = format!("http://{host}/").parse().ok();
    let name = uri.as_ref().and_then(Uri::host).unwrap_or_default();
    let address = name.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    name.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}
