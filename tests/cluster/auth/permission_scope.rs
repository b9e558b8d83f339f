//! Permissions and credentials grant only their stated scope, and expire on time.

use serde_json::{Value, json};

use super::fixture::{
    AuthCluster, FORBIDDEN, PASSWORD, UNAUTHENTICATED, admin_command, admin_ok, config_path, log_in,
};
use crate::harness::{GrpcClient, READY_TIMEOUT, quorate_with, wait_until, within};

/// Returns the `PUT` path that changes a user's password.
fn new_password(name: &str) -> String {
    format!("/nacos/v3/auth/user?username={name}&newPassword=other")
}

#[tokio::test]
async fn scoped_token_cannot_change_user_password() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    let token = admin_ok(cluster, &["token", "add", "dev", "--role", "reader"]).await;
    let header = [("accessToken", token.trim())];
    let put = cluster.client(0).call_with("PUT", &new_password("dev"), &header).await.unwrap();
    assert!(put.status == 403 && put.text().contains(FORBIDDEN), "{put:?}");
    assert!(log_in(cluster.client(0), "dev", PASSWORD).await.is_some());
    // A token with all of the user's roles acts as the user.
    let token = admin_ok(cluster, &["token", "add", "dev"]).await;
    let header = [("accessToken", token.trim())];
    let put = cluster.client(0).call_with("PUT", &new_password("dev"), &header).await.unwrap();
    assert_eq!(put.status, 200, "{put:?}");
}

#[tokio::test]
async fn password_change_for_other_user_is_denied_in_observe_mode() {
    let auth_cluster = AuthCluster::start(1).await;
    admin_ok(&auth_cluster.cluster, &["auth", "observe"]).await;
    auth_cluster.assert_denied("dev", "PUT", &new_password("nacos"), FORBIDDEN).await;
    assert!(log_in(auth_cluster.cluster.client(0), "nacos", PASSWORD).await.is_some());
}

/// Internal credential cache keys are not accepted as tokens.
#[tokio::test]
async fn internal_cache_keys_are_rejected_as_tokens() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    admin_ok(cluster, &["role", "grant", "anonymous", "dev:*:*", "r"]).await;
    let path = config_path("dev", "a");
    assert_eq!(
        auth_cluster.request_as("", "GET", &path).await.0,
        200,
        "this request caches the anonymous caller"
    );
    for token in ["anonymous", "%02anonymous", "dns", "%02dns"] {
        let path = format!("{path}&accessToken={token}");
        auth_cluster.assert_denied("", "GET", &path, "token invalid!").await;
    }
    let long = ".".repeat(20_000);
    let response = cluster.client(0).get_with(&path, &[("accessToken", &long)]).await.unwrap();
    assert!(response.status == 403 && response.text().contains("token invalid!"), "{response:?}");
}

#[tokio::test]
async fn password_change_invalidates_all_previous_passwords() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    let works = async |password: &str| log_in(cluster.client(0), "dev", password).await.is_some();
    let first = admin_ok(cluster, &["user", "password", "dev", "--generate"]).await;
    let first = first.trim();
    assert_eq!([works(PASSWORD).await, works(first).await], [false, true]);
    let ci = admin_ok(cluster, &["token", "add", "dev", "--expires", "1h"]).await;
    let change = ["user", "password", "dev", "--generate"];
    let second = admin_ok(cluster, &[&change[..], &["--overlap", "1h"]].concat()).await;
    let second = second.trim();
    assert_eq!(
        [works(first).await, works(second).await],
        [true; 2],
        "both passwords are valid during the overlap"
    );
    admin_ok(cluster, &change).await;
    assert_eq!([works(first).await, works(second).await], [false; 2]);
    assert!(works(ci.trim()).await, "API tokens survive a password change");
}

/// The token must expire even though no write advances the replicated clock.
#[tokio::test]
async fn api_token_expires_on_idle_cluster() {
    let auth_cluster = AuthCluster::start(1).await;
    let token = admin_ok(&auth_cluster.cluster, &["token", "add", "dev", "--expires", "2s"]).await;
    let path = config_path("dev", "a");
    let status = async || {
        let header = [("accessToken", token.trim())];
        auth_cluster.cluster.client(0).get_with(&path, &header).await.unwrap().status
    };
    assert_eq!(status().await, 200);
    wait_until("the token to expire", READY_TIMEOUT, async || {
        (status().await == 403).then_some(())
    })
    .await;
}

#[tokio::test]
async fn last_administrator_cannot_be_disabled() {
    let auth_cluster = AuthCluster::start(1).await;
    let disabled =
        admin_command(&auth_cluster.cluster, &["user", "disable", "nacos"]).await.expect_failure();
    assert!(disabled.contains("cannot disable admin"), "{disabled}");
    admin_ok(&auth_cluster.cluster, &["user", "disable", "dev"]).await;
    auth_cluster.assert_denied("dev", "GET", &config_path("dev", "a"), UNAUTHENTICATED).await;
}

/// A namespace's validation rules restrict what other users may publish there, so write permission
/// alone must not allow changing them.
#[tokio::test]
async fn write_permission_cannot_change_validation_rules() {
    let auth_cluster = AuthCluster::start(1).await;
    let rules = "/nacos/v1/cs/configs?dataId=validation.json&group=QUORATE&tenant=dev&content={}";
    auth_cluster.assert_denied("dev", "POST", rules, FORBIDDEN).await;
    let checker = "/nacos/v1/ns/cluster?serviceName=s&namespaceId=dev&clusterName=DEFAULT&checkPort=1\
                   &useInstancePort4Check=true&healthChecker=";
    let http = format!("{checker}%7B%22type%22%3A%22HTTP%22%2C%22headers%22%3A%22a%3Ab%22%7D");
    auth_cluster.assert_denied("dev", "PUT", &http, FORBIDDEN).await;
    let mysql = format!("{checker}%7B%22type%22%3A%22MYSQL%22%2C%22user%22%3A%22a%22%7D");
    auth_cluster.assert_denied("dev", "PUT", &mysql, FORBIDDEN).await;
    let capacity = "/nacos/v1/cs/capacity?tenant=prod";
    auth_cluster.assert_denied("dev", "GET", capacity, FORBIDDEN).await;
    auth_cluster
        .assert_denied("", "GET", "/nacos/v1/ns/operator/metrics?onlyStatus=false", UNAUTHENTICATED)
        .await;
    admin_ok(&auth_cluster.cluster, &["role", "grant", "developer", "dev:*:*", "rwa"]).await;
    assert_eq!(auth_cluster.request_as("dev", "POST", rules).await, (200, "true".to_owned()));
}

/// Deleting a config by its numeric ID must not require read permission.
#[tokio::test]
async fn delete_by_id_works_with_write_only_permission() {
    let auth_cluster = AuthCluster::start(1).await;
    let search = "/nacos/v3/admin/cs/config/list?pageNo=1&pageSize=9&namespaceId=dev&dataId=a";
    let (_, found) = auth_cluster.request_as("nacos", "GET", search).await;
    let found: Value = serde_json::from_str(&found).unwrap();
    let id = found["data"]["pageItems"][0]["id"].as_str().expect("a number").to_owned();
    admin_ok(&auth_cluster.cluster, &["role", "revoke", "developer", "dev:*:*", "rw"]).await;
    admin_ok(&auth_cluster.cluster, &["role", "grant", "developer", "dev:*:*", "w"]).await;
    let remove = format!("/nacos/v3/admin/cs/config/batch?namespaceId=dev&ids={id}");
    assert_eq!(auth_cluster.request_as("dev", "DELETE", &remove).await.0, 200);
    assert_eq!(auth_cluster.request_as("nacos", "GET", &config_path("dev", "a")).await.0, 404);
}

/// An operator who mistypes a name must not believe that access was revoked.
#[tokio::test]
async fn revoke_fails_when_target_does_not_exist() {
    let auth_cluster = AuthCluster::start(1).await;
    for args in [
        &["user", "remove", "nobody"][..],
        &["token", "revoke", "deadbeef0000"],
        &["issuer", "remove", "none"],
        &["role", "remove", "none"],
        &["role", "revoke", "developer", "none:*:*", "rw"],
    ] {
        let output = admin_command(&auth_cluster.cluster, args).await;
        assert!(!output.success && output.stderr.contains(" not found"), "{args:?}: {output:?}");
    }
    admin_ok(&auth_cluster.cluster, &["role", "revoke", "developer", "dev:*:*", "rw"]).await;
}

/// The denial records the TCP source address, not the one that the client claims in
/// `X-Forwarded-For`.
#[tokio::test]
async fn denials_record_peer_address() {
    let auth_cluster = AuthCluster::start(1).await;
    let forged = [("X-Forwarded-For", "203.0.113.9")];
    let path = config_path("dev", "a");
    let response = auth_cluster.cluster.client(0).get_with(&path, &forged).await.unwrap();
    assert_eq!(response.status, 403);
    let denials = admin_ok(&auth_cluster.cluster, &["auth", "denials"]).await;
    assert!(denials.contains("127.") && !denials.contains("203.0.113.9"), "{denials}");
}

/// A gRPC client sends its credentials when it registers an instance, and then only heartbeats.
/// When enforcement is enabled, the server closes the connection, and must keep the instance listed
/// while the client reconnects.
#[tokio::test]
async fn instances_survive_enabling_enforcement() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    admin_ok(cluster, &["auth", "off"]).await;
    let error = admin_command(cluster, &["auth", "enforce"]).await.expect_failure();
    assert!(error.contains("quorate auth observe"), "{error}");
    let instance = json!({"namespace": "dev", "serviceName": "s", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    let token = auth_cluster.token("dev");
    let register = async || {
        let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
        let response = client.request_as(token, "InstanceRequest", &instance).await.unwrap();
        assert!(response.is_success(), "{:?}", response.body);
        client
    };
    let is_listed = async || {
        let list = "/nacos/v1/ns/instance/list?serviceName=s&namespaceId=dev";
        auth_cluster.request_as("nacos", "GET", list).await.1.contains("127.0.0.1")
    };
    let mut client = register().await;
    admin_ok(cluster, &["auth", "enforce", "--force"]).await;
    let closed = async { while let Ok(Some(_)) = client.next().await {} };
    within("the end of the connection", READY_TIMEOUT, closed).await;
    assert!(is_listed().await, "the instance must stay listed while the client reconnects");
    let _client = register().await;
    assert!(is_listed().await);
}

/// Simulates another machine, where the operator key is not available.
#[tokio::test]
async fn cli_logs_in_with_username_and_password() {
    let auth_cluster = AuthCluster::start(1).await;
    let server = format!("http://{}", auth_cluster.cluster.client(0).address());
    let list = async |password: &str| {
        let args = ["user", "list", "--server", &server, "--username", "nacos"];
        quorate_with(&args, &[], &format!("{password}\n")).await
    };
    assert!(list(PASSWORD).await.expect_success().contains("nacos"));
    let error = list("wrong").await.expect_failure();
    assert!(error.contains("user \"nacos\": incorrect user name or password"), "{error}");
}
