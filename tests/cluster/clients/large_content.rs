//! A gRPC client has large content only once it listens with its MD5.

use quorate_core::content::Md5;
use serde_json::{Value, json};

use super::fixture::SdkConnection;
use super::revocation::{get, publish_status};
use crate::auth::fixture::{AuthCluster, admin_ok};
use crate::harness::{Key, Options, READY_TIMEOUT, StagedChange, wait_until_eq, within};

/// The fixture publishes `x` as its content.
const CONFIG: &str = "dev/g/a";

/// Returns content that exceeds 1 MiB only with its JSON escapes.
fn large() -> String {
    "\"".repeat(530_000)
}

async fn connect(auth: &AuthCluster) -> SdkConnection {
    SdkConnection::open(&auth.cluster.nodes()[0], "127.0.5.1", "orders", auth.token("dev")).await
}

/// Publishes and waits for the only listener. Returns whether it was reached.
async fn publish(auth: &AuthCluster, content: &str, wait_ms: u32) -> bool {
    let path = format!(
        "/nacos/v1/cs/configs?tenant=dev&group=g&dataId=a&wait-for-listeners=all\
         &wait-timeout-ms={wait_ms}"
    );
    let headers =
        [("accessToken", auth.token("dev")), ("Content-Type", "application/x-www-form-urlencoded")];
    let body = format!("content={content}").into();
    let response = auth.cluster.client(0).send_bytes("POST", &path, &headers, body).await.unwrap();
    assert_eq!(response.header("Quorate-Listeners"), Some("1"), "{response:?}");
    response.header("Quorate-Listeners-Reached") == Some("1")
}

async fn held_item(auth: &AuthCluster) -> Value {
    get(auth, "clients?client=orders").await["clients"][0]["items"][0].take()
}

/// Checks that all lists agree on whether the client has the current content.
async fn assert_current(auth: &AuthCluster, expected: bool) {
    let listeners = get(auth, "configs/clients?namespace=dev&group=g&dataId=a").await;
    assert_eq!(listeners["current"], u8::from(expected), "{listeners}");
    let at_address = get(auth, "listeners?address=127.0.5.1").await;
    assert_eq!(at_address["listeners"][0]["isCurrent"], expected, "{at_address}");
    let item = held_item(auth).await;
    assert_eq!(item["status"] == "ok", expected, "{item}");
    assert_eq!(item["revision"] == item["currentRevision"], expected, "{item}");
}

#[tokio::test]
async fn large_content_counts_only_after_listen_with_its_md5() {
    let mut auth = AuthCluster::start(1).await;
    let mut app = connect(&auth).await;
    app.listen(&[CONFIG]).await;
    let old_revision = held_item(&auth).await["revision"].take();
    let content = large();
    let (is_reached, ()) = tokio::join!(publish(&auth, &content, 400), app.acknowledge_change());
    assert!(!is_reached);
    for _ in 0..2 {
        app.listen_with(CONFIG, Md5::compute(b"x")).await;
        app.read(CONFIG).await;
        assert_current(&auth, false).await;
        assert_eq!(held_item(&auth).await["revision"], old_revision);
    }

    auth.cluster.kill_all();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    let mut app = connect(&auth).await;
    app.read(CONFIG).await;
    app.listen_with(CONFIG, Md5::compute(b"x")).await;
    assert_current(&auth, false).await;
    app.listen(&[CONFIG]).await;
    assert_current(&auth, true).await;
    app.read(CONFIG).await;
    assert_current(&auth, true).await;
}

#[tokio::test]
async fn smaller_content_counts_without_another_listen() {
    let auth = AuthCluster::start(1).await;
    let mut app = connect(&auth).await;
    app.listen(&[CONFIG]).await;
    let content = "a".repeat(large().len());
    assert!(tokio::join!(publish(&auth, &content, 20_000), app.acknowledge_change()).0);
    app.read(CONFIG).await;
    assert_current(&auth, true).await;
}

#[tokio::test]
async fn python_client_is_asked_to_listen_again() {
    let auth = AuthCluster::start(1).await;
    let node = &auth.cluster.nodes()[0];
    let sdk = "Nacos-Python-Client:v3.2.0";
    let mut app = SdkConnection::open_as(sdk, node, "127.0.5.1", "orders", auth.token("dev")).await;
    app.listen(&[CONFIG]).await;
    let content = large();
    let follow = within("the notifications", READY_TIMEOUT, async {
        app.acknowledge_change().await;
        app.listen_with(CONFIG, Md5::compute(b"x")).await;
        app.read(CONFIG).await;
        // The SDK drops a notification that arrives during its read.
        app.acknowledge_change().await;
        app.acknowledge_change().await;
        app.listen_with(CONFIG, Md5::compute(content.as_bytes())).await;
    });
    assert!(tokio::join!(publish(&auth, &content, 20_000), follow).0);
    assert_current(&auth, true).await;
}

#[tokio::test]
async fn client_that_ends_before_listening_again_keeps_its_read() {
    let auth = AuthCluster::start(1).await;
    let mut app = connect(&auth).await;
    app.listen(&[CONFIG]).await;
    publish(&auth, &large(), 1).await;
    app.read(CONFIG).await;
    let revision = held_item(&auth).await["currentRevision"].take();
    drop(app);
    wait_until_eq(revision, async || held_item(&auth).await["revision"].take()).await;
}

#[tokio::test]
#[ignore = "long-faults: waits for the samples of a rollout"]
async fn delivery_gate_waits_for_listen_with_new_md5() {
    const SHARED: &str = "public/G/shared";
    let options = Options::default().with("--rollout-check-interval", "250ms");
    let auth = AuthCluster::start_with(1, options).await;
    let cluster = &auth.cluster;
    publish_status(cluster).await;
    cluster.wait_for_feature_level().await;
    admin_ok(cluster, &["role", "grant", "anonymous", "public:*:*", "rw"]).await;
    let key = Key::new("shared");
    cluster.client(0).publish(&key, "x").await.acknowledged();
    let mut apps = Vec::new();
    for address in ["127.0.5.1", "127.0.5.2"] {
        let mut app = SdkConnection::open(&cluster.nodes()[0], address, "orders", "").await;
        app.listen(&[SHARED]).await;
        apps.push(app);
    }
    let strategy = json!({"steps": [{"percent": 100, "bake": "2s"}]});
    let rollout = StagedChange::start(cluster.client(0), &key, &large(), &strategy).await;
    for app in &mut apps {
        app.acknowledge_change().await;
        app.read(SHARED).await;
    }
    apps[0].listen(&[SHARED]).await;
    let waiting = rollout.wait(READY_TIMEOUT, |it| it["clients"]["updated"] == 1).await;
    assert!(waiting["bakeEnds"].is_null(), "{waiting}");
    apps[1].listen(&[SHARED]).await;
    rollout.wait_for_state("completed", READY_TIMEOUT).await;
}
