//! The facts in a client's view, and which of them are problems.

use serde_json::{Value, json};

use super::diagnosis::{assert_contains, expect_clients};
use super::fixture::SdkConnection;
use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::harness::{Options, READY_TIMEOUT, wait_until, wait_until_eq};

async fn run(auth: &AuthCluster, line: &str) -> String {
    admin_ok(&auth.cluster, &line.split(' ').collect::<Vec<_>>()).await
}

async fn open(auth: &AuthCluster, node: usize, name: &str, user: &str) -> SdkConnection {
    SdkConnection::open(&auth.cluster.nodes()[node], "127.0.3.1", name, auth.token(user)).await
}

async fn get(auth: &AuthCluster, path: &str) -> Value {
    let (_, text) = auth.request_as("nacos", "GET", &format!("/quorate/v1/{path}")).await;
    serde_json::from_str(&text).unwrap_or_default()
}

async fn publish(auth: &AuthCluster, data_id: &str, content: &str) {
    let path = format!("{}&content={content}", config_path("dev", data_id));
    assert_eq!(auth.request_as("dev", "POST", &path).await.0, 200);
}

async fn expect_end(auth: &AuthCluster, client: &str, kind: &str) {
    let path = format!("clients?client={client}");
    wait_until_eq(json!(kind), async || {
        get(auth, &path).await["clients"][0]["end"]["kind"].clone()
    })
    .await;
}

#[tokio::test]
async fn client_has_one_name_everywhere_and_keeps_it_after_crash() {
    let mut auth = AuthCluster::start(3).await;
    auth.wait_applied().await;
    let mut config = open(&auth, 1, "unknown", "dev").await;
    config.listen(&["dev/g/a"]).await;
    let mut neighbor = open(&auth, 1, "", "nacos").await;
    neighbor.register("dev/g/billing").await;
    let mut naming = open(&auth, 2, "", "dev").await;
    naming.register("dev/g/inventory").await;
    naming.subscribe("dev/g/billing").await;
    for line in
        ["config listeners dev/g/a", "config readers dev/g/a", "service callers dev/g/billing"]
    {
        wait_until(line, READY_TIMEOUT, async || run(&auth, line).await.find("inventory")).await;
    }
    let page = get(&auth, "clients?client=inventory").await;
    let id = page["clients"][0]["id"].as_str().unwrap();
    drop((config, naming));
    expect_end(&auth, id, "connectionLost").await;
    assert_contains(
        &run(&auth, "client show inventory").await,
        &[id, "connection lost at", "dev/g/a"],
    );

    let mut config = open(&auth, 0, "unknown", "dev").await;
    config.listen(&["dev/g/a"]).await;
    expect_clients(&auth, "nacos", "", "billing, dev, inventory").await;
    let mut naming = open(&auth, 0, "", "dev").await;
    naming.register("dev/g/inventory").await;
    naming.instance_request("dev/g/inventory", "deregisterInstance").await;
    expect_end(&auth, id, "deregistered").await;
    naming.register("dev/g/inventory").await;
    let page = get(&auth, "clients?summary=true&sdk=2.5&user=dev").await;
    assert_eq!(page["clients"][0]["end"], Value::Null);
    assert_eq!(page["sdks"], json!({"Java 2.5.1": 1}));
    let sum = &page["applications"][0];
    assert_eq!(
        json!([sum["name"], sum["crashes"], sum["namespaces"]]),
        json!(["inventory", 1, ["dev"]])
    );
    expect_clients(&auth, "nacos", "sdk=5.1", "").await;
    expect_clients(&auth, "one", "", "").await;

    drop((config, naming));
    auth.cluster.node(1).stop().await;
    auth.cluster.node(1).start();
    auth.cluster.wait_ready().await;
    wait_until_eq(json!(0), async || get(&auth, "clients").await["silentNodes"].clone()).await;
    let readers = run(&auth, "config readers dev/g/a").await;
    assert!(
        readers.contains("inventory (inferred)") && !readers.contains("dev (inferred)"),
        "{readers}"
    );
}

#[tokio::test]
async fn intended_states_are_facts_without_problems() {
    let auth = AuthCluster::start(1).await;
    let mut app = open(&auth, 0, "app", "dev").await;
    app.read("dev/g/a").await;
    publish(&auth, "a", "new").await;
    publish(&auth, "app.yml", "[template").await;
    let gray = [("accessToken", auth.token("dev")), ("betaIps", "127.0.3.1")];
    let path = format!("{}&content=gray", config_path("dev", "flags"));
    assert_eq!(auth.cluster.client(0).post_with(&path, &gray).await.unwrap().text(), "true");
    app.listen(&["dev/g/flags", "dev/g/app", "dev/g/app.yml"]).await;
    run(&auth, "service create dev/g/retired").await;
    app.subscribe("dev/g/retired").await;
    run(&auth, "service delete dev/g/retired").await;
    let mut job = open(&auth, 0, "job", "dev").await;
    job.read("dev/g/optional").await;
    job.subscribe("dev/g/nothing").await;
    drop(job);
    expect_end(&auth, "job", "neverRegistered").await;

    let facts =
        ["holds revision", "does not listen", "gray release beta", "routine lookup", "deleted"];
    assert_contains(&run(&auth, "client show app").await, &facts);
    assert_contains(&run(&auth, "config listeners dev/g/flags").await, &["gray release beta"]);
    expect_clients(&auth, "nacos", "", "app, job").await;
    run(&auth, "doctor").await;
}

#[tokio::test]
async fn incidents_behind_missing_items_are_problems() {
    let auth = AuthCluster::start(1).await;
    publish(&auth, "db.yml", "a:+1").await;
    let mut app = open(&auth, 0, "app", "dev").await;
    app.listen(&["dev/g/a", "dev/g/db.yml"]).await;
    auth.request_as("dev", "DELETE", &config_path("dev", "a")).await;
    publish(&auth, "db.yml", "a:+[").await;
    app.read("dev/g/db.yml").await;
    let mut dubbo = open(&auth, 0, "dubbo", "dev").await;
    dubbo.register("dev/g/providers:a.Pay:1.0.0:").await;
    for name in ["a.Pay:2.0.0:", "a.Pay:1.0.0", "a.Other:1.0.0:"] {
        dubbo.subscribe(&format!("dev/g/providers:{name}")).await;
    }
    let mut empty = open(&auth, 0, "empty", "dev").await;
    empty.listen(&["dev/g/orders-service.yml"]).await;
    let mut failed = open(&auth, 0, "failed", "dev").await;
    failed.read("dev/g/db.yml").await;
    failed.read("dev/orders/app.yml").await;
    drop(failed);
    app.register("dev/g/app").await;
    for clusters in ["SH", "DEFAULT"] {
        let query =
            format!("namespaceId=dev&serviceName=g@@app&clusters={clusters}&app={clusters}");
        auth.request_as("dev", "GET", &format!("/nacos/v1/ns/instance/list?{query}")).await;
    }
    let others = "SH emptyCluster, app deleted unparsable, dubbo missing, empty missing";
    expect_clients(&auth, "nacos", "problems=true", &format!("{others}, failed missing")).await;
    expect_clients(&auth, "dev", "problems=true", others).await;
    assert_contains(
        &run(&auth, "client show app").await,
        &["deleted by dev", "quorate config revert dev/g/a"],
    );
    let problems = get(&auth, "problems").await.to_string();
    assert_contains(&problems, &["client_deleted", "client_empty_cluster", "client_unparsable"]);

    drop(app);
    let mut restarted = open(&auth, 0, "app", "dev").await;
    restarted.listen(&["dev/g/a", "dev/g/db.yml"]).await;
    expect_clients(&auth, "nacos", "client=app", "app").await;
}

#[tokio::test]
async fn denial_in_wrong_namespace_suggests_its_id() {
    let auth = AuthCluster::start(1).await;
    run(&auth, "namespace create dev --name Development").await;
    let mut named = open(&auth, 0, "named", "dev").await;
    named.listen(&["Development/g/a", "Development/g/a.yml"]).await;
    let mut unset = open(&auth, 0, "unset", "dev").await;
    unset.listen(&["public/g/a", "public/g/a.yml"]).await;
    expect_clients(&auth, "nacos", "namespace=dev", "named wrongNamespace, unset wrongNamespace")
        .await;
    let shown = run(&auth, "client show 127.0.3.1").await;
    assert!(shown.contains("namespace ID dev") && !shown.contains("role grant"), "{shown}");
    expect_clients(&auth, "dev", "", "named wrongNamespace").await;
    expect_clients(&auth, "one", "", "").await;
    run(&auth, "namespace create Development --name Other").await;
    expect_clients(&auth, "dev", "", "").await;
}

#[tokio::test]
async fn rate_limited_client_is_reported_with_setting() {
    for setting in ["max-requests-per-user", "max-requests-per-address"] {
        let auth =
            AuthCluster::start_with(1, Options::default().with(&format!("--{setting}"), "50"))
                .await;
        let path = config_path("dev", "a");
        let read = async |name: &str| {
            let headers = [("accessToken", auth.token("dev")), ("Client-AppName", name)];
            auth.cluster.client(0).get_with(&path, &headers).await.unwrap().status
        };
        assert_eq!([read("quiet").await, read("gateway").await], [200; 2]);
        let burst = async { while read("gateway").await != 429 {} };
        tokio::time::timeout(READY_TIMEOUT, burst).await.unwrap();
        let expected = json!([1, "gateway", "dev", setting.replace('-', "_")]);
        wait_until_eq(expected, async || {
            let page = get(&auth, "clients?problems=true&user=dev").await;
            let row = &page["clients"][0];
            json!([page["total"], row["application"], row["user"], row["findings"][0]["setting"]])
        })
        .await;
    }
}

#[tokio::test]
async fn http_instance_ends_by_deregistration_or_expiry() {
    let auth = AuthCluster::start(1).await;
    let path = "/nacos/v1/ns/instance?namespaceId=dev&ip=127.0.3.2&port=80&serviceName=g@@";
    let timeouts = "preserved.heart.beat.interval%3D100,preserved.heart.beat.timeout%3D500";
    for (method, rest) in
        [("POST", "clean"), ("DELETE", "clean"), ("POST", &format!("lost&metadata={timeouts}"))]
    {
        assert_eq!(auth.request_as("dev", method, &format!("{path}{rest}")).await.0, 200);
    }
    expect_end(&auth, "clean", "deregistered").await;
    expect_end(&auth, "lost", "connectionLost").await;
}
