//! A denied HTTP request names the caller, the action and the resource.

use serde_json::{Value, json};

use super::fixture::{AuthCluster, FORBIDDEN, SECRET, UNAUTHENTICATED, admin_ok, config_path};
use crate::harness::{Cluster, TestResponse, quorate};

/// Sends a request that must be denied, and returns its `quorate-denied` header and its error message.
async fn denial(
    auth_cluster: &AuthCluster,
    token: &str,
    method: &str,
    path: &str,
) -> (String, String) {
    let client = auth_cluster.cluster.client(0);
    let response = client.call_with(method, path, &[("accessToken", token)]).await.unwrap();
    parse_denial(&response)
}

fn parse_denial(response: &TestResponse) -> (String, String) {
    assert_eq!(response.status, 403, "{response:?}");
    let page: Value = serde_json::from_str(response.text()).unwrap();
    let header = response.header("quorate-denied").unwrap_or_else(|| panic!("{response:?}"));
    (header.to_owned(), page["message"].as_str().unwrap().to_owned())
}

#[tokio::test]
async fn denial_names_caller_action_and_resource() {
    let auth_cluster = AuthCluster::start(1).await;
    let publish = format!("{}&content=y", config_path("prod", "app.yml"));
    let instances = "/nacos/v1/ns/instance/list?namespaceId=prod&serviceName=a%2Bb";
    let rename = "/v3/console/core/namespace?namespaceId=prod&namespaceName=n";
    let password = "/nacos/v3/auth/user?username=nacos&newPassword=x";
    for (user, method, path, missing) in [
        ("dev", "POST", &*publish, r#"write permission on config "prod:orders:app.yml""#),
        ("dev", "GET", instances, r#"read permission on service "prod:DEFAULT_GROUP:a%2Bb""#),
        ("dev", "GET", "/nacos/v1/core/cluster/nodes", r#"read permission on "cluster/members""#),
        (
            "dev",
            "GET",
            "/nacos/v1/cs/capacity?tenant=prod",
            r#"any permission in namespace "prod""#,
        ),
        ("dev", "PUT", rename, "administer permission on any config, service or lock"),
        ("dev", "PUT", password, "permission to change this user's password"),
        ("one", "POST", &publish, r#"write permission on config "prod:orders:app.yml""#),
        (
            "one",
            "GET",
            "/nacos/v3/auth/user/list",
            "administrator privileges, which are required to view or change access control",
        ),
    ] {
        let (header, message) = denial(&auth_cluster, auth_cluster.token(user), method, path).await;
        assert_eq!(header, format!("user \"{user}\" does not have {missing}"));
        assert_eq!(message, FORBIDDEN, "{path}");
    }

    let lacks = r#"does not have write permission on config "prod:orders:app.yml""#;
    let (header, message) = denial(&auth_cluster, "", "POST", &publish).await;
    assert_eq!(
        (header, &*message),
        (format!("a caller without credentials {lacks}"), UNAUTHENTICATED)
    );
    let (header, _) = denial(&auth_cluster, "wrong", "POST", &publish).await;
    assert_eq!(header, format!("a caller with invalid or expired credentials {lacks}"));

    let args = ["token", "add", "dev", "--role", "developer", "--expires", "1h"];
    let token = admin_ok(&auth_cluster.cluster, &args).await;
    let id = token.split('_').nth(1).unwrap();
    let (header, _) = denial(&auth_cluster, token.trim(), "POST", &publish).await;
    let expected = format!("the role-limited API token {id} of user \"dev\" does not have write");
    assert!(header.starts_with(&expected), "{header}");

    let path = "/quorate/v1/configs/clients?namespace=prod&group=orders&dataId=app.yml";
    let (header, message) = denial(&auth_cluster, auth_cluster.token("dev"), "GET", path).await;
    assert_eq!(
        header,
        r#"user "dev" does not have read permission on config "prod:orders:app.yml""#
    );
    assert_eq!(message, format!("{FORBIDDEN} Reason: {header}"));

    let client = auth_cluster.cluster.client(0);
    let acquire = format!("/quorate/v1/locks/acquire?accessToken={}", auth_cluster.token("dev"));
    let lock = json!({"name": "测 5%", "owner": "me", "ttlMs": 1000}).to_string();
    let (header, _) = parse_denial(&client.post_json(&acquire, &lock).await.unwrap());
    assert_eq!(header, r#"user "dev" does not have write permission on lock "%E6%B5%8B 5%25""#);

    let credentials = [("accessToken", auth_cluster.token("dev"))];
    let allowed = client.get_with(&config_path("dev", "a"), &credentials).await.unwrap();
    assert_eq!((allowed.status, allowed.header("quorate-denied")), (200, None));

    let home = tempfile::tempdir().unwrap();
    let secret = home.path().join("secret");
    std::fs::write(&secret, SECRET).unwrap();
    let server = format!("http://{}", client.address());
    let secret = secret.to_str().unwrap();
    let printed = quorate(&["audit", "--server", &server, "--cluster-secret-file", secret]).await;
    let expected = r#"the cluster secret does not have read permission on "cluster/audit""#;
    assert!(printed.stderr.contains(expected), "{printed:?}");
}

#[tokio::test]
async fn denial_omits_config_name_that_caller_did_not_send() {
    let auth_cluster = AuthCluster::start(1).await;
    let client = auth_cluster.cluster.client(0);
    let admin = [("accessToken", auth_cluster.token("nacos"))];
    let publish = format!("{}&content=y", config_path("prod", "confidential"));
    let revision = client.post_with(&publish, &admin).await.unwrap().revision();
    let detail = format!("{}&show=all", config_path("prod", "confidential"));
    let detail = client.get_with(&detail, &admin).await.unwrap();
    let detail: Value = serde_json::from_str(detail.text()).unwrap();
    let expected = r#"user "dev" does not have write permission on one of the affected configs"#;

    let delete = format!("/nacos/v1/cs/configs?delType=ids&ids={}", detail["id"].as_str().unwrap());
    assert_eq!(
        denial(&auth_cluster, auth_cluster.token("dev"), "DELETE", &delete).await.0,
        expected
    );

    let rollback =
        format!("/quorate/v1/changes/rollback?accessToken={}", auth_cluster.token("dev"));
    let body = json!({"revision": revision}).to_string();
    let (header, message) = parse_denial(&client.post_json(&rollback, &body).await.unwrap());
    assert_eq!(header, expected);
    assert_eq!(message, format!("{FORBIDDEN} Reason: {expected}"));
}

#[tokio::test]
async fn denial_of_non_local_request_has_header_when_access_control_is_off() {
    let cluster = Cluster::start(1).await;
    let forwarded = [("X-Forwarded-For", "127.0.0.2")];
    for (method, path) in [
        ("GET", "/quorate/v1/access"),
        ("GET", "/quorate/v1/audit"),
        ("POST", "/quorate/v1/cluster/snapshot"),
        ("POST", "/nacos/v3/admin/cs/config"),
        ("POST", "/nacos/v3/admin/ns/service"),
        ("POST", "/nacos/v3/auth/user"),
        ("POST", "/nacos/v3/auth/user/admin"),
    ] {
        let response = cluster.client(0).call_with(method, path, &forwarded).await.unwrap();
        let header = response.header("quorate-denied").unwrap_or_default();
        assert!(response.status == 403 && header.contains("host"), "{path}: {response:?}");
    }
}
