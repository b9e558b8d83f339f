//! Quorate's own MCP routes: the tool diff, and updates of one setting.

use futures_util::future::join_all;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{Client, Cluster, Options, TestResponse};

const ADMIN: &str = "/nacos/v3/admin/ai/mcp";
const DIFF: &str = "/quorate/v1/mcp/diff";
const UPDATE: &str = "/quorate/v1/mcp/update";
const TOOLS: usize = 9;

/// Returns the query that publishes a version of `name` with `count` tools.
fn version_query(name: &str, version: &str, count: usize) -> String {
    let server =
        json!({"name": name, "version": version, "protocol": "stdio", "description": version});
    let tools: Vec<_> = (0..count).map(|it| json!({"name": format!("tool{it}")})).collect();
    let [server, tools] = [server, json!({"tools": tools})]
        .map(|it| utf8_percent_encode(&it.to_string(), NON_ALPHANUMERIC).to_string());
    format!("{ADMIN}?latest=false&serverSpecification={server}&toolSpecification={tools}")
}

#[track_caller]
fn body(response: &TestResponse) -> Value {
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_str(response.text()).unwrap()
}

#[track_caller]
fn assert_error(response: &TestResponse, status: u16, code: &str, text: &str) {
    assert_eq!(
        (response.status, response.header("quorate-error")),
        (status, Some(code)),
        "{response:?}"
    );
    assert!(response.text().contains(text), "{response:?}");
}

async fn read(client: &Client, path: &str) -> Value {
    body(&client.get_path(&format!("{path}&consistency=linearizable")).await.unwrap())
}

async fn update(client: &Client, request: Value) -> TestResponse {
    client.post_json(UPDATE, &request.to_string()).await.unwrap()
}

#[tokio::test]
async fn diff_and_updates_work_on_every_node() {
    let options = Options::default().stable_leader().long_write_deadline();
    let cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0);
    body(&client.call("POST", &version_query("s", "1", TOOLS)).await.unwrap());
    body(&client.call("PUT", &version_query("s", "2", TOOLS - 1)).await.unwrap());

    let removed =
        json!({"name": "tool8", "status": "removed", "impact": "breaking", "changes": []});
    let expected = json!({"namespace": "public", "name": "s", "from": "1", "to": "2",
        "impact": "breaking", "tools": [removed]});
    assert_eq!(read(cluster.client(1), &format!("{DIFF}?name=s&to=2")).await, expected);
    let reverse = read(cluster.client(2), &format!("{DIFF}?name=s&from=2")).await;
    assert_eq!([&reverse["impact"], &reverse["tools"][0]["status"]], ["compatible", "added"]);
    let unchanged: Vec<_> = (0..TOOLS).map(|it| json!({"name": format!("tool{it}")})).collect();
    for (tools, impact) in [(&unchanged[..], "compatible"), (&unchanged[1..], "breaking")] {
        let tools = json!({"tools": tools}).to_string();
        let draft = json!({"name": "s", "version": "3", "tools": tools}).to_string();
        let diff = body(&client.post_json(DIFF, &draft).await.unwrap());
        assert_eq!([&diff["from"], &diff["to"], &diff["impact"]], ["1", "3", impact]);
    }

    // Concurrent updates of one document, through all nodes, are all kept.
    let disable = |tool: usize| {
        let request = json!({"name": "s", "action": "disable", "tool": format!("tool{tool}")});
        update(cluster.client(tool % 3), request)
    };
    for response in join_all((0..TOOLS).map(disable)).await {
        assert_eq!(body(&response), json!({"namespace": "public", "name": "s", "version": "1"}));
    }
    let detail = read(client, &format!("{ADMIN}?mcpName=s")).await;
    let meta = detail["data"]["toolSpec"]["toolsMeta"].as_object().unwrap();
    assert_eq!(meta.values().filter(|it| it["enabled"] == false).count(), TOOLS, "{detail}");

    // The index describes the latest version, in whichever order the two updates commit.
    let request = |action: &str| json!({"name": "s", "version": "2", "action": action});
    let responses = tokio::join!(
        update(cluster.client(1), request("set_latest")),
        update(cluster.client(2), request("disable"))
    );
    assert_eq!(body(&responses.0), body(&responses.1));
    let listed = read(client, &format!("{ADMIN}/list?mcpName=s")).await;
    let row = &listed["data"]["pageItems"][0];
    assert_eq!(
        json!([row["version"], row["description"], row["enabled"]]),
        json!(["2", "2", false])
    );
    let detail = read(client, &format!("{ADMIN}?mcpName=s")).await;
    assert_eq!(detail["data"]["toolSpec"]["tools"].as_array().unwrap().len(), TOOLS - 1);

    check_invalid_requests(client).await;
    let freeze = json!({"namespace": "public", "until": "2099-01-01T00:00:00Z"});
    body(&client.post_json("/quorate/v1/freezes", &freeze.to_string()).await.unwrap());
    assert_error(&update(client, request("enable")).await, 409, "frozen", "");
}

async fn check_invalid_requests(client: &Client) {
    for (query, status, code, text) in [
        ("from=1", 400, "invalid_request", "`name` is required"),
        ("name=s", 400, "invalid_request", "`from` or `to` is required"),
        ("name=s&from=1&namespace=a%20b", 400, "invalid_request", "invalid namespace"),
        ("name=s&from=9", 404, "not_found", "version \\\"9\\\""),
        ("name=s&from=1&namespace=dev", 404, "not_found", "namespace \\\"dev\\\""),
    ] {
        assert_error(
            &client.get_path(&format!("{DIFF}?{query}")).await.unwrap(),
            status,
            code,
            text,
        );
    }
    for (field, value, status, code, text) in [
        ("action", "set_latest", 400, "invalid_request", "needs `version`"),
        ("action", "promote", 400, "invalid_request", "`action` must be one of"),
        ("tools", "tool0", 400, "invalid_request", "unknown field `tools`"),
        ("tool", "tool8", 400, "invalid_request", "has no tool"),
        ("version", "", 404, "not_found", "version"),
        ("name", "other", 404, "not_found", "other"),
        ("note", &"x".repeat(20_000), 400, "too_large", "limit"),
    ] {
        let mut request = json!({"name": "s", "action": "enable"});
        request[field] = value.into();
        assert_error(&update(client, request).await, status, code, text);
    }
    let request = json!({"name": "s", "action": "enable"}).to_string();
    let dry_run = client.post_json(&format!("{UPDATE}?dry-run=true"), &request).await.unwrap();
    assert_eq!(dry_run.status, 400);
    assert_eq!(read(client, &format!("{ADMIN}?mcpName=s")).await["data"]["enabled"], false);
}

#[tokio::test]
async fn diff_needs_read_and_update_needs_write_on_the_name() {
    let auth = AuthCluster::start(1).await;
    let (cluster, client) = (&auth.cluster, auth.cluster.client(0));
    for name in ["mine", "other"] {
        let (status, text) = auth.request_as("nacos", "POST", &version_query(name, "1", 1)).await;
        assert_eq!(status, 200, "{text}");
    }
    // The users `one` and `dev` have these roles.
    admin_ok(cluster, &["role", "grant", "reader", "public:*:ai/mine", "r"]).await;
    admin_ok(cluster, &["role", "grant", "developer", "public:*:ai/mine", "w"]).await;
    for (user, name, expected) in [
        ("one", "mine", [200, 403]),
        ("dev", "mine", [403, 200]),
        ("one", "other", [403, 403]),
        ("dev", "other", [403, 403]),
        ("one", "absent", [403, 403]),
    ] {
        let headers = [("accessToken", auth.token(user))];
        let path = format!("{DIFF}?name={name}&from=1");
        let diff = client.get_with(&path, &headers).await.unwrap();
        let request = json!({"name": name, "action": "disable"}).to_string();
        let update = client.send_bytes("POST", UPDATE, &headers, request.into()).await.unwrap();
        assert_eq!([diff.status, update.status], expected, "{name}: {diff:?} {update:?}");
    }
    let audit = admin_ok(cluster, &["audit", "--json"]).await;
    assert!(audit.contains(UPDATE) && audit.contains("mine"), "{audit}");
}
