//! The command line of the build for the static page. The page's worker is its only caller.

use std::io::{Write as _, stdout};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use gossiper_lab::testbed::os::worker::call;

use crate::{check, compare, exit, play};

#[derive(Parser)]
enum Command {
    Check(check::CheckArgs),
    Compare(compare::CompareArgs),
    Play(play::PlayArgs),
    /// Print a saved run as the page reads it; the site's build does that for its story
    Recording {
        file: PathBuf,
    },
}

pub(crate) fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Check(args) => check::page::run(&args),
        Command::Compare(args) => compare::page::run(&args),
        Command::Play(args) => play::page::run(&args),
        Command::Recording { file } => play::page::recording(&file)
            .and_then(|json| stdout().write_all(json.as_bytes()).map_err(exit::crash))
            .map(|()| 0),
    };
    exit::with(result.or_else(|failure| {
        let Some(why) = failure.escape() else { return Err(failure) };
        call::<()>(("end", check::page::escaped(why)));
        Ok(0)
    }))
}
