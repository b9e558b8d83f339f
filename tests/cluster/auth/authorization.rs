//! Authentication and authorization with access control enforced.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use super::fixture::{
    AuthCluster, FORBIDDEN, PASSWORD, UNAUTHENTICATED, admin_command, admin_ok, config_path, log_in,
};
use crate::harness::{Cluster, GrpcClient, Options, READY_TIMEOUT, wait_until, within};

/// Covers the HTTP APIs. A separate test in this file covers gRPC.
/// Checks 5, 12, 14 and 15 in tests/cluster/README.md.
#[tokio::test]
async fn authorization_applies_in_every_api_version() {
    let auth_cluster = AuthCluster::start(1).await;
    let names = "groupName=orders&dataId=app.yml";
    let instance = "serviceName=s&ip=127.0.0.1&port=80";
    for (method, path) in [
        ("GET", config_path("prod", "app.yml")),
        ("POST", format!("{}&content=y", config_path("prod", "app.yml"))),
        ("DELETE", config_path("prod", "app.yml")),
        ("GET", "/nacos/v2/cs/config?dataId=app.yml&group=orders&namespaceId=prod".to_owned()),
        ("POST", format!("/nacos/v2/cs/config?{names}&group=orders&namespaceId=prod&content=y")),
        ("GET", format!("/nacos/v3/client/cs/config?{names}&namespaceId=prod")),
        ("POST", format!("/nacos/v3/admin/cs/config?{names}&namespaceId=prod&content=y")),
        ("POST", format!("/v3/console/cs/config?{names}&namespaceId=prod&content=y")),
        ("GET", format!("/nacos/v1/cs/history?search=accurate&{names}&group=orders&tenant=prod")),
        ("POST", format!("/nacos/v1/ns/instance?{instance}&namespaceId=prod")),
        ("PUT", format!("/nacos/v1/ns/instance/beat?{instance}&namespaceId=prod")),
        ("GET", format!("/nacos/v1/ns/instance/list?{instance}&namespaceId=prod")),
        ("POST", format!("/nacos/v3/client/ns/instance?{instance}&namespaceId=prod")),
        ("POST", format!("/nacos/v3/admin/ns/service?{instance}&namespaceId=prod")),
        ("GET", "/nacos/v3/auth/user/list?pageNo=1&pageSize=9".to_owned()),
        ("POST", "/nacos/v3/auth/user?username=x&password=y".to_owned()),
        ("PUT", "/nacos/v3/auth/user?username=nacos&newPassword=x".to_owned()),
        ("POST", "/nacos/v1/auth/users/?username=x&password=y".to_owned()),
    ] {
        auth_cluster.assert_denied("dev", method, &path, FORBIDDEN).await;
        auth_cluster.assert_denied("", method, &path, UNAUTHENTICATED).await;
    }
    let (_, stored) =
        auth_cluster.request_as("nacos", "GET", &config_path("prod", "app.yml")).await;
    assert_eq!(stored, "x");
    // With conflicting namespace parameters, the write goes to the namespace that was authorized.
    let twice = format!("{}&content=y&tenant=prod&namespaceId=prod", config_path("dev", "b"));
    assert_eq!(auth_cluster.request_as("dev", "POST", &twice).await.0, 200);
    assert_eq!(auth_cluster.request_as("nacos", "GET", &config_path("prod", "b")).await.0, 404);
    // Users can change their own password.
    let own = "/nacos/v3/auth/user?username=dev&newPassword=other";
    assert!(auth_cluster.request_as("dev", "PUT", own).await.1.contains("update user ok!"));
    auth_cluster.assert_denied("dev", "GET", &config_path("dev", "a"), "token expired!").await;
}

/// Checks 3, 4, 8, 10 and 22 in tests/cluster/README.md.
#[tokio::test]
async fn forged_headers_and_tokens_grant_nothing() {
    let auth_cluster = AuthCluster::start(1).await;
    let client = auth_cluster.cluster.client(0);
    let token = auth_cluster.token("dev");
    for header in [
        ("User-Agent", "Nacos-Server"),
        ("serverIdentity", "security"),
        ("Cookie", &*format!("accessToken={token}")),
        ("X-Forwarded-For", "127.0.0.1"),
    ] {
        for method in ["GET", "POST"] {
            let path = format!("{}&content=y", config_path("dev", "a"));
            let response = client.call_with(method, &path, &[header]).await.unwrap();
            let is_denied = response.status == 403 && response.text().contains(UNAUTHENTICATED);
            assert!(is_denied, "{method} {header:?}: {response:?}");
        }
    }
    let (_, rest) = token.split_once('.').unwrap();
    let last = |character: char| character.is_ascii();
    for (token, reason) in [
        (format!("eyJhbGciOiJub25lIn0.{rest}"), "unsupported signature algorithm"),
        (format!("{}x", token.strip_suffix(last).unwrap()), "Invalid signature"),
        ("xyz".to_owned(), "token invalid!"),
        // A token for `nacos`, signed with a key from the Nacos documentation.
        (
            "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJuYWNvcyIsImV4cCI6NDEwMjQ0NDgwMH0.\
             f1zl3RiDjLY_Pq5GTM-GPv7l2h_TXxGBVBfrDtSPrkg"
                .to_owned(),
            "Code: 401, Message: Invalid signature.",
        ),
    ] {
        let header = ("Authorization", &*format!("Bearer {token}"));
        let response = client.get_with(&config_path("dev", "a"), &[header]).await.unwrap();
        assert!(
            response.status == 403 && response.text().contains(reason),
            "{token}: {response:?}"
        );
    }
}

/// Checks 13, 23 and 51 in tests/cluster/README.md.
#[tokio::test]
async fn lists_show_only_readable_resources() {
    let auth_cluster = AuthCluster::start(1).await;
    let search = "/nacos/v1/cs/configs?search=blur&dataId=&group=&pageNo=1&pageSize=9&tenant=prod";
    let count = async |user| {
        let (status, text) = auth_cluster.request_as(user, "GET", search).await;
        let page: Value = serde_json::from_str(&text).unwrap();
        (status, page["totalCount"].as_u64().unwrap())
    };
    assert_eq!([count("nacos").await, count("one").await], [(200, 2), (200, 1)]);
    assert_eq!(count("dev").await, (200, 0));
    assert_eq!(auth_cluster.request_as("one", "GET", &config_path("prod", "app.yml")).await.0, 200);
    auth_cluster.assert_denied("one", "GET", &config_path("prod", "other"), FORBIDDEN).await;
    let publish = format!("{}&content=y", config_path("prod", "app.yml"));
    auth_cluster.assert_denied("one", "POST", &publish, FORBIDDEN).await;
    let (_, text) = auth_cluster.request_as("dev", "GET", "/nacos/v1/console/namespaces").await;
    let namespaces: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(
        namespaces["data"],
        json!([]),
        "the user has no permission in any existing namespace"
    );
    let create_path = "/nacos/v1/console/namespaces?customNamespaceId=dev&namespaceName=dev";
    assert_eq!(auth_cluster.request_as("nacos", "POST", create_path).await.1, "true");
    for path in ["/nacos/v1/console/namespaces", "/nacos/v2/console/namespace/list"] {
        let (_, text) = auth_cluster.request_as("dev", "GET", path).await;
        assert!(text.contains("\"dev\"") && !text.contains("\"public\""), "{text}");
    }
    // One denied change rejects the whole batch, including the permitted change in `dev`.
    let part = |namespace: &str| json!({"publish": {"namespace": namespace, "group": "g", "dataId": "c", "content": "y"}});
    let body = json!({"changes": [part("dev"), part("prod")]}).to_string();
    let path = format!("/quorate/v1/changes?accessToken={}", auth_cluster.token("dev"));
    let response = auth_cluster.cluster.client(0).post_json(&path, &body).await.unwrap();
    assert!(response.status == 403 && response.text().contains(FORBIDDEN), "{response:?}");
    assert_eq!(auth_cluster.request_as("nacos", "GET", &config_path("dev", "c")).await.0, 404);
}

/// Checks 39 and 40 in tests/cluster/README.md.
#[tokio::test]
async fn tokens_are_revoked_on_all_nodes_with_password_or_user() {
    let auth_cluster = AuthCluster::start(3).await;
    let cluster = &auth_cluster.cluster;
    let path = config_path("dev", "a");
    let statuses = async |token: &str| {
        let mut seen = Vec::new();
        for client in cluster.clients() {
            let response = client.get_with(&path, &[("accessToken", token)]).await.unwrap();
            seen.push(response.status);
        }
        seen
    };
    let old = auth_cluster.token("dev");
    wait_until("all nodes to accept the token", READY_TIMEOUT, async || {
        (statuses(old).await == [200; 3]).then_some(())
    })
    .await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("password");
    std::fs::write(&file, "another").unwrap();
    let file = file.to_str().unwrap();
    let change = ["user", "password", "dev", "--password-file", file];
    admin_ok(cluster, &[&change[..], &["--overlap", "1h"]].concat()).await;
    assert_eq!(statuses(old).await, [200; 3], "the old token is valid during the overlap");
    let log_in_there = async || log_in(cluster.client(1), "dev", "another").await;
    let new = wait_until("the new password at another node", READY_TIMEOUT, log_in_there).await;
    admin_ok(cluster, &change).await;
    wait_until("the old token to be rejected", READY_TIMEOUT, async || {
        (statuses(old).await == [403; 3]).then_some(())
    })
    .await;
    let newest = log_in(cluster.client(2), "dev", "another").await.unwrap();
    for _ in 0..2 {
        admin_ok(cluster, &["auth", "rotate-keys"]).await;
    }
    assert_eq!(statuses(&newest).await, [200; 3], "tokens signed with a previous key stay valid");
    admin_ok(cluster, &["user", "remove", "dev"]).await;
    for token in [&new, &newest] {
        wait_until("the token to be rejected", READY_TIMEOUT, async || {
            (statuses(token).await == [403; 3]).then_some(())
        })
        .await;
    }
    assert_eq!(log_in(cluster.client(0), "dev", "another").await, None);
}

/// Uses the test client. `tests/interop` checks the same with real Nacos SDKs.
/// Check 55 in tests/cluster/README.md.
#[tokio::test]
async fn api_token_works_as_password() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    admin_ok(cluster, &["user", "add", "ci", "--generate"]).await;
    admin_ok(cluster, &["role", "bind", "developer", "ci"]).await;
    let token = admin_ok(cluster, &["token", "add", "ci", "--expires", "1h"]).await;
    let token = token.trim();
    let client = cluster.client(0);
    let read = async |headers: &[(&str, &str)]| {
        client.get_with(&config_path("dev", "a"), headers).await.unwrap().status
    };
    assert_eq!(read(&[("Authorization", &format!("Bearer {token}"))]).await, 200);
    assert_eq!(read(&[("username", "ci"), ("password", token)]).await, 200);
    assert_eq!(
        read(&[("username", "dev"), ("password", token)]).await,
        403,
        "the token belongs to another user"
    );
    let login = log_in(client, "ci", token).await.unwrap();
    assert_eq!(read(&[("accessToken", &login)]).await, 200);
    let listed = admin_ok(cluster, &["token", "--json", "list"]).await;
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let id = token.split('_').nth(1).unwrap();
    let row = listed["tokens"].as_array().unwrap().iter().find(|it| it["id"] == id);
    let row = row.unwrap_or_else(|| panic!("{listed}"));
    // The token expires in an hour and was just used.
    let left = row["until"].as_u64().unwrap() - row["used"].as_u64().unwrap();
    assert!((3000..=3600).contains(&left), "{row}");
    assert!(!listed.to_string().contains(token));
    admin_ok(cluster, &["token", "revoke", id]).await;
    assert_eq!(
        [read(&[("accessToken", token)]).await, read(&[("accessToken", &login)]).await],
        [403; 2]
    );
}

/// The server caches a connection's authentication result under the user name and credential ID.
/// These are not secret, so the server must not accept them as a token.
#[tokio::test]
async fn credential_ids_are_rejected_as_tokens() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    admin_ok(cluster, &["user", "add", "ci", "--generate"]).await;
    admin_ok(cluster, &["role", "bind", "developer", "ci"]).await;
    admin_ok(cluster, &["role", "grant", "tester", "test:*:*", "rw"]).await;
    admin_ok(cluster, &["role", "bind", "tester", "ci"]).await;
    let token = admin_ok(cluster, &["token", "add", "ci", "--expires", "1h"]).await;
    let token = token.trim();
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let instance = json!({"namespace": "test", "serviceName": "s", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    assert!(client.request_as(token, "InstanceRequest", &instance).await.unwrap().is_success());
    admin_ok(cluster, &["role", "unbind", "tester", "ci"]).await;
    wait_until("the connection to be reauthorized", READY_TIMEOUT, async || {
        let list = "/nacos/v1/ns/instance/list?serviceName=s&namespaceId=test";
        let (_, text) = auth_cluster.request_as("nacos", "GET", list).await;
        (!text.contains("127.0.0.1")).then_some(())
    })
    .await;
    let id = token.split('_').nth(1).unwrap();
    for name in [format!("ci%02{id}"), "%02anonymous".to_owned(), "%02dns".to_owned()] {
        let path = format!("{}&accessToken={name}", config_path("dev", "a"));
        auth_cluster.assert_denied("", "GET", &path, "token invalid!").await;
    }
}

#[tokio::test]
async fn credentials_are_accepted_in_form_body() {
    let auth_cluster = AuthCluster::start(1).await;
    let client = auth_cluster.cluster.client(0);
    let form = |token: &str| format!("dataId=f&group=g&tenant=dev&content=z&accessToken={token}");
    let post = async |body: String| client.post_json("/nacos/v1/cs/configs", &body).await.unwrap();
    assert_eq!(post(form(auth_cluster.token("dev"))).await.text(), "true");
    assert!(post(form("")).await.text().contains(UNAUTHENTICATED));
    let login = format!("dataId=f&group=g&tenant=dev&content=z&username=dev&password={PASSWORD}");
    assert_eq!(post(login).await.text(), "true");
}

/// Checks 15, 53 and 54 in tests/cluster/README.md.
#[tokio::test]
async fn grpc_enforces_permissions_and_revocations() {
    let auth_cluster = AuthCluster::start(1).await;
    let cluster = &auth_cluster.cluster;
    let mut client = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "g", "tenant": "dev"});
    let query = async |client: &mut GrpcClient, token: &str| {
        let response = client.request_as(token, "ConfigQueryRequest", &key).await.unwrap();
        (
            response.kind.clone(),
            response.error_code(),
            response.body["message"].as_str().unwrap_or("").to_owned(),
        )
    };
    let reason = r#"user "one" does not have read permission on config "dev:g:a""#;
    let kind = "ConfigQueryResponse".to_owned();
    assert_eq!(query(&mut client, "").await, (kind.clone(), 403, UNAUTHENTICATED.to_owned()));
    assert_eq!(
        query(&mut client, auth_cluster.token("one")).await,
        (kind, 403, format!("{FORBIDDEN} Reason: {reason}"))
    );
    let token = auth_cluster.token("dev");
    assert_eq!(query(&mut client, token).await.1, 0);
    let other_tenant =
        json!({"dataId": "other", "group": "orders", "tenant": "prod", "content": "y"});
    let response = client.request_as(token, "ConfigPublishRequest", &other_tenant).await.unwrap();
    assert_eq!((&*response.kind, response.error_code()), ("ConfigPublishResponse", 403));
    let listen = json!({"listen": true, "configListenContexts": [
        {"dataId": "a", "group": "g", "tenant": "dev", "md5": ""},
        {"dataId": "app.yml", "group": "orders", "tenant": "prod", "md5": ""}]});
    let response = client.request_as(token, "ConfigBatchListenRequest", &listen).await.unwrap();
    let changed = response.body["changedConfigs"].as_array().unwrap();
    assert!(changed.len() == 1 && changed[0]["tenant"] == "dev", "{:?}", response.body);
    let instance = json!({"namespace": "dev", "serviceName": "s", "type": "registerInstance",
        "instance": {"ip": "127.0.0.1", "port": 80}});
    let response = client.request_as(token, "InstanceRequest", &instance).await.unwrap();
    assert!(response.is_success(), "{:?}", response.body);
    let list = "/nacos/v1/ns/instance/list?serviceName=s&namespaceId=dev";
    assert!(auth_cluster.request_as("nacos", "GET", list).await.1.contains("127.0.0.1"));
    // Losing the role deregisters the instance, but the connection stays open, so that a role
    // change does not make services flap.
    admin_ok(cluster, &["role", "unbind", "developer", "dev"]).await;
    wait_until("the instance to be deregistered", READY_TIMEOUT, async || {
        let (_, text) = auth_cluster.request_as("nacos", "GET", list).await;
        (!text.contains("127.0.0.1")).then_some(())
    })
    .await;
    assert_eq!(query(&mut client, token).await.1, 403);
    let change = format!("{}&content=changed", config_path("dev", "a"));
    assert_eq!(auth_cluster.request_as("nacos", "POST", &change).await.1, "true");
    admin_ok(cluster, &["user", "remove", "dev"]).await;
    let closed = async {
        while let Ok(Some(response)) = client.next().await {
            assert_ne!(response.kind, "ConfigChangeNotifyRequest");
        }
    };
    within("the end of the connection", READY_TIMEOUT, closed).await;
}

/// Checks 46, 47 and 52 in tests/cluster/README.md.
#[tokio::test]
async fn observe_mode_records_denials_before_enforcement() {
    let cluster = Cluster::start_with(1, &Options::default().with("--auth", "observe")).await;
    let client = cluster.client(0);
    let error = admin_command(&cluster, &["auth", "enforce"]).await.expect_failure();
    assert!(error.contains("no administrator"), "{error}");
    let first = client.call("POST", "/nacos/v3/auth/user/admin?password=x").await.unwrap();
    assert_eq!(
        (first.status, first.text()),
        (200, r#"{"code":0,"message":"success","data":{"username":"nacos","password":"x"}}"#)
    );
    let again = client.call("POST", "/nacos/v3/auth/user/admin?password=x").await.unwrap();
    assert_eq!(
        again.text(),
        r#"{"code":409,"message":"have admin user cannot use it.","data":null}"#
    );
    let path = format!("{}&content=x", config_path("prod", "app.yml"));
    let user_agent = [("User-Agent", "orders/1.0")];
    assert_eq!(client.post_with(&path, &user_agent).await.unwrap().text(), "true");
    let denials = admin_ok(&cluster, &["auth", "denials"]).await;
    for part in ["prod:orders", "127.0.0.1", "orders/1.0"] {
        assert!(denials.contains(part), "{part}: {denials}");
    }
    assert_eq!(denials.matches("orders/1.0").count(), 1, "expected one denial: {denials}");
    let error = admin_command(&cluster, &["auth", "enforce"]).await.expect_failure();
    assert!(error.contains("--force") && error.contains("orders/1.0: w prod:orders"), "{error}");
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let key = json!({"dataId": "a", "group": "payments", "tenant": "prod"});
    assert_eq!(grpc.request("ConfigQueryRequest", &key).await.unwrap().error_code(), 300);
    let denials = admin_ok(&cluster, &["auth", "denials"]).await;
    let (_, row) = denials.split_once("prod:payments:config/a").unwrap();
    assert!(row.split_whitespace().take(2).eq(["r", "1"]), "expected one denial: {denials}");
    admin_ok(&cluster, &["auth", "enforce", "--force"]).await;
    assert_eq!(client.call("POST", &path).await.unwrap().status, 403);
    assert_eq!(client.metric("quorate_auth_enabled").await.unwrap(), 1.0);
    admin_ok(&cluster, &["role", "grant", "anonymous", "prod:*:*", "r"]).await;
    assert_eq!(client.get_path(&config_path("prod", "app.yml")).await.unwrap().status, 200);
    assert_eq!(client.call("POST", &path).await.unwrap().status, 403);
    admin_ok(&cluster, &["auth", "off"]).await;
    assert_eq!(client.call("POST", &path).await.unwrap().status, 200);
}

/// Check 48 in tests/cluster/README.md.
#[tokio::test]
async fn first_administrator_requires_local_operator_key() {
    let cluster = Cluster::start_standalone(&Options::default().with("--auth", "enforce")).await;
    let (client, data) = (cluster.client(0), cluster.nodes()[0].data_dir());
    let key = std::fs::read_to_string(data.join("operator.key")).unwrap();
    let key = [("Authorization", &*format!("Bearer {}", key.trim()))];
    let path = "/nacos/v3/auth/user/admin?password=S3cret!x";
    let unknown = client.call("POST", path).await.unwrap();
    assert!(unknown.status == 403 && unknown.text().contains("quorate user add"), "{unknown:?}");
    assert!(unknown.text().contains("first_password_file"), "{unknown:?}");
    let elsewhere = client.with_source_ip(Ipv4Addr::new(127, 0, 0, 2));
    assert_eq!(elsewhere.post_with(path, &key).await.unwrap().status, 403);
    let create_path =
        r#"{"code":0,"message":"success","data":{"username":"nacos","password":"S3cret!x"}}"#;
    let once = r#"{"code":409,"message":"have admin user cannot use it.","data":null}"#;
    for want in [create_path, once] {
        assert_eq!(client.post_with(path, &key).await.unwrap().text(), want);
    }
}

/// A node on a non-loopback address serves no client until a user exists, so it creates the first
/// administrator from a password file.
/// Check 49 in tests/cluster/README.md.
#[tokio::test]
async fn first_administrator_is_created_from_password_file() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("password");
    std::fs::write(&file, format!("{PASSWORD}\n")).unwrap();
    let secret = home.path().join("secret");
    std::fs::write(&secret, "a secret of all nodes").unwrap();
    let options = Options::default()
        .with("--auth", "enforce")
        .with("--cluster-secret-file", secret.to_str().unwrap())
        .with("--first-password-file", file.to_str().unwrap());
    let cluster = Cluster::start_with(3, &options).await;
    for client in cluster.clients() {
        let response = client.get_path(&config_path("dev", "a")).await.unwrap();
        assert_eq!(response.status, 403, "{response:?}");
        // Some clients log in only once, so a ready node must already know the administrator.
        assert!(log_in(&client, "nacos", PASSWORD).await.is_some());
    }
    let client = cluster.client(0);
    for path in ["/nacos/v1/auth/users/admin", "/nacos/v3/auth/user/admin"] {
        let response = client.post_form(path, &[], "password=x").await.unwrap();
        assert!(
            response.status == 200 && response.text().contains(r#""code":409"#),
            "{response:?}"
        );
    }
    assert!(log_in(client, "nacos", PASSWORD).await.is_some());
}
