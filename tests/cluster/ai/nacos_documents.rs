//! MCP servers that a real Nacos stored, compared with the responses that it gave for them.

use serde::Deserialize;
use serde_json::{Value, json};

use super::fixture::{McpAdmin, column, config_key, data, server, start_standalone};

const RECORDING: &str = include_str!("../../fixtures/nacos-3.1/mcp-servers.json");
/// The service that has the fixed endpoint of the server `weather`.
const SERVICE: &str = "serviceName=mcp-endpoints@@weather::1.0.0";
const NO_HEALTH_CHECK: &str = "clusterName=DEFAULT&checkPort=80&useInstancePort4Check=true\
                               &healthChecker=%7B%22type%22:%22NONE%22%7D";

#[derive(Deserialize)]
struct NacosRecording {
    configs: Vec<RecordedConfig>,
    details: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecordedConfig {
    group: String,
    data_id: String,
    content: String,
}

/// Asserts that `actual` has every value of `expected`. It may have more fields, and values where
/// Nacos returns null.
fn assert_covers(path: &str, expected: &Value, actual: &Value) {
    if let Some(fields) = expected.as_object() {
        for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
            assert_covers(&format!("{path}.{name}"), value, &actual[name]);
        }
    } else if let Some(items) = expected.as_array() {
        assert_eq!(actual.as_array().map(Vec::len), Some(items.len()), "{path}: {actual}");
        for (at, item) in items.iter().enumerate() {
            assert_covers(&format!("{path}[{at}]"), item, &actual[at]);
        }
    } else {
        assert_eq!(actual, expected, "{path}");
    }
}

#[tokio::test]
async fn servers_stored_by_nacos_are_served_as_nacos_served_them() {
    let recording: NacosRecording = serde_json::from_str(RECORDING).unwrap();
    let cluster = start_standalone().await;
    let (client, admin) = (cluster.client(0), McpAdmin::new(&cluster, 0));
    for RecordedConfig { group, data_id, content } in &recording.configs {
        client.publish(&config_key(group, data_id), content).await.acknowledged();
    }
    for (method, route, params) in [
        ("POST", "service", "protectThreshold=0"),
        ("PUT", "cluster", NO_HEALTH_CHECK),
        ("POST", "instance", "ip=127.0.0.9&port=8001&ephemeral=false"),
    ] {
        let path = format!("/nacos/v1/ns/{route}?{SERVICE}&{params}");
        let response = client.call(method, &path).await.unwrap();
        assert_eq!(response.status, 200, "{path}: {response:?}");
    }

    assert_eq!(recording.details.len(), 5);
    for expected in &recording.details {
        let text = |field: &str| expected[field].as_str().unwrap();
        let query = format!("?mcpName={}&version={}", text("name"), text("version"));
        let actual = admin.get(&query).await;
        assert_covers(&query, expected, &actual);
        // Nacos leaves the document behind when an update drops the tools.
        assert_eq!(actual["toolSpec"].is_null(), expected["toolSpec"].is_null(), "{query}");
    }
    let listed = admin.get("/list?search=blur").await;
    assert_eq!(column(&listed["pageItems"], "name"), json!(["files", "retired", "weather"]));
    assert_eq!(column(&listed["pageItems"], "version"), json!(["2.0.0", "1.0.0", "1.0.0"]));

    let form = json!({"serverSpecification": server("files", "4.0.0", "stdio")});
    data(&admin.write("PUT", &form).await);
    let updated = admin.get("?mcpName=files").await;
    assert_eq!(updated["id"], recording.details[0]["id"]);
    assert_eq!(column(&updated["allVersions"], "is_latest"), json!([false, false, false, true]));
}
