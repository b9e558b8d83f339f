//! Distributed locks on three nodes: the gRPC API of the Java SDK, and the HTTP API with owners and
//! fencing tokens.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::config::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{Cluster, GrpcClient, within};

async fn grpc_lock_request(
    client: &mut GrpcClient,
    operation: &str,
    key: &str,
    millis: i64,
) -> Value {
    let body = json!({"lockInstance": {"key": key, "expiredTime": millis, "lockType": "NACOS_LOCK"},
        "lockOperationEnum": operation, "module": "lock"});
    let response = client.request("LockOperationRequest", &body).await.unwrap();
    assert_eq!(response.kind, "LockOperationResponse", "{response:?}");
    assert!(response.is_success(), "{response:?}");
    response.body["result"].clone()
}

/// Sends a gRPC lock request with an owner ID, as the Java SDK does since 3.3, and returns the
/// response body.
async fn owned_lock_request(
    client: &mut GrpcClient,
    operation: &str,
    kind: &str,
    owner: &str,
    wait: i64,
) -> Value {
    let body = json!({"lockInstance": {"key": "o", "expiredTime": -1, "lockType": kind, "owner": owner,
        "waitTime": wait, "waiterRetry": false}, "lockOperationEnum": operation, "module": "lock"});
    let response = client.request("LockOperationRequest", &body).await.unwrap();
    assert!(response.is_success(), "{response:?}");
    response.body
}

#[tokio::test]
async fn owned_lock_is_reentrant_and_notifies_waiter() {
    const REENTRANT: &str = "REENTRANT";
    let cluster = Cluster::start(3).await;
    let mut first = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let mut second = GrpcClient::set_up(cluster.nodes()[1].grpc()).await.unwrap();
    for count in 1..=2 {
        let acquired = owned_lock_request(&mut first, "ACQUIRE", REENTRANT, "a", -1).await;
        assert_eq!(
            (&acquired["result"], &acquired["lockResult"]["reentrantCount"]),
            (&json!(true), &json!(count))
        );
    }
    let rejected = owned_lock_request(&mut second, "ACQUIRE", REENTRANT, "b", -1).await;
    assert_eq!(
        (&rejected["result"], &rejected["lockResult"]["waitPosition"]),
        (&json!(false), &json!(-1))
    );
    let waiting = owned_lock_request(&mut second, "ACQUIRE", REENTRANT, "b", 60_000).await;
    assert_eq!(
        (&waiting["result"], &waiting["lockResult"]["waitPosition"]),
        (&json!(false), &json!(0))
    );
    assert_eq!(
        owned_lock_request(&mut second, "RENEW", REENTRANT, "b", -1).await["result"],
        false,
        "another owner holds the lock"
    );
    assert_eq!(
        owned_lock_request(&mut second, "RELEASE", REENTRANT, "b", -1).await["result"],
        false
    );
    assert_eq!(owned_lock_request(&mut first, "RENEW", REENTRANT, "a", -1).await["result"], true);
    // The owner ID identifies the holder, so a client that has reconnected to another node can
    // release its lock there.
    let left = owned_lock_request(&mut second, "RELEASE", REENTRANT, "a", -1).await;
    assert_eq!((&left["result"], &left["lockResult"]["reentrantCount"]), (&json!(true), &json!(1)));
    assert_eq!(
        owned_lock_request(&mut first, "RELEASE", REENTRANT, "a", -1).await["lockResult"]["reentrantCount"],
        0
    );
    let push = within(
        "a lock availability notification",
        NOTIFY_TIMEOUT,
        second.next_push("LockNotificationRequest"),
    );
    let push = push.await.expect("a push").body;
    assert_eq!((&push["lockKey"], &push["owner"]), (&json!("o"), &json!("b")), "{push}");
    assert_eq!(push["notificationType"], "AVAILABLE");
    assert_eq!(
        owned_lock_request(&mut second, "ACQUIRE", REENTRANT, "b", 60_000).await["result"],
        true
    );
    // A lock of another type with the same name is a separate lock. This one is not reentrant.
    let once = "NON_REENTRANT";
    assert_eq!(owned_lock_request(&mut first, "ACQUIRE", once, "a", -1).await["result"], true);
    assert_eq!(owned_lock_request(&mut first, "ACQUIRE", once, "a", -1).await["result"], false);
    assert_eq!(
        owned_lock_request(&mut first, "CANCEL_WAIT", once, "a", -1).await["result"],
        false,
        "there is no waiter"
    );
}

/// Sends a lock request over HTTP, and returns the status and body.
async fn http_lock_request(
    cluster: &Cluster,
    node: usize,
    operation: &str,
    body: &Value,
) -> (u16, Value) {
    let path = format!("/quorate/v1/locks/{operation}");
    let response = cluster.client(node).post_json(&path, &body.to_string()).await.unwrap();
    (response.status, serde_json::from_str(response.text()).expect("JSON"))
}

#[tokio::test]
async fn lock_is_exclusive_across_nodes() {
    let cluster = Cluster::start(3).await;
    let mut first = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let mut second = GrpcClient::set_up(cluster.nodes()[1].grpc()).await.unwrap();
    assert_eq!(
        grpc_lock_request(&mut second, "RELEASE", "k", 0).await,
        false,
        "the lock is not held"
    );
    assert_eq!(grpc_lock_request(&mut first, "ACQUIRE", "k", -1).await, true);
    assert_eq!(
        grpc_lock_request(&mut first, "ACQUIRE", "k", -1).await,
        false,
        "it is not re-entrant"
    );
    assert_eq!(grpc_lock_request(&mut second, "ACQUIRE", "k", 1000).await, false);
    assert_eq!(
        grpc_lock_request(&mut second, "RELEASE", "k", 0).await,
        true,
        "any client may release it"
    );
    let acquired = Instant::now();
    assert_eq!(grpc_lock_request(&mut second, "ACQUIRE", "k", 300).await, true);
    while grpc_lock_request(&mut first, "ACQUIRE", "k", 0).await == false {
        assert!(acquired.elapsed() < NOTIFY_TIMEOUT, "it never expires");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(acquired.elapsed() >= Duration::from_millis(250), "{:?}", acquired.elapsed());
    assert_eq!(
        grpc_lock_request(&mut second, "RELEASE", "k", 0).await,
        true,
        "an expired lock can still be released"
    );
    assert_eq!(grpc_lock_request(&mut second, "RELEASE", "k", 0).await, false);
    let body = json!({"lockInstance": {"key": "k", "expiredTime": 1, "lockType": "X"},
        "lockOperationEnum": "ACQUIRE"});
    let response = first.request("LockOperationRequest", &body).await.unwrap();
    let want = r#"{"resultCode":500,"errorCode":0,"message":"lockType: X is not exist.","result":false,"success":false}"#;
    assert_eq!((response.kind.as_str(), response.text.as_str()), ("LockOperationResponse", want));
}

#[tokio::test]
async fn lock_renew_and_release_require_token() {
    let cluster = Cluster::start(3).await;
    let mine = json!({"name": "job", "owner": "me", "ttlMs": 60_000});
    let (status, first) = http_lock_request(&cluster, 0, "acquire", &mine).await;
    let token = first["token"].as_u64().expect("a token");
    assert_eq!(status, 200, "{first}");
    let other_owner = json!({"name": "job", "owner": "other", "ttlMs": 60_000});
    let (status, response) = http_lock_request(&cluster, 1, "acquire", &other_owner).await;
    assert_eq!((status, &response["owner"]), (409, &json!("me")), "{response}");
    let mut java = GrpcClient::set_up(cluster.nodes()[1].grpc()).await.unwrap();
    assert_eq!(
        grpc_lock_request(&mut java, "ACQUIRE", "job", 1).await,
        false,
        "gRPC and HTTP share the same locks"
    );
    let with = |token: u64| json!({"name": "job", "token": token, "ttlMs": 60_000});
    assert_eq!(http_lock_request(&cluster, 2, "renew", &with(token)).await.0, 200);
    assert_eq!(
        http_lock_request(&cluster, 2, "renew", &with(token - 1)).await.0,
        409,
        "wrong token"
    );
    let free = |token: u64| json!({"name": "job", "token": token});
    assert_eq!(http_lock_request(&cluster, 2, "release", &free(token - 1)).await.0, 409);
    assert_eq!(http_lock_request(&cluster, 2, "release", &free(token)).await.0, 200);
    assert_eq!(
        http_lock_request(&cluster, 0, "renew", &with(token)).await.0,
        409,
        "the lock was released"
    );
    let (status, second) = http_lock_request(&cluster, 1, "acquire", &other_owner).await;
    assert!(status == 200 && second["token"].as_u64() > Some(token), "{second}");
    assert_eq!(
        http_lock_request(&cluster, 0, "release", &free(token)).await.0,
        409,
        "an old token"
    );
    let bad = json!({"name": "job", "owner": "me", "ttlMs": 0});
    assert_eq!(http_lock_request(&cluster, 0, "acquire", &bad).await.0, 400);
}

#[tokio::test]
async fn lock_survives_leader_failure_and_expires_on_time() {
    const TTL: Duration = Duration::from_secs(6);
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let lock =
        |owner, time: Duration| json!({"name": "job", "owner": owner, "ttlMs": time.as_millis()});
    let requested_at = Instant::now();
    assert_eq!(http_lock_request(&cluster, leader, "acquire", &lock("first", TTL)).await.0, 200);
    let acquired = Instant::now();
    cluster.node(leader).kill();
    let next = cluster.leader().await;
    let second = lock("second", Duration::from_secs(1));
    while http_lock_request(&cluster, next, "acquire", &second).await.0 != 200 {
        assert!(acquired.elapsed() < TTL + NOTIFY_TIMEOUT, "it never expires");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // Allow 2 ms for rounding, because timestamps in the replicated state are whole milliseconds.
    assert!(
        requested_at.elapsed() + Duration::from_millis(2) >= TTL,
        "{:?}",
        requested_at.elapsed()
    );
}
