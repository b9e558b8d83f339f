//! The quotas of namespaces and groups, applied to gray releases.

use serde_json::{Value, json};

use crate::harness::{
    Client, Cluster, GrpcClient, Key, Options, READY_TIMEOUT, StagedChange, quorate_with,
};

const CAPACITY: &str = "/nacos/v1/cs/capacity";
const TAG: &str = "&tag=blue";
const FORMAL: &str = "";

fn path(data_id: &str) -> String {
    format!("/nacos/v1/cs/configs?group=G&dataId={data_id}")
}

async fn start() -> Cluster {
    let options = Options::default().with("--rollout-check-interval", "100ms");
    let cluster = Cluster::start_standalone(&options).await;
    cluster.wait_for_feature_level().await;
    cluster
}

async fn status(client: &Client, method: &str, path: &str) -> u16 {
    client.call(method, path).await.unwrap().status
}

async fn limit(client: &Client, query: &str) {
    assert_eq!(status(client, "POST", &format!("{CAPACITY}?{query}")).await, 200);
}

async fn publish(client: &Client, data_id: &str, release: &str, content: &str) -> u16 {
    status(client, "POST", &format!("{}{release}&content={content}", path(data_id))).await
}

async fn usage(client: &Client, owner: &str) -> Value {
    let response = client.get_path(&format!("{CAPACITY}?{owner}")).await.unwrap();
    serde_json::from_slice::<Value>(&response.body).unwrap()["data"]["usage"].take()
}

#[tokio::test]
async fn limits_apply_to_every_kind_of_gray_release() {
    let cluster = start().await;
    let client = cluster.client(0);
    limit(client, "tenant=public&quota=1&maxSize=5").await;
    let server = format!("http://{}", client.address());
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    for (data_id, content, fits) in
        [("a", "12345", true), ("a", "123456", false), ("b", "1", false)]
    {
        for clients in [["--ips", "127.0.0.9"], ["--tag", "blue"], ["--labels", "zone=a"]] {
            let start = ["config", "gray", "start", data_id, "-g", "G", clients[0], clients[1]];
            let output = quorate_with(&start, &[("QUORATE_SERVER", &server)], content).await;
            assert_eq!(output.success, fits, "{start:?} {content}: {output:?}");
            assert!(fits || output.stderr.contains("429"), "{output:?}");
        }
        for addition in [json!({"betaIps": "127.0.0.8"}), json!({"tag": "grpc"})] {
            let body = json!({"dataId": data_id, "group": "G", "content": content, "additionMap": addition});
            let response = grpc.request("ConfigPublishRequest", &body).await.unwrap();
            assert_eq!(response.is_success(), fits, "{body}: {}", response.body);
        }
        assert_eq!(
            publish(client, data_id, "&tag=v1", content).await,
            if fits { 200 } else { 429 }
        );
    }
    assert_eq!(usage(client, "tenant=public").await, 1);
}

#[tokio::test]
async fn data_id_counts_once_while_any_of_its_content_is_served() {
    for owner in ["tenant=public", "group=G"] {
        let cluster = start().await;
        let client = cluster.client(0);
        let outside = if owner == "group=G" { "group=H" } else { "group=G&tenant=other" };
        let outside = format!("/nacos/v1/cs/configs?{outside}&dataId=a&content=1{TAG}");
        limit(client, &format!("{owner}&quota=1")).await;
        assert_eq!(status(client, "POST", &outside).await, 200);
        assert_eq!(publish(client, "a", TAG, "1").await, 200);
        assert_eq!(usage(client, owner).await, 1);
        assert_eq!(publish(client, "b", FORMAL, "1").await, 429);
        assert_eq!(publish(client, "a", FORMAL, "1").await, 200);
        assert_eq!(usage(client, owner).await, 1);

        // The deletion withdraws the release, which needs a place again to become active.
        assert_eq!(status(client, "DELETE", &path("a")).await, 200);
        assert_eq!(usage(client, owner).await, 0);
        assert_eq!(publish(client, "b", TAG, "1").await, 200);
        assert_eq!(publish(client, "a", TAG, "1").await, 429);
        assert_eq!(status(client, "DELETE", &(path("b") + TAG)).await, 200);
        assert_eq!(publish(client, "a", TAG, "1").await, 200);

        assert_eq!(publish(client, "a", FORMAL, "1").await, 200);
        let rename = json!({"changes": [{"remove": {"group": "G", "dataId": "a"}},
            {"publish": {"group": "G", "dataId": "c", "content": "1"}}]});
        let renamed = client.post_json("/quorate/v1/changes", &rename.to_string()).await.unwrap();
        assert_eq!(renamed.status, 200, "{renamed:?}");
        assert_eq!(usage(client, owner).await, 1);
    }
}

#[tokio::test]
async fn existing_releases_stay_under_a_lower_limit() {
    let cluster = start().await;
    let client = cluster.client(0);
    for data_id in ["a", "b"] {
        assert_eq!(publish(client, data_id, TAG, "large").await, 200);
    }
    limit(client, "tenant=public&quota=1&maxSize=2").await;
    assert_eq!(usage(client, "tenant=public").await, 2);
    assert_eq!(client.get_path(&(path("a") + TAG)).await.unwrap().text(), "large");
    assert_eq!(publish(client, "a", TAG, "large").await, 200);
    assert_eq!(publish(client, "a", TAG, "other").await, 429);
    assert_eq!(publish(client, "a", "&tag=green", "large").await, 429);
    assert_eq!(publish(client, "a", TAG, "ok").await, 200);
    assert_eq!(status(client, "DELETE", &(path("b") + TAG)).await, 200);
    assert_eq!(usage(client, "tenant=public").await, 1);
}

#[tokio::test]
async fn staged_rollout_needs_no_further_place() {
    let cluster = start().await;
    let client = cluster.client(0);
    let key = Key::new("a");
    limit(client, "tenant=public&quota=1").await;
    client.publish(&key, "v1").await.acknowledged();
    let strategy = json!({"steps": [{"percent": 100, "bake": "1h", "manual": true}]});
    let rollout = StagedChange::start(client, &key, "v2", &strategy).await;
    rollout.wait_for_state("paused", READY_TIMEOUT).await;
    assert_eq!(usage(client, "tenant=public").await, 1);
}
