//! The clients that a step selects, and how they see its content.

use serde_json::json;

use super::fixture::{
    act, address, body, config, create, grpc_client, request, slow_strategy, start_listeners,
    updated, wait_for, with_interval,
};
use crate::harness::{Cluster, Key, ReadConsistency, wait_until_eq};

#[tokio::test]
async fn cohort_is_exact_and_same_on_every_node_and_key() {
    let mut cluster = Cluster::start_with(3, &with_interval("250ms").stable_leader()).await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0).clone();
    let (one, other) = (config(&client, "one").await, config(&client, "other").await);
    cluster.wait_converged().await;
    let _listeners = start_listeners(&cluster, &[&one, &other], 5).await;
    let id =
        create(&client, &request(&[&one, &other], slow_strategy(json!({"percent": 10})))).await;
    // A follower reports the leader's measurements.
    let follower = cluster.followers().await[0];
    let counts = json!({"total": 5, "cohort": 1, "updated": 1, "previous": 4});
    wait_for(cluster.client(follower), id, |it| it["clients"] == counts && it["bakeEnds"].is_u64())
        .await;

    let cohort = updated(cluster.client(follower), &one, 5).await;
    assert_eq!(cohort.len(), 1);
    cluster.node(follower).kill();
    cluster.node(follower).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    for node in cluster.clients() {
        assert_eq!([updated(&node, &one, 5).await, updated(&node, &other, 5).await], [&*cohort; 2]);
    }
    check_rendering(&cluster, &one, cohort[0]).await;

    act(&client, id, "abort").await;
    for node in cluster.clients() {
        wait_until_eq(Vec::new(), async || updated(&node, &other, 5).await).await;
    }
}

/// Checks that a member of the cohort sees ordinary content, and only in ordinary reads.
async fn check_rendering(cluster: &Cluster, key: &Key, member: u8) {
    let client = cluster.client(0).with_source_ip(address(member));
    let read = client.get(key, ReadConsistency::Local).await.unwrap();
    assert_eq!(
        (read.text(), read.header("isBeta"), read.header("Vipserver-Tag")),
        ("v2", None, None)
    );
    let get = async |path: &str| client.get_path(path).await.unwrap();
    let query = format!("group=G&dataId={}", key.data_id);
    assert_eq!(get(&format!("/nacos/v1/cs/configs?{query}&tag=rollout")).await.status, 404);
    assert_eq!(
        body(&get(&format!("/nacos/v1/cs/configs?{query}&show=all")).await)["content"],
        "v1"
    );
    assert_eq!(body(&get("/quorate/v1/gray").await)["total"], 0);
    assert_eq!(body(&get("/quorate/v1/configs").await)["configs"][0]["hasGray"], false);
    let history = body(&get(&format!("/quorate/v1/history?{query}")).await);
    assert_eq!(history["records"].as_array().unwrap().len(), 1, "{history}");

    let mut grpc = grpc_client(cluster, member).await;
    let query = json!({"dataId": key.data_id, "group": key.group});
    let response = grpc.request("ConfigQueryRequest", &query).await.unwrap().body;
    assert_eq!(
        [&response["content"], &response["beta"], &response["tag"]],
        [&json!("v2"), &json!(false), &json!(null)]
    );
}
