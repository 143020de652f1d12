//! The commands for the member list.

use std::time::Duration;

use gossiperd_api::cluster::{FormerMember, Members};
use gossiperd_api::request::Leaving;
use gossiperd_client::remote::{Remote, refusal};
use gossiperd_process::output::print;
use reqwest::Method;

use super::format::Format;
use crate::Failure;
use crate::cli::{ForgetArgs, LeaveArgs, MembersArgs};

/// A node goes on handing over its messages for as long as that makes progress.
const LEAVE_TIME: Duration = Duration::from_secs(24 * 3600);
/// How often the command checks meanwhile that the node still answers.
const PROBE_EVERY: Duration = Duration::from_secs(30);

/// `gossiperd leave`.
pub(crate) async fn leave(args: LeaveArgs) -> Result<(), Failure> {
    let node = Remote::for_writes(&args.client.target())?.allow(LEAVE_TIME);
    if node.has_several_nodes() {
        return Err("give only one --url: that of the node that is to leave".into());
    }
    let request =
        node.request(Method::POST, &["v1", "leave"])?.query(&Leaving { force: args.force });
    let probed = Remote::for_reads(&args.client.target())?;
    let answer = tokio::select! {
        biased;
        answer = node.call::<FormerMember>(request) => answer?,
        Err(error) = probe(&probed) => return Err(format!("{error}. The node may still leave").into()),
    };
    print(format!("{} has left the cluster; you can stop it now", answer.name))
}

/// Returns only when the node has stopped answering.
async fn probe(node: &Remote) -> Result<(), Failure> {
    loop {
        tokio::time::sleep(PROBE_EVERY).await;
        let answer = node.send(node.request(Method::GET, &["healthz"])?).await;
        // A proxy may not pass this path on.
        if let Some(error) = answer.err().filter(|error| refusal(error).is_none()) {
            return Err(error);
        }
    }
}

/// `gossiperd forget`.
pub(crate) async fn forget(args: ForgetArgs) -> Result<(), Failure> {
    let node = Remote::for_writes(&args.client.target())?;
    let request = node.request(Method::POST, &["v1", "members", &args.member, "forget"])?;
    node.call::<FormerMember>(request).await?;
    print(format!("{} is no longer a member", args.member))
}

/// `gossiperd members`.
pub(crate) async fn members(args: MembersArgs) -> Result<(), Failure> {
    let (node, format) = (Remote::for_reads(&args.client.target())?, Format::of_stdout());
    let answer: Members = node.call(node.request(Method::GET, &["v1", "members"])?).await?;
    for member in &answer.members {
        let is_me = member.name == answer.me;
        if args.json {
            print(format.object_with(member, "me", is_me)?)?;
            continue;
        }
        let state = match member.connected {
            _ if is_me => "this node",
            true => "connected",
            false => "unreachable",
        };
        let since = Duration::from_secs(member.since_s);
        let name = format.name(&member.name);
        let since = humantime::format_duration(since).to_string();
        print(match member.zone.as_ref().map(|zone| format.name(zone)) {
            Some(zone) => format!("{name:<20} {state:<12} {since:<20} zone {zone}"),
            None => format!("{name:<20} {state:<12} {since}"),
        })?;
    }
    Ok(())
}
