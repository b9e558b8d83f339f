//! Deregistering an instance through another connection than the one that registered it.

use serde_json::{Value, json};

use super::batches::{Provider, served};
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok};
use crate::harness::wait_until_eq;

const RELOAD: &str = "/nacos/v2/core/loader/reloadCurrent?count=0";
/// The ports that no request of [`deregister_on_new_connections`] may remove.
const SPARED: [u64; 5] = [2, 3, 4, 5, 6];

/// The connections of [`deregister_on_new_connections`].
struct Connections<'a> {
    on_first_node: Vec<Provider<'a>>,
    _others: Vec<Provider<'a>>,
}

/// Registers ports 1 to 6, and deregisters each on a new connection to the second node: a single
/// instance (1), one of another team (2), a member of a batch (3 and 4), an instance whose connection
/// stays open (5), and a later registration (6).
async fn deregister_on_new_connections(auth: &AuthCluster) -> Connections<'_> {
    let stranger = auth.add_user("stranger", "other:*:*", "rw").await;
    auth.wait_applied().await;
    let mut early = Provider::connect_to(auth, 1).await;
    let mut on_first_node = Vec::new();
    for port in [1, 2, 6] {
        let mut provider = Provider::connect(auth).await;
        provider.send("registerInstance", port).await;
        on_first_node.push(provider);
    }
    let mut batch = Provider::connect(auth).await;
    batch.register_batch("dev", &[3, 4]).await;
    on_first_node.push(batch);
    let mut open = Provider::connect_to(auth, 2).await;
    open.send("registerInstance", 5).await;
    wait_until_eq(vec![1, 2, 3, 4, 5, 6], || served(auth, 1, "dev")).await;

    early.send("deregisterInstance", 6).await;
    let mut other_team = Provider::connect_to(auth, 1).await;
    for (namespace, is_allowed) in [("dev", false), ("other", true)] {
        let body = json!({"namespace": namespace, "groupName": "g", "serviceName": "s",
            "type": "deregisterInstance", "instance": {"ip": "127.0.0.1", "port": 2}});
        let response = other_team.grpc.request_as(&stranger, "InstanceRequest", &body).await;
        assert_eq!(response.unwrap().is_success(), is_allowed, "{namespace}");
    }
    let mut others = vec![early, other_team, open];
    // Port 1 comes last, so that its removal shows that the other requests have had their effect.
    for port in [3, 5, 1] {
        let mut provider = Provider::connect_to(auth, 1).await;
        assert_eq!(provider.deregister(port).await, [1, 2, 3, 4, 5, 6], "all are still connected");
        others.push(provider);
    }
    Connections { on_first_node, _others: others }
}

async fn removals(auth: &AuthCluster) -> Vec<Value> {
    let path = "/quorate/v1/services/events?namespace=dev&group=g&service=s";
    let headers = [("accessToken", auth.token("nacos"))];
    let response = auth.cluster.client(1).get_with(path, &headers).await.unwrap();
    let page: Value = serde_json::from_str(response.text()).unwrap();
    let events = page["events"].as_array().unwrap_or_else(|| panic!("{page}")).iter();
    events.filter(|it| it["type"] == "removed").map(|it| it["cause"].clone()).collect()
}

async fn expect_only_first_removed(auth: &AuthCluster) {
    for node in [1, 2] {
        wait_until_eq(SPARED.to_vec(), || served(auth, node, "dev")).await;
    }
    wait_until_eq(vec![json!("deregistered")], || removals(auth)).await;
}

#[tokio::test]
async fn deregistration_removes_instance_of_moved_connection() {
    let auth = AuthCluster::start(3).await;
    let connections = deregister_on_new_connections(&auth).await;
    assert_eq!(auth.request_as("nacos", "GET", RELOAD).await.0, 200);
    drop(connections.on_first_node);
    expect_only_first_removed(&auth).await;
}

#[tokio::test]
async fn deregistration_removes_instance_of_stopped_node() {
    let mut auth = AuthCluster::start(3).await;
    let connections = deregister_on_new_connections(&auth).await;
    auth.cluster.nodes()[0].signal("TERM");
    expect_only_first_removed(&auth).await;
    drop(connections);
    auth.cluster.node(0).stop().await;
    auth.cluster.node(0).start();
    auth.cluster.node(0).wait_ready().await;
    let ports = served(&auth, 0, "dev").await;
    assert!(ports.starts_with(&[2, 3, 4]), "the cache file must not restore port 1: {ports:?}");
}

#[tokio::test]
async fn operator_removes_instance_of_open_connection_but_no_batch_member() {
    let auth = AuthCluster::start(1).await;
    let mut single = Provider::connect(&auth).await;
    single.send("registerInstance", 1).await;
    let mut batch = Provider::connect(&auth).await;
    batch.register_batch("dev", &[2, 3]).await;
    let command = ["service", "deregister", "dev/g/s", "127.0.0.1:1", "127.0.0.1:2"];
    let failed = admin_command(&auth.cluster, &command).await;
    assert_eq!(failed.code, Some(1), "{}", failed.stderr);
    assert!(failed.stderr.contains("127.0.0.1:2 from service dev/g/s: it is one of a batch of 2"));
    assert!(failed.stderr.contains("quorate service disable"), "{}", failed.stderr);
    assert_eq!(served(&auth, 0, "dev").await, [1, 2, 3]);
    admin_ok(&auth.cluster, &command[..4]).await;
    assert_eq!(served(&auth, 0, "dev").await, [2, 3]);
    // The last member of a batch is a single instance.
    assert_eq!(batch.deregister(3).await, [2]);
    admin_ok(&auth.cluster, &["service", "deregister", "dev/g/s", "127.0.0.1:2"]).await;
    assert!(served(&auth, 0, "dev").await.is_empty());
}

#[tokio::test]
async fn deregistration_of_nothing_succeeds_and_creates_no_service() {
    let auth = AuthCluster::start(1).await;
    assert!(Provider::connect(&auth).await.deregister(1).await.is_empty());
    let path = "/nacos/v1/ns/instance?namespaceId=dev&serviceName=g@@s&ip=127.0.0.1&port=1";
    assert_eq!(auth.request_as("dev", "DELETE", path).await, (200, "ok".to_owned()));
    let path = "/nacos/v1/ns/service/list?namespaceId=dev&groupName=g&pageNo=1&pageSize=9";
    let (_, services) = auth.request_as("dev", "GET", path).await;
    assert!(services.contains(r#""count":0"#), "{services}");
}
