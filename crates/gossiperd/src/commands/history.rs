//! `gossiperd history` and `gossiperd restore`.

use std::io;
use std::ops::ControlFlow;
use std::time::{Duration, UNIX_EPOCH};

use gossiperd_api::Message;
use gossiperd_api::rollout::command;
use gossiperd_client::pages::key_history;
use gossiperd_client::remote::Remote;
use gossiperd_client::write::{Condition, Write};
use gossiperd_client::{escape, note, warn_if_stale};
use gossiperd_process::output::print;

use super::advice::{Repeat, write_flags};
use super::applied::{self, Waiter, Written};
use super::format::Format;
use super::progress::if_interrupted;
use super::summary::Detail;
use super::{confirm, diff, warn_if_pattern, writer};
use crate::Failure;
use crate::cli::{HistoryArgs, KeyArgs, RestoreArgs};

/// The beginning of a value is shown in at most this many characters, including escapes.
const PREVIEW_WIDTH: usize = 60;

/// Visits the changes of a key, newest first.
async fn each_change(
    node: &Remote,
    args: &KeyArgs,
    mut visit: impl FnMut(Message) -> Result<ControlFlow<()>, Failure>,
) -> Result<(), Failure> {
    let mut after = String::new();
    loop {
        let page = key_history(node, &args.topic, &args.key, &after).await?;
        warn_if_stale(node);
        for change in page.changes {
            if visit(change)?.is_break() {
                return Ok(());
            }
        }
        if !page.more {
            return Ok(());
        }
        after = page.next;
    }
}

/// `gossiperd history`.
pub(crate) async fn history(args: HistoryArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.key.topic);
    let (node, format, mut count) =
        (Remote::for_reads(&args.key.client.target())?, Format::of_stdout(), 0);
    // A diff waits for the next change, which is the older one.
    let mut newer: Option<Message> = None;
    let show = |change: Message| {
        let line = if args.diff {
            let Some(shown) = newer.replace(change) else { return Ok(ControlFlow::Continue(())) };
            describe(&shown, newer.as_ref())?
        } else if args.json {
            format.object(&change)?
        } else {
            describe(&change, None)?
        };
        print(line)?;
        count += 1;
        Ok(if args.count == Some(count) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    };
    each_change(&node, &args.key, show).await?;
    if let Some(oldest) = newer.filter(|_| args.count != Some(count)) {
        return print(describe(&oldest, None)?);
    }
    if count == 0 {
        gossiperd_client::notes::status("the node has no changes of this key");
    }
    Ok(())
}

/// A heading, the beginning of the value, the conflicts, and the diff from an `older` change.
fn describe(change: &Message, older: Option<&Message>) -> Result<String, Failure> {
    let time = UNIX_EPOCH + Duration::from_millis(change.time_ms);
    let time = humantime::format_rfc3339_seconds(time);
    let name = |name: &str| Format::Terminal.name(name);
    let author = match &change.author {
        Some(author) => format!("by {} ", name(author)),
        None => String::new(),
    };
    let mut lines = format!("{}  {time}  {author}at {}", name(&change.id), name(&change.publisher));
    if change.current {
        lines += "  (current)";
    }
    if let Some(revision) = &change.kept_for {
        lines += &format!("  (kept for the revision {})", name(revision.short()));
    }
    lines += "\n    ";
    if change.removed {
        lines += "(removed)";
    } else {
        lines += &preview(&change.bytes()?);
    }
    if let Some(ms) = change.lifetime_ms {
        lines += &format!("  (TTL {})", humantime::format_duration(Duration::from_millis(ms)));
    }
    for other in &change.conflict_with {
        lines += &format!("\n    (conflict with {})", name(other));
    }
    if let Some(older) = older.filter(|_| !change.removed) {
        lines += &diff::indented(&older.bytes().unwrap_or_default(), &change.bytes()?);
    }
    Ok(lines)
}

/// The beginning of a value, in one line that is safe to show.
pub(super) fn preview(value: &[u8]) -> String {
    let (length, value) = (value.len(), diff::hide_private_keys(value));
    if value.is_empty() {
        return r#""""#.into();
    }
    let shown = |end: usize| escape::field(&value[..end], &["(", "…"]);
    let is_boundary = |end: usize| value.get(end).is_none_or(|byte| byte & 0xc0 != 0x80);
    let fits = |end: &usize| shown(*end).chars().count() <= PREVIEW_WIDTH;
    if value.len() <= PREVIEW_WIDTH && fits(&value.len()) {
        return shown(value.len());
    }
    // A character has up to four bytes. A longer beginning is never shown in fewer characters.
    let ends = (0..=value.len().min(4 * PREVIEW_WIDTH)).filter(|end| is_boundary(*end));
    let ends = Vec::from_iter(ends);
    let end = ends[..ends.partition_point(fits)].last().copied().unwrap_or(0);
    if end == value.len() { shown(end) } else { format!("{}… ({length} bytes)", shown(end)) }
}

/// `gossiperd restore`.
pub(crate) async fn restore(args: RestoreArgs) -> Result<(), Failure> {
    warn_if_pattern(&args.key.topic);
    let node = writer(&args.key.client, args.reach)?;
    let waiter = Waiter::open(&args.wait, &args.key.client, &args.key.topic).await?;
    let wanted = args.id.map(|id| id.to_string());
    let (mut current, mut earlier): (Option<Message>, _) = (None, None);
    let find = |change: Message| {
        let is_value = !change.removed;
        if change.current && is_value {
            current = Some(change.clone());
        }
        let is_wanted = match (&wanted, &current) {
            (Some(id), _) => change.id == *id,
            // Renewals repeat the current value.
            (None, Some(current)) => is_value && change.bytes()? != current.bytes()?,
            (None, None) => is_value,
        };
        if !is_wanted {
            return Ok(ControlFlow::Continue(()));
        }
        earlier = Some(change);
        Ok(ControlFlow::Break(()))
    };
    each_change(&node, &args.key, find).await?;
    let earlier = earlier.ok_or_else(|| match &wanted {
        Some(id) => {
            format!("the key has no change {id}, or it has expired; see `gossiperd history`")
        }
        None => "the key has no earlier value, or it has expired".into(),
    })?;
    if earlier.removed {
        return Err("that change has removed the key: use `gossiperd remove`".into());
    }
    let value = earlier.bytes()?;
    let shown = Detail::Previews.at_most_for(&io::stderr()).value(&value);
    let write = Write {
        value: Some(value),
        lifetime: earlier.lifetime(),
        condition: Some(match current {
            Some(current) => Condition::Matches(current.id.parse()?),
            None => Condition::Absent,
        }),
        ..Write::new(&args.key.topic, &args.key.key, args.reach)
    };
    let repeat = Repeat(wanted.is_none().then(|| advice_to_repeat(&args, &earlier.id)));
    if let Some(advice) = &repeat.0 {
        if_interrupted(format!("interrupted, perhaps after the value was restored\n{advice}"));
    }
    let answer = write.send(&node).await.map_err(|error| repeat.if_in_doubt(error))?;
    note(&format!("restored the value of {}: {shown}", earlier.id));
    confirm(args.reach, &answer).map_err(|error| repeat.after_write(error))?;
    let written = vec![Written::new(&args.key.key, &answer)];
    applied::wait(waiter, written).await.map_err(|error| repeat.after_write(error))
}

fn advice_to_repeat(args: &RestoreArgs, id: &str) -> String {
    let KeyArgs { topic, key, client } = &args.key;
    let flags = [args.wait.flags(), write_flags(args.reach, client)].concat();
    format!(
        "Without an id, another run can bring back the replaced value. To repeat this restore safely:\n  {}",
        command("restore", &[topic, key, id], &flags)
    )
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_preview_shows_the_longest_beginning_that_fits(
            text in "[a-z]{0,70}[a-cä€😀(…\"\n]{0,40}",
            rest in prop::collection::vec(any::<u8>(), 1..20),
        ) {
            let value = [text.as_bytes(), &rest].concat();
            let ends = (0..=value.len()).filter(|end| value.get(*end).is_none_or(|it| it & 0xc0 != 0x80));
            let mut beginnings = ends.rev().map(|end| escape::field(&value[..end], &["(", "…"]));
            let longest = beginnings.find(|it| it.chars().count() <= PREVIEW_WIDTH).unwrap_or_default();
            let shown = preview(&value);
            let cut = format!("… ({} bytes)", value.len());
            prop_assert_eq!(shown.strip_suffix(&cut).unwrap_or(&shown), longest);
        }
    }

    #[test]
    fn a_preview_is_cut_between_characters_and_counts_escapes() {
        assert_eq!(preview("ä".repeat(60).as_bytes()), "ä".repeat(60));
        assert_eq!(preview("ä".repeat(61).as_bytes()), "ä".repeat(60) + "… (122 bytes)");
        assert_eq!(preview(&[b'\n'; 40]), format!(r#""{}"… (40 bytes)"#, r"\n".repeat(29)));
    }
}
