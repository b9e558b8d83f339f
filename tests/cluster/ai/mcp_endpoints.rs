//! The live endpoints of MCP servers: registered, fixed, referenced and frontend ones.

use serde_json::{Value, json};

use super::fixture::{
    McpAdmin, McpConnection, codes, column, data, direct, release_body, server, start_cluster,
    start_standalone,
};
use crate::harness::{Client, wait_until_eq};

const REGISTER: &str = "registerEndpoint";
const DEREGISTER: &str = "deregisterEndpoint";

/// Calls a v1 naming route, which must succeed.
async fn naming(client: &Client, method: &str, rest: &str) {
    let response = client.call(method, &format!("/nacos/v1/ns/{rest}")).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
}

#[tokio::test]
async fn registered_endpoints_end_with_deregistration_or_connection() {
    let mut cluster = start_cluster().await;
    let admin = McpAdmin::new(&cluster, 2);
    let mut first = McpConnection::open(&cluster, 0).await;
    let mut second = McpConnection::open(&cluster, 1).await;
    assert_eq!(first.endpoint(REGISTER, "weather", "1", 7002).await, 404);
    first.release(&release_body("weather", "1", "mcp-sse", false)).await;
    first.release(&release_body("weather", "2", "mcp-sse", false)).await;
    first.release(&release_body("local", "1", "stdio", false)).await;
    assert_eq!(first.endpoint(REGISTER, "weather", "9", 7002).await, 404);
    assert_eq!(first.endpoint(REGISTER, "local", "1", 7002).await, 404);
    assert_eq!(first.endpoint(REGISTER, "weather", "1", 0).await, 400);
    assert_eq!(first.endpoint("other", "weather", "1", 7002).await, 400);

    assert_eq!(first.endpoint(REGISTER, "weather", "", 7002).await, 0);
    assert_eq!(second.endpoint(REGISTER, "weather", "1", 7001).await, 0);
    assert_eq!(second.endpoint(REGISTER, "weather", "2", 7003).await, 0);
    wait_until_eq(json!([7001, 7002]), || admin.ports("weather", "")).await;
    wait_until_eq(json!([7003]), || admin.ports("weather", "2")).await;

    // A deregistration has no version, and affects only its own connection.
    assert_eq!(second.endpoint(DEREGISTER, "weather", "", 7002).await, 0);
    assert_eq!(second.endpoint(DEREGISTER, "weather", "", 7003).await, 0);
    wait_until_eq(json!([]), || admin.ports("weather", "2")).await;
    assert_eq!(admin.ports("weather", "1").await, json!([7001, 7002]));

    let instance = "instance?groupName=mcp-endpoints&serviceName=weather::1&ip=127.0.0.1&port=7002";
    naming(&admin.0, "PUT", &format!("{instance}&enabled=false")).await;
    assert_eq!(admin.ports("weather", "1").await, json!([7001]));
    naming(&admin.0, "PUT", &format!("{instance}&enabled=true")).await;
    drop(first);
    wait_until_eq(json!([7001]), || admin.ports("weather", "1")).await;

    // After a restart of its node, a client registers again. Its old registration must not outlive
    // the new one.
    cluster.node(1).kill();
    cluster.node(1).start();
    cluster.wait_ready().await;
    let mut second = McpConnection::open(&cluster, 1).await;
    assert_eq!(second.endpoint(REGISTER, "weather", "1", 7001).await, 0);
    let detail = second.query("weather", "").await.unwrap();
    assert_eq!(column(&detail["backendEndpoints"], "port"), json!([7001]));
    assert_eq!(second.endpoint(DEREGISTER, "weather", "", 7001).await, 0);
    wait_until_eq(json!([]), || admin.ports("weather", "1")).await;
}

#[tokio::test]
async fn direct_and_referenced_endpoints_are_never_stale() {
    let cluster = start_standalone().await;
    let admin = McpAdmin::new(&cluster, 0);
    let mut connection = McpConnection::open(&cluster, 0).await;
    let form = |version: &str, endpoint: Value| {
        json!({"serverSpecification": server("fixed", version, "mcp-sse"),
            "endpointSpecification": endpoint})
    };
    assert_eq!(codes(&admin.write("POST", &form("1", json!({}))).await), (400, 10000));
    data(&admin.write("POST", &form("1", direct(7001))).await);
    assert_eq!(connection.endpoint(REGISTER, "fixed", "1", 7009).await, 400);

    // A rejected write changes no endpoint.
    assert_eq!(admin.write("POST", &form("1", direct(7008))).await.status, 409);
    data(&admin.write("PUT", &form("1", json!({}))).await);
    assert_eq!(admin.ports("fixed", "1").await, json!([7001]));
    data(&admin.write("PUT", &form("1", direct(7002))).await);
    assert_eq!(admin.ports("fixed", "1").await, json!([7002]));
    let mut added = form("1", direct(7003));
    added["overrideExisting"] = false.into();
    data(&admin.write("PUT", &added).await);
    assert_eq!(admin.ports("fixed", "1").await, json!([7002, 7003]));

    // A service stays as long as any version refers to it.
    let reference = |group: &str, service: &str| {
        json!({"type": "REF", "data": {"namespaceId": "public", "groupName": group,
            "serviceName": service, "transportProtocol": "https"}})
    };
    data(&admin.write("PUT", &form("2", reference("mcp-endpoints", "fixed::1"))).await);
    data(&admin.call("DELETE", "?mcpName=fixed&version=1").await);
    assert_eq!(admin.ports("fixed", "2").await, json!([7002, 7003]));
    data(&admin.call("DELETE", "?mcpName=fixed").await);
    assert!(!has_service(&admin.0, "mcp-endpoints", "fixed::1").await);
    data(&admin.write("POST", &form("1", direct(7004))).await);
    assert_eq!(admin.ports("fixed", "1").await, json!([7004]));

    // The protection threshold would report the unhealthy instance as healthy.
    let instance = "instance?serviceName=app&ip=127.0.0.1";
    naming(&admin.0, "POST", &format!("{instance}&port=7005&metadata=enableClientBeat%3Dfalse"))
        .await;
    naming(&admin.0, "POST", &format!("{instance}&port=7006&healthy=false")).await;
    naming(&admin.0, "PUT", "service?serviceName=app&protectThreshold=1").await;
    data(&admin.write("PUT", &form("1", reference("DEFAULT_GROUP", "app"))).await);
    assert_eq!(admin.ports("fixed", "1").await, json!([7005]));
    assert!(!has_service(&admin.0, "mcp-endpoints", "fixed::1").await);
    data(&admin.call("DELETE", "?mcpName=fixed").await);
    assert!(has_service(&admin.0, "DEFAULT_GROUP", "app").await);

    check_frontends(&admin, &mut connection).await;
}

#[tokio::test]
async fn registered_type_removes_fixed_addresses_but_own_reference_keeps_them() {
    let cluster = start_standalone().await;
    let admin = McpAdmin::new(&cluster, 0);
    let form = |endpoint: Value| {
        json!({"serverSpecification": server("fixed", "1", "mcp-sse"),
            "endpointSpecification": endpoint})
    };
    data(&admin.write("POST", &form(direct(7001))).await);
    let own =
        json!({"type": "REF", "data": {"groupName": "mcp-endpoints", "serviceName": "fixed::1"}});
    data(&admin.write("PUT", &form(own)).await);
    assert_eq!(admin.ports("fixed", "1").await, json!([7001]));

    data(&admin.write("PUT", &form(json!({"type": "REGISTERED"}))).await);
    assert_eq!(admin.ports("fixed", "1").await, json!([]));
    let mut connection = McpConnection::open(&cluster, 0).await;
    assert_eq!(connection.endpoint(REGISTER, "fixed", "1", 7002).await, 0);
    wait_until_eq(json!([7002]), || admin.ports("fixed", "1")).await;
}

#[tokio::test]
async fn counts_tell_registry_documents_from_other_configs() {
    let cluster = start_standalone().await;
    let admin = McpAdmin::new(&cluster, 0);
    data(&admin.write("POST", &json!({"serverSpecification": server("a", "1", "stdio")})).await);
    let ordinary = "/nacos/v1/cs/configs?dataId=app&group=agent&content=x";
    assert_eq!(admin.0.call("POST", ordinary).await.unwrap().status, 200);
    let response = admin.0.get_path("/quorate/v1/counts").await.unwrap();
    let counts: Value = serde_json::from_slice(&response.body).unwrap();
    assert_eq!(counts["namespaces"][0]["configs"], 3);
    assert_eq!(counts["namespaces"][0]["registryDocuments"], 2);
}

async fn has_service(client: &Client, group: &str, name: &str) -> bool {
    let path = format!("/nacos/v3/admin/ns/service?groupName={group}&serviceName={name}");
    client.get_path(&path).await.unwrap().status == 200
}

async fn check_frontends(admin: &McpAdmin, connection: &mut McpConnection) {
    let headers = json!([{"name": "X-Tenant", "value": "a"}]);
    let mut gateway = server("gateway", "1", "http");
    gateway["remoteServerConfig"] = json!({"exportPath": "/api", "frontEndpointConfigList": [
        {"endpointType": "REF", "protocol": "http", "path": "/ref",
            "endpointData": {"groupName": "G", "serviceName": "higress"}},
        {"endpointType": "DIRECT", "protocol": "https", "endpointData": "mcp.example"},
        {"endpointType": "DIRECT", "protocol": "http", "endpointData": "::1"},
        {"endpointType": "DIRECT", "protocol": "http", "endpointData": "[::1]:81"},
        {"endpointType": "BACKEND", "protocol": "http", "path": "/sse", "headers": headers},
    ]});
    let body = json!({"serverSpecification": gateway, "endpointSpecification": direct(7001)});
    connection.release(&body).await;
    assert_eq!(connection.endpoint(REGISTER, "gateway", "1", 7002).await, 0);
    let detail = connection.query("gateway", "").await.unwrap();
    let backend = json!([{"address": "127.0.0.1", "port": 7001, "path": "/api"}]);
    assert_eq!(detail["backendEndpoints"], backend);
    let frontend = json!([
        {"protocol": "http", "address": "127.0.0.1", "port": 7002, "path": "/ref"},
        {"protocol": "https", "address": "mcp.example", "port": 443},
        {"protocol": "http", "address": "::1", "port": 80},
        {"protocol": "http", "address": "[::1]", "port": 81},
        {"protocol": "http", "address": "127.0.0.1", "port": 7001, "path": "/sse", "headers": headers},
    ]);
    assert_eq!(detail["frontendEndpoints"], frontend);

    // The endpoint can be deregistered although no version refers to its service anymore.
    data(&admin.call("DELETE", "?mcpName=gateway").await);
    assert_eq!(connection.endpoint(DEREGISTER, "gateway", "", 7002).await, 0);
    connection.release(&body).await;
    assert_eq!(connection.query("gateway", "").await.unwrap()["frontendEndpoints"][0]["port"], 443);
}
