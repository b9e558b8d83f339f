//! SDKs discard an instance list unless its `lastRefTime` exceeds that of the list they have.

use serde_json::json;

use super::service_discovery::ports;
use crate::auth::clocks::{set_clock, with_shim};
use crate::auth::fixture::admin_ok;
use crate::harness::{GrpcClient, READY_TIMEOUT, within};

/// Receives pushes until one has these ports, and returns its `lastRefTime`.
async fn pushed_time(subscriber: &mut GrpcClient, expected: &[u64]) -> u64 {
    let push = async {
        loop {
            let body = subscriber.next_push("NotifySubscriberRequest").await.unwrap().body;
            if ports(&body) == expected {
                return body["serviceInfo"]["lastRefTime"].as_u64().unwrap();
            }
        }
    };
    within("the push of a list", READY_TIMEOUT, push).await
}

#[tokio::test]
async fn pushed_lists_stay_ordered_after_clock_is_set_back() {
    for is_ephemeral in [true, false] {
        let (auth, clocks) = with_shim(1).await;
        for port in [1, 2] {
            let path = format!(
                "/nacos/v1/ns/instance?namespaceId=dev&serviceName=g@@s&ip=127.0.0.1&port={port}\
                 &ephemeral={is_ephemeral}"
            );
            assert_eq!(auth.request_as("dev", "POST", &path).await.0, 200);
        }
        set_clock(&clocks, 0, 60);
        let mut subscriber = GrpcClient::set_up(auth.cluster.nodes()[0].grpc()).await.unwrap();
        let body =
            json!({"namespace": "dev", "groupName": "g", "serviceName": "s", "subscribe": true});
        let response = subscriber.request_as(auth.token("dev"), "SubscribeServiceRequest", &body);
        assert!(response.await.unwrap().is_success());
        let mut held = pushed_time(&mut subscriber, &[1, 2]).await;
        set_clock(&clocks, 0, 0);
        for (verb, expected) in [("disable", &[2][..]), ("enable", &[1, 2])] {
            admin_ok(&auth.cluster, &["service", verb, "dev/g/s", "127.0.0.1:1"]).await;
            let pushed = pushed_time(&mut subscriber, expected).await;
            assert!(pushed > held, "{verb}, ephemeral {is_ephemeral}: {pushed} after {held}");
            held = pushed;
        }
    }
}
