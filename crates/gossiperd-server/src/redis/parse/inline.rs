//! Inline commands: a line of words, as people type them.

use bytes::BytesMut;

use super::Command;
use crate::redis::reply::{Protocol, Reply};

/// Whether a line belongs to an HTTP request. A web page can choose the method, so the first line of a
/// connection is judged by its end: `PUBLISH /news HTTP/1.1` is valid in both protocols.
pub(super) fn is_http(line: &[u8], is_first: bool) -> bool {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let Some(name) = words.next() else { return false };
    let is_request_line = is_first && words.next_back().is_some_and(|it| it.starts_with(b"HTTP/"));
    is_request_line || name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

pub(super) fn command(words: &[Vec<u8>]) -> Command {
    let mut frame = BytesMut::new();
    let mut array = Reply::new(&mut frame, Protocol::Resp2);
    array.array(words.len());
    for word in words {
        array.bulk(word);
    }
    Command(frame.freeze())
}

/// Divides a line into words. Returns `None` if a quote isn't closed, or doesn't end its word.
pub(super) fn words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut rest, mut words) = (line.trim_ascii_start(), Vec::new());
    while !rest.is_empty() {
        let is_special = |byte: &u8| byte.is_ascii_whitespace() || matches!(byte, b'"' | b'\'');
        let (plain, after) = rest.split_at(rest.iter().position(is_special).unwrap_or(rest.len()));
        let mut word = plain.to_vec();
        rest = match after {
            [b'"', quoted @ ..] => double_quoted(quoted, &mut word)?,
            [b'\'', quoted @ ..] => single_quoted(quoted, &mut word)?,
            _ => after,
        };
        if rest.first().is_some_and(|byte| !byte.is_ascii_whitespace()) {
            return None;
        }
        words.push(word);
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

/// Adds the text up to the closing quote to the word, and returns the rest.
fn double_quoted<'a>(mut text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, rest) = match text {
            [] => return None,
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', b'x', high, low, rest @ ..] if hex(*high, *low).is_some() => {
                (hex(*high, *low)?, rest)
            }
            [b'\\', b'n', rest @ ..] => (b'\n', rest),
            [b'\\', b'r', rest @ ..] => (b'\r', rest),
            [b'\\', b't', rest @ ..] => (b'\t', rest),
            [b'\\', b'b', rest @ ..] => (0x08, rest),
            [b'\\', b'a', rest @ ..] => (0x07, rest),
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (*byte, rest),
        };
        word.push(byte);
        text = rest;
    }
}

fn single_quoted<'a>(mut text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, rest) = match text {
            [] => return None,
            [b'\'', rest @ ..] => return Some(rest),
            [b'\\', byte @ b'\'', rest @ ..] | [byte, rest @ ..] => (*byte, rest),
        };
        word.push(byte);
        text = rest;
    }
}

fn hex(high: u8, low: u8) -> Option<u8> {
    Some((char::from(high).to_digit(16)? * 16 + char::from(low).to_digit(16)?) as u8)
}
