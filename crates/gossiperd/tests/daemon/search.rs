//! Reading backwards, and searching.

use crate::support::{Api, Cluster};

/// One field of the items on all pages.
fn all(api: &Api, path: &str, list: &str, field: &str) -> Vec<String> {
    let (mut found, mut page) = (Vec::new(), api.get(path));
    loop {
        let items = page[list].as_array().unwrap().iter();
        found.extend(items.map(|item| item[field].as_str().unwrap().to_owned()));
        if page["more"] == false {
            return found;
        }
        page = api.get(&format!("{path}&after={}", page["next"].as_str().unwrap()));
    }
}

#[test]
fn lists_can_be_searched_and_the_history_read_backwards() {
    let cluster = Cluster::new();
    let mut node = cluster.node("a", &[]);
    node.api.expect(201, "POST /v1/topics/t/batch", "Tea\ncoffee");
    node.api.publish("other", "tea");
    node.stop();
    node.start();
    let api = &node.api;
    for (key, value) in [("a", "steam"), ("b", "milk"), ("team", "red")] {
        api.expect(200, &format!("PUT /v1/topics/t/keys/{key}"), value);
    }
    let newest = |query| all(api, &format!("/v1/topics/t/newest?{query}"), "messages", "payload");
    assert_eq!(newest("limit=2"), ["red", "milk", "steam", "coffee", "Tea"]);
    assert_eq!(newest("limit=1&contains=tEA"), ["red", "steam", "Tea"]);
    assert_eq!(all(api, "/v1/topics/t/keys?limit=1&contains=tea", "keys", "key"), ["a", "team"]);
    assert_eq!(all(api, "/v1/topics?contains=HER", "topics", "name"), ["other"]);
    api.expect(400, "GET /v1/topics/t/newest?after=00000000-999", "");
    api.expect(200, "DELETE /v1/topics/t", "");
    assert!(newest("").is_empty());
}
