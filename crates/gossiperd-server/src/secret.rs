//! The cluster's secret in a file.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use gossiper_net::{Secret, sync_and_close};
use gossiperd_process::output::print;

use crate::Failure;

/// `gossiperd secret`.
pub fn create(file: Option<&Path>) -> Result<(), Failure> {
    let text = Secret::generate().to_text();
    let Some(path) = file else {
        return print_privately(&text);
    };
    // Only the owner may read it, and no other process can see it with other permissions before.
    let created = File::options().write(true).create_new(true).mode(0o600).open(path);
    let mut file = created.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            format!("{} exists already. Nodes may need it, so choose another name", path.display())
        }
        _ => format!("can't create {}: {error}", path.display()),
    })?;
    writeln!(file, "{text}").and_then(|()| sync_and_close(file)).map_err(|error| {
        // Without a secret, the file would only be in the way.
        _ = fs::remove_file(path);
        format!("can't write to {}: {error}", path.display()).into()
    })
}

/// Prints a secret. If stdout is a file, as in `gossiperd secret >cluster.key`, other users lose their permissions for that file
/// first, and the secret is synced. Closing a duplicate reports the same errors as closing stdout.
fn print_privately(text: &str) -> Result<(), Failure> {
    const OTHERS: u32 = 0o007;
    let unwritable = |error: io::Error| format!("can't write to stdout: {error}");
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned().map_err(unwritable)?);
    let file = stdout.metadata().map_err(unwritable)?;
    if !file.is_file() {
        return print(text);
    }
    let mode = file.permissions().mode();
    if mode & OTHERS != 0 {
        stdout.set_permissions(Permissions::from_mode(mode & !OTHERS)).map_err(|error| {
            format!(
                "other users could read the file on stdout, and its permissions can't be changed ({error}): \
                 run `gossiperd secret FILE` instead"
            )
        })?;
    }
    print(text)?;
    Ok(sync_and_close(stdout).map_err(unwritable)?)
}

/// Reads a secret. If there is no file yet, it gets a new one.
pub(crate) fn read_or_create(path: &Path) -> Result<Secret, Failure> {
    if !path.exists() {
        create(Some(path))?;
    }
    Ok(read(path)?.swap_remove(0))
}

/// Reads one or more secrets, and warns if others can read them, too.
pub(crate) fn read(path: &Path) -> Result<Vec<Secret>, Failure> {
    let secrets = Secret::all_from_file(path)?;
    warn_if_public(path);
    Ok(secrets)
}

/// Everyone can read what a shell writes to a file, unless the umask forbids it. If the file can't be
/// changed, as in a container with mounted secrets, its rights are someone else's decision.
pub(crate) fn warn_if_public(path: &Path) {
    let mode = fs::metadata(path).map_or(0, |file| file.permissions().mode());
    // Under systemd, only the service itself can't change it.
    let is_service = std::env::var_os("NOTIFY_SOCKET").is_some();
    if mode & 0o004 != 0 && (is_service || File::options().append(true).open(path).is_ok()) {
        let path = path.display();
        tracing::warn!(
            "other users of this machine may be able to read {path}; `chmod o-r {path}` changes that"
        );
    }
}
