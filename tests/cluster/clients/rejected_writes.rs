//! The writes of applications that a policy or a validation rule rejects.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::diagnosis::assert_contains;
use super::fixture::SdkConnection;
use super::reach::publish;
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok, config_path};
use crate::harness::wait_until_eq;

const POLICY: &str =
    r#"{"rules": [{"group": "g", "approvals": 1}, {"group": "*", "freeze": true}]}"#;

/// Waits until a user's list of problems has exactly these rejected writes.
async fn expect_rejections(auth: &AuthCluster, viewer: &str, expected: &[&str]) {
    wait_until_eq(expected.join(", "), async || {
        let (_, text) = auth.request_as(viewer, "GET", "/quorate/v1/problems").await;
        let report: Value = serde_json::from_str(&text).unwrap();
        let describe = |problem: &Value| {
            let finding = &problem["subject"]["finding"];
            assert_eq!(problem["code"], "client_write_rejected", "{problem}");
            ["rejection", "resource"].map(|field| finding[field].as_str().unwrap()).join(" ")
        };
        let mut all: Vec<_> = report["problems"].as_array().unwrap().iter().map(describe).collect();
        all.sort();
        all.join(", ")
    })
    .await;
}

#[tokio::test]
async fn rejected_write_of_application_is_a_problem_until_config_changes() {
    let auth = AuthCluster::start(3).await;
    publish(&auth, "dev/QUORATE/validation.json", r#"{"strict": true}"#).await;
    publish(&auth, "dev/QUORATE/policy.json", POLICY).await;
    auth.wait_applied().await;
    let node = &auth.cluster.nodes()[2];
    let mut app = SdkConnection::open(node, "127.0.3.1", "orders", auth.token("dev")).await;
    assert!(app.publish("dev/open/routes", "1").await);
    assert!(!app.publish("dev/g/routes", "1").await);
    assert!(!app.remove("dev/g/a").await);
    assert!(!app.publish("dev/open/rules.json", "{").await);
    let by_policy = ["policy dev:g:config/a", "policy dev:g:config/routes"];
    let all = [&by_policy[..], &["validation dev:open:config/rules.json"]].concat();
    expect_rejections(&auth, "dev", &all).await;
    expect_rejections(&auth, "one", &[]).await;
    let doctor = admin_command(&auth.cluster, &["doctor"]).await;
    assert!(!doctor.success, "{doctor:?}");
    assert_contains(&doctor.stdout, &["orders at 127.0.3.1", "rejected by the namespace's policy"]);
    assert_contains(
        &admin_ok(&auth.cluster, &["client", "show", "orders"]).await,
        &["rejected by a validation rule"],
    );

    assert!(app.publish("dev/open/rules.json", "{}").await);
    expect_rejections(&auth, "dev", &by_policy).await;
    drop(app);
    // The application has not repeated these writes, and may have stopped because of them.
    expect_rejections(&auth, "nacos", &by_policy).await;
}

#[tokio::test]
async fn rejection_is_a_problem_only_if_sdk_hides_it() {
    let auth = AuthCluster::start(1).await;
    admin_ok(&auth.cluster, &["namespace", "create", "dev"]).await;
    admin_ok(&auth.cluster, &["namespace", "freeze", "dev", "--for", "1h"]).await;
    let send = async |agent: &str, method: &str, path: &str| {
        let headers = [("accessToken", auth.token("dev")), ("User-Agent", agent)];
        let path = format!("{path}&content=1");
        auth.cluster.client(0).call_with(method, &path, &headers).await.unwrap().status
    };
    let sdk = "Nacos-Java-Client:v1.4.8";
    assert_eq!(send("curl/8.5.0", "POST", &config_path("dev", "script")).await, 409);
    assert_eq!(
        send(sdk, "POST", &format!("{}&dry-run=true", config_path("dev", "dry"))).await,
        200
    );
    expect_rejections(&auth, "nacos", &[]).await;

    let v2 = "/nacos/v2/cs/config?namespaceId=dev&group=g&dataId=v2";
    assert_eq!(send(sdk, "POST", v2).await, 409);
    assert_eq!(send(sdk, "POST", &config_path("dev", "v1")).await, 409);
    assert_eq!(send(sdk, "DELETE", &config_path("dev", "a")).await, 409);
    let all = ["policy dev:g:config/a", "policy dev:g:config/v1", "policy dev:g:config/v2"];
    expect_rejections(&auth, "nacos", &all).await;
    admin_ok(&auth.cluster, &["namespace", "unfreeze", "dev"]).await;
    assert_eq!(send(sdk, "POST", v2).await, 200);
    expect_rejections(&auth, "nacos", &all[..2]).await;
}

fn mcp_server(name: &str) -> Value {
    json!({"name": name, "protocol": "stdio", "versionDetail": {"version": "1"}})
}

fn agent_card(name: &str) -> Value {
    json!({"name": name, "version": "1", "url": "http://127.0.0.1:1/",
        "preferredTransport": "JSONRPC", "protocolVersion": "0.3.0"})
}

#[tokio::test]
async fn rejected_release_of_mcp_server_or_agent_is_a_problem_until_it_is_written() {
    let auth = AuthCluster::start(1).await;
    admin_ok(&auth.cluster, &["namespace", "create", "dev"]).await;
    let node = &auth.cluster.nodes()[0];
    let mut app = SdkConnection::open(node, "127.0.3.1", "orders", auth.token("dev")).await;
    let mut release = async |kind: &str, field: &str, document: Value| {
        app.request(kind, &json!({"namespaceId": "dev", field: document})).await.is_success()
    };
    let post = async |agent: &str, route: &str, field: &str, document: Value| {
        let headers = [("accessToken", auth.token("dev")), ("User-Agent", agent)];
        let document = utf8_percent_encode(&document.to_string(), NON_ALPHANUMERIC).to_string();
        let path = format!("/nacos/v3/admin/ai/{route}?namespaceId=dev&{field}={document}");
        auth.cluster.client(0).call_with("POST", &path, &headers).await.unwrap().status
    };
    let sdk = "Nacos-Java-Client:v3.1.0";
    assert!(release("ReleaseAgentCardRequest", "agentCard", agent_card("old")).await);
    admin_ok(&auth.cluster, &["namespace", "freeze", "dev", "--for", "1h"]).await;
    // Every replica releases the existing version again when it starts.
    assert!(release("ReleaseAgentCardRequest", "agentCard", agent_card("old")).await);
    assert_eq!(post("curl/8.5.0", "a2a", "agentCard", agent_card("script")).await, 409);
    expect_rejections(&auth, "nacos", &[]).await;

    assert!(!release("ReleaseAgentCardRequest", "agentCard", agent_card("a")).await);
    assert_eq!(post(sdk, "a2a", "agentCard", agent_card("b")).await, 409);
    assert_eq!(post(sdk, "mcp", "serverSpecification", mcp_server("c")).await, 409);
    assert!(!release("ReleaseMcpServerRequest", "serverSpecification", mcp_server("d")).await);
    let all = ["a", "b", "c", "d"].map(|name| format!("policy dev:DEFAULT_GROUP:ai/{name}"));
    let all = all.each_ref().map(String::as_str);
    expect_rejections(&auth, "nacos", &all).await;
    expect_rejections(&auth, "one", &[]).await;

    admin_ok(&auth.cluster, &["namespace", "unfreeze", "dev"]).await;
    assert!(release("ReleaseAgentCardRequest", "agentCard", agent_card("a")).await);
    assert!(release("ReleaseMcpServerRequest", "serverSpecification", mcp_server("d")).await);
    expect_rejections(&auth, "nacos", &all[1..3]).await;
}
