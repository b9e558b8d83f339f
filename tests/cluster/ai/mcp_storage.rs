//! The stored layout of MCP servers, as seen by clients that read and write the configs directly.

use serde_json::{Value, json};

use super::fixture::{
    McpAdmin, McpConnection, RELEASE, codes, column, config_key, data, direct, index_key,
    release_body, server, start_cluster, start_standalone, tools, version_key,
};
use crate::harness::{Client, Cluster, GrpcClient, Key, Options, READY_TIMEOUT, within};
use crate::raft::snapshot_catch_up::{write_until_purged, write_until_snapshot_is_sent};

async fn read_json(connection: &mut GrpcClient, key: &Key) -> Value {
    let content = connection.query(key).await.unwrap();
    serde_json::from_str(&content.unwrap_or_else(|| panic!("{key:?} is missing"))).unwrap()
}

/// Follows an index to the latest version's server and tools, and subscribes to its service, as
/// Higress does. Returns the tool's name and the ports.
async fn follow_index(connection: &mut GrpcClient, key: &Key) -> (Value, Value) {
    let index = read_json(connection, key).await;
    assert_eq!(index["frontProtocol"], "mcp-sse");
    let (id, version) = (index["id"].as_str(), index["latestPublishedVersion"].as_str());
    let server = version_key("mcp-server", id.unwrap(), version.unwrap());
    let server = read_json(connection, &server).await;
    let tools = config_key("mcp-tools", server["toolsDescriptionRef"].as_str().unwrap());
    let tools = read_json(connection, &tools).await;
    let service = &server["remoteServerConfig"]["serviceRef"];
    let subscribe = json!({"namespace": service["namespaceId"], "groupName": service["groupName"],
        "serviceName": service["serviceName"], "subscribe": true});
    let response = connection.request("SubscribeServiceRequest", &subscribe).await.unwrap();
    (tools["tools"][0]["name"].clone(), column(&response.body["serviceInfo"]["hosts"], "port"))
}

#[tokio::test]
async fn front_protocol_defaults_to_remote_mcp_protocol() {
    let cluster = start_standalone().await;
    let mut connection = McpConnection::open(&cluster, 0).await;
    for (name, protocol, sent, stored) in [
        ("a", "mcp-streamable", None, Some("mcp-streamable")),
        ("b", "mcp-sse", Some(""), Some("mcp-sse")),
        ("c", "mcp-streamable", Some("mcp-sse"), Some("mcp-sse")),
        ("d", "http", None, None),
    ] {
        let mut body = release_body(name, "1", protocol, true);
        body["serverSpecification"]["frontProtocol"] = json!(sent);
        let id = connection.release(&body).await;
        for key in [index_key(&id), version_key("mcp-server", &id, "1")] {
            let document = read_json(&mut connection.0, &key).await;
            assert_eq!(document["frontProtocol"].as_str(), stored, "{document}");
        }
    }
}

#[tokio::test]
async fn config_listener_is_pushed_complete_latest_version() {
    let cluster = start_cluster().await;
    let mut publisher = McpConnection::open(&cluster, 0).await;
    let release = |version: &str, port| {
        let mut body = release_body("weather", version, "mcp-sse", true);
        body["endpointSpecification"] = direct(port);
        body
    };
    publisher.release(&release("1", 7001)).await;

    let search = "/nacos/v1/cs/configs?search=blur&group=mcp-server-versions\
                  &dataId=*mcp-versions.json&pageNo=1&pageSize=50&consistency=linearizable";
    let found = cluster.client(1).get_path(search).await.unwrap();
    let found = &serde_json::from_slice::<Value>(&found.body).unwrap()["pageItems"][0];
    assert_eq!((&found["appName"], &found["type"]), (&json!("weather"), &json!("json")));
    let key = config_key("mcp-server-versions", found["dataId"].as_str().unwrap());
    let mut gateway = McpConnection::open(&cluster, 1).await.0;
    assert_eq!(follow_index(&mut gateway, &key).await, (json!("tool-1"), json!([7001])));
    let md5 = quorate_core::content::Md5::compute(found["content"].as_str().unwrap().as_bytes());
    assert!(gateway.listen(&[(&key, &md5.to_string())]).await.unwrap().is_empty());

    publisher.release(&release("2", 7002)).await;
    let push = gateway.next_push("ConfigChangeNotifyRequest");
    let push = within("the push of the index", READY_TIMEOUT, push).await.unwrap();
    assert_eq!(push.body["dataId"], key.data_id);
    assert_eq!(follow_index(&mut gateway, &key).await, (json!("tool-2"), json!([7002])));
}

/// Writes a server's documents as Nacos 3.1 does for a staged, then promoted version.
async fn write_directly(client: &Client, id: &str, name: &str) {
    let tools_key = version_key("mcp-tools", id, "1");
    let server = json!({"name": name, "protocol": "stdio", "enabled": false, "description": null,
        "versionDetail": {"version": "1", "is_latest": false},
        "toolsDescriptionRef": tools_key.data_id});
    let index = json!({"id": id, "name": name, "enabled": true, "x-source": "script",
        "latestPublishedVersion": "1", "versionDetails": [{"version": "1", "x-build": 7}]});
    for (key, document) in [
        (tools_key, tools(id)),
        (version_key("mcp-server", id, "1"), server),
        (index_key(id), index),
    ] {
        client.publish(&key, &document.to_string()).await.acknowledged();
    }
}

#[tokio::test]
async fn direct_writes_appear_and_malformed_documents_are_reported() {
    let cluster = start_standalone().await;
    let (admin, client) = (McpAdmin::new(&cluster, 0), cluster.client(0));
    let mut connection = McpConnection::open(&cluster, 0).await;
    let other = connection.release(&release_body("other", "1", "stdio", false)).await;
    assert_eq!(connection.query("manual", "").await, Err(404));
    write_directly(client, "b", "manual").await;
    let detail = connection.query("manual", "").await.unwrap();
    assert_eq!(detail["versionDetail"]["is_latest"], true);
    assert_eq!(
        (&detail["id"], &detail["toolSpec"]["tools"][0]["name"]),
        (&json!("b"), &json!("b"))
    );
    assert_eq!(admin.get("/list?mcpName=manual").await["pageItems"][0]["enabled"], false);

    assert_eq!(connection.release(&release_body("manual", "2", "stdio", true)).await, "b");
    let index = read_json(&mut connection.0, &index_key("b")).await;
    assert_eq!(index["x-source"], "script");
    assert_eq!(index["versionDetails"][0]["x-build"], 7);

    write_directly(client, "a", "manual").await;
    client.publish(&index_key("broken"), "{").await.acknowledged();
    assert_eq!(connection.query("manual", "").await.unwrap()["id"], "a");
    assert_eq!(admin.get("?mcpId=b").await["version"], "2");
    let page = admin.get("/list?pageNo=1").await;
    assert_eq!(column(&page["pageItems"], "name"), json!(["manual", "other"]));
    let ignored = json!(["b-mcp-versions.json", "broken-mcp-versions.json"]);
    assert_eq!(column(&page["ignored"], "dataId"), ignored);
    client.remove(&index_key("a")).await.acknowledged();
    assert_eq!(connection.query("manual", "").await.unwrap()["id"], "b");

    // A malformed part fails only its own version, which can still be overwritten.
    // Only a config whose name the registry does not reserve can become malformed.
    client.publish(&config_key("mcp-tools", "custom.json"), "[").await.acknowledged();
    let referring =
        json!({"name": "manual", "protocol": "stdio", "toolsDescriptionRef": "custom.json"});
    client
        .publish(&version_key("mcp-server", "b", "2"), &referring.to_string())
        .await
        .acknowledged();
    assert_eq!(connection.query("manual", "2").await, Err(500));
    let response = admin.call("GET", "?mcpName=manual").await;
    assert_eq!(codes(&response), (500, 30000));
    assert!(response.text().contains("custom.json"), "{response:?}");
    assert!(connection.query("manual", "1").await.is_ok());
    data(
        &admin.write("PUT", &json!({"serverSpecification": server("manual", "2", "stdio")})).await,
    );
    assert!(connection.query("manual", "2").await.is_ok());

    // A release never overwrites an index that is malformed or has another name.
    let (first, original) = (release_body("other", "1", "stdio", false), index_key(&other));
    client.remove(&original).await.acknowledged();
    client.publish(&original, "{}").await.acknowledged();
    assert_eq!(connection.request(RELEASE, &first).await.error_code(), 500);
    write_directly(client, &other, "renamed").await;
    assert_ne!(connection.release(&first).await, other);
    assert_eq!(connection.query("renamed", "").await.unwrap()["id"], other);

    let revision = admin.call("DELETE", "?mcpName=manual").await.revision();
    assert_eq!(connection.query("manual", "").await, Err(404));
    let rollback = json!({"revision": revision}).to_string();
    let response = client.post_json("/quorate/v1/changes/rollback", &rollback).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    assert_eq!(connection.query("manual", "").await.unwrap()["version"], "2");
}

#[tokio::test]
async fn name_index_follows_installed_snapshot() {
    let options = Options::small_log().stable_leader().long_write_deadline();
    let cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let mut connection = McpConnection::open(&cluster, leader).await;
    let reader = McpAdmin::new(&cluster, follower);
    connection.release(&release_body("old", "1", "stdio", false)).await;
    assert_eq!(reader.get("?mcpName=old").await["name"], "old");

    // A paused node keeps its index, unlike a restarted one.
    cluster.nodes()[follower].signal("STOP");
    let client = cluster.client(leader);
    let applied = async || client.state().await.unwrap().applied_index.unwrap();
    write_until_snapshot_is_sent(&cluster.nodes()[leader], applied().await).await;
    data(&McpAdmin::new(&cluster, leader).call("DELETE", "?mcpName=old").await);
    // The server closes a connection that is idle and does not respond to its checks.
    let mut connection = McpConnection::open(&cluster, leader).await;
    connection.release(&release_body("new", "1", "stdio", false)).await;
    write_until_purged(client, applied().await).await;
    cluster.nodes()[follower].signal("CONT");
    cluster.wait_converged().await;
    assert_eq!(column(&reader.get("/list?pageNo=1").await["pageItems"], "name"), json!(["new"]));
}
