//! `gossiperd backup`.

use gossiperd_process::output::print;

use crate::Failure;
use crate::cli::BackupArgs;

pub(crate) fn backup(args: BackupArgs) -> Result<(), Failure> {
    let BackupArgs { data, target } = args;
    gossiper_net::backup(&data, &target).map_err(|error| {
        format!("can't copy {} to {}: {error}", data.display(), target.display())
    })?;
    print(format!("{} has all messages that the node had stored", target.display()))
}
