//! Reads the agents' topics where that is a help, but no condition for the command.

use std::collections::{BTreeMap, BTreeSet};

use gossiperd_api::KeyEntry;
use gossiperd_api::answer::Token;
use gossiperd_api::request::Permissions;
use gossiperd_api::rollout::report::{
    Report, agent_of_heartbeat, topic_of_heartbeats, topic_of_reports,
};
use gossiperd_api::rollout::stage::{Departure, Heartbeat};
use reqwest::Method;
use serde::de::DeserializeOwned;

use crate::Failure;
use crate::pages::each_key;
use crate::remote::Remote;

/// Asks whether the token has a permission, such as `read`, for a topic.
pub async fn has_permission(node: &Remote, permission: &str, topic: &str) -> Result<bool, Failure> {
    let request = node.request(Method::GET, &["v1", "token"])?;
    let token: Token = node.call(request.query(&Permissions { topic: Some(topic.into()) })).await?;
    Ok(token.permissions.iter().any(|it| it == permission))
}

/// The values of a topic that can be parsed, if the token may read them. It asks for the token's permissions first, because a denied
/// request counts toward an alert.
async fn read<T: DeserializeOwned>(
    node: &Remote,
    topic: &str,
    prefix: &str,
) -> Result<Option<Vec<(String, T)>>, Failure> {
    if !has_permission(node, "read", topic).await? {
        return Ok(None);
    }
    let mut values = Vec::new();
    let collect = |entry: &KeyEntry| {
        let KeyEntry::Value(entry) = entry else { return Ok(()) };
        let value = entry.bytes().ok().and_then(|it| serde_json::from_slice(&it).ok());
        values.extend(value.map(|value| (entry.key().to_owned(), value)));
        Ok(())
    };
    each_key(node, topic, prefix, collect).await?;
    Ok(Some(values))
}

/// For a command that would take unreadable reports for a rollout without failures.
pub async fn require_reports(node: &Remote, topic: &str) -> Result<(), Failure> {
    let reports = topic_of_reports(topic);
    match has_permission(node, "read", &reports).await? {
        true => Ok(()),
        false => Err(format!("the token lacks `read {reports}`").into()),
    }
}

pub async fn reports(node: &Remote, topic: &str) -> Result<Vec<(String, Report)>, Failure> {
    Ok(read(node, &topic_of_reports(topic), "").await?.unwrap_or_default())
}

/// The failures that agents have left behind, in one stage or in all.
pub async fn departures(
    node: &Remote,
    topic: &str,
    stage: Option<&str>,
) -> Result<Vec<Departure>, Failure> {
    let prefix = stage.map(Departure::prefix).unwrap_or_default();
    let all = read(node, &topic_of_heartbeats(topic), &prefix).await?;
    Ok(all.into_iter().flatten().map(|(_, it)| it).collect())
}

/// The names of the agents that have a heartbeat, with their folders. Namesakes have several.
pub type Running = BTreeMap<String, BTreeSet<String>>;

pub async fn running(node: &Remote, topic: &str) -> Option<Running> {
    let mut folders = Running::new();
    for (key, heartbeat) in
        read::<Heartbeat>(node, &topic_of_heartbeats(topic), "").await.ok()??
    {
        if let Some(name) = agent_of_heartbeat(&key) {
            folders.entry(name.into()).or_default().insert(heartbeat.folder);
        }
    }
    Some(folders)
}
