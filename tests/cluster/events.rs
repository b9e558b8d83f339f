//! Tests of the event feed: watches, webhooks and the endpoints that they call.

mod chat;
mod endpoints;
mod operator;
mod outages;
mod outbound;
mod team;
mod undo;
mod verdicts;
pub(crate) mod watch;
pub(crate) mod webhooks;

use serde_json::{Value, json};

use crate::harness::Client;

/// Asserts that a node of a mixed-version cluster rejects watches, endpoints and webhooks.
pub(crate) async fn assert_rejected_below_level_9(client: &Client) {
    let endpoint = json!({"url": "http://127.0.0.1:1/", "namespaces": "*"}).to_string();
    for response in [
        client.get_path("/quorate/v1/watch").await,
        client.put_json("/quorate/v1/endpoints/e", &endpoint).await,
        client.put_json("/quorate/v1/webhooks/w", r#"{"endpoint": "e"}"#).await,
    ] {
        let response = response.unwrap();
        assert_eq!(
            (response.status, response.header("Quorate-Error")),
            (503, Some("feature_level"))
        );
        assert!(response.text().contains("requires feature level 9"), "{response:?}");
    }
}

/// Asserts that a node of a mixed-version cluster stores no field that an older node would ignore.
pub(crate) async fn assert_chat_and_headers_rejected(client: &Client) {
    let endpoint = json!({"url": "http://127.0.0.1:1/", "namespaces": "*", "headers": {"a": "b"}});
    let webhook = json!({"endpoint": "e", "format": "slack"});
    for (path, body) in [("endpoints/e", endpoint), ("webhooks/w", webhook)] {
        let response = client.put_json(&format!("/quorate/v1/{path}"), &body.to_string()).await;
        let response = response.unwrap();
        assert!(response.text().contains("requires feature level 10"), "{response:?}");
    }
}

/// Returns the JSON of a successful GET request below `/quorate/v1`.
async fn get(client: &Client, path: &str) -> Value {
    let response = client.get_path(&format!("/quorate/v1/{path}")).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_slice(&response.body).unwrap()
}
