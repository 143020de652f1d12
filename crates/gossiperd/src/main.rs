//! `gossiperd`: broadcast between machines, without a broker.
//!
//! `cli.rs` has the arguments, and `commands.rs` the commands that use a node's HTTP API. The node is in
//! gossiperd-server, and `gossiperd sync` in gossiperd-agent.

mod backup;
mod cli;
mod commands;
mod environment;

use std::{env, io, process, thread};

use clap::CommandFactory as _;
use gossiperd_api::Failure;
use gossiperd_client::note;
use gossiperd_process::output::print;
use gossiperd_process::{output, signals};
use gossiperd_server::cli::LogFormat;
use gossiperd_server::{secret, serve};
use tokio::runtime::{Builder, Runtime};

use crate::cli::{Cli, Command, SubscribeArgs};

/// Much memory is freed by another thread than the one that allocated it, which is slow with glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The command has failed. For `get`, the key has no value. clap exits with 2 for invalid arguments.
const EXIT_FAILED: i32 = 1;
/// `get` can't tell whether the key has a value. Scripts take 1 for "no value", so that has kept its
/// code, and the failures have this one.
const EXIT_UNKNOWN: i32 = 3;
/// A node has refused a conditional write.
const EXIT_CONDITION: i32 = 4;
/// `sync --once` has left usable files, but not all the newest ones.
const EXIT_EARLIER_FILES: i32 = 5;

async fn run(command: Command) -> Result<(), Failure> {
    let handles_signals = matches!(
        command,
        Command::Serve(_)
            | Command::Dev(_)
            | Command::Sync(_)
            | Command::Subscribe(SubscribeArgs { reader: Some(_), .. })
    );
    if !handles_signals {
        signals::exit_as_usual()?;
    }
    match command {
        Command::Serve(args) => serve::serve(*args).await,
        Command::Dev(args) => serve::dev(args).await,
        Command::Backup(args) => backup::backup(args),
        Command::Secret { file } => secret::create(file.as_deref()),
        Command::Publish(args) => commands::publish(args).await,
        Command::Subscribe(args) => commands::subscribe(args).await,
        Command::Set(args) => commands::set(args).await,
        Command::Get(args) => commands::get(args).await,
        Command::Keys(args) => output::buffered(commands::keys(args)).await,
        Command::Remove(args) => commands::remove(args).await,
        Command::History(args) => commands::history(args).await,
        Command::Restore(args) => commands::restore(args).await,
        Command::Export(args) => commands::export(args).await,
        Command::Import(args) => commands::import(args).await,
        Command::Republish(args) => commands::republish(args).await,
        Command::Topics(args) => commands::topics(args).await,
        Command::RemoveTopic(args) => commands::remove_topic(args).await,
        Command::Watch(args) => output::buffered(commands::watch(args)).await,
        Command::Sync(args) => commands::sync(*args).await,
        Command::Upload(args) => commands::upload(args).await,
        Command::Override(args) => commands::override_stages(args).await,
        Command::Rollout(args) => commands::rollout(args).await,
        Command::Rollback(args) => commands::rollback(args).await,
        Command::Members(args) => commands::members(args).await,
        Command::Leave(args) => commands::leave(args).await,
        Command::Forget(args) => commands::forget(args).await,
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "gossiperd", &mut script);
            print(String::from_utf8(script)?)
        }
        Command::ManPages { folder } => Ok(clap_mangen::generate_to(Cli::command(), folder)?),
    }
}

/// A node leaves one core to the thread of its log. On two cores, its tasks then share one thread, and a lone request
/// wakes no other. Tokio's own variable overrides this.
fn runtime(command: &Command) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if matches!(command, Command::Serve(_)) && env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        builder.worker_threads((cores - 1).max(1));
    }
    if matches!(command, Command::Serve(_) | Command::Dev(_))
        && let Some(threads) = serve::blocking_threads_max()
    {
        builder.max_blocking_threads(threads);
    }
    builder.enable_all().build()
}

fn main() {
    let command = environment::parse().command;
    if matches!(command, Command::Serve(_) | Command::Dev(_)) {
        serve::fit_allocator();
    }
    let logs_json = matches!(&command, Command::Serve(args) if args.log_format == LogFormat::Json);
    let is_get = matches!(command, Command::Get(_));
    let runtime = runtime(&command).unwrap_or_else(|error| {
        note(&format!("error: can't start: {error}; check `ulimit -n` and `ulimit -u`"));
        process::exit(if is_get { EXIT_UNKNOWN } else { EXIT_FAILED })
    });
    let code = match runtime.block_on(run(command)) {
        Ok(()) => 0,
        Err(error) => {
            if logs_json && tracing::enabled!(tracing::Level::ERROR) {
                tracing::error!("{error}");
            } else if !output::is_closed(&error) {
                // A consumer that closes stdout, as `head` does, has seen enough.
                note(&format!("error: {error}"));
            }
            if is_get && !commands::is_no_value(&error) {
                EXIT_UNKNOWN
            } else if commands::is_condition_false(&error) {
                EXIT_CONDITION
            } else if gossiperd_agent::has_earlier_files(&error) {
                EXIT_EARLIER_FILES
            } else {
                EXIT_FAILED
            }
        }
    };
    // Returning would wait for threads, such as one that asks a name server that doesn't answer.
    process::exit(code);
}
