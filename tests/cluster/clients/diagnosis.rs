//! Stages the mistakes of clients, and checks what an operator sees.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::fixture::SdkConnection;
use crate::auth::fixture::{AuthCluster, PASSWORD, admin_command, admin_ok, config_path};
use crate::harness::wait_until_eq;

/// Waits until `viewer` sees these clients, each as its name followed by the kinds of its findings.
pub(super) async fn expect_clients(auth: &AuthCluster, viewer: &str, query: &str, expected: &str) {
    wait_until_eq(expected.to_owned(), async || {
        let (_, text) =
            auth.request_as(viewer, "GET", &format!("/quorate/v1/clients?{query}")).await;
        let page: Value = serde_json::from_str(&text).unwrap();
        let rows = page["clients"].as_array().expect(&text).iter().map(|row| {
            let kinds = row["findings"].as_array().unwrap().iter().map(|it| &it["kind"]);
            let words = [&row["application"]].into_iter().chain(kinds);
            words.map(|it| it.as_str().unwrap()).collect::<Vec<_>>().join(" ")
        });
        rows.collect::<Vec<_>>().join(", ")
    })
    .await;
}

#[track_caller]
pub(super) fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}

#[tokio::test]
async fn connections_on_all_nodes_form_diagnosed_clients() {
    let mut auth = AuthCluster::start(3).await;
    admin_ok(&auth.cluster, &["namespace", "create", "prod", "--name", "Production"]).await;
    auth.wait_applied().await;
    let open = async |node: usize, name: &str| {
        SdkConnection::open(&auth.cluster.nodes()[node], "127.0.3.7", name, auth.token("nacos"))
            .await
    };
    let (mut spring, mut provider) = (open(0, "unknown").await, open(1, "unknown").await);
    spring.listen(&["prod/orders/app", "prod/orders/app.yml", "prod/orders/app-eu.yml"]).await;
    provider.register("prod/payments/app").await;
    provider.subscribe("prod/DEFAULT_GROUP/Dubbo-Nacos-Test").await;
    let (mut config, mut naming) = (open(1, "web").await, open(2, "web").await);
    config.listen(&["prod/orders/app.yaml", "Production/orders/other", "dev/orders/other"]).await;
    naming.subscribe("prod/orders/app").await;
    let mut stray = open(2, "stray\u{1b}[2J").await;
    stray.register("Production/g/stray").await;

    let web = "web missing missing missing";
    expect_clients(&auth, "nacos", "", &format!("stray\u{1b}[2J wrongNamespace, {web}, app")).await;
    expect_clients(&auth, "nacos", "q=WE&sdk=java+2.5&user=nacos&address=127.0.3.", web).await;
    expect_clients(&auth, "nacos", "address=127.0.3.70", "").await;
    // `dev` may not read the closest match, and `one` may not read the service that names `app`.
    expect_clients(&auth, "dev", "", "web missing").await;
    expect_clients(&auth, "one", "", "nacos").await;

    let list = admin_ok(&auth.cluster, &["client", "list", "--problems"]).await;
    assert_contains(&list, &["stray\\u{1b}[2J", "2 clients"]);
    let (id, _) = list.lines().find_map(|line| line.split_once("  web")).unwrap();
    for client in [id, "web", "127.0.3.7"] {
        let shown = admin_ok(&auth.cluster, &["client", "show", client]).await;
        assert_contains(
            &shown,
            &["did you mean app.yml?", "namespace ID prod", "exists in group payments"],
        );
    }
    let listeners = admin_ok(&auth.cluster, &["config", "listeners", "prod/orders/app.yaml"]).await;
    assert_contains(&listeners, &["does not exist", "did you mean app.yml?"]);
    let error = admin_command(&auth.cluster, &["service", "get", "prod/g/app"]).await;
    assert_contains(&error.expect_failure(), &["exists in group payments"]);

    drop((config, naming, stray));
    // A crashed client keeps its problems until it runs with corrected settings.
    expect_clients(&auth, "nacos", "q=stray", "stray\u{1b}[2J").await;
    wait_until_eq(true, async || {
        let (_, text) = auth.request_as("nacos", "GET", "/quorate/v1/clients?client=web").await;
        text.contains(r#""isConnected":false"#) && text.contains(r#""status":"missing""#)
    })
    .await;
    let mut corrected = open(0, "web").await;
    corrected.listen(&["prod/orders/app.yml"]).await;
    expect_clients(&auth, "nacos", "", "app, stray\u{1b}[2J, web").await;
    auth.cluster.node(2).stop().await;
    assert_contains(
        &admin_ok(&auth.cluster, &["client", "list"]).await,
        &["1 node did not respond"],
    );
    let unused = admin_ok(&auth.cluster, &["config", "list", "--unused", "1s", "--force"]).await;
    assert_contains(&unused, &["1 node did not respond", "the records are incomplete"]);
}

#[tokio::test]
async fn denial_names_resource_until_permission_is_granted() {
    let auth = AuthCluster::start(1).await;
    let (cluster, token) = (&auth.cluster, auth.token("one"));
    let mut shop = SdkConnection::open(&cluster.nodes()[0], "127.0.3.8", "shop", token).await;
    shop.listen(&["prod/orders/app.yml", "prod/orders/other"]).await;
    assert_contains(&shop.register("prod/g/shop").await.text, &["prod:g:shop"]);
    let headers = [("accessToken", token), ("Client-AppName", "legacy")];
    let form = "namespaceId=prod&serviceName=g@@old&ip=127.0.0.1&port=80";
    let response = cluster.client(0).post_form("/nacos/v1/ns/instance", &headers, form).await;
    assert_eq!(response.unwrap().status, 403);

    let resources = ["prod:g:naming/shop", "prod:g:naming/old", "prod:orders:config/other"];
    for command in [&["auth", "denials"][..], &["audit"], &["client", "show", "127.0.0.1"]] {
        assert_contains(&admin_ok(cluster, command).await, &resources);
    }
    expect_clients(&auth, "nacos", "", "legacy denied, shop denied denied").await;
    expect_clients(&auth, "dev", "", "").await;
    admin_ok(cluster, &["role", "grant", "reader", "prod:g:naming/*", "w"]).await;
    expect_clients(&auth, "nacos", "", "shop denied").await;
}

#[tokio::test]
async fn client_is_found_by_any_name_and_by_user() {
    let auth = AuthCluster::start(1).await;
    let names = ["1.2.3.4", "deadbeefdeadbeef", "订单"];
    for name in names {
        let headers = [("accessToken", auth.token("dev")), ("Client-AppName", name)];
        auth.cluster.client(0).get_with(&config_path("dev", "a"), &headers).await.unwrap();
        assert_contains(&admin_ok(&auth.cluster, &["client", "show", name]).await, &[name]);
    }
    expect_clients(&auth, "nacos", "client=dev", &names.join(", ")).await;
}

#[tokio::test]
#[ignore = "faults: waits for the grace periods of logins and pushes"]
async fn stuck_clients_are_reported_after_grace_period() {
    let auth = AuthCluster::start(3).await;
    auth.wait_applied().await;
    let cluster = &auth.cluster;
    for (user, agent, password) in [
        ("nacos", "Java/17", PASSWORD),
        ("dev", "Java/17", PASSWORD),
        ("one", "curl/8", PASSWORD),
        ("one", "Java/17", PASSWORD),
        ("dev", "Go-http-client/1.1", "wrong"),
    ] {
        let path = format!("/nacos/v1/auth/users/login?username={user}&password={password}");
        cluster.client(0).post_with(&path, &[("User-Agent", agent)]).await.unwrap();
    }
    let legacy = [("accessToken", auth.token("dev")), ("User-Agent", "Nacos-Java-Client:v1.4.8")];
    cluster.client(1).get_with(&config_path("dev", "a"), &legacy).await.unwrap();
    let open = async |address: &str, name: &str| {
        let mut connection =
            SdkConnection::open(&cluster.nodes()[2], address, name, auth.token("nacos")).await;
        connection.listen(&["dev/g/a"]).await;
        connection
    };
    let _connections = (open("127.0.3.1", "canary").await, open("127.0.3.2", "stable").await);
    let start = Instant::now();
    let gray = [("accessToken", auth.token("nacos")), ("betaIps", "127.0.3.1")];
    let path = format!("{}&content=new", config_path("dev", "a"));
    assert_eq!(cluster.client(2).post_with(&path, &gray).await.unwrap().text(), "true");

    expect_clients(&auth, "nacos", "q=canary", "canary outdated").await;
    assert!(start.elapsed() > Duration::from_secs(9), "a push in flight was reported");
    let all = "canary outdated, dev loginFailed, one neverConnected, dev, stable";
    expect_clients(&auth, "nacos", "", all).await;
    // The login of `nacos` is not reported, because its connections are on another node.
    expect_clients(&auth, "nacos", "namespace=dev", all).await;
    expect_clients(&auth, "nacos", "namespace=prod", "dev loginFailed, one neverConnected").await;
}

#[tokio::test]
async fn doctor_ignores_only_anonymous_denials_of_curl_and_wget() {
    let auth = AuthCluster::start(1).await;
    let deny = async |data_id: &str, headers: &[(&str, &str)]| {
        let path = config_path("public", data_id);
        assert_eq!(auth.cluster.client(0).get_with(&path, headers).await.unwrap().status, 403);
    };
    // The config exists in another namespace, so its denial is reported as a wrong namespace.
    auth.expect_ok("POST", &format!("{}&content=1", config_path("dev", "moved"))).await;
    deny("moved", &[("User-Agent", "curl/8.5.0")]).await;
    deny("stray", &[("User-Agent", "Wget/1.21.4")]).await;
    assert_contains(&admin_ok(&auth.cluster, &["doctor"]).await, &["No problems found"]);
    let clients = admin_ok(&auth.cluster, &["client", "list", "--json"]).await;
    assert_contains(&clients, &["curl/8.5.0", "wrongNamespace", "Wget/1.21.4", "denied"]);
    assert_contains(&admin_ok(&auth.cluster, &["auth", "denials"]).await, &["stray"]);

    deny("script", &[("User-Agent", "curl/8.5.0"), ("accessToken", auth.token("dev"))]).await;
    deny("program", &[("User-Agent", "python-requests/2.32")]).await;
    let doctor = admin_command(&auth.cluster, &["doctor"]).await;
    assert_eq!(doctor.code, Some(1));
    assert_contains(&doctor.stdout, &["config/script", "config/program"]);
    assert!(!doctor.stdout.contains("config/stray"), "{doctor:?}");
}
