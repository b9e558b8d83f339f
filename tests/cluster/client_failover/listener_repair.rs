//! New connections of some SDKs are notified of keys that they may have failed to register.

use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, config_path};
use crate::harness::{Cluster, GrpcClient, Key, READY_TIMEOUT, payload, within};

async fn connect(cluster: &Cluster, namespace: &str) -> GrpcClient {
    connect_as(cluster, "Nacos-Go-Client:v2.3.5", namespace).await
}

async fn connect_as(cluster: &Cluster, version: &str, namespace: &str) -> GrpcClient {
    let mut client = GrpcClient::connect(cluster.nodes()[0].grpc()).await.unwrap();
    let setup = json!({"clientVersion": version, "tenant": namespace,
        "abilityTable": {}, "labels": {"module": "config", "taskId": "0"}});
    client.open_stream(payload("ConnectionSetupRequest", setup.to_string())).await.unwrap();
    assert_eq!(client.next().await.unwrap().unwrap().kind, "SetupAckRequest");
    client
}

/// Returns the next push other than a liveness check, without acknowledging it.
async fn next_push(client: &mut GrpcClient) -> Value {
    within("a push", READY_TIMEOUT, async {
        loop {
            let push = client.next().await.unwrap().unwrap();
            if push.kind != "ClientDetectionRequest" {
                return push.body;
            }
            client.acknowledge(&push).await.unwrap();
        }
    })
    .await
}

#[tokio::test]
async fn repair_reports_each_change_once_without_acknowledgment() {
    let cluster = Cluster::start(1).await;
    let keys: Vec<_> = (0..8).map(|number| Key::new(format!("key-{number}"))).collect();
    for key in &keys {
        cluster.client(0).publish(key, "x").await.acknowledged();
    }
    let mut client = connect(&cluster, "").await;
    for key in &keys {
        let push = next_push(&mut client).await;
        assert!(push["dataId"] == key.data_id && push["tenant"].is_null(), "{push}");
    }
    cluster.client(0).remove(&keys[7]).await.acknowledged();
    assert_eq!(next_push(&mut client).await["dataId"], "key-7");
}

#[tokio::test]
async fn repair_covers_only_sdks_that_lose_listeners() {
    let cluster = Cluster::start(1).await;
    cluster.client(0).publish(&Key::new("changed"), "x").await.acknowledged();
    // A round visits connections from the oldest, so it has passed this one when it reaches the others.
    let mut other = connect_as(&cluster, "Nacos-Rust-Client:0.5.3", "").await;
    for version in ["Nacos-Java-Client:v3.2.1", "Nacos-Python-Client:v3.2.0"] {
        let mut client = connect_as(&cluster, version, "").await;
        assert_eq!(next_push(&mut client).await["dataId"], "changed", "{version}");
    }
    // The reset request queues behind any hint.
    let reset = "/nacos/v2/core/loader/reloadCurrent?count=0";
    assert_eq!(cluster.client(0).get_path(reset).await.unwrap().status, 200);
    assert_eq!(next_push(&mut other).await["module"], "internal");
}

#[tokio::test]
async fn repair_reveals_only_readable_keys() {
    let auth = AuthCluster::start(1).await;
    let log_in = async |user, tenant, group, data_id| {
        let mut client = connect(&auth.cluster, "prod").await;
        let query = json!({"tenant": tenant, "group": group, "dataId": data_id});
        let response = client.request_as(auth.token(user), "ConfigQueryRequest", &query).await;
        assert!(response.unwrap().is_success());
        client
    };
    // A round visits connections from the oldest, so it has passed these when it reaches the reader.
    let strangers = [connect(&auth.cluster, "prod").await, log_in("dev", "dev", "g", "a").await];
    let mut reader = log_in("one", "prod", "orders", "app.yml").await;
    for round in 0..2 {
        for data_id in ["other", "app.yml"] {
            let path = format!("{}&content={round}", config_path("prod", data_id));
            assert_eq!(auth.request_as("nacos", "POST", &path).await.0, 200);
        }
        let push = next_push(&mut reader).await;
        assert!(push["dataId"] == "app.yml" && push["tenant"] == "prod", "{push}");
    }
    // The reset request queues behind any hint.
    let reset = "/nacos/v2/core/loader/reloadCurrent?count=0";
    assert_eq!(auth.request_as("nacos", "GET", reset).await.0, 200);
    for mut client in strangers {
        assert_eq!(next_push(&mut client).await["module"], "internal");
    }
}
