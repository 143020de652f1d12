//! The requests about revisions and earlier values, which the agent and the commands share.

use gossiperd_api::Message;
use gossiperd_api::answer::{Keys, Revisions};
use gossiperd_api::request::Paging;
use gossiperd_api::rollout::change::{self, Change, Changes};
use gossiperd_api::rollout::report::Stamp;
use gossiperd_api::rollout::stage::SetId;
use gossiperd_api::rollout::{Overview, RejectedValue};
use reqwest::{Method, StatusCode};

use crate::pages::{LIMIT, key_history};
use crate::remote::{Remote, refusal};
use crate::{Failure, agents};

/// A new machine looks at this many changes of a key.
const HISTORY_MAX: usize = 100;

pub async fn fetch_overview(node: &Remote, topic: &str) -> Result<Overview, Failure> {
    let request = node.request(Method::GET, &["v1", "topics", topic, "rollout"])?;
    node.call(request).await
}

pub async fn fetch_revisions(node: &Remote, topic: &str) -> Result<Revisions, Failure> {
    let request = node.request(Method::GET, &["v1", "topics", topic, "revisions"])?;
    node.call(request).await
}

/// Visits the key, the bytes, and the message of each file of a kept revision.
pub async fn each_file(
    node: &Remote,
    topic: &str,
    revision: &SetId,
    mut visit: impl FnMut(&str, Vec<u8>, &Message),
) -> Result<(), Failure> {
    let (revision, mut after) = (revision.to_string(), String::new());
    loop {
        let request =
            node.request(Method::GET, &["v1", "topics", topic, "revisions", &revision])?;
        let page: Keys<Message> = node.call(request.query(&Paging { after, limit: LIMIT })).await?;
        for file in &page.keys {
            visit(file.key(), file.bytes()?, file);
        }
        if !page.more {
            return Ok(());
        }
        after = page.next;
    }
}

/// The node names these even to a token that can't read the reports. If the topic is too large for an overview, the token
/// must be able to read them.
pub async fn rejected_values(
    node: &Remote,
    topic: &str,
    changes: &Changes,
) -> Result<Vec<RejectedValue>, Failure> {
    match fetch_overview(node, topic).await {
        Err(error) if refusal(&error) == Some(StatusCode::INSUFFICIENT_STORAGE) => {}
        overview => return Ok(overview?.rejected),
    }
    agents::require_reports(node, topic).await?;
    let (reports, departures) =
        (agents::reports(node, topic).await?, agents::departures(node, topic, None).await?);
    Ok(gossiperd_api::rollout::rejected_values(changes, &reports, &departures, |_, _| false))
}

/// `message` is the change as the API shows it.
pub fn change(message: &Message, bytes: Option<Vec<u8>>) -> Change {
    let stamp = Stamp { id: Some(message.id.clone()), version: message.version };
    let mut value = bytes.map(change::Value::new);
    value.iter_mut().for_each(|it| it.has_ttl = message.lifetime_ms.is_some());
    Change { stamp, value }
}

pub async fn fetch_history(node: &Remote, topic: &str, key: &str) -> Result<Vec<Change>, Failure> {
    let (mut changes, mut after) = (Vec::new(), String::new());
    loop {
        let page = key_history(node, topic, key, &after).await?;
        for message in page.changes.iter().take(HISTORY_MAX - changes.len()) {
            let bytes = (!message.removed).then(|| message.bytes()).transpose()?;
            changes.push(change(message, bytes));
        }
        if !page.more || changes.len() >= HISTORY_MAX {
            return Ok(changes);
        }
        after = page.next;
    }
}
