//! Distributed locks on three nodes: the gRPC API of the Java SDK, and the HTTP API with owners and
//! fencing tokens.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::{Cluster, GrpcClient, within};
use crate::poll::SOON;

async fn grpc(client: &mut GrpcClient, operation: &str, key: &str, millis: i64) -> Value {
    let body = json!({"lockInstance": {"key": key, "expiredTime": millis, "lockType": "NACOS_LOCK"},
        "lockOperationEnum": operation, "module": "lock"});
    let told = client.ask("LockOperationRequest", &body).await.unwrap();
    assert_eq!(told.kind, "LockOperationResponse", "{told:?}");
    assert!(told.is_success(), "{told:?}");
    told.body["result"].clone()
}

/// Sends a lock request with an owner, as the Java SDK does since 3.3, and returns the response
/// body.
async fn owned(
    client: &mut GrpcClient,
    operation: &str,
    kind: &str,
    owner: &str,
    wait: i64,
) -> Value {
    let body = json!({"lockInstance": {"key": "o", "expiredTime": -1, "lockType": kind, "owner": owner,
        "waitTime": wait, "waiterRetry": false}, "lockOperationEnum": operation, "module": "lock"});
    let told = client.ask("LockOperationRequest", &body).await.unwrap();
    assert!(told.is_success(), "{told:?}");
    told.body
}

#[tokio::test]
async fn who_owns_a_lock_takes_it_again_and_who_waits_is_told() {
    const RE: &str = "REENTRANT";
    let cluster = Cluster::start(3).await;
    let mut first = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let mut second = GrpcClient::set_up(cluster.nodes()[1].grpc()).await.unwrap();
    for count in 1..=2 {
        let taken = owned(&mut first, "ACQUIRE", RE, "a", -1).await;
        assert_eq!(
            (&taken["result"], &taken["lockResult"]["reentrantCount"]),
            (&json!(true), &json!(count))
        );
    }
    let refused = owned(&mut second, "ACQUIRE", RE, "b", -1).await;
    assert_eq!(
        (&refused["result"], &refused["lockResult"]["waitPosition"]),
        (&json!(false), &json!(-1))
    );
    let waits = owned(&mut second, "ACQUIRE", RE, "b", 60_000).await;
    assert_eq!(
        (&waits["result"], &waits["lockResult"]["waitPosition"]),
        (&json!(false), &json!(0))
    );
    assert_eq!(
        owned(&mut second, "RENEW", RE, "b", -1).await["result"],
        false,
        "another owner holds the lock"
    );
    assert_eq!(owned(&mut second, "RELEASE", RE, "b", -1).await["result"], false);
    assert_eq!(owned(&mut first, "RENEW", RE, "a", -1).await["result"], true);
    // The owner may have reconnected to another node.
    let left = owned(&mut second, "RELEASE", RE, "a", -1).await;
    assert_eq!((&left["result"], &left["lockResult"]["reentrantCount"]), (&json!(true), &json!(1)));
    assert_eq!(owned(&mut first, "RELEASE", RE, "a", -1).await["lockResult"]["reentrantCount"], 0);
    let told =
        within("a lock availability notification", SOON, second.pushed("LockNotificationRequest"));
    let told = told.await.expect("a push").body;
    assert_eq!((&told["lockKey"], &told["owner"]), (&json!("o"), &json!("b")), "{told}");
    assert_eq!(told["notificationType"], "AVAILABLE");
    assert_eq!(owned(&mut second, "ACQUIRE", RE, "b", 60_000).await["result"], true);
    // A lock of another type with the same name is a separate lock. This one is not reentrant.
    let once = "NON_REENTRANT";
    assert_eq!(owned(&mut first, "ACQUIRE", once, "a", -1).await["result"], true);
    assert_eq!(owned(&mut first, "ACQUIRE", once, "a", -1).await["result"], false);
    assert_eq!(
        owned(&mut first, "CANCEL_WAIT", once, "a", -1).await["result"],
        false,
        "there is no waiter"
    );
}

/// Sends a lock request over HTTP, and returns the status and body.
async fn http(cluster: &Cluster, node: usize, what: &str, body: &Value) -> (u16, Value) {
    let path = format!("/quorate/v1/locks/{what}");
    let answer = cluster.client(node).post_json(&path, &body.to_string()).await.unwrap();
    (answer.status, serde_json::from_str(answer.text()).expect("JSON"))
}

#[tokio::test]
async fn one_client_at_a_time_holds_a_lock_whatever_the_node() {
    let cluster = Cluster::start(3).await;
    let mut first = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let mut second = GrpcClient::set_up(cluster.nodes()[1].grpc()).await.unwrap();
    assert_eq!(grpc(&mut second, "RELEASE", "k", 0).await, false, "the lock is not held");
    assert_eq!(grpc(&mut first, "ACQUIRE", "k", -1).await, true);
    assert_eq!(grpc(&mut first, "ACQUIRE", "k", -1).await, false, "it is not re-entrant");
    assert_eq!(grpc(&mut second, "ACQUIRE", "k", 1000).await, false);
    assert_eq!(grpc(&mut second, "RELEASE", "k", 0).await, true, "any client may release it");
    let taken = Instant::now();
    assert_eq!(grpc(&mut second, "ACQUIRE", "k", 300).await, true);
    while grpc(&mut first, "ACQUIRE", "k", 0).await == false {
        assert!(taken.elapsed() < SOON, "it never expires");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(taken.elapsed() >= Duration::from_millis(250), "{:?}", taken.elapsed());
    assert_eq!(
        grpc(&mut second, "RELEASE", "k", 0).await,
        true,
        "an expired lock can still be released"
    );
    assert_eq!(grpc(&mut second, "RELEASE", "k", 0).await, false);
    let body = json!({"lockInstance": {"key": "k", "expiredTime": 1, "lockType": "X"},
        "lockOperationEnum": "ACQUIRE"});
    let told = first.ask("LockOperationRequest", &body).await.unwrap();
    let want = r#"{"resultCode":500,"errorCode":0,"message":"lockType: X is not exist.","result":false,"success":false}"#;
    assert_eq!((told.kind.as_str(), told.text.as_str()), ("LockOperationResponse", want));
}

#[tokio::test]
async fn a_lock_is_renewed_and_released_by_its_token_alone() {
    let cluster = Cluster::start(3).await;
    let mine = json!({"name": "job", "owner": "me", "ttlMs": 60_000});
    let (status, first) = http(&cluster, 0, "acquire", &mine).await;
    let token = first["token"].as_u64().expect("a token");
    assert_eq!(status, 200, "{first}");
    let theirs = json!({"name": "job", "owner": "other", "ttlMs": 60_000});
    let (status, told) = http(&cluster, 1, "acquire", &theirs).await;
    assert_eq!((status, &told["owner"]), (409, &json!("me")), "{told}");
    let mut java = GrpcClient::set_up(cluster.nodes()[1].grpc()).await.unwrap();
    assert_eq!(
        grpc(&mut java, "ACQUIRE", "job", 1).await,
        false,
        "gRPC and HTTP share the same locks"
    );
    let with = |token: u64| json!({"name": "job", "token": token, "ttlMs": 60_000});
    assert_eq!(http(&cluster, 2, "renew", &with(token)).await.0, 200);
    assert_eq!(http(&cluster, 2, "renew", &with(token - 1)).await.0, 409, "wrong token");
    let free = |token: u64| json!({"name": "job", "token": token});
    assert_eq!(http(&cluster, 2, "release", &free(token - 1)).await.0, 409);
    assert_eq!(http(&cluster, 2, "release", &free(token)).await.0, 200);
    assert_eq!(http(&cluster, 0, "renew", &with(token)).await.0, 409, "the lock was released");
    let (status, second) = http(&cluster, 1, "acquire", &theirs).await;
    assert!(status == 200 && second["token"].as_u64() > Some(token), "{second}");
    assert_eq!(http(&cluster, 0, "release", &free(token)).await.0, 409, "an old token");
    let bad = json!({"name": "job", "owner": "me", "ttlMs": 0});
    assert_eq!(http(&cluster, 0, "acquire", &bad).await.0, 400);
}

#[tokio::test]
async fn a_lock_outlives_the_leader_that_gave_it_and_ends_in_time() {
    const TIME: Duration = Duration::from_secs(6);
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let lock =
        |owner, time: Duration| json!({"name": "job", "owner": owner, "ttlMs": time.as_millis()});
    let asked = Instant::now();
    assert_eq!(http(&cluster, leader, "acquire", &lock("first", TIME)).await.0, 200);
    let taken = Instant::now();
    cluster.node(leader).kill();
    let next = cluster.leader().await;
    let second = lock("second", Duration::from_secs(1));
    while http(&cluster, next, "acquire", &second).await.0 != 200 {
        assert!(taken.elapsed() < TIME + SOON, "it never expires");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // Timestamps in the replicated state are whole milliseconds.
    assert!(asked.elapsed() + Duration::from_millis(2) >= TIME, "{:?}", asked.elapsed());
}
