//! Which keys can be files, and in which folders those files are.

use super::{PRIVATE, SEED};

/// `NAME_MAX` of common file systems.
const NAME_MAX: usize = 255;

/// Refuses a key unless it is the only spelling of a path within the folder.
pub fn check_name(key: &str) -> Result<(), String> {
    let fault = |part: &str| match part {
        "" => Some("it begins or ends with a slash, or has two in a row"),
        "." | ".." => Some("it has `.` or `..` as a part"),
        _ if part.eq_ignore_ascii_case(PRIVATE) => Some("the agent's journal has this name"),
        _ if part.eq_ignore_ascii_case(SEED) => Some("the agent's new files have this name"),
        _ if part.len() > NAME_MAX => Some("a part has more than 255 bytes"),
        // A line feed or a tab would split the name for hooks that read a list of files.
        _ if part.contains(char::is_control) => Some("it has a control character"),
        _ => None,
    };
    match key.split('/').find_map(fault) {
        Some(fault) => Err(format!("the key {key:?} can't be a file: {fault}")),
        None => Ok(()),
    }
}

/// The folders that contain a key's file, outermost first.
pub(crate) fn ancestors(key: &str) -> impl Iterator<Item = &str> {
    key.match_indices('/').map(|(at, _)| &key[..at])
}
