//! Reads the agents' topics where that is a help, but no condition for the command.

use std::collections::{BTreeMap, BTreeSet};

use gossiperd_api::rollout::report::{
    Report, agent_of_heartbeat, topic_of_heartbeats, topic_of_reports,
};
use gossiperd_api::rollout::stage::{Departure, Heartbeat};
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::pages::each_key;
use crate::remote::{Remote, refusal};
use crate::{Failure, payload, text};

/// The values of a topic that can be parsed, if the token may read them. It asks for the token's permissions first, because a denied
/// request counts toward an alert.
async fn read<T: DeserializeOwned>(
    node: &Remote,
    topic: &str,
    prefix: &str,
) -> Result<Option<Vec<(String, T)>>, Failure> {
    let request = node.request(Method::GET, &["v1", "token"])?.query(&[("topic", topic)]);
    let token = match node.call(request, "permissions").await {
        // Version 0.4.0 lacks the route.
        Err(error) if refusal(&error) == Some(StatusCode::NOT_FOUND) => return Ok(None),
        token => token?,
    };
    if !token["permissions"].as_array().into_iter().flatten().any(|it| it == "read") {
        return Ok(None);
    }
    let mut values = Vec::new();
    let collect = |entry: &Value| {
        let value = payload(entry).ok().and_then(|it| serde_json::from_slice(&it).ok());
        values.extend(value.map(|value| (text(&entry["key"]).to_owned(), value)));
        Ok(())
    };
    each_key(node, topic, prefix, collect).await?;
    Ok(Some(values))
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
