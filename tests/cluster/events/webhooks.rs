//! Webhook delivery, signatures and administration.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::get;
use crate::auth::fixture::{admin_command, admin_ok};
use crate::harness::{
    Client, Cluster, Key, Options, READY_TIMEOUT, ReceivedEvent, ReceiverMode, WebhookReceiver,
    assert_holds, deliver_through_faults, wait_until, wait_until_eq,
};
use crate::raft::cluster_secret::secret_file;
use crate::storage::backup::{backup, restore};

pub(crate) fn is_signed_with(request: &ReceivedEvent, secret: &str) -> bool {
    let key = STANDARD.decode(secret.strip_prefix("whsec_").unwrap()).unwrap();
    let ReceivedEvent { headers, body, .. } = request;
    let message = format!("{}.{}.{body}", headers["webhook-id"], headers["webhook-timestamp"]);
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), message.as_bytes());
    let expected = format!("v1,{}", STANDARD.encode(tag));
    headers["webhook-signature"].split(' ').any(|signature| signature == expected)
}

async fn wait_for_state(client: &Client, state: &str) {
    wait_until_eq(json!(state), async || get(client, "webhooks/hook").await["state"].clone()).await;
}

async fn publish(cluster: &Cluster, data_id: &str) -> u64 {
    cluster.client(0).publish(&Key::new(data_id), "x").await.acknowledged()
}

/// The interoperability suite runs this with 1,000 changes and two kills.
#[tokio::test]
async fn webhook_gets_every_event_in_order_despite_leader_kill_and_outage() {
    let deliveries = deliver_through_faults(60, 1).await;
    assert!(deliveries.requests.iter().all(|it| is_signed_with(it, &deliveries.secret)));
}

#[tokio::test]
async fn webhook_supports_filters_rotation_skip_and_resume() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let receiver = WebhookReceiver::start().await;
    let secret = receiver.subscribe(cluster.client(0), "hook").await;
    check_filter_and_rotation(&cluster, &receiver, &secret).await;
    check_skip_and_lag(&cluster, &receiver).await;
    check_gone_disables(&cluster, &receiver).await;
    check_skipped_failure_is_reported(&cluster, &receiver).await;
    check_invalid_requests(cluster.client(0)).await;

    // Saving the cursor is a write, which must not cause another.
    let client = cluster.client(0);
    let last = publish(&cluster, "app-last").await;
    wait_until("the saved cursor", READY_TIMEOUT, async || {
        let cursor = get(client, "webhooks/hook").await["cursor"].clone();
        cursor.as_str()?.ends_with(&format!(":{last}")).then_some(())
    })
    .await;
    let revision = client.state().await.unwrap().revision;
    let is_idle = async || client.state().await.unwrap().revision == revision;
    assert_holds("an idle webhook writes nothing", Duration::from_millis(2500), is_idle).await;

    let error = admin_command(&cluster, &["endpoint", "rm", "hook"]).await.expect_failure();
    assert!(error.contains("is used by webhook \"hook\""), "{error}");
    admin_ok(&cluster, &["webhook", "rm", "hook"]).await;
    admin_ok(&cluster, &["endpoint", "rm", "hook"]).await;
    wait_until_eq(false, async || client.metric(LAG_METRIC).await.is_ok()).await;
    let audit = admin_ok(&cluster, &["audit"]).await;
    assert!(
        audit.lines().any(|it| it.contains("webhook skip") && it.contains("webhook hook")),
        "{audit}"
    );
}

async fn check_filter_and_rotation(cluster: &Cluster, receiver: &WebhookReceiver, secret: &str) {
    let set = ["webhook", "set", "hook", "--endpoint", "hook", "--data-id", "app*"];
    assert_eq!(admin_ok(cluster, &set).await, "saved webhook hook\n");
    publish(cluster, "other").await;
    let first = receiver.wait_accepted(publish(cluster, "app").await).await;
    let change =
        json!({"namespace": "public", "group": "G", "dataId": "app", "operation": "create"});
    assert_eq!((receiver.requests().len(), &first.event()["changes"]), (1, &json!([change])));

    let rotated = admin_ok(cluster, &["webhook", "rotate", "hook"]).await;
    let rotated = rotated.split_whitespace().last().unwrap();
    let second = receiver.wait_accepted(publish(cluster, "app").await).await;
    assert!(is_signed_with(&first, secret) && !is_signed_with(&first, rotated));
    assert!(is_signed_with(&second, secret) && is_signed_with(&second, rotated));

    admin_ok(cluster, &["webhook", "test", "hook"]).await;
    let test = receiver.wait_for(|it| it.event()["type"] == "webhook.test").await;
    assert!(is_signed_with(&test, rotated));
}

const LAG_METRIC: &str = "quorate_webhook_lag_seconds{webhook=\"hook\"}";

async fn check_skip_and_lag(cluster: &Cluster, receiver: &WebhookReceiver) {
    let client = cluster.client(0);
    receiver.set_mode(ReceiverMode::Status(500));
    let (skipped, next) = (publish(cluster, "app-1").await, publish(cluster, "app-2").await);
    wait_for_state(client, "failing").await;
    wait_until("lag", READY_TIMEOUT, async || {
        client.metric(LAG_METRIC).await.ok().filter(|it| *it > 0.0)
    })
    .await;
    let list = admin_ok(cluster, &["webhook", "ls"]).await;
    assert!(list.contains("failing") && list.contains("responded with status 500"), "{list}");
    assert!(receiver.requests().iter().all(|it| it.revision() != next), "delivery is ordered");
    admin_ok(cluster, &["webhook", "skip", "hook"]).await;
    receiver.wait_for(|it| it.revision() == next).await;
    receiver.set_mode(ReceiverMode::Status(204));
    receiver.wait_accepted(next).await;
    assert!(!receiver.requests().iter().any(|it| it.is_accepted && it.revision() == skipped));
    wait_for_state(client, "active").await;
    let error = admin_command(cluster, &["webhook", "skip", "hook"]).await.expect_failure();
    assert!(error.contains("no undelivered event"), "{error}");
}

async fn check_gone_disables(cluster: &Cluster, receiver: &WebhookReceiver) {
    receiver.set_mode(ReceiverMode::Status(410));
    let pending = publish(cluster, "app-3").await;
    wait_for_state(cluster.client(0), "disabled").await;
    receiver.set_mode(ReceiverMode::Status(200));
    let count = receiver.requests().len();
    let is_silent = async || receiver.requests().len() == count;
    assert_holds("a disabled webhook is not called", Duration::from_secs(3), is_silent).await;
    admin_ok(cluster, &["webhook", "resume", "hook"]).await;
    receiver.wait_accepted(pending).await;
}

async fn check_skipped_failure_is_reported(cluster: &Cluster, receiver: &WebhookReceiver) {
    let client = cluster.client(0);
    receiver.set_mode(ReceiverMode::Status(503));
    publish(cluster, "app-4").await;
    wait_for_state(client, "failing").await;
    admin_ok(cluster, &["webhook", "skip", "hook", "--all"]).await;
    let last_error = async || get(client, "webhooks/hook").await["lastError"].clone();
    assert_eq!(last_error().await, "the receiver responded with status 503");
    receiver.set_mode(ReceiverMode::Status(200));
    publish(cluster, "app-5").await;
    wait_until_eq(Value::Null, last_error).await;
}

#[tokio::test]
async fn webhook_reports_that_no_namespace_matches() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    let receiver = WebhookReceiver::start().await;
    receiver.subscribe(client, "hook").await;
    let is_idle = async || get(client, "webhooks/hook").await["hasNoNamespace"].clone();
    assert_eq!(is_idle().await, false);
    let url = receiver.url();
    for (pattern, write) in [
        ("billing", "cs/configs?dataId=a&group=G&tenant=billing&content=x"),
        ("shop-*", "ns/instance?namespaceId=shop-1&serviceName=a&ip=127.0.0.1&port=80"),
    ] {
        admin_ok(&cluster, &["endpoint", "set", "hook", &url, "--namespaces", pattern]).await;
        assert_eq!(is_idle().await, true, "{pattern}");
        assert_eq!(client.call("POST", &format!("/nacos/v1/{write}")).await.unwrap().status, 200);
        wait_until_eq(json!(false), async || is_idle().await).await;
    }
    let set = ["webhook", "set", "hook", "--endpoint", "hook", "--namespace", "billing"];
    let error = admin_command(&cluster, &set).await.expect_failure();
    assert!(error.contains("would receive no events"), "{error}");
}

async fn check_invalid_requests(client: &Client) {
    let before =
        (get(client, "endpoints").await, get(client, "webhooks/hook").await["types"].clone());
    let url = "http://127.0.0.1:1/";
    for (path, body, status, named) in [
        ("endpoints/e", json!({"url": url}), 400, "`namespaces`"),
        ("endpoints/e", json!({"url": "ftp://127.0.0.1/", "namespaces": "*"}), 400, "url"),
        ("endpoints/e", json!({"url": url, "namespaces": "*", "token": "x"}), 400, "`token`"),
        (
            "endpoints/e",
            json!({"url": url, "namespaces": "*", "authorization": "a\nb"}),
            400,
            "authorization",
        ),
        (
            "endpoints/hook",
            json!({"url": url, "namespaces": "*", "keepAuthorization": true}),
            400,
            "keepAuthorization",
        ),
        ("endpoints/e", json!({"url": url, "namespaces": "a,b"}), 400, "namespaces"),
        ("webhooks/hook", json!({"endpoint": "hook", "namespace": "a,b"}), 400, "namespace"),
        ("endpoints/-e", json!({"url": url, "namespaces": "*"}), 400, "name"),
        ("webhooks/hook", json!({"endpoint": "none"}), 404, "endpoint \"none\""),
        ("webhooks/hook", json!({"endpoint": "hook", "types": ["config"]}), 400, "types"),
        ("webhooks/hook", json!({"endpoint": "hook", "secret": "short"}), 400, "secret"),
    ] {
        let response = client.put_json(&format!("/quorate/v1/{path}"), &body.to_string()).await;
        let response = response.unwrap();
        let error: Value = serde_json::from_slice(&response.body).unwrap();
        let is_named = error["error"].as_str().is_some_and(|text| text.contains(named));
        assert!(response.status == status && is_named, "{body}: {response:?}");
    }
    let after =
        (get(client, "endpoints").await, get(client, "webhooks/hook").await["types"].clone());
    assert_eq!(after, before);
    for number in 1..=50 {
        let body = json!({"url": url, "namespaces": "*"}).to_string();
        let response = client.put_json(&format!("/quorate/v1/endpoints/e{number}"), &body).await;
        assert_eq!(response.unwrap().status, if number < 50 { 200 } else { 409 }, "{number}");
    }
}

#[tokio::test]
async fn webhook_survives_secret_rotation_and_is_suspended_after_restore() {
    let home = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| secret_file(&home, name));
    let options = Options::default().with("--cluster-secret-file", old.clone());
    let mut cluster = Cluster::start_standalone(&options).await;
    let receiver = WebhookReceiver::start().await;
    let secret = receiver.subscribe(cluster.client(0), "hook").await;
    let endpoint = json!({"url": receiver.url(), "namespaces": "*", "authorization": "Bearer t",
        "headers": {"X-Scope-OrgID": "prod"}});
    let path = "/quorate/v1/endpoints/hook";
    assert_eq!(cluster.client(0).put_json(path, &endpoint.to_string()).await.unwrap().status, 200);

    let mut restart = async |other: &str| {
        cluster.node(0).stop().await;
        cluster.node(0).set_flag("--cluster-secret-file", &new);
        cluster.node(0).set_flag("--other-cluster-secret-file", other);
        cluster.node(0).start();
        cluster.wait_ready().await;
        if other == old {
            let line = "secrets encrypted with the new cluster secret";
            wait_until_eq(true, async || cluster.nodes()[0].log().contains(line)).await;
        }
        get(cluster.client(0), "endpoints/hook").await["isSecretUnreadable"].clone()
    };
    let unrelated = secret_file(&home, "unrelated");
    assert_eq!(restart(&unrelated).await, true);
    assert_eq!(restart(&old).await, false);
    assert_eq!(restart(&unrelated).await, false);
    let request = receiver.wait_accepted(publish(&cluster, "rotated").await).await;
    assert!(is_signed_with(&request, &secret) && request.headers["authorization"] == "Bearer t");
    assert_eq!(request.headers["x-scope-orgid"], "prod");

    let file = home.path().join("backup");
    backup(&cluster, 0, &file).await.expect_success();
    cluster.node(0).stop().await;
    let mut restored =
        cluster.prepare_second(&Options::default().with("--cluster-secret-file", new));
    restore(&file, &restored.nodes()[0].data_dir()).await.expect_success();
    let count = receiver.requests().len();
    restored.start_all();
    restored.wait_ready().await;
    let revision = publish(&restored, "restored").await;
    wait_for_state(restored.client(0), "suspended").await;
    let is_silent = async || receiver.requests().len() == count;
    assert_holds("a restored cluster calls no webhook", Duration::from_secs(3), is_silent).await;
    let foreign = format!("/quorate/v1/watch?after={}", request.headers["webhook-id"]);
    assert_eq!(restored.client(0).get_path(&foreign).await.unwrap().status, 410);
    admin_ok(&restored, &["webhook", "resume", "hook"]).await;
    assert!(is_signed_with(&receiver.wait_accepted(revision).await, &secret));
}
