//! The form of a token, and the hosts that need none.

use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use http::Uri;

use crate::Failure;

/// Reads a client's token, which may have spaces around it.
pub fn read_token(path: &Path) -> Result<String, Failure> {
    let token = read_text(path)?.trim().to_owned();
    if token.contains('\n') {
        return Err(format!("{}: the token must be a single line", path.display()).into());
    }
    check_sendable(&token).map_err(|why| format!("{}: {why}", path.display()))?;
    Ok(token)
}

pub fn read_text(path: &Path) -> Result<String, Failure> {
    let text = fs::read_to_string(path).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => format!("{}: save it as UTF-8, not as UTF-16", path.display()),
        _ => format!("{}: {error}", path.display()),
    })?;
    let text = text.trim_start_matches('\u{feff}');
    if text.trim().is_empty() {
        return Err(format!("{}: the token is empty", path.display()).into());
    }
    Ok(text.into())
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
