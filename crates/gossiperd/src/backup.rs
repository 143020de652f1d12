//! `gossiperd backup`.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use gossiper_net::BackupMethod;
use gossiperd_client::note;
use gossiperd_process::output::print;

use crate::Failure;
use crate::cli::BackupArgs;

pub(crate) fn backup(args: BackupArgs) -> Result<(), Failure> {
    let BackupArgs { data, target } = args;
    let method = gossiper_net::link_or_copy(&data, &target).map_err(|error| {
        format!("can't copy {} to {}: {error}", data.display(), target.display())
    })?;
    note(match method {
        BackupMethod::Linked => {
            "linked the files, because the target is on the node's volume: move it to another volume soon"
        }
        BackupMethod::Copied if share_a_volume(&data, &target) => {
            "copied the files, and synced them, but the target is on the node's volume: move it to another volume soon"
        }
        BackupMethod::Copied => "copied the files to another volume, and synced them",
    });
    print(format!("{} has all messages that the node had stored", target.display()))
}

/// A backup must also copy between two bind mounts of one volume, because no link can cross a mount.
fn share_a_volume(data: &Path, target: &Path) -> bool {
    match (fs::metadata(data), fs::metadata(target)) {
        (Ok(data), Ok(target)) => data.dev() == target.dev(),
        _ => false,
    }
}
