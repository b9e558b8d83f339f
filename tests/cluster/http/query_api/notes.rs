//! Notes on config changes.

use serde_json::{Value, json};

use super::column;
use crate::auth::fixture::AuthCluster;
use crate::harness::{Cluster, GrpcClient, Key, Options, READY_TIMEOUT, wait_until};

#[tokio::test]
async fn history_shows_note_of_every_kind_of_write() {
    let auth_cluster = AuthCluster::start(1).await;
    let v1 = "/nacos/v1/cs/configs?dataId=n&group=g&tenant=dev";
    let v3 = "/v3/console/cs/config?dataId=n&groupName=g&namespaceId=dev";
    for (method, path) in [
        ("POST", format!("{v1}&content=1&note=+v1+")),
        ("POST", format!("{v1}&content=2")),
        ("POST", format!("{v3}&content=3&tag=blue&note=gray")),
        ("DELETE", format!("{v3}&tag=blue&note=stop")),
        ("DELETE", format!("{v1}&note=delete")),
    ] {
        auth_cluster.expect_ok(method, &path).await;
    }
    let part =
        |id| json!({"publish": {"namespace": "dev", "group": "g", "dataId": id, "content": "4"}});
    let longest = "测".repeat(256);
    let change = json!({"changes": [part("n"), part("n2")], "note": longest});
    let (status, changed) = auth_cluster.post_json("dev", "changes", change).await;
    assert_eq!(status, 200, "{changed}");
    let rollback = json!({"revision": changed["revision"], "note": "undo"});
    assert_eq!(auth_cluster.post_json("dev", "changes/rollback", rollback).await.0, 200);
    for note in ["x".repeat(257), "a\nb".to_owned()] {
        let change = json!({"changes": [part("n")], "note": note});
        let (status, rejected) = auth_cluster.post_json("dev", "changes", change).await;
        assert!(status == 400 && rejected.to_string().contains("256"), "{rejected}");
    }
    for (method, path) in [
        ("POST", format!("{v1}&content=5&note=a%0Ab")),
        ("DELETE", format!("{v1}&note=a%0Ab")),
        ("DELETE", format!("{v3}&note=a%0Ab")),
        ("DELETE", format!("{v1}&beta=true&note=a%0Ab")),
    ] {
        let (status, text) = auth_cluster.request_as("dev", method, &path).await;
        assert!(status == 400 && text.contains("invalid note"), "{path}: {status} {text}");
    }
    let history = auth_cluster.get_json("dev", 0, "history?dataId=n*").await;
    assert_eq!(
        column(&history, "records", "note"),
        ["undo", "undo", &longest, &longest, "delete", "stop", "gray", "", "v1"]
    );
    let newest = &history["records"][0];
    assert_eq!(json!([newest["user"], newest["address"]]), json!(["dev", "127.0.0.1"]));
}

async fn notes_on(cluster: &Cluster, at: usize) -> Vec<String> {
    let response = cluster.client(at).get_path("/quorate/v1/history?dataId=noted").await.unwrap();
    let history: Value = serde_json::from_str(response.text()).unwrap();
    column(&history, "records", "note").into_iter().map(str::to_owned).collect()
}

#[tokio::test]
async fn note_survives_snapshot_transfer_and_restart() {
    let mut cluster = Cluster::start_with(3, &Options::small_log()).await;
    cluster.wait_for_feature_level().await;
    let (leader, behind) = (cluster.leader().await, cluster.followers().await[0]);
    cluster.node(behind).stop().await;
    let mut grpc = GrpcClient::set_up(cluster.nodes()[leader].grpc()).await.unwrap();
    for additions in [json!({"note": "formal"}), json!({"note": "gray", "tag": "blue"})] {
        let body =
            json!({"dataId": "noted", "group": "G", "content": "1", "additionMap": additions});
        assert!(grpc.request("ConfigPublishRequest", &body).await.unwrap().is_success());
    }
    let client = cluster.client(leader).clone();
    let noted = client.publish(&Key::new("filler"), "x").await.acknowledged();
    wait_until("the log to be purged past the notes", READY_TIMEOUT, async || {
        client.publish(&Key::new("filler"), &"x".repeat(20_000)).await.acknowledged();
        let status = client.get_path("/quorate/v1/cluster").await.unwrap();
        let status: Value = serde_json::from_str(status.text()).unwrap();
        (status["purgedIndex"].as_u64() > Some(noted)).then_some(())
    })
    .await;
    cluster.node(behind).start();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    assert_eq!(notes_on(&cluster, behind).await, ["gray", "formal"]);
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_converged().await;
    assert_eq!(notes_on(&cluster, leader).await, ["gray", "formal"]);
}
