//! Entity tags, and the conditions that requests put on them (RFC 9110, sections 8.8.3 and 13).
//!
//! Only the value of a key has a tag. It is the id of the write, so it is the same at every node.

use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use gossiper_net::{Edit, MessageId};
use gossiperd_api::Code;

use crate::refusal::{Refusal, bad};

/// The content of `If-Match` or `If-None-Match`.
#[derive(PartialEq, Eq, Debug)]
enum Tags {
    Any,
    /// Tags that are no ids are left out, because they match no value.
    Ids(Vec<MessageId>),
}

impl Tags {
    /// `If-Match` compares strongly, so a weak tag matches nothing there. An id may lack its quotes.
    fn parse(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, Malformed> {
        if !headers.contains_key(name) {
            return Ok(None);
        }
        let lines = headers.get_all(name).iter().map(|it| String::from_utf8_lossy(it.as_bytes()));
        let (text, mut is_quoted) = (Vec::from_iter(lines).join(","), false);
        let is_separator = |char| {
            is_quoted ^= char == '"';
            char == ',' && !is_quoted
        };
        let items = text.split(is_separator).map(str::trim).filter(|item| !item.is_empty());
        let items = Vec::from_iter(items);
        match items[..] {
            [] => return Err(Malformed),
            ["*"] => return Ok(Some(Self::Any)),
            _ => {}
        }
        let mut ids = Vec::new();
        for item in items {
            let tag = item.strip_prefix("W/").unwrap_or(item);
            let id = match tag.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
                // With a quoted star, a write that should only create the key would overwrite it.
                Some(opaque) if opaque == "*" || opaque.contains('"') => return Err(Malformed),
                Some(opaque) => as_id(opaque),
                None => Some(as_id(tag).ok_or(Malformed)?),
            };
            if tag == item || name == IF_NONE_MATCH {
                ids.extend(id);
            }
        }
        Ok(Some(Self::Ids(ids)))
    }

    fn contains(&self, id: MessageId) -> bool {
        match self {
            Self::Any => true,
            Self::Ids(ids) => ids.contains(&id),
        }
    }
}

#[derive(PartialEq, Eq, Debug)]
struct Malformed;

/// Tags are compared character by character, so another spelling of an id is another tag.
fn as_id(text: &str) -> Option<MessageId> {
    text.parse().ok().filter(|id: &MessageId| id.to_string() == text)
}

/// Adds the request's conditions to a write. `is_announced` says that it must have one.
pub(super) fn restrict(
    edit: Edit,
    headers: &HeaderMap,
    is_announced: bool,
) -> Result<Edit, Refusal> {
    let tags = |name, shown: &str| {
        Tags::parse(headers, name).map_err(|Malformed| {
            bad(format!(
                "{shown}: send the ETag of a value, or * without quotes; nothing was changed"
            ))
        })
    };
    let (wanted, unwanted) = (tags(&IF_MATCH, "If-Match")?, tags(&IF_NONE_MATCH, "If-None-Match")?);
    if is_announced && wanted.is_none() && unwanted.is_none() {
        return Err(bad(
            "conditional: the request has neither If-Match nor If-None-Match, which a proxy may have \
             removed; nothing was changed",
        ));
    }
    let edit = match wanted {
        None => edit,
        Some(Tags::Any) => edit.if_present(),
        Some(Tags::Ids(ids)) => edit.if_match(ids),
    };
    Ok(match unwanted {
        None => edit,
        Some(Tags::Any) => edit.if_absent(),
        Some(Tags::Ids(ids)) => edit.if_none_match(ids),
    })
}

/// The response to a read whose conditions exclude the value with this id. A malformed one matches nothing.
pub(super) fn instead_of_value(headers: &HeaderMap, id: MessageId) -> Option<Response> {
    let matches = |name| match Tags::parse(headers, name) {
        Ok(tags) => tags.map(|tags| tags.contains(id)),
        Err(Malformed) => Some(false),
    };
    if matches(&IF_MATCH) == Some(false) {
        Some(unmet(Some(id)))
    } else if matches(&IF_NONE_MATCH) == Some(true) {
        Some(tagged(StatusCode::NOT_MODIFIED.into_response(), id))
    } else {
        None
    }
}

/// Refuses a request whose condition doesn't hold for the key's `current` value.
pub(super) fn unmet(current: Option<MessageId>) -> Response {
    let state = current.map_or("no value".into(), |id| format!("the value {id}"));
    let reason =
        format!("the condition doesn't hold, because the key has {state}; nothing was changed");
    let response = Refusal::new(StatusCode::PRECONDITION_FAILED, reason)
        .with(Code::ConditionFailed)
        .into_response();
    match current {
        Some(id) => tagged(response, id),
        None => response,
    }
}

pub(super) fn tagged(mut response: Response, id: MessageId) -> Response {
    let tag = HeaderValue::try_from(format!("\"{id}\"")).expect("an id is ASCII");
    response.headers_mut().insert(ETAG, tag);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: HeaderName, lines: &[&str]) -> Result<Option<Tags>, Malformed> {
        let headers = lines.iter().map(|line| (name.clone(), line.parse().unwrap())).collect();
        Tags::parse(&headers, &name)
    }

    #[test]
    fn a_list_of_tags_is_read_as_the_rfc_says() {
        let ids =
            |ids: &[&str]| Ok(Some(Tags::Ids(ids.iter().map(|it| it.parse().unwrap()).collect())));
        assert_eq!(parse(IF_MATCH, &[]), Ok(None));
        assert_eq!(parse(IF_MATCH, &[" * "]), Ok(Some(Tags::Any)));
        assert_eq!(parse(IF_MATCH, &[r#""a,b", ,"a-b-1""#, "a-b-2"]), ids(&["a-b-1", "a-b-2"]));
        assert_eq!(parse(IF_MATCH, &[r#"W/"a-b-1", "A-b-1", "a-b-01", """#]), ids(&[]));
        assert_eq!(parse(IF_NONE_MATCH, &[r#"W/"a-b-1""#]), ids(&["a-b-1"]));
        for line in ["", ",", "null", "\"*\"", "*, \"a\"", "\"a", "\"\"a-b-1\"\"", "\"a\" \"b\""] {
            assert_eq!(parse(IF_NONE_MATCH, &[line]), Err(Malformed), "{line}");
        }
    }
}
