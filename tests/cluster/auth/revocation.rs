//! Revoking and restoring roles and credentials.

use serde_json::json;

use super::fixture::{AuthCluster, PASSWORD, admin_command, admin_ok, config_path, log_in};
use crate::harness::{Client, Cluster, GrpcClient, Options, READY_TIMEOUT, wait_until, within};

/// Waits until the server closes the connection.
async fn wait_for_close(client: &mut GrpcClient) {
    let closed = async { while let Ok(Some(_)) = client.next().await {} };
    within("the end of the connection", READY_TIMEOUT, closed).await;
}

/// Clients register only once per connection. When a role is restored, the server closes the
/// connection so that the client registers again.
#[tokio::test]
async fn connection_closes_when_role_is_restored() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let instance = json!({"namespace": "dev", "serviceName": "s", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    let response =
        client.request_as(auth_cluster.token("dev"), "InstanceRequest", &instance).await.unwrap();
    assert!(response.is_success(), "{:?}", response.body);
    admin_ok(cluster, &["role", "unbind", "developer", "dev"]).await;
    let list = "/nacos/v1/ns/instance/list?serviceName=s&namespaceId=dev";
    wait_until("the instance to be deregistered", READY_TIMEOUT, async || {
        (!auth_cluster.request_as("nacos", "GET", list).await.1.contains("127.0.0.1")).then_some(())
    })
    .await;
    // A change to another user's permissions does not affect the connection.
    admin_ok(cluster, &["role", "grant", "reader", "prod:x:*", "r"]).await;
    assert!(client.request("HealthCheckRequest", &json!({})).await.unwrap().is_success());
    admin_ok(cluster, &["role", "bind", "developer", "dev"]).await;
    wait_for_close(&mut client).await;
}

#[tokio::test]
async fn tokens_stay_revoked_after_user_is_reenabled() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    let read = async || auth_cluster.request_as("dev", "GET", &config_path("dev", "a")).await.0;
    assert_eq!(read().await, 200);
    admin_ok(cluster, &["user", "disable", "dev"]).await;
    assert_eq!(read().await, 403);
    admin_ok(cluster, &["user", "enable", "dev"]).await;
    assert_eq!(read().await, 403);
    assert!(log_in(cluster.client(0), "dev", PASSWORD).await.is_some());
}

#[tokio::test]
async fn anonymous_role_stays_removed_after_mode_change() {
    let auth_cluster = AuthCluster::start(1).await;
    let metrics = async || auth_cluster.request_as("", "GET", "/metrics").await.0;
    assert_eq!(metrics().await, 200);
    admin_ok(&auth_cluster.cluster, &["role", "remove", "anonymous"]).await;
    assert_eq!(metrics().await, 403);
    for mode in [&["auth", "observe"][..], &["auth", "enforce", "--force"]] {
        admin_ok(&auth_cluster.cluster, mode).await;
    }
    assert_eq!(metrics().await, 403);
}

/// An old password stays valid during the overlap, and so do the connections that it authenticated.
#[tokio::test]
async fn connection_closes_when_its_credential_expires() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    let response =
        client.request_as(auth_cluster.token("dev"), "ConfigQueryRequest", &key).await.unwrap();
    assert!(response.is_success(), "{:?}", response.body);
    admin_ok(cluster, &["user", "password", "dev", "--generate", "--overlap", "2s"]).await;
    assert_eq!(
        auth_cluster.request_as("dev", "GET", &config_path("dev", "a")).await.0,
        200,
        "the token is valid during the overlap"
    );
    wait_for_close(&mut client).await;
    assert_eq!(auth_cluster.request_as("dev", "GET", &config_path("dev", "a")).await.0, 403);
}

async fn read(client: &Client, agent: &str) {
    let agent = [("User-Agent", agent)];
    client.get_with(&config_path("prod", "app.yml"), &agent).await.unwrap();
}

/// Denials are retained for a day, including across restarts.
#[tokio::test]
async fn denials_survive_restart_and_are_counted_per_client() {
    let options = Options::default().with("--auth", "observe");
    let mut cluster = Cluster::start_standalone(&options).await;
    let create_path = "/nacos/v3/auth/user/admin?password=x";
    assert_eq!(cluster.client(0).call("POST", create_path).await.unwrap().status, 200);
    for agent in ["curl/8", "orders/1.0", "orders/1.0"] {
        read(cluster.client(0), agent).await;
    }
    cluster.node(0).stop().await;
    cluster.node(0).start();
    cluster.wait_ready().await;
    let denials = admin_ok(&cluster, &["auth", "denials", "--json"]).await;
    let denials: serde_json::Value = serde_json::from_str(&denials).unwrap();
    let rows = denials["refusals"].as_array().unwrap();
    let mut counts: Vec<_> =
        rows.iter().map(|row| (row["client"].as_str().unwrap(), &row["count"])).collect();
    counts.sort_unstable_by_key(|(client, _)| *client);
    assert_eq!(counts, [("curl/8", &json!(1)), ("orders/1.0", &json!(2))]);
    let error = admin_command(&cluster, &["auth", "enforce"]).await.expect_failure();
    assert!(error.contains("orders/1.0: r prod:orders:config/app.yml, last at "), "{error}");
    // In `observe` mode, a list request also counts as a denial if `enforce` mode would have
    // filtered rows from its result.
    admin_ok(&cluster, &["role", "grant", "anonymous", "dev:*:*", "r"]).await;
    let published = format!("{}&content=x", config_path("prod", "app.yml"));
    assert_eq!(cluster.client(0).call("POST", &published).await.unwrap().status, 200);
    let list =
        "/nacos/v3/admin/cs/config/list?pageNo=1&pageSize=9&namespaceId=prod&dataId=&groupName=";
    let agent = [("User-Agent", "lists/1")];
    assert_eq!(cluster.client(0).get_with(list, &agent).await.unwrap().status, 200);
    wait_until("a denial for the filtered list", READY_TIMEOUT, async || {
        let denials = admin_ok(&cluster, &["auth", "denials"]).await;
        denials
            .lines()
            .any(|line| line.contains("lists/1") && line.contains("prod:orders"))
            .then_some(())
    })
    .await;
}

/// Callers share connections behind a proxy. Each sends two requests, so that the second hits the
/// connection's auth cache.
#[tokio::test]
async fn callers_keep_own_permissions_on_shared_connection() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let http = Client::new(cluster.client(0).address());
    let mut check = async |token: &str, is_allowed: bool| {
        let query = json!({"tenant": "dev", "group": "g", "dataId": "absent"});
        let path = "/nacos/v1/cs/configs?tenant=dev&group=g&dataId=absent";
        for _ in 0..2 {
            let status = http.get_with(path, &[("accessToken", token)]).await.unwrap().status;
            let response = grpc.request_as(token, "ConfigQueryRequest", &query).await.unwrap();
            let want = if is_allowed { (404, Some(300)) } else { (403, Some(403)) };
            assert_eq!((status, response.body["errorCode"].as_u64()), want, "{token}");
        }
    };
    let dev = auth_cluster.token("dev");
    for other in [auth_cluster.token("one"), &dev.replacen('e', "f", 1), ""] {
        check(dev, true).await;
        check(other, false).await;
    }
    for (verb, is_allowed) in [("unbind", false), ("bind", true), ("unbind", false)] {
        check(dev, !is_allowed).await;
        admin_ok(cluster, &["role", verb, "developer", "dev"]).await;
        check(dev, is_allowed).await;
    }
}
