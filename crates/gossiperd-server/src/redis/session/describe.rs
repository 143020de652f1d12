//! INFO and COMMAND, with what clients read of them when they connect.

use std::process;
use std::sync::atomic::Ordering::Relaxed;

use crate::redis::Node;
use crate::redis::commands::{Action, SPECS, Spec, is};
use crate::redis::outlet::Outlet;
use crate::redis::reply::Reply;

/// Clients choose their commands by the version. This one of Redis has added sharded channels.
pub(super) const PROTOCOL_LEVEL: &str = "7.0.0";
/// This keeps the reply to COMMAND INFO below 1 MB.
const NAMES_MAX: usize = 1_000;

pub(super) fn info(outlet: &Outlet, node: &Node, wanted: &[&[u8]]) {
    let shared = &outlet.client.shared;
    let uptime = shared.http.started.elapsed().unwrap_or_default().as_secs();
    let server = [
        format!("redis_version:{PROTOCOL_LEVEL}"),
        "redis_mode:standalone".into(),
        "server_name:gossiper".into(),
        format!("gossiper_version:{}", env!("CARGO_PKG_VERSION")),
        format!("gossiper_node:{}", node.gossiper.name().escape_debug()),
        format!("process_id:{}", process::id()),
        format!("tcp_port:{}", shared.address.port()),
        format!("uptime_in_seconds:{uptime}"),
    ];
    let sections = [
        ("Server", server.join("\r\n")),
        ("Clients", format!("connected_clients:{}", shared.counters().connections.load(Relaxed))),
        ("Persistence", "loading:0".into()),
        // Every node accepts writes.
        ("Replication", "role:master\r\nconnected_slaves:0".into()),
        ("Cluster", "cluster_enabled:0".into()),
    ];
    let is_named = |name: &str| wanted.iter().any(|word| is(word, name));
    let wants_all = wanted.is_empty() || ["all", "default", "everything"].into_iter().any(is_named);
    let sections = sections.iter().filter(|(name, _)| wants_all || is_named(name));
    let sections = Vec::from_iter(sections.map(|(name, lines)| format!("# {name}\r\n{lines}\r\n")));
    outlet.reply(|reply| _ = reply.text(&sections.join("\r\n")));
}

/// The names of the commands that work, without subcommands.
fn names() -> Vec<&'static str> {
    let works =
        |spec: &&Spec| !matches!(spec.action, Action::Multi | Action::Exec | Action::Discard);
    let mut names = Vec::from_iter(SPECS.iter().filter(works).map(|spec| spec.names().0));
    names.dedup();
    names
}

pub(super) fn count() -> usize {
    names().len()
}

/// Describes the commands with these names, or else all.
pub(super) fn commands(outlet: &Outlet, wanted: &[&[u8]]) -> Result<(), String> {
    if wanted.len() > NAMES_MAX {
        return Err(format!("ERR ask about at most {NAMES_MAX} commands at a time"));
    }
    let all = names();
    let found = match wanted {
        [] => Vec::from_iter(all.iter().map(Some)),
        _ => Vec::from_iter(wanted.iter().map(|word| all.iter().find(|name| is(word, name)))),
    };
    outlet.reply(|reply| {
        reply.array(found.len());
        for name in found {
            match name {
                Some(name) => command(reply, name),
                None => _ = reply.bulk_or_null(None),
            }
        }
    });
    Ok(())
}

fn command(reply: &mut Reply<'_>, name: &str) {
    let subcommands = Vec::from_iter(
        SPECS.iter().filter(|it| matches!(it.names(), (parent, Some(_)) if parent == name)),
    );
    let arity = match SPECS.iter().find(|spec| spec.name == name) {
        Some(spec) if subcommands.is_empty() => spec.arity,
        Some(_) => -1,
        None => -2,
    };
    entry(reply, name, arity, subcommands.len());
    for spec in subcommands {
        entry(reply, spec.name, spec.arity, 0);
    }
}

/// No command has flags, keys, categories, or tips.
fn entry(reply: &mut Reply<'_>, name: &str, arity: i8, subcommands: usize) {
    reply.array(10).bulk(name).integer(arity).set(0).integer(0).integer(0).integer(0);
    reply.set(0).set(0).set(0).array(subcommands);
}
