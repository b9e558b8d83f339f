//! Tests access control changes that could fail silently: token revocation and permissions on locks.

use serde_json::{Value, json};

use super::fixture::{AuthCluster, PASSWORD, SECRET, admin_command, admin_ok, config_path};
use crate::harness::{Cluster, Options};
use crate::raft::cluster_secret::secret_file;

#[tokio::test]
async fn login_reports_ten_minute_ttl_to_java_clients() {
    let auth_cluster = AuthCluster::start(1).await;
    let form = format!("username=dev&password={PASSWORD}");
    for (agent, ttl) in
        [("Java/1.8.0_412", 600), ("Nacos-Java-Client:v2.4.3", 600), ("curl/8", 18_000)]
    {
        let headers = [("User-Agent", agent)];
        let client = auth_cluster.cluster.client(0);
        let response =
            client.post_form("/nacos/v1/auth/users/login", &headers, &form).await.unwrap();
        let body: Value = serde_json::from_str(response.text()).unwrap();
        assert_eq!(body["tokenTtl"], ttl, "{agent}");
        // The token is valid for longer than the reported `tokenTtl`, so it still works if the
        // client's next login fails.
        let path = format!(
            "/nacos/v3/auth/user/login?accessToken={}",
            body["accessToken"].as_str().unwrap()
        );
        let body: Value =
            serde_json::from_str(client.call("POST", &path).await.unwrap().text()).unwrap();
        assert!(body["tokenTtl"].as_u64().unwrap() > 17_000, "{body}");
    }
}

#[tokio::test]
async fn disable_and_enable_warn_about_old_java_clients() {
    let auth_cluster = AuthCluster::start(1).await;
    for command in ["disable", "enable"] {
        let printed = admin_command(&auth_cluster.cluster, &["user", command, "dev"]).await;
        assert!(printed.stderr.contains("Java clients older than 2.5"), "{printed:?}");
        assert_eq!(printed.expect_success(), format!("{command}d user \"dev\"\n"));
    }
}

#[tokio::test]
async fn node_warns_while_secret_is_rotated() {
    let home = tempfile::tempdir().unwrap();
    for (other, expected) in [("old", true), ("new", false)] {
        let options = Options::default()
            .with("--cluster-secret-file", secret_file(&home, "new"))
            .with("--other-cluster-secret-file", secret_file(&home, other));
        let log = Cluster::start_standalone(&options).await.nodes()[0].log();
        assert_eq!(log.contains("wait for token_ttl"), expected, "{log}");
    }
}

#[tokio::test]
async fn login_token_is_rejected_once_old_cluster_secret_is_removed() {
    let mut auth_cluster = AuthCluster::start(1).await;
    let home = tempfile::tempdir().unwrap();
    let old = home.path().join("old");
    std::fs::write(&old, SECRET).unwrap();
    let new = secret_file(&home, "new");
    for (other, expected) in [(old.to_str().unwrap(), 200), (new.as_str(), 403)] {
        let node = auth_cluster.cluster.node(0);
        node.stop().await;
        node.set_flag("--cluster-secret-file", &new);
        node.set_flag("--other-cluster-secret-file", other);
        node.start();
        auth_cluster.cluster.wait_ready().await;
        let (status, text) = auth_cluster.request_as("dev", "GET", &config_path("dev", "a")).await;
        assert_eq!(status, expected, "{text}");
    }
}

#[tokio::test]
async fn unmatchable_lock_grant_is_rejected() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    for resource in ["dev:*:lock/*", "public:DEFAULT_GROUP:lock/*"] {
        let error = admin_command(cluster, &["role", "grant", "developer", resource, "w"])
            .await
            .expect_failure();
        assert!(error.contains("public:*:lock/NAME"), "{error}");
        for route in ["/nacos/v1/auth/permissions", "/nacos/v3/auth/permission"] {
            let path = format!("{route}?role=developer&resource={resource}&action=w");
            let (status, text) = auth_cluster.request_as("nacos", "POST", &path).await;
            assert!(status == 400 && text.contains("public:*:lock/NAME"), "{status} {text}");
        }
    }
    admin_ok(cluster, &["role", "grant", "developer", "public:*:lock/*", "w"]).await;
}

#[tokio::test]
async fn stored_unmatchable_lock_grant_loads_and_can_be_revoked() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    let permissions = json!([{"resource": "dev:*:lock/*", "action": "w"}, {"resource": "dev:*:*", "action": "r"}]);
    let import =
        json!({"import": {"users": [], "roles": [{"name": "old", "permissions": permissions}]}});
    let (headers, body) = ([("accessToken", auth_cluster.token("nacos"))], import.to_string());
    let response =
        cluster.client(0).post_form("/quorate/v1/access", &headers, &body).await.unwrap();
    assert!(response.text().contains("dev:*:lock/* w: grants nothing"), "{response:?}");
    admin_ok(cluster, &["role", "bind", "old", "one"]).await;
    assert_eq!(auth_cluster.request_as("one", "GET", &config_path("dev", "a")).await.0, 200);
    assert!(admin_ok(cluster, &["role", "list"]).await.contains("dev:*:lock/* (grants nothing)"));
    admin_ok(cluster, &["role", "revoke", "old", "dev:*:lock/*", "w"]).await;
}
