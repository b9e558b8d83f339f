//! The errors for a native request whose body cannot be parsed, and the empty lists that generated
//! clients send for unset fields.

use serde_json::{Value, json};

use crate::auth::fixture::AuthCluster;
use crate::harness::TestResponse;

const DOCUMENT: &str = include_str!("../../../docs/openapi.json");
/// A value that no error may quote, as a number or as a string.
const MARKER: u64 = 987_654_321;
/// The fields that are parsed only once the rest of the request is valid.
const PARSED_LATER: [&str; 3] = ["strategy", "notBefore", "notAfter"];

async fn send(auth: &AuthCluster, method: &str, route: &str, body: String) -> TestResponse {
    let client = auth.cluster.client(0);
    let origin = format!("http://{}", client.address());
    let mut headers = vec![("accessToken", auth.token("nacos")), ("Origin", origin.as_str())];
    if route == "session" {
        headers.push(("Quorate-Console", "prefix="));
    }
    let path = format!("/quorate/v1/{route}");
    client.send_bytes(method, &path, &headers, body.into()).await.unwrap()
}

async fn assert_rejected(auth: &AuthCluster, method: &str, route: &str, body: String, text: &str) {
    let label = format!("{method} {route} {body}");
    let response = send(auth, method, route, body).await;
    let status = if route == "access" { 409 } else { 400 };
    assert_eq!(response.status, status, "{label}: {response:?}");
    assert_eq!(response.header("quorate-error"), Some("invalid_request"), "{label}");
    let error = response.text();
    assert!(error.contains(text) && !error.contains(&MARKER.to_string()), "{label}: {error}");
}

/// A value with one fault.
struct WrongValue {
    value: Value,
    /// The path of the fault.
    path: String,
}

/// Returns a value of the wrong type for `schema`, and one for each value nested in it.
fn wrong_values(document: &Value, schema: &Value) -> Vec<WrongValue> {
    if let Some(reference) = schema["$ref"].as_str() {
        let schema = document.pointer(reference.trim_start_matches('#')).unwrap();
        let mut wrong = wrong_values(document, schema);
        if schema["enum"].is_array() {
            wrong.push(WrongValue { value: json!(MARKER.to_string()), path: String::new() });
        }
        return wrong;
    }
    if let Some(alternatives) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        return alternatives.iter().flat_map(|it| wrong_values(document, it)).collect();
    }
    if schema["type"] == "null" {
        return Vec::new();
    }
    let is_string = schema["type"] == "string" || schema["type"][0] == "string";
    let value = if is_string { json!(MARKER) } else { json!(MARKER.to_string()) };
    let mut wrong = vec![WrongValue { value, path: String::new() }];
    let mut fields = schema["properties"].as_object().cloned().unwrap_or_default();
    if schema["additionalProperties"].is_object() {
        fields.insert("key".to_owned(), schema["additionalProperties"].clone());
    }
    for (name, field) in fields.iter().filter(|(name, _)| !PARSED_LATER.contains(&name.as_str())) {
        wrong.extend(wrong_values(document, field).into_iter().map(|it| WrongValue {
            value: json!({name: it.value}),
            path: format!(".{name}{}", it.path),
        }));
    }
    if schema["items"].is_object() {
        let length = usize::from(schema["maxItems"] == 2) + 1;
        wrong.extend(wrong_values(document, &schema["items"]).into_iter().map(|it| WrongValue {
            value: vec![it.value; length].into(),
            path: format!("[0]{}", it.path),
        }));
    }
    wrong
}

#[tokio::test]
async fn every_route_names_the_wrong_field_without_its_value() {
    let auth = AuthCluster::start(1).await;
    let document: Value = serde_json::from_str(DOCUMENT).unwrap();
    let mut count = 0;
    for (path, item) in document["paths"].as_object().unwrap() {
        let route = path.trim_start_matches("/quorate/v1/").replace("{id}", "1");
        let route =
            route.replace("{name}", "a").replace("gray/release", "gray/release?group=G&dataId=a");
        for (method, operation) in item.as_object().unwrap() {
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            if schema.is_null() {
                continue;
            }
            let method = method.to_uppercase();
            for WrongValue { value, path } in wrong_values(&document, schema) {
                let subject =
                    path.strip_prefix('.').map_or("the body".into(), |it| format!("`{it}`"));
                let text = format!("{subject} must be ");
                assert_rejected(&auth, &method, &route, value.to_string(), &text).await;
                count += 1;
            }
            for (body, text) in [
                (format!(r#"{{"later": "{MARKER}"}}"#), "unknown field `later`, expected"),
                (format!(r#"{{"a": [{{"b": "{MARKER}"#), "the JSON is truncated in `a[0].b`"),
                (format!(r#"{{"a": x{MARKER}}}"#), "invalid JSON in `a`"),
                ("\u{feff}{}".to_owned(), "byte order mark"),
            ] {
                assert_rejected(&auth, &method, &route, body, text).await;
            }
        }
    }
    assert!(count > 300, "checked only {count} values");
}

fn publish() -> Value {
    json!({"group": "G", "dataId": "a", "content": "1"})
}

#[tokio::test]
async fn error_lists_the_alternatives() {
    let auth = AuthCluster::start(1).await;
    let marker = MARKER.to_string();
    let changes = |field: &str| {
        let mut publish = publish();
        publish[field] = json!(marker);
        json!({"changes": [{"publish": publish}]})
    };
    let rollout = |field: &str, value| json!({"changes": [{"publish": publish()}], field: value});
    let subjects = "exactly one of `configs`, `drafts`, `revisions`, `rollout`";
    for (route, body, text) in [
        ("changes", changes("only"), "publish.only` must be one of `any`, `new`, `old`"),
        ("changes", changes("type"), "`type` must be one of text, properties"),
        ("changes", changes("expectedMd5"), "expectedMd5: expected 32 hexadecimal digits"),
        ("changes", json!({"changes": [{}]}), "exactly one of `publish`, `remove`"),
        ("changes/reach", json!({"rollout": 1, "revisions": [MARKER]}), subjects),
        ("changes/reach", json!({"configs": [], "drafts": []}), subjects),
        ("changes/reach", json!({"configs": []}), "configs must have between 1 and"),
        ("cluster/change", json!({"transfer": {}, "remove": ["1"]}), "exactly one of `add`"),
        ("cluster/change", json!({"remove": [format!("x{marker}")]}), "`remove[0]` is invalid"),
        ("rollouts", rollout("strategy", json!(MARKER)), "strategy: must be a name or an object"),
        ("rollouts", rollout("strategy", json!({"onUnknown": marker})), "strategy.onUnknown"),
        ("rollouts", rollout("strategy", json!({"gates": [{"type": marker}]})), "gates[0].type"),
        ("rollouts", rollout("notBefore", json!(format!("x{marker}"))), "notBefore: must be Unix"),
    ] {
        assert_rejected(&auth, "POST", route, body.to_string(), text).await;
    }
}

#[tokio::test]
async fn empty_list_is_ignored_only_beside_another_alternative() {
    let auth = AuthCluster::start(1).await;
    let post = async |route: &str, body: Value| {
        let response = send(&auth, "POST", route, body.to_string()).await;
        assert_eq!(response.status, 200, "{route}: {response:?}");
        serde_json::from_str::<Value>(response.text()).unwrap()
    };
    let done = post("changes", json!({"changes": [{"publish": publish()}]})).await;
    post("changes/reach", json!({"configs": [], "drafts": [], "revisions": [done["revision"]]}))
        .await;
    post("cluster/change", json!({"transfer": {"to": node_id(&auth).await}, "remove": []})).await;

    let last = json!({"percent": 100, "addresses": [], "bake": "1m"});
    let rollout = |first: Value| {
        let changes = json!([{"publish": {"group": "G", "dataId": "a", "content": "2"}}]);
        json!({"changes": changes, "strategy": {"steps": [first, last]}, "dryRun": true})
    };
    let created =
        post("rollouts", rollout(json!({"count": 1, "addresses": [], "bake": "1m"}))).await;
    assert_eq!(created["strategy"]["steps"][0]["count"], 1, "{created}");
    for (step, text) in [
        (json!({"addresses": [], "bake": "1m"}), "must be a non-empty array"),
        (json!({"count": 1, "addresses": ["127.0.0.1"], "bake": "1m"}), "exactly one of count"),
    ] {
        assert_rejected(&auth, "POST", "rollouts", rollout(step).to_string(), text).await;
    }
    // A node of release 0.8.0 could not read this policy.
    let policy = json!({"strategies": {"slow": {"steps": [last]}}}).to_string();
    let report = post("policy/check", json!({"content": policy})).await;
    assert!(report.to_string().contains("exactly one of count"), "{report}");
}

async fn node_id(auth: &AuthCluster) -> Value {
    let status = send(auth, "GET", "cluster", String::new()).await;
    serde_json::from_str::<Value>(status.text()).unwrap()["nodeId"].take()
}
