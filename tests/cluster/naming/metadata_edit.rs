//! The batch metadata edit in every API version.

use std::time::Instant;

use serde_json::{Value, json};

use super::http_instances::{PEER_QUERY_TIMEOUT, instance_request};
use crate::auth::fixture::{AuthCluster, FORBIDDEN};
use crate::harness::{Cluster, Options, READY_TIMEOUT, wait_until};

const VERSIONS: [&str; 3] = ["v1", "v2", "v3/admin"];
const LABEL: &str = "metadata=%7B%22team%22%3A%22a%22%7D";

/// Returns the weight, enabled state and label of each instance.
async fn listed(auth: &AuthCluster, service: &str) -> Value {
    let path = format!("/nacos/v3/admin/ns/instance/list?{service}");
    let list: Value =
        serde_json::from_str(&auth.request_as("nacos", "GET", &path).await.1).unwrap();
    let instances = list["data"].as_array().unwrap().iter();
    instances.map(|it| json!([it["weight"], it["enabled"], it["metadata"]["team"]])).collect()
}

#[tokio::test]
async fn metadata_edit_keeps_weight_and_enabled_state() {
    let mut auth = AuthCluster::start(1).await;
    let mut edited = Vec::new();
    for (number, version) in VERSIONS.into_iter().enumerate() {
        for (method, label) in [("PUT", json!("a")), ("DELETE", Value::Null)] {
            for is_ephemeral in [true, false] {
                let service = format!("namespaceId=dev&serviceName={method}{number}{is_ephemeral}");
                for own in ["port=1&weight=9", "port=2&weight=0&enabled=false"] {
                    let instance = format!("ip=127.0.0.1&{own}&ephemeral={is_ephemeral}");
                    let path = format!("/nacos/v1/ns/instance?{service}&{instance}");
                    assert_eq!(auth.request_as("dev", "POST", &path).await.0, 200);
                }
                let path = format!("/nacos/{version}/ns/instance/metadata/batch?{service}&{LABEL}");
                auth.assert_denied("one", method, &path, FORBIDDEN).await;
                assert_eq!(auth.request_as("dev", method, &path).await.0, 200);
                let expected = json!([[9.0, true, label], [0.0, false, label]]);
                assert_eq!(listed(&auth, &service).await, expected, "{method} {path}");
                edited.extend((!is_ephemeral).then_some((service, expected)));
            }
        }
    }
    auth.cluster.kill_all();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    for (service, expected) in edited {
        assert_eq!(listed(&auth, &service).await, expected, "{service}");
    }
}

#[tokio::test]
async fn metadata_edit_finds_instance_just_registered_on_another_node() {
    let cluster = Cluster::start_with(3, &Options::default().long_write_deadline()).await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let mut port = 0;
    for version in VERSIONS {
        for is_named in [true, false] {
            for is_ephemeral in [true, true, true, false] {
                port += 1;
                let service = format!("serviceName=s{port}");
                let register = format!(
                    "/nacos/v1/ns/instance?{service}&ip=127.0.0.1&port=1&ephemeral={is_ephemeral}"
                );
                let mut edit =
                    format!("/nacos/{version}/ns/instance/metadata/batch?{service}&{LABEL}");
                if is_named {
                    edit += "&instances=%5B%7B%22ip%22%3A%22127.0.0.1%22%2C%22port%22%3A1%7D%5D";
                }
                // Right after one change, the next is replicated only after a short interval.
                instance_request(&cluster, leader, "POST", port, "").await;
                assert_eq!(
                    cluster.client(leader).call("POST", &register).await.unwrap().status,
                    200
                );
                wait_until("an edit that reaches all nodes", READY_TIMEOUT, async || {
                    let started = Instant::now();
                    let response = cluster.client(follower).call("PUT", &edit).await.unwrap();
                    let is_found = response.text().contains("127.0.0.1:1:");
                    let has_timed_out = started.elapsed() >= PEER_QUERY_TIMEOUT;
                    assert!(is_found || has_timed_out, "{edit}: {}", response.text());
                    is_found.then_some(())
                })
                .await;
            }
        }
    }
}
