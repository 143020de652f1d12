//! Serves the page at `/`. It is one document without outside assets, and it has no data of its own:
//! its script asks the API, like any other client.

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse as _, Response};

use crate::refusal::Refusal;

const HTML: &str = include_str!("page/page.html");
const STYLE: &str = concat!(include_str!("page/base.css"), include_str!("page/page.css"));
const SCRIPT: &str = concat!(
    include_str!("page/base.js"),
    include_str!("page/api.js"),
    include_str!("page/results.js"),
    include_str!("page/writer.js"),
    include_str!("page/tree.js"),
    include_str!("page/zones.js"),
    include_str!("page/troubles.js"),
    include_str!("page/cluster.js"),
    include_str!("page/way.js"),
    include_str!("page/secrets.js"),
    include_str!("page/payload.js"),
    include_str!("page/diff.js"),
    include_str!("page/access.js"),
    include_str!("page/rollout.js"),
    include_str!("page/blocked.js"),
    include_str!("page/agents.js"),
    include_str!("page/history.js"),
    include_str!("page/editor.js"),
    include_str!("page/conflicts.js"),
    include_str!("page/post.js"),
    include_str!("page/topics.js"),
    include_str!("page/link.js"),
    include_str!("page/main.js"),
);

pub(crate) async fn page() -> Result<Response, Refusal> {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce)
        .map_err(|error| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
    let nonce = format!("{:032x}", u128::from_le_bytes(nonce));
    // With trusted types, the browser refuses to turn any text into elements or scripts.
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; \
         connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
    );
    let headers = [("content-security-policy", policy.as_str()), ("x-frame-options", "DENY")];
    let html = HTML.replace("{{nonce}}", &nonce).replace("{{style}}", STYLE);
    Ok((headers, Html(html.replace("{{script}}", SCRIPT))).into_response())
}
