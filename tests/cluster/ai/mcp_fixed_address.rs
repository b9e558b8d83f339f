//! The endpoints of an MCP server follow its documents through restores, rollbacks and copies.

use serde_json::{Value, json};

use super::fixture::{McpAdmin, column, data, direct, server, start_standalone};
use super::samples::{escaped, parameter};
use crate::auth::fixture::admin_ok;
use crate::harness::{Cluster, TestResponse, wait_until_eq};

const SERVICE: &str = "groupName=mcp-endpoints&serviceName=notes::1";

/// Returns a version whose path is its port, so that a mix of two writes shows.
fn form(port: u16) -> Value {
    let mut server = server("notes", "1", "mcp-sse");
    server["remoteServerConfig"] = json!({"exportPath": format!("/{port}")});
    json!({"serverSpecification": server, "endpointSpecification": direct(port)})
}

fn revision(response: &TestResponse) -> String {
    assert_eq!(response.status, 200, "{response:?}");
    response.header("quorate-revision").unwrap().to_owned()
}

/// Returns the ports that a gateway finds in the version's service.
async fn instances(admin: &McpAdmin, namespace: &str) -> Value {
    let path = format!("/nacos/v1/ns/instance/list?{SERVICE}&namespaceId={namespace}");
    let body = admin.0.get_path(&path).await.unwrap().body;
    column(&serde_json::from_slice::<Value>(&body).unwrap()["hosts"], "port")
}

async fn assert_endpoint(admin: &McpAdmin, namespace: &str, port: u16) {
    let detail = admin.get(&format!("?mcpName=notes&version=1&namespaceId={namespace}")).await;
    assert_eq!(column(&detail["backendEndpoints"], "port"), json!([port]));
    assert_eq!(detail["backendEndpoints"][0]["path"], format!("/{port}"));
    let reference = json!({"namespaceId": namespace, "groupName": "mcp-endpoints",
        "serviceName": "notes::1", "transportProtocol": null});
    assert_eq!(detail["remoteServerConfig"]["serviceRef"], reference);
    wait_until_eq(json!([port]), || instances(admin, namespace)).await;
}

async fn restore(cluster: &Cluster, revision: &str) {
    admin_ok(cluster, &["config", "restore", "-n", "public", "--to", revision, "--prune", "--yes"])
        .await;
}

async fn post(admin: &McpAdmin, path: &str) -> TestResponse {
    let response = admin.0.call("POST", path).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response
}

#[tokio::test]
async fn restore_brings_back_fixed_address() {
    let mut cluster = start_standalone().await;
    let admin = McpAdmin::new(&cluster, 0);
    let empty = revision(&post(&admin, "/nacos/v1/cs/configs?dataId=a&group=g&content=a").await);
    let first = revision(&admin.write("POST", &form(7001)).await);
    let second = revision(&admin.write("PUT", &form(7002)).await);
    restore(&cluster, &first).await;
    assert_endpoint(&admin, "public", 7001).await;

    data(&admin.call("DELETE", "?mcpName=notes").await);
    restore(&cluster, &second).await;
    cluster.node(0).kill();
    cluster.node(0).start();
    cluster.wait_ready().await;
    let admin = McpAdmin::new(&cluster, 0);
    assert_endpoint(&admin, "public", 7002).await;

    restore(&cluster, &empty).await;
    wait_until_eq(json!([]), || instances(&admin, "public")).await;
}

#[tokio::test]
async fn copy_uses_services_of_its_own_namespace() {
    let cluster = start_standalone().await;
    let admin = McpAdmin::new(&cluster, 0);
    post(&admin, "/v3/console/core/namespace?customNamespaceId=prod&namespaceName=prod").await;
    for rest in ["namespaceId=public&port=7005", "namespaceId=prod&port=7006"] {
        let instance = "serviceName=app&ip=127.0.0.1&metadata=enableClientBeat%3Dfalse";
        post(&admin, &format!("/nacos/v1/ns/instance?{instance}&{rest}")).await;
    }
    data(&admin.write("POST", &form(7001)).await);
    let app = json!({"namespaceId": "public", "groupName": "DEFAULT_GROUP", "serviceName": "app"});
    let mut second = server("notes", "2", "mcp-sse");
    second["remoteServerConfig"] =
        json!({"frontEndpointConfigList": [{"endpointType": "REF", "endpointData": app}]});
    let second = json!({"serverSpecification": second,
        "endpointSpecification": {"type": "REF", "data": app}});
    data(&admin.write("PUT", &second).await);

    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("public.zip");
    admin_ok(&cluster, &["config", "export", archive.to_str().unwrap(), "-n", "public"]).await;
    admin_ok(&cluster, &["config", "import", archive.to_str().unwrap(), "-n", "prod"]).await;
    assert_endpoint(&admin, "prod", 7001).await;
    let copy = admin.get("?mcpName=notes&namespaceId=prod").await;
    for field in ["backendEndpoints", "frontendEndpoints"] {
        assert_eq!(column(&copy[field], "port"), json!([7006]), "{field}");
    }
    data(&admin.write("PUT", &json!({"namespaceId": "prod", "serverSpecification": copy})).await);
}

/// Stores the records that release 0.3 wrote for `form(7001)`, and returns the last revision.
async fn store_released_format(admin: &McpAdmin) -> String {
    const ID: &str = "6f1c1a52-8d0e-5b6a-9c3d-2e4f5a6b7c8d";
    let mark = parameter("metadata", &json!({"__nacos.ai.mcp.service__": "true"}));
    post(admin, &format!("/nacos/v1/ns/service?{SERVICE}&protectThreshold=0&{mark}")).await;
    let checker = escaped(r#"{"type":"NONE"}"#);
    let path = format!(
        "/nacos/v1/ns/cluster?serviceName=mcp-endpoints@@notes::1&clusterName=DEFAULT&checkPort=80\
         &useInstancePort4Check=true&healthChecker={checker}"
    );
    assert_eq!(admin.0.call("PUT", &path).await.unwrap().status, 200);
    let instance = "ip=127.0.0.1&port=7001&ephemeral=false";
    post(admin, &format!("/nacos/v1/ns/instance?{SERVICE}&{instance}")).await;
    let detail = json!({"version": "1", "release_date": "2026-12-27T00:00:00Z"});
    let server = json!({"name": "notes", "protocol": "mcp-sse", "versionDetail": detail,
        "remoteServerConfig": {"exportPath": "/7001", "serviceRef": {"namespaceId": "public",
            "groupName": "mcp-endpoints", "serviceName": "notes::1"}},
        "enabled": true, "status": "active", "id": ID, "version": "1", "capabilities": []});
    let index = json!({"name": "notes", "id": ID, "protocol": "mcp-sse",
        "latestPublishedVersion": "1", "versionDetails": [detail]});
    let path = |group: &str, suffix: &str, content: &Value| {
        let content = parameter("content", content);
        format!("/nacos/v1/cs/configs?type=json&group={group}&dataId={ID}-{suffix}.json&{content}")
    };
    post(admin, &path("mcp-server", "1-mcp-server", &server)).await;
    revision(&post(admin, &path("mcp-server-versions", "mcp-versions", &index)).await)
}

#[tokio::test]
async fn document_without_addresses_keeps_and_regains_its_instance() {
    let cluster = start_standalone().await;
    let admin = McpAdmin::new(&cluster, 0);
    let released = store_released_format(&admin).await;
    assert_endpoint(&admin, "public", 7001).await;
    data(&admin.write("PUT", &form(7002)).await);
    assert_endpoint(&admin, "public", 7002).await;
    restore(&cluster, &released).await;
    assert_endpoint(&admin, "public", 7001).await;

    // An edit moves the address into the document.
    let edit = json!({"serverSpecification": admin.get("?mcpName=notes").await});
    let edited = revision(&admin.write("PUT", &edit).await);
    data(&admin.call("DELETE", "?mcpName=notes").await);
    restore(&cluster, &edited).await;
    assert_endpoint(&admin, "public", 7001).await;
}

#[tokio::test]
async fn only_fixed_address_is_reported_as_not_checked() {
    let cluster = start_standalone().await;
    let admin = McpAdmin::new(&cluster, 0);
    data(&admin.write("POST", &form(7001)).await);
    let shown = admin_ok(&cluster, &["mcp", "get", "notes"]).await;
    assert!(shown.contains(":7001/7001 (not checked)"), "{shown}");
    let services = admin_ok(&cluster, &["service", "list"]).await;
    assert!(services.contains("Not checked"), "{services}");

    post(&admin, "/nacos/v1/ns/instance?serviceName=pool&ip=127.0.0.1&port=7002").await;
    let service =
        json!({"namespaceId": "public", "groupName": "DEFAULT_GROUP", "serviceName": "pool"});
    let pooled = json!({"serverSpecification": server("pooled", "1", "mcp-sse"),
        "endpointSpecification": {"type": "REF", "data": service}});
    data(&admin.write("POST", &pooled).await);
    let detail = admin.get("?mcpName=pooled&withHealth=true").await;
    assert_eq!(column(&detail["backendEndpoints"], "isChecked"), json!([true]));
}
