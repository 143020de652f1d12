//! Reads the lists that a node sends page by page.

use reqwest::Method;
use serde_json::Value;

use crate::remote::Remote;
use crate::{Failure, text, warn_if_stale};

/// Visits the entries of the keys that begin with a prefix, and warns if they may be stale.
pub async fn each_key(
    node: &Remote,
    topic: &str,
    prefix: &str,
    mut visit: impl FnMut(&Value) -> Result<(), Failure>,
) -> Result<(), Failure> {
    // Version 0.4 sends all keys.
    let filter = |entry: &Value| {
        if text(&entry["key"]).starts_with(prefix) { visit(entry) } else { Ok(()) }
    };
    let parameter = Some(prefix).filter(|prefix| !prefix.is_empty());
    list(node, &["v1", "topics", topic, "keys"], "keys", parameter, filter).await.map(drop)
}

/// Shows the items of all pages, and returns the last page.
pub async fn list(
    node: &Remote,
    path: &[&str],
    field: &str,
    prefix: Option<&str>,
    mut show: impl FnMut(&Value) -> Result<(), Failure>,
) -> Result<Value, Failure> {
    let (mut after, mut has_warned) = (String::new(), false);
    loop {
        let query = [("limit", Some("1000")), ("after", Some(&*after)), ("prefix", prefix)];
        let page = node.call(node.request(Method::GET, path)?.query(&query), field).await?;
        has_warned = has_warned || warn_if_stale(node);
        page[field].as_array().into_iter().flatten().try_for_each(&mut show)?;
        if page["more"] != true {
            return Ok(page);
        }
        after = text(&page["next"]).into();
    }
}
