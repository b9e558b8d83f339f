//! Naming requests and config reads that a rate limit rejects.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::auth::fixture::AuthCluster;
use crate::harness::{GrpcClient, Options, READY_TIMEOUT, within};

const SUBSCRIBE: &str = "SubscribeServiceRequest";

/// Returns a body that suits every naming request for a service in the namespace `dev`.
fn body(service: &str, action: &str) -> Value {
    let instance = json!({"ip": "127.0.0.1", "port": 1});
    json!({"namespace": "dev", "groupName": "g", "serviceName": service, "subscribe": true,
        "type": action, "instance": instance, "instances": [instance]})
}

/// Repeats a request as the Go SDK does: only after an `ErrorResponse`.
async fn request_like_go(client: &mut GrpcClient, token: &str, kind: &str, body: &Value) {
    loop {
        let response = client.request_as(token, kind, body).await.unwrap();
        if response.kind != "ErrorResponse" {
            assert!(response.is_success(), "the SDK takes this as final: {response:?}");
            return;
        }
    }
}

#[tokio::test]
async fn rejected_naming_request_gets_delayed_error_response() {
    let options = Options::default().with("--max-requests-per-user", "5");
    let auth = AuthCluster::start_with(1, options).await;
    let stream = GrpcClient::set_up(auth.cluster.nodes()[0].grpc()).await.unwrap();
    let rejection = async |(kind, action, expected): (&str, &str, &str)| {
        let mut client = stream.share_connection();
        let body = body("s", action);
        loop {
            let sent_at = Instant::now();
            let response = client.request_as(auth.token("dev"), kind, &body).await.unwrap();
            if response.text.contains("rate limit exceeded") {
                assert_eq!((response.kind.as_str(), response.error_code()), (expected, 503));
                assert!(sent_at.elapsed() >= Duration::from_secs(1), "{kind}");
                return;
            }
        }
    };
    let requests = [
        ("InstanceRequest", "registerInstance", "ErrorResponse"),
        ("InstanceRequest", "deregisterInstance", "ErrorResponse"),
        ("BatchInstanceRequest", "batchRegisterInstance", "ErrorResponse"),
        ("PersistentInstanceRequest", "deregisterInstance", "ErrorResponse"),
        (SUBSCRIBE, "", "ErrorResponse"),
        ("ServiceQueryRequest", "", "ErrorResponse"),
        ("ServiceListRequest", "", "ErrorResponse"),
        ("NamingFuzzyWatchRequest", "", "ErrorResponse"),
        ("ConfigQueryRequest", "", "ErrorResponse"),
        ("ConfigPublishRequest", "", "ConfigPublishResponse"),
    ];
    within("the rejections", READY_TIMEOUT, join_all(requests.map(rejection))).await;
    // A denial is final, and another user has a limit of its own.
    let mut client = stream.share_connection();
    let denied = client.request_as(auth.token("one"), SUBSCRIBE, &body("s", "")).await.unwrap();
    assert_eq!((denied.kind.as_str(), denied.error_code()), ("SubscribeServiceResponse", 403));
    let config = json!({"tenant": "dev", "group": "g", "dataId": "none"});
    for (user, code) in [("one", 403), ("nacos", 300)] {
        let read =
            client.request_as(auth.token(user), "ConfigQueryRequest", &config).await.unwrap();
        assert_eq!((read.kind.as_str(), read.error_code()), ("ConfigQueryResponse", code));
    }
}

#[tokio::test]
async fn go_client_with_more_subscriptions_than_limit_gets_all() {
    let options = Options::default().with("--max-requests-per-user", "5");
    let auth = AuthCluster::start_with(1, options).await;
    let address = auth.cluster.nodes()[0].grpc();
    let mut client =
        GrpcClient::set_up_with_version(address, "Nacos-Go-Client:v2.3.5").await.unwrap();
    let token = auth.token("dev");
    let reconnect = async {
        for number in 0..12 {
            request_like_go(&mut client, token, SUBSCRIBE, &body(&format!("s{number}"), "")).await;
        }
        request_like_go(&mut client, token, "InstanceRequest", &body("s5", "registerInstance"))
            .await;
        // The sixth subscription was the first over the limit.
        loop {
            let push = client.next_push("NotifySubscriberRequest").await.unwrap();
            client.acknowledge(&push).await.unwrap();
            if push.body["serviceInfo"]["hosts"][0]["port"] == 1 {
                return;
            }
        }
    };
    within("a push of the registered instance", READY_TIMEOUT, reconnect).await;
}
