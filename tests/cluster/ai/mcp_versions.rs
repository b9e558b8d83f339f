//! Releasing, reading, listing, updating and deleting the versions of MCP servers.

use serde_json::{Value, json};

use super::fixture::{
    McpAdmin, McpConnection, RELEASE, codes, column, data, direct, index_key, release_body, server,
    start_cluster, start_standalone, tools, version_key,
};
use crate::harness::{Cluster, Options};

#[tokio::test]
async fn releases_keep_versions_under_one_id() {
    let cluster = start_cluster().await;
    let mut first = McpConnection::open(&cluster, 0).await;
    assert_eq!(first.query("weather", "").await, Err(404));

    let mut body = release_body("weather", "1.0.0", "stdio", false);
    body["serverSpecification"]["x-owner"] = json!({"team": "maps"});
    body["toolSpecification"]["tools"][0]["x-cost"] = 3.into();
    body["resourceSpecification"] = json!({"resources": [{"uri": "file:///a"}]});
    body["endpointSpecification"] = json!({});
    let id = first.release(&body).await;
    let detail = first.query("weather", "").await.unwrap();
    assert_eq!(detail["toolSpec"]["tools"], body["toolSpecification"]["tools"]);
    assert_eq!(detail["resourceSpec"]["resources"][0]["uri"], "file:///a");
    assert_eq!(detail["capabilities"], json!(["TOOL", "RESOURCE"]));
    assert_eq!((&detail["id"], &detail["x-owner"]["team"]), (&json!(id), &json!("maps")));
    assert_eq!(detail["versionDetail"]["is_latest"], true, "the first version is the latest");
    assert!(detail.as_object().unwrap().values().all(|value| !value.is_null()), "{detail}");
    assert_eq!(first.query("weather", "9").await, Err(404));

    // Another node sees the release at once, and describes how a repeated one differs.
    let mut second = McpConnection::open(&cluster, 1).await;
    assert_eq!(second.request(RELEASE, &body).await.error_code(), 409);
    assert_eq!(second.query("weather", "").await, Ok(detail));
    body["toolSpecification"] = tools("other");
    let conflict = second.request(RELEASE, &body).await;
    assert_eq!(conflict.error_code(), 409);
    assert!(conflict.text.contains("1 tool added, 1 removed"), "{conflict:?}");

    assert_eq!(second.release(&release_body("weather", "2.0.0", "stdio", false)).await, id);
    assert_eq!(second.query("weather", "").await.unwrap()["version"], "1.0.0");
    assert_eq!(second.release(&release_body("weather", "3.0.0", "stdio", true)).await, id);
    let latest = second.query("weather", "").await.unwrap();
    assert_eq!(latest["version"], "3.0.0");
    assert_eq!(column(&latest["allVersions"], "is_latest"), json!([false, false, true]));
    let staged = second.query("weather", "2.0.0").await.unwrap();
    assert_eq!(staged["toolSpec"]["tools"][0]["name"], "tool-2.0.0");
    assert_eq!(staged["versionDetail"]["is_latest"], false);

    let in_dev = json!({"namespaceId": "dev", "mcpName": "weather"});
    assert_eq!(second.request("QueryMcpServerRequest", &in_dev).await.error_code(), 404);
    body["namespaceId"] = "dev".into();
    assert_ne!(second.release(&body).await, id);
    assert!(second.request("QueryMcpServerRequest", &in_dev).await.is_success());

    check_deletion(&cluster, &id).await;
}

async fn check_deletion(cluster: &Cluster, id: &str) {
    let (admin, client) = (McpAdmin::new(cluster, 2), cluster.client(2));
    assert_eq!(codes(&admin.call("DELETE", "?mcpName=weather&version=9").await), (404, 50001));
    assert_eq!(data(&admin.call("DELETE", &format!("?mcpId={id}&version=3.0.0")).await), "ok");
    let detail = admin.get("?mcpName=weather").await;
    assert_eq!(column(&detail["allVersions"], "version"), json!(["1.0.0", "2.0.0"]));
    assert_eq!(detail["version"], "2.0.0");
    assert_eq!(admin.get("/list?pageNo=1").await["pageItems"][0]["description"], "version 2.0.0");
    for group in ["mcp-server", "mcp-tools"] {
        assert_eq!(client.read(&version_key(group, id, "3.0.0")).await, None);
        assert!(client.read(&version_key(group, id, "1.0.0")).await.is_some());
    }
    assert_eq!(data(&admin.call("DELETE", "?mcpName=weather&version=None").await), "ok");
    for group in ["mcp-server", "mcp-tools", "mcp-resources"] {
        assert_eq!(client.read(&version_key(group, id, "1.0.0")).await, None);
    }
    assert_eq!(client.read(&index_key(id)).await, None);
    assert_eq!(codes(&admin.call("DELETE", "?mcpName=weather").await), (404, 50000));
    assert_eq!(admin.get("?mcpName=weather&namespaceId=dev").await["version"], "1.0.0");
}

#[tokio::test]
async fn admin_routes_create_page_search_and_update() {
    let cluster = start_standalone().await;
    let admin = McpAdmin::new(&cluster, 0);
    for name in ["maps", "Weather-b", "weather-a"] {
        let form = json!({"serverSpecification": server(name, "1", "stdio"), "note": "first"});
        data(&admin.write("POST", &form).await);
        assert_eq!(codes(&admin.write("POST", &form).await), (409, 20005));
    }
    for (query, total, names) in [
        ("pageSize=2", 3, json!(["Weather-b", "maps"])),
        ("pageSize=2&pageNo=2", 3, json!(["weather-a"])),
        ("pageNo=9", 3, json!([])),
        ("mcpName=eather&search=blur", 2, json!(["Weather-b", "weather-a"])),
        ("mcpName=eather", 0, json!([])),
        ("mcpName=maps&search=accurate", 1, json!(["maps"])),
    ] {
        let page = admin.get(&format!("/list?{query}")).await;
        assert_eq!(page["totalCount"], total, "{query}");
        assert_eq!(column(&page["pageItems"], "name"), names, "{query}");
    }
    for query in ["/list?pageNo=0", "/list?search=x", "/list?namespaceId=a%20b"] {
        assert_eq!(codes(&admin.call("GET", query).await), (400, 20002), "{query}");
    }
    assert_eq!(codes(&admin.call("GET", "").await), (400, 10000));
    assert_eq!(codes(&admin.call("GET", "?mcpId=a%20b").await), (404, 50000));
    let history = cluster.client(0).get_path("/quorate/v1/history?namespace=public").await.unwrap();
    assert!(history.text().contains("\"first\""), "{history:?}");

    let unknown = json!({"serverSpecification": server("unknown", "1", "stdio")});
    assert_eq!(codes(&admin.write("PUT", &unknown).await), (404, 50000));
    let mut form = json!({"serverSpecification": server("maps", "2", "stdio"), "latest": "False",
        "toolSpecification": tools("route"), "overwrite": false});
    data(&admin.write("PUT", &form).await);
    assert_eq!(codes(&admin.write("PUT", &form).await), (409, 50002));
    assert_eq!(admin.get("?mcpName=maps").await["version"], "1");
    form["serverSpecification"]["enabled"] = false.into();
    data(&admin.write("PUT", &json!({"serverSpecification": form["serverSpecification"]})).await);
    let detail = admin.get("?mcpName=maps").await;
    assert_eq!((&detail["version"], detail.get("toolSpec")), (&json!("2"), Some(&Value::Null)));
    assert_eq!(admin.get("/list?mcpName=maps").await["pageItems"][0]["enabled"], false);

    check_ids(&admin, &detail).await;
    check_detail_is_written_back(&admin).await;
}

async fn check_ids(admin: &McpAdmin, existing: &Value) {
    let id = "0a1b2c3d-0000-4000-8000-000000000001";
    let mut own = json!({"id": id, "protocol": "stdio", "version": "1"});
    let form = json!({"serverSpecification": own, "mcpName": "own-id"});
    assert_eq!(data(&admin.write("POST", &form).await), id);
    assert_eq!(admin.get(&format!("?mcpId={id}")).await["name"], "own-id");
    own["name"] = "renamed".into();
    for (method, id) in [("POST", &existing["id"]), ("PUT", &existing["id"]), ("POST", &json!("1"))]
    {
        own["id"] = id.clone();
        let response = admin.write(method, &json!({"serverSpecification": own})).await;
        assert_eq!(codes(&response), (400, 20002), "{method} {id}");
    }
}

/// nacos-mcp-router sends a detail back with its nulls, and a reference to its service.
async fn check_detail_is_written_back(admin: &McpAdmin) {
    let form = json!({"serverSpecification": server("remote", "1", "mcp-sse"),
        "toolSpecification": {"tools": [{"name": "bare"}]}, "endpointSpecification": direct(7001)});
    data(&admin.write("POST", &form).await);
    let detail = admin.get("?mcpName=remote").await;
    for pointer in ["/remoteServerConfig/exportPath", "/toolSpec/tools/0/description", "/packages"]
    {
        assert_eq!(detail.pointer(pointer), Some(&Value::Null), "{pointer}");
    }
    let reference = json!({"type": "REF", "data": detail["remoteServerConfig"]["serviceRef"]});
    let form = json!({"serverSpecification": detail, "toolSpecification": detail["toolSpec"],
        "endpointSpecification": reference});
    data(&admin.write("PUT", &form).await);
    assert_eq!(admin.get("?mcpName=remote").await, detail);
}

#[tokio::test]
async fn every_release_becomes_latest_with_setting() {
    let cluster =
        Cluster::start_standalone(&Options::default().switch("--mcp-promote-releases")).await;
    let mut connection = McpConnection::open(&cluster, 0).await;
    for version in ["1", "2"] {
        connection.release(&release_body("weather", version, "stdio", false)).await;
        assert_eq!(connection.query("weather", "").await.unwrap()["version"], version);
    }
}
