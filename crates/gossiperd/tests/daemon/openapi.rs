//! Compares the API's description with its routes and its answers.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::commands::sync::Agent;
use crate::support::{Api, Cluster, Events, wait_until};

struct Description(Value);

impl Description {
    fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        value["$ref"].as_str().map_or(value, |path| self.0.pointer(&path[1..]).unwrap())
    }

    /// This is stricter than JSON Schema: every field must be described.
    fn check(&self, schema: &Value, value: &Value) {
        let schema = self.resolve(schema);
        if let Some(choices) = schema["oneOf"].as_array() {
            let fits = |choice: &&Value| {
                let required = self.resolve(choice)["required"].as_array().unwrap();
                required.iter().all(|it| value.get(it.as_str().unwrap()).is_some())
            };
            let fitting = Vec::from_iter(choices.iter().filter(fits));
            assert_eq!(fitting.len(), 1, "{value}");
            return self.check(fitting[0], value);
        }
        if let Some(words) = schema["enum"].as_array().or(schema["examples"].as_array()) {
            assert!(words.contains(value), "{value} isn't in {schema}");
        }
        match (schema["type"].as_str(), value) {
            (Some("object"), Value::Object(fields)) => {
                if schema["properties"].is_null() {
                    return;
                }
                let mut required = schema["required"].as_array().into_iter().flatten();
                assert!(required.all(|it| fields.contains_key(it.as_str().unwrap())), "{value}");
                fields.iter().for_each(|(name, it)| self.check(&schema["properties"][name], it));
            }
            (Some("array"), Value::Array(items)) => {
                items.iter().for_each(|it| self.check(&schema["items"], it))
            }
            (None, Value::Null | Value::String(_))
                if schema["type"] == json!(["string", "null"]) => {}
            (Some("string"), Value::String(_))
            | (Some("integer" | "number"), Value::Number(_))
            | (Some("boolean"), Value::Bool(_)) => {}
            _ => panic!("{value} doesn't match {schema}"),
        }
    }

    /// Sends a request, checks the answer, and returns its status.
    fn call(&self, api: &Api, operation: &Value, request: &str, body: &str) -> u16 {
        eprintln!("{request}");
        let mut lines =
            api.raw(&format!("{request} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()));
        let head = Vec::from_iter(lines.by_ref().take_while(|line| !line.is_empty()));
        let (status, responses) = (&head[0][9..12], &operation["responses"]);
        let content =
            &self.resolve(responses.get(status).unwrap_or(&responses["default"]))["content"];
        match head.iter().find_map(|line| line.strip_prefix("content-type: ")?.split(';').next()) {
            Some(kind @ "application/json") => {
                self.check(&content[kind]["schema"], &String::from_iter(lines).parse().unwrap())
            }
            Some(kind @ "text/event-stream") => {
                let data = lines.find_map(|line| line.strip_prefix("data: ")?.parse().ok());
                self.check(&content[kind]["x-events"]["message"], &data.unwrap());
            }
            Some(kind) => assert!(content[kind].is_object(), "{kind}"),
            None => assert!(content.is_null()),
        }
        status.parse().unwrap()
    }

    /// A query with all parameters of an operation. `after` would leave the page empty.
    fn query(&self, operation: &Value) -> String {
        let all = operation["parameters"].as_array().unwrap().iter().map(|it| self.resolve(it));
        // These need an earlier answer, or `from=latest`. The test of watches has the last two.
        let is_left_out =
            |it: &Value| ["after", "resume", "renewals"].iter().any(|name| it["name"] == *name);
        let pairs = all.filter(|it| it["in"] == "query" && !is_left_out(it)).map(|it| {
            match it["name"].as_str().unwrap() {
                name @ ("timeout" | "lifetime") => format!("{name}=1h"),
                name @ ("reach" | "zones" | "limit") => format!("{name}=1"),
                "contains" => "contains=".into(),
                "heartbeat" => "heartbeat=1s".into(),
                "status" => "status=false".into(),
                "prefix" if it["required"] != true => "prefix=".into(),
                "conditional" => "conditional=false".into(),
                "verify" => "verify=false".into(),
                "tombstones" => "tombstones=true".into(),
                "from" => "from=start".into(),
                name => format!("{name}={{topic}}"),
            }
        });
        Vec::from_iter(pairs).join("&")
    }
}

#[test]
fn the_description_matches_the_routes_and_their_answers() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &["--zone", "eu"]);
    let (api, description) = (&node.api, Description(node.api.get("/v1/openapi.json")));
    api.wait_until_ready();
    let paths = description.0["paths"].as_object().unwrap();
    // axum can't list the routes of a router.
    let routes = include_str!("../../../gossiperd-server/src/api.rs").split(" .route(").skip(1);
    let routes = routes.map(|route| route.split('"').nth(1).unwrap().replace('*', ""));
    assert_eq!(BTreeSet::from_iter(routes), paths.keys().cloned().collect());
    for (path, operations) in paths {
        for method in ["GET", "POST", "PUT", "DELETE", "PATCH"] {
            let Some(operation) = operations.get(method.to_lowercase()) else {
                let answer =
                    api.expect(405, &format!("{method} {}", path.replace(['{', '}'], "")), "");
                assert!(answer["error"].is_string());
                continue;
            };
            // Each operation gets its own topic, with a key and a reader.
            let name = operation["operationId"].as_str().unwrap();
            if matches!(name, "leave" | "forget") {
                continue;
            }
            let put = format!("PUT /v1/topics/{name}/keys/k?lifetime=1h");
            let (_, sent) = api.send(&put, "Idempotency-Key: once\r\n", b"v").unwrap();
            let sent: Value = serde_json::from_reader(sent).unwrap();
            let page = api.get(&format!("/v1/topics/{name}/messages?reader={name}"));
            let revision = api.get(&format!("/v1/topics/{name}/rollout"))["revision"].take();
            let claim = json!({ "stage": "s", "good": [revision, 1] }).to_string();
            api.expect(200, &format!("POST /v1/topics/{name}/revisions"), &claim);
            let body =
                operation.get("requestBody").map(|_| match operation["operationId"].as_str() {
                    Some("changeKeys") => json!({ "key": "k", "payload": "v" }).to_string(),
                    _ => json!({ "position": page["next"] }).to_string(),
                });
            let request = format!("{method} {path}?{}", description.query(operation))
                .replace("{name}", "{topic}")
                .replace("{key}", "k")
                .replace("{revision}", revision.as_str().unwrap())
                .replace("{id}", sent["id"].as_str().unwrap());
            let call = |name| {
                description.call(
                    api,
                    operation,
                    &request.replace("{topic}", name),
                    body.as_deref().unwrap_or_default(),
                )
            };
            assert!(call(name) < 300);
            assert_eq!(call("%00") >= 400, request.contains("{topic}"));
        }
    }
    let other = cluster.node("events", &["--join", &node.address]);
    api.wait_for_members(2);
    let forget = &paths["/v1/members/{member}/forget"]["post"];
    let forget = || description.call(api, forget, "POST /v1/members/events/forget", "");
    assert_eq!(forget(), 409);
    drop(other);
    api.wait_for_members(1);
    assert_eq!([forget(), forget()], [200, 404]);
    let leave = |request| description.call(api, &paths["/v1/leave"]["post"], request, "");
    assert_eq!(["POST /v1/leave", "POST /v1/leave?force=true"].map(leave), [409, 200]);
}

#[test]
fn the_description_matches_the_parameters_and_events_of_a_watch() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (api, description) = (&node.api, Description(node.api.get("/v1/openapi.json")));
    for (path, topic, query) in
        [("/v1/topics/{topic}/events", "one", ""), ("/v1/events", "other", "&topic=other")]
    {
        let operation = &description.0["paths"][path]["get"];
        let write = |request: &str| {
            api.expect(200, &request.replacen(' ', &format!(" /v1/topics/{topic}/keys/"), 1), "v");
        };
        // Returns the events up to `live`, and the last position.
        let watch = |parameters: Value, headers: &str, then: &[&str]| {
            let mut request = format!("GET {}?from=latest{query}", path.replace("{topic}", topic));
            for (name, value) in parameters.as_object().unwrap() {
                let all = operation["parameters"].as_array().unwrap().iter();
                let found = all.map(|it| description.resolve(it)).find(|it| it["name"] == **name);
                description.check(&found.unwrap()["schema"], value);
                request = format!("{request}&{name}={}", value.to_string().trim_matches('"'));
            }
            let (status, reader) = api.send(&request, headers, b"").unwrap();
            assert_eq!(status, 200, "{request}");
            let schemas =
                &operation["responses"]["200"]["content"]["text/event-stream"]["x-events"];
            let (mut seen, mut position) = (Vec::new(), String::new());
            for event in Events::of(reader) {
                let kind = if event.kind.is_empty() { "message" } else { &event.kind };
                description.check(&schemas[kind], &event.data);
                seen.push(format!("{kind} {}", event.data["key"].as_str().unwrap_or_default()));
                if kind == "live" {
                    position = event.id.clone();
                    then.iter().copied().for_each(write);
                }
                if (kind == "live" && then.is_empty()) || event.data["key"] == "last" {
                    break;
                }
            }
            (Vec::from_iter(seen.iter().map(|it| it.trim_end())).join(", "), position)
        };
        ["PUT same", "PUT gone"].into_iter().for_each(write);
        let (_, position) = watch(json!({ "status": true }), "", &[]);
        ["DELETE gone", "PUT held?lifetime=1h"].into_iter().for_each(write);
        let (seen, _) = watch(
            json!({ "resume": "1s", "renewals": false }),
            &format!("Last-Event-ID: {position}\r\n"),
            &["PUT held?lifetime=1h", "PUT last"],
        );
        // A key that ends in the second in which the stream begins can come twice.
        let seen = seen.replace("held, removed gone", "held");
        assert_eq!(seen, "restarted, removed gone, message held, resumed, live, message last");
    }
}

/// Without agents, all lists in the overview of a rollout are empty.
#[test]
fn the_description_matches_a_rollout_with_a_rejected_file() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (api, description) = (&node.api, Description(node.api.get("/v1/openapi.json")));
    let wait_for = |pointers: &[&str]| {
        wait_until("the overview has these parts", || {
            let overview = api.get("/v1/topics/t/rollout");
            description.check(&description.0["components"]["schemas"]["Rollout"], &overview);
            pointers.iter().all(|it| overview.pointer(it).is_some())
        });
    };
    api.expect(200, "PUT /v1/topics/t/keys/site", "1");
    let flags = ["--stage=pilot", "--soak=1s", "--check=test ! -e broken", "--check-retries=0"];
    let _agent = Agent::new(&cluster, "web1", &[&node], &flags);
    wait_for(&["/stages/0/machines/0", "/stages/0/good/0"]);
    cluster.write("broken", "");
    api.expect(200, "PUT /v1/topics/t/keys/site", "2");
    wait_for(&["/rejected/0", "/remedies/0", "/stages/0/differences/0"]);
}

#[test]
fn errors_have_their_described_codes() {
    let cluster = Cluster::new();
    let node = cluster.node("a", &[]);
    let (api, description) = (&node.api, Description(node.api.get("/v1/openapi.json")));
    for (request, headers, body, status, code) in [
        ("GET /v1/topics/t/keys/k", "", "", 404, "no_value"),
        ("GET /api/v1/topics/t/keys/k", "", "", 404, "unknown_route"),
        ("POST /v1/readers/r", "", r#"{"position":"1-1"}"#, 404, "unknown_reader"),
        ("GET /v1/topics/t/revisions/0123456789abcdef01234567", "", "", 404, "unknown_revision"),
        ("GET /v1/topics/t/messages?after=1-99", "", "", 400, "unknown_position"),
        ("PUT /v1/topics/t/keys/k", "If-Match: *\r\n", "v", 412, "condition_failed"),
        ("PUT /v1/topics/t/keys/k", "Content-Encoding: br\r\n", "v", 415, "unsupported_encoding"),
    ] {
        let (found, answer) = api.send(request, headers, body.as_bytes()).unwrap();
        let answer: Value = serde_json::from_reader(answer).unwrap();
        description.check(&description.0["components"]["schemas"]["Error"], &answer);
        assert_eq!((found, answer["code"].as_str()), (status, Some(code)), "{request}: {answer}");
    }
    // The first line repeats an earlier request, so it counts as stored when the second line fails.
    let lines = [
        r#"{"key":"a","payload":"1","if_absent":true}"#,
        r#"{"key":"b","payload":"1","if_match":"1-1-1"}"#,
    ];
    let send = |body: &str| {
        api.send("POST /v1/topics/t/keys", "Idempotency-Key: k\r\n", body.as_bytes()).unwrap()
    };
    assert_eq!(send(lines[0]).0, 200);
    let (status, answer) = send(&lines.join("\n"));
    let answer: Value = serde_json::from_reader(answer).unwrap();
    assert_eq!((status, answer["code"].as_str()), (409, Some("condition_failed")));
    // Released clients match this sentence.
    assert_eq!(api.expect(404, "GET /v1/topics/t/keys/k", "")["error"], "the key has no value");
}
