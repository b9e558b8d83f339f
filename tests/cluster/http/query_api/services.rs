//! Service status and filters, the causes of unhealthy instances, and service management.

use serde_json::{Value, json};

use super::column;
use crate::auth::fixture::AuthCluster;
use crate::harness::{Cluster, Options, READY_TIMEOUT, quorate_with, wait_until, wait_until_eq};

#[tokio::test]
async fn service_status_counts_what_clients_receive() {
    let auth_cluster = AuthCluster::start(1).await;
    let service = "/v3/console/ns/service?namespaceId=dev&groupName=g&ephemeral=true&serviceName=";
    auth_cluster.expect_ok("POST", &format!("{service}empty&metadata=team%3Dblue")).await;
    auth_cluster.expect_ok("POST", &format!("{service}protected&protectThreshold=0.5")).await;
    for (name, port, fields) in [
        ("disabled", 1, "enabled=false"),
        ("disabled", 2, "enabled=false"),
        ("drained", 1, "weight=0"),
        ("drained", 2, "metadata=zone%3Deu-1"),
        ("fine", 1, "metadata=zone%3Dus-1"),
        ("protected", 1, "healthy=false"),
        ("protected", 2, ""),
    ] {
        let instance = format!("serviceName={name}&ip=127.0.0.1&port={port}&{fields}");
        let path = format!("/nacos/v1/ns/instance?namespaceId=dev&groupName=g&{instance}");
        auth_cluster.expect_ok("POST", &path).await;
    }
    let all = auth_cluster.get_json("dev", 0, "services?sort=health").await;
    let rows = all["services"].as_array().unwrap().iter();
    let serving: Value = rows.clone().map(|it| it["serving"].clone()).collect();
    assert_eq!(serving, json!([0, 1, 1, 1, 0]));
    let rows = rows.map(|it| json!([it["name"], it["status"], it["disabled"], it["available"]]));
    assert_eq!(
        rows.collect::<Value>(),
        json!([
            ["disabled", "down", 2, 0],
            ["drained", "degraded", 0, 1],
            ["protected", "degraded", 0, 2],
            ["fine", "ok", 0, 1],
            ["empty", "empty", 0, 0],
        ])
    );
    for (query, expected) in [
        ("status=down,empty", &["disabled", "empty"][..]),
        ("name=D*ED", &["disabled", "drained"]),
        ("metadata=zone", &["drained", "fine"]),
        ("metadata=zone%3Deu*", &["drained"]),
        ("metadata=team%3Dblue", &["empty"]),
        ("metadata=zone&metadata=team", &[]),
    ] {
        let found = auth_cluster.get_json("dev", 0, &format!("services?{query}")).await;
        assert_eq!(column(&found, "services", "name"), expected, "{query}");
    }
    assert_eq!(auth_cluster.request_as("dev", "GET", "/quorate/v1/services?status=x").await.0, 400);
    let instances = "services/instances?namespace=dev&group=g&service=";
    let found = auth_cluster.get_json("dev", 0, &format!("{instances}drained&metadata=zone")).await;
    assert_eq!(json!([found["total"], found["service"]["instances"]]), json!([1, 2]));
    let found = auth_cluster.get_json("dev", 0, &format!("{instances}protected")).await;
    assert_eq!(found["instances"][0]["unhealthy"]["reason"], "registered_unhealthy");
    assert_eq!(found["instances"][1]["unhealthy"], Value::Null);
}

/// Waits until every node reports `reason` as the reason why the service's instance is unhealthy,
/// and returns the JSON that describes the cause.
async fn wait_for_reason(cluster: &Cluster, service: &str, reason: &str) -> Value {
    let path = format!("/quorate/v1/services/instances?group=g&service={service}");
    let mut cause = Value::Null;
    for client in cluster.clients() {
        cause = wait_until(reason, READY_TIMEOUT, async || {
            let list: Value =
                serde_json::from_str(client.get_path(&path).await.ok()?.text()).ok()?;
            Some(list["instances"][0]["unhealthy"].clone()).filter(|it| it["reason"] == reason)
        })
        .await;
    }
    cause
}

#[tokio::test]
async fn unhealthy_cause_is_reported_by_every_node() {
    let options = Options::default().stable_leader().long_write_deadline();
    let cluster = Cluster::start_with(3, &options).await;
    cluster.wait_for_feature_level().await;
    let call = async |method, path: String| {
        let response = cluster.client(1).call(method, &path).await.unwrap();
        let body: Value = serde_json::from_str(response.text()).unwrap();
        assert_eq!(body["code"], 0, "{method} {path}: {body}");
    };
    // A socket that is bound but does not listen refuses connections, and keeps its port reserved.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = closed.local_addr().unwrap().port();
    let instance = format!("/nacos/v3/admin/ns/instance?groupName=g&ip=127.0.0.1&port={port}");
    let timeouts = "preserved.heart.beat.timeout%3D1000,preserved.heart.beat.interval%3D500,\
                    preserved.ip.delete.timeout%3D600000";
    call("POST", format!("{instance}&serviceName=silent&metadata={timeouts}")).await;
    let service = "/v3/console/ns/service?groupName=g&serviceName=db";
    call("POST", format!("{service}&ephemeral=false")).await;
    call("PUT", format!("{service}&protectThreshold=0.25")).await;
    call("POST", format!("{instance}&serviceName=db&ephemeral=false")).await;

    let cause = wait_for_reason(&cluster, "silent", "heartbeat_missed").await;
    assert_eq!(cause["node"], cluster.client(1).address().to_string());
    let cause = wait_for_reason(&cluster, "db", "connection_refused").await;
    assert!(cause["time"].is_u64() && cause["node"].is_string(), "{cause}");

    let no_check = "clusterName=DEFAULT&checkPort=80&useInstancePort4Check=true\
                    &healthChecker=%7B%22type%22%3A%22NONE%22%7D";
    call("PUT", format!("/v3/console/ns/service/cluster?groupName=g&serviceName=db&{no_check}"))
        .await;
    wait_for_reason(&cluster, "db", "set_manually").await;
    let server = format!("http://{}", cluster.client(1).address());
    let shown =
        quorate_with(&["service", "get", "g/db", "-s", &server], &[], "").await.expect_success();
    assert!(shown.contains("not checked; only PUT"), "{shown}");
    call("DELETE", format!("{instance}&serviceName=db&ephemeral=false")).await;
    call("DELETE", service.to_owned()).await;
    let path = "/quorate/v1/services/instances?group=g&service=db";
    // An outage check that began before the deletion lists the service again, until the next check.
    wait_until_eq(404, async || cluster.client(1).get_path(path).await.unwrap().status).await;
}
