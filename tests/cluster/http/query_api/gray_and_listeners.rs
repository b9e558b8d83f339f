//! The lists of gray releases and of listeners.

use quorate_core::content::Md5;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::column;
use crate::auth::fixture::{AuthCluster, FORBIDDEN};
use crate::harness::{Cluster, GrpcClient, Key, READY_TIMEOUT, wait_until, within};

fn md5(content: &str) -> String {
    Md5::compute(content.as_bytes()).to_string()
}

#[tokio::test]
async fn gray_list_shows_active_releases_and_their_edits() {
    let auth_cluster = AuthCluster::start(1).await;
    let client = auth_cluster.cluster.client(0);
    let path = "/v3/console/cs/config?dataId=a&groupName=g&namespaceId=dev";
    for (content, addresses) in [("first", "127.0.0.1"), ("wider", "127.0.0.1,127.0.0.2")] {
        let headers = [("accessToken", auth_cluster.token("dev")), ("betaIps", addresses)];
        let response = client.post_with(&format!("{path}&content={content}"), &headers).await;
        assert_eq!(response.unwrap().status, 200);
    }
    auth_cluster.expect_ok("POST", &format!("{path}&content=tagged&tag=blue")).await;
    let history = auth_cluster.get_json("dev", 0, "history?dataId=a").await;
    assert_eq!(column(&history, "records", "operation")[..3], ["create", "update", "create"]);
    let all = auth_cluster.get_json("dev", 0, "gray").await;
    assert_eq!(column(&all, "releases", "name"), ["beta", "tag_blue"]);
    assert_eq!(all["releases"][0]["addresses"], json!(["127.0.0.1", "127.0.0.2"]));
    assert_eq!(all["releases"][1]["tag"], "blue");
    assert_eq!(auth_cluster.get_json("dev", 0, "gray?limit=1").await["next"], "1");
    assert_eq!(auth_cluster.get_json("nacos", 0, "gray?namespace=prod").await["total"], 0);
    assert_eq!(auth_cluster.get_json("one", 0, "gray").await["total"], 0);
    let release = "gray/release?namespace=dev&group=g&dataId=a&name=";
    for (name, content) in [("beta", "wider"), ("tag_blue", "tagged")] {
        let found = auth_cluster.get_json("dev", 0, &format!("{release}{name}")).await;
        assert_eq!(found["content"], content);
    }
    let beta = format!("/quorate/v1/{release}beta");
    auth_cluster.assert_denied("one", "GET", &beta, FORBIDDEN).await;
    auth_cluster.expect_ok("DELETE", &format!("{path}&tag=beta")).await;
    assert_eq!(auth_cluster.request_as("dev", "GET", &beta).await.0, 404);
    // The audit log distinguishes the stopped gray release from a deleted config.
    let audit = auth_cluster.get_json("nacos", 0, "audit?action=remove&resource=config/a").await;
    assert_eq!(column(&audit, "records", "grayName"), ["beta"]);
    // Deleting the config also stops its remaining gray release.
    auth_cluster.expect_ok("DELETE", path).await;
    assert_eq!(auth_cluster.get_json("dev", 0, "gray").await["total"], 0);
}

/// The Python SDK 3.2.0 acknowledges a notification, listens with its old MD5, fetches the content,
/// and then does not listen again for minutes. The listener list must therefore count the fetch as
/// making it current.
#[tokio::test]
async fn grpc_listener_is_current_only_after_fetch() {
    let cluster = Cluster::start(1).await;
    let (key, http) = (Key::new("k"), cluster.client(0));
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let state = async || {
        let path = format!("/quorate/v1/configs/clients?group={}&dataId=k", key.group);
        let list: Value = serde_json::from_str(http.get_path(&path).await.unwrap().text()).unwrap();
        json!([list["clients"][0]["isCurrent"], list["clients"][0]["md5"]])
    };
    http.publish(&key, "old").await.acknowledged();
    client.listen(&[(&key, &md5("old"))]).await.unwrap();
    // The client must also be notified when the config returns to content that the client had
    // before.
    for content in [Some("new"), Some("old"), Some("new"), None] {
        match content {
            Some(content) => http.publish(&key, content).await.acknowledged(),
            None => http.remove(&key).await.acknowledged(),
        };
        let push = within("a push", READY_TIMEOUT, client.next_push("ConfigChangeNotifyRequest"));
        push.await.unwrap();
        assert_eq!(state().await, json!([false, null]), "notified, but not fetched");
        client.listen(&[(&key, &md5("stale"))]).await.unwrap();
        assert_eq!(state().await, json!([false, null]));
        assert_eq!(client.query(&key).await.unwrap().as_deref(), content);
        assert_eq!(state().await, json!([true, content.map(md5)]));
    }
}

#[tokio::test]
async fn listeners_by_address_span_nodes_and_respect_permissions() {
    let auth_cluster = AuthCluster::start(3).await;
    auth_cluster.catch_up().await;
    // Dropping this `JoinSet` cancels the long polls.
    let mut polls = JoinSet::new();
    for (at, data_id, group, namespace) in [(1, "a", "g", "dev"), (2, "app.yml", "orders", "prod")]
    {
        let path = format!(
            "/nacos/v1/cs/configs/listener?accessToken={}\
             &Listening-Configs={data_id}%02{group}%02{}%02{namespace}%01",
            auth_cluster.token("nacos"),
            md5("x")
        );
        let client = auth_cluster.cluster.client(at).clone();
        polls.spawn(
            async move { client.post_with(&path, &[("Long-Pulling-Timeout", "60000")]).await },
        );
    }
    let path = "listeners?address=127.0.0.1";
    let all = wait_until("both listeners", READY_TIMEOUT, async || {
        Some(auth_cluster.get_json("nacos", 0, path).await).filter(|all| all["total"] == 2)
    })
    .await;
    let node = auth_cluster.cluster.client(1).address().to_string();
    assert_eq!(
        all["listeners"][0],
        json!({"namespace": "dev", "group": "g", "dataId": "a", "address": "127.0.0.1", "app": "",
            "tag": "", "protocol": "http", "node": node, "md5": md5("x"), "isCurrent": true,
            "application": "nacos", "nameSource": "user",
            "clientId": all["listeners"][0]["clientId"].as_str().unwrap(),
            "revision": all["listeners"][0]["revision"].as_u64().unwrap()})
    );
    for (user, path, expected) in [
        ("one", path, &["app.yml"][..]),
        ("nacos", "listeners?address=127.0.0.1&namespace=dev", &["a"]),
        ("nacos", "listeners?address=127.0.0.1&limit=1&after=1", &["app.yml"]),
        ("nacos", "listeners?address=127.0.0.9", &[]),
    ] {
        let found = auth_cluster.get_json(user, 0, path).await;
        assert_eq!(column(&found, "listeners", "dataId"), expected, "{user} {path}");
    }
}
