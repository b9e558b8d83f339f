//! Errors, audit records, DNS, capacity and migration disclose nothing that their reader may not see.

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use serde_json::{Value, json};

use super::fixture::{AuthCluster, FORBIDDEN, admin_ok, config_path};
use crate::cli::migrate_fixture::{MigrationFixture, call, start_follow, stop_follow};
use crate::harness::{
    Cluster, GrpcClient, Key, Options, READY_TIMEOUT, payload, wait_until, wait_until_eq,
};
use crate::naming::dns::{dns_address, encode_query, query_udp};

const SECRET: &str = "hunter2";
const RULES: &str = "/nacos/v1/cs/configs?dataId=validation.json&group=QUORATE";
const MIGRATION_STATE: &str = "/nacos/v1/cs/configs?dataId=migration.json&group=QUORATE";

#[tokio::test]
async fn validation_error_omits_rejected_value() {
    let cluster = Cluster::start_standalone(&Options::default().with("--log", "debug")).await;
    let client = cluster.client(0);
    let rules = json!({"wellFormed": ["xml", "toml"], "schemas": [
        {"dataId": "yaml", "schema": {"properties": {"password": {"minLength": 20}}}}]});
    let reply = client.post_form(RULES, &[], &format!("content={rules}")).await.unwrap();
    assert_eq!(reply.text(), "true");
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let pin = "123456789012345678901234567890";
    let mut leaks = Vec::new();
    for (kind, content, secret, hint) in [
        ("yaml", format!("password: {SECRET}"), SECRET, "/password"),
        ("xml", format!("<password>a<{SECRET}></password>"), SECRET, "line 1"),
        ("toml", format!("pin = {pin}"), pin, "line 1"),
    ] {
        let path = format!("/nacos/v1/cs/configs?dataId={kind}&group=G&type={kind}");
        let http = client.post_form(&path, &[], &format!("content={content}")).await.unwrap();
        let body = json!({"dataId": kind, "group": "G", "content": content, "additionMap": {"type": kind}});
        let response = grpc.request("ConfigPublishRequest", &body).await.unwrap();
        for text in [http.text(), &response.text] {
            if text.contains(secret) || !text.contains(hint) {
                leaks.push(text.to_owned());
            }
        }
    }
    assert!(leaks.is_empty(), "{leaks:#?}");
    assert!(!cluster.nodes()[0].log().contains(SECRET));
}

#[tokio::test]
async fn secret_sent_as_user_name_is_not_recorded() {
    let auth_cluster = AuthCluster::start_with(1, Options::default().with("--log", "debug")).await;
    let (cluster, client) = (&auth_cluster.cluster, auth_cluster.cluster.client(0));
    let token = admin_ok(cluster, &["token", "add", "dev", "--expires", "1h"]).await;
    let secrets = [SECRET, token.trim()];
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    for mode in ["enforce", "observe"] {
        admin_ok(cluster, &["auth", mode]).await;
        for secret in secrets {
            let form = format!("username={secret}&password=dev&content={mode}{}", secret.len());
            let headers = [("username", secret), ("password", "dev")];
            for path in [
                "/nacos/v1/auth/login",
                "/nacos/v1/auth/users/login",
                "/nacos/v3/auth/user/login",
                &config_path("dev", "v1"),
                "/nacos/v2/cs/config?dataId=v2&group=g&namespaceId=dev",
            ] {
                client.post_form(path, &[], &form).await.unwrap();
                client.post_form(path, &headers, "content=x").await.unwrap();
            }
            let query = json!({"dataId": "a", "group": "g", "tenant": "dev"});
            let mut request = payload("ConfigQueryRequest", query.to_string());
            let metadata = request.metadata.as_mut().unwrap();
            metadata.headers.extend(headers.map(|(name, value)| (name.into(), value.into())));
            grpc.call("/Request/request", request).await.unwrap();
        }
        // Base64 of `hunter2:dev`: a password typed in place of the user name.
        let basic = [("Authorization", "Basic aHVudGVyMjpkZXY=")];
        client.get_with(&config_path("dev", "a"), &basic).await.unwrap();
    }
    let audit = admin_ok(cluster, &["audit", "--json"]).await;
    let denials = admin_ok(cluster, &["auth", "denials"]).await;
    for text in [&audit, &denials, &cluster.nodes()[0].log()] {
        let leaks: Vec<_> =
            text.lines().filter(|line| secrets.iter().any(|it| line.contains(it))).collect();
        assert!(leaks.is_empty(), "{leaks:#?}");
    }
    assert!(audit.contains("(unknown user)") && audit.contains("dev:g:config/v2"), "{audit}");
}

#[tokio::test]
async fn audit_record_omits_metadata_values() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    call(client, "POST", "/nacos/v1/ns/instance?serviceName=s&ip=127.0.0.1&port=9&ephemeral=false")
        .await;
    let change = json!({"group": "DEFAULT_GROUP", "service": "s",
        "instances": [{"ip": "127.0.0.1", "port": 9}], "metadata": {"user.password": SECRET}});
    let response =
        client.post_json("/quorate/v1/services/instances", &change.to_string()).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    let audit = admin_ok(&cluster, &["audit"]).await;
    assert!(audit.contains("user.password") && !audit.contains(SECRET), "{audit}");
}

#[tokio::test]
async fn dns_response_is_independent_of_unreadable_services() {
    let options = Options::default().with("--dns-listen", "127.0.0.1:0");
    let auth_cluster = AuthCluster::start_with(1, options).await;
    for (namespace, group, service) in [
        ("public", "Shop", "cart"),
        ("public", "Shop", "hidden.vault"),
        ("public", "DEFAULT_GROUP", "vault"),
        ("prod", "bank", "vault"),
    ] {
        let path = format!(
            "/nacos/v1/ns/instance?namespaceId={namespace}&groupName={group}&serviceName={service}\
             &ip=127.0.0.1&port=9&ephemeral=false"
        );
        assert_eq!(auth_cluster.request_as("nacos", "POST", &path).await.1, "ok");
    }
    let server = dns_address(&auth_cluster.cluster.nodes()[0]).await;
    let code = async |name: &str| {
        query_udp(server, &encode_query(name, RecordType::A, None)).await.1.metadata.response_code
    };
    let grant = ["dns", "public:Shop:naming/c*", "r"];
    admin_ok(&auth_cluster.cluster, &[&["role", "grant"], &grant[..]].concat()).await;
    wait_until_eq(ResponseCode::NoError, async || code("cart.shop.public.quorate.").await).await;
    for (existing, missing) in [
        ("vault.bank.prod.quorate.", "none.bank.prod.quorate."),
        ("bank.prod.quorate.", "none.prod.quorate."),
        ("prod.quorate.", "none.quorate."),
        ("hidden.vault.Shop.public.quorate.", "none.vault.Shop.public.quorate."),
        ("vault.shop.public.quorate.", "none.shop.public.quorate."),
        ("vault.nacos.", "none.nacos."),
        ("hidden.vault.shop.nacos.", "none.vault.shop.nacos."),
    ] {
        let codes = [code(existing).await, code(missing).await];
        assert_eq!(codes, [ResponseCode::Refused; 2], "{existing} {missing}");
    }
    for (name, expected) in [
        ("cart.SHOP.nacos.", ResponseCode::NoError),
        // Resolvers that minimize query names ask for the ancestors first.
        ("shop.public.quorate.", ResponseCode::NoError),
        ("public.quorate.", ResponseCode::NoError),
        ("coupons.shop.PUBLIC.quorate.", ResponseCode::NXDomain),
        ("coupons.shop.nacos.", ResponseCode::NXDomain),
    ] {
        assert_eq!(code(name).await, expected, "{name}");
    }
    admin_ok(&auth_cluster.cluster, &[&["role", "revoke"], &grant[..]].concat()).await;
    assert_eq!(code("shop.public.quorate.").await, ResponseCode::Refused);
}

#[tokio::test]
async fn capacity_counts_only_readable_configs() {
    let auth_cluster = AuthCluster::start(1).await;
    admin_ok(&auth_cluster.cluster, &["role", "grant", "reader", "public:G:config/a", "r"]).await;
    for name in ["a", "b"] {
        let path = format!("/nacos/v1/cs/configs?dataId={name}&group=G&content=x");
        assert_eq!(auth_cluster.request_as("nacos", "POST", &path).await.0, 200);
    }
    for owner in ["tenant=prod", "group=G"] {
        for (user, expected) in [("nacos", 2), ("one", 1)] {
            let (_, text) = auth_cluster
                .request_as(user, "GET", &format!("/nacos/v1/cs/capacity?{owner}"))
                .await;
            let body: Value = serde_json::from_str(&text).unwrap();
            assert_eq!(body["data"]["usage"], expected, "{user} {owner}: {text}");
        }
    }
}

#[tokio::test]
async fn migration_state_requires_administer_action() {
    let auth_cluster = AuthCluster::start(1).await;
    admin_ok(&auth_cluster.cluster, &["role", "grant", "reader", "public:*:*", "r"]).await;
    admin_ok(&auth_cluster.cluster, &["role", "grant", "developer", "public:*:*", "ra"]).await;
    for path in [format!("{MIGRATION_STATE}&content={SECRET}"), format!("{RULES}&content=%7B%7D")] {
        assert_eq!(auth_cluster.request_as("nacos", "POST", &path).await.0, 200);
    }
    let search = "/nacos/v1/cs/configs?search=blur&dataId=&group=&pageNo=1&pageSize=9";
    let history = "/nacos/v1/cs/history?search=accurate&dataId=migration.json&group=QUORATE";
    for path in [MIGRATION_STATE, history] {
        auth_cluster.assert_denied("one", "GET", path, FORBIDDEN).await;
        assert_eq!(auth_cluster.request_as("dev", "GET", path).await.0, 200, "{path}");
    }
    let (_, found) = auth_cluster.request_as("one", "GET", search).await;
    assert!(found.contains("validation.json") && !found.contains(SECRET), "{found}");
    assert!(auth_cluster.request_as("dev", "GET", search).await.1.contains(SECRET));
}

#[tokio::test]
async fn migration_skips_reserved_group() {
    let migration = MigrationFixture::new().await;
    let (old, new) = (migration.old.client(0), migration.new.client(0));
    let local_rules = format!("{RULES}&tenant=dev");
    call(old, "POST", "/nacos/v1/console/namespaces?customNamespaceId=dev&namespaceName=dev").await;
    call(old, "POST", &format!("{RULES}&content=%7B%7D")).await;
    call(new, "POST", &format!("{local_rules}&content=%7B%7D")).await;
    let following = start_follow(&migration);
    // Once the second config has arrived, `migrate follow` has completed a full synchronization
    // pass.
    for key in ["first", "second"].map(Key::new) {
        old.publish(&key, "x").await.acknowledged();
        wait_until("a synchronized config", READY_TIMEOUT, async || new.read(&key).await).await;
    }
    stop_follow(following).await;
    assert_eq!(new.get_path(RULES).await.unwrap().status, 404);
    assert_eq!(old.get_path(&local_rules).await.unwrap().status, 404);
    let report = migration.run("copy FROM").await.expect_success();
    assert!(report.contains("public/QUORATE/validation.json: not migrated"), "{report}");
    assert_eq!(new.get_path(RULES).await.unwrap().status, 404);
    migration.run("verify FROM").await.expect_success();
}
