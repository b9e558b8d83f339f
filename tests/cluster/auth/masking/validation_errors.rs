//! A validation error shows no more of stored content than the caller's view.

use serde_json::{Value, json};

use super::{MARKER, MaskedCluster, encoded, nacos_path};

const DATA_ID: &str = "keys.yaml";
/// The name below `secrets` is hidden. The view shows `pool`.
const INVALID: &str = "pool: many\nsecrets:\n  Zx9marker: a\n";
const MASKED_ERROR: &str = "/secrets/<quorate:masked>: value is not of type";
const WITHHELD: &str = "the details require read permission";

impl MaskedCluster {
    async fn publish_validation(&self, namespace: &str, rules: &Value) {
        let path = "/nacos/v1/cs/configs?group=QUORATE&dataId=validation.json";
        let path = format!("{path}&tenant={namespace}");
        assert_eq!(self.publish("nacos", &path, &rules.to_string()).await.text(), "true");
    }

    /// Publishes content to `DATA_ID`, and returns the revision.
    async fn add_version(&self, content: &str, extra: &str) -> u64 {
        let path = format!("{}&type=yaml{extra}", nacos_path(DATA_ID));
        let response = self.publish("dev", &path, content).await;
        assert_eq!(response.text(), "true");
        response.revision()
    }
}

fn rules(secrets: &Value) -> Value {
    let schema = json!({"properties": {"pool": {"type": "integer"}, "secrets": secrets}});
    json!({"schemas": [{"dataId": "keys*", "schema": schema}]})
}

fn integer_secrets() -> Value {
    rules(&json!({"additionalProperties": {"type": "integer"}}))
}

#[tokio::test]
async fn error_about_stored_version_matches_permission() {
    let masked = MaskedCluster::start().await;
    let invalid = masked.add_version(INVALID, "").await;
    let valid = masked.add_version("pool: 1\n", "").await;
    masked.publish_validation("dev", &integer_secrets()).await;
    let part =
        json!({"namespace": "dev", "group": "g", "dataId": DATA_ID, "expectedRevision": valid});
    for (route, body) in [
        ("changes/rollback", json!({"revision": valid})),
        ("restore", json!({"revision": invalid, "changes": [part]})),
    ] {
        for option in ["", "dryRun", "requestApproval"] {
            let mut body = body.clone();
            if !option.is_empty() {
                body[option] = true.into();
            }
            for user in ["dev", "editor", "writer"] {
                let path = format!("/quorate/v1/{route}");
                let response = masked.post(user, &path, &body.to_string()).await;
                let text = response.text();
                let context = format!("{user} {route} {option}: {response:?}");
                assert_eq!(response.header("quorate-error"), Some("invalid_content"), "{context}");
                assert!(!context.contains(MARKER), "{context}");
                let shown = [MASKED_ERROR, "/pool: ", WITHHELD].map(|it| text.contains(it));
                let can_read = user == "dev";
                assert_eq!(shown, [can_read, can_read, !can_read], "{context}");
            }
        }
    }
    // The author of content gets the details without read permission.
    let own = masked.publish("writer", &nacos_path(DATA_ID), "pool: few\n").await;
    assert!(own.text().contains("/pool: value is not of type"), "{own:?}");
}

#[tokio::test]
async fn position_in_stored_version_requires_read_permission() {
    let masked = MaskedCluster::start().await;
    masked.add_version("secrets: {Zx9marker: 1, Zx9marker: 2}\n", "").await;
    masked.publish_validation("dev", &json!({"wellFormed": ["yaml"]})).await;
    let valid = masked.add_version("pool: 1\n", "").await;
    for (user, line) in [("dev", Some("1")), ("editor", None)] {
        let body = json!({"revision": valid}).to_string();
        let response = masked.post(user, "/quorate/v1/changes/rollback", &body).await;
        let text = format!("{response:?}");
        assert!(response.status == 400 && !text.contains(MARKER), "{text}");
        let details = response.header("quorate-error-details").unwrap_or_default();
        let shown = details.split('&').find_map(|it| it.strip_prefix("line="));
        assert_eq!((shown, text.contains("at line")), (line, line.is_some()), "{text}");
    }
}

#[tokio::test]
async fn redelivery_and_registry_errors_require_read_permission() {
    let masked = MaskedCluster::start().await;
    let revision = masked.add_version(INVALID, "").await;
    let server = json!({"name": "a", "protocol": "stdio", "versionDetail": {"version": "1"},
        "localServerConfig": {MARKER: "a"}});
    let path = "/nacos/v3/admin/ai/mcp?namespaceId=dev&serverSpecification=";
    let path = format!("{path}{}", encoded(&server.to_string()));
    assert_eq!(masked.call("dev", "POST", &path).await.status, 200);
    let schema = json!({"properties": {"pool": false,
        "localServerConfig": {"additionalProperties": {"type": "integer"}}}});
    masked
        .publish_validation("dev", &json!({"schemas": [{"dataId": "*", "schema": schema}]}))
        .await;
    for (route, body, detail) in [
        ("changes/rollback", json!({"redeliver": revision}), "/pool"),
        (
            "mcp/update",
            json!({"namespace": "dev", "name": "a", "action": "disable"}),
            "/localServer",
        ),
    ] {
        for (user, expected) in [("dev", detail), ("writer", WITHHELD)] {
            let path = format!("/quorate/v1/{route}");
            let response = masked.post(user, &path, &body.to_string()).await;
            assert!(response.text().contains(expected), "{user} {route}: {response:?}");
        }
    }
}

/// These commands read stored content, and send it back like new content.
#[tokio::test]
async fn commands_print_no_masked_name() {
    let masked = MaskedCluster::start().await;
    let first = masked.add_version(INVALID, "").await;
    masked.add_version(&format!("{INVALID}host: db1\n"), "").await;
    masked.add_version(&format!("{INVALID}host: db3\n"), "&tag=t").await;
    let target = format!("{}&type=yaml", nacos_path("keys-2.yaml"));
    assert_eq!(masked.publish("dev", &target, INVALID).await.text(), "true");
    masked.publish_validation("dev", &integer_secrets()).await;
    for command in [
        "revert dev/g/keys.yaml",
        &format!("restore -n dev --to {first}"),
        "promote dev/g/keys.yaml dev/g/keys-2.yaml --all",
        "copy dev/g/keys.yaml dev/g/keys-3.yaml",
        "gray promote dev/g/keys.yaml --tag t",
        "replace -n dev db1 db2",
        "set dev/g/keys.yaml host=db2",
        "set dev/g/keys.yaml host=db2 --request-approval",
    ] {
        for option in ["", " --dry-run"] {
            let output = masked.cli("dev", &format!("config {command}{option}")).await;
            let text = format!("{}{}", output.stdout, output.stderr);
            let is_masked = text.contains(MASKED_ERROR) && !text.contains(MARKER);
            assert!(!output.success && is_masked, "{command}{option}: {text}");
        }
    }
}

#[tokio::test]
async fn schema_error_masks_only_hidden_names() {
    let masked = MaskedCluster::start().await;
    let error = async |namespace: &str, rules: &Value, content: &str| {
        masked.publish_validation(namespace, rules).await;
        let path = format!("/nacos/v1/cs/configs?tenant={namespace}&group=g&dataId={DATA_ID}");
        let response = masked.publish("nacos", &path, content).await;
        assert_eq!(response.status, 400, "{response:?}");
        response.text().to_owned()
    };
    for schema in [
        json!({"additionalProperties": {"type": "integer"}}),
        json!({"properties": {"a": true}, "additionalProperties": false}),
        json!({"unevaluatedProperties": false}),
        json!({"propertyNames": {"maxLength": 2}}),
    ] {
        let rules = rules(&schema);
        let text = error("dev", &rules, INVALID).await;
        assert!(text.contains("<quorate:masked>") && !text.contains(MARKER), "{text}");
        // `prod` has no masking rules.
        assert!(error("prod", &rules, INVALID).await.contains(MARKER), "{schema}");
        let nested = json!({"properties": {"a/b": {"items": schema}}});
        let rules = json!({"schemas": [{"dataId": DATA_ID, "schema": nested}]});
        let text = error("dev", &rules, "a/b:\n  - visible: x\n").await;
        assert!(text.contains("/a~1b/0") && text.contains("visible"), "{text}");
    }
}
