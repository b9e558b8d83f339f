//! Extra headers and masked URLs of endpoints, and `Retry-After`.

use std::time::{Duration, SystemTime};

use serde_json::json;

use super::operator::{Operator, assert_contains};
use crate::harness::{Cluster, Key, Options, ReceiverMode, WebhookReceiver};

#[tokio::test]
async fn endpoint_sends_hidden_headers_and_keeps_token_behind_masked_url() {
    let (operator, receiver) = (Operator::start().await, WebhookReceiver::start().await);
    let set = async |query: &str, flags: &str| {
        let line = format!("endpoint set hook {}?{query} --namespaces *{flags}", receiver.url());
        operator.run(&line, "X-Api-Key: private-key\n").await
    };
    let send = async || {
        operator.ok("webhook test hook").await;
        receiver.requests().pop().unwrap()
    };
    let flags = " --header X-Scope-OrgID:private-tenant --headers-file -";
    set("token=private-token", flags).await.expect_success();
    operator.ok("webhook set hook --endpoint hook").await;
    let list = operator.ok("endpoint ls").await;
    assert_contains(&list, &["/hook?token=***", "x-api-key,x-scope-orgid"]);

    set("token=***", " --keep-headers").await.expect_success();
    for (query, flags, expected) in [
        ("token=***&a=1", " --force", "hidden token"),
        ("token=other", " --keep-headers", "cannot use --keep-headers, because the URL"),
        ("token=***", " --header Host:a --force", "reserved"),
        ("token=***", " --header private-key", "Name: value"),
    ] {
        let error = set(query, flags).await.expect_failure();
        assert!(error.contains(expected) && !error.contains("private-"), "{error}");
    }
    let request = send().await;
    assert_eq!(request.uri, "/hook?token=private-token");
    assert_eq!(request.headers["x-scope-orgid"], "private-tenant");
    assert_eq!(request.headers["x-api-key"], "private-key");
    operator.assert_hidden(&["private-token", "private-tenant", "private-key"]).await;

    set("token=***", " --header X-Api-Key:密钥 --force").await.expect_success();
    assert_eq!(send().await.headers["x-api-key"], "密钥", "a value can be any UTF-8 text");

    set("token=***", " --force").await.expect_success();
    assert_eq!(operator.get("endpoints/hook").await["headerNames"], json!([]));
    assert!(!send().await.headers.contains_key("x-api-key"));
}

#[tokio::test]
async fn endpoint_set_removes_stored_headers_only_with_force() {
    let (operator, receiver) = (Operator::start().await, WebhookReceiver::start().await);
    let set = async |flags: &str| {
        let line = format!("endpoint set hook {} --namespaces *{flags}", receiver.url());
        operator.run(&line, "Bearer token\n").await
    };
    set(" --authorization-file - --header X-A:1 --header X-B:1").await.expect_success();
    let stored = operator.get("endpoints/hook").await;
    for (flags, lost, advice) in [
        ("", "(x-a, x-b, authorization)", "pass --keep-headers --keep-authorization if"),
        (" --authorization-file -", "(x-a, x-b)", "pass --keep-headers if"),
        (" --keep-headers", "(authorization)", "pass --keep-authorization if"),
        (" --keep-authorization --header X-A:2", "(x-b)", "supply them again, or pass --force"),
        (" --header X-A:2", "(x-b, authorization)", "pass --keep-authorization if"),
    ] {
        assert_contains(&set(flags).await.expect_failure(), &[lost, advice, "--force"]);
    }
    let moved = format!("endpoint set hook {}/v2 --namespaces *", receiver.url());
    let output = operator.run(&format!("{moved} --keep-authorization --force"), "").await;
    assert_contains(&output.expect_failure(), &["cannot use --keep-authorization, because"]);
    for flags in [
        " --keep-authorization --keep-headers",
        " --authorization-file - --header x-a:2 --header X-B:2",
    ] {
        set(flags).await.expect_success();
        assert_eq!(operator.get("endpoints/hook").await, stored);
    }
    for flags in [" --force", ""] {
        set(flags).await.expect_success();
        assert_eq!(operator.get("endpoints/hook").await["hasAuthorization"], false);
    }
}

#[tokio::test]
async fn webhook_waits_for_retry_after() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let receiver = WebhookReceiver::start().await;
    receiver.subscribe(cluster.client(0), "hook").await;
    for is_date in [false, true] {
        // Without the header, the first retry follows after one second.
        let earliest = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() + 5;
        let date = chrono::DateTime::from_timestamp(earliest.cast_signed(), 0).unwrap();
        let date = date.format("%a, %d %b %Y %H:%M:%S GMT").to_string();
        let retry_after = Some(if is_date { date } else { "5".to_owned() });
        receiver.set_mode(ReceiverMode::Reply { status: 429, body: String::new(), retry_after });
        let key = Key::new(format!("key-{is_date}"));
        let revision = cluster.client(0).publish(&key, "x").await.acknowledged();
        receiver.wait_for(|it| it.revision() == revision).await;
        receiver.set_mode(ReceiverMode::Status(200));
        receiver.wait_accepted(revision).await;
        // The margin is for the node's rounding to milliseconds.
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap() + Duration::from_millis(100);
        assert!(now.as_secs() >= earliest, "retried at {now:?}, before {earliest}");
    }
}
