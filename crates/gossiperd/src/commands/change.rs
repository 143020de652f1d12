//! `gossiperd set` and `gossiperd remove`.

use std::io::{self, IsTerminal as _, Read as _};
use std::time::Duration;

use encoding_rs::Encoding;
use gossiperd_api::answer::RemovedKeys;
use gossiperd_api::request::Prefix;
use gossiperd_api::rollout::command;
use gossiperd_api::{KeyEntry, PAYLOAD_MAX};
use gossiperd_client::pages::each_key;
use gossiperd_client::remote::{Remote, explain, idempotency_key, is_in_doubt, refusal};
use gossiperd_client::write::{Condition, Write};
use gossiperd_client::{note, warn_if_stale};
use gossiperd_process::output::print;
use reqwest::{Method, StatusCode};
use rustix::fs::{FileType, fstat};

use super::advice::{Repeat, connection_flags, flag, may_print, repeat_with_key, write_flags};
use super::applied::{self, Waiter, Written};
use super::batches::{Earlier, Job, PARTIAL_ROLLOUT};
use super::edits::Outdated;
use super::lines::unreadable;
use super::progress::{Progress, if_interrupted};
use super::rollback::Overtaken;
use super::{confirm, warn_if_isolated, warn_if_pattern, writer};
use crate::Failure;
use crate::cli::{ChangeArgs, Client, RemoveArgs, SetArgs};

/// How long a node may take to remove a prefix. A million keys take about a minute.
const REMOVAL_TIME_MAX: Duration = Duration::from_secs(3600);

fn with_flags<'a>(topic: &'a str, key: &'a str, flags: &'a ChangeArgs) -> Write<'a> {
    Write {
        condition: flags.if_match.map(Condition::Matches),
        idempotency_key: flags.idempotency_key.as_deref(),
        ..Write::new(topic, key, flags.reach)
    }
}

/// Makes the change of one key, and waits as its flags say. `command_with` prints this command with the given flags, if it can.
async fn change_key(
    node: &Remote,
    write: Write<'_>,
    (change, client): (&ChangeArgs, &Client),
    command_with: impl FnOnce(Vec<String>) -> Option<String>,
) -> Result<(), Failure> {
    let waiter = Waiter::open(&change.wait, client, write.topic).await?;
    // The write makes its own condition false, so only this key lets another run succeed.
    let needs_key = write.condition.is_some() && write.idempotency_key.is_none();
    let own_key = needs_key.then(idempotency_key).transpose()?;
    let repeat = Repeat(own_key.as_ref().map(|own_key| {
        let condition = match change.if_match {
            Some(id) => flag("--if-match", &id.to_string()),
            None => vec!["--if-absent".into()],
        };
        let (wait, others) = (change.wait.flags(), write_flags(change.reach, client));
        let flags = [condition, flag("--idempotency-key", own_key), wait, others].concat();
        repeat_with_key(own_key, command_with(flags))
    }));
    let (key, is_removal) = (write.key, write.value.is_none());
    let write = Write { idempotency_key: own_key.as_deref().or(write.idempotency_key), ..write };
    let answer = write.send(node).await.map_err(|error| repeat.if_in_doubt(error))?;
    warn_if_isolated(node);
    confirm(change.reach, &answer).map_err(|error| repeat.after_write(error))?;
    let written =
        if is_removal { Written::removal(key, &answer) } else { Written::new(key, &answer) };
    applied::wait(waiter, vec![written]).await.map_err(|error| repeat.after_write(error))
}

/// Whether a write was refused, because its condition doesn't hold.
pub(crate) fn is_condition_false(error: &Failure) -> bool {
    refusal(error) == Some(StatusCode::PRECONDITION_FAILED)
        || error.is::<Outdated>()
        || error.is::<Overtaken>()
}

/// `gossiperd set`.
pub(crate) async fn set(args: SetArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.key.topic);
    let node = writer(&args.key.client, args.change.reach)?;
    let mut write = with_flags(&args.key.topic, &args.key.key, &args.change);
    // An invalid name fails before anyone types the value.
    _ = node.request(Method::PUT, &["v1", "topics", write.topic, "keys", write.key])?;
    write.value = Some(args.value.clone().map_or_else(read_value, |value| Ok(value.into()))?);
    write.lifetime = args.lifetime.map(Into::into);
    if args.if_absent {
        write.condition = Some(Condition::Absent);
    }
    let command_with = |mut flags: Vec<String>| {
        let value = args.value.as_deref().filter(|value| may_print(value))?;
        flags.extend(args.lifetime.iter().flat_map(|ttl| flag("--ttl", &ttl.to_string())));
        Some(command("set", &[&args.key.topic, &args.key.key, value], &flags))
    };
    change_key(&node, write, (&args.change, &args.key.client), command_with).await
}

/// A value can be any file, so it keeps its exact bytes.
fn read_value() -> Result<Vec<u8>, Failure> {
    if io::stdin().is_terminal() {
        note("type the value; Ctrl+D ends it");
    }
    let mut value = Vec::new();
    io::stdin().take(PAYLOAD_MAX as u64 + 1).read_to_end(&mut value).map_err(unreadable)?;
    if value.len() > PAYLOAD_MAX {
        return Err(format!("the value has more than {PAYLOAD_MAX} bytes").into());
    }
    if value.is_empty() {
        return Err("nothing is changed, because stdin is empty. Has the command before this one failed, or is a variable unset? \
                    To store an empty value, pass '' as the value"
            .into());
    }
    if is_word_with_line_break(&value) && !is_stdin_a_file() {
        return Err("nothing is changed, because stdin is at most one word and a line break, as from `echo`, and programs would get \
                    the line break, too. Pass the word as an argument, or pipe it from `printf %s`. To keep the line break, \
                    redirect a file with <"
            .into());
    }
    if Encoding::for_bom(&value).is_some() {
        note(
            "the value begins with a byte order mark, and is stored as it is. If clients expect \
             plain text, save it as UTF-8 without one",
        );
    }
    Ok(value)
}

/// Whether this looks like the output of `echo off`, or of `echo "$UNSET"`.
fn is_word_with_line_break(value: &[u8]) -> bool {
    let word = value.strip_suffix(b"\n").map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    word.is_some_and(|word| word.iter().all(u8::is_ascii_alphanumeric))
}

fn is_stdin_a_file() -> bool {
    fstat(io::stdin()).is_ok_and(|file| FileType::from_raw_mode(file.st_mode).is_file())
}

/// `gossiperd remove`.
pub(crate) async fn remove(args: RemoveArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.topic);
    let node = writer(&args.client, args.change.reach)?;
    let Some(key) = &args.key else { return remove_prefix(&node, &args).await };
    let write = with_flags(&args.topic, key, &args.change);
    let command_with = |flags: Vec<String>| Some(command("remove", &[&args.topic, key], &flags));
    change_key(&node, write, (&args.change, &args.client), command_with).await
}

async fn remove_prefix(node: &Remote, args: &RemoveArgs) -> Result<(), Failure> {
    let waiter = Waiter::open(&args.change.wait, &args.client, &args.topic).await?;
    let (topic, reach) = (&*args.topic, args.change.reach);
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let flags = [vec![format!("--prefix={prefix}")], connection_flags(&args.client)].concat();
    let advice = format!(
        "Another run removes the rest, but also any key with this prefix that has been set meanwhile. To list them: {}",
        command("keys", &[topic], &flags)
    );
    // Waiting needs the id of each tombstone.
    if !reach.waits() && waiter.is_none() {
        let removed = remove_at_node(node, topic, prefix, &advice).await?;
        warn_if_stale(node);
        return print(removed.to_string());
    }
    if_interrupted("interrupted before any key was removed");
    let (progress, mut keys) = (Progress::new(), Vec::new());
    let risk = waiter.is_some().then_some(PARTIAL_ROLLOUT);
    let job =
        Job { risk, is_one_revision: false, ..Job::new(node, topic, reach, &progress, &advice) };
    let collect = |entry: &KeyEntry| {
        progress.count_read_keys(keys.len(), &job.place);
        keys.push(entry.key().to_owned());
        Ok(())
    };
    each_key(node, topic, prefix, collect).await?;
    applied::check_count(waiter.as_ref(), keys.len())?;
    let removals = keys.iter().map(|key| Write::new(topic, key, reach)).collect();
    let written = job.write_all(removals, |_| {}).await?;
    let mut earlier = Earlier::default();
    job.list_removals(&mut earlier, prefix, |_| true).await?;
    earlier.leave_out(&written);
    job.verify(&earlier).await?;
    drop(progress);
    print(keys.len().to_string())?;
    applied::wait(waiter, written).await
}

/// Lets the node find and remove the keys, and returns their number.
async fn remove_at_node(
    node: &Remote,
    topic: &str,
    prefix: &str,
    advice: &str,
) -> Result<usize, Failure> {
    // Only the node's answer has a count.
    let doubt = "If the node has got the request, some of the keys may be gone";
    let request = node.request(Method::DELETE, &["v1", "topics", topic, "keys"])?;
    if_interrupted(format!("interrupted before the node's answer\n{doubt}. {advice}"));
    let progress = Progress::new();
    progress.show_text(format!("the node is removing keys in the topic {topic:?}"));
    let request = request.query(&Prefix { prefix: prefix.into() });
    let error = match node.call_patiently(request, REMOVAL_TIME_MAX).await {
        Ok(RemovedKeys { removed }) => return Ok(removed),
        Err(error) => error,
    };
    match refusal(&error) {
        Some(status) if !status.is_server_error() => Err(error),
        // Such an error ends with its own sentence about the doubt.
        _ if is_in_doubt(&error) => Err(explain(&error, |reason| format!("{reason}\n{advice}"))),
        _ => Err(explain(&error, |reason| format!("{reason}\n{doubt}. {advice}"))),
    }
}
