//! The commands for the member list.

mod list;

use std::collections::HashMap;
use std::time::Duration;

use gossiperd_api::cluster::{Cluster, FormerMember, Members};
use gossiperd_api::request::Leaving;
use gossiperd_client::remote::{NodeState, Remote, Status};
use gossiperd_process::output::print;
use reqwest::Method;
use terminal_size::terminal_size;
use tokio::time::timeout;

use self::list::Row;
use super::format::Format;
use crate::Failure;
use crate::cli::{ForgetArgs, LeaveArgs, MembersArgs};

/// A node goes on handing over its messages for as long as that makes progress.
const LEAVE_TIME: Duration = Duration::from_secs(24 * 3600);
/// How long `members` waits for the cluster query. A node gives the other members a second to answer.
const LAGS_TIME: Duration = Duration::from_secs(3);

/// `gossiperd leave`.
pub(crate) async fn leave(args: LeaveArgs) -> Result<(), Failure> {
    let node = Remote::for_writes(&args.client.target())?;
    if node.has_several_nodes() {
        return Err("give only one --url: that of the node that is to leave".into());
    }
    let request =
        node.request(Method::POST, &["v1", "leave"])?.query(&Leaving { force: args.force });
    let answer: FormerMember = node.call_patiently(request, LEAVE_TIME).await?;
    print(format!("{} has left the cluster; you can stop it now", answer.name))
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
    let Members { me, members } = node.call(node.request(Method::GET, &["v1", "members"])?).await?;
    // A node that can't store doesn't update the counts in its headers.
    let members_up = members.iter().filter(|member| member.connected).count() as u64;
    let status = node.status().map(|status| Status { members_up, ..status }.to_string());
    let lags = lags(&node).await.unwrap_or_default();
    let rows = Vec::from_iter(members.into_iter().map(|member| Row {
        is_me: member.name == me,
        behind: lags.get(&member.name).copied(),
        member,
    }));
    if args.json {
        return rows.into_iter().try_for_each(|Row { mut member, is_me, behind }| {
            member.unknown.extend(behind.map(|behind| ("behind".into(), behind.into())));
            print(format.object_with(&member, "me", is_me)?)
        });
    }
    match format {
        Format::Pipe => rows.iter().map(Row::line).try_for_each(print),
        Format::Terminal => {
            let width = terminal_size().map_or(usize::MAX, |(width, _)| width.0.into());
            list::table(&rows, status)
                .iter()
                .flat_map(|line| list::wrap(line, width))
                .try_for_each(print)
        }
    }
}

/// Each member's lag, by name. The list matters most when a node is in trouble, so it doesn't depend on this.
async fn lags(node: &Remote) -> Option<HashMap<String, u64>> {
    // An isolated node can only compare with itself, and would call itself up to date.
    if node.status().is_some_and(|status| status.state == NodeState::Isolated) {
        return None;
    }
    let request = node.request(Method::GET, &["v1", "cluster"]).ok()?;
    let cluster: Cluster = timeout(LAGS_TIME, node.call_same_node(request)).await.ok()?.ok()?;
    Some(cluster.members.into_iter().filter_map(|it| Some((it.name, it.behind?))).collect())
}
