//! `gossiperd`: broadcast between machines, without a broker.
//!
//! `cli.rs` has the arguments, `serve.rs` starts nodes, `api.rs` is their HTTP API, and `client.rs`
//! uses it from a terminal. Until a node is ready, `starting.rs` answers for it. `page.rs` serves
//! the page for browsers.

mod api;
mod backup;
mod cli;
mod client;
mod connections;
mod environment;
mod guard;
mod lifecycle;
mod metrics;
mod origins;
mod page;
mod remote;
mod retention;
mod secret;
mod serve;
mod signals;
mod starting;
mod system;
mod tokens;

use std::io::{self, Write as _};
use std::process;

use crate::cli::{Command, LogFormat};

/// Much memory is freed by another thread than the one that allocated it, which is slow with glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// An error, in words for the user.
type Failure = Box<dyn std::error::Error + Send + Sync>;

async fn run(command: Command) -> Result<(), Failure> {
    if !matches!(command, Command::Serve(_) | Command::Dev(_)) {
        signals::exit_as_usual()?;
    }
    match command {
        Command::Serve(args) => serve::serve(args).await,
        Command::Dev(args) => serve::dev(args).await,
        Command::Backup(args) => backup::backup(args),
        Command::Secret { file } => secret::create(file.as_deref()),
        Command::Publish(args) => client::publish(args).await,
        Command::Subscribe(args) => client::subscribe(args).await,
        Command::Set(args) => client::set(args).await,
        Command::Get(args) => client::get(args).await,
        Command::Keys(args) => client::keys(args).await,
        Command::Remove(args) => client::remove(args).await,
        Command::Topics(args) => client::topics(args).await,
        Command::RemoveTopic(args) => client::remove_topic(args).await,
        Command::Watch(args) => client::watch(args).await,
        Command::Members(args) => client::members(args).await,
        Command::Leave(args) => client::leave(args).await,
        Command::Forget(args) => client::forget(args).await,
    }
}

#[tokio::main]
async fn main() {
    let command = environment::parse().command;
    let logs_json = matches!(&command, Command::Serve(args) if args.log_format == LogFormat::Json);
    let result = run(command).await;
    if let Err(error) = &result {
        // A reader that closes stdout, as `head` does, has seen enough.
        let cause = error.downcast_ref().map(io::Error::kind);
        if logs_json && tracing::enabled!(tracing::Level::ERROR) {
            tracing::error!("{error}");
        } else if cause != Some(io::ErrorKind::BrokenPipe) {
            note(&format!("error: {error}"));
        }
    }
    // Returning would wait for threads, such as one that asks a name server that doesn't answer.
    process::exit(i32::from(result.is_err()));
}

/// Prints a line. A closed stdout is an error, so that a subscriber ends when its reader does.
fn print(line: impl AsRef<[u8]>) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(line.as_ref())?;
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}

/// Prints a line to stderr. If that is closed, there is nothing left to do.
fn note(line: &str) {
    _ = writeln!(io::stderr(), "{line}");
}
